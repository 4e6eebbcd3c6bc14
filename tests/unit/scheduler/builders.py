"""Short functions to write nodes and pods for scheduler tests, and a cluster that records the writes."""

from collections.abc import Sequence
from typing import Any

import msgspec
from msgspec import structs

from apimachinery import Obj
from apimachinery.errors import StatusError
from contracts.devices import ResourceClaim
from contracts.volumes import (
    BIND_COMPLETED,
    PersistentVolume,
    PersistentVolumeClaim,
    StorageCapacity,
    StorageClass,
)
from scheduler.binding import SchedulerClient
from scheduler.devices.state import ResourceClaimReservation
from scheduler.plugins.dynamic_resources import DynamicResources
from scheduler.storage import ClaimBinding, StorageCache
from scheduler.views import Node, Pod


def make_node(name: str, cpu: str = "4", memory: str = "8Gi", pods: int = 110, **more: Any) -> Node:
    body = {
        "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name, **more.pop("labels", {})}},
        "spec": {"taints": more.pop("taints", []), "unschedulable": more.pop("unschedulable", False)},
        "status": {
            "allocatable": {"cpu": cpu, "memory": memory, "pods": str(pods), **more.pop("extended", {})},
            "images": [
                {"names": [name, f"{name}@sha256:1"], "sizeBytes": 500 << 20} for name in more.pop("images", ())
            ],
            "declaredFeatures": more.pop("features", ()),
        },
    }
    assert not more, more
    return msgspec.convert(body, Node)


def make_pod(name: str, cpu: str = "", memory: str = "", node: str = "", **spec: Any) -> Pod:
    requests = {key: value for key, value in (("cpu", cpu), ("memory", memory)) if value}
    labels = spec.pop("labels", {})
    meta = {"name": name, "namespace": "default", "uid": f"uid-{name}", "labels": labels}
    ports = [{"containerPort": port, "hostPort": port} for port in spec.pop("hostPorts", ())]
    container = {"name": "c", "image": "web", "resources": {"requests": requests}, "ports": ports}
    body = {"metadata": meta, "spec": {"containers": [container], "nodeName": node, **spec}}
    return msgspec.convert(body, Pod)


class NoDevices(DynamicResources):
    """For pods without ResourceClaims."""

    def __init__(self) -> None:
        self._last_allocations = "", {}

    def is_dra_resource(self, resource: str) -> bool:
        return False


class MemoryStorage(StorageCache):
    """Claims, volumes and classes of one namespace, for the plugins about volumes."""

    def __init__(self) -> None:
        self.claims: dict[str, PersistentVolumeClaim] = {}  # type: ignore[assignment]
        self.volumes: dict[str, PersistentVolume] = {}  # type: ignore[assignment]
        self.classes: dict[str, StorageClass] = {}  # type: ignore[assignment]
        self.limits: dict[str, dict[str, int]] = {}
        self.needed: dict[str, set[str]] = {}
        self.attachments: dict[str, list[str]] = {}
        self.room: list[StorageCapacity] | None = None

    def add_claim(self, name: str, class_name: str = "", volume: str = "", size: str = "1Gi", **notes: str) -> None:
        """`notes`: annotations, for a claim that is not bound."""
        notes = {BIND_COMPLETED: "yes"} if volume else notes
        meta = {"name": name, "namespace": "default", "uid": f"uid-{name}", "annotations": notes}
        modes = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
        spec = {"storageClassName": class_name, "volumeName": volume, **modes}
        self.claims[f"default/{name}"] = msgspec.convert({"metadata": meta, "spec": spec}, PersistentVolumeClaim)

    def add_volume(self, name: str, class_name: str = "", zone: str = "", size: str = "1Gi") -> None:
        spec: dict[str, Any] = {"capacity": {"storage": size}, "accessModes": ["ReadWriteOnce"]}
        spec["storageClassName"] = class_name
        if zone:
            term = {"matchExpressions": [{"key": "zone", "operator": "In", "values": [zone]}]}
            spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": [term]}}
        body = {"metadata": {"name": name}, "spec": spec, "status": {"phase": "Available"}}
        self.volumes[name] = msgspec.convert(body, PersistentVolume)

    def add_class(
        self, name: str, mode: str, maker: str = "kubernetes.io/no-provisioner", zones: Sequence[str] = ()
    ) -> None:
        expressions = [{"matchLabelExpressions": [{"key": "zone", "values": zones}]}] if zones else []
        body = {"metadata": {"name": name}, "provisioner": maker, "volumeBindingMode": mode}
        self.classes[name] = msgspec.convert({**body, "allowedTopologies": expressions}, StorageClass)

    def nodes_with_driver(self, driver: str) -> set[str] | None:
        return self.needed.get(driver)

    def attached_volumes(self, node: str) -> list[str]:
        return self.attachments.get(node, [])

    def capacities(self, storage_class: StorageClass) -> list[StorageCapacity] | None:
        return self.room

    def volumes_for(self, claim: PersistentVolumeClaim) -> list[PersistentVolume]:
        mine = [volume for volume in self.volumes.values() if volume.class_name == claim.class_name]
        return [
            volume for volume in mine if volume.spec.claimRef is None or volume.spec.claimRef.key == claim.metadata.key
        ]


#: The resourceVersion of a claim that has got its devices.
WRITTEN = "100"


class RecordingCluster(SchedulerClient):
    def __init__(self) -> None:
        self.bound: dict[str, str] = {}
        self.volumes: list[tuple[str, str, str]] = []
        self.devices: dict[str, list[str]] = {}
        #: Which requests each configuration of a claim's devices is for.
        self.configured: dict[str, list[Any]] = {}
        self.released: list[str] = []
        self.conditions: dict[str, str] = {}
        self.evicted: list[str] = []
        self.nominated: dict[str, str] = {}
        self.events: list[tuple[str, str, str]] = []
        self.refuse: list[StatusError] = []
        #: The revision of the newest ResourceClaim.
        self.revision = 0
        self.read_paths: list[str] = []

    async def read(self, path: str) -> Obj:
        self.read_paths.append(path)
        return {"items": [{"metadata": {"resourceVersion": str(self.revision)}}]}

    async def bind(self, pod: Pod, node: str) -> None:
        if self.refuse:
            raise self.refuse.pop(0)
        self.bound[pod.metadata.name] = node

    async def bind_volumes(self, bindings: Sequence[ClaimBinding], node: str) -> Sequence[ClaimBinding]:
        self.volumes += [(b.claim.metadata.name, b.volume.metadata.name if b.volume else "", node) for b in bindings]
        return bindings

    async def reserve_devices(
        self, reservations: Sequence[ResourceClaimReservation], pod: Pod, now: float
    ) -> list[ResourceClaim]:
        for reservation in reservations:
            results = reservation.allocation["devices"]["results"] if reservation.allocation else ()
            self.devices[reservation.claim.metadata.name] = [result["device"] for result in results]
            configs = reservation.allocation["devices"].get("config", ()) if reservation.allocation else ()
            self.configured[reservation.claim.metadata.name] = [config.get("requests") for config in configs]
        created = (reservation.claim.metadata for reservation in reservations)
        named = (structs.replace(meta, name=meta.name or "made", uid=meta.uid or "uid-made") for meta in created)
        return [ResourceClaim(structs.replace(meta, resourceVersion=WRITTEN)) for meta in named]

    async def release_devices(self, claim: ResourceClaim) -> None:
        self.released.append(claim.metadata.name)

    async def mark_unschedulable(self, pod: Pod, message: str, now: float, reason: str = "Unschedulable") -> None:
        self.conditions[pod.metadata.name] = message

    async def nominate(self, pod: Pod, node: str) -> None:
        self.nominated[pod.metadata.name] = node

    async def evict(self, victim: Pod, preemptor: Pod, now: float) -> None:
        self.evicted.append(victim.metadata.name)

    def event(self, pod: Pod, type: str, reason: str, message: str, by: Pod | None = None) -> None:
        self.events.append((pod.metadata.name, reason, message))
