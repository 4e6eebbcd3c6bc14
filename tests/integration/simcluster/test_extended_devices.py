"""A pod requests a device as for any extended resource; the class behind it, the claim and the quota do the rest."""

from __future__ import annotations

import pytest

from skiff.testing import Cluster
from tests.integration.simcluster.test_device_taints import Obj, claim, make

pytestmark = pytest.mark.slow


def pod(name: str, count: int) -> Obj:
    resources = {"limits": {"example.com/gpu": str(count)}}
    return make("Pod", name, {"containers": [{"name": "c", "image": "i", "resources": resources}]}, "v1")


def test_a_pod_gets_devices_without_a_claim_of_its_own(cluster: Cluster) -> None:
    offer = {"driver": "x.dev", "nodeName": "node-1", "pool": {"name": "p", "resourceSliceCount": 1, "generation": 1}}
    hard = {"gpus.deviceclass.resource.k8s.io/devices": "3", "requests.example.com/gpu": "4"}
    cluster.apply(
        make("ResourceSlice", "s", {**offer, "devices": [{"name": f"d{number}"} for number in range(2)]}),
        make("ResourceQuota", "devices", {"hard": hard}, "v1"),
        pod("a", 2),
    )
    cluster.wait_until_idle()
    waiting = cluster.get("pod/a")
    assert waiting is not None
    assert "Insufficient example.com/gpu" in waiting["status"]["conditions"][0]["message"]
    selectors = [{"cel": {"expression": 'device.driver == "x.dev"'}}]
    cluster.apply(make("DeviceClass", "gpus", {"selectors": selectors, "extendedResourceName": "example.com/gpu"}))
    running = cluster.wait("pod/a", "Ready")
    assert running is not None
    served = running["status"]["extendedResourceClaimStatus"]
    created = cluster.get(f"resourceclaim/{served['resourceClaimName']}")
    assert created is not None
    assert {result["device"] for result in created["status"]["allocation"]["devices"]["results"]} == {"d0", "d1"}

    cluster.wait_until_idle()
    quota = cluster.get("resourcequota/devices")
    assert quota is not None
    assert quota["status"]["used"] == dict.fromkeys(hard, "2")
    cluster.apply(pod("b", 1), claim("c"))
    cluster.delete("pod/a")
    cluster.wait("pod/b", "Ready")
    assert cluster.get(f"resourceclaim/{served['resourceClaimName']}") is None
