"""Creates and connects all components that run pods. `run` adds the HTTP servers and node status updates."""

import asyncio
from collections.abc import Awaitable
from functools import partial

from component_base.clock import Clock
from component_base.tasks import wait_at_most
from kubeclient.informer import Informer
from kubelet import metrics
from kubelet.api import Api
from kubelet.config_object_cache import ConfigObjectCache
from kubelet.containers.cgroups import CgroupManager
from kubelet.containers.config_inputs import NodeProperties
from kubelet.containers.env import Service
from kubelet.containers.resources import is_critical
from kubelet.containers.sysctls import allowed_sysctls
from kubelet.cri.client import CriClient
from kubelet.devices.device_manager import DeviceManager
from kubelet.devices.dra_manager import DraDriverRegistry, DraManager
from kubelet.devices.pod_resources import PodResources
from kubelet.events import WARNING, Events, pod_reference
from kubelet.images.credential_providers import NodeCredentials
from kubelet.images.pull import ImagePuller
from kubelet.images.pull_manager import ImagePullManager
from kubelet.images.pull_records import PullRecords
from kubelet.machine import MachineInfo
from kubelet.pod import Pod
from kubelet.prober.probes import check
from kubelet.prober.workers import ProbeManager
from kubelet.settings import KubeletSettings
from kubelet.sync.admit import PREEMPTED, NodeAdmissionInfo, PodFailure, admit, preemption_victims
from kubelet.sync.allocation import NodeResourcePool
from kubelet.sync.dependencies import NodeState
from kubelet.sync.network_policy_gate import NetworkPolicyGate
from kubelet.sync.pleg import Pleg
from kubelet.sync.pod_workers import PodWorkers
from kubelet.sync.stop import PodStopper
from kubelet.volumes import mounts
from kubelet.volumes.csi.mounting import CsiMounter
from kubelet.volumes.csi.registry import CsiNodeInfoManager, PluginManager, VolumeLimitUpdater
from kubelet.volumes.local_provisioner import LocalProvisioner
from kubelet.volumes.projected_credentials import ProjectedCredentials
from kubelet.volumes.standard import DEFAULT_DIRECTORY, StandardVolumes
from kubelet.volumes.usage import VolumeStatsCollector
from kubelet.volumes.volume_manager import VolumeManager


class Agent:
    """The kubelet's components and shared state, like upstream's Kubelet struct."""

    def __init__(
        self,
        settings: KubeletSettings,
        api: Api,
        runtime: CriClient,
        events: Events,
        clock: Clock,
        machine: MachineInfo,
    ) -> None:
        self.settings, self.api, self.runtime = settings, api, runtime
        self.events, self.clock, self.machine = events, clock, machine
        labels = machine.labels(settings.hostname, settings.node_labels)  # static pods start before there is a Node
        self.state = NodeState(ips=settings.node_ip, labels=labels)
        here = {"fieldSelector": f"spec.nodeName={settings.hostname}"}
        # The final state of a force-deleted pod carries the grace period for its containers.
        self.pods = Informer(api, "/api/v1/pods", Pod, clock, here, last_words=True)
        self.fleet = PodWorkers(self, self.pods.synced)
        self.pods.add_handler(self.fleet.on_api_change)
        self.services = Informer(api, "/api/v1/services", Service, clock)
        refresh = partial(self.fleet.changed, refresh=True)
        self.objects = ConfigObjectCache(api, clock, refresh)
        self.device_drivers = DraDriverRegistry(api, settings.hostname, clock, self._device_health_changed)
        self.claims = DraManager(settings.root, api, self.device_drivers)
        self.devices = DeviceManager(settings.root, clock, self._devices_changed, settings.topology, settings.cpus)
        self.pod_resources = PodResources(settings.root, self.fleet.counted, self.devices, self.claims)
        info = CsiNodeInfoManager(api, settings.hostname)
        others = self.device_drivers, self.devices.plugins
        self.drivers = PluginManager(settings.root, info, clock, self._driver_arrived, *others)
        self.limits = VolumeLimitUpdater(self.drivers, api, clock)
        self.csi = CsiMounter(settings.root, settings.hostname, api, self.drivers, mounts, clock, self.state.news.set)
        grants = ProjectedCredentials(api, clock, settings.hostname, events, refresh)
        standard = StandardVolumes(settings.volumes_dir or settings.root / DEFAULT_DIRECTORY)
        self.volumes = VolumeManager(settings.root, api, self.objects, grants, self.facts, mounts, self.csi, standard)
        self.meter = VolumeStatsCollector(self.volumes, self.csi, clock)
        self.folders = LocalProvisioner(standard, settings.hostname, api, clock, mounts, self.volumes.in_use)
        self.image_access = ImagePullManager(PullRecords(settings.root), settings.image_verification, clock)
        own = NodeCredentials(settings.root, settings.credential_providers, api, clock)
        self.puller = ImagePuller(runtime, self.image_access, events, clock, own=own, parallel=settings.parallel_pulls)
        self.prober = ProbeManager(partial(check, runtime=runtime), events, clock, self.fleet.probed)
        self.stopper = PodStopper(runtime, events, clock)
        self.pleg = Pleg(runtime, clock, self.fleet.changed)
        self.cgroups = CgroupManager()
        self.swap_bytes = machine.swap_bytes if settings.memory_swap_behavior == "LimitedSwap" else 0
        self.sysctls = allowed_sysctls(machine.kernel, settings.allowed_unsafe_sysctls)
        self.announcer = NetworkPolicyGate(settings.network_policy_socket, settings.hostname, clock)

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

    def facts(self) -> NodeProperties:
        return NodeProperties(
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

    def _offer(self) -> NodeAdmissionInfo:
        allocatable = self.state.allocatable or {"pods": self.settings.max_pods}
        plugged = self.devices.plugins.by_resource  # `DeviceManager.allocate` counts these
        return NodeAdmissionInfo(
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
        victim_pods = preemption_victims(pod, self.fleet.counted(pod.uid), self._offer()) if is_critical(pod) else []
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

    def room(self) -> NodeResourcePool:
        return NodeResourcePool((one.pod for one in self.fleet.workers.values() if one.needs_room), self._offer())

    def grant_resizes(self) -> None:
        self.fleet.grant_resizes()

    async def follow_pods(self) -> None:
        """Watches the pods bound to this node until cancelled."""
        await self.services.synced.wait()
        await self.pods.run()
