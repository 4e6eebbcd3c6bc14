"""Resource usage of containers and pods as CRI reports it, from cgroups, snapshots and the pod's network namespace."""

import asyncio
from collections.abc import Mapping
from functools import partial
from pathlib import Path

from component_base.measurement_cache import MeasurementCache
from component_base.rpc import Code, RpcError
from component_base.safe_paths import disk_usage
from cri_shim import linux_syscalls, views
from cri_shim.backend import ContainerBackend
from cri_shim.cgroups import CgroupReader, CgroupUsage
from cri_shim.records import ContainerRecord, SandboxRecord
from cri_shim.sandboxes import sandbox_files
from cri_shim.sandboxes.sandboxes import INTERFACE
from cri_shim.shim_context import ShimContext
from skiff_pb.cri import runtime_pb2 as cri

#: Measuring a layer reads its whole tree.
WRITABLE_LAYER_PERIOD = 10.0


def parse_proc_net_dev(text: str) -> list[tuple[str, int, int, int, int]]:
    """Parses /proc/<pid>/net/dev: name, received bytes and errors, sent bytes and errors of each interface."""
    interfaces = []
    for line in text.splitlines()[2:]:
        name, colon, rest = line.partition(":")
        fields = rest.split()
        if colon and len(fields) >= 11:
            interfaces.append((name.strip(), int(fields[0]), int(fields[2]), int(fields[8]), int(fields[10])))
    return interfaces


class CriStatsCollector:
    def __init__(self, shim: ShimContext, cgroups: CgroupReader, backend: ContainerBackend, image_root: str) -> None:
        self._shim = shim
        self._cgroups = cgroups
        self._image_root = image_root
        self._last_cpu: dict[str, tuple[int, int, int]] = {}
        self._backend = backend
        self._layers = MeasurementCache(self._disk_usage, shim.clock, WRITABLE_LAYER_PERIOD)

    async def _disk_usage(self, container_id: str) -> tuple[int, int]:
        """Returns the bytes and inodes of a container's writable layer and of the mounts that the shim adds.

        The kubelet does not know these mounts, so they would escape ephemeral-storage limits.
        """
        settings = self._shim.settings
        sandbox_id = self._shim.store.container(container_id).sandbox_id
        layer_bytes, layer_inodes = await self._backend.disk_usage(container_id)
        volume_bytes, volume_inodes = await asyncio.to_thread(disk_usage, settings.container_root(container_id))
        file_bytes = await asyncio.to_thread(sandbox_files.excess_bytes, settings, sandbox_id)
        return layer_bytes + volume_bytes + file_bytes, layer_inodes + volume_inodes

    async def container(self, container_id: str) -> cri.ContainerStats:
        record = self._shim.store.container(container_id)
        stats = await self._container_stats(record, await self._layers.get_many([record.id]))
        if stats is None:
            raise RpcError(Code.NOT_FOUND, f"container {record.id!r} has no cgroup: it is not running")
        return stats

    async def containers(self, stats_filter: cri.ContainerStatsFilter) -> list[cri.ContainerStats]:
        matching = [
            record
            for record in self._shim.store.containers.values()
            if record.state == cri.CONTAINER_RUNNING
            and record.id.startswith(stats_filter.id)
            and record.sandbox_id.startswith(stats_filter.pod_sandbox_id)
            and views.labels_match(record.container_config().labels, stats_filter.label_selector)
        ]
        layers = await self._layers.get_many([record.id for record in matching])
        results = [await self._container_stats(record, layers) for record in matching]
        for record_id in self._last_cpu.keys() - self._shim.store.containers.keys() - self._shim.store.sandboxes.keys():
            del self._last_cpu[record_id]
        return [stats for stats in results if stats is not None]

    async def _container_stats(
        self, record: ContainerRecord, layers: Mapping[str, tuple[float, tuple[int, int]]]
    ) -> cri.ContainerStats | None:
        sandbox = self._shim.store.sandboxes.get(record.sandbox_id)
        parent = sandbox.pod_config().linux.cgroup_parent if sandbox else ""
        usage = await asyncio.to_thread(self._cgroups.usage, self._cgroups.path(parent, record.id))
        if usage is None:
            return None
        config = record.container_config()
        attributes = cri.ContainerAttributes(id=record.id, metadata=config.metadata, labels=config.labels)
        attributes.annotations.update(config.annotations)
        stats = cri.ContainerStats(attributes=attributes)
        now = self._shim.now_ns()
        self._fill_cpu(stats.cpu, record.id, usage, now)
        fill_memory(stats.memory, usage, now)
        stats.swap.timestamp = now
        stats.swap.swap_usage_bytes.value = usage.swap
        stats.swap.swap_available_bytes.value = max(0, usage.swap_limit - usage.swap)
        layer = stats.writable_layer
        layer.fs_id.mountpoint = self._image_root
        if record.id in layers:
            measured_at, (layer.used_bytes.value, layer.inodes_used.value) = layers[record.id]
            layer.timestamp = int(measured_at * 1e9)
        return stats

    def _fill_cpu(self, cpu: cri.CpuUsage, record_id: str, usage: CgroupUsage, now: int) -> None:
        """Fills in CPU usage. The rate is averaged since the last sample, over at least a second."""
        cpu.timestamp = now
        cpu.usage_core_nano_seconds.value = usage.cpu_ns
        previous_time, previous_cpu_ns, rate = self._last_cpu.get(record_id, (0, 0, 0))
        if previous_time and now - previous_time >= 1_000_000_000 and usage.cpu_ns >= previous_cpu_ns:
            rate = (usage.cpu_ns - previous_cpu_ns) * 1_000_000_000 // (now - previous_time)
        if not previous_time or now - previous_time >= 1_000_000_000:
            self._last_cpu[record_id] = (now, usage.cpu_ns, rate)
        if previous_time:
            cpu.usage_nano_cores.value = rate

    async def sandbox(self, sandbox_id: str) -> cri.PodSandboxStats:
        record = self._shim.store.sandbox(sandbox_id)
        config = record.pod_config()
        attributes = cri.PodSandboxAttributes(id=record.id, metadata=config.metadata, labels=config.labels)
        attributes.annotations.update(config.annotations)
        stats = cri.PodSandboxStats(attributes=attributes)
        now = self._shim.now_ns()
        cgroup = config.linux.cgroup_parent or self._cgroups.path("", record.id)
        usage = await asyncio.to_thread(self._cgroups.usage, self._cgroups.path(cgroup))
        if usage is not None:
            self._fill_cpu(stats.linux.cpu, record.id, usage, now)
            fill_memory(stats.linux.memory, usage, now)
            stats.linux.process.timestamp = now
            stats.linux.process.process_count.value = usage.processes
        if record.netns:
            network = stats.linux.network
            network.timestamp = now
            for name, received, receive_errors, sent, send_errors in parse_proc_net_dev(
                await self._read_net_dev(record)
            ):
                if name != "lo":
                    target = network.default_interface if name == INTERFACE else network.interfaces.add()
                    target.name = name
                    target.rx_bytes.value = received
                    target.rx_errors.value = receive_errors
                    target.tx_bytes.value = sent
                    target.tx_errors.value = send_errors
        stats.linux.containers.extend(await self.containers(cri.ContainerStatsFilter(pod_sandbox_id=record.id)))
        return stats

    async def sandboxes(self, stats_filter: cri.PodSandboxStatsFilter) -> list[cri.PodSandboxStats]:
        return [
            await self.sandbox(record.id)
            for record in list(self._shim.store.sandboxes.values())
            if record.id in self._shim.store.live_sandboxes
            and record.id.startswith(stats_filter.id)
            and views.labels_match(record.pod_config().labels, stats_filter.label_selector)
        ]

    async def _read_net_dev(self, record: SandboxRecord) -> str:
        """Reads /proc/PID/net/dev of any process in the pod, which is faster than entering its network namespace."""
        containers = self._shim.store.containers_of(record.id)
        pid = record.pid or next(
            (container.pid for container in containers if container.state == cri.CONTAINER_RUNNING), 0
        )
        read = partial(Path(f"/proc/{pid or 'thread-self'}/net/dev").read_text, "ascii", "replace")
        try:
            return await (asyncio.to_thread(read) if pid else linux_syscalls.in_netns(record.netns, read))
        except OSError:  # the pod is terminating
            return ""


def fill_memory(memory: cri.MemoryUsage, usage: CgroupUsage, now: int) -> None:
    memory.timestamp = now
    memory.usage_bytes.value = usage.memory
    memory.working_set_bytes.value = usage.working_set
    memory.rss_bytes.value = usage.rss
    memory.page_faults.value = usage.page_faults
    memory.major_page_faults.value = usage.major_page_faults
    if usage.limit:
        memory.available_bytes.value = max(0, usage.limit - usage.working_set)
