"""The pods behind a Service, with their ports and state."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

from controller_manager.views import Endpoint, EndpointPort, Node, ObjectReference, Pod, Service, ServicePort
from kubeclient.views import EndpointConditions, EndpointHints, TopologyHintTarget

ZONE_LABEL = "topology.kubernetes.io/zone"
Ports = tuple[EndpointPort, ...]


@dataclass(frozen=True, slots=True)
class BackendPod:
    """A pod behind a Service, with its address in one IP family and its resolved ports."""

    pod: Pod
    address: str
    family: str
    ports: Ports


def ip_families(service: Service) -> list[str]:
    if service.spec.ipFamilies:
        return service.spec.ipFamilies
    return ["IPv6" if ":" in service.spec.clusterIP else "IPv4"]


def iter_backends(service: Service, pods: Iterable[Pod]) -> Iterator[BackendPod]:
    """Yields a Service's backends, one per pod and IP family. Skips terminal pods and pods without an IP."""
    for pod in pods:
        if pod.is_terminal:
            continue
        resolved = [(port, find_port(port, pod)) for port in service.spec.ports]
        ports = tuple(EndpointPort(p.name, n, p.protocol, p.appProtocol) for p, n in resolved if n is not None)
        addresses = [ip.ip for ip in pod.status.podIPs] or [pod.status.podIP]
        for family in ip_families(service):
            address = next((a for a in addresses if a and (":" in a) == (family == "IPv6")), None)
            if address is not None:
                yield BackendPod(pod, address, family, ports)


def find_port(port: ServicePort, pod: Pod) -> int | None:
    """Resolves a targetPort for a pod, or returns None. Names are looked up in containers and sidecars."""
    target_port = port.targetPort
    if target_port is None or target_port in (0, ""):
        return port.port
    if isinstance(target_port, int):
        return target_port
    sidecars = [c for c in pod.spec.initContainers if c.restartPolicy == "Always"]
    for container in [*pod.spec.containers, *sidecars]:
        for container_port in container.ports:
            if container_port.name == target_port and container_port.protocol == port.protocol:
                return container_port.containerPort
    return None


def is_terminating(pod: Pod, node: Node | None) -> bool:
    """Returns whether a pod should get new connections only if its Service has no other endpoint."""
    return pod.metadata.deletionTimestamp is not None or (node is not None and node.is_withdrawn)


def last_resorts(backends: Iterable[BackendPod], find_node: Callable[[str], Node | None]) -> set[str]:
    """Returns the names of the pods that stay ready although their node has withdrawn, since no other can serve.

    Unlike kube-proxy, DNS and the apiserver's calls of webhooks use only ready endpoints. A node could never report
    Ready again if that write needed a webhook on the node itself.
    """
    names = set()
    for pod in (backend.pod for backend in backends):
        if pod.is_ready and pod.metadata.deletionTimestamp is None and (node := find_node(pod.spec.nodeName)):
            if not node.is_withdrawn:
                return set()
            names.add(pod.metadata.name)
    return names


def pod_to_endpoint(service: Service, backend: BackendPod, node: Node | None, is_last_resort: bool) -> Endpoint:
    """Builds the pod's entry in an EndpointSlice."""
    pod = backend.pod
    serving = pod.is_ready
    terminating = is_terminating(pod, node)
    ready = service.spec.publishNotReadyAddresses or is_last_resort or (serving and not terminating)
    zone = node.metadata.labels.get(ZONE_LABEL) if node is not None else None
    distribution = service.spec.trafficDistribution
    # KEP-4444 and KEP-3015: hints that direct clients in the same zone, or on the same node, to the endpoint.
    zones = (
        [TopologyHintTarget(zone)]
        if zone and distribution in ("PreferClose", "PreferSameZone", "PreferSameNode")
        else []
    )
    nodes = [TopologyHintTarget(pod.spec.nodeName)] if pod.spec.nodeName and distribution == "PreferSameNode" else []
    return Endpoint(
        addresses=[backend.address],
        conditions=EndpointConditions(ready, serving, terminating),
        hostname=endpoint_hostname(service, pod) or None,
        nodeName=pod.spec.nodeName or None,
        targetRef=ObjectReference("Pod", pod.metadata.namespace, pod.metadata.name, pod.metadata.uid),
        zone=zone,
        hints=EndpointHints(zones, nodes) if ready and (zones or nodes) else None,
    )


def endpoint_hostname(service: Service, pod: Pod) -> str:
    """Returns the pod's hostname if its subdomain is this Service, which gives it a DNS name; otherwise ""."""
    return pod.spec.hostname if pod.spec.hostname and pod.spec.subdomain == service.metadata.name else ""
