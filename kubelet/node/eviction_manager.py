"""The eviction manager: monitors the node's memory, disk and PIDs, and evicts pods. Upstream: pkg/kubelet/eviction."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

from component_base.tasks import wait_at_most
from kubelet import metrics
from kubelet.agent import KubeletAgent
from kubelet.containers.cgroups import pod_cgroup_path
from kubelet.containers.resources import kubepods_memory_limit
from kubelet.cri.client import CriError
from kubelet.events import WARNING, pod_reference
from kubelet.eviction_thresholds import (
    ALLOCATABLE_MEMORY_SIGNAL,
    DISK_PRESSURE,
    SIGNALS,
    EvictionThreshold,
    SignalObservation,
)
from kubelet.machine_info import find_separate_filesystem, process_count, read_filesystem_stats, read_memory_usage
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
POD_CLEANUP_TIMEOUT = 30


class EvictionManager:
    """Sets the node's pressure conditions, and evicts pods for node pressure or exceeded storage limits."""

    def __init__(
        self, agent: KubeletAgent, stats: StatsProvider, reclaim_disk_space: Callable[[], Awaitable[None]]
    ) -> None:
        """Creates the eviction manager.

        `reclaim_disk_space` is a callback that deletes files that no running pod needs.
        """
        self._agent = agent
        self._stats = stats
        self._clock = agent.clock
        self._reclaim_disk_space = reclaim_disk_space
        self._thresholds = ThresholdTracker(agent.settings.evictions)
        #: The image filesystem's mount point, if it is separate from nodefs.
        self._imagefs_path: Path | None = None
        self._imagefs_detected = False

    async def run(self) -> None:
        while True:
            try:
                await self._synchronize()
            except (CriError, OSError) as error:
                log.warning("eviction manager: failed to synchronize: %s", error)
            await self._clock.sleep(PERIOD)

    async def _synchronize(self) -> None:
        if not self._imagefs_detected:
            mountpoints = [Path(usage.fs_id.mountpoint) for usage in await self._agent.runtime.image_fs_info()]
            self._imagefs_path = await asyncio.to_thread(
                find_separate_filesystem, self._agent.settings.root, mountpoints
            )
            self._imagefs_detected = True
        observations = await asyncio.to_thread(self._observe)
        now = self._clock.monotonic()
        met_thresholds = self._thresholds.update(observations, now)
        self._agent.state.pressures = self._thresholds.conditions(now)
        if met_thresholds:
            await self._reclaim_or_evict(met_thresholds, observations)

    def _observe(self) -> Observations:
        """Measures all eviction signals. Blocks."""
        running, limit = process_count()
        nodefs = read_filesystem_stats(self._agent.settings.root)
        imagefs = read_filesystem_stats(self._imagefs_path) if self._imagefs_path is not None else nodefs
        observations = {
            "memory.available": SignalObservation(read_memory_usage().available, self._agent.machine.memory_bytes),
            "pid.available": SignalObservation(limit - running, limit),
        }
        used = self._agent.cgroups.working_set(self._agent.settings.cgroup_root)
        if used is not None:
            limit = kubepods_memory_limit(self._agent.machine.memory_bytes, self._agent.settings.reserved)
            observations[ALLOCATABLE_MEMORY_SIGNAL] = SignalObservation(limit - used, limit)
        for name, disk in (("nodefs", nodefs), ("imagefs", imagefs)):
            observations[f"{name}.available"] = SignalObservation(disk.free, disk.total)
            if disk.inodes:  # some filesystems have no limit on inodes
                observations[f"{name}.inodesFree"] = SignalObservation(disk.inodes_free, disk.inodes)
        return observations

    async def _reclaim_or_evict(self, met_thresholds: Sequence[EvictionThreshold], observations: Observations) -> None:
        """Reclaims unused disk space first, and evicts one pod if that is not enough."""
        agent = self._agent
        signal = SIGNALS[met_thresholds[0].signal]
        event_message = f"Attempting to reclaim {signal.resource}"
        agent.event(WARNING, "EvictionThresholdMet", event_message)
        if signal.condition == DISK_PRESSURE and (
            met_thresholds[0].signal.startswith("imagefs") or self._imagefs_path is None
        ):
            await self._reclaim_disk_space()
            if self._thresholds.is_resolved(await asyncio.to_thread(self._observe)):
                return
        if signal.condition == DISK_PRESSURE:
            imagefs_path = self._imagefs_path if met_thresholds[0].signal.startswith("imagefs") else None
            purged = await agent.local_provisioner.reclaim(imagefs_path or agent.settings.root)
            if purged and self._thresholds.is_resolved(await asyncio.to_thread(self._observe)):
                return
        pods = agent.pod_workers.active_pods()
        usage = await self._pod_usage(pods, met_thresholds[0].signal)
        pod = eviction_policy.select_victim(pods, signal.resource, usage)
        if pod is None:
            log.warning("eviction threshold for %s is met, but no pod can be evicted", signal.resource)
            return
        message = eviction_policy.eviction_message(
            pod, met_thresholds, signal.resource, observations, usage.get(pod.uid)
        )
        grace = EVICTION_GRACE
        if met_thresholds[0].grace_period:
            grace = min(agent.settings.evictions.max_grace, pod.spec.terminationGracePeriodSeconds)
        self._evict_pod(pod, met_thresholds[0].signal, PodFailure(EVICTED, message, grace, is_disruption=True))
        if (worker := agent.pod_workers.workers.get(pod.uid)) is not None:
            await wait_at_most(POD_CLEANUP_TIMEOUT, worker.cleaned_up, self._clock)

    async def _pod_usage(self, pods: Sequence[Pod], signal: str) -> dict[str, PodUsage]:
        """Returns the usage of the signal's resource by pod UID."""
        resource = SIGNALS[signal].resource
        if resource == "pids":
            cgroups = self._agent.cgroups
            root = self._agent.settings.cgroup_root
            return {pod.uid: PodUsage(cgroups.process_count(pod_cgroup_path(pod, root))) for pod in pods}
        sample = await self._stats.sample()
        if resource == "memory":
            working_sets: dict[str, dict[str, int]] = {}
            for container in sample.containers:
                working_sets.setdefault(container.uid, {})[container.name] = container.working_set
            return {uid: PodUsage(sum(containers.values()), containers) for uid, containers in working_sets.items()}
        # Containers' writable layers only count for the disk with the images.
        include_files = self._imagefs_path is None or not signal.startswith("imagefs")
        include_layers = self._imagefs_path is None or not include_files
        usage: dict[str, PodUsage] = {}
        for pod in pods:
            disk = await self._pod_disk_usage(pod, sample)
            total = (
                disk.inodes(include_files, include_layers)
                if resource == "inodes"
                else disk.bytes(include_files, include_layers)
            )
            usage[pod.uid] = PodUsage(total, disk.containers)
        return usage

    async def _pod_disk_usage(self, pod: Pod, sample: StatsSample) -> PodDiskUsage:
        layers = [
            (container.name, container.disk, container.inodes)
            for container in sample.containers
            if container.uid == pod.uid
        ]
        directory = self._agent.volumes.pod_dir(pod.uid)
        return await asyncio.to_thread(
            eviction_policy.measure_disk_usage, pod, directory, self._agent.settings.pod_log_dir, layers
        )

    def _evict_pod(self, pod: Pod, signal: str, failure: PodFailure) -> None:
        worker = self._agent.pod_workers.workers.get(pod.uid)
        if worker is None:
            return
        log.warning("evicting %s (%s): %s", pod.full_name, signal, failure.message)
        metrics.EVICTIONS.labels(signal).inc()
        self._agent.events.event(pod_reference(pod), WARNING, EVICTED, failure.message)
        worker.kill(failure)

    async def enforce_storage_limits(self) -> None:
        """Evicts pods that exceed their ephemeral storage limits, until cancelled."""
        while True:
            await self._clock.sleep(STORAGE_PERIOD)
            limited = [pod for pod in self._agent.pod_workers.active_pods() if eviction_policy.has_storage_limits(pod)]
            if not limited:
                continue
            try:
                sample = await self._stats.sample()
                for pod in limited:
                    usage = await self._pod_disk_usage(pod, sample)
                    signal, message = eviction_policy.exceeded_storage_limit(pod, usage, self._imagefs_path is not None)
                    if message:
                        self._evict_pod(pod, signal, PodFailure(EVICTED, message, EVICTION_GRACE))
            except (CriError, OSError) as error:
                log.warning("cannot measure the ephemeral storage usage of pods: %s", error)
