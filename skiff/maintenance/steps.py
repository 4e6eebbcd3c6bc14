"""Decides the next step of a reboot, upgrade or reconfiguration. Pure.

A decision is either a new checkpoint or a wait with actions, never both. Actions are idempotent, and a step ends only
when their effect is observed. So a coordinator can be killed at any point, and another continues from the checkpoint.
"""

from dataclasses import dataclass
from enum import StrEnum
from typing import Any

import msgspec
from msgspec.structs import replace

from apimachinery import Obj
from component_base.suggested_commands import shell_command
from contracts.maintenance import MaintenanceSpec, cordoned_by
from skiff import readiness
from skiff.maintenance.agent_service import JobReport
from skiff.maintenance.maintenance_job import JobState
from skiff.maintenance.plan import OVERRIDE
from skiff.maintenance.snapshot import Snapshot, container_ids, is_lost, is_serving, is_terminating, key_of, uid_of
from skiff.operations.agent_connection import printable
from skiff.operations.cluster import is_ready

MAX_NAMED_PODS = 5


class Step(StrEnum):
    CHECK = "Check"
    CORDON = "Cordon"
    DRAIN = "Drain"
    START = "Start"
    RESTART = "Restart"
    VERIFY = "Verify"


class MaintenanceCheckpoint(msgspec.Struct, frozen=True, kw_only=True):
    """All state of an operation. The next version continues from it, so no name changes, not even the class's."""

    #: That of the ClusterMaintenance, so that a copy is invalid in any other object.
    uid: str
    spec: MaintenanceSpec
    finished_nodes: int = 0
    step: Step = Step.CHECK
    #: When the step began, and since when all is healthy again, in seconds since the epoch.
    since: float
    healthy_since: float | None = None
    #: By workload, its Ready pods before this node's turn.
    ready_before: dict[str, int] = {}
    #: The UIDs of the pods to evict. A replacement that tolerates the cordon is not evicted again.
    evictions: frozenset[str] = frozenset()
    #: The UIDs of their workloads.
    drained_workloads: frozenset[str] = frozenset()
    #: The node's containers before its reboot. Until its kubelet reports again, the API may call them Ready.
    stale_containers: frozenset[str] = frozenset()
    #: The nodes that were off at their turn in a reconfiguration. They count as finished, and catch up by themselves.
    skipped_nodes: tuple[str, ...] = ()
    failure: str = ""

    @property
    def is_over(self) -> bool:
        return bool(self.failure) or self.finished_nodes == len(self.spec.nodes)

    @property
    def node(self) -> str:
        return self.spec.nodes[self.finished_nodes]

    @property
    def changed_nodes(self) -> list[str]:
        return [name for name in self.spec.nodes[: self.finished_nodes] if name not in self.skipped_nodes]

    def describe_result(self) -> str:
        done = {
            "Reboot": "rebooted",
            "Upgrade": f"upgraded to {self.spec.version}",
            "Reconfiguration": f"changed to revision {self.spec.version}",
        }[self.spec.type]
        if not self.failure:
            skipped = f"; off, and changed when they return: {', '.join(self.skipped_nodes)}"
            return f"{done}: {', '.join(self.changed_nodes)}{skipped if self.skipped_nodes else ''}"
        command = "the same command"
        if self.spec.type == "Reboot":
            command = f"`{shell_command('skiff node reboot', *self.spec.nodes[self.finished_nodes :])}`"
        progress = f"{len(self.changed_nodes)} of {len(self.spec.nodes)} nodes are {done}"
        return f"stopped at node {self.node}: {self.failure}. {progress}; after fixing this, {command} continues"


@dataclass(frozen=True)
class SetCordon:
    node: Obj
    is_cordoned: bool


@dataclass(frozen=True)
class Evict:
    pod: Obj


@dataclass(frozen=True)
class StartJob:
    pass


Action = SetCordon | Evict | StartJob


@dataclass(frozen=True)
class Wait:
    #: Completes "waiting for".
    subject: str
    actions: tuple[Action, ...] = ()


Decision = MaintenanceCheckpoint | Wait


def decide(checkpoint: MaintenanceCheckpoint, snapshot: Snapshot, report: JobReport | None, now: float) -> Decision:
    """Returns what to do next. `report` is the current node's, from before the snapshot; None if it is unreachable."""
    if report and report.state == JobState.FAILED:
        return replace(checkpoint, failure=printable(report.error) or "its job has failed")
    if report and report.state == JobState.MISSING:
        return replace(checkpoint, failure="it has no record of this operation")
    turn = _NodeTurn(checkpoint, snapshot, report, now)
    decision = {
        Step.CHECK: turn.check,
        Step.CORDON: turn.cordon,
        Step.DRAIN: turn.drain,
        Step.START: turn.start,
        Step.RESTART: turn.restart,
        Step.VERIFY: turn.verify,
    }[checkpoint.step]()
    # Even if all is well: nobody expects an operation to continue days later, or from an old checkpoint.
    timeout = checkpoint.spec.timeoutSeconds
    if abs(now - checkpoint.since) > timeout + readiness.MIN_READY_SECONDS:
        subject = decision.subject if isinstance(decision, Wait) else f"the step {checkpoint.step}"
        return replace(checkpoint, failure=f"timed out after {timeout} s waiting for {subject}")
    return decision


def count_ready(snapshot: Snapshot) -> dict[str, int]:
    """Returns the number of Ready pods of each workload that has any."""
    return {uid: count for uid, workload in snapshot.workloads.items() if (count := workload.ready())}


@dataclass(frozen=True)
class _NodeTurn:
    checkpoint: MaintenanceCheckpoint
    snapshot: Snapshot
    report: JobReport | None
    now: float

    @property
    def _node(self) -> Obj | None:
        """None for a control-plane node without pods."""
        return self.snapshot.nodes.get(self.checkpoint.node)

    @property
    def _is_reboot(self) -> bool:
        return self.checkpoint.spec.type == "Reboot"

    @property
    def _is_reconfiguration(self) -> bool:
        return self.checkpoint.spec.type == "Reconfiguration"

    def _next_node(self, skipped: tuple[str, ...] = ()) -> MaintenanceCheckpoint:
        checkpoint = self.checkpoint
        return MaintenanceCheckpoint(
            uid=checkpoint.uid,
            spec=checkpoint.spec,
            finished_nodes=checkpoint.finished_nodes + 1,
            skipped_nodes=checkpoint.skipped_nodes + skipped,
            since=self.now,
        )

    def _enter(self, step: Step, **changes: Any) -> MaintenanceCheckpoint:
        return replace(self.checkpoint, step=step, since=self.now, **changes)

    def check(self) -> Decision:
        if self._is_reconfiguration and self.report is None and self._node and not is_ready(self._node):
            skipped = self._next_node(skipped=(self.checkpoint.node,))
            if skipped.is_over and not skipped.changed_nodes:  # they would all take a revision that none has tried
                return replace(self.checkpoint, failure="it is off, like all nodes before it")
            return skipped
        if wait := self._wait_for_nodes():
            return wait
        return self._enter(Step.CORDON if self._is_reboot else Step.START, ready_before=count_ready(self.snapshot))

    def cordon(self) -> Decision:
        if self._node and not self._node["spec"].get("unschedulable"):
            return Wait("its cordon", (SetCordon(self._node, True),))
        pods = self.snapshot.drainable_pods(self.checkpoint.node)
        evictions = frozenset(uid_of(pod) for pod in pods if not self.snapshot.reason_to_stay(pod))
        drained = frozenset(self.snapshot.workload_id(pod) for pod in pods if uid_of(pod) in evictions)
        return self._enter(Step.DRAIN, evictions=evictions, drained_workloads=drained)

    def drain(self) -> Decision:
        """Evicts one Ready pod of each workload at a time, so that it keeps serving even without a budget."""
        evicted: dict[str, Obj] = {}
        terminating = []
        for pod in self.snapshot.pods_on(self.checkpoint.node):
            if uid_of(pod) not in self.checkpoint.evictions:
                continue
            workload_id = self.snapshot.workload_id(pod)
            workload = self.snapshot.workloads.get(workload_id)
            ready_before = self.checkpoint.ready_before.get(workload_id, 0)
            if is_terminating(pod):
                terminating.append(pod)
            elif workload is None or not workload.missing(ready_before, is_drained=True):
                evicted.setdefault(workload_id, pod)
        if pods := list(evicted.values()):
            return Wait(f"the eviction of pod {key_of(pods[0])}", tuple(map(Evict, pods)))
        if terminating:
            return Wait(f"pod {key_of(terminating[0])} to stop")
        return self._wait_for_workloads(is_cordoned=True) or self._enter(Step.START, evictions=frozenset())

    def start(self) -> Decision:
        if self.report and self.report.state != JobState.PREPARED:
            return self._enter(Step.RESTART)
        if wait := self._wait_for_nodes():
            return wait
        if self._is_reboot:
            if wait := self._wait_for_workloads(is_cordoned=True) or self._wait_for_budgets():
                return wait
            serving = filter(is_serving, self.snapshot.pods_on(self.checkpoint.node))
            containers = frozenset(container for pod in serving for container in container_ids(pod))
            if not containers <= self.checkpoint.stale_containers:
                return replace(self.checkpoint, stale_containers=containers)
        return Wait(f"its {self.checkpoint.spec.type.lower()}", (StartJob(),))

    def restart(self) -> Decision:
        # Once such a pod is gone, `verify` could not tell it from one that its owner has deleted.
        if lost := list(filter(is_lost, self.snapshot.pods_on(self.checkpoint.node))):
            names = ", ".join(map(key_of, lost[:MAX_NAMED_PODS]))
            failure = f"it was down for so long that pods without a controller were deleted, such as {names}"
            return replace(self.checkpoint, failure=f"{failure}; create them again")
        if self.report is None or self.report.state != JobState.SUCCEEDED:
            return Wait(f"its {self.checkpoint.spec.type.lower()}")
        if wait := self._wait_for_nodes():
            return wait
        if self._node and cordoned_by(self._node) == self.checkpoint.uid:
            return Wait("its uncordon", (SetCordon(self._node, False),))
        return self._enter(Step.VERIFY)

    def verify(self) -> Decision:
        checkpoint = self.checkpoint
        if wait := self._wait_for_nodes() or self._wait_for_workloads(is_cordoned=False):
            return wait if checkpoint.healthy_since is None else replace(checkpoint, healthy_since=None)
        if checkpoint.healthy_since is None:
            return replace(checkpoint, healthy_since=self.now)
        if not readiness.has_lasted(checkpoint.healthy_since, self.now):
            return Wait("it and the workloads to stay healthy")
        return self._next_node()

    def _wait_for_nodes(self) -> Wait | None:
        if self.report is None:
            return Wait("it to respond")
        if not self.report.is_ready:
            return Wait("its components to be ready")
        names, problem = list(self.checkpoint.spec.nodes), self.snapshot.control_plane_problem
        if self._is_reconfiguration:
            # Nodes that it has not touched may be off. Each node checks the quorum itself, if it restarts etcd.
            names, problem = [*self.checkpoint.changed_nodes, self.checkpoint.node], ""
        for name in names:
            if name in self.snapshot.nodes and not is_ready(self.snapshot.nodes[name]):
                return Wait(f"node {name} to be Ready")
        return Wait(f"the control plane ({problem})") if problem else None

    def _wait_for_workloads(self, is_cordoned: bool) -> Wait | None:
        """Before the reboot, pods that fit nowhere else are not waited for: they need this node back."""
        stale = () if is_cordoned else self.checkpoint.stale_containers
        for uid, ready in self.checkpoint.ready_before.items():
            if (workload := self.snapshot.workloads.get(uid)) is None:
                continue
            missing = workload.missing(ready, stale, is_drained=uid in self.checkpoint.drained_workloads)
            if self._is_reconfiguration and missing:
                missing -= sum(self._is_on_absent_node(pod) for pod in workload.pods if not is_serving(pod))
            if missing > (workload.unschedulable if is_cordoned else 0):
                return Wait(f"{workload.title} to be Ready again")
        return None

    def _is_on_absent_node(self, pod: Obj) -> bool:
        node = self.snapshot.nodes.get(pod["spec"].get("nodeName", ""))
        return node is not None and not is_ready(node)

    def _wait_for_budgets(self) -> Wait | None:
        """The pods that stop in place are not evicted, so the apiserver does not check their budgets."""
        if self.checkpoint.spec.disableEviction:
            return None
        pods = list(filter(is_serving, self.snapshot.drainable_pods(self.checkpoint.node)))
        for budget, selected in self.snapshot.budgets_of(pods):
            status = budget.get("status", {})
            is_current = status.get("observedGeneration", 0) >= budget["metadata"].get("generation", 0)
            if not is_current or status.get("disruptionsAllowed", 0) < len(selected):
                return Wait(f"PodDisruptionBudget {key_of(budget)} ({OVERRIDE})")
        return None
