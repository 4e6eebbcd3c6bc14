"""`why` names a missing runtime handler or CDI device, at whichever stage the pod is stuck."""

from typing import Any

import pytest

from tests.unit.diagnostics.why.test_rules import cause, crashing, event, pending, pod, waiting

LABEL = "runtime.skiff.dev/nvidia"


def node(name: str, **labels: str) -> dict[str, Any]:
    status = {"conditions": [{"type": "Ready", "status": "True"}]}
    return {"kind": "Node", "metadata": {"name": name, "labels": labels}, "spec": {}, "status": status}


def test_no_node_to_schedule_to() -> None:
    unscheduled = pending({}, nodeSelector={LABEL: "true"})
    text = cause(unscheduled, node("a"), node("b"))
    assert text.startswith("no eligible node has the runtime handler nvidia; install nvidia-container-runtime ")
    assert "hardened profile" in text
    pinned = pending({}, nodeSelector={LABEL: "true", "disk": "ssd"})
    with_gpu = node("b", **{LABEL: "true"})
    assert cause(pinned, node("a", disk="ssd"), with_gpu).startswith("node a lacks the runtime handler nvidia")
    assert cause(pinned, node("a"), with_gpu).startswith("no node has the label disk=ssd")


@pytest.mark.parametrize(("handler", "fix"), [("nvidia", "install nvidia-container-runtime"), ("kata", "configure")])
def test_the_pods_node_lacks_the_handler(handler: str, fix: str) -> None:
    message = f'no runtime for "{handler}" is configured'
    expected = f"node n1 lacks the runtime handler {handler}; {fix}"
    failed = event("FailedCreatePodSandBox", f"Failed to create pod sandbox: {message}")
    assert cause(pod(waiting("ContainerCreating", "")), failed).startswith(expected)
    assert cause(pod(waiting("CreateContainerError", message))).startswith(expected)


def test_a_failed_restart_is_not_blamed_on_the_last_exit() -> None:
    failed = event("Failed", 'Error: failed to create container: no runtime for "nvidia" is configured')
    exited = pod(crashing(0, "Completed", "", "02:58"))
    assert "lacks the runtime handler" in cause(exited, failed | {"lastTimestamp": "2026-01-02T02:59:00Z"})
    assert "lacks the runtime handler" not in cause(exited, failed | {"lastTimestamp": "2026-01-02T02:57:00Z"})


def test_a_pod_outlives_its_runtime() -> None:
    deleted = pod({"state": {"running": {}}})
    deleted["metadata"] |= {"deletionTimestamp": "2026-01-02T02:50:30Z", "deletionGracePeriodSeconds": 30}
    failed = event("FailedKillPod", 'error killing pod: "fork/exec /usr/bin/crun: no such file or directory: unknown"')
    expected = "node n1 cannot stop the pod, since /usr/bin/crun, which started it, was removed"
    assert cause(deleted, failed | {"lastTimestamp": "2026-01-02T02:50:01Z"}).startswith(expected)
    assert "is being deleted" in cause(deleted, failed | {"lastTimestamp": "2026-01-02T02:40:00Z"})


def test_the_class_is_missing() -> None:
    failed = event("FailedCreatePodSandBox", 'pod rejected: RuntimeClass "nvidia" not found')
    creating = pod(waiting("ContainerCreating", ""))
    assert "does not exist, since no node reports the runtime handler nvidia" in cause(creating, failed, node("n1"))
    assert cause(creating, failed, node("n1", **{LABEL: "true"})).endswith(f"skiffctl label nodes n1 {LABEL}-")


@pytest.mark.parametrize(
    ("detail", "expected"),
    [
        ("unresolvable CDI devices nvidia.com/gpu=0", "node n1 has no usable CDI spec for nvidia.com/gpu=0"),
        ("/dev/nvidia0: No such file or directory", "a CDI spec file on node n1 does not match its devices: /dev/nv"),
    ],
)
def test_cdi_errors(detail: str, expected: str) -> None:
    assert cause(pod(waiting("CreateContainerError", f"CDI device injection failed: {detail}"))).startswith(expected)
