"""Builds /stats/summary: resource usage of the node, pods, containers and volumes (upstream: stats/v1alpha1)."""

from collections.abc import Mapping

from apimachinery import Obj, timestamps
from kubelet.containers.cgroup_stats import NetworkStats
from kubelet.pod import Pod
from kubelet.server.stats import ResourceUsageStats, StatsSample
from kubelet.volumes.persistent_volumes import claim_name
from kubelet.volumes.usage import VolumeStats


def volume_stats(pod: Pod, usages: Mapping[tuple[str, str], VolumeStats]) -> list[Obj]:
    """Returns a pod's VolumeStats entries. `usages` is keyed by (pod UID, volume name)."""
    entries: list[Obj] = []
    for volume in pod.spec.volumes or ():
        usage = usages.get((pod.uid, volume.name))
        if usage is None:
            continue
        stats = {"name": volume.name, **_fs_stats(usage)}
        if claim := claim_name(pod, volume):
            stats["pvcRef"] = {"name": claim, "namespace": pod.metadata.namespace}
        entries.append(stats)
    return entries


def network_stats(by_interface: NetworkStats, timestamp: float) -> Obj:
    interfaces = [
        {
            "name": name,
            "rxBytes": received.bytes,
            "rxErrors": received.errors,
            "txBytes": sent.bytes,
            "txErrors": sent.errors,
        }
        for name, (received, sent) in by_interface.items()
    ]
    default_interface = next((interface for interface in interfaces if interface["name"] == "eth0"), {"name": ""})
    return {"time": timestamps.format(timestamp), **default_interface, "interfaces": interfaces}


def build_summary(
    sample: StatsSample,
    node: str,
    started: float,
    volumes: Mapping[str, list[Obj]],
    networks: Mapping[str, NetworkStats],
) -> Obj:
    """Builds the /stats/summary response.

    `volumes` (from `volume_stats`) and `networks` are keyed by pod UID; the node's network has the key "".
    """
    timestamp = timestamps.format(sample.timestamp)
    disk = sample.disk
    node_usage = sample.node
    fs = _fs_stats(
        VolumeStats(
            disk.total, disk.free, node_usage.disk, disk.inodes, disk.inodes_free, node_usage.inodes, sample.timestamp
        )
    )
    pods: dict[str, list[ResourceUsageStats]] = {}
    for usage in sample.containers:
        pods.setdefault(usage.uid, []).append(usage)
    node_stats = _cpu_and_memory_stats(timestamp, node_usage)
    node_stats["memory"]["availableBytes"] = sample.node_memory_available
    return {
        "node": {
            "nodeName": node,
            "systemContainers": [_container_stats(usage, timestamp) for usage in sample.system_containers],
            "startTime": timestamps.format(started),
            **node_stats,
            "network": network_stats(networks.get("", {}), sample.timestamp),
            "fs": fs,
            "runtime": {"imageFs": {**fs, "usedBytes": sample.imagefs_used_bytes}},
        },
        "pods": [
            _pod_stats(usages, timestamp, fs)
            | ({"volume": entries} if (entries := volumes.get(uid)) else {})
            | ({"network": network_stats(networks[uid], sample.timestamp)} if uid in networks else {})
            for uid, usages in pods.items()
        ],
    }


def _fs_stats(usage: VolumeStats) -> Obj:
    return {
        "time": timestamps.format(usage.at),
        "availableBytes": usage.available,
        "capacityBytes": usage.capacity,
        "usedBytes": usage.used,
        "inodesFree": usage.inodes_free,
        "inodes": usage.inodes,
        "inodesUsed": usage.inodes_used,
    }


def _cpu_and_memory_stats(timestamp: str, *usages: ResourceUsageStats) -> Obj:
    """Returns the `cpu` and `memory` fields for the sum of `usages`."""
    rate = sum(usage.cpu_rate for usage in usages)
    seconds = sum(usage.cpu_seconds for usage in usages)
    return {
        "cpu": {"time": timestamp, "usageNanoCores": int(rate * 1e9), "usageCoreNanoSeconds": int(seconds * 1e9)},
        "memory": {
            "time": timestamp,
            "usageBytes": sum(usage.memory for usage in usages),
            "workingSetBytes": sum(usage.working_set for usage in usages),
            "rssBytes": sum(usage.rss for usage in usages),
        },
    }


def _container_stats(usage: ResourceUsageStats, timestamp: str) -> Obj:
    return {
        "name": usage.name,
        "startTime": timestamps.format(usage.started),
        **_cpu_and_memory_stats(timestamp, usage),
    }


def _pod_stats(usages: list[ResourceUsageStats], timestamp: str, fs: Obj) -> Obj:
    first = usages[0]
    rootfs = [
        {"time": timestamps.format(u.disk_measured_at), "usedBytes": u.disk, "inodesUsed": u.inodes} for u in usages
    ]
    return {
        "podRef": {"name": first.pod, "namespace": first.namespace, "uid": first.uid},
        "startTime": timestamps.format(first.started),
        "containers": [
            _container_stats(usage, timestamp) | {"rootfs": fs | layer}
            for usage, layer in zip(usages, rootfs, strict=True)
        ],
        **_cpu_and_memory_stats(timestamp, *usages),
    }
