"""The pod conditions that the kubelet writes, made from the previous ones. Pure."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from apimachinery import Obj, timestamps
from kubelet.pod import Pod
from kubelet.runtime_state import ProbeResults, RuntimePod, Waiting
from kubelet.sync.admit import PodFailure
from kubelet.sync.plan import can_restart_all, is_outdated, restarted_at

#: Conditions that are removed when they are no longer true.
TRANSIENT_CONDITIONS = ("PodResizeInProgress", "PodResizePending")
OWNED = (
    *("PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled"),
    *("AllContainersRestarting", *TRANSIENT_CONDITIONS),
)

#: The DisruptionTarget reason when the kubelet terminates a pod. Other components set this condition, too.
EVICTED = "TerminationByKubelet"
#: The reason on conditions of a terminated pod, by phase.
_ENDED = {"Succeeded": "PodCompleted", "Failed": "PodFailed"}


def is_own(condition: Obj) -> bool:
    return condition["type"] in OWNED or condition.get("reason") == EVICTED


@dataclass(frozen=True, slots=True)
class StatusInputs:
    pod: Pod
    seen: RuntimePod
    now: float
    qos_class: str
    probed: ProbeResults = field(default_factory=ProbeResults)
    waiting: Mapping[str, Waiting] = field(default_factory=dict)
    #: The node's addresses.
    host_ips: tuple[str, ...] = ()
    runtime_name: str = "containerd"
    #: The pod will not start containers again: it is being deleted, was evicted, or exceeded its deadline.
    terminal: bool = False
    #: Set if the kubelet itself terminates the pod.
    verdict: PodFailure | None = None
    #: Whether the pod's runtime supports recursive read-only mounts.
    recursive_read_only: bool = False
    #: The resources of containers that were resized since their start, by id, and why a resize has failed.
    resized: Mapping[str, str] = field(default_factory=dict)
    resize_error: str = ""
    #: Whether pod-level resources may not have been applied yet.
    resize_pending: bool = False
    #: (reason, message) of a Deferred or Infeasible resize.
    resize_waits: tuple[str, str] | None = None
    #: Device health by container name.
    devices: Mapping[str, list[Obj]] = field(default_factory=dict)


def pod_conditions(
    given: StatusInputs, phase: str, inits: Sequence[Obj], statuses: Sequence[Obj], *, resizing: bool
) -> list[Obj]:
    """Computes a pod's conditions. `resizing` means that an in-place resize is in progress."""
    pod, sandbox, end = given.pod, given.seen.sandbox, given.verdict
    is_there = sandbox is not None and sandbox.ready and bool(pod.spec.hostNetwork or sandbox.ips)
    previous = {c["type"]: c for c in pod.status.get("conditions") or ()}
    containers_ready = _containers_ready(pod, phase, inits, statuses)
    wanted = {
        "PodReadyToStartContainers": _condition(is_there and (phase not in _ENDED or bool(given.seen.running))),
        "Initialized": _initialized(phase, incomplete(pod, inits, statuses)),
        "Ready": _ready(pod, containers_ready, previous),
        "ContainersReady": containers_ready,
        "PodScheduled": _condition(True),
    }
    if can_restart_all(pod):  # true from the triggering exit until the containers have started again
        latest, began = (given.seen.latest(one.name) for one in pod.members), restarted_at(pod, given.seen)
        wanted["AllContainersRestarting"] = _condition(False, _ENDED.get(phase, ""))
        if phase not in _ENDED and any(last is not None and is_outdated(last, began) for last in latest):
            text = "container exited with restart policy rule"
            wanted["AllContainersRestarting"] = _condition(True, "RestartAllContainersStarted", text)
    if resizing:
        wanted["PodResizeInProgress"] = _condition(True, "Error" if given.resize_error else "", given.resize_error)
    if given.resize_waits is not None:
        wanted["PodResizePending"] = _condition(True, *given.resize_waits)
    if end is not None and end.disrupts and not given.seen.running:
        wanted["DisruptionTarget"] = _condition(True, EVICTED, end.message)
    result = []
    for kind, verdict in wanted.items():
        before = previous.get(kind, {})
        since = before.get("lastTransitionTime") if before.get("status") == verdict["status"] else None
        stamps = {"lastProbeTime": None, "lastTransitionTime": since or timestamps.format(given.now)}
        result.append({"type": kind, **verdict, **stamps})
        if pod.metadata.generation:
            result[-1]["observedGeneration"] = pod.metadata.generation
    return result + [c for kind, c in previous.items() if kind not in wanted and kind not in TRANSIENT_CONDITIONS]


def _condition(ok: bool, reason: str = "", message: str = "") -> Obj:
    verdict = {"status": "True" if ok else "False", "reason": reason, "message": message}
    return {key: text for key, text in verdict.items() if text}


def _initialized(phase: str, missing: Sequence[str]) -> Obj:
    if missing and phase != "Succeeded":
        text = f"containers with incomplete status: [{' '.join(missing)}]"
        return _condition(False, "ContainersNotInitialized", text)
    return _condition(True, "PodCompleted" if phase == "Succeeded" else "")


def incomplete(pod: Pod, inits: Sequence[Obj], statuses: Sequence[Obj]) -> list[str]:
    """Returns the names of the init containers that still block the regular containers."""
    states = [(one.get("state", {}), one.get("lastState")) for one in statuses]
    if any(state.get("running") or last or state.get("terminated") for state, last in states):
        return []
    by_name = {s["name"]: s for s in inits}
    steps = [(one.name, "started" if one.is_sidecar else "ready") for one in pod.spec.initContainers or ()]
    return [name for name, key in steps if not by_name.get(name, {}).get(key)]


def _containers_ready(pod: Pod, phase: str, inits: Sequence[Obj], statuses: Sequence[Obj]) -> Obj:
    if phase in _ENDED:
        return _condition(False, _ENDED[phase])
    by_name = {s["name"]: s for s in (*inits, *statuses)}
    unready = [c.name for c in pod.lasting if not by_name.get(c.name, {}).get("ready")]
    if unready:
        return _condition(False, "ContainersNotReady", f"containers with unready status: [{' '.join(unready)}]")
    return _condition(True)


def _ready(pod: Pod, containers_ready: Obj, previous: dict[str, Obj]) -> Obj:
    if containers_ready["status"] != "True":
        return containers_ready
    messages = []
    for gate in pod.spec.readinessGates or ():
        name, condition = f'pod readiness gate "{gate.conditionType}"', previous.get(gate.conditionType)
        if condition is None:
            messages.append(f"corresponding condition of {name} does not exist.")
        elif condition.get("status") != "True":
            messages.append(f'the status of {name} is not "True", but {condition.get("status")}')
    if messages:
        return _condition(False, "ReadinessGatesNotReady", ", ".join(messages))
    return containers_ready
