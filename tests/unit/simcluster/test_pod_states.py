"""The statuses of a pod on a simulated node."""

from __future__ import annotations

import pytest

from apimachinery.quantity import Quantity
from apimachinery.selectors import parse_labels
from kubeclient.views import Meta, OwnerReference
from simcluster.pod_behavior import (
    EXIT_AFTER,
    EXIT_CODE,
    LOGS,
    MEMORY,
    STATE_ANNOTATION,
    BehaviorRule,
    Container,
    Pod,
    Spec,
    resolve_behavior,
)
from simcluster.pod_lifecycle import PodLifecycle


def pod(owner: str = "", **notes: str) -> Pod:
    owners = (OwnerReference("apps/v1", owner, "o", "1"),) if owner else ()
    meta = Meta("p", "default", uid="uid", annotations=notes, ownerReferences=owners)
    return Pod(meta, Spec("node-1", [Container("main", "web")], [Container("before")]))


def lived(
    simulated_pod: Pod, seconds: float = 0.0, rules: list[BehaviorRule] | None = None
) -> tuple[list[str], PodLifecycle]:
    """The pod's phases in this time."""
    life, now, phases = PodLifecycle(simulated_pod, "10.244.0.1"), 1000.0, []
    while (
        due := life.step(resolve_behavior(simulated_pod, rules or []), now)
    ) is not None and now + due <= 1000.0 + seconds:
        phases.append(life.phase)
        now += due
    return [*phases, life.phase], life


@pytest.mark.parametrize(
    ("simulated_pod", "phases"),
    [
        (pod(), ["Running"]),
        (pod("ReplicaSet"), ["Running"]),
        (pod("Job"), ["Running", "Succeeded"]),
        (pod("Job", **{STATE_ANNOTATION: "Running"}), ["Running"]),
        (pod(**{STATE_ANNOTATION: "Failed"}), ["Running", "Failed"]),
        (pod(**{STATE_ANNOTATION: "Pending"}), ["Pending"]),
    ],
)
def test_phases(simulated_pod: Pod, phases: list[str]) -> None:
    assert lived(simulated_pod)[0] == phases


def test_a_failure_has_its_time_and_its_code() -> None:
    failing = pod(**{STATE_ANNOTATION: "Failed", EXIT_AFTER: "30", EXIT_CODE: "137"})
    assert lived(failing, 29)[0] == ["Running"]
    phases, life = lived(failing, 30)
    assert phases == ["Running", "Failed"]
    (container,) = life.status("now")["containerStatuses"]
    assert container["state"]["terminated"]["exitCode"] == 137
    assert not container["ready"]


def test_back_offs_double_and_are_forgotten_when_containers_run_long_enough() -> None:
    crashing = pod(**{STATE_ANNOTATION: "CrashLoopBackOff", EXIT_AFTER: "1"})
    assert [lived(crashing, seconds)[1].restarts for seconds in (0, 1, 2, 12, 33)] == [0, 1, 1, 2, 3]
    assert lived(pod(**{STATE_ANNOTATION: "CrashLoopBackOff", EXIT_AFTER: "601"}), 6010)[1].restarts == 10


def test_unparsable_settings_are_ignored() -> None:
    assert lived(pod(**{STATE_ANNOTATION: "Completed", EXIT_AFTER: "soon"}))[0] == ["Running", "Succeeded"]


def test_running_pod_is_ready_with_completed_init_containers() -> None:
    status = lived(pod())[1].status("now")
    assert {cond["type"]: cond["status"] for cond in status["conditions"]}["Ready"] == "True"
    assert status["podIP"] == "10.244.0.1"
    assert "terminated" in status["initContainerStatuses"][0]["state"]


def test_rules_by_label() -> None:
    rules = [
        BehaviorRule(parse_labels(""), {"logs": "everybody"}),
        BehaviorRule(
            parse_labels("app=db"), {"state": "Failed", "exit_after": 30.0, "exit_code": 137, "logs": "no disk"}
        ),
        BehaviorRule(parse_labels("app=db"), {"commands": {"cat *": "text", "false": 3}}),
        BehaviorRule(parse_labels("app=web"), {"state": "Pending"}),
    ]
    db, other = pod(**{LOGS: "its own"}), pod("Job")
    db.metadata.labels["app"] = "db"
    resolved = resolve_behavior(db, rules)
    assert (resolved.state, resolved.exit_after, resolved.exit_code) == ("Failed", 30.0, 137)
    assert lived(other, 0, rules)[0] == ["Running", "Succeeded"]
    assert (resolve_behavior(db, rules).logs, resolve_behavior(other, rules).logs) == ("its own", "everybody")
    responses = [resolve_behavior(db, rules).exec_result(command) for command in (["cat", "/a b"], ["false"], ["true"])]
    assert responses == ["text", 3, None]


def test_later_rules_come_first_and_leave_the_rest() -> None:
    everybody = parse_labels("")
    rules = [
        BehaviorRule(
            everybody, {"commands": {"cat /a": "old", "ls": "b"}, "ports": {80: 1, 81: 2}, "cpu": Quantity.parse("1")}
        ),
        BehaviorRule(everybody, {"commands": {"cat *": "new"}, "ports": {80: 3}, "memory": Quantity.parse("1Mi")}),
    ]
    resolved = resolve_behavior(pod(**{MEMORY: "2Mi"}), rules)
    assert [resolved.exec_result(command) for command in (["cat", "/a"], ["ls"])] == ["new", "b"]
    assert resolved.ports == {80: 3, 81: 2}
    assert (str(resolved.cpu), str(resolved.memory)) == ("1", "2Mi")
