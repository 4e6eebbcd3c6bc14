"""Maintains per-node EndpointSlices for Services backed by host processes. Upstream has no such controller.

These are the DNS servers (kube-system/kube-dns), the Ingress and Gateway proxies (the Services of skiff-ingress), and
kube-proxy's metrics. An endpoint is ready while its node is. Schedulers and controller managers run on the apiservers'
hosts, which need not be nodes, so their addresses come from default/kubernetes.

Nodes do not write these slices, since permission to write EndpointSlices allows redirecting any Service's traffic. A
Service with a selector has its own pods (for example CoreDNS) and is left to the endpointslice controller.
"""

from collections.abc import Callable, Sequence

import msgspec

from apimachinery import Obj
from controller_manager.endpointslice.backend_pods import families
from controller_manager.endpointslice.controller import COLLECTION
from controller_manager.endpointslice.slices import MANAGED_BY, SERVICE_NAME
from controller_manager.views import EndpointSlice, Node, Service
from kubeclient.informer import InformerFactory
from kubeclient.plan import NOTHING, Action, Create, Delete, Plan, Replace
from kubeclient.runner import Controller

CONTROL_PLANE_SERVICES = ("kube-scheduler", "kube-controller-manager")
IN_KUBE_SYSTEM = ("kube-dns", "kube-proxy", *CONTROL_PLANE_SERVICES)
APISERVERS = "default/kubernetes"
MANAGER = "cluster-dns.skiff"
#: Name suffix of the slice for the Service's secondary IP family.
SECOND = ".second-family"


class HostEndpointsController(Controller):
    """Maintains EndpointSlices for components that run as host processes.

    Queue keys are `NODE/SERVICE`, or `ADDRESS/SERVICE` for control-plane components, with dashes for colons.
    """

    def __init__(
        self, informers: InformerFactory, namespace: str = "kube-system", services: Sequence[str] = IN_KUBE_SYSTEM
    ) -> None:
        """If `services` is empty, handles every Service in the namespace."""
        self._namespace, self._names = namespace, services
        self.name = f"servers of {namespace}"
        self._services = informers.of("/api/v1/services", Service)
        self._nodes = informers.of("/api/v1/nodes", Node)
        self._slices = informers.of(COLLECTION, EndpointSlice)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def of_node(node: Node) -> list[str]:
            return [f"{node.metadata.name}/{one.metadata.name}" for one in self._services.in_namespace(self._namespace)]

        def of_service(service: Service) -> list[str]:
            if service.metadata.namespace != self._namespace:
                return []
            places = dict(self._nodes.items()) | _addresses(self._slices.get(APISERVERS))
            return [f"{place}/{service.metadata.name}" for place in places]

        def of_slice(found: EndpointSlice) -> list[str]:
            meta, service = found.metadata, found.metadata.labels.get(SERVICE_NAME, "")
            if meta.key == APISERVERS:
                return [f"{place}/{one}" for place in _addresses(found) for one in CONTROL_PLANE_SERVICES]
            is_ours = meta.namespace == self._namespace and meta.labels.get(MANAGED_BY) == MANAGER
            return [f"{meta.name.removeprefix(f'{service}-').removesuffix(SECOND)}/{service}"] if is_ours else []

        self._nodes.add_key_handler(enqueue, of_node, lambda node: (node.addresses, node.is_available))
        self._services.add_key_handler(enqueue, of_service)
        self._slices.add_key_handler(enqueue, of_slice)

    def reconcile(self, key: str, now: float) -> Plan:
        name, _, service_name = key.partition("/")
        if self._names and service_name not in self._names:
            return NOTHING
        node, service = self._nodes.get(name), self._services.get(f"{self._namespace}/{service_name}")
        addresses, is_ready = (node.addresses, node.is_available) if node is not None else ([], False)
        on_node = "" if self._names and service_name in CONTROL_PLANE_SERVICES else name
        if not on_node:
            apiservers = _addresses(self._slices.get(APISERVERS))
            addresses, is_ready = [apiservers[name]] if name in apiservers else [], True
        wanted = families(service) if service is not None and not service.spec.selector else []
        actions: list[Action] = []
        for end, family in zip(("", SECOND), (*wanted, "", ""), strict=False):
            address = next((one for one in addresses if family == ("IPv6" if ":" in one else "IPv4")), "")
            body = slice_for(on_node, address, is_ready, service) if service is not None and address else None
            actions += self._write(f"{service_name}-{name}{end}", body)
        return Plan([actions]) if actions else NOTHING

    def _write(self, name: str, body: Obj | None) -> list[Action]:
        """Creates or updates the named slice to match `body`, or deletes it if `body` is None."""
        collection = f"/apis/discovery.k8s.io/v1/namespaces/{self._namespace}/endpointslices"
        path, found = f"{collection}/{name}", self._slices.get(f"{self._namespace}/{name}")
        if found is not None and (body is None or found.addressType != body["addressType"]):
            return [Delete(path, found.metadata.uid)]  # addressType is immutable; the next sync recreates it
        if body is None:
            return []
        body["metadata"]["name"] = name
        if found is None:
            return [Create(collection, body)]
        new, there = msgspec.convert(body, EndpointSlice), (found.endpoints, found.ports, found.metadata.labels)
        if there == (new.endpoints, new.ports, new.metadata.labels):
            return []
        body["metadata"] |= {"uid": found.metadata.uid, "resourceVersion": found.metadata.resourceVersion}
        return [Replace(path, body)]


def _addresses(found: EndpointSlice | None) -> dict[str, str]:
    """Returns a slice's addresses, keyed by a form that is valid in object names."""
    endpoints = found.endpoints if found is not None else None
    return {one.addresses[0].replace(":", "-"): one.addresses[0] for one in endpoints or ()}


def slice_for(node: str, address: str, is_ready: bool, service: Service) -> Obj:
    """Builds the unnamed EndpointSlice for one host. `node` is empty for control-plane components."""
    # A pod uses the server on its own node, and others only while that node is not Ready.
    on_node = {"nodeName": node, "hints": {"forNodes": [{"name": node}]}} if node else {}
    labels = {SERVICE_NAME: service.metadata.name, MANAGED_BY: MANAGER}
    # `terminating` makes it a last resort: if only the kubelet is down, the server may still respond.
    conditions = {"ready": is_ready, "serving": True, "terminating": not is_ready}
    offered = [port for port in service.spec.ports if isinstance(port.targetPort, int)]
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {"namespace": service.metadata.namespace, "labels": labels},
        "addressType": "IPv6" if ":" in address else "IPv4",
        "endpoints": [{"addresses": [address], **on_node, "conditions": conditions}],
        "ports": [{"name": port.name, "port": port.targetPort, "protocol": port.protocol} for port in offered],
    }
