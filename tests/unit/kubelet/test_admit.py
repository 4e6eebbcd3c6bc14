"""Admission at the node: resources, node selectors and tolerations."""

import dataclasses
from typing import Any

import pytest
from msgspec import structs

from kubelet.pod import Pod
from kubelet.sync.admit import NodeAdmissionInfo, admit, pod_requests, preemption_victims
from tests.unit.kubelet.pods import make_pod

NODE = NodeAdmissionInfo(
    "node-1",
    labels={"kubernetes.io/os": "linux", "disk": "ssd", "rank": "3"},
    allocatable={"cpu": "2", "memory": "1Gi", "pods": "3"},
    taints=[{"key": "gone", "value": "soon", "effect": "NoExecute"}],
)
TOLERANT: dict[str, Any] = {"tolerations": [{"operator": "Exists"}]}


def wants(cpu: str, memory: str = "1Mi") -> dict[str, dict[str, Any]]:
    return {"a": {"resources": {"requests": {"cpu": cpu, "memory": memory}}}}


def reason(refusal: Any) -> str:
    return refusal.reason if refusal is not None else ""


def test_resources_are_counted_with_those_of_the_others() -> None:
    other = make_pod("a", extra=wants("1500m"), **TOLERANT)
    assert admit(make_pod("a", extra=wants("500m"), **TOLERANT), [other], NODE) is None
    rejection = admit(make_pod("a", extra=wants("501m"), **TOLERANT), [other], NODE)
    assert rejection is not None
    assert rejection.reason == "OutOfcpu"
    assert rejection.message == "Node didn't have enough resource: cpu, requested: 501, used: 1500, capacity: 2000"


def test_the_number_of_pods_is_limited() -> None:
    others = [make_pod("a")] * 3
    assert reason(admit(make_pod("a", **TOLERANT), others, NODE)) == "OutOfpods"


def test_dra_claim_replaces_device_plugin_resource() -> None:
    node = dataclasses.replace(NODE, allocatable={**NODE.allocatable, "x.com/gpu": "0"})
    gpu_request = {"a": {"resources": {"requests": {"x.com/gpu": "1"}, "limits": {"x.com/gpu": "1"}}}}
    mapping = {"containerName": "a", "resourceName": "x.com/gpu", "requestName": "r"}
    claim = {"extendedResourceClaimStatus": {"resourceClaimName": "c", "requestMappings": [mapping]}}
    assert reason(admit(make_pod("a", extra=gpu_request, **TOLERANT), [], node)) == "OutOfx.com/gpu"
    assert admit(make_pod("a", extra=gpu_request, status=claim, **TOLERANT), [], node) is None


def test_init_containers_and_sidecars_count_as_they_run() -> None:
    pod = make_pod(
        "a",
        init=("big", "side"),
        sidecars=("side",),
        extra={
            "a": {"resources": {"requests": {"cpu": "1"}}},
            "big": {"resources": {"requests": {"cpu": "3"}}},
            "side": {"resources": {"requests": {"cpu": "500m"}}},
        },
        overhead={"cpu": "100m"},
    )
    assert float(pod_requests(pod)["cpu"]) == pytest.approx(3.1)


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"nodeSelector": {"disk": "ssd"}}, ""),
        ({"nodeSelector": {"disk": "hdd"}}, "NodeAffinity"),
        ({"nodeSelector": {"kubernetes.io/os": "windows"}}, "PodOSSelectorNodeLabelDoesNotMatch"),
        ({"os": {"name": "windows"}}, "PodOSNotSupported"),
        ({"os": {"name": "linux"}}, ""),
    ],
)
def test_selectors_and_systems(spec: dict[str, Any], expected: str) -> None:
    assert reason(admit(make_pod("a", **spec, **TOLERANT), [], NODE)) == expected


@pytest.mark.parametrize(
    ("key", "operator", "values", "fits"),
    [
        ("disk", "In", ["ssd", "nvme"], True),
        ("disk", "NotIn", ["ssd"], False),
        ("disk", "Exists", [], True),
        ("other", "DoesNotExist", [], True),
        ("rank", "Gt", ["2"], True),
        ("rank", "Lt", ["2"], False),
        ("disk", "Gt", ["2"], False),
    ],
)
def test_required_affinity(key: str, operator: str, values: list[str], fits: bool) -> None:
    term = {"matchExpressions": [{"key": key, "operator": operator, "values": values}]}
    required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}
    pod = make_pod("a", affinity={"nodeAffinity": required}, **TOLERANT)
    assert (admit(pod, [], NODE) is None) == fits


@pytest.mark.parametrize(
    ("toleration", "fits"),
    [
        ({"key": "gone", "operator": "Equal", "value": "soon", "effect": "NoExecute"}, True),
        ({"key": "gone", "operator": "Exists"}, True),
        ({"key": "gone", "operator": "Equal", "value": "late"}, False),
        ({"key": "gone", "operator": "Exists", "effect": "NoSchedule"}, False),
    ],
)
def test_taints_that_evict_are_honoured(toleration: dict[str, Any], fits: bool) -> None:
    assert (admit(make_pod("a", tolerations=[toleration]), [], NODE) is None) == fits


@pytest.mark.parametrize(
    ("port", "expected"),
    [
        ({"hostPort": 8080}, "NodePorts"),
        ({"hostPort": 8080, "hostIP": "10.0.0.1"}, "NodePorts"),
        ({"hostPort": 8080, "hostIP": "127.0.0.1"}, ""),
        ({"hostPort": 8080, "protocol": "UDP"}, ""),
        ({"hostPort": 8081}, ""),
        ({}, ""),
    ],
)
def test_a_port_of_the_node_is_given_once(port: dict[str, Any], expected: str) -> None:
    def opens(**more: Any) -> dict[str, dict[str, Any]]:
        return {"a": {"ports": [{"containerPort": 80, **more}]}}

    holder = make_pod("a", extra=opens(hostPort=8080, hostIP="10.0.0.1"), **TOLERANT)
    assert reason(admit(make_pod("a", extra=opens(**port), **TOLERANT), [holder], NODE)) == expected


def sized(name: str, amount: int, limited: bool = False, **spec: Any) -> Pod:
    asks = {"cpu": f"{amount}m", "memory": str(amount)} if amount else {}
    pod = make_pod("a", extra={"a": {"resources": {"requests": asks, "limits": asks if limited else {}}}}, **spec)
    return structs.replace(pod, metadata=structs.replace(pod.metadata, name=name, uid=name))


OTHERS = {
    "best-effort": sized("best-effort", 0),
    "burstable": sized("burstable", 100),
    "burstable-2": sized("burstable-2", 100),
    "burstable-3": sized("burstable-3", 100),
    "large": sized("large", 300),
    "guaranteed": sized("guaranteed", 100, limited=True),
    "large-guaranteed": sized("large-guaranteed", 300, limited=True),
    "cluster-critical": sized("cluster-critical", 100, priority=2_000_000_000),
}


@pytest.mark.parametrize(
    ("there", "cpu", "memory", "pods", "ended"),
    [
        ("burstable", 100, 100, 1, "burstable"),
        ("burstable", 200, 200, 1, ""),
        ("burstable best-effort", 0, 0, 1, "best-effort"),
        ("burstable guaranteed", 0, 0, 1, "burstable"),
        ("best-effort large burstable", 100, 100, 0, "burstable"),
        ("best-effort burstable large", 150, 150, 0, "large"),
        ("best-effort burstable large guaranteed large-guaranteed", 350, 350, 0, "large burstable"),
        ("best-effort burstable large guaranteed large-guaranteed", 0, 550, 0, "large-guaranteed large"),
        ("cluster-critical", 100, 0, 0, "cluster-critical"),
        ("burstable burstable-2 large burstable-3", 300, 0, 0, "large"),
    ],
)
def test_critical_pod_preempts_fewest_low_priority_pods(
    there: str, cpu: int, memory: int, pods: int, ended: str
) -> None:
    """The amounts are those that the node lacks."""
    others = [OTHERS[name] for name in there.split()]
    has = {name: sum(float(pod_requests(pod_obj).get(name, 0)) for pod_obj in others) for name in ("cpu", "memory")}
    room = {"cpu": f"{has['cpu'] * 1000 + 1000 - cpu:.0f}m", "memory": has["memory"] + 1000 - memory}
    node = NodeAdmissionInfo("node-1", allocatable={**room, "pods": len(others) + 1 - pods})
    newcomer = sized("new", 1000, priority=2_000_001_000)
    assert {victim.metadata.name for victim in preemption_victims(newcomer, others, node)} == set(ended.split())
