"""The pod-resources API (v1 and v1alpha1), which reports each container's devices to monitoring agents."""

from collections.abc import Callable, Iterable
from pathlib import Path

from component_base.rpc import CallContext, Code, RpcError, RpcService, service_in_package
from kubelet.devices.device_manager import DeviceManager
from kubelet.devices.dra_manager import DraManager
from kubelet.devices.plugins import NO_NUMA_NODE, serve_kubelet_socket
from kubelet.pod import Pod
from skiff_pb.podresources import v1_pb2 as api

_LISTER = api.DESCRIPTOR.services_by_name["PodResourcesLister"]
SERVICES = _LISTER, service_in_package(_LISTER, "v1alpha1")


class PodResourcesServer:
    """The PodResourcesLister gRPC service. `pods` returns the active pods. No container has exclusive memory."""

    def __init__(
        self, root: Path, pods: Callable[[], Iterable[Pod]], devices: DeviceManager, claims: DraManager
    ) -> None:
        self._directory = root / "pod-resources"
        self._pods = pods
        self._devices = devices
        self._claims = claims

    async def run(self) -> None:
        """Serves the pod-resources API until cancelled."""
        await serve_kubelet_socket(self._directory, *(RpcService(service, self) for service in SERVICES))

    async def list(self, _: api.Empty, __: CallContext) -> api.ListPodResourcesResponse:
        return api.ListPodResourcesResponse(pod_resources=map(self._to_pod_resources, self._pods()))

    async def get(self, request: api.GetPodResourcesRequest, _: CallContext) -> api.GetPodResourcesResponse:
        for pod in self._pods():
            if (pod.metadata.namespace, pod.metadata.name) == (request.pod_namespace, request.pod_name):
                return api.GetPodResourcesResponse(pod_resources=self._to_pod_resources(pod))
        raise RpcError(Code.UNKNOWN, f"pod {request.pod_name} in namespace {request.pod_namespace} not found")

    async def get_allocatable_resources(self, _: api.Empty, __: CallContext) -> api.AllocatableResourcesResponse:
        plugins = self._devices.plugins.by_resource.values()
        healthy_devices = [(plugin, device_id) for plugin in plugins for device_id in sorted(plugin.healthy)]
        devices = [
            _to_container_devices(plugin.resource, device_id, node)
            for plugin, device_id in healthy_devices
            for node in plugin.numa_nodes(device_id)
        ]
        return api.AllocatableResourcesResponse(devices=devices, cpu_ids=sorted(map(int, self._devices.cpus.healthy)))

    def _to_pod_resources(self, pod: Pod) -> api.PodResources:
        pod_resources = api.PodResources(name=pod.metadata.name, namespace=pod.metadata.namespace)
        for container in pod.long_running_containers:
            devices = [
                _to_container_devices(allocation.resource, name, node)
                for allocation in self._devices.container_devices(pod.uid, container.name)
                for node, names in allocation.devices.items()
                for name in names
            ]
            cpus = map(int, self._devices.exclusive_cpus(pod.uid, container.name))
            container_resources = pod_resources.containers.add(name=container.name, devices=devices, cpu_ids=cpus)
            for _, claim, prepared in self._claims.container_claims(pod, container):
                dynamic_resource = container_resources.dynamic_resources.add(
                    claim_name=claim.name, claim_namespace=claim.namespace
                )
                for device in prepared:
                    claim_resource = dynamic_resource.claim_resources.add(
                        driver_name=device.driver, pool_name=device.pool, device_name=device.device
                    )
                    claim_resource.cdi_devices.extend(api.CDIDevice(name=name) for name in device.cdi)
        return pod_resources


def _to_container_devices(resource: str, device_id: str, node: str) -> api.ContainerDevices:
    numa_info = None if node == NO_NUMA_NODE else api.TopologyInfo(nodes=[api.NUMANode(ID=int(node))])
    return api.ContainerDevices(resource_name=resource, device_ids=[device_id], topology=numa_info)
