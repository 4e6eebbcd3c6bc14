"""Builds the Node object and its status. Pure: `NodeStatusManager` sends it."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from apimachinery import RELEASE, Obj, timestamps
from apimachinery.quantity import Quantity
from kubeclient.contracts import node_features
from kubelet.containers.quantities import whole
from kubelet.eviction_thresholds import DISK, MEMORY, PIDS, amount_of
from kubelet.machine import FilesystemStats, MachineInfo
from kubelet.settings import KubeletSettings
from skiff_pb.cri import runtime_pb2 as cri

#: Prefixes of the topology and instance type labels.
TOPOLOGY_LABELS = "topology.kubernetes.io/", "node.kubernetes.io/instance-type"
MAX_IMAGES = 50
MAX_NAMES = 5
#: By condition type: (reason, message, event reason) under pressure, and the same without pressure.
_PRESSURES = {
    MEMORY: (
        ("KubeletHasInsufficientMemory", "kubelet has insufficient memory available", "NodeHasInsufficientMemory"),
        ("KubeletHasSufficientMemory", "kubelet has sufficient memory available", "NodeHasSufficientMemory"),
    ),
    DISK: (
        ("KubeletHasDiskPressure", "kubelet has disk pressure", "NodeHasDiskPressure"),
        ("KubeletHasNoDiskPressure", "kubelet has no disk pressure", "NodeHasNoDiskPressure"),
    ),
    PIDS: (
        ("KubeletHasInsufficientPID", "kubelet has insufficient PID available", "NodeHasInsufficientPID"),
        ("KubeletHasSufficientPID", "kubelet has sufficient PID available", "NodeHasSufficientPID"),
    ),
}


@dataclass(frozen=True, slots=True)
class NodeStatusInputs:
    settings: KubeletSettings
    machine: MachineInfo
    disk: FilesystemStats
    ips: Sequence[str]
    runtime: str
    #: Why the node is not ready.
    complaints: Sequence[str] = ()
    #: The pressure conditions that are true.
    pressures: Sequence[str] = ()
    images: Sequence[Obj] = ()
    port: int = 10250
    #: Runtime features by handler name.
    handlers: Mapping[str, cri.RuntimeHandlerFeatures] = field(default_factory=dict)
    strict_groups: bool = True
    #: For status.volumesInUse: volumes that must not be detached.
    volumes: Sequence[str] = ()
    #: (capacity, allocatable) of device plugin resources.
    devices: tuple[Mapping[str, int], Mapping[str, int]] = ({}, {})
    #: Extended resources in the Node's capacity, including manually added ones. They are allocatable, too.
    extended: Mapping[str, str] = field(default_factory=dict)


def new_node(report: NodeStatusInputs, now: float) -> Obj:
    settings = report.settings
    spec: Obj = {"unschedulable": settings.unschedulable, "providerID": settings.provider_id}
    spec["taints"] = [dict(taint) for taint in settings.taints]
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {
            "name": settings.hostname,
            "labels": report.machine.labels(settings.hostname, settings.node_labels),
            "annotations": {"volumes.kubernetes.io/controller-managed-attach-detach": "true"},
        },
        "spec": {name: value for name, value in spec.items() if value},
        "status": node_status(report, {}, now),
    }


def node_status(report: NodeStatusInputs, before: Obj, now: float) -> Obj:
    """Builds the Node's status.

    Unchanged conditions keep their transition times from `before`, the previous status. Addresses of other types are
    kept too, since a cloud controller sets the external ones.
    """
    machine, most, ours = report.machine, report.settings.max_pods, ("InternalIP", "Hostname")
    capacity = {
        "cpu": str(machine.cpus),
        "ephemeral-storage": str(Quantity.of(report.disk.total)),
        **{f"hugepages-{size}": str(amount) for size, amount in machine.huge_pages},
        "memory": f"{machine.memory_bytes // 1024}Ki",
        "pods": str(min(most, report.settings.pods_per_core * machine.cpus or most)),
        **{resource: str(count) for resource, count in report.devices[0].items()},
    }
    info: Obj = {
        "machineID": machine.machine_id,
        "systemUUID": machine.system_uuid,
        "bootID": machine.boot_id,
        "kernelVersion": machine.kernel,
        "osImage": machine.os_image,
        "containerRuntimeVersion": report.runtime,
        "kubeletVersion": f"v{RELEASE}.0+skiff",
        "kubeProxyVersion": "",
        "operatingSystem": "linux",
        "architecture": machine.architecture,
        "runningInUserNamespace": machine.in_user_namespace,
    }
    if machine.swap_bytes:
        info["swap"] = {"capacity": machine.swap_bytes}
    status: Obj = {
        "addresses": [
            *({"type": "InternalIP", "address": ip} for ip in report.ips),
            {"type": "Hostname", "address": report.settings.hostname},
            *(one for one in before.get("addresses") or () if one["type"] not in ours),
        ],
        "capacity": capacity,
        "allocatable": _allocatable(report, capacity),
        "conditions": _conditions(report, before, now),
        "daemonEndpoints": {"kubeletEndpoint": {"Port": report.port}},
        "nodeInfo": info,
        "images": list(report.images),
        "features": {"supplementalGroupsPolicy": report.strict_groups},
        "declaredFeatures": list(node_features.DECLARED),
    }
    if report.volumes:
        status["volumesInUse"] = list(report.volumes)
    if report.handlers:
        status["runtimeHandlers"] = [
            {
                "name": name,
                "features": {
                    "recursiveReadOnlyMounts": can.recursive_read_only_mounts,
                    "userNamespaces": can.user_namespaces,
                },
            }
            for name, can in sorted(report.handlers.items())
        ]
    return status


def _allocatable(report: NodeStatusInputs, capacity: Mapping[str, str]) -> dict[str, str]:
    settings = report.settings
    memory = whole(capacity["memory"]) - whole(settings.reserved.get("memory", "0"))
    memory -= amount_of(settings.evictions.hard.get("memory.available", "0"), report.machine.memory_bytes)
    memory -= sum(taken for _, taken in report.machine.huge_pages)
    storage = whole(capacity["ephemeral-storage"]) - whole(settings.reserved.get("ephemeral-storage", "0"))
    storage -= amount_of(settings.evictions.hard.get("nodefs.available", "0"), report.disk.total)
    return {
        **report.extended,
        **capacity,
        "cpu": str(Quantity.parse(capacity["cpu"]) - Quantity.parse(settings.reserved.get("cpu", "0"))),
        "ephemeral-storage": str(max(0, storage)),
        "memory": f"{max(0, memory) // 1024}Ki",
        **{resource: str(count) for resource, count in report.devices[1].items()},
    }


def _conditions(report: NodeStatusInputs, before: Obj, now: float) -> list[Obj]:
    known = {c["type"]: c for c in before.get("conditions") or ()}
    entries = []
    for kind, (bad, good) in _PRESSURES.items():
        pressed = kind in report.pressures
        reason, message, _ = bad if pressed else good
        entries.append((kind, str(pressed), reason, message))
    if report.complaints:
        message = f"[{', '.join(report.complaints)}]" if len(report.complaints) > 1 else report.complaints[0]
        entries.append(("Ready", "False", "KubeletNotReady", message))
    else:
        entries.append(("Ready", "True", "KubeletReady", "kubelet is posting ready status"))
    when, conditions = timestamps.format(now), []
    for kind, status, reason, message in entries:
        old = known.get(kind, {})
        since = old.get("lastTransitionTime") if old.get("status") == status else None
        times = {"lastHeartbeatTime": when, "lastTransitionTime": since or when}
        conditions.append({"type": kind, "status": status, **times, "reason": reason, "message": message})
    return conditions


def image_list(images: Iterable[tuple[Sequence[str], int]]) -> list[Obj]:
    """Returns the images as (names, bytes), largest first, limited to the number that upstream reports."""
    ordered = sorted(images, key=lambda pair: -pair[1])
    return [{"names": list(names)[:MAX_NAMES], "sizeBytes": size} for names, size in ordered if names][:MAX_IMAGES]


def comparable_status(status: Obj) -> Obj:
    """Returns the kubelet-owned part of a Node status without heartbeat times, for detecting changes."""
    own = [c for c in status.get("conditions") or () if c["type"] in (*_PRESSURES, "Ready")]
    conditions = [{k: v for k, v in c.items() if k != "lastHeartbeatTime"} for c in own]
    return {**status, "conditions": conditions, "volumesAttached": None}


def status_patch(status: Obj, before: Obj) -> Obj:
    """Returns a strategic merge patch: conditions merge by type; addresses and images are replaced as a whole."""
    patch = {key: value for key, value in status.items() if before.get(key) != value}
    if "volumesInUse" in before and "volumesInUse" not in status:
        patch["volumesInUse"] = None
    if "allocatable" in patch:
        patch["allocatable"] = dict.fromkeys(before.get("allocatable") or ()) | status["allocatable"]
    patch["conditions"] = status["conditions"]
    if "addresses" in patch and before.get("addresses"):
        patch["addresses"] = [*patch["addresses"], {"$patch": "replace"}]
    return {"status": patch}


def transitions(status: Obj, before: Obj) -> list[str]:
    """Returns the event reasons for kubelet-owned conditions that have changed. Other conditions are ignored."""
    old = {c["type"]: c["status"] for c in before.get("conditions") or ()}
    reasons = []
    for condition in status["conditions"]:
        kind, now = condition["type"], condition["status"]
        if old.get(kind) == now:
            continue
        if kind == "Ready":
            reasons.append("NodeReady" if now == "True" else "NodeNotReady")
        elif kind in _PRESSURES and now in ("True", "False"):
            (_, _, bad), (_, _, good) = _PRESSURES[kind]
            reasons.append(bad if now == "True" else good)
    return reasons
