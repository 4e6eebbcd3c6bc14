"""One task for each probe of each running container. Plan and status read the results as `ProbeResults`.

A probe belongs to a container id, so a restarted container starts over. Liveness and readiness probes wait for the
startup probe. Tasks sleep on the clock between probes, so tests can run them on virtual time.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import StrEnum

from component_base.clock import Clock
from component_base.tasks import spawn
from kubelet.events import WARNING, KubeletEventRecorder, pod_reference
from kubelet.pod import Container, Pod, Probe
from kubelet.prober.probes import ProbeOutcome, ProbeTarget
from kubelet.runtime_state import ContainerState, ProbeResults, RuntimeContainer, RuntimePod

ProbeRunner = Callable[[Probe, ProbeTarget], Awaitable[ProbeOutcome]]
PAUSE_POLL_SECONDS = 1.0


class ProbeKind(StrEnum):
    STARTUP = "Startup"
    LIVENESS = "Liveness"
    READINESS = "Readiness"


#: Before the first result: not started, alive, not ready.
INITIAL_RESULTS = {ProbeKind.STARTUP: None, ProbeKind.LIVENESS: True, ProbeKind.READINESS: False}


@dataclass(slots=True)
class ProbeState:
    """The results of one probe of a running container."""

    kind: ProbeKind
    probe: Probe
    #: (container name, pod name, namespace, pod UID).
    metric_labels: tuple[str, ...] = ()
    #: The number of successful and failed probes.
    counts: Counter[str] = field(default_factory=Counter)
    result: bool | None = None
    consecutive: int = 0
    last_outcome: bool | None = None
    #: No further probes of this container: it has started, or it will be killed.
    is_done: bool = False
    task: asyncio.Task[None] | None = None

    def __post_init__(self) -> None:
        self.result = INITIAL_RESULTS[self.kind]

    def observe(self, ok: bool) -> bool:
        """Records one success or failure of a container probe.

        Returns whether the probe's overall result changed because its successThreshold or failureThreshold was reached.
        """
        self.consecutive = self.consecutive + 1 if ok == self.last_outcome else 1
        self.last_outcome = ok
        threshold = self.probe.successThreshold if ok else self.probe.failureThreshold
        if self.consecutive < threshold:
            return False
        changed = self.result is not ok
        self.result = ok
        if (self.kind == ProbeKind.STARTUP) or (self.kind == ProbeKind.LIVENESS and not ok):
            self.is_done = True
        return changed


class ProbeManager:
    """Runs the startup, liveness and readiness probes of all running containers."""

    def __init__(
        self, check: ProbeRunner, events: KubeletEventRecorder, clock: Clock, on_change: Callable[[str], None]
    ) -> None:
        self._run_probe = check
        self._events = events
        self._clock = clock
        self._on_change = on_change
        #: By the pod's uid and the container's id.
        self._pods: dict[str, dict[str, dict[ProbeKind, ProbeState]]] = {}
        self._paused_pods: frozenset[str] = frozenset()
        #: By the pod's uid: how often it was paused.
        self._pause_counts = Counter[str]()

    @contextmanager
    def suspended(self, uids: Iterable[str]) -> Iterator[None]:
        """Starts no probes of these pods, and discards the results of those that are running. Not re-entrant."""
        self._paused_pods = frozenset(uids)
        self._pause_counts.update(self._paused_pods & self._pods.keys())
        try:
            yield
        finally:
            self._paused_pods = frozenset()

    def sync(self, pod: Pod, runtime_pod: RuntimePod, node_ips: Sequence[str] = ()) -> None:
        """Starts and stops tasks so that exactly the pod's running containers are probed."""
        pod_probes = self._pods.setdefault(pod.uid, {})
        running = {c.id: c for c in runtime_pod.containers if c.state == ContainerState.RUNNING}
        sandbox_ips = runtime_pod.sandbox.ips if runtime_pod.sandbox is not None else ()
        ips = node_ips if pod.spec.hostNetwork else sandbox_ips
        ip = ips[0] if ips else "127.0.0.1"
        for container_id in [probed_id for probed_id in pod_probes if probed_id not in running]:
            _stop_probes(pod_probes.pop(container_id), ProbeKind)
        for container in pod.long_running_containers:
            latest = runtime_pod.latest(container.name)
            if latest is not None and latest.state == ContainerState.RUNNING and latest.id not in pod_probes:
                pod_probes[latest.id] = self._start_probes(pod, container, latest, ip)

    def stop_pod(self, uid: str, *, liveness_only: bool = False) -> None:
        pod_probes = self._pods.get(uid, {}) if liveness_only else self._pods.pop(uid, {})
        if not liveness_only:
            del self._pause_counts[uid]
        for probes in pod_probes.values():
            # Keep a finished startup probe: it records whether the container has started.
            to_stop = [kind for kind, state in probes.items() if kind != ProbeKind.READINESS and not state.is_done]
            _stop_probes(probes, to_stop if liveness_only else ProbeKind)

    def results(self, uid: str) -> ProbeResults:
        def containers_with(kind: ProbeKind, result: bool) -> frozenset[str]:
            pod_probes = self._pods.get(uid, {}).items()
            return frozenset(
                container_id for container_id, probes in pod_probes if kind in probes and probes[kind].result is result
            )

        return ProbeResults(
            started=containers_with(ProbeKind.STARTUP, True),
            ready=containers_with(ProbeKind.READINESS, True),
            liveness_failed=containers_with(ProbeKind.LIVENESS, False),
            startup_failed=containers_with(ProbeKind.STARTUP, False),
        )

    def totals(self) -> Iterator[tuple[tuple[str, ...], int]]:
        """Yields ((probe type, result, container, pod, namespace, UID), count) for all running probes."""
        for pod in self._pods.values():
            for probes in pod.values():
                for kind, state in probes.items():
                    for result, count in state.counts.items():
                        yield (kind.value, result, *state.metric_labels), count

    def _start_probes(
        self, pod: Pod, container: Container, runtime_container: RuntimeContainer, ip: str
    ) -> dict[ProbeKind, ProbeState]:
        started = asyncio.Event()
        if container.startupProbe is None:
            started.set()
        probes = (
            (ProbeKind.STARTUP, container.startupProbe),
            (ProbeKind.LIVENESS, container.livenessProbe),
            (ProbeKind.READINESS, container.readinessProbe),
        )
        states: dict[ProbeKind, ProbeState] = {}
        for kind, probe in probes:
            if probe is None:
                continue
            metric_labels = (container.name, pod.metadata.name, pod.metadata.namespace, pod.uid)
            states[kind] = state = ProbeState(kind, probe, metric_labels)
            if _already_passed(pod, runtime_container, kind):
                state.result = True
                if kind == ProbeKind.STARTUP:
                    state.is_done = True
                    started.set()
            probe_loop = self._run(
                pod, runtime_container.started_at, ProbeTarget(runtime_container.id, container, ip), state, started
            )
            state.task = spawn(probe_loop, f"{kind.lower()} probe of {pod.metadata.name}/{container.name}")
        return states

    async def _run(
        self, pod: Pod, started_at: float, target: ProbeTarget, state: ProbeState, started: asyncio.Event
    ) -> None:
        if state.kind != ProbeKind.STARTUP:
            await started.wait()
        uptime = max(0.0, self._clock.now() - started_at)  # negative if the clock was set back
        await self._clock.sleep(state.probe.initialDelaySeconds - uptime)
        while not state.is_done:
            while pod.uid in self._paused_pods:
                await self._clock.sleep(PAUSE_POLL_SECONDS)
            probe_start = self._clock.monotonic()
            pauses = self._pause_counts[pod.uid]
            outcome = await self._run_probe(state.probe, target)
            if pauses != self._pause_counts[pod.uid]:
                continue
            if outcome.ok is None:
                description = "errored and resulted in unknown state"
            elif outcome.warning:
                description = "warning"
            else:
                description = "" if outcome.ok else "failed"
            if description:
                reason = "ProbeWarning" if outcome.ok else "Unhealthy"
                text = f"{state.kind} probe {description}"
                reference = pod_reference(pod, target.container)
                self._events.event(reference, WARNING, reason, f"{text}: {outcome.output}")
            if outcome.ok is not None:
                state.counts["successful" if outcome.ok else "failed"] += 1
                if state.observe(outcome.ok):
                    if state.kind == ProbeKind.STARTUP and outcome.ok:
                        started.set()
                    self._on_change(pod.uid)
            if not state.is_done:
                await self._clock.sleep((state.probe.periodSeconds or 10) - (self._clock.monotonic() - probe_start))


def _stop_probes(probes: dict[ProbeKind, ProbeState], kinds: Iterable[ProbeKind]) -> None:
    for kind in kinds:
        state = probes.pop(kind, None)
        if state is not None and state.task is not None:
            state.task.cancel()


def _already_passed(pod: Pod, runtime_container: RuntimeContainer, kind: ProbeKind) -> bool:
    """Returns whether the API status shows the container as started or ready; used after a kubelet restart."""
    if kind == ProbeKind.LIVENESS:
        return False
    field = "started" if kind == ProbeKind.STARTUP else "ready"
    for key in ("containerStatuses", "initContainerStatuses"):
        for status in pod.status.get(key) or ():
            if str(status.get("containerID", "")).endswith(f"://{runtime_container.id}"):
                return bool(status.get(field))
    return False
