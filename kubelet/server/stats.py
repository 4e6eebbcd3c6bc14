"""Usage of CPU, memory and disk by container, pod and node: samples, and the rates between two of them."""

import asyncio
import os
from collections.abc import Callable
from dataclasses import dataclass, field

from component_base.metrics_text import Family, labelled
from component_base.processes import server_of
from kubelet.agent import Agent
from kubelet.containers import config as keys
from kubelet.machine import FilesystemStats, memory_use, process_use, read_disk
from kubelet.runtime_state import State
from skiff_pb.cri import runtime_pb2 as cri

FIRST_GAP = 0.5
#: Requests within this time after a measurement get its sample.
FRESH_SECONDS = 1.0
#: Takes a container ID or process name and its CPU seconds; returns the average cores used since the previous sample.
Rate = Callable[[str, float], float]


@dataclass(frozen=True, slots=True)
class Usage:
    """The resource usage of a container, a system process or the whole node. Only containers have an ID and a pod."""

    id: str = ""
    name: str = ""
    pod: str = ""
    namespace: str = ""
    uid: str = ""
    started: float = 0.0
    cpu_seconds: float = 0.0
    #: Cores, averaged since the previous sample.
    cpu_rate: float = 0.0
    memory: int = 0
    working_set: int = 0
    rss: int = 0
    disk: int = 0
    inodes: int = 0
    #: When the disk was measured, which may be a while ago.
    disk_at: float = 0.0


@dataclass(frozen=True, slots=True)
class StatsSample:
    at: float
    containers: tuple[Usage, ...] = ()
    node: Usage = Usage()
    #: In bytes.
    node_available: int = 0
    disk: FilesystemStats = field(default_factory=lambda: FilesystemStats(0, 0, 0, 0))
    images_disk: int = 0
    #: The `kubelet` process, and the CRI server process as `runtime`.
    services: tuple[Usage, ...] = ()


class StatsProvider:
    """Samples the CPU, memory and disk usage of containers and the node on demand."""

    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        self._clock = agent.clock
        self._last: StatsSample | None = None
        self._ended_at = -FRESH_SECONDS
        self._measuring: asyncio.Future[StatsSample] | None = None

    async def sample(self) -> StatsSample:
        """Returns current resource usage. Concurrent callers share one measurement or its error; results are cached
        briefly.
        """
        if self._measuring is None:
            if self._last is not None and self._clock.monotonic() - self._ended_at < FRESH_SECONDS:
                return self._last
            self._measuring = asyncio.ensure_future(self._renew())
        return await asyncio.shield(self._measuring)

    async def _renew(self) -> StatsSample:
        try:
            if self._last is None:
                # A rate needs two samples, so the first request waits for the second one.
                self._last = await self._measure(self._clock.now())
                await self._clock.sleep(FIRST_GAP)
            self._last = await self._measure(self._clock.now())
            self._ended_at = self._clock.monotonic()
            return self._last
        finally:
            self._measuring = None

    async def _measure(self, now: float) -> StatsSample:
        last, agent = self._last, self._agent
        elapsed = now - last.at if last is not None else 0.0
        known = [last.node, *last.services, *last.containers] if last is not None else []
        before = {one.id or one.name: one.cpu_seconds for one in known}

        def rate(name: str, cpu_seconds: float) -> float:
            return max(0.0, (cpu_seconds - before[name]) / elapsed) if name in before and elapsed > 0 else 0.0

        observed = (seen for worker in agent.fleet.workers.values() for seen in worker.seen.containers)
        starts = {seen.id: seen.started_at for seen in observed if seen.state is State.RUNNING}
        found = [one for one in await agent.runtime.container_stats() if one.attributes.id in starts]
        node_cpu = await asyncio.to_thread(agent.cgroups.cpu_seconds, "/")
        memory, disk = memory_use(), await asyncio.to_thread(read_disk, agent.settings.root)
        used = agent.machine.memory_bytes - memory.available
        return StatsSample(
            at=now,
            containers=tuple(_use(one, starts[one.attributes.id], rate) for one in found),
            node=Usage(
                cpu_seconds=node_cpu,
                cpu_rate=rate("", node_cpu),
                memory=used,
                working_set=used,
                rss=memory.anonymous,
                disk=disk.total - disk.free,
                inodes=disk.inodes - disk.inodes_free,
            ),
            node_available=memory.available,
            disk=disk,
            images_disk=sum(f.used_bytes.value for f in await agent.runtime.filesystem()),
            services=await asyncio.to_thread(self._services, rate),
        )

    def _services(self, rate: Rate) -> tuple[Usage, ...]:
        found = []
        runtime = server_of(self._agent.settings.container_runtime_endpoint.removeprefix("unix://"))
        for name, pid in (("kubelet", os.getpid()), ("runtime", runtime)):
            if pid and (use := process_use(pid)) is not None:
                cpu, rss = use.cpu_seconds, use.rss
                found.append(Usage("", name, "", "", "", use.started, cpu, rate(name, cpu), rss, rss, rss))
        return tuple(found)


def _use(stats: cri.ContainerStats, started: float, rate: Rate) -> Usage:
    labels = stats.attributes.labels
    cpu = stats.cpu.usage_core_nano_seconds.value / 1e9
    return Usage(
        id=stats.attributes.id,
        name=labels.get(keys.CONTAINER_NAME, stats.attributes.metadata.name),
        pod=labels.get(keys.POD_NAME, ""),
        namespace=labels.get(keys.POD_NAMESPACE, ""),
        uid=labels.get(keys.POD_UID, ""),
        started=started,
        cpu_seconds=cpu,
        cpu_rate=stats.cpu.usage_nano_cores.value / 1e9 or rate(stats.attributes.id, cpu),
        memory=stats.memory.usage_bytes.value or stats.memory.working_set_bytes.value,
        working_set=stats.memory.working_set_bytes.value,
        rss=stats.memory.rss_bytes.value,
        disk=stats.writable_layer.used_bytes.value,
        inodes=stats.writable_layer.inodes_used.value,
        disk_at=stats.writable_layer.timestamp / 1e9,
    )


def resource_metrics(sample: StatsSample) -> str:
    """Renders /metrics/resource, which metrics-server scrapes."""
    pods: dict[str, list[Usage]] = {}
    for use in sample.containers:
        pods.setdefault(labelled(("namespace", "pod"), (use.namespace, use.pod)), []).append(use)
    own = [(labelled(("container", "namespace", "pod"), (u.name, u.namespace, u.pod)), u) for u in sample.containers]
    #: Labels, CPU time, memory.
    used: dict[str, list[tuple[str, float, float]]] = {
        "container": [(labels, use.cpu_seconds, use.working_set) for labels, use in own],
        "node": [("", sample.node.cpu_seconds, sample.node.memory)],
        "pod": [
            (labels, sum(u.cpu_seconds for u in of), sum(u.working_set for u in of)) for labels, of in pods.items()
        ],
    }
    starts, error = "container_start_time_seconds", "resource_scrape_error"
    families = [
        Family(starts, "gauge", "[STABLE] Start time of the container", [(labels, use.started) for labels, use in own]),
        Family(error, "gauge", "[STABLE] 1 if there was an error while getting container metrics", [("", 0)]),
    ]
    for owner, rows in used.items():
        name, about = f"{owner}_cpu_usage_seconds_total", f"[STABLE] CPU time used by the {owner}"
        families.append(Family(name, "counter", about, [(labels, cpu) for labels, cpu, _ in rows], sample.at))
        name, about = f"{owner}_memory_working_set_bytes", f"[STABLE] Working set of the {owner}"
        families.append(
            Family(name, "gauge", about, [(labels, float(memory)) for labels, _, memory in rows], sample.at)
        )
    return "".join(family.text() for family in families)
