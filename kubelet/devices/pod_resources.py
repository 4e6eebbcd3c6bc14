"""The pod-resources API (v1 and v1alpha1), which reports each container's devices to monitoring agents."""

from collections.abc import Callable, Iterable
from pathlib import Path

from component_base.rpc import CallContext, Code, RpcError, RpcService, renamed
from kubelet.devices.device_manager import DeviceManager
from kubelet.devices.dra_manager import DraManager
from kubelet.devices.plugins import NO_NUMA_NODE, serve
from kubelet.pod import Pod
from skiff_pb.podresources import v1_pb2 as api

_LISTER = api.DESCRIPTOR.services_by_name["PodResourcesLister"]
SERVICES = _LISTER, renamed(_LISTER, "v1alpha1")


class PodResources:
    """The PodResourcesLister gRPC service. `pods` returns the active pods. No container has exclusive memory."""

    def __init__(
        self, root: Path, pods: Callable[[], Iterable[Pod]], devices: DeviceManager, claims: DraManager
    ) -> None:
        self._folder = root / "pod-resources"
        self._pods, self._devices, self._claims = pods, devices, claims

    async def run(self) -> None:
        """Serves the pod-resources API until cancelled."""
        await serve(self._folder, *(RpcService(service, self) for service in SERVICES))

    async def list(self, _: api.Empty, __: CallContext) -> api.ListPodResourcesResponse:
        return api.ListPodResourcesResponse(pod_resources=map(self._described, self._pods()))

    async def get(self, request: api.GetPodResourcesRequest, _: CallContext) -> api.GetPodResourcesResponse:
        for pod in self._pods():
            if (pod.metadata.namespace, pod.metadata.name) == (request.pod_namespace, request.pod_name):
                return api.GetPodResourcesResponse(pod_resources=self._described(pod))
        raise RpcError(Code.UNKNOWN, f"pod {request.pod_name} in namespace {request.pod_namespace} not found")

    async def get_allocatable_resources(self, _: api.Empty, __: CallContext) -> api.AllocatableResourcesResponse:
        plugins = self._devices.plugins.by_resource.values()
        found = [(one, name) for one in plugins for name in sorted(one.healthy)]
        devices = [_device(one.resource, name, node) for one, name in found for node in one.nodes(name)]
        return api.AllocatableResourcesResponse(devices=devices, cpu_ids=sorted(map(int, self._devices.cpus.healthy)))

    def _described(self, pod: Pod) -> api.PodResources:
        found = api.PodResources(name=pod.metadata.name, namespace=pod.metadata.namespace)
        for container in pod.lasting:
            devices = [
                _device(one.resource, name, node)
                for one in self._devices.of(pod.uid, container.name)
                for node, names in one.devices.items()
                for name in names
            ]
            cpus = map(int, self._devices.cpus_of(pod.uid, container.name))
            described = found.containers.add(name=container.name, devices=devices, cpu_ids=cpus)
            for _, claim, chosen in self._claims.of(pod, container):
                used = described.dynamic_resources.add(claim_name=claim.name, claim_namespace=claim.namespace)
                for one in chosen:
                    own = used.claim_resources.add(driver_name=one.driver, pool_name=one.pool, device_name=one.device)
                    own.cdi_devices.extend(api.CDIDevice(name=name) for name in one.cdi)
        return found


def _device(resource: str, name: str, node: str) -> api.ContainerDevices:
    near = None if node == NO_NUMA_NODE else api.TopologyInfo(nodes=[api.NUMANode(ID=int(node))])
    return api.ContainerDevices(resource_name=resource, device_ids=[name], topology=near)
