"""Plugins that do what the file of --admission-control-config-file says."""

from __future__ import annotations

import json
import tracemalloc
from pathlib import Path

import pytest

from apimachinery import Obj
from apimachinery.errors import StatusError
from apiserver.admission.chain import AdmissionChain
from apiserver.interfaces import User
from tests.support.manual_clock import ManualClock
from tests.unit.apiserver.memory_objects import MemoryObjects
from tests.unit.apiserver.test_admission import admit, expect_rejection, pod, request
from tests.unit.apiserver.test_optional_admission_plugins import annotate, objects, only

__all__ = ["objects"]
NODE_SELECTOR = "PodNodeSelector"
TOLERATIONS = "PodTolerationRestriction"
RATE_LIMIT = "EventRateLimit"


def configured(objects: MemoryObjects, directory: Path, name: str, configuration: Obj) -> AdmissionChain:
    """A chain of one plugin."""
    head = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration"}
    file = directory / "admission.json"
    file.write_text(json.dumps({**head, "plugins": [{"name": name, "configuration": configuration}]}))
    return only(objects, name, file=file)


def typed(name: str, **fields: object) -> Obj:
    return {"apiVersion": f"{name.lower()}.admission.k8s.io/v1alpha1", "kind": "Configuration", **fields}


SELECTORS = {"podNodeSelectorPluginConfig": {"clusterDefaultNodeSelector": "zone=a", "web": "zone=a,disk=ssd"}}


class TestPodNodeSelector:
    async def placed(self, chain: AdmissionChain, **selector: str) -> Obj:
        created = await admit(chain, request("pods", pod(nodeSelector=selector)))
        return dict(created["spec"]["nodeSelector"])

    async def test_namespaces_without_annotation_get_the_default(self, objects: MemoryObjects, tmp_path: Path) -> None:
        chain = configured(objects, tmp_path, NODE_SELECTOR, SELECTORS)
        assert await self.placed(chain, disk="ssd") == {"zone": "a", "disk": "ssd"}
        annotate(objects, node_selector="")
        assert await self.placed(chain, disk="ssd") == {"disk": "ssd"}

    async def test_a_namespace_may_use_its_labels_only(self, objects: MemoryObjects, tmp_path: Path) -> None:
        chain = configured(objects, tmp_path, NODE_SELECTOR, SELECTORS)
        for selector in ({"disk": "hdd"}, {"gpu": "yes"}):
            error = await expect_rejection(chain, request("pods", pod(nodeSelector=selector)))
            assert "conflict with its namespace whitelist" in error.message

    async def test_a_file_may_be_the_plugins_own(self, objects: MemoryObjects, tmp_path: Path) -> None:
        (file := tmp_path / "old.json").write_text(json.dumps(SELECTORS))
        assert await self.placed(only(objects, NODE_SELECTOR, file=file)) == {"zone": "a"}


class TestPodTolerationRestriction:
    A, B = ({"key": key, "operator": "Exists"} for key in "ab")

    async def test_file_default_applies_to_unannotated_namespace(self, objects: MemoryObjects, tmp_path: Path) -> None:
        chain = configured(objects, tmp_path, TOLERATIONS, typed(TOLERATIONS, default=[self.A], whitelist=[self.A]))
        assert (await admit(chain, request("pods", pod())))["spec"]["tolerations"] == [self.A]
        other = request("pods", pod(tolerations=[self.B]))
        assert "conflict with its cluster whitelist" in (await expect_rejection(chain, other)).message
        annotate(objects, defaultTolerations="", tolerationsWhitelist="[]")
        assert (await admit(chain, request("pods", pod(tolerations=[self.B]))))["spec"]["tolerations"] == [self.B]


@pytest.mark.parametrize(
    ("name", "configuration", "complaint"),
    [
        (NODE_SELECTOR, {"podNodeSelectorPluginConfig": {"web": "zone"}}, r"invalid selector: \[zone\]"),
        (NODE_SELECTOR, {"web": "zone=a"}, "podNodeSelectorPluginConfig is missing"),
        (TOLERATIONS, typed(TOLERATIONS, default=[{"key": "a", "operator": "Like"}]), r"default\[0\].operator"),
        (RATE_LIMIT, typed(RATE_LIMIT, limits=[]), "limits: .* length >= 1"),
        (RATE_LIMIT, typed(RATE_LIMIT, limits=[{"type": "User", "qps": 0, "burst": 1}]), r"limits\[0\].qps: .* >= 1"),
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


class TestEventRateLimit:
    async def test_long_keys_are_not_retained(self, objects: MemoryObjects, tmp_path: Path) -> None:
        limits = [{"type": "SourceAndObject", "qps": 1, "burst": 1}]
        chain = configured(objects, tmp_path, RATE_LIMIT, typed(RATE_LIMIT, limits=limits))
        tracemalloc.start()
        try:
            for number in range(10):
                self.event(pod=f"{number}" * 1_000_000)
                await chain.validate(self.request)
            assert tracemalloc.get_traced_memory()[0] < 5_000_000
        finally:
            tracemalloc.stop()

    def event(self, pod: str = "p", namespace: str = "web", user: str = "jane", dry_run: bool = False) -> None:
        event = {"involvedObject": {"kind": "Pod", "name": pod}, "source": {"component": "kubelet"}}
        self.request = request("events", event, namespace=namespace, user=User(user))
        self.request.dry_run = dry_run

    @pytest.mark.parametrize(
        ("kind", "key", "other"),
        [
            ("Server", "", None),
            ("Namespace", "web", {"namespace": "b"}),
            ("User", "jane", {"user": "joe"}),
            ("SourceAndObject", "kubeletPodp", {"pod": "q"}),
        ],
    )
    async def test_events_beyond_the_limit_are_rejected(
        self, objects: MemoryObjects, tmp_path: Path, kind: str, key: str, other: dict[str, str] | None
    ) -> None:
        chain = configured(
            objects, tmp_path, RATE_LIMIT, typed(RATE_LIMIT, limits=[{"type": kind, "qps": 1, "burst": 2}])
        )
        self.event(dry_run=True)
        for _ in range(3):
            await chain.validate(self.request)
        self.event()
        for _ in range(2):
            await chain.validate(self.request)
        with pytest.raises(StatusError) as caught:
            await chain.validate(self.request)
        message = f"Too many requests: limit reached on type {kind} for key {key}"
        assert (caught.value.code, caught.value.message) == (429, message)
        assert isinstance(objects.clock, ManualClock)
        objects.clock.advance(1.0)
        await chain.validate(self.request)
        if other is not None:
            self.event(**other)  # type: ignore[arg-type]
            await chain.validate(self.request)
