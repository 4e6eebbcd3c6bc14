"""Creates and connects all components that run pods. `run` adds the HTTP servers and node status updates."""

import asyncio
from collections.abc import Awaitable
from functools import partial

from component_base.clock import Clock
from component_base.tasks import wait_at_most
from kubeclient.informer import Informer
from kubelet import metrics
from kubelet.api import Api
from kubelet.containers.cgroups import CgroupTree
from kubelet.containers.env import Service
from kubelet.containers.facts import NodeFacts
from kubelet.containers.resources import is_critical
from kubelet.containers.sysctls import allowed_sysctls
from kubelet.cri.client import CriClient
from kubelet.devices.claims import DeviceDrivers, PodClaims
from kubelet.devices.pod_devices import PodDevices
from kubelet.devices.pod_resources import PodResources
from kubelet.events import WARNING, Events, pod_reference
from kubelet.images.access import ImageAccess
from kubelet.images.providers import NodeCredentials
from kubelet.images.pull import ImagePuller
from kubelet.images.records import PullRecords
from kubelet.machine import Machine
from kubelet.objects import WatchedObjects
from kubelet.pod import Pod
from kubelet.prober.check import check
from kubelet.prober.workers import Prober
from kubelet.settings import KubeletSettings
from kubelet.sync.admit import PREEMPTED, NodeOffer, PodFailure, admit, victims
from kubelet.sync.allocation import Room
from kubelet.sync.announce import PolicyAnnouncer
from kubelet.sync.fleet import PodFleet
from kubelet.sync.parts import NodeState
from kubelet.sync.pleg import Pleg
from kubelet.sync.stop import Stopper
from kubelet.volumes import mounts
from kubelet.volumes.csi.mounting import CsiVolumes
from kubelet.volumes.csi.registry import Drivers, NodeInfo, VolumeLimits
from kubelet.volumes.grants import Grants
from kubelet.volumes.node_folders import NodeFolders
from kubelet.volumes.setup import PodVolumes
from kubelet.volumes.standard import DEFAULT_DIRECTORY, StandardVolumes
from kubelet.volumes.usage import VolumeMeter


class Agent:
    """The kubelet's components and shared state, like upstream's Kubelet struct."""

    def __init__(
        self, settings: KubeletSettings, api: Api, runtime: CriClient, events: Events, clock: Clock, machine: Machine
    ) -> None:
        self.settings, self.api, self.runtime = settings, api, runtime
        self.events, self.clock, self.machine = events, clock, machine
        labels = machine.labels(settings.hostname, settings.node_labels)  # static pods start before there is a Node
        self.state = NodeState(ips=settings.node_ip, labels=labels)
        here = {"fieldSelector": f"spec.nodeName={settings.hostname}"}
        # When a pod is deleted by force, its last state tells how long its containers may take to end.
        self.pods = Informer(api, "/api/v1/pods", Pod, clock, here, last_words=True)
        self.fleet = PodFleet(self, self.pods.synced)
        self.pods.add_handler(self.fleet.on_api_change)
        self.services = Informer(api, "/api/v1/services", Service, clock)
        refresh = partial(self.fleet.changed, refresh=True)
        self.objects = WatchedObjects(api, clock, refresh)
        self.device_drivers = DeviceDrivers(api, settings.hostname, clock, self._device_health_changed)
        self.claims = PodClaims(settings.root, api, self.device_drivers)
        self.devices = PodDevices(settings.root, clock, self._devices_changed, settings.topology, settings.cpus)
        self.pod_resources = PodResources(settings.root, self.fleet.counted, self.devices, self.claims)
        info = NodeInfo(api, settings.hostname)
        others = self.device_drivers, self.devices.plugins
        self.drivers = Drivers(settings.root, info, clock, self._driver_arrived, *others)
        self.limits = VolumeLimits(self.drivers, api, clock)
        self.csi = CsiVolumes(settings.root, settings.hostname, api, self.drivers, mounts, clock, self.state.news.set)
        grants = Grants(api, clock, settings.hostname, events, refresh)
        standard = StandardVolumes(settings.volumes_dir or settings.root / DEFAULT_DIRECTORY)
        self.volumes = PodVolumes(settings.root, api, self.objects, grants, self.facts, mounts, self.csi, standard)
        self.meter = VolumeMeter(self.volumes, self.csi, clock)
        self.folders = NodeFolders(standard, settings.hostname, api, clock, mounts, self.volumes.in_use)
        self.image_access = ImageAccess(PullRecords(settings.root), settings.image_verification, clock)
        own = NodeCredentials(settings.root, settings.credential_providers, api, clock)
        self.puller = ImagePuller(runtime, self.image_access, events, clock, own=own, parallel=settings.parallel_pulls)
        self.prober = Prober(partial(check, runtime=runtime), events, clock, self.fleet.probed)
        self.stopper = Stopper(runtime, events, clock)
        self.pleg = Pleg(runtime, clock, self.fleet.changed)
        self.cgroups = CgroupTree()
        self.swap_bytes = machine.swap_bytes if settings.memory_swap_behavior == "LimitedSwap" else 0
        self.sysctls = allowed_sysctls(machine.kernel, settings.allowed_unsafe_sysctls)
        self.announcer = PolicyAnnouncer(settings.network_policy_socket, settings.hostname, clock)

    def event(self, kind: str, reason: str, message: str) -> None:
        """Records an event about the Node. Before registration, the node name serves as its UID, as in upstream."""
        name = self.settings.hostname
        about = {"kind": "Node", "name": name, "uid": self.state.uid or name, "namespace": "", "apiVersion": "v1"}
        self.events.event(about, kind, reason, message)

    def _driver_arrived(self) -> None:
        self.fleet.wake_all()
        self.limits.drivers_changed()

    def _devices_changed(self, pods: set[str] | None) -> None:
        self.state.news.set()
        for uid in self.fleet.workers if pods is None else pods:
            self.fleet.changed(uid)

    def _device_health_changed(self) -> None:
        for pod in self.fleet.counted():
            if pod.spec.resourceClaims:
                self.fleet.changed(pod.uid)

    def facts(self) -> NodeFacts:
        return NodeFacts(
            name=self.settings.hostname,
            ips=self.state.ips,
            labels=self.state.labels,
            cpu_millis=self.machine.cpus * 1000,
            memory_bytes=self.machine.memory_bytes,
            page_sizes=tuple(size for size, _ in self.machine.huge_pages),
            cgroup_version=self.cgroups.version,
            swap_bytes=self.swap_bytes if self.cgroups.limits_swap(self.settings.cgroup_root) else None,
            seccomp_root=str(self.settings.root / "seccomp"),
            seccomp_default=self.settings.seccomp_default,
            allocatable=self.state.allocatable,
        )

    def _offer(self) -> NodeOffer:
        allocatable = self.state.allocatable or {"pods": self.settings.max_pods}
        plugged = self.devices.plugins.by_resource  # `PodDevices.allocate` counts these
        return NodeOffer(
            self.settings.hostname,
            self.state.labels,
            {name: amount for name, amount in allocatable.items() if name not in plugged},
            self.state.taints,
            self.state.pressures,
            self.sysctls,
            self.machine.apparmor,
            self.state.strict_groups,
            bool(self.settings.cpus.by_number),
        )

    def admit(self, pod: Pod) -> PodFailure | None:
        """Runs the kubelet's admission checks. Returns the rejection, or None if the pod is admitted."""
        if self.state.is_shutting_down:
            return PodFailure("NodeShutdown", "Pod was rejected as the node is shutting down.")
        return admit(pod, self.fleet.counted(pod.uid), self._offer())

    def preempt(self, pod: Pod) -> Awaitable[object] | None:
        """Preempts less important pods if that makes room for a critical pod.

        Returns an awaitable for their termination, or None if no pod was preempted.
        """
        victim_pods = victims(pod, self.fleet.counted(pod.uid), self._offer()) if is_critical(pod) else []
        terminations = []
        for victim in victim_pods:
            metrics.PREEMPTIONS.add()
            self.events.event(pod_reference(victim), WARNING, PREEMPTED.reason, PREEMPTED.message)
            worker, grace = self.fleet.workers[victim.uid], victim.spec.terminationGracePeriodSeconds
            worker.end(PREEMPTED)
            terminations.append(wait_at_most(max(10, 1.5 * grace), worker.cleared, self.clock))
        return asyncio.gather(*terminations) if terminations else None

    async def allocate(self, pod: Pod) -> None:
        """Allocates a pod's devices and exclusive CPUs. Raises DeviceError.

        Devices of pods deleted from the API count as free, as they do for the scheduler.
        """
        if self.pods.synced.is_set():
            await self.devices.release_unknown([uid for uid, one in self.fleet.workers.items() if not one.is_gone])
        await self.devices.allocate(pod)

    def room(self) -> Room:
        return Room((one.pod for one in self.fleet.workers.values() if one.needs_room), self._offer())

    def grant_resizes(self) -> None:
        self.fleet.grant_resizes()

    async def follow_pods(self) -> None:
        """Watches the pods bound to this node until cancelled."""
        await self.services.synced.wait()
        await self.pods.run()
