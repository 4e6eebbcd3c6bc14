"""`describe`, `rollout` and `tree`: pure functions of objects."""

from __future__ import annotations

from typing import Any

import pytest

from skiff.ctl.commands.describe import describer
from skiff.ctl.commands.rollout import rollout_status
from skiff.ctl.commands.tree import render_tree
from skiff.ctl.describe.sections import RelatedObjects
from skiff.ctl.printing.columns import align_tabs
from skiff.errors import CommandError

NOW = 1767322800.0  # 2026-01-02T03:00:00Z
META = {
    "name": "x",
    "namespace": "d",
    "uid": "u",
    "labels": {"b": "2", "a": "1"},
    "creationTimestamp": "2026-01-02T02:00:00Z",
}


def pod(**status: Any) -> dict[str, Any]:
    container = {"name": "c", "image": "i", "ports": [{"containerPort": 80, "name": "http"}]}
    return {"kind": "Pod", "metadata": META, "spec": {"containers": [container], "nodeName": "n"}, "status": status}


def described(kind: str, group: str, obj: dict[str, Any], **around: Any) -> list[str]:
    return [line.rstrip() for line in align_tabs(describer(kind, group)(obj, RelatedObjects(NOW, **around)))]


def test_a_pod() -> None:
    event = {"type": "Warning", "reason": "BackOff", "message": "m\n", "count": 3, "source": {"component": "kubelet"}}
    event |= {"firstTimestamp": "2026-01-02T02:50:00Z", "lastTimestamp": "2026-01-02T02:59:00Z"}
    state = {"name": "c", "state": {"waiting": {"reason": "CrashLoopBackOff"}}, "restartCount": 4, "ready": False}
    output = described("Pod", "", pod(phase="Running", hostIP="1.2.3.4", containerStatuses=[state]), events=[event])
    for line in (
        "Node:         n/1.2.3.4",
        "Labels:       a=1",
        "              b=2",
        "    Port:           80/TCP (http)",
        "      Reason:       CrashLoopBackOff",
        "    Restart Count:  4",
        "QoS Class:          BestEffort",
        "  Warning  BackOff  60s (x3 over 10m)  kubelet  m",
    ):
        assert line in output


def test_an_object_of_an_unknown_type_is_an_outline() -> None:
    obj = {
        "apiVersion": "x.io/v1",
        "kind": "Thing",
        "metadata": META,
        "spec": {"someField": [{"a": True}, {"a": None}], "l": [1]},
    }
    output = described("Thing", "x.io", obj)
    assert output[:3] == ["Name:         x", "Namespace:    d", "Labels:       a=1"]
    assert output[-6:] == ["Spec:", "  L:", "    1", "  Some Field:", "    A:  true", "    A:  <nil>"]


def test_a_stateful_set_shows_how_it_is_updated() -> None:
    strategy = {"type": "RollingUpdate", "rollingUpdate": {"partition": 0, "maxUnavailable": 1}}
    spec = {
        "updateStrategy": strategy,
        "selector": {"matchLabels": {"a": "b"}},
        "template": {"spec": {"containers": []}},
    }
    obj = {"kind": "StatefulSet", "metadata": META, "spec": spec}
    output = [line.split() for line in described("StatefulSet", "apps", obj)]
    assert ["Partition:", "0"] in output
    assert ["MaxUnavailable:", "1"] in output


def test_a_secret_shows_sizes_only() -> None:
    output = described("Secret", "", {"kind": "Secret", "metadata": META, "type": "Opaque", "data": {"p": "c2VjcmV0"}})
    assert "p:  6 bytes" in output


def test_node_sums_pod_requests() -> None:
    def asking(cpu: str, memory: str) -> dict[str, Any]:
        one = pod()
        requests = {"requests": {"cpu": cpu, "memory": memory}}
        return {**one, "spec": {"containers": [{"name": "c", "image": "i", "resources": requests}]}}

    node = {"metadata": {"name": "n"}, "status": {"allocatable": {"cpu": "2", "memory": "1Gi", "pods": "10"}}}
    output = described("Node", "", node, pods=[asking("250m", "64Mi"), asking("750m", "64Mi")])
    assert "  cpu                1 (50%)      0 (0%)" in output
    assert "  memory             128Mi (12%)  0 (0%)" in output


def test_endpoints_of_a_service() -> None:
    spec = {"ports": [{"name": "h", "port": 80, "targetPort": "http"}], "clusterIP": "10.0.0.1"}
    endpoints = [{"addresses": [f"10.1.0.{n}"]} for n in range(4)] + [
        {"addresses": ["10.1.0.9"], "conditions": {"ready": False}}
    ]
    slices = [{"ports": [{"name": "h", "port": 8080}], "endpoints": endpoints}]
    output = described("Service", "", {"kind": "Service", "metadata": META, "spec": spec}, endpoint_slices=slices)
    assert "Endpoints:         10.1.0.0:8080,10.1.0.1:8080,10.1.0.2:8080 + 1 more..." in output


def deployment(generation: int = 1, **status: Any) -> dict[str, Any]:
    metadata = {"name": "d", "generation": generation}
    return {
        "kind": "Deployment",
        "metadata": metadata,
        "spec": {"replicas": 3},
        "status": {"observedGeneration": 1, **status},
    }


@pytest.mark.parametrize(
    ("obj", "line", "done"),
    [
        (deployment(2), "Waiting for deployment spec update to be observed...", False),
        (deployment(updatedReplicas=1), "1 out of 3 new replicas have been updated...", False),
        (deployment(updatedReplicas=3, replicas=4), "1 old replicas are pending termination...", False),
        (
            deployment(updatedReplicas=3, replicas=3, availableReplicas=2),
            "2 of 3 updated replicas are available...",
            False,
        ),
        (
            deployment(updatedReplicas=3, replicas=3, availableReplicas=3),
            'deployment "d" successfully rolled out',
            True,
        ),
    ],
)
def test_rollout_progress(obj: dict[str, Any], line: str, done: bool) -> None:
    output, ended = rollout_status(obj)
    assert output.endswith(line)
    assert ended is done


def test_stuck_rollout() -> None:
    stuck = deployment(conditions=[{"type": "Progressing", "reason": "ProgressDeadlineExceeded"}])
    with pytest.raises(CommandError, match="exceeded its progress deadline"):
        rollout_status(stuck)
    with pytest.raises(CommandError, match="no status viewer"):
        rollout_status({"kind": "Pod", "metadata": {"name": "x", "generation": 1}})


def test_a_tree_of_owners() -> None:
    def thing(kind: str, uid: str, owner: str = "") -> dict[str, Any]:
        owners = [{"uid": owner}] if owner else []
        metadata = {"name": uid, "uid": uid, "ownerReferences": owners, "creationTimestamp": META["creationTimestamp"]}
        return {"kind": kind, "metadata": metadata}

    top = thing("Deployment", "d")
    pods = {name: thing("Pod", name, "r") for name in "pq"}
    rows = render_tree(top, {"d": {"r": thing("ReplicaSet", "r", "d")}, "r": pods}, NOW, {"p"})
    assert [row[0] for row in rows] == ["Deployment/d", "└─ReplicaSet/r", "  ├─Pod/p *", "  └─Pod/q"]
