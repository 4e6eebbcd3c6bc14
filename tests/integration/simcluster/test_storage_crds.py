"""The apiserver keeps the spec of skiff's storage operations as it was created."""

import copy

import pytest

from apimachinery import Obj
from contracts import storage_operations as api
from skiff.node.addons import storage_crds
from skiff.testing import Cluster, ClusterError
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


def test_the_spec_is_immutable_also_for_objects_from_before_an_upgrade(cluster: Cluster) -> None:
    def is_rejected(resource: str, spec: Obj | None) -> bool:
        try:
            cluster.patch(resource, {"spec": spec})
        except ClusterError as error:
            return "spec is immutable" in str(error)
        return False

    crds = {f"crd/{crd['metadata']['name']}": crd for _, crd in storage_crds.objects()}
    for name, crd in copy.deepcopy(crds).items():
        crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"].pop("x-kubernetes-validations", None)
        cluster.create(crd)
        cluster.wait(name, "Established")
    spec = api.TransferSpec("Restore", (api.TransferVolume("pvc-1", uid="u", generation=2),))
    created = cluster.create(api.manifest(api.VolumeTransfer, spec, name="t"))
    assert created["spec"]["volumes"] == [{"name": "pvc-1", "uid": "u", "generation": 2}]
    cluster.create(api.manifest(api.ClusterBackup, api.BackupSpec(verify=True), name="b"))
    for name, crd in crds.items():
        cluster.patch(name, crd)  # as `skiff upgrade` does
    ages = iter(range(1, 100_000))
    eventually(lambda: is_rejected("volumetransfer/t", {"maxAgeSeconds": next(ages)}), "the new schema applies")
    assert is_rejected("volumetransfer/t", {"type": "Migrate"})
    assert is_rejected("volumetransfer/t", {"volumes": [{"name": "pvc-1", "uid": "u", "generation": 3}]})
    assert is_rejected("clusterbackup/b", None)
    for resource in ("volumetransfer/t", "clusterbackup/b"):
        cluster.patch(resource, {"metadata": {"labels": {"a": "b"}}, "status": {"phase": "Running"}})
