"""The sync loop of one pod, until its final deletion: each iteration observes, plans, acts and reports.

The state only moves forward: sync (keep it running), terminating (stop it), terminated (clean up, report, wait for the
deletion), done. Only a deletion, or a shorter grace period, interrupts a sync.

This module only determines the order of steps. Pure functions make the decisions: `plan.py` (what to start and stop),
`status.py` (what to report), `pod_diff.py` (what an update means) and `admit.py` (when the node fails a pod).
"""

import asyncio
import logging
from dataclasses import replace
from enum import StrEnum
from pathlib import Path

import msgspec

from apimachinery import Obj
from apimachinery.errors import tolerate
from component_base.clock import Clock
from component_base.error_isolation import ErrorIsolator
from component_base.safe_paths import remove_tree
from component_base.tasks import spawn, wait_at_most
from kubeclient.failures import SuppressFailures, failures
from kubelet import metrics
from kubelet.api import node_path, pod_path
from kubelet.backoff import Backoff
from kubelet.containers.config import log_directory
from kubelet.containers.resources import qos_class
from kubelet.cri.client import CriError
from kubelet.cri.runtime_status import observe_pod, with_lost_containers
from kubelet.devices.dra_manager import ClaimError
from kubelet.devices.health import HEALTH_TIMEOUT
from kubelet.devices.plugins import DeviceError
from kubelet.events import NORMAL, WARNING, pod_reference
from kubelet.pod import Pod
from kubelet.runtime_state import RuntimePod, Waiting
from kubelet.sync.admit import EVICTED, PAST_DEADLINE, PodFailure, deadline, rejected_status
from kubelet.sync.allocation import PodAllocation, summary
from kubelet.sync.conditions import StatusInputs
from kubelet.sync.container_gc import prune, remove_all
from kubelet.sync.dependencies import KubeletDependencies
from kubelet.sync.executor import PodActionExecutor
from kubelet.sync.plan import compute_pod_actions
from kubelet.sync.pod_diff import compare
from kubelet.sync.pod_setup import VOLUME_RETRY, PodSetup
from kubelet.sync.resize import Resizer
from kubelet.sync.status import generate_status, known_status
from kubelet.sync.status_publisher import StatusPublisher
from kubelet.sync.stop import grace_period
from kubelet.volumes.payload import VolumeError

log = logging.getLogger(__name__)
_troubles = ErrorIsolator("pods")
#: Errors that have their own event, or are transient like apiserver errors.
EXPECTED = (CriError, VolumeError, ClaimError)
RESYNC = 300.0
RETRY = 2.0
MAX_RETRY = 30.0
#: How long a failed pull shows as ErrImagePull before it shows as ImagePullBackOff.
PULL_STATUS_SECONDS = 3.0


class PodWorkerState(StrEnum):
    SYNC = "sync"
    TERMINATING = "terminating"
    TERMINATED = "terminated"
    DONE = "done"


#: Containers may run in these states.
ACTIVE = PodWorkerState.SYNC, PodWorkerState.TERMINATING


class SyncTimer:
    """Wakes a pod worker on demand or at the earliest scheduled time. A new timer fires at once."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._rung = asyncio.Event()
        self._rung.set()
        self._due: float | None = None

    @property
    def is_ringing(self) -> bool:
        return self._rung.is_set()

    def ring(self) -> None:
        self._rung.set()

    def set(self, instant: float) -> None:
        """Schedules a wake-up, unless an earlier one is already scheduled."""
        self._due = instant if self._due is None else min(self._due, instant)

    async def wait(self) -> None:
        """Waits until the timer fires, and resets it."""
        if not self._rung.is_set():
            await wait_at_most(None if self._due is None else self._due - self._clock.now(), self._rung, self._clock)
        self._rung.clear()
        self._due = None


class PodWorker:
    """Runs the sync loop of one pod, from admission to final deletion."""

    def __init__(self, parts: KubeletDependencies, pod: Pod) -> None:
        self.allocation = PodAllocation(pod)
        self.stage = PodWorkerState.SYNC
        self.admitted = False
        self.status: Obj = pod.status
        self.seen = RuntimePod(pod.uid)
        self._parts = parts
        #: Triggers the next sync.
        self._alarm = SyncTimer(parts.clock)
        self._groundwork = PodSetup(parts)
        self._executor = PodActionExecutor(parts)
        self._resizer = Resizer(parts)
        self._publisher = StatusPublisher(parts.api, parts.clock, pod)
        self._backoff = Backoff(*parts.settings.restart_delays)
        #: Why containers are not running yet, by name.
        self._waiting: dict[str, Waiting] = {}
        #: The timeout scope around the current sync; expiring it cancels the sync.
        self._guard: asyncio.Timeout | None = None
        #: The pod was deleted from the API, or a static pod's manifest was removed.
        self.is_gone = False
        #: Nothing of the pod runs or is mounted any more.
        self.cleared = asyncio.Event()
        self._verdict: PodFailure | None = None
        #: Seconds until the next sync if this one fails.
        self._retry = RETRY
        self._began = parts.clock.monotonic()

    @property
    def pod(self) -> Pod:
        """The pod with its allocated resources, which differ from the spec during a pending resize."""
        return self.allocation.pod

    @property
    def may_grow(self) -> bool:
        """Whether the pod waits for a resize."""
        return self.allocation.is_due and self.counts and self.stage is PodWorkerState.SYNC

    @property
    def counts(self) -> bool:
        """Whether the pod is admitted and active, including if it was admitted before a kubelet restart."""
        return self.needs_room and (self.admitted or ("startTime" in self.status and not self.pod.has_ended))

    @property
    def needs_room(self) -> bool:
        """Whether resources must be reserved for the pod, even before admission.

        False once it is deleted: the scheduler may have assigned its resources to other pods.
        """
        return not self.is_gone and self.stage in ACTIVE

    # -- Called by others

    def update(self, pod: Pod) -> None:
        change = compare(self.allocation.wanted, pod)
        self.allocation.update(pod, admitted=self.admitted)
        if not pod.is_static:
            self._publisher.observed(pod)
        if change.hurried:
            self._interrupt()
        if change.wanted or change.told:
            self.wake(refresh=change.wanted)

    def remove(self) -> None:
        """Handles the pod's deletion from the API."""
        if not self.is_gone:
            self.is_gone = self._publisher.gone = True
            if self.stage is PodWorkerState.SYNC:
                self._interrupt()
        self._alarm.ring()

    def mirrored(self, mirror: Pod, made_anew: bool) -> None:
        """Handles the creation or update of a static pod's mirror pod."""
        if made_anew:
            self._publisher.send_again()
        else:
            self._publisher.observed(mirror)

    def end(self, verdict: PodFailure) -> None:
        """Terminates the pod on the node's behalf, e.g. for an eviction; it stays in the API as Failed.

        For a pod that is already being terminated, this can shorten the grace period.
        """
        first, grace_seconds = self._verdict, verdict.grace
        is_stopped = first is not None or self.pod.metadata.deletionGracePeriodSeconds is not None
        is_less = grace_seconds is not None and grace_seconds < grace_period(
            self.pod, None, override=first.grace if first else None
        )
        if (first is None and self.stage is PodWorkerState.SYNC) or (is_stopped and is_less and self.stage in ACTIVE):
            self._verdict = replace(first or verdict, grace=grace_seconds)
            self._interrupt()
            self._alarm.ring()

    def wake(self, refresh: bool = False) -> None:
        """Triggers a sync. `refresh` means that volume contents or the cgroup may need updating."""
        self._groundwork.is_stale |= refresh
        self._alarm.ring()

    def probed(self) -> None:
        """Publishes a new probe result at once, even while the current sync waits for a container to stop."""
        if self._guard is not None and self.stage is PodWorkerState.SYNC:
            self._tell(self.seen)
        self._alarm.ring()

    def _interrupt(self) -> None:
        # An already cancelled sync may take long to finish, e.g. while formatting a disk.
        if self._guard is not None and not self._guard.expired() and self.stage in ACTIVE:
            self._guard.reschedule(asyncio.get_running_loop().time())

    # -- Sync loop

    async def run(self) -> None:
        while self.stage is not PodWorkerState.DONE:
            await self._alarm.wait()
            try:
                began, stage = self._parts.clock.monotonic(), self.stage
                async with asyncio.timeout(None) as self._guard:
                    await self._round()
                    self._retry = RETRY
                _troubles.over(self.pod.full_name)
                metrics.WORKER_SECONDS.observe(self._parts.clock.monotonic() - began, stage.value)
            except Exception as error:  # noqa: BLE001 - isolate the failure to this pod, and retry
                if isinstance(error, TimeoutError) and self._guard is not None and self._guard.expired():
                    self._alarm.ring()
                    continue
                self._report(error)
                self._again_in(self._retry)
                self._retry = min(self._retry * 2, MAX_RETRY)
            finally:
                self._guard = None

    def _report(self, error: Exception) -> None:
        if isinstance(error, failures(*EXPECTED)):
            log.warning("pod %s: %s: %s", self.pod.full_name, type(error).__name__, error)
            return
        _troubles.note(self.pod.full_name)
        text = f"error syncing pod, will retry: {type(error).__name__}: {error}"
        self._parts.events.event(pod_reference(self.pod), WARNING, "FailedSync", text)

    def _again_in(self, seconds: float) -> None:
        self._alarm.set(self._parts.clock.now() + seconds)

    async def _round(self) -> None:
        if self.stage is PodWorkerState.SYNC:
            self._check_deadline()
            deleted = self.is_gone or self.pod.metadata.deletionTimestamp is not None
            if deleted or self._verdict is not None or self.pod.has_ended:
                self.stage = PodWorkerState.TERMINATING
            else:
                await self._sync()
        if self.stage is PodWorkerState.TERMINATING:
            await self._terminate()
        if self.stage is PodWorkerState.TERMINATED:
            await self._finish()

    def _check_deadline(self) -> None:
        ends = deadline(self.pod, self.status)
        if ends is None or self._verdict is not None:
            return
        if ends > self._parts.clock.now():
            self._alarm.set(ends)
            return
        self._verdict = PAST_DEADLINE
        self._parts.events.event(pod_reference(self.pod), NORMAL, PAST_DEADLINE.reason, PAST_DEADLINE.message)

    async def _observe(self) -> RuntimePod:
        began = self._parts.clock.now()
        seen = replace(await observe_pod(self._parts.runtime, self.pod.uid), asked_at=began)
        self.seen = seen if self.pod.has_ended else with_lost_containers(seen, self.status)
        return self.seen

    async def _sync(self) -> None:
        parts = self._parts
        seen = await self._observe()
        if not self.admitted and not seen.sandboxes and (rejection := await self._admit()) is not None:
            await self._refuse(rejection)
            return
        self.admitted = True
        if self.allocation.is_untried:
            parts.grant_resizes()
        parts.prober.sync(self.pod, seen, parts.state.ips)
        actions = compute_pod_actions(
            self.pod, seen, now=parts.clock.now(), backoff=self._backoff, probed=parts.prober.probed(self.pod.uid)
        )
        if actions.kill_pod and not actions.create_sandbox:
            self.stage = PodWorkerState.TERMINATING
            return
        # With no start to retry, drop old waiting reasons: their past deadlines would fire the timer in a loop.
        self._waiting = actions.waiting if actions.is_empty else self._waiting | actions.waiting
        self._tell(seen)
        needed = self._groundwork.is_stale or not actions.is_empty
        if needed and not await self._groundwork.write(self.pod, seen):
            if self._groundwork.refusal is not None and not seen.sandboxes:
                await self._refuse(self._groundwork.refusal)
                return
            self._again_in(VOLUME_RETRY)
            # Volumes that were complete once keep their contents, and containers may start again with them.
            if not parts.volumes.prepared(self.pod.uid):
                return
        if not actions.is_empty or actions.waiting:
            progress = await self._executor.carry_out(self.pod, seen, actions, self._backoff)
            changed = progress.waiting != self._waiting
            self._waiting = progress.waiting
            if progress.retry_at:
                self._alarm.set(progress.retry_at)
            if progress.changed:
                self._alarm.ring()
            elif changed:
                self._tell(seen)
        # The kernel does not let a pod have less than its containers, so after them the pod's limits are written again.
        self._groundwork.is_stale |= actions.resizes
        if await self._resizer.resize(self.pod, seen):
            self.wake(refresh=True)
        elif self._resizer.error:
            self._tell(seen)
            self._again_in(MAX_RETRY)
        self._set_alarm()
        if not self._alarm.is_ringing:
            await prune(parts.runtime, seen)

    async def _admit(self) -> PodFailure | None:
        parts = self._parts
        rejection, room = parts.admit(self.pod), None
        if rejection is not None and rejection.reason in ("NodeAffinity", "TaintToleration"):
            with SuppressFailures():  # the Node update that allows this pod may arrive after the pod
                parts.state.follow(await parts.api.get(node_path(parts.settings.hostname)))
            rejection = parts.admit(self.pod)
        if rejection is not None:
            room = parts.preempt(self.pod) if rejection.reason.startswith("OutOf") else None
            if room is None:
                return rejection
        self.admitted = True  # before any await, so that other pods cannot take its resources
        if room is not None:
            await room
        try:
            await parts.allocate(self.pod)
        except DeviceError as error:
            is_usual = error.reason != DeviceError.reason
            text = str(error) if is_usual else f"Allocate failed due to {error}, which is unexpected"
            return PodFailure(error.reason, text)
        return None

    async def _refuse(self, refusal: PodFailure) -> None:
        await self._parts.devices.release(self.pod.uid)
        metrics.REJECTIONS.add(refusal.reason)
        self._parts.events.event(pod_reference(self.pod), WARNING, refusal.reason, refusal.message)
        self.status = rejected_status(self.pod, refusal, self._parts.clock.now())
        self._publisher.publish(self.status)
        self._parts.prober.stop_pod(self.pod.uid)
        self.stage = PodWorkerState.TERMINATED
        self._parts.grant_resizes()  # frees the resources reserved for this pod

    def _set_alarm(self) -> None:
        """Schedules the next timed sync: back-off expiry, volume refresh or periodic resync."""
        now = self._parts.clock.now()
        for waiting in self._waiting.values():
            until = waiting.until or now + RETRY
            self._alarm.set(min(until, now + PULL_STATUS_SECONDS) if waiting.reason == "ErrImagePull" else until)
        renew = self._parts.volumes.renew_at(self.pod.uid)
        self._alarm.set(max(renew, now + VOLUME_RETRY))  # it may have failed just now
        self._groundwork.is_stale |= renew <= now
        self._alarm.set(now + (HEALTH_TIMEOUT if self.pod.spec.resourceClaims else RESYNC))  # device health expires

    def _tell(self, seen: RuntimePod, terminal: bool = False) -> None:
        parts = self._parts
        handler = seen.sandbox.handler if seen.sandbox is not None else ""
        devices = parts.devices.health(self.pod)
        for container, of_claims in parts.claims.health(self.pod).items():
            devices[container] += of_claims
        inputs = StatusInputs(
            pod=msgspec.structs.replace(self.pod, status=known_status(self.pod, self.status)),
            seen=seen,
            now=parts.clock.now(),
            qos_class=qos_class(self.pod),
            probed=parts.prober.probed(self.pod.uid),
            waiting=self._waiting,
            host_ips=parts.state.ips,
            runtime_name=parts.state.runtime_name,
            terminal=terminal,
            verdict=self._verdict,
            recursive_read_only=parts.state.features(handler).recursive_read_only_mounts,
            resized=self._resizer.given,
            resize_error=self._resizer.error,
            resize_pending=self._resizer.is_pending(self.pod),
            resize_waits=self.allocation.pending,
            devices=devices,
        )
        before, self.status = self.status, generate_status(inputs)
        if not terminal and self.allocation.has_completed(before, self.status):
            text = f"Pod resize completed: {summary(self.pod)}"
            parts.events.event(pod_reference(self.pod), NORMAL, "ResizeCompleted", text)
        if self.status != before:
            metrics.record_status_change(before, self.status, parts.clock.monotonic() - self._began)
        self._publisher.publish(self.status)

    async def _terminate(self) -> None:
        parts, pod = self._parts, self.pod
        seen = await self._observe()
        # a kubelet that has just started resumes readiness probing
        parts.prober.sync(pod, seen, parts.state.ips)
        parts.prober.stop_pod(pod.uid, liveness_only=True)
        untouched = not seen.containers and pod.has_ended
        status_task = None
        # otherwise a terminal phase would be reported, and the scheduler would reuse resources too early
        if seen.running:
            status_task = spawn(self._publish_while_terminating(seen), f"status of terminating {pod.full_name}")
        try:
            await parts.stopper.stop_pod(pod, seen, self._verdict.grace if self._verdict else None)
        finally:
            if status_task is not None:
                status_task.cancel()
        seen = await self._observe()
        if seen.running:
            self._again_in(RETRY)
            return
        # Before the terminal phase is reported, after which its ResourceClaims may be deallocated.
        await parts.devices.release(pod.uid)
        await parts.claims.release(pod.uid)
        parts.prober.stop_pod(pod.uid)
        if not untouched:
            self._publish_terminal_status(seen)
        self.stage = PodWorkerState.TERMINATED
        parts.grant_resizes()

    async def _publish_while_terminating(self, seen: RuntimePod) -> None:
        """Publishes readiness during termination: a draining pod fails its probe, and then gets no new clients."""
        while True:
            self._publish_terminal_status(seen)
            await self._alarm.wait()

    def _publish_terminal_status(self, seen: RuntimePod) -> None:
        try:
            self._tell(seen, terminal=True)
        except Exception as error:  # noqa: BLE001 - termination must proceed even without a status
            self._report(error)

    async def _finish(self) -> None:
        parts, pod = self._parts, self.pod
        await self._groundwork.remove(pod)
        self.cleared.set()
        parts.puller.forget(pod.uid)
        if not self.is_gone and pod.metadata.deletionTimestamp is None:
            if self.status.get("reason") == EVICTED:  # an evicted pod's files are removed at once, to free the node
                await self.forget_containers()
            return
        if not self.is_gone:
            await self._publisher.flush()
            options = {"gracePeriodSeconds": 0, "preconditions": {"uid": pod.uid}}
            with tolerate(404, 409):
                await parts.api.delete(pod_path(pod.metadata.namespace, pod.metadata.name), options)
        await remove_all(parts.runtime, self.seen)  # nothing has changed since all of it was stopped
        await asyncio.to_thread(remove_tree, Path(log_directory(str(parts.settings.pod_log_dir), pod)))
        self.stage = PodWorkerState.DONE

    async def forget_containers(self) -> None:
        """Removes the remaining containers of a finished pod, with their logs."""
        if self.stage is PodWorkerState.TERMINATED:
            await remove_all(self._parts.runtime, await self._observe())
