"""Plugins that do what the file of --admission-control-config-file says."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from apimachinery import Obj
from apiserver.admission.chain import Chain
from tests.unit.apiserver.memory_objects import MemoryObjects
from tests.unit.apiserver.test_admission import admit, pod, refused, request
from tests.unit.apiserver.test_admission_on_request import annotate, objects, only

__all__ = ["objects"]
PLACES = "PodNodeSelector"
TOLERATIONS = "PodTolerationRestriction"


def configured(objects: MemoryObjects, directory: Path, name: str, configuration: Obj) -> Chain:
    """A chain of one plugin."""
    head = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration"}
    file = directory / "admission.json"
    file.write_text(json.dumps({**head, "plugins": [{"name": name, "configuration": configuration}]}))
    return only(objects, name, file=file)


def typed(name: str, **fields: object) -> Obj:
    return {"apiVersion": f"{name.lower()}.admission.k8s.io/v1alpha1", "kind": "Configuration", **fields}


SELECTORS = {"podNodeSelectorPluginConfig": {"clusterDefaultNodeSelector": "zone=a", "web": "zone=a,disk=ssd"}}


class TestPodNodeSelector:
    async def placed(self, chain: Chain, **selector: str) -> Obj:
        created = await admit(chain, request("pods", pod(nodeSelector=selector)))
        return dict(created["spec"]["nodeSelector"])

    async def test_namespaces_without_annotation_get_the_default(self, objects: MemoryObjects, tmp_path: Path) -> None:
        chain = configured(objects, tmp_path, PLACES, SELECTORS)
        assert await self.placed(chain, disk="ssd") == {"zone": "a", "disk": "ssd"}
        annotate(objects, node_selector="")
        assert await self.placed(chain, disk="ssd") == {"disk": "ssd"}

    async def test_a_namespace_may_use_its_labels_only(self, objects: MemoryObjects, tmp_path: Path) -> None:
        chain = configured(objects, tmp_path, PLACES, SELECTORS)
        for selector in ({"disk": "hdd"}, {"gpu": "yes"}):
            error = await refused(chain, request("pods", pod(nodeSelector=selector)))
            assert "conflict with its namespace whitelist" in error.message

    async def test_a_file_may_be_the_plugins_own(self, objects: MemoryObjects, tmp_path: Path) -> None:
        (file := tmp_path / "old.json").write_text(json.dumps(SELECTORS))
        assert await self.placed(only(objects, PLACES, file=file)) == {"zone": "a"}


class TestPodTolerationRestriction:
    A, B = ({"key": key, "operator": "Exists"} for key in "ab")

    async def test_file_default_applies_to_unannotated_namespace(self, objects: MemoryObjects, tmp_path: Path) -> None:
        chain = configured(objects, tmp_path, TOLERATIONS, typed(TOLERATIONS, default=[self.A], whitelist=[self.A]))
        assert (await admit(chain, request("pods", pod())))["spec"]["tolerations"] == [self.A]
        other = request("pods", pod(tolerations=[self.B]))
        assert "conflict with its cluster whitelist" in (await refused(chain, other)).message
        annotate(objects, defaultTolerations="", tolerationsWhitelist="[]")
        assert (await admit(chain, request("pods", pod(tolerations=[self.B]))))["spec"]["tolerations"] == [self.B]


@pytest.mark.parametrize(
    ("name", "configuration", "complaint"),
    [
        (PLACES, {"podNodeSelectorPluginConfig": {"web": "zone"}}, r"invalid selector: \[zone\]"),
        (PLACES, {"web": "zone=a"}, "podNodeSelectorPluginConfig is missing"),
        (TOLERATIONS, typed(TOLERATIONS, default=[{"key": "a", "operator": "Like"}]), r"default\[0\].operator"),
        ("ImagePolicyWebhook", {"imagePolicy": {"allowTTL": 5}}, "missing required field `kubeConfigFile`"),
        (
            "ImagePolicyWebhook",
            {"imagePolicy": {"kubeConfigFile": "", "denyTTL": 1801}},
            "denyTTL: 1801 is not between",
        ),
        ("ImagePolicyWebhook", {"imagePolicy": {"kubeConfigFile": "/none"}}, "/none"),
    ],
)
def test_invalid_file_fails_startup(
    objects: MemoryObjects, tmp_path: Path, name: str, configuration: Obj, complaint: str
) -> None:
    with pytest.raises(ValueError, match=f"--admission-control-config-file: .*{complaint}"):
        configured(objects, tmp_path, name, configuration)
