"""DeviceTaintRules: what they would do, whom they evict, and that nobody gets the devices."""

from __future__ import annotations

from typing import Any

import pytest

from skiff.testing import Cluster

pytestmark = pytest.mark.slow
Obj = dict[str, Any]
API = "resource.k8s.io/v1"


def make(kind: str, name: str, spec: Obj, api_version: str = API) -> Obj:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec}


def pod(name: str, claim: str) -> Obj:
    container = {"name": "c", "image": "i", "resources": {"claims": [{"name": "d"}]}}
    spec = {"resourceClaims": [{"name": "d", "resourceClaimName": claim}], "containers": [container]}
    return make("Pod", name, spec, "v1")


def claim(name: str, *tolerations: Obj) -> Obj:
    request = {"name": "r", "exactly": {"deviceClassName": "gpus", "tolerations": list(tolerations)}}
    return make("ResourceClaim", name, {"devices": {"requests": [request]}})


def progress(cluster: Cluster) -> Obj:
    rule = cluster.get("devicetaintrule/broken")
    assert rule is not None
    first_condition: Obj = rule["status"]["conditions"][0]
    assert first_condition["observedGeneration"] == rule["metadata"]["generation"]
    return first_condition


def test_a_rule(cluster: Cluster) -> None:
    offer = {"driver": "x.dev", "nodeName": "node-1", "pool": {"name": "p", "resourceSliceCount": 1, "generation": 1}}
    patient = {"key": "broken", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 120}
    cluster.apply(
        make("DeviceClass", "gpus", {"selectors": [{"cel": {"expression": 'device.driver == "x.dev"'}}]}),
        make("ResourceSlice", "s", {**offer, "devices": [{"name": f"d{number}"} for number in range(3)]}),
        *(claim("a"), claim("b", patient), claim("c")),
        *(pod("a", "a"), pod("b", "b")),
    )
    cluster.wait("pod/a", "Ready")
    cluster.wait("pod/b", "Ready")
    taint = {"key": "broken", "effect": "None"}
    cluster.apply(make("DeviceTaintRule", "broken", {"deviceSelector": {"driver": "x.dev"}, "taint": taint}))
    cluster.wait_until_idle()
    reported = progress(cluster)
    assert (reported["status"], reported["reason"]) == ("False", "NoEffect")
    assert reported["message"].startswith(
        "3 published devices and 2 allocated devices selected. 2 pods would be evicted"
    )

    cluster.patch("devicetaintrule/broken", {"spec": {"taint": {"effect": "NoExecute"}}})
    cluster.wait("pod/a", "deleted")
    assert progress(cluster)["status"] == "True"
    cluster.apply(pod("c", "c"))
    cluster.advance_clock(seconds=60)
    assert cluster.get("pod/b") is not None, "its claim tolerates the taint for two minutes"
    waiting = cluster.get("pod/c")
    assert waiting is not None
    assert "cannot allocate all claims" in waiting["status"]["conditions"][0]["message"]
    cluster.advance_clock(seconds=90)
    assert cluster.get("pod/b") is None
    reported = progress(cluster)
    assert (reported["reason"], reported["message"]) == ("Completed", "2 pods evicted since starting the controller.")
    assert {event["reason"] for event in cluster.list("events")} >= {"DeviceTaintManagerEviction"}

    cluster.delete("devicetaintrule/broken")
    cluster.wait("pod/c", "Ready")
