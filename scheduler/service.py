"""Runs the scheduler: watches update the cache and the queue, one loop makes decisions, and bindings are written in the
background.

Decisions are made one after the other on one thread, and each includes the results of earlier ones. Only bindings,
evictions and reports wait for the network.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from itertools import compress

from msgspec.structs import replace

from apimachinery.errors import StatusError
from component_base import durations
from component_base.clock import Clock
from component_base.error_isolation import ErrorIsolator
from component_base.metric_types import Counter, DurationHistogram, Gauge
from component_base.rng import Rng
from component_base.tasks import first_of, spawn, wait_at_most
from kubeclient.contracts.devices import ResourceClaim
from kubeclient.failures import SuppressFailures, failures
from kubeclient.informer import Informer, InformerFactory
from kubeclient.views import Namespace
from scheduler import preemption, queue, queueing_hints
from scheduler.background_writes import PodConditionWriter, PreemptionExecutor
from scheduler.binding import SchedulerClient
from scheduler.cache import Cache, Nomination
from scheduler.default_selectors import DefaultSelectors
from scheduler.devices.state import DeviceState, Reservation
from scheduler.extenders import Extender, ExtenderError, Extenders
from scheduler.framework.cycle import EquivalenceCache, SchedulingDecision, decide, feasible
from scheduler.framework.profile import NODE_ONLY_PLUGINS, Profile, ProfileConfig, ProfileConfigs
from scheduler.plugins.dynamic_resources import DynamicResources
from scheduler.plugins.volume_binding import VolumeBinding
from scheduler.pod_info import PodInfo
from scheduler.queue import QueuedPod, SchedulingQueue
from scheduler.storage import ClaimBinding, StorageCache
from scheduler.views import Budget, Node, Pod

ATTEMPTS = Counter("scheduler_schedule_attempts_total", "Scheduling attempts, by result.", ("result", "profile"))
PENDING = Gauge("scheduler_pending_pods", "Number of pending pods, by queue.", ("queue",))
DECIDE_SECONDS = DurationHistogram("scheduler_scheduling_algorithm_duration_seconds", "Algorithm latency.")
E2E_SECONDS = DurationHistogram(
    "scheduler_scheduling_attempt_duration_seconds", "Latency of algorithm and binding.", ("result", "profile")
)
SLI_SECONDS = DurationHistogram(
    "scheduler_pod_scheduling_sli_duration_seconds",
    "End-to-end latency from entering the queue to binding, over all attempts.",
    ("attempts",),
    tuple(0.01 * 2**power for power in range(20)),
)

#: Up to this many queued pods, every attempt reports a fresh diagnosis, as in upstream.
FEW_PODS = 32
#: The limit on concurrent bindings, each on its own connection; more would only queue in the apiserver. At the limit,
#: BINDING_BATCH of them must finish before scheduling resumes, so that each component handles several pods per wakeup.
#: Condition writes and evictions have their own limits, and never block scheduling.
MAX_WRITING = 32
BATCH = 16
#: With slow responses, this many bindings per second need more concurrency. Upstream's large clusters start 100.
MIN_BINDING_RATE, MAX_WRITING_SLOWLY = 150, 128
#: How long scheduling may block the event loop.
TIME_SLICE_SECONDS = 0.005


class SchedulerService:
    """The scheduler's event handlers and main loop. Call `run` once the informers have synced; it never returns."""

    def __init__(
        self,
        informers: InformerFactory,
        cluster: SchedulerClient,
        clock: Clock,
        rng: Rng,
        choices: ProfileConfigs | None = None,
        extenders: Sequence[Extender] = (),
    ) -> None:
        self.cache = Cache()
        self.queue = SchedulingQueue()
        self._cluster = cluster
        self._extenders = Extenders(cluster, extenders)
        self._reports = PodConditionWriter(cluster, clock)
        self._evictions = PreemptionExecutor(
            cluster, clock, self.cache.nominated, lambda: self._moved(queue.POD_REMOVED)
        )
        self._clock = clock
        self._troubles = ErrorIsolator("scheduling")
        self._rng = rng
        self._storage = StorageCache(informers)
        self._volumes = VolumeBinding(self._storage)
        self._device_state = DeviceState(informers)
        self._devices = DynamicResources(self._device_state)
        selector_of = DefaultSelectors(informers).of_pod
        plugins = self._volumes, self._storage, self._devices, selector_of
        self._profiles = {
            name: Profile(self.cache, self._labels_of, *plugins, choice)
            for name, choice in (choices or {"default-scheduler": ProfileConfig()}).items()
        }
        self._alike = {name: EquivalenceCache(self.cache.table, profile) for name, profile in self._profiles.items()}
        self._wake = asyncio.Event()
        self._nodes_changed_at = clock.monotonic()
        #: The number of bindings in flight, and an event that is set when another batch may start.
        self._writing = 0
        self._room = asyncio.Event()
        #: The concurrency limit: a moving average of what MIN_BINDING_RATE needs (Little's law).
        self._window = float(MAX_WRITING)
        self._namespaces: Informer[Namespace] = informers.of("/api/v1/namespaces", Namespace)
        self._namespaces.add_handler(self.on_namespace)
        self._budgets = informers.of("/apis/policy/v1/poddisruptionbudgets", Budget)
        self._nodes = informers.of("/api/v1/nodes", Node)
        self._nodes.add_handler(self.on_node)
        informers.of("/api/v1/pods", Pod).add_handler(self.on_pod)
        self._storage.on_change(self.on_storage)
        self._device_state.on_change(self._moved)

    def _labels_of(self, namespace: str) -> dict[str, str]:
        found = self._namespaces.get(namespace)
        return found.metadata.labels if found is not None else {}

    # -- Watches

    def on_namespace(self, old: Namespace | None, new: Namespace | None) -> None:
        """Requeues pods when a namespace's labels change, since affinity terms can select by them."""
        if (old.metadata.labels if old else {}) != (new.metadata.labels if new else {}):
            self.cache.tallies.forget()
            self._moved(queue.POD_ADDED)

    def on_storage(self, claim: str | None) -> None:
        if claim is not None:
            self._moved(queue.STORAGE_CHANGED, lambda one: not claim or claim in one.pod.claims)
        self._moved(queue.OTHERS_STORAGE_CHANGED)

    def on_node(self, old: Node | None, new: Node | None) -> None:
        if new is None:
            assert old is not None
            self.cache.remove_node(old.metadata.name)
            self._nodes_changed_at = self._clock.monotonic()
            self._moved(queue.POD_REMOVED)  # its pods no longer count
            return
        # Heartbeats and statistics cannot help any pod.
        parts = [(one.metadata.labels, one.spec, replace(one.status, images=())) for one in (old, new) if one]
        if old is not None and parts[0] == parts[1]:
            row = self.cache.table.rows.get(new.metadata.name)
            if row is not None and old.status.images != new.status.images:
                self.cache.table.set_images(row, new)
            return
        self.cache.set_node(new)
        self._nodes_changed_at = self._clock.monotonic()
        self._moved(None)  # every pod may fit on a new node

    def on_pod(self, old: Pod | None, new: Pod | None) -> None:
        if old is not None and (new is None or old.metadata.uid != new.metadata.uid):
            self._leaves_queue(old.metadata.uid)  # it may have been created again between two watch events
            if before := self.cache.placed.get(old.metadata.uid):
                self.cache.remove_pod(old.metadata.uid)
                self._moved_by(before[1], queue.POD_REMOVED)
            old = None
        if new is None:
            return
        kept = old.status.nominatedNodeName if old is not None and not old.spec.nodeName else ""
        if kept and kept != (new.spec.nodeName or new.status.nominatedNodeName):
            self._moved(queue.POD_REMOVED)  # its nomination no longer reserves resources
        if new.spec.nodeName:
            self.queue.remove(new.metadata.uid)
            self._reports.drop(new.metadata.uid)
            self.cache.nominated.pop(new.metadata.uid, None)
            before, pod = self.cache.placed.get(new.metadata.uid), PodInfo(new)
            has_changed = self.cache.set_pod(pod)
            if has_changed and before:  # resized, terminated, relabelled, or not on the assumed node
                self._moved_by(before[1], queue.POD_REMOVED)
            if has_changed or old is None or not old.spec.nodeName:
                self._moved_by(pod, queue.POD_ADDED)
        elif new.spec.schedulerName in self._profiles:
            if new.is_terminal or new.metadata.deletionTimestamp is not None:
                self._leaves_queue(new.metadata.uid)
            elif new.metadata.uid not in self.cache.placed:
                pod = PodInfo(new)
                self._note_nomination(old, pod)
                self.queue.set_pod(pod, self._clock.monotonic())
                self._wake.set()
            elif new.metadata.uid in self.queue.waiting:  # its binding may fail, and then it is decided again
                self.queue.set_pod(PodInfo(new), self._clock.monotonic())

    def _note_nomination(self, old: Pod | None, pod: PodInfo) -> None:
        """Caches status.nominatedNodeName, which may predate this process or come from another scheduler."""
        shown = pod.pod.status.nominatedNodeName
        if shown == (old.status.nominatedNodeName if old is not None else ""):
            return
        known = self.cache.nominated.get(pod.uid)
        if not shown:
            self.cache.nominated.pop(pod.uid, None)
        elif known is None or known.node != shown:
            self.cache.nominated[pod.uid] = Nomination(shown, pod)

    def _leaves_queue(self, uid: str) -> None:
        self.queue.remove(uid)
        self._reports.drop(uid)
        if self.cache.nominated.pop(uid, None) is not None:
            self._moved(queue.POD_REMOVED)

    def _moved(self, plugins: frozenset[str] | None, only: Callable[[QueuedPod], bool] = bool) -> None:
        self.queue.move(self._clock.monotonic(), plugins, only)
        self._wake.set()

    def _moved_by(self, pod: PodInfo, plugins: frozenset[str]) -> None:
        self._moved(plugins - queue.SELECTIVE)
        self._moved(plugins & queue.SELECTIVE, lambda one: queueing_hints.concerns(pod, one, self._labels_of))

    # -- Scheduling cycle

    async def run(self) -> None:
        while True:
            self._wake.clear()
            if await self._decide_some():
                await asyncio.sleep(0)  # lets watches and bindings continue
            else:
                for place, count in self.queue.counts().items():
                    PENDING.set(count, place)
                due = self.queue.next_due()
                await wait_at_most(None if due is None else due - self._clock.monotonic(), self._wake, self._clock)

    async def _decide_some(self) -> bool:
        """Schedules pods until the binding limit or the time slice is reached. Returns whether more may be ready."""
        until = self._clock.monotonic() + TIME_SLICE_SECONDS
        while self._writing < round(self._window):
            now = self._clock.monotonic()
            if now > until:
                return True
            waiting = self.queue.pop(now)
            if waiting is None:
                return False
            await self.schedule(waiting)
        self._room.clear()
        await self._room.wait()
        return True

    def _written(self) -> None:
        self._writing -= 1
        if self._writing <= self._window - BATCH:
            self._room.set()

    async def schedule(self, waiting: QueuedPod) -> None:
        """Runs the scheduling cycle for one pod and starts the resulting API writes."""
        try:
            await self._decide(waiting)
        except Exception as error:  # noqa: BLE001 - one odd pod must not end the scheduler for all others
            ATTEMPTS.add("error", waiting.pod.pod.spec.schedulerName)
            text = str(error)
            if not isinstance(error, failures(ExtenderError)):
                self._troubles.note(waiting.pod.key)
                text = "internal scheduler error; see the scheduler's log"
            self.cache.forget(waiting.pod.uid)
            self.queue.failed(waiting.pod.uid, frozenset(), self._clock.monotonic())
            self._cluster.event(waiting.pod.pod, "Warning", "FailedScheduling", text)
            self._reports.put(waiting.pod.pod, text, "SchedulerError")

    def _has_current_diagnosis(self, waiting: QueuedPod, now: float) -> bool:
        """Returns whether the pod was recently reported to lack only resources, and holds no nomination or claim."""
        pod, diagnosed_at = waiting.pod, waiting.explained_at
        if len(self.queue.waiting) <= FEW_PODS or all(c.reason != "Unschedulable" for c in pod.pod.status.conditions):
            return False
        is_recent = self._nodes_changed_at < diagnosed_at and now < diagnosed_at + queue.UNSCHEDULABLE_SECONDS
        is_nominated = pod.uid in self.cache.nominated or pod.pod.status.nominatedNodeName
        holds = is_nominated or self._device_state.made_for(pod.uid)
        return is_recent and not holds and waiting.blocked_by - NODE_ONLY_PLUGINS == {"NodeResourcesFit"}

    async def _decide(self, waiting: QueuedPod) -> None:
        started, name = self._clock.monotonic(), waiting.pod.pod.spec.schedulerName
        profile, alike = self._profiles[name], self._alike.get(name)
        # One deleted pod requeues all pods that lack resources. Skip the full cycle if earlier pods took what was
        # freed.
        if self._has_current_diagnosis(waiting, started) and preemption.lacks_resources(
            waiting.pod, self.cache, profile
        ):
            self.queue.failed(waiting.pod.uid, waiting.blocked_by, started, is_explained=False)
            return
        if self._extenders.concern(waiting.pod):
            with self.cache.nominated_counted(waiting.pod):
                passing = feasible(waiting.pod, self.cache.table, profile.filters)
            nodes = list(compress(self.cache.table.names, passing))
            opinions = await self._extenders.judge(waiting.pod, self.cache.table, nodes)
            profile, alike = profile.joined(*opinions), None
            if waiting.pod.uid not in self.queue.waiting:  # meanwhile it was deleted, or somebody else has bound it
                return
        nomination = self.cache.nominated.get(waiting.pod.uid)
        with self.cache.nominated_counted(waiting.pod):
            there = nomination.node if nomination is not None else ""
            decision = decide(waiting.pod, self.cache.table, profile, self._rng, there, alike)
        DECIDE_SECONDS.observe(self._clock.monotonic() - started)
        if decision.node is None:
            await self._refuse(waiting.pod, decision, profile)
            return
        bindings = self._volumes.bindings(waiting.pod, self.cache.table, decision.node)
        reservations = self._devices.reservations(waiting.pod, decision.node)
        self._volumes.assume(bindings, decision.node)
        self._device_state.assume(reservations)
        self.cache.assume(waiting.pod, decision.node)
        self.cache.nominated.pop(waiting.pod.uid, None)
        self._reports.drop(waiting.pod.uid)
        self._writing += 1
        spawn(self._bind(waiting, decision.node, bindings, reservations, started), f"bind {waiting.pod.key}")

    async def _refuse(self, pod: PodInfo, decision: SchedulingDecision, profile: Profile) -> None:
        """Reports why the pod is unschedulable, and attempts preemption."""
        ATTEMPTS.add("unschedulable", pod.pod.spec.schedulerName)
        found: Sequence[preemption.Preemption] = ()
        chosen, sentence = None, ""
        with self.cache.nominated_counted(pod):
            may_preempt = profile.preempts and len(self.cache.table)
            if may_preempt and not (sentence := preemption.ineligibility_reason(pod, self.cache, profile)):
                found, sentence = preemption.find(pod, self.cache, profile, self._budgets.in_namespace)
        if found:
            try:
                chosen, sentence = preemption.best(await self._extenders.displace(pod, found, self.cache))
            except failures(ExtenderError) as error:
                sentence = str(error)
            if pod.uid not in self.queue.waiting:
                return
        losers, blocked_by = self._nominate(pod, chosen, profile), decision.blocked_by
        if may_preempt and blocked_by & queue.SELECTIVE and self.cache.used_below(pod.priority, "pods").any():
            blocked_by |= {"DefaultPreemption"}  # a victim may hold its port, and any other pod its resources
        self.queue.failed(pod.uid, blocked_by, self._clock.monotonic())
        claim = self._devices.releasable(pod, self.cache.table, decision.message)
        devices = "no new claims to deallocate" if not pod.pod.spec.resourceClaims else "still not schedulable"
        if claim is not None:
            devices = "deallocation of ResourceClaim completed"
            spawn(self._release(claim), f"release {claim.metadata.key}")
        message = decision.message
        if sentence:
            message += f" {devices}, preemption: {sentence}"
        self._cluster.event(pod.pod, "Warning", "FailedScheduling", message)
        self._reports.put(pod.pod, message)
        if chosen is not None or losers:
            self._evictions.put(pod.pod, chosen, losers)

    def _nominate(self, pod: PodInfo, chosen: preemption.Preemption | None, profile: Profile) -> list[Pod]:
        """Nominates the pod for the node of `chosen`, or clears its nomination.

        Returns the pods that lose their own nomination: less important ones on the same node, or the pod itself.
        """
        if chosen is None:
            # After a failed eviction, binding or write, only the pod itself may still name a node.
            is_nominated = pod.uid in self.cache.nominated or pod.pod.status.nominatedNodeName
            if not is_nominated or preemption.ineligibility_reason(pod, self.cache, profile):
                return []
            self.cache.nominated.pop(pod.uid, None)
            return [pod.pod]
        there = {uid: other.pod for uid, other in self.cache.nominated.items() if other.node == chosen.node}
        lost = [uid for uid, other in there.items() if other.priority < pod.priority]
        victims = frozenset(victim.uid for victim in chosen.victims)
        self.cache.nominated[pod.uid] = Nomination(chosen.node, pod, victims)
        return [self.cache.nominated.pop(uid).pod.pod for uid in lost]

    # -- Binding cycle

    async def _bind(
        self,
        waiting: QueuedPod,
        node: str,
        bindings: Sequence[ClaimBinding],
        devices: Sequence[Reservation],
        started: float,
    ) -> None:
        pod = waiting.pod
        step = 'running PreBind plugin "DynamicResources"'
        is_slow, reserved = bool(devices or bindings), list[ResourceClaim]()
        if is_slow:  # autoscalers see meanwhile that the pod needs no new node (KEP-5278)
            await self._nominate_in_api(pod, node)
        try:
            if devices:
                reserved = await self._cluster.reserve_devices(devices, pod.pod, self._clock.now())
            if claims := self._devices.conditional(pod, reserved):
                await self._until_usable(pod, claims, node)
            step = 'running PreBind plugin "VolumeBinding"'
            if bindings:
                await self._until_bound(pod, await self._cluster.bind_volumes(bindings, node), node)
            step = 'running Bind plugin "DefaultBinder"'
            sent = self._clock.monotonic()
            if not await self._extenders.bind(pod.pod, node):
                await self._cluster.bind(pod.pod, node)
            needed = min(max(MAX_WRITING, MIN_BINDING_RATE * (self._clock.monotonic() - sent)), MAX_WRITING_SLOWLY)
            self._window += (needed - self._window) / self._window
        except Exception as error:  # noqa: BLE001 - any failure must release the pod's assumed resources
            if not isinstance(error, failures(ValueError)):
                self._troubles.note(pod.key)
            ATTEMPTS.add("error", pod.pod.spec.schedulerName)
            self.cache.forget(pod.uid)
            if devices:
                await self._forget(devices)
            self.queue.failed(pod.uid, frozenset(), self._clock.monotonic())
            self._moved(queue.BINDING_FAILED)
            if is_slow:
                await self._nominate_in_api(pod, "")
            text = str(error) if isinstance(error, ExtenderError) else f"{step}: {error}"
            if not (isinstance(error, StatusError) and error.code == 404):
                self._cluster.event(pod.pod, "Warning", "FailedScheduling", text)
            if isinstance(error, ValueError):  # PreBind failed; after other errors the pod may be bound
                self._reports.put(pod.pod, text, "SchedulerError")
            return
        finally:
            self._volumes.forget(bindings)
            self._written()
        self.queue.remove(pod.uid)
        ATTEMPTS.add("scheduled", pod.pod.spec.schedulerName)
        now, attempts = self._clock.monotonic(), str(waiting.attempts) if waiting.attempts < 15 else "15+"
        E2E_SECONDS.observe(now - started, "scheduled", pod.pod.spec.schedulerName)
        SLI_SECONDS.observe(now - (waiting.active_since or 0.0), attempts)
        self._cluster.event(pod.pod, "Normal", "Scheduled", f"Successfully assigned {pod.key} to {node}")
        if devices and await self._device_state.forget(devices, [int(c.metadata.resourceVersion) for c in reserved]):
            self._moved(queue.DEVICES_CHANGED)

    async def _forget(self, devices: Sequence[Reservation]) -> None:
        """Drops assumed allocations after a failed binding, once the watch has shown any write that did succeed."""
        while True:
            with SuppressFailures():
                found = []
                for path, _, name in (one.claim.path.rpartition("/") for one in devices):
                    # The apiserver chooses the name of a claim for extended resources.
                    listed = await self._cluster.read(f"{path}?fieldSelector=metadata.name={name}" if name else path)
                    found += listed["items"]
                break
            await self._clock.sleep(self.queue.backoff[0])
        await self._device_state.forget(devices, [int(one["metadata"]["resourceVersion"]) for one in found])

    async def _nominate_in_api(self, pod: PodInfo, node: str) -> None:
        with SuppressFailures():  # best effort: only informs other components
            await self._cluster.nominate(pod.pod, node)

    async def _until_usable(self, pod: PodInfo, claims: Sequence[ResourceClaim], node: str) -> None:
        """Waits for the devices' binding conditions. Raises ValueError if the pod must be rescheduled."""
        message = f"waiting for binding conditions for device on node {node}"
        self._cluster.event(pod.pod, "Normal", "BindingConditionsPending", message)
        args = self._profiles[pod.pod.spec.schedulerName].arguments["DynamicResources"]
        timeout = durations.parse_duration(args.get("bindingTimeout", "10m"))
        try:
            await self._wait_on(node, self._device_state.until_usable(claims, timeout))
        except ValueError:
            for claim in claims:
                present = self._device_state.claims.get(claim.metadata.key)
                if present is not None and not present.has_users_besides(pod.uid):
                    await self._release(present)  # other devices may be better
            raise

    async def _until_bound(self, pod: PodInfo, bindings: Sequence[ClaimBinding], node: str) -> None:
        """Waits until the pod's PVCs are bound. Raises ValueError if the pod must be rescheduled."""
        args = self._profiles[pod.pod.spec.schedulerName].arguments["VolumeBinding"]
        try:
            await self._wait_on(node, self._storage.until_bound(bindings, node, args.get("bindTimeoutSeconds", 600.0)))
            self._volumes.check(bindings, self.cache.table, node)
        except ValueError as error:
            raise ValueError(f"binding volumes: {error}") from None

    async def _wait_on(self, node: str, work: Awaitable[None]) -> None:
        """Awaits a slow driver or provisioner without holding a binding slot.

        Raises ValueError if the node is deleted.
        """
        self._written()
        try:
            await first_of(work, self._nodes.wait_for(lambda: node not in self.cache.table.rows, {node}))
        finally:
            self._writing += 1
        if node not in self.cache.table.rows:
            raise ValueError(f'failed to get node "{node}": node "{node}" not found')

    async def _release(self, claim: ResourceClaim) -> None:
        with SuppressFailures():  # the pod's next decision tries again
            await self._cluster.release_devices(claim)
