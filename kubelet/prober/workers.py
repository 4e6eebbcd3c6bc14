"""One task for each probe of each running container. Plan and status read the results as `ProbeResults`.

A probe belongs to a container id, so a restarted container starts anew. Liveness and readiness probes wait for the
startup probe. Tasks sleep on the clock between probes, so tests can run them on virtual time.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

from component_base.clock import Clock
from component_base.tasks import spawn
from kubelet.events import WARNING, Events, pod_reference
from kubelet.pod import Container, Pod, Probe
from kubelet.prober.probes import ProbeOutcome, ProbeTarget
from kubelet.runtime_state import ProbeResults, RuntimeContainer, RuntimePod, State

Check = Callable[[Probe, ProbeTarget], Awaitable[ProbeOutcome]]


class ProbeKind(StrEnum):
    STARTUP = "Startup"
    LIVENESS = "Liveness"
    READINESS = "Readiness"


#: Before the first result: not started, alive, not ready.
INITIAL = {ProbeKind.STARTUP: None, ProbeKind.LIVENESS: True, ProbeKind.READINESS: False}


@dataclass(slots=True)
class ProbeState:
    """The results of one probe of a running container."""

    kind: ProbeKind
    probe: Probe
    #: (container name, pod name, namespace, pod UID).
    about: tuple[str, ...] = ()
    #: The number of successful and failed probes.
    counts: Counter[str] = field(default_factory=Counter)
    verdict: bool | None = None
    run: int = 0
    last: bool | None = None
    #: No further probes of this container: it has started, or it will be killed.
    settled: bool = False
    task: asyncio.Task[None] | None = None

    def __post_init__(self) -> None:
        self.verdict = INITIAL[self.kind]

    def observe(self, ok: bool) -> bool:
        """Records a probe outcome; returns whether the result has changed, given the thresholds."""
        self.run = self.run + 1 if ok == self.last else 1
        self.last = ok
        threshold = self.probe.successThreshold if ok else self.probe.failureThreshold
        if self.run < threshold:
            return False
        changed = self.verdict is not ok
        self.verdict = ok
        if (self.kind == ProbeKind.STARTUP) or (self.kind == ProbeKind.LIVENESS and not ok):
            self.settled = True
        return changed


class ProbeManager:
    """Runs the startup, liveness and readiness probes of all running containers."""

    def __init__(self, check: Check, events: Events, clock: Clock, changed: Callable[[str], None]) -> None:
        self._check, self._events, self._clock, self._changed = check, events, clock, changed
        #: By the pod's uid and the container's id.
        self._pods: dict[str, dict[str, dict[ProbeKind, ProbeState]]] = {}

    def sync(self, pod: Pod, seen: RuntimePod, node_ips: Sequence[str] = ()) -> None:
        """Starts and stops tasks so that exactly the pod's running containers are probed."""
        mine = self._pods.setdefault(pod.uid, {})
        running = {c.id: c for c in seen.containers if c.state == State.RUNNING}
        sandbox_ips = seen.sandbox.ips if seen.sandbox is not None else ()
        ips = node_ips if pod.spec.hostNetwork else sandbox_ips
        ip = ips[0] if ips else "127.0.0.1"
        for container_id in [i for i in mine if i not in running]:
            _stop(mine.pop(container_id), ProbeKind)
        for container in pod.lasting:
            last = seen.latest(container.name)
            if last is not None and last.state == State.RUNNING and last.id not in mine:
                mine[last.id] = self._start(pod, container, last, ip)

    def stop_pod(self, uid: str, *, liveness_only: bool = False) -> None:
        mine = self._pods.get(uid, {}) if liveness_only else self._pods.pop(uid, {})
        for probes in mine.values():
            # Keep a finished startup probe: it records whether the container has started.
            going = [kind for kind, one in probes.items() if kind != ProbeKind.READINESS and not one.settled]
            _stop(probes, going if liveness_only else ProbeKind)

    def probed(self, uid: str) -> ProbeResults:
        def those(kind: ProbeKind, verdict: bool) -> frozenset[str]:
            mine = self._pods.get(uid, {}).items()
            return frozenset(one for one, probes in mine if kind in probes and probes[kind].verdict is verdict)

        return ProbeResults(
            started=those(ProbeKind.STARTUP, True),
            ready=those(ProbeKind.READINESS, True),
            liveness_failed=those(ProbeKind.LIVENESS, False),
            startup_failed=those(ProbeKind.STARTUP, False),
        )

    def totals(self) -> Iterator[tuple[tuple[str, ...], int]]:
        """Yields ((probe type, result, container, pod, namespace, UID), count) for all running probes."""
        for pod in self._pods.values():
            for probes in pod.values():
                for kind, state in probes.items():
                    for result, count in state.counts.items():
                        yield (kind.value, result, *state.about), count

    def _start(self, pod: Pod, container: Container, seen: RuntimeContainer, ip: str) -> dict[ProbeKind, ProbeState]:
        started = asyncio.Event()
        if container.startupProbe is None:
            started.set()
        probes = (
            (ProbeKind.STARTUP, container.startupProbe),
            (ProbeKind.LIVENESS, container.livenessProbe),
            (ProbeKind.READINESS, container.readinessProbe),
        )
        out: dict[ProbeKind, ProbeState] = {}
        for kind, probe in probes:
            if probe is None:
                continue
            about = (container.name, pod.metadata.name, pod.metadata.namespace, pod.uid)
            out[kind] = state = ProbeState(kind, probe, about)
            if _known(pod, seen, kind):
                state.verdict = True
                if kind == ProbeKind.STARTUP:
                    state.settled = True
                    started.set()
            work = self._run(pod, seen.started_at, ProbeTarget(seen.id, container, ip), state, started)
            state.task = spawn(work, f"{kind.lower()} probe of {pod.metadata.name}/{container.name}")
        return out

    async def _run(
        self, pod: Pod, started_at: float, target: ProbeTarget, state: ProbeState, started: asyncio.Event
    ) -> None:
        if state.kind != ProbeKind.STARTUP:
            await started.wait()
        ran = max(0.0, self._clock.now() - started_at)  # negative if the clock was set back
        await self._clock.sleep(state.probe.initialDelaySeconds - ran)
        while not state.settled:
            began = self._clock.monotonic()
            outcome = await self._check(state.probe, target)
            if outcome.ok is None:
                description = "errored and resulted in unknown state"
            elif outcome.warning:
                description = "warning"
            else:
                description = "" if outcome.ok else "failed"
            if description:
                reason, text = "ProbeWarning" if outcome.ok else "Unhealthy", f"{state.kind} probe {description}"
                reference = pod_reference(pod, target.container)
                self._events.event(reference, WARNING, reason, f"{text}: {outcome.output}")
            if outcome.ok is not None:
                state.counts["successful" if outcome.ok else "failed"] += 1
                if state.observe(outcome.ok):
                    if state.kind == ProbeKind.STARTUP and outcome.ok:
                        started.set()
                    self._changed(pod.uid)
            if not state.settled:
                await self._clock.sleep((state.probe.periodSeconds or 10) - (self._clock.monotonic() - began))


def _stop(probes: dict[ProbeKind, ProbeState], kinds: Iterable[ProbeKind]) -> None:
    for kind in kinds:
        state = probes.pop(kind, None)
        if state is not None and state.task is not None:
            state.task.cancel()


def _known(pod: Pod, seen: RuntimeContainer, kind: ProbeKind) -> bool:
    """Returns whether the API status shows the container as started or ready; used after a kubelet restart."""
    if kind == ProbeKind.LIVENESS:
        return False
    field = "started" if kind == ProbeKind.STARTUP else "ready"
    for key in ("containerStatuses", "initContainerStatuses"):
        for status in pod.status.get(key) or ():
            if str(status.get("containerID", "")).endswith(f"://{seen.id}"):
                return bool(status.get(field))
    return False
