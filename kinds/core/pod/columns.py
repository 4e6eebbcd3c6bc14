"""The table row of a pod, with its state summarised as in `kubectl get pods`."""

from dataclasses import dataclass
from typing import Any

from apimachinery import Obj, timestamps
from apimachinery.conditions import find_condition, is_condition_true
from kinds.parts import ages
from kinds.parts.table_cells import NONE


def row_conditions(pod: Obj) -> list[Obj] | None:
    """Returns the Table row conditions that mark a Succeeded or Failed pod as completed for `kubectl get`; None for
    other pods.
    """
    phase = (pod.get("status") or {}).get("phase")
    message = {"Succeeded": "The pod has completed successfully.", "Failed": "The pod failed."}.get(phase or "")
    if message is None:
        return None
    return [{"type": "Completed", "status": "True", "reason": phase, "message": message}]


@dataclass
class _ContainerCounts:
    """Counters for containers and restarts."""

    ready: int = 0
    restarts: int = 0
    last_restart: float = 0.0

    def add(self, status: Obj) -> None:
        self.restarts += status.get("restartCount") or 0
        terminated = (status.get("lastState") or {}).get("terminated")
        if terminated is not None:
            self.last_restart = max(self.last_restart, timestamps.parse_or(terminated.get("finishedAt"), 0.0))


def table_row(pod: Obj, now: float) -> list[Any]:
    spec = pod.get("spec") or {}
    status = pod.get("status") or {}
    meta = pod.get("metadata") or {}
    sidecars = {c.get("name") for c in spec.get("initContainers") or () if c.get("restartPolicy") == "Always"}
    total = len(spec.get("containers") or ()) + len(sidecars)
    reason = status.get("reason") or status.get("phase") or ""
    if find_condition(pod, "PodScheduled").get("reason") == "SchedulingGated":
        reason = "SchedulingGated"
    counts = _ContainerCounts()
    sidecar_counts = _ContainerCounts()
    init_reason = _init_state(spec, status, sidecars, counts, sidecar_counts)
    reason = init_reason or reason
    if init_reason is None or is_condition_true(pod, "Initialized"):
        counts.restarts = sidecar_counts.restarts
        counts.last_restart = sidecar_counts.last_restart
        reason = _running_state(pod, reason, counts)
    if meta.get("deletionTimestamp"):
        if status.get("reason") == "NodeLost":
            reason = "Unknown"
        elif status.get("phase") not in {"Succeeded", "Failed"}:
            reason = "Terminating"
    restarts = str(counts.restarts)
    if counts.restarts and counts.last_restart:
        restarts = f"{counts.restarts} ({ages.human_duration(now - counts.last_restart)} ago)"
    addresses = status.get("podIPs") or ()
    gates = spec.get("readinessGates") or ()
    passed = sum(is_condition_true(pod, gate.get("conditionType") or "") for gate in gates)
    return [
        f"{counts.ready}/{total}",
        reason,
        restarts,
        (addresses[0].get("ip") if addresses else "") or NONE,
        spec.get("nodeName") or NONE,
        status.get("nominatedNodeName") or NONE,
        f"{passed}/{len(gates)}" if gates else NONE,
    ]


def _init_state(
    spec: Obj, status: Obj, sidecars: set[Any], counts: _ContainerCounts, sidecar_counts: _ContainerCounts
) -> str | None:
    """The state of the first unfinished init container, None if there is none."""
    for index, container_status in enumerate(status.get("initContainerStatuses") or ()):
        counts.add(container_status)
        sidecar = container_status.get("name") in sidecars
        if sidecar:
            sidecar_counts.add(container_status)
        state = container_status.get("state") or {}
        terminated = state.get("terminated")
        waiting = state.get("waiting") or {}
        if terminated is not None and not terminated.get("exitCode"):
            continue
        if sidecar and container_status.get("started"):
            counts.ready += 1 if container_status.get("ready") else 0
            continue
        if terminated is not None:
            return "Init:" + _termination_reason(terminated)
        if waiting.get("reason") and waiting["reason"] != "PodInitializing":
            return f"Init:{waiting['reason']}"
        return f"Init:{index}/{len(spec.get('initContainers') or ())}"
    return None


def _termination_reason(terminated: Obj) -> str:
    if terminated.get("reason"):
        return str(terminated["reason"])
    if terminated.get("signal"):
        return f"Signal:{terminated['signal']}"
    return f"ExitCode:{terminated.get('exitCode') or 0}"


def _running_state(pod: Obj, reason: str, counts: _ContainerCounts) -> str:
    running = False
    error = ""
    for container_status in reversed((pod.get("status") or {}).get("containerStatuses") or ()):
        counts.add(container_status)
        state = container_status.get("state") or {}
        terminated = state.get("terminated")
        waiting = state.get("waiting") or {}
        if waiting.get("reason"):
            reason = waiting["reason"]
        elif terminated is not None:
            reason = _termination_reason(terminated)
            if terminated.get("exitCode"):
                error = reason
        elif container_status.get("ready") and state.get("running") is not None:
            running = True
            counts.ready += 1
    if reason == "Completed":
        if running and is_condition_true(pod, "Ready"):
            return "Running"
        if error:
            return error
        if running:
            return "NotReady"
    return reason
