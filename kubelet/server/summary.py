"""Builds /stats/summary: resource usage of the node, pods, containers and volumes (upstream: stats/v1alpha1)."""

from collections.abc import Mapping

from apimachinery import Obj, timestamps
from kubelet.containers.cgroup_stats import Links
from kubelet.pod import Pod
from kubelet.server.stats import StatsSample, Usage
from kubelet.volumes.persistent_volumes import claim_name
from kubelet.volumes.usage import VolumeStats


def volume_stats(pod: Pod, uses: Mapping[tuple[str, str], VolumeStats]) -> list[Obj]:
    """Returns a pod's VolumeStats entries. `usages` is keyed by (pod UID, volume name)."""
    found: list[Obj] = []
    for volume in pod.spec.volumes or ():
        use = uses.get((pod.uid, volume.name))
        if use is None:
            continue
        stats = {"name": volume.name, **_filesystem(use)}
        if claim := claim_name(pod, volume):
            stats["pvcRef"] = {"name": claim, "namespace": pod.metadata.namespace}
        found.append(stats)
    return found


def network_stats(links: Links, at: float) -> Obj:
    interfaces = [
        {
            "name": name,
            "rxBytes": received.bytes,
            "rxErrors": received.errors,
            "txBytes": sent.bytes,
            "txErrors": sent.errors,
        }
        for name, (received, sent) in links.items()
    ]
    main = next((one for one in interfaces if one["name"] == "eth0"), {"name": ""})
    return {"time": timestamps.format(at), **main, "interfaces": interfaces}


def summary(
    sample: StatsSample, node: str, started: float, volumes: Mapping[str, list[Obj]], networks: Mapping[str, Links]
) -> Obj:
    """Builds the /stats/summary response.

    `volumes` (from `volume_stats`) and `networks` are keyed by pod UID; the node's network has the key "".
    """
    stamp = timestamps.format(sample.at)
    disk, node_use = sample.disk, sample.node
    fs = _filesystem(
        VolumeStats(disk.total, disk.free, node_use.disk, disk.inodes, disk.inodes_free, node_use.inodes, sample.at)
    )
    pods: dict[str, list[Usage]] = {}
    for use in sample.containers:
        pods.setdefault(use.uid, []).append(use)
    whole = _use(stamp, node_use)
    whole["memory"]["availableBytes"] = sample.node_available
    return {
        "node": {
            "nodeName": node,
            "systemContainers": [_named(use, stamp) for use in sample.services],
            "startTime": timestamps.format(started),
            **whole,
            "network": network_stats(networks.get("", {}), sample.at),
            "fs": fs,
            "runtime": {"imageFs": {**fs, "usedBytes": sample.images_disk}},
        },
        "pods": [
            _pod(uses, stamp, fs)
            | ({"volume": found} if (found := volumes.get(uid)) else {})
            | ({"network": network_stats(networks[uid], sample.at)} if uid in networks else {})
            for uid, uses in pods.items()
        ],
    }


def _filesystem(use: VolumeStats) -> Obj:
    return {
        "time": timestamps.format(use.at),
        "availableBytes": use.available,
        "capacityBytes": use.capacity,
        "usedBytes": use.used,
        "inodesFree": use.inodes_free,
        "inodes": use.inodes,
        "inodesUsed": use.inodes_used,
    }


def _use(stamp: str, *uses: Usage) -> Obj:
    """Returns the `cpu` and `memory` fields for the sum of `usages`."""
    rate, seconds = sum(use.cpu_rate for use in uses), sum(use.cpu_seconds for use in uses)
    return {
        "cpu": {"time": stamp, "usageNanoCores": int(rate * 1e9), "usageCoreNanoSeconds": int(seconds * 1e9)},
        "memory": {
            "time": stamp,
            "usageBytes": sum(use.memory for use in uses),
            "workingSetBytes": sum(use.working_set for use in uses),
            "rssBytes": sum(use.rss for use in uses),
        },
    }


def _named(use: Usage, stamp: str) -> Obj:
    return {"name": use.name, "startTime": timestamps.format(use.started), **_use(stamp, use)}


def _pod(uses: list[Usage], stamp: str, fs: Obj) -> Obj:
    first = uses[0]
    rootfs = [{"time": timestamps.format(u.disk_at), "usedBytes": u.disk, "inodesUsed": u.inodes} for u in uses]
    return {
        "podRef": {"name": first.pod, "namespace": first.namespace, "uid": first.uid},
        "startTime": timestamps.format(first.started),
        "containers": [_named(use, stamp) | {"rootfs": fs | own} for use, own in zip(uses, rootfs, strict=True)],
        **_use(stamp, *uses),
    }
