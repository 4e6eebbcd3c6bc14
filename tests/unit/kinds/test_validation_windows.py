"""Options for Windows, and volumes of removed storage systems: upstream's decisions."""

from __future__ import annotations

import pytest

from apimachinery import Obj
from apimachinery.fields import SPEC
from kinds.parts.field_rules import TypeValidator
from kinds.podspec import in_tree_volumes, windows
from kinds.podspec.validation import each_container

_of_volumes = TypeValidator("core.v1.PersistentVolumeSpec", in_tree_volumes.PARTS)


@pytest.mark.parametrize(
    "user", ["ContainerAdministrator", r"NT AUTHORITY\NETWORK SERVICE", r"example.com\joe", "x" * 104]
)
def test_users(user: str) -> None:
    assert [*windows.validate_options({"runAsUserName": user}, SPEC)] == []


@pytest.mark.parametrize(
    "user", ["", "a\tb", r"a\b\c", r".x\joe", "a\\", "x" * 105, ". .", "a:b", "a\tb\\joe", "x" * 257 + r"\joe"]
)
def test_names_that_no_user_can_have(user: str) -> None:
    assert {error.path for error in windows.validate_options({"runAsUserName": user}, SPEC)} == {"spec.runAsUserName"}


def pod(*of_containers: bool | None, of_pod: bool | None = None, host_network: bool = True) -> Obj:
    def context(value: bool | None) -> Obj:
        return {} if value is None else {"securityContext": {"windowsOptions": {"hostProcess": value}}}

    return {
        **context(of_pod),
        "hostNetwork": host_network,
        "containers": [context(options) for options in of_containers],
    }


@pytest.mark.parametrize(
    ("spec", "fields"),
    [
        (pod(None, None), []),
        (pod(True, None, of_pod=True), []),
        (pod(True, None), ["spec"]),
        (pod(False, of_pod=True), ["spec.containers[0].securityContext.windowsOptions.hostProcess"]),
        (pod(True, host_network=False), ["spec.hostNetwork"]),
    ],
)
def test_all_containers_run_on_the_host_or_none(spec: Obj, fields: list[str]) -> None:
    assert [error.path for error in windows.validate_host_process(spec, each_container(spec, SPEC), SPEC)] == fields


@pytest.mark.parametrize(
    ("kind", "source", "fields"),
    [
        ("gcePersistentDisk", {"pdName": "a", "partition": 256}, ["partition"]),
        ("iscsi", {"targetPortal": "a", "iqn": "iqn.2001-04.com.example:a", "lun": 255}, []),
        ("iscsi", {"targetPortal": "a", "iqn": "b", "lun": 256, "initiatorName": "x"}, ["lun", "iqn", "initiatorname"]),
        ("iscsi", {"targetPortal": "a", "iqn": "naa." + "a" * 32, "chapAuthSession": True}, ["secretRef"]),
        ("fc", {}, ["targetWWNs"]),
        ("fc", {"wwids": ["a"]}, []),
        ("fc", {"wwids": ["a"], "targetWWNs": ["b"]}, ["targetWWNs", "lun"]),
        ("flocker", {"datasetName": "a/b", "datasetUUID": "c"}, ["", "datasetName"]),
        ("quobyte", {"registry": "a:1,[::1]:2", "volume": "v"}, []),
        ("quobyte", {"registry": "a:1,b", "volume": "v"}, ["registry"]),
        ("azureDisk", {"diskName": "a", "diskURI": "https://a", "kind": "Managed", "cachingMode": "x"},
         ["cachingMode", "diskURI"]),
        ("azureFile", {"secretName": "a", "shareName": "b", "secretNamespace": ""}, ["secretNamespace"]),
        ("flexVolume", {"driver": "a/b", "options": {"x.K8S.io/a": "b", "k8s": "c"}}, ["options[x.K8S.io/a]"]),
        ("cinder", {"volumeID": "a", "secretRef": {"name": "b"}}, ["secretRef.namespace"]),
        ("storageos", {"volumeName": "a", "volumeNamespace": "B"}, ["volumeNamespace"]),
    ],
)  # fmt: skip
def test_volumes_of_systems_that_are_gone(kind: str, source: Obj, fields: list[str]) -> None:
    errors = _of_volumes({kind: source, "accessModes": ["ReadWriteOnce"]}, SPEC)
    assert [error.path.removeprefix(f"spec.{kind}").removeprefix(".") for error in errors] == fields


def test_the_secret_of_a_pods_volume_is_in_its_own_namespace() -> None:
    cinder = {"volumeID": "a", "secretRef": {"name": "b"}}
    assert TypeValidator("core.v1.Volume", in_tree_volumes.PARTS)({"name": "v", "cinder": cinder}, SPEC) == []
