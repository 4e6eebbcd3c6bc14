"""Computes the LoadBalancer Services from which Gateways get their addresses. No I/O.

If Services get dedicated IPs, from an IP pool or another load balancer, each Gateway has one Service per address, with
its own host ports. Otherwise all Gateways and Ingresses share the node IPs: the Ingress controller manages a Service
for ports 80 and 443, and every other port has its own Service.

UDP bypasses the proxies: the EndpointSlices of a UDP port list the backend endpoints directly.
"""

import hashlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from math import gcd

import msgspec

from apimachinery import Obj
from contracts import routes
from contracts.routes import GATEWAY_SOURCE, HTTP_PORT, HTTPS_PORT, NAMESPACE, OTHER_PORTS, SERVICE, WeightedBackend
from controller_manager.addons.gateway.references import ConditionFailure
from controller_manager.addons.gateway.route_attachment import GatewayState
from controller_manager.addons.ingress.controller import load_balancer_addresses, proxy_service_spec
from controller_manager.addons.load_balancer.controller import load_balancer_failure_message
from controller_manager.endpointslice.slices import MANAGED_BY, SERVICE_NAME
from controller_manager.views import Endpoint, EndpointSlice, Service
from kubeclient.views import Meta

MANAGER, APP_MANAGED_BY_LABEL = "gateway.skiff", "app.kubernetes.io/managed-by"
#: Upstream's label for resources generated for a Gateway.
GATEWAY_NAME_LABEL = "gateway.networking.k8s.io/gateway-name"
#: An unroutable address for a backend without endpoints, whose share of packets must not go to other backends.
_BLACKHOLE_SLICE = EndpointSlice(Meta(name="nowhere"), endpoints=[Endpoint(["240.0.0.1"])])
DEFAULT_HOST_PORTS = {80: HTTP_PORT, 443: HTTPS_PORT}


@dataclass(slots=True)
class GatewayService:
    """A LoadBalancer Service that exposes Gateway listeners.

    `ports` maps each TCP port to the proxies' host port, 0 if none is free. `udp` maps each UDP port to its backends.
    """

    name: str
    address: str = ""
    ports: dict[int, int] = field(default_factory=dict)
    udp: dict[int, list[WeightedBackend]] = field(default_factory=dict)
    labels: dict[str, str] = field(default_factory=dict)
    annotations: dict[str, str] = field(default_factory=dict)

    def to_manifest(self) -> Obj:
        ports = [
            {"name": f"tcp-{port}", "port": port, "targetPort": host_port}
            for port, host_port in self.ports.items()
            if host_port
        ]
        # A named port has no endpoints but those of `udp_slices`.
        ports += [{"name": f"udp-{port}", "port": port, "targetPort": "udp", "protocol": "UDP"} for port in self.udp]
        spec = {**proxy_service_spec(ports, "Cluster" if self.udp else "Local"), "loadBalancerIP": self.address or None}
        labels = {**self.labels, APP_MANAGED_BY_LABEL: MANAGER}
        metadata = {"name": self.name, "namespace": NAMESPACE, "labels": labels, "annotations": self.annotations}
        return {"metadata": metadata, "spec": spec}


def gateway_resource_name(gateway: str) -> str:
    """Returns the name, `gateway-<hash>`, of the Service and the Secret generated for a Gateway.

    It cannot collide with the Secrets generated for Ingresses, whose names contain a dot.
    """
    return f"gateway-{hashlib.sha256(gateway.encode()).hexdigest()[:16]}"


def desired_services(
    states: Iterable[GatewayState], existing: Mapping[str, Service], is_shared: bool
) -> dict[str, list[GatewayService]]:
    """Returns each Gateway's desired LoadBalancer Services, keeping the host ports of the `existing` Services."""
    allocated = {
        (name, port.port): port.targetPort
        for name, service in existing.items()
        for port in service.spec.ports
        if isinstance(port.targetPort, int) and port.targetPort in OTHER_PORTS
    }
    free_ports = iter(sorted(set(OTHER_PORTS) - set(allocated.values())))
    shared: dict[str, GatewayService] = {}
    by_gateway = {}
    for state in states:
        meta = state.gateway.metadata
        spec = state.gateway.spec
        base_name = gateway_resource_name(meta.key)
        gateway_services = []
        udp = {
            listener.spec.port: [
                weighted for _, rule in listener.rules_by_host.get("", ())[:1] for weighted in rule.shares
            ]
            for listener in state.usable_listeners
            if listener.spec.protocol == "UDP"
        }
        tcp = sorted({listener.spec.port for listener in state.usable_listeners if listener.spec.protocol != "UDP"})
        if state.acme_hosts and 80 not in tcp:
            tcp.append(80)  # for HTTP-01 challenges
        if is_shared:
            for port in tcp:
                name = SERVICE if port in DEFAULT_HOST_PORTS else f"gateway-port-{port}"
                gateway_services.append(shared.setdefault(name, GatewayService(name)))
                if port not in gateway_services[-1].ports:
                    gateway_services[-1].ports[port] = (
                        DEFAULT_HOST_PORTS.get(port) or allocated.get((name, port)) or next(free_ports, 0)
                    )
            for port, backends in udp.items():
                name = f"gateway-udp-port-{port}"
                gateway_services.append(shared.setdefault(name, GatewayService(name, udp={port: backends})))
        elif udp or tcp:
            ports = {port: allocated.get((base_name, port)) or next(free_ports, 0) for port in tcp}
            labels = {**spec.infrastructure.get("labels", {}), GATEWAY_NAME_LABEL: meta.name[:63].rstrip("-.")}
            service_annotations = {**spec.infrastructure.get("annotations", {}), GATEWAY_SOURCE: meta.key}
            for index, address in enumerate([entry["value"] for entry in spec.addresses if entry.get("value")] or [""]):
                name = f"{base_name}-{index}" if index else base_name
                gateway_services.append(GatewayService(name, address, ports, udp, labels, service_annotations))
        by_gateway[meta.key] = gateway_services
    return by_gateway


def assigned_addresses(
    state: GatewayState, gateway_services: Sequence[GatewayService], existing: Mapping[str, Service]
) -> tuple[list[str], ConditionFailure | None]:
    """Returns the Gateway's addresses, and a (reason, message) if any are missing."""
    services = [existing[desired.name] for desired in gateway_services if desired.name in existing]
    service_addresses = [load_balancer_addresses(service) for service in services]
    requested = [entry["value"] for entry in state.gateway.spec.addresses if entry.get("value")]
    if all(desired.address for desired in gateway_services):
        addresses = [address for ips in service_addresses for address in ips]
    else:  # all of them lead to the same nodes
        addresses = [
            address for address in (service_addresses or [{}])[0] if all(address in ips for ips in service_addresses)
        ]
        addresses = [address for address in addresses if not requested or address in requested]
    if any(0 in desired.ports.values() for desired in gateway_services):
        return addresses, ("NoResources", f"all {len(OTHER_PORTS)} host ports for Gateways are in use")
    message = next(
        filter(None, map(load_balancer_failure_message, services)), "the load balancer has not assigned an address yet"
    )
    if missing := [address for address in requested if address not in addresses]:
        return addresses, ("AddressNotUsable", f"{missing[0]} cannot be used: {message}")
    return addresses, None if addresses else ("AddressNotAssigned", message)


def udp_slices(service: GatewayService, get_slices: Callable[[str], Iterable[EndpointSlice]]) -> Iterator[Obj]:
    """Yields the EndpointSlices that send a Gateway's UDP ports directly to their weighted backends.

    `get_slices` returns a backend Service's slices by its key.
    """
    for port, backends in service.udp.items():
        slices_by_backend = [
            [
                (backend_slice, slice_port.port)
                for backend_slice in get_slices(f"{weighted.backend.namespace}/{weighted.backend.service}")
                for slice_port in backend_slice.ports or ()
                if (slice_port.name, slice_port.protocol) == (weighted.backend.port, "UDP")
            ]
            for weighted in backends
        ]
        ready_counts = [
            sum(endpoint.conditions.ready is not False for s, _ in backend_slices for endpoint in s.endpoints or ())
            for backend_slices in slices_by_backend
        ]
        unit = sum(weighted.weight for weighted in backends) / routes.MAX_WEIGHT
        weights = [
            max(1, round(weighted.weight / unit / (count or 1)))
            for weighted, count in zip(backends, ready_counts, strict=True)
        ]
        for index, backend_slices in enumerate(slices_by_backend):
            for backend_slice, target_port in (
                backend_slices if ready_counts[index] or not any(ready_counts) else [(_BLACKHOLE_SLICE, 9)]
            ):
                name = f"{service.name}-{port}-{index}-{backend_slice.metadata.name}"[:253]
                labels = {SERVICE_NAME: service.name, MANAGED_BY: MANAGER}
                slice_annotations = {routes.WEIGHT_ANNOTATION: str(weights[index] // gcd(*weights))}
                yield {
                    "metadata": {
                        "name": name,
                        "namespace": NAMESPACE,
                        "labels": labels,
                        "annotations": slice_annotations,
                    },
                    "addressType": backend_slice.addressType,
                    "endpoints": msgspec.to_builtins(backend_slice.endpoints or []),
                    "ports": [{"name": f"udp-{port}", "port": target_port, "protocol": "UDP"}],
                }
