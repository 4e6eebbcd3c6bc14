"""The node state and components that all pod workers share."""

import asyncio
from collections.abc import Awaitable
from dataclasses import dataclass, field
from typing import Protocol

from apimachinery import Obj
from component_base.clock import Clock
from kubeclient.informer import Informer
from kubelet.api import ApiServerClient
from kubelet.cni_chaining import CniChaining
from kubelet.config_object_cache import ConfigObjectCache
from kubelet.containers.cgroups import CgroupManager
from kubelet.containers.config_inputs import NodeProperties
from kubelet.containers.env import Service
from kubelet.cri.client import CriClient
from kubelet.devices.device_manager import DeviceManager
from kubelet.devices.dra_manager import DraManager
from kubelet.events import KubeletEventRecorder
from kubelet.images.pull import ImagePuller
from kubelet.pod import Pod
from kubelet.prober.workers import ProbeManager
from kubelet.settings import KubeletSettings
from kubelet.sync.admit import PodFailure
from kubelet.sync.network_policy_gate import NetworkPolicyGate
from kubelet.sync.resize_allocation import NodeResourcePool
from kubelet.sync.stop import PodStopper
from kubelet.volumes.volume_manager import VolumeManager
from skiff_pb.cri import runtime_pb2 as cri


@dataclass(slots=True)
class NodeState:
    """The node's current state, shared between kubelet components."""

    #: The Node's UID; "" while the Node does not exist.
    uid: str = ""
    ips: tuple[str, ...] = ()
    labels: dict[str, str] = field(default_factory=dict)
    allocatable: dict[str, str | int | float] = field(default_factory=dict)
    taints: list[dict[str, str]] = field(default_factory=list)
    is_shutting_down: bool = False
    network_error: str = ""
    runtime_error: str = ""
    runtime_name: str = "containerd"
    #: Runtime features by handler name.
    handlers: dict[str, cri.RuntimeHandlerFeatures] = field(default_factory=dict)
    supports_groups_policy: bool = True
    #: Conditions such as MemoryPressure that are true now.
    pressures: tuple[str, ...] = ()
    #: Set it after a change that the Node's status must report at once.
    status_changed: asyncio.Event = field(default_factory=asyncio.Event)

    def update_from_node(self, node: Obj) -> None:
        self.labels = dict(node["metadata"].get("labels") or {})
        self.taints = list(node["spec"].get("taints") or ())

    def features(self, handler: str) -> cri.RuntimeHandlerFeatures:
        return self.handlers.get(handler, cri.RuntimeHandlerFeatures())


class KubeletDependencies(Protocol):
    """The kubelet components that pod workers use. `Agent` implements it."""

    settings: KubeletSettings
    state: NodeState
    api: ApiServerClient
    runtime: CriClient
    events: KubeletEventRecorder
    clock: Clock
    services: Informer[Service]
    config_objects: ConfigObjectCache
    volumes: VolumeManager
    dra_manager: DraManager
    device_manager: DeviceManager
    puller: ImagePuller
    prober: ProbeManager
    stopper: PodStopper
    cgroups: CgroupManager
    cni_chaining: CniChaining
    network_policy_gate: NetworkPolicyGate

    def node_properties(self) -> NodeProperties: ...
    def admit(self, pod: Pod) -> PodFailure | None: ...
    def preempt(self, pod: Pod) -> Awaitable[object] | None: ...
    async def allocate(self, pod: Pod) -> None: ...
    def resource_pool(self) -> NodeResourcePool:
        """Returns a snapshot of the node's allocatable resources and its pods' requests."""

    def admit_pending_resizes(self) -> None:
        """Retries all pending resizes. Called for a new resize, and when a pod frees its resources."""
