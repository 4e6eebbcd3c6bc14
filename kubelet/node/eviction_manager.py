"""The eviction manager: monitors the node's memory, disk and PIDs, and evicts pods. Upstream: pkg/kubelet/eviction."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

from component_base.tasks import wait_at_most
from kubelet import metrics
from kubelet.agent import Agent
from kubelet.containers.cgroups import pod_cgroup_path
from kubelet.containers.resources import pods_memory
from kubelet.cri.client import CriError
from kubelet.events import WARNING, pod_reference
from kubelet.eviction_thresholds import ALLOCATABLE, DISK, SIGNALS, Observation, Threshold
from kubelet.machine import memory_use, other_disk, process_count, read_disk
from kubelet.node import eviction_policy
from kubelet.node.eviction_policy import Observations, PodDiskUsage, PodUsage, ThresholdTracker
from kubelet.pod import Pod
from kubelet.server.stats import StatsProvider, StatsSample
from kubelet.sync.admit import EVICTED, PodFailure

log = logging.getLogger(__name__)
PERIOD = 10.0
STORAGE_PERIOD = 30.0
EVICTION_GRACE = 1
#: How long to wait for an evicted pod's cleanup before evicting the next.
CLEANING_SECONDS = 30


class EvictionManager:
    """Sets the node's pressure conditions, and evicts pods for node pressure or exceeded storage limits."""

    def __init__(self, agent: Agent, stats: StatsProvider, tidy: Callable[[], Awaitable[None]]) -> None:
        """`reclaim_disk_space` removes files that no running pod needs."""
        self._agent, self._stats = agent, stats
        self._clock = agent.clock
        self._tidy = tidy
        self._pressure = ThresholdTracker(agent.settings.evictions)
        #: The image filesystem's mount point, if it is separate from nodefs.
        self._images: Path | None = None
        self._disks_known = False

    async def run(self) -> None:
        while True:
            try:
                await self._round()
            except (CriError, OSError) as error:
                log.warning("eviction manager: failed to synchronize: %s", error)
            await self._clock.sleep(PERIOD)

    async def _round(self) -> None:
        if not self._disks_known:
            places = [Path(used.fs_id.mountpoint) for used in await self._agent.runtime.filesystem()]
            self._images = await asyncio.to_thread(other_disk, self._agent.settings.root, places)
            self._disks_known = True
        seen = await asyncio.to_thread(self._observe)
        now = self._clock.monotonic()
        due = self._pressure.look(seen, now)
        self._agent.state.pressures = self._pressure.conditions(now)
        if due:
            await self._relieve(due, seen)

    def _observe(self) -> Observations:
        """Measures all eviction signals. Blocks."""
        running, limit = process_count()
        nodefs = read_disk(self._agent.settings.root)
        imagefs = read_disk(self._images) if self._images is not None else nodefs
        seen = {
            "memory.available": Observation(memory_use().available, self._agent.machine.memory_bytes),
            "pid.available": Observation(limit - running, limit),
        }
        used = self._agent.cgroups.working_set(self._agent.settings.cgroup_root)
        if used is not None:
            limit = pods_memory(self._agent.machine.memory_bytes, self._agent.settings.reserved)
            seen[ALLOCATABLE] = Observation(limit - used, limit)
        for name, disk in (("nodefs", nodefs), ("imagefs", imagefs)):
            seen[f"{name}.available"] = Observation(disk.free, disk.total)
            if disk.inodes:  # some filesystems have no limit on inodes
                seen[f"{name}.inodesFree"] = Observation(disk.inodes_free, disk.inodes)
        return seen

    async def _relieve(self, due: Sequence[Threshold], seen: Observations) -> None:
        """Reclaims unused disk space first, and evicts one pod if that is not enough."""
        agent, signal = self._agent, SIGNALS[due[0].signal]
        text = f"Attempting to reclaim {signal.resource}"
        agent.event(WARNING, "EvictionThresholdMet", text)
        if signal.condition == DISK and (due[0].signal.startswith("imagefs") or self._images is None):
            await self._tidy()
            if self._pressure.is_over(await asyncio.to_thread(self._observe)):
                return
        if signal.condition == DISK:
            images = self._images if due[0].signal.startswith("imagefs") else None
            purged = await agent.folders.reclaim(images or agent.settings.root)
            if purged and self._pressure.is_over(await asyncio.to_thread(self._observe)):
                return
        pods = agent.fleet.counted()
        usage = await self._usage(pods, due[0].signal)
        pod = eviction_policy.select_victim(pods, signal.resource, usage)
        if pod is None:
            log.warning("eviction threshold for %s is met, but no pod can be evicted", signal.resource)
            return
        message = eviction_policy.message(pod, due, signal.resource, seen, usage.get(pod.uid))
        grace = EVICTION_GRACE
        if due[0].grace:
            grace = min(agent.settings.evictions.max_grace, pod.spec.terminationGracePeriodSeconds)
        self._end(pod, due[0].signal, PodFailure(EVICTED, message, grace, disrupts=True))
        if (worker := agent.fleet.workers.get(pod.uid)) is not None:
            await wait_at_most(CLEANING_SECONDS, worker.cleared, self._clock)

    async def _usage(self, pods: Sequence[Pod], signal: str) -> dict[str, PodUsage]:
        """Returns the usage of the signal's resource by pod UID."""
        resource = SIGNALS[signal].resource
        if resource == "pids":
            cgroups, root = self._agent.cgroups, self._agent.settings.cgroup_root
            return {pod.uid: PodUsage(cgroups.processes(pod_cgroup_path(pod, root))) for pod in pods}
        sample = await self._stats.sample()
        if resource == "memory":
            use: dict[str, dict[str, int]] = {}
            for one in sample.containers:
                use.setdefault(one.uid, {})[one.name] = one.working_set
            return {uid: PodUsage(sum(containers.values()), containers) for uid, containers in use.items()}
        # Containers' writable layers only count for the disk with the images.
        files = self._images is None or not signal.startswith("imagefs")
        layers = self._images is None or not files
        found: dict[str, PodUsage] = {}
        for pod in pods:
            disk = await self._disk_use(pod, sample)
            total = disk.inodes(files, layers) if resource == "inodes" else disk.bytes(files, layers)
            found[pod.uid] = PodUsage(total, disk.containers)
        return found

    async def _disk_use(self, pod: Pod, sample: StatsSample) -> PodDiskUsage:
        layers = [(use.name, use.disk, use.inodes) for use in sample.containers if use.uid == pod.uid]
        directory = self._agent.volumes.pod_dir(pod.uid)
        return await asyncio.to_thread(
            eviction_policy.measure, pod, directory, self._agent.settings.pod_log_dir, layers
        )

    def _end(self, pod: Pod, signal: str, verdict: PodFailure) -> None:
        worker = self._agent.fleet.workers.get(pod.uid)
        if worker is None:
            return
        log.warning("evicting %s (%s): %s", pod.full_name, signal, verdict.message)
        metrics.EVICTIONS.add(signal)
        self._agent.events.event(pod_reference(pod), WARNING, EVICTED, verdict.message)
        worker.end(verdict)

    async def watch_storage(self) -> None:
        """Evicts pods that exceed their ephemeral storage limits, until cancelled."""
        while True:
            await self._clock.sleep(STORAGE_PERIOD)
            limited = [pod for pod in self._agent.fleet.counted() if eviction_policy.has_limits(pod)]
            if not limited:
                continue
            try:
                sample = await self._stats.sample()
                for pod in limited:
                    use = await self._disk_use(pod, sample)
                    signal, message = eviction_policy.exceeded_storage_limit(pod, use, self._images is not None)
                    if message:
                        self._end(pod, signal, PodFailure(EVICTED, message, EVICTION_GRACE))
            except (CriError, OSError) as error:
                log.warning("cannot measure the ephemeral storage usage of pods: %s", error)
