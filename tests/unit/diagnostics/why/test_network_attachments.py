"""Pods that request networks from Multus."""

import json

import pytest

from contracts.cni_chaining import NETWORKS_ANNOTATION, STATUS_ANNOTATION
from tests.unit.diagnostics.why.test_rules import event, pod, waiting, why

POD_IP = "10.244.0.5"


def status(pod_ip: str, *names: str) -> str:
    return json.dumps([{"name": "skiff", "ips": [pod_ip], "default": True}, *({"name": name} for name in names)])


@pytest.mark.parametrize(
    ("request_", "attached", "cause"),
    [
        ("lan", "", "network shop/lan: nothing on its node provided it"),
        ("lan", status("10.244.0.2", "shop/lan"), "network shop/lan: nothing on its node provided it"),
        ('[{"name": 1}]', "{", "network that it requests: nothing"),
        ("lan, net/iot@eth1", status(POD_IP, "shop/lan"), "network net/iot: Multus attaches networks only when"),
        ("lan, net/iot@eth1", status(POD_IP, "shop/lan", "net/iot"), ""),
        ('[{"name": "lan"}, {"name": "iot", "namespace": "net"}]', status(POD_IP, "shop/lan", "net/iot"), ""),
        ("[]", "", ""),
    ],
)
def test_a_ready_pod_without_its_interface(request_: str, attached: str, cause: str) -> None:
    ready = pod({"state": {"running": {}}}, True)
    ready["status"]["podIP"] = POD_IP
    ready["metadata"]["annotations"] = {NETWORKS_ANNOTATION: request_, STATUS_ANNOTATION: attached}
    assert [cause in finding.cause for finding in why(ready).findings] == ([True] if cause else [])


def test_a_pod_that_waits_for_multus() -> None:
    message = f"annotation {NETWORKS_ANNOTATION} needs Multus, which is not configured on this node"
    pending = pod(waiting("ContainerCreating", ""))
    pending["metadata"]["annotations"] = {NETWORKS_ANNOTATION: "lan"}
    (finding,) = why(pending, event("FailedCreatePodSandBox", message)).findings
    assert "Multus is not installed or not running on node n1" in finding.cause


@pytest.mark.parametrize(
    "message",
    [
        "cni plugin tunning is not in /usr/lib/cni:/opt/cni/bin",
        'failed to find plugin "tunning" in path [/opt/cni/bin]',
    ],
)
def test_a_missing_plugin(message: str) -> None:
    (finding,) = why(pod(waiting("ContainerCreating", "")), event("FailedCreatePodSandBox", message)).findings
    assert finding.cause == "node n1 lacks the CNI plugin tunning"
