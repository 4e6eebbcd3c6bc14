"""Allocates device plugin resources (API v1beta1) and exclusive CPUs to containers."""

import asyncio
import logging
import os
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import nullcontext
from pathlib import Path

import msgspec

from apimachinery import Obj
from component_base.clock import Clock
from component_base.durability import write_private
from component_base.tasks import to_thread_shielded
from kinds.podspec.resources import aggregate_containers
from kubelet.containers.quantities import quantity_to_int
from kubelet.devices.cpu_manager import CpuTopology
from kubelet.devices.plugins import NO_NUMA_NODE, DeviceError, DevicePluginRegistry, TopologyAffinityError
from kubelet.devices.topology import TopologyManager, generate_topology_hints
from kubelet.pod import Container, Pod
from skiff_pb.cri import runtime_pb2 as cri
from skiff_pb.deviceplugin import v1beta1_pb2 as api

log = logging.getLogger(__name__)
#: Uses upstream's format, which some monitoring agents read.
CHECKPOINT_FILE = "kubelet_internal_checkpoint"
CPU_STATE_FILE = "cpu_manager_state"
CPU = "cpu"


class DeviceAllocation(msgspec.Struct, frozen=True):
    """The devices of one resource that are allocated to a container."""

    pod: str = msgspec.field(name="PodUID")
    container: str = msgspec.field(name="ContainerName")
    resource: str = msgspec.field(name="ResourceName")
    #: Ids by NUMA node.
    devices: dict[str, list[str]] = msgspec.field(name="DeviceIDs")
    #: The plugin's ContainerAllocateResponse.
    answer: bytes = msgspec.field(name="AllocResp")

    @property
    def ids(self) -> list[str]:
        return list(dict.fromkeys(device_id for device_ids in self.devices.values() for device_id in device_ids))


class _CheckpointData(msgspec.Struct):
    entries: list[DeviceAllocation] | None = msgspec.field(name="PodDeviceEntries", default=None)
    registered: dict[str, list[str]] | None = msgspec.field(name="RegisteredDevices", default=None)


class _Checkpoint(msgspec.Struct):
    data: _CheckpointData = msgspec.field(name="Data")


class DeviceManager:
    """Allocates devices and exclusive CPUs to containers, and checkpoints the allocations."""

    def __init__(
        self,
        root: Path,
        clock: Clock,
        on_change: Callable[[set[str] | None], None],
        topology: TopologyManager,
        cpus: CpuTopology,
    ) -> None:
        """Loads the checkpoint.

        `on_change` is called when devices appear, disappear or change health, with the UIDs of the affected pods, or
        with None if the shared CPU pool has changed.
        """
        directory = root / "device-plugins"
        self._file = directory / CHECKPOINT_FILE
        self._cpu_file = root / CPU_STATE_FILE
        self._on_change = on_change
        self._topology = topology
        self.cpus = cpus
        try:
            checkpoint = msgspec.json.decode(self._file.read_bytes(), type=_Checkpoint).data
        except FileNotFoundError:
            checkpoint = _CheckpointData()
        except msgspec.MsgspecError as error:  # it must not keep other pods from running
            log.error("checkpoint %s is corrupt, devices may be allocated twice: %s", self._file, error)
            checkpoint = _CheckpointData()
        present_cpus = self.cpus.numa_masks.keys()
        #: Keyed by (pod UID, container name, resource).
        self._allocated = {
            (allocation.pod, allocation.container, allocation.resource): allocation
            for allocation in checkpoint.entries or ()
            if allocation.resource != CPU or present_cpus >= set(allocation.ids)
        }
        #: Also true after a restart that disabled the static policy, so that cpusets are reset to all CPUs.
        self._manages_cpusets = bool(present_cpus) or self._cpu_file.exists()
        self.plugins = DevicePluginRegistry(directory, checkpoint.registered or (), clock, self._plugin_changed)
        self._resource_locks: dict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._checkpoint_lock = asyncio.Lock()

    async def _plugin_changed(self, resource: str) -> None:
        try:
            await self.write_checkpoint()
        except OSError as error:  # the next change saves it, too; the plugin's devices stay usable
            log.warning("cannot write %s: %s", self._file, error)
        self._on_change({allocation.pod for allocation in self._allocated.values() if allocation.resource == resource})

    async def write_checkpoint(self) -> None:
        async with self._checkpoint_lock:
            healthy = {name: sorted(plugin.healthy) for name, plugin in self.plugins.by_resource.items()}
            encoded = msgspec.json.encode(_Checkpoint(_CheckpointData(list(self._allocated.values()), healthy)))
            await to_thread_shielded(write_private, self._file, encoded)  # a pod sync may be cancelled
            if self.cpus.numa_masks:
                await to_thread_shielded(write_private, self._cpu_file, msgspec.json.encode(self._cpu_state()))
            else:
                self._cpu_file.unlink(missing_ok=True)

    def _cpu_state(self) -> Obj:
        """Returns the content of cpu_manager_state in upstream's format, for external tools."""
        entries: dict[str, dict[str, str]] = defaultdict(dict)
        for pod, container, resource in self._allocated:
            if resource == CPU:
                entries[pod][container] = _format_cpuset(self.exclusive_cpus(pod, container))
        return {
            "policyName": "static",
            "defaultCpuSet": _format_cpuset(self._shared_cpus()),
            "entries": entries,
            "checksum": 0,
        }

    def container_devices(self, pod_uid: str, container: str) -> list[DeviceAllocation]:
        """Returns a container's device allocations, excluding CPUs."""
        allocations = (allocation for allocation in self._allocated.values() if allocation.resource != CPU)
        return [
            allocation for allocation in allocations if (allocation.pod, allocation.container) == (pod_uid, container)
        ]

    def exclusive_cpus(self, pod_uid: str, container: str) -> list[str]:
        """Returns the IDs of a container's exclusive CPUs."""
        allocation = self._allocated.get((pod_uid, container, CPU))
        return allocation.ids if allocation is not None else []

    def _shared_cpus(self) -> set[str]:
        all_cpus = self.cpus.shareable or set(map(str, os.sched_getaffinity(0)))
        return all_cpus.difference(
            *(allocation.ids for allocation in self._allocated.values() if allocation.resource == CPU)
        )

    def cpuset(self, pod: Pod, container: Container) -> str:
        """Returns a container's cpuset; "" means all CPUs."""
        if not self._manages_cpusets:
            return ""
        # With strict reservation the shared pool can be empty, and an empty cpuset would include the reserved CPUs.
        return _format_cpuset(
            self.exclusive_cpus(pod.uid, container.name) or self._shared_cpus() or self.cpus.shareable
        )

    def apply_cpuset(self, pod: Pod, container: Container, limits: cri.LinuxContainerResources) -> None:
        limits.cpuset_cpus = self.cpuset(pod, container)
        if self.exclusive_cpus(pod.uid, container.name):
            limits.cpu_quota = -1  # exclusive CPUs need no CFS quota

    async def allocate(self, pod: Pod) -> None:
        """Allocates devices to all containers of a pod. Rolls back and raises DeviceError on failure."""
        async with (
            nullcontext() if self._topology.policy == "none" else self._resource_locks[""]
        ):  # keeps topology hints valid
            await self._allocate_all(pod)

    async def _allocate_all(self, pod: Pod) -> None:
        #: Devices of init containers by resource, which later containers can reuse.
        reusable: dict[str, set[str]] = defaultdict(set)
        existing_keys = set(self._allocated)
        requests = {member.name: dict(self._requested_resources(pod, member)) for member in pod.init_and_app_containers}
        try:
            if self._topology.is_pod_scope:
                init_requests = [(requests[member.name], member.is_sidecar) for member in pod.spec.initContainers or ()]
                affinity = self._numa_affinity(
                    pod,
                    requests,
                    aggregate_containers([requests[member.name] for member in pod.spec.containers], init_requests),
                    {},
                )
            for container in pod.init_and_app_containers:
                is_init = container not in pod.long_running_containers
                if not self._topology.is_pod_scope:
                    affinity = self._numa_affinity(pod, [container.name], requests[container.name], reusable)
                for resource, count in requests[container.name].items():
                    async with self._resource_locks[resource]:
                        allocated = await self._allocate(pod, container, resource, count, reusable[resource], affinity)
                    reusable[resource] = reusable[resource] | allocated if is_init else reusable[resource] - allocated
        except DeviceError:
            await self._remove_allocations([key for key in self._allocated.keys() - existing_keys if key[0] == pod.uid])
            raise

    def _numa_affinity(
        self, pod: Pod, containers: Collection[str], requests: Mapping[str, int], reusable: Mapping[str, set[str]]
    ) -> int | None:
        """Returns the NUMA bitmask to align these containers' devices to; None for any.

        Raises TopologyAffinityError.
        """
        if self._topology.policy == "none":
            return None
        hints = []
        for resource, count in requests.items():
            plugin = self.cpus if resource == CPU else self.plugins.by_resource[resource]
            allocations = [allocation for allocation in self._allocated.values() if allocation.resource == resource]
            already_allocated = {
                device_id
                for allocation in allocations
                if allocation.pod == pod.uid and allocation.container in containers
                for device_id in allocation.ids
            }
            free = plugin.healthy - {device_id for allocation in allocations for device_id in allocation.ids}
            reusable_ids = reusable.get(resource, set()) if not already_allocated else set()
            if not already_allocated:
                available = free
            else:
                available = already_allocated if len(already_allocated) == count else set()
            resource_hints = generate_topology_hints(
                plugin.numa_masks, available, reusable_ids, count, self._topology.nodes
            )
            if resource_hints is not None:
                hints.append(resource_hints)
        affinity, preferred = self._topology.merge(hints)
        if not preferred and self._topology.policy != "best-effort":
            raise TopologyAffinityError("Resources cannot be allocated with Topology locality")
        return affinity

    def _requested_resources(self, pod: Pod, container: Container) -> Iterator[tuple[str, int]]:
        """Yields (resource, count) for exclusive CPUs and device plugin resources that no ResourceClaim provides."""
        for resource, amount in (container.resources.limits or {}).items():
            is_plugin_resource = (
                resource in self.plugins.by_resource and (container.name, resource) not in pod.dra_extended_resources
            )
            if is_plugin_resource and (count := quantity_to_int(amount)):
                yield resource, count
        if count := self.cpus.exclusive_cpu_count(pod, container):
            yield CPU, count

    async def _allocate(
        self, pod: Pod, container: Container, resource: str, count: int, reusable: set[str], affinity: int | None
    ) -> set[str]:
        key = (pod.uid, container.name, resource)
        if key in self._allocated:
            return set(self._allocated[key].ids)
        if resource == CPU:
            cpu_ids = self.cpus.select_cpus((self.cpus.healthy & self._shared_cpus()) | reusable, count, affinity)
            self._allocated[key] = DeviceAllocation(pod.uid, container.name, CPU, {NO_NUMA_NODE: sorted(cpu_ids)}, b"")
            self._on_change(None)
            await self.write_checkpoint()
            return cpu_ids
        plugin = self.plugins.by_resource[resource]
        if not plugin.healthy:
            raise DeviceError(f"no healthy devices present; cannot allocate unhealthy devices {resource}")
        allocations = [allocation for allocation in self._allocated.values() if allocation.resource == resource]
        taken = {device_id for allocation in allocations for device_id in allocation.ids}
        long_running = {
            (pod.uid, member.name) for member in pod.long_running_containers
        }  # they may already have reused some
        in_use = {
            device_id
            for allocation in allocations
            if (allocation.pod, allocation.container) in long_running
            for device_id in allocation.ids
        }
        selected = sorted((reusable - in_use) & plugin.healthy)[:count]
        free = sorted(plugin.healthy - taken)
        if (missing := count - len(selected)) > len(free):
            detail = f"Requested: {missing}, Available: {len(free)}"
            raise DeviceError(f"requested number of devices unavailable for {resource}. {detail}")
        if affinity is not None:
            aligned = [device_id for device_id in free if plugin.numa_masks[device_id] & affinity]
            if missing >= len(aligned):  # take all aligned devices, and fill up with unaligned ones
                selected, missing, free = (
                    selected + aligned,
                    missing - len(aligned),
                    sorted({*free}.difference(aligned)),
                )
            else:
                free = aligned
        if missing and plugin.options.get_preferred_allocation_available:
            preference = api.ContainerPreferredAllocationRequest(
                available_deviceIDs=[*free, *selected], must_include_deviceIDs=selected, allocation_size=count
            )
            response = await plugin.call(
                "GetPreferredAllocation", api.PreferredAllocationRequest(container_requests=[preference])
            )
            preferred = [
                device_id
                for container_response in response.container_responses[:1]
                for device_id in container_response.deviceIDs
                if device_id in free
            ]
            free = list(dict.fromkeys([*preferred, *free]))
        selected += free[:missing]
        by_numa_node: dict[str, list[str]] = defaultdict(list)
        for device_id in selected:
            for node in plugin.numa_nodes(device_id):
                by_numa_node[node].append(device_id)
        request = api.AllocateRequest(container_requests=[api.Devices(devices_ids=selected)])
        response = await plugin.call("Allocate", request)
        if not response.container_responses:
            raise DeviceError(f"the device plugin of {resource} returned no container responses")
        serialized = response.container_responses[0].SerializeToString()
        self._allocated[key] = DeviceAllocation(pod.uid, container.name, resource, by_numa_node, serialized)
        await self.write_checkpoint()
        return set(selected)

    async def prepare(self, pod: Pod, container: Container) -> api.ContainerAllocateResponse:
        """Returns the merged Allocate responses of the device plugins whose devices a container uses.

        Call it before each container start. Raises DeviceError if the devices cannot be prepared.
        """
        merged = api.ContainerAllocateResponse()
        for resource, _ in self._requested_resources(pod, container):
            await self.write_checkpoint()  # may have failed at admission; a restart would then reallocate the devices
            if resource == CPU:
                await self.allocate(pod)  # if the pod is older than the policy
                continue
            plugin = self.plugins.by_resource[resource]
            if not plugin.devices:  # after a reboot, they may not be there yet
                raise DeviceError(f"waiting for the device plugin of {resource}")
            key = pod.uid, container.name, resource
            if key in self._allocated and not set(self._allocated[key].ids) <= plugin.devices.keys():
                await self._remove_allocations([key])  # it was unplugged, and may be back under another name
            if key not in self._allocated:  # also if the pod is older than the plugin
                await self.allocate(pod)
            allocation = self._allocated[key]
            if plugin.options.pre_start_required:
                await plugin.call("PreStartContainer", api.Devices(devices_ids=allocation.ids))
            merged.MergeFromString(allocation.answer)
        return merged

    def health(self, pod: Pod) -> dict[str, list[Obj]]:
        """Returns the `allocatedResourcesStatus` of each container that has devices."""
        statuses: dict[str, list[Obj]] = defaultdict(list)
        for allocation in self._allocated.values():
            if allocation.pod == pod.uid and allocation.resource != CPU:
                plugin = self.plugins.by_resource[allocation.resource]
                fallback_health = "Unhealthy" if plugin.disconnected_at is None else "Unknown"
                states = [
                    {"resourceID": device_id, "health": "Healthy" if device_id in plugin.healthy else fallback_health}
                    for device_id in allocation.ids
                ]
                statuses[allocation.container].append({"name": allocation.resource, "resources": states})
        return statuses

    async def release(self, *pod_uids: str) -> None:
        await self._remove_allocations([key for key in self._allocated if key[0] in pod_uids])

    async def _remove_allocations(self, keys: Collection[tuple[str, str, str]]) -> None:
        for key in keys:
            self._allocated.pop(key, None)
        if any(resource == CPU for _, _, resource in keys):
            self._on_change(None)
        if keys:
            await self.write_checkpoint()

    async def release_orphaned(self, pods: Collection[str]) -> None:
        """Releases the devices of all pods whose UID is not in `pods`."""
        await self.release(*{pod for pod, _, _ in self._allocated} - set(pods))


def _format_cpuset(cpus: Collection[str]) -> str:
    return ",".join(sorted(cpus, key=int))
