"""The kubelet's core: `compute_pod_actions` decides what a pod sync must do. Pure.

Its inputs are the API pod, the runtime status, probe results, restart back-off and the time. The resulting PodActions
are executed in order: kills, sandbox, init containers, containers. Every event triggers a new plan, so a plan covers
only the next step (one regular init container at a time).
"""

from dataclasses import dataclass, field

from component_base.durations import format_duration
from kubelet.backoff import Backoff
from kubelet.containers.config import container_hash
from kubelet.containers.resources import resize_requires_restart, resources_text
from kubelet.pod import Container, Pod
from kubelet.runtime_state import ProbeResults, RuntimeContainer, RuntimePod, RuntimeSandbox, State, Waiting

#: A container's rule may restart its whole pod (KEP-5307, KEP-5532). No state is stored for that: the restart begins
#: when the container exits, and earlier attempts no longer count.
RESTART_ALL = "RestartAllContainers"
#: The status reason of a container that was killed because another one restarts the pod.
RESTARTING = "RestartingAllContainers"


def rule_for(container: Container, exit_code: int) -> str:
    """Returns the action of the first restartPolicyRules entry that matches the exit code; "" if none does."""
    for rule in container.restartPolicyRules or ():
        codes = rule.exitCodes
        if codes is not None and (exit_code in (codes.values or ())) == (codes.operator == "In"):
            return rule.action
    return ""


def should_restart(pod: Pod, container: Container, exit_code: int) -> bool:
    """Returns whether an exited container restarts: by its restartPolicyRules, its restartPolicy, then the pod's."""
    if rule_for(container, exit_code) in ("Restart", RESTART_ALL):
        return True
    policy = container.restartPolicy or pod.spec.restartPolicy
    return policy == "Always" or (policy == "OnFailure" and exit_code != 0)


def can_restart_all(pod: Pod) -> bool:
    return any(rule.action == RESTART_ALL for container in pod.members for rule in container.restartPolicyRules or ())


def restarts_all(container: Container, attempt: RuntimeContainer) -> bool:
    return attempt.state == State.EXITED and rule_for(container, attempt.exit_code) == RESTART_ALL


def restarted_at(pod: Pod, seen: RuntimePod) -> float:
    """Returns the time of the last container exit that triggered RestartAllContainers; 0.0 if there was none."""
    if not can_restart_all(pod):
        return 0.0
    attempts = ((container, one) for container in pod.members for one in seen.attempts(container.name))
    return max((one.finished_at for container, one in attempts if restarts_all(container, one)), default=0.0)


def is_outdated(attempt: RuntimeContainer, since: float) -> bool:
    """Returns whether the attempt is older than the restart at `since`, as `restarted_at` returns it."""
    return (attempt.decided_at or attempt.created_at or attempt.started_at) < since


def decided_at(pod: Pod, seen: RuntimePod) -> float:
    """Returns the decision time to record on containers that start now; 0.0 without a RestartAllContainers rule.

    It makes them count as older than a pod restart that has not been observed yet.
    """
    return max(seen.asked_at, restarted_at(pod, seen)) if can_restart_all(pod) else 0.0


def killed_by_pod_restart(container: Container, attempt: RuntimeContainer, since: float) -> bool:
    """Returns whether the container was killed by a pod restart, rather than exiting by itself."""
    ended_by_it = attempt.finished_at >= since and not restarts_all(container, attempt)
    return is_outdated(attempt, since) and ended_by_it


@dataclass(frozen=True, slots=True)
class ContainerToStart:
    """A container to start.

    `kind` is init, sidecar, container or ephemeral. `created` is the ID of an existing instance that has not been seen
    running.
    """

    name: str
    attempt: int
    kind: str
    created: str = ""


#: The cause if another container restarts the whole pod: there is no grace period.
RESTART = "restart"
#: The cause if the container restarts with new resources: it has not failed, so nothing delays its next start.
RESIZE = "resize"


@dataclass(frozen=True, slots=True)
class ContainerToKill:
    """A container to kill.

    `cause` is CAUSE_RESTART_ALL, CAUSE_RESIZE, or the failed probe ("liveness", "startup"), whose own grace period
    applies.
    """

    container_id: str
    name: str
    message: str
    cause: str = ""


@dataclass(frozen=True, slots=True)
class PodActions:
    """The sandbox and container changes that one pod sync must make."""

    #: Stop all containers and sandboxes first. Without `create_sandbox` the pod has finished.
    kill_pod: bool = False
    create_sandbox: bool = False
    sandbox_attempt: int = 0
    sandbox_id: str = ""
    kills: tuple[ContainerToKill, ...] = ()
    starts: tuple[ContainerToStart, ...] = ()
    #: Containers in back-off; plan again at the earliest `until`.
    waiting: dict[str, Waiting] = field(default_factory=dict)

    @property
    def resizes(self) -> bool:
        return any(kill.cause == RESIZE for kill in self.kills)

    @property
    def is_empty(self) -> bool:
        return not (self.kill_pod or self.create_sandbox or self.kills or self.starts)


def backoff_key(container: Container) -> str:
    """Returns a container's restart back-off key. A new image or new resources may fix it, so they reset
    the back-off.
    """
    return f"{container.name}:{container.image}:{resources_text(container)}"


def compute_pod_actions(
    pod: Pod, seen: RuntimePod, *, now: float, backoff: Backoff, probed: ProbeResults | None = None
) -> PodActions:
    """Returns the actions that move a pod towards its spec. Upstream: computePodActions."""
    probed = probed or ProbeResults()
    sandbox = seen.sandbox
    if sandbox is None or not _is_usable(pod, sandbox) or sum(one.ready for one in seen.sandboxes) > 1:
        return _plan_new_sandbox(pod, seen, _next_attempt(sandbox))
    draft = _PlanBuilder(pod, seen, sandbox, now, backoff, probed, restarted_at(pod, seen))
    draft.end_outdated()
    draft.plan_ephemeral()
    is_over = draft.finished if draft.plan_init() else not draft.plan_containers()
    if is_over:
        return PodActions(kill_pod=True, sandbox_id=sandbox.id, sandbox_attempt=sandbox.attempt)
    return PodActions(
        sandbox_id=sandbox.id,
        sandbox_attempt=sandbox.attempt,
        kills=tuple(draft.kills),
        starts=tuple(draft.starts),
        waiting=draft.waiting,
    )


def _is_usable(pod: Pod, sandbox: RuntimeSandbox) -> bool:
    return sandbox.ready and sandbox.host_network == pod.spec.hostNetwork and bool(sandbox.host_network or sandbox.ips)


def _plan_new_sandbox(pod: Pod, seen: RuntimePod, attempt: int) -> PodActions:
    kill = bool(seen.sandboxes)
    pairs = [(container, seen.latest(container.name)) for container in pod.spec.containers]
    starts = [
        ContainerToStart(one.name, _next_attempt(last), "container")
        for one, last in pairs
        if not _is_over(pod, one, last)
    ]
    # All containers are done, or some have started under restartPolicy Never: the pod needs no new sandbox.
    if not starts or (seen.containers and pod.spec.restartPolicy == "Never"):
        return PodActions(kill_pod=True)
    if pod.spec.initContainers:
        first = pod.spec.initContainers[0]
        kind = "sidecar" if first.is_sidecar else "init"
        starts = [ContainerToStart(first.name, _next_attempt(seen.latest(first.name)), kind)]
    return PodActions(kill_pod=kill, create_sandbox=True, sandbox_attempt=attempt, starts=tuple(starts))


def _is_over(pod: Pod, container: Container, last: RuntimeContainer | None) -> bool:
    if last is None or last.state == State.CREATED:
        return False
    return not should_restart(pod, container, last.exit_code if last.state == State.EXITED else 137)


def _next_attempt(last: RuntimeContainer | RuntimeSandbox | None) -> int:
    return 0 if last is None else last.attempt + 1


def _is_changed(container: Container, last: RuntimeContainer) -> bool:
    return last.spec_hash not in ("", container_hash(container))


@dataclass(slots=True)
class _PlanBuilder:
    pod: Pod
    seen: RuntimePod
    sandbox: RuntimeSandbox
    now: float
    backoff: Backoff
    probed: ProbeResults
    #: When a container exit last triggered RestartAllContainers. Earlier attempts do not count.
    since: float = 0.0
    kills: list[ContainerToKill] = field(default_factory=list)
    starts: list[ContainerToStart] = field(default_factory=list)
    waiting: dict[str, Waiting] = field(default_factory=dict)
    finished: bool = False

    def _here(self, name: str) -> RuntimeContainer | None:
        """Returns the container's latest attempt, unless it predates the current sandbox or the last pod restart."""
        last = self.seen.latest(name)
        if last is None or last.sandbox_id not in ("", self.sandbox.id) or is_outdated(last, self.since):
            return None
        return last

    def end_outdated(self) -> None:
        for container in self.pod.members:
            last = self.seen.latest(container.name)
            if last is not None and last.state in (State.RUNNING, State.UNKNOWN) and is_outdated(last, self.since):
                self.kills.append(ContainerToKill(last.id, container.name, "killing", RESTART))

    def plan_ephemeral(self) -> None:
        for container in self.pod.spec.ephemeralContainers or ():
            last = self.seen.latest(container.name)
            if last is None or last.state is State.CREATED:
                self._start_now(container, "ephemeral", last)

    def plan_init(self) -> bool:
        """Plans the init containers. Returns True while regular containers must not start: init is running or has
        failed.
        """
        # Init containers before the last started container count as done, even if a sidecar has since failed or their
        # records are gone.
        begun = max((at for at, one in enumerate(self.pod.members) if self._here(one.name) is not None), default=-1)
        for at, container in enumerate(self.pod.spec.initContainers or ()):
            last = self._here(container.name)
            if container.is_sidecar:
                if not self._sidecar_up(container, last) and at >= begun:
                    return True
                continue
            if at < begun:
                continue
            if last is None:
                self._start(container, "init", self.seen.latest(container.name))
                return True
            if last.state == State.EXITED and last.exit_code == 0:
                continue
            failed = last.state in (State.EXITED, State.UNKNOWN)
            if failed and not should_restart(self.pod, container, last.exit_code or 137):
                self.finished = True
            elif last.state != State.RUNNING:
                self._start_again(container, "init", last)
            return True
        return False

    def _sidecar_up(self, container: Container, last: RuntimeContainer | None) -> bool:
        """Restarts a sidecar if needed. True if it has started, including its startup probe."""
        if last is None or last.state == State.CREATED:
            self._start(container, "sidecar", last or self.seen.latest(container.name))
        elif last.state == State.RUNNING:
            message, cause = self._probe_verdict(container, last)
            if _is_changed(container, last):
                message, cause = f"Init container {container.name} definition changed", ""
            if message:
                self.kills.append(
                    ContainerToKill(last.id, container.name, message.replace("Container", "Init container"), cause)
                )
                self._start_after_backoff(container, "sidecar", last)
            elif not self._resized(container, "sidecar", last):
                return container.startupProbe is None or last.id in self.probed.started
        else:
            self._start_again(container, "sidecar", last)
        return False

    def plan_containers(self) -> int:
        """Plans the regular containers. Returns how many keep running or will start; only those keep a pod alive."""
        keep = -len(self.starts) - len(self.waiting)
        for container in self.pod.spec.containers:
            last = self._here(container.name)
            if last is None:
                earlier = self.seen.latest(container.name)
                if earlier is None or is_outdated(earlier, self.since) or not _is_over(self.pod, container, earlier):
                    self._start(container, "container", earlier)
            elif last.state == State.RUNNING:
                keep += self._plan_running(container, last)
            elif last.state != State.EXITED or should_restart(self.pod, container, last.exit_code):
                self._start_again(container, "container", last)
        return keep + len(self.starts) + len(self.waiting)

    def _plan_running(self, container: Container, last: RuntimeContainer) -> int:
        message, cause = self._probe_verdict(container, last)
        changed = _is_changed(container, last)
        if changed:
            message, cause = f"Container {container.name} definition changed", ""
        if not message:
            return 0 if self._resized(container, "container", last) else 1
        if changed or should_restart(self.pod, container, 137):
            message += ", will be restarted"
            self._start_after_backoff(container, "container", last)
        self.kills.append(ContainerToKill(last.id, container.name, message, cause))
        return 0

    def _resized(self, container: Container, kind: str, last: RuntimeContainer) -> bool:
        """Plans a restart if the container's resizePolicy requires one, and returns whether it does."""
        if not resize_requires_restart(self.pod, container, last):
            return False
        self.kills.append(
            ContainerToKill(last.id, container.name, f"Container {container.name} resize requires restart", RESIZE)
        )
        self._start_now(container, kind, last)
        return True

    def _probe_verdict(self, container: Container, last: RuntimeContainer) -> tuple[str, str]:
        if last.id in self.probed.liveness_failed:
            return f"Container {container.name} failed liveness probe", "liveness"
        if last.id in self.probed.startup_failed:
            return f"Container {container.name} failed startup probe", "startup"
        return "", ""

    def _start_again(self, container: Container, kind: str, last: RuntimeContainer) -> None:
        if last.state == State.UNKNOWN:
            message = f"Container is in unknown state, try killing it before restart: {container.name}"
            self.kills.append(ContainerToKill(last.id, container.name, message))
        start = self._start_after_backoff if last.state == State.EXITED else self._start
        start(container, kind, last)

    def _start(self, container: Container, kind: str, last: RuntimeContainer | None) -> None:
        if last is not None and is_outdated(last, self.since) and restarts_all(container, last):
            # A container that always fails would restart the whole pod again and again.
            self._start_after_backoff(container, kind, last)
        else:
            self._start_now(container, kind, last)

    def _start_now(self, container: Container, kind: str, last: RuntimeContainer | None) -> None:
        if last is not None and last.state is State.CREATED and self._here(container.name) is last:
            # A start may be in progress with its response lost; creating a second container would run it twice.
            if not _is_changed(container, last):
                self.starts.append(ContainerToStart(container.name, last.attempt, kind, last.id))
                return
            self.kills.append(
                ContainerToKill(last.id, container.name, f"Container {container.name} definition changed")
            )
        self.starts.append(ContainerToStart(container.name, _next_attempt(last), kind))

    def _start_after_backoff(self, container: Container, kind: str, last: RuntimeContainer) -> None:
        exited = self.seen.exited(container.name)
        if exited is None:  # first restart: no back-off
            self._start_now(container, kind, last)
            return
        ended = exited.finished_at or self.now
        until = self.backoff.until(backoff_key(container), ended, self.now)
        if until <= self.now:
            self._start_now(container, kind, last)
            return
        delay = format_duration(int(self.backoff.delay(backoff_key(container), min(ended, self.now))))
        text = f"back-off {delay} restarting failed container={container.name} pod={self.pod.full_name}"
        self.waiting[container.name] = Waiting("CrashLoopBackOff", text, until)
