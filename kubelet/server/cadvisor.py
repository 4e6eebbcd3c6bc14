"""Renders /metrics/cadvisor: the subset of cAdvisor's metrics and labels that dashboards and alerts use."""

import os
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from component_base.metrics_text import Family, labelled
from kubelet.containers.cgroup_stats import CgroupStats, Links, first_process, read_counters, read_network_stats
from kubelet.containers.cgroups import CgroupManager, pod_cgroup_path
from kubelet.machine import MachineInfo
from kubelet.server.stats import StatsSample, Usage
from kubelet.sync.worker import PodWorker

_LABELS = ("container", "id", "image", "name", "namespace", "pod")
#: What cAdvisor calls the image of a pod's sandbox depends on the runtime. Queries only require that there is one.
_SANDBOX_IMAGE = "pause"


@dataclass(frozen=True, slots=True)
class CadvisorRow:
    """The labels and statistics of one container, or of the whole node."""

    labels: str
    use: Usage
    counted: CgroupStats


#: (metric name, type, value getter).
_VALUES: tuple[tuple[str, str, Callable[[CadvisorRow], float]], ...] = (
    ("container_cpu_cfs_periods_total", "counter", lambda row: row.counted.periods),
    ("container_cpu_cfs_throttled_periods_total", "counter", lambda row: row.counted.throttled_periods),
    ("container_cpu_cfs_throttled_seconds_total", "counter", lambda row: row.counted.throttled_seconds),
    ("container_fs_usage_bytes", "gauge", lambda row: row.use.disk),
    ("container_memory_cache", "gauge", lambda row: row.counted.cache),
    ("container_memory_rss", "gauge", lambda row: row.use.rss),
    ("container_memory_swap", "gauge", lambda row: row.counted.swap),
    ("container_memory_usage_bytes", "gauge", lambda row: row.use.memory),
    ("container_memory_working_set_bytes", "gauge", lambda row: row.use.working_set),
    ("container_oom_events_total", "counter", lambda row: row.counted.out_of_memory),
    ("container_spec_cpu_period", "gauge", lambda row: row.counted.period),
    ("container_spec_cpu_quota", "gauge", lambda row: row.counted.quota),
    ("container_spec_cpu_shares", "gauge", lambda row: row.counted.shares),
    ("container_spec_memory_limit_bytes", "gauge", lambda row: row.counted.memory_limit),
    ("container_start_time_seconds", "gauge", lambda row: row.use.started),
)
#: Metrics that only exist for containers with a CPU limit.
_LIMITED = ("container_cpu_cfs_", "container_spec_cpu_quota")


def cadvisor_metrics(
    sample: StatsSample, workers: Sequence[PodWorker], cgroups: CgroupManager, root: str, machine: MachineInfo
) -> str:
    """Renders /metrics/cadvisor. `root` is the kubepods cgroup. Blocks on a few files per container."""
    paths = {worker.pod.uid: pod_cgroup_path(worker.pod, root) for worker in workers}
    images = {
        (one.pod.uid, container.name): container.image for one in workers for container in one.pod.all_containers()
    }
    rows = []
    for use in sample.containers:
        if use.uid in paths:
            place = f"{paths[use.uid]}/{use.id}"
            image = images.get((use.uid, use.name), "")
            labels = labelled(_LABELS, (use.name, place, image, use.id, use.namespace, use.pod))
            rows.append(CadvisorRow(labels, use, read_counters(cgroups, place)))
    node = labelled(_LABELS, ("", "/", "", "", "", ""))
    links, networks = [(node, read_network_stats(os.getpid()))], pod_network_stats(sample, workers, cgroups, root)
    for worker in workers:
        uid, meta, sandbox = worker.pod.uid, worker.pod.metadata, worker.seen.sandbox
        if uid in networks and sandbox is not None:
            place = f"{paths[uid]}/{sandbox.id}"
            labels = labelled(_LABELS, ("", place, _SANDBOX_IMAGE, sandbox.id, meta.namespace, meta.name))
            links.append((labels, networks[uid]))
    return _text(sample, [*rows, CadvisorRow(node, sample.node, CgroupStats())], links, machine)


def pod_network_stats(
    sample: StatsSample, workers: Iterable[PodWorker], cgroups: CgroupManager, root: str
) -> dict[str, Links]:
    """Returns network interface statistics by pod UID, except for hostNetwork pods. Blocks."""
    running = {use.uid: use.id for use in sample.containers}  # all containers of a pod share one network
    found = {}
    for worker in workers:
        uid, sandbox = worker.pod.uid, worker.seen.sandbox
        if sandbox is not None and not sandbox.host_network and uid in running:
            process = first_process(cgroups, f"{pod_cgroup_path(worker.pod, root)}/{running[uid]}")
            found[uid] = read_network_stats(process) if process else {}
    return found


def _text(
    sample: StatsSample, rows: Sequence[CadvisorRow], links: Sequence[tuple[str, Links]], machine: MachineInfo
) -> str:
    def family(name: str, kind: str, values: Iterable[tuple[str, float]], at: float | None = sample.at) -> str:
        return Family(name, kind, name.replace("_", " "), values, at).text()

    cpu = [(f'{row.labels},cpu="total"', row.use.cpu_seconds) for row in rows]
    parts = [
        family("machine_cpu_cores", "gauge", [("", machine.cpus)], None),
        family("machine_memory_bytes", "gauge", [("", machine.memory_bytes)], None),
        family("container_cpu_usage_seconds_total", "counter", cpu),
    ]
    for name, kind, value in _VALUES:
        chosen = [row for row in rows if row.counted.quota] if name.startswith(_LIMITED) else rows
        parts.append(family(name, kind, [(row.labels, value(row)) for row in chosen]))
    names = {
        "container_fs_reads_total": "reads",
        "container_fs_reads_bytes_total": "read_bytes",
        "container_fs_writes_total": "writes",
        "container_fs_writes_bytes_total": "written_bytes",
    }
    for name, field in names.items():
        found = [
            (f'{row.labels},device="{device}"', getattr(counts, field))
            for row in rows
            for device, counts in row.counted.disks.items()
        ]
        parts.append(family(name, "counter", found))
    every = [(f'{labels},interface="{name}"', counts) for labels, one in links for name, counts in one.items()]
    received, transmitted = 0, 1
    for name, direction, field in (
        ("container_network_receive_bytes_total", received, "bytes"),
        ("container_network_receive_errors_total", received, "errors"),
        ("container_network_receive_packets_total", received, "packets"),
        ("container_network_receive_packets_dropped_total", received, "dropped"),
        ("container_network_transmit_bytes_total", transmitted, "bytes"),
        ("container_network_transmit_errors_total", transmitted, "errors"),
        ("container_network_transmit_packets_total", transmitted, "packets"),
        ("container_network_transmit_packets_dropped_total", transmitted, "dropped"),
    ):
        values = [(labels, getattr(counts[direction], field)) for labels, counts in every]
        parts.append(family(name, "counter", values))
    return "".join(parts)
