"""The node state and components that all pod workers share."""

import asyncio
from collections.abc import Awaitable
from dataclasses import dataclass, field
from typing import Protocol

from apimachinery import Obj
from component_base.clock import Clock
from kubeclient.informer import Informer
from kubelet.api import Api
from kubelet.containers.cgroups import CgroupTree
from kubelet.containers.env import Service
from kubelet.containers.facts import NodeFacts
from kubelet.cri.client import CriClient
from kubelet.devices.claims import PodClaims
from kubelet.devices.pod_devices import PodDevices
from kubelet.events import Events
from kubelet.images.pull import ImagePuller
from kubelet.objects import WatchedObjects
from kubelet.pod import Pod
from kubelet.prober.workers import Prober
from kubelet.settings import KubeletSettings
from kubelet.sync.admit import PodFailure
from kubelet.sync.allocation import Room
from kubelet.sync.announce import PolicyAnnouncer
from kubelet.sync.stop import Stopper
from kubelet.volumes.setup import PodVolumes
from skiff_pb.cri import runtime_pb2 as cri


@dataclass(slots=True)
class NodeState:
    """The present state of the node; some parts write it, others read it."""

    #: The Node object's; "" while there is none.
    uid: str = ""
    ips: tuple[str, ...] = ()
    labels: dict[str, str] = field(default_factory=dict)
    allocatable: dict[str, str | int | float] = field(default_factory=dict)
    taints: list[dict[str, str]] = field(default_factory=list)
    is_shutting_down: bool = False
    network_complaint: str = ""
    runtime_complaint: str = ""
    runtime_name: str = "containerd"
    #: What the runtime can do, by handler.
    handlers: dict[str, cri.RuntimeHandlerFeatures] = field(default_factory=dict)
    strict_groups: bool = True
    #: Conditions such as MemoryPressure that are true now.
    pressures: tuple[str, ...] = ()
    #: Set it after a change that the Node's status must report at once.
    news: asyncio.Event = field(default_factory=asyncio.Event)

    def follow(self, node: Obj) -> None:
        self.labels = dict(node["metadata"].get("labels") or {})
        self.taints = list(node["spec"].get("taints") or ())

    def features(self, handler: str) -> cri.RuntimeHandlerFeatures:
        return self.handlers.get(handler, cri.RuntimeHandlerFeatures())


class NodeParts(Protocol):
    """The kubelet components that pod workers use. `Agent` implements it."""

    settings: KubeletSettings
    state: NodeState
    api: Api
    runtime: CriClient
    events: Events
    clock: Clock
    services: Informer[Service]
    objects: WatchedObjects
    volumes: PodVolumes
    claims: PodClaims
    devices: PodDevices
    puller: ImagePuller
    prober: Prober
    stopper: Stopper
    cgroups: CgroupTree
    announcer: PolicyAnnouncer

    def facts(self) -> NodeFacts: ...
    def admit(self, pod: Pod) -> PodFailure | None: ...
    def preempt(self, pod: Pod) -> Awaitable[object] | None: ...
    async def allocate(self, pod: Pod) -> None: ...
    def room(self) -> Room:
        """Returns a snapshot of the node's allocatable resources and its pods' requests."""

    def grant_resizes(self) -> None:
        """Retries all pending resizes. Called for a new resize, and when a pod frees its resources."""
