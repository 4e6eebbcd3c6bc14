"""Resource usage of containers and pods as CRI reports it, from cgroups, snapshots and the pod's network namespace."""

import asyncio
from collections.abc import Mapping
from functools import partial
from pathlib import Path

from component_base.measurement_cache import MeasurementCache
from component_base.rpc import Code, RpcError
from cri_shim import linux_syscalls, views
from cri_shim.backend import ContainerBackend
from cri_shim.cgroups import CgroupReader, CgroupUsage
from cri_shim.core import ShimContext
from cri_shim.records import ContainerRecord, SandboxRecord
from cri_shim.sandboxes.sandboxes import INTERFACE
from skiff_pb.cri import runtime_pb2 as cri

#: Measuring a layer reads its whole tree.
WRITABLE_PERIOD = 10.0


def parse_network(text: str) -> list[tuple[str, int, int, int, int]]:
    """Parses /proc/<pid>/net/dev: name, received bytes and errors, sent bytes and errors of each interface."""
    found = []
    for line in text.splitlines()[2:]:
        name, colon, rest = line.partition(":")
        fields = rest.split()
        if colon and len(fields) >= 11:
            found.append((name.strip(), int(fields[0]), int(fields[2]), int(fields[8]), int(fields[10])))
    return found


class Stats:
    def __init__(self, core: ShimContext, cgroups: CgroupReader, backend: ContainerBackend, image_root: str) -> None:
        self._core, self._cgroups, self._image_root = core, cgroups, image_root
        self._last_cpu: dict[str, tuple[int, int, int]] = {}
        self._layers = MeasurementCache(backend.disk_usage, core.clock, WRITABLE_PERIOD)

    async def container(self, container_id: str) -> cri.ContainerStats:
        record = self._core.store.container(container_id)
        stats = await self._container(record, await self._layers.of([record.id]))
        if stats is None:
            raise RpcError(Code.NOT_FOUND, f"container {record.id!r} has no cgroup: it is not running")
        return stats

    async def containers(self, chosen: cri.ContainerStatsFilter) -> list[cri.ContainerStats]:
        wanted = [
            record
            for record in self._core.store.containers.values()
            if record.state == cri.CONTAINER_RUNNING
            and record.id.startswith(chosen.id)
            and record.sandbox_id.startswith(chosen.pod_sandbox_id)
            and views.labels_match(record.container_config().labels, chosen.label_selector)
        ]
        layers = await self._layers.of([record.id for record in wanted])
        found = [await self._container(record, layers) for record in wanted]
        for identity in self._last_cpu.keys() - self._core.store.containers.keys() - self._core.store.sandboxes.keys():
            del self._last_cpu[identity]
        return [stats for stats in found if stats is not None]

    async def _container(
        self, record: ContainerRecord, layers: Mapping[str, tuple[float, tuple[int, int]]]
    ) -> cri.ContainerStats | None:
        sandbox = self._core.store.sandboxes.get(record.sandbox_id)
        parent = sandbox.pod_config().linux.cgroup_parent if sandbox else ""
        usage = await asyncio.to_thread(self._cgroups.usage, self._cgroups.path(parent, record.id))
        if usage is None:
            return None
        config = record.container_config()
        about = cri.ContainerAttributes(id=record.id, metadata=config.metadata, labels=config.labels)
        about.annotations.update(config.annotations)
        stats = cri.ContainerStats(attributes=about)
        now = self._core.now_ns()
        self._fill_cpu(stats.cpu, record.id, usage, now)
        fill_memory(stats.memory, usage, now)
        stats.swap.timestamp = now
        stats.swap.swap_usage_bytes.value = usage.swap
        stats.swap.swap_available_bytes.value = max(0, usage.swap_limit - usage.swap)
        layer = stats.writable_layer
        layer.fs_id.mountpoint = self._image_root
        if record.id in layers:
            at, (layer.used_bytes.value, layer.inodes_used.value) = layers[record.id]
            layer.timestamp = int(at * 1e9)
        return stats

    def _fill_cpu(self, cpu: cri.CpuUsage, identity: str, usage: CgroupUsage, now: int) -> None:
        """Fills in CPU usage. The rate is averaged since the last sample, over at least a second."""
        cpu.timestamp = now
        cpu.usage_core_nano_seconds.value = usage.cpu_ns
        then, spent, rate = self._last_cpu.get(identity, (0, 0, 0))
        if then and now - then >= 1_000_000_000 and usage.cpu_ns >= spent:
            rate = (usage.cpu_ns - spent) * 1_000_000_000 // (now - then)
        if not then or now - then >= 1_000_000_000:
            self._last_cpu[identity] = (now, usage.cpu_ns, rate)
        if then:
            cpu.usage_nano_cores.value = rate

    async def sandbox(self, sandbox_id: str) -> cri.PodSandboxStats:
        record = self._core.store.sandbox(sandbox_id)
        config = record.pod_config()
        about = cri.PodSandboxAttributes(id=record.id, metadata=config.metadata, labels=config.labels)
        about.annotations.update(config.annotations)
        stats = cri.PodSandboxStats(attributes=about)
        now = self._core.now_ns()
        own = config.linux.cgroup_parent or self._cgroups.path("", record.id)
        usage = await asyncio.to_thread(self._cgroups.usage, self._cgroups.path(own))
        if usage is not None:
            self._fill_cpu(stats.linux.cpu, record.id, usage, now)
            fill_memory(stats.linux.memory, usage, now)
            stats.linux.process.timestamp = now
            stats.linux.process.process_count.value = usage.processes
        if record.netns:
            network = stats.linux.network
            network.timestamp = now
            for name, received, receive_errors, sent, send_errors in parse_network(await self._network(record)):
                if name != "lo":
                    target = network.default_interface if name == INTERFACE else network.interfaces.add()
                    target.name = name
                    target.rx_bytes.value, target.rx_errors.value = received, receive_errors
                    target.tx_bytes.value, target.tx_errors.value = sent, send_errors
        stats.linux.containers.extend(await self.containers(cri.ContainerStatsFilter(pod_sandbox_id=record.id)))
        return stats

    async def sandboxes(self, chosen: cri.PodSandboxStatsFilter) -> list[cri.PodSandboxStats]:
        return [
            await self.sandbox(record.id)
            for record in list(self._core.store.sandboxes.values())
            if record.id in self._core.store.live_sandboxes
            and record.id.startswith(chosen.id)
            and views.labels_match(record.pod_config().labels, chosen.label_selector)
        ]

    async def _network(self, record: SandboxRecord) -> str:
        """Reads /proc/PID/net/dev of any process in the pod, which is faster than entering its network namespace."""
        members = self._core.store.containers_of(record.id)
        pid = record.pid or next((each.pid for each in members if each.state == cri.CONTAINER_RUNNING), 0)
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
