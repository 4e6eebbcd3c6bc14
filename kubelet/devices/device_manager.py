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
from component_base.pki import write_private
from component_base.tasks import to_thread_shielded
from kinds.podspec.resources import aggregate_containers
from kubelet.containers.quantities import whole
from kubelet.devices.cpu_manager import CpuTopology
from kubelet.devices.plugins import NO_NUMA_NODE, DeviceError, DevicePlugins, TopologyError
from kubelet.devices.topology import TopologyManager, hints_for
from kubelet.pod import Container, Pod
from skiff_pb.cri import runtime_pb2 as cri
from skiff_pb.deviceplugin import v1beta1_pb2 as api

log = logging.getLogger(__name__)
#: Uses upstream's format, which some monitoring agents read.
FILE = "kubelet_internal_checkpoint"
CPU_FILE = "cpu_manager_state"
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
        return list(dict.fromkeys(name for names in self.devices.values() for name in names))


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
        changed: Callable[[set[str] | None], None],
        topology: TopologyManager,
        cpus: CpuTopology,
    ) -> None:
        """Loads the checkpoint.

        `on_change` is called when devices appear, disappear or change health, with the UIDs of the affected pods, or
        with None if the shared CPU pool has changed.
        """
        directory = root / "device-plugins"
        self._file, self._cpu_file = directory / FILE, root / CPU_FILE
        self._changed, self._topology, self.cpus = changed, topology, cpus
        try:
            kept = msgspec.json.decode(self._file.read_bytes(), type=_Checkpoint).data
        except FileNotFoundError:
            kept = _CheckpointData()
        except msgspec.MsgspecError as error:  # it must not keep other pods from running
            log.error("checkpoint %s is corrupt, devices may be allocated twice: %s", self._file, error)
            kept = _CheckpointData()
        there = self.cpus.places.keys()
        #: Keyed by (pod UID, container name, resource).
        self._allocated = {
            (one.pod, one.container, one.resource): one
            for one in kept.entries or ()
            if one.resource != CPU or there >= set(one.ids)
        }
        #: Also true after a restart that disabled the static policy, so that cpusets are reset to all CPUs.
        self._pins = bool(there) or self._cpu_file.exists()
        self.plugins = DevicePlugins(directory, kept.registered or (), clock, self._plugin_changed)
        self._turns: dict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._saving = asyncio.Lock()

    async def _plugin_changed(self, resource: str) -> None:
        try:
            await self.save()
        except OSError as error:  # the next change saves it, too; the plugin's devices stay usable
            log.warning("cannot write %s: %s", self._file, error)
        self._changed({one.pod for one in self._allocated.values() if one.resource == resource})

    async def save(self) -> None:
        async with self._saving:
            healthy = {name: sorted(one.healthy) for name, one in self.plugins.by_resource.items()}
            text = msgspec.json.encode(_Checkpoint(_CheckpointData(list(self._allocated.values()), healthy)))
            await to_thread_shielded(write_private, self._file, text)  # a pod sync may be cancelled
            if self.cpus.places:
                await to_thread_shielded(write_private, self._cpu_file, msgspec.json.encode(self._cpu_state()))
            else:
                self._cpu_file.unlink(missing_ok=True)

    def _cpu_state(self) -> Obj:
        """Returns the content of cpu_manager_state in upstream's format, for external tools."""
        entries: dict[str, dict[str, str]] = defaultdict(dict)
        for pod, container, resource in self._allocated:
            if resource == CPU:
                entries[pod][container] = _listed(self.cpus_of(pod, container))
        return {"policyName": "static", "defaultCpuSet": _listed(self._shared()), "entries": entries, "checksum": 0}

    def of(self, pod: str, container: str) -> list[DeviceAllocation]:
        """Returns a container's device allocations, excluding CPUs."""
        held = (one for one in self._allocated.values() if one.resource != CPU)
        return [one for one in held if (one.pod, one.container) == (pod, container)]

    def cpus_of(self, pod: str, container: str) -> list[str]:
        """Returns the IDs of a container's exclusive CPUs."""
        held = self._allocated.get((pod, container, CPU))
        return held.ids if held is not None else []

    def _shared(self) -> set[str]:
        everybody = set(self.cpus.places) or set(map(str, os.sched_getaffinity(0)))
        return everybody.difference(*(one.ids for one in self._allocated.values() if one.resource == CPU))

    def cpuset(self, pod: Pod, container: Container) -> str:
        """Returns a container's cpuset; "" means all CPUs."""
        return _listed(self.cpus_of(pod.uid, container.name) or self._shared()) if self._pins else ""

    def pin(self, pod: Pod, container: Container, limits: cri.LinuxContainerResources) -> None:
        limits.cpuset_cpus = self.cpuset(pod, container)
        if self.cpus_of(pod.uid, container.name):
            limits.cpu_quota = -1  # exclusive CPUs need no CFS quota

    async def allocate(self, pod: Pod) -> None:
        """Allocates devices to all containers of a pod. Rolls back and raises DeviceError on failure."""
        async with nullcontext() if self._topology.policy == "none" else self._turns[""]:  # keeps topology hints valid
            await self._allocate_all(pod)

    async def _allocate_all(self, pod: Pod) -> None:
        #: Devices of init containers by resource, which later containers can reuse.
        free_again: dict[str, set[str]] = defaultdict(set)
        before = set(self._allocated)
        wanted = {one.name: dict(self._wanted(pod, one)) for one in pod.members}
        try:
            if self._topology.by_pod:
                steps = [(wanted[one.name], one.is_sidecar) for one in pod.spec.initContainers or ()]
                near = self._near(
                    pod, wanted, aggregate_containers([wanted[one.name] for one in pod.spec.containers], steps), {}
                )
            for container in pod.members:
                ends = container not in pod.lasting
                if not self._topology.by_pod:
                    near = self._near(pod, [container.name], wanted[container.name], free_again)
                for resource, count in wanted[container.name].items():
                    async with self._turns[resource]:
                        given = await self._allocate(pod, container, resource, count, free_again[resource], near)
                    free_again[resource] = free_again[resource] | given if ends else free_again[resource] - given
        except DeviceError:
            await self._forget([key for key in self._allocated.keys() - before if key[0] == pod.uid])
            raise

    def _near(
        self, pod: Pod, containers: Collection[str], wanted: Mapping[str, int], free_again: Mapping[str, set[str]]
    ) -> int | None:
        """Returns the NUMA bitmask to align these containers' devices to; None for any. Raises TopologyError."""
        if self._topology.policy == "none":
            return None
        hints = []
        for resource, count in wanted.items():
            plugin = self.cpus if resource == CPU else self.plugins.by_resource[resource]
            given = [one for one in self._allocated.values() if one.resource == resource]
            own = {name for one in given if one.pod == pod.uid and one.container in containers for name in one.ids}
            free = plugin.healthy - {name for one in given for name in one.ids}
            again = free_again.get(resource, set()) if not own else set()
            if not own:
                available = free
            else:
                available = own if len(own) == count else set()
            found = hints_for(plugin.places, available, again, count, self._topology.nodes)
            if found is not None:
                hints.append(found)
        near, preferred = self._topology.merge(hints)
        if not preferred and self._topology.policy != "best-effort":
            raise TopologyError("Resources cannot be allocated with Topology locality")
        return near

    def _wanted(self, pod: Pod, container: Container) -> Iterator[tuple[str, int]]:
        """Yields (resource, count) for exclusive CPUs and device plugin resources that no ResourceClaim provides."""
        for resource, amount in (container.resources.limits or {}).items():
            is_own = resource in self.plugins.by_resource and (container.name, resource) not in pod.claimed
            if is_own and (count := whole(amount)):
                yield resource, count
        if count := self.cpus.wanted(pod, container):
            yield CPU, count

    async def _allocate(
        self, pod: Pod, container: Container, resource: str, count: int, free_again: set[str], near: int | None
    ) -> set[str]:
        key = (pod.uid, container.name, resource)
        if key in self._allocated:
            return set(self._allocated[key].ids)
        if resource == CPU:
            own = self.cpus.choose((self.cpus.healthy & self._shared()) | free_again, count, near)
            self._allocated[key] = DeviceAllocation(pod.uid, container.name, CPU, {NO_NUMA_NODE: sorted(own)}, b"")
            self._changed(None)
            await self.save()
            return own
        plugin = self.plugins.by_resource[resource]
        if not plugin.healthy:
            raise DeviceError(f"no healthy devices present; cannot allocate unhealthy devices {resource}")
        others = [one for one in self._allocated.values() if one.resource == resource]
        taken = {name for one in others for name in one.ids}
        lasting = {(pod.uid, one.name) for one in pod.lasting}  # they may already have reused some
        in_use = {name for one in others if (one.pod, one.container) in lasting for name in one.ids}
        chosen = sorted((free_again - in_use) & plugin.healthy)[:count]
        free = sorted(plugin.healthy - taken)
        if (missing := count - len(chosen)) > len(free):
            numbers = f"Requested: {missing}, Available: {len(free)}"
            raise DeviceError(f"requested number of devices unavailable for {resource}. {numbers}")
        if near is not None:
            aligned = [name for name in free if plugin.places[name] & near]
            if missing >= len(aligned):  # take all aligned devices, and fill up with unaligned ones
                chosen, missing, free = chosen + aligned, missing - len(aligned), sorted({*free}.difference(aligned))
            else:
                free = aligned
        if missing and plugin.options.get_preferred_allocation_available:
            preference = api.ContainerPreferredAllocationRequest(
                available_deviceIDs=[*free, *chosen], must_include_deviceIDs=chosen, allocation_size=count
            )
            response = await plugin.call(
                "GetPreferredAllocation", api.PreferredAllocationRequest(container_requests=[preference])
            )
            preferred = [name for one in response.container_responses[:1] for name in one.deviceIDs if name in free]
            free = list(dict.fromkeys([*preferred, *free]))
        chosen += free[:missing]
        places: dict[str, list[str]] = defaultdict(list)
        for name in chosen:
            for node in plugin.nodes(name):
                places[node].append(name)
        request = api.AllocateRequest(container_requests=[api.Devices(devices_ids=chosen)])
        response = await plugin.call("Allocate", request)
        if not response.container_responses:
            raise DeviceError(f"the device plugin of {resource} returned no container responses")
        found = response.container_responses[0].SerializeToString()
        self._allocated[key] = DeviceAllocation(pod.uid, container.name, resource, places, found)
        await self.save()
        return set(chosen)

    async def prepare(self, pod: Pod, container: Container) -> api.ContainerAllocateResponse:
        """Returns the plugins' merged Allocate responses. Call it before each container start. Raises DeviceError."""
        needs = api.ContainerAllocateResponse()
        for resource, _ in self._wanted(pod, container):
            await self.save()  # may have failed at admission; a restart would then reallocate the devices
            if resource == CPU:
                await self.allocate(pod)  # if the pod is older than the policy
                continue
            plugin = self.plugins.by_resource[resource]
            if not plugin.devices:  # after a reboot, they may not be there yet
                raise DeviceError(f"waiting for the device plugin of {resource}")
            key = pod.uid, container.name, resource
            if key in self._allocated and not set(self._allocated[key].ids) <= plugin.devices.keys():
                await self._forget([key])  # it was unplugged, and may be back under another name
            if key not in self._allocated:  # also if the pod is older than the plugin
                await self.allocate(pod)
            one = self._allocated[key]
            if plugin.options.pre_start_required:
                await plugin.call("PreStartContainer", api.Devices(devices_ids=one.ids))
            needs.MergeFromString(one.answer)
        return needs

    def health(self, pod: Pod) -> dict[str, list[Obj]]:
        """Returns the `allocatedResourcesStatus` of each container that has devices."""
        found: dict[str, list[Obj]] = defaultdict(list)
        for one in self._allocated.values():
            if one.pod == pod.uid and one.resource != CPU:
                plugin = self.plugins.by_resource[one.resource]
                bad = "Unhealthy" if plugin.left_at is None else "Unknown"
                states = [{"resourceID": i, "health": "Healthy" if i in plugin.healthy else bad} for i in one.ids]
                found[one.container].append({"name": one.resource, "resources": states})
        return found

    async def release(self, *pods: str) -> None:
        await self._forget([key for key in self._allocated if key[0] in pods])

    async def _forget(self, keys: Collection[tuple[str, str, str]]) -> None:
        for key in keys:
            self._allocated.pop(key, None)
        if any(resource == CPU for _, _, resource in keys):
            self._changed(None)
        if keys:
            await self.save()

    async def release_unknown(self, pods: Collection[str]) -> None:
        """Releases the devices of all pods whose UID is not in `pods`."""
        await self.release(*{pod for pod, _, _ in self._allocated} - set(pods))


def _listed(cpus: Collection[str]) -> str:
    return ",".join(sorted(cpus, key=int))
