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
from controller_manager.endpointslice.slices import MANAGED_BY, SERVICE_NAME
from controller_manager.gateway.references import Problem
from controller_manager.gateway.route_attachment import GatewayState
from controller_manager.ingress.controller import addresses_of, proxy_service_spec
from controller_manager.ingress.published import GATEWAY_SOURCE
from controller_manager.load_balancer.controller import failure_message
from controller_manager.views import Endpoint, EndpointSlice, Service
from kubeclient.contracts import routes
from kubeclient.contracts.routes import HTTP_PORT, HTTPS_PORT, NAMESPACE, OTHER_PORTS, SERVICE, WeightedBackend
from kubeclient.views import Meta

MANAGER, OURS = "gateway.skiff", "app.kubernetes.io/managed-by"
#: Upstream's label for resources generated for a Gateway.
GATEWAY_NAME = "gateway.networking.k8s.io/gateway-name"
#: An unroutable address for a backend without endpoints, whose share of packets must not go to other backends.
_NOWHERE = EndpointSlice(Meta(name="nowhere"), endpoints=[Endpoint(["240.0.0.1"])])
COMMON = {80: HTTP_PORT, 443: HTTPS_PORT}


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

    def body(self) -> Obj:
        ports = [{"name": f"tcp-{port}", "port": port, "targetPort": at} for port, at in self.ports.items() if at]
        # A named port has no endpoints but those of `udp_slices`.
        ports += [{"name": f"udp-{port}", "port": port, "targetPort": "udp", "protocol": "UDP"} for port in self.udp]
        spec = {**proxy_service_spec(ports, "Cluster" if self.udp else "Local"), "loadBalancerIP": self.address or None}
        labels = {**self.labels, OURS: MANAGER}
        metadata = {"name": self.name, "namespace": NAMESPACE, "labels": labels, "annotations": self.annotations}
        return {"metadata": metadata, "spec": spec}


def name_of(gateway: str) -> str:
    """The name of the Service and the Secret for a Gateway. Names of Ingresses' Secrets have a dot."""
    return f"gateway-{hashlib.sha256(gateway.encode()).hexdigest()[:16]}"


def fronts(
    states: Iterable[GatewayState], present: Mapping[str, Service], is_shared: bool
) -> dict[str, list[GatewayService]]:
    """Returns each Gateway's desired LoadBalancer Services, keeping the host ports of the `existing` Services."""
    kept = {
        (name, port.port): port.targetPort
        for name, service in present.items()
        for port in service.spec.ports
        if isinstance(port.targetPort, int) and port.targetPort in OTHER_PORTS
    }
    free = iter(sorted(set(OTHER_PORTS) - set(kept.values())))
    shared: dict[str, GatewayService] = {}
    found = {}
    for state in states:
        meta, spec = state.gateway.metadata, state.gateway.spec
        base, mine = name_of(meta.key), []
        udp = {
            one.spec.port: [share for _, rule in one.sites.get("", ())[:1] for share in rule.shares]
            for one in state.served
            if one.spec.protocol == "UDP"
        }
        tcp = sorted({one.spec.port for one in state.served if one.spec.protocol != "UDP"})
        if is_shared:
            for port in tcp:
                name = SERVICE if port in COMMON else f"gateway-port-{port}"
                mine.append(shared.setdefault(name, GatewayService(name)))
                if port not in mine[-1].ports:
                    mine[-1].ports[port] = COMMON.get(port) or kept.get((name, port)) or next(free, 0)
            for port, shares in udp.items():
                name = f"gateway-udp-port-{port}"
                mine.append(shared.setdefault(name, GatewayService(name, udp={port: shares})))
        elif udp or tcp:
            ports = {port: kept.get((base, port)) or next(free, 0) for port in tcp}
            labels = {**spec.infrastructure.get("labels", {}), GATEWAY_NAME: meta.name[:63].rstrip("-.")}
            notes = {**spec.infrastructure.get("annotations", {}), GATEWAY_SOURCE: meta.key}
            for number, address in enumerate([one["value"] for one in spec.addresses if one.get("value")] or [""]):
                name = f"{base}-{number}" if number else base
                mine.append(GatewayService(name, address, ports, udp, labels, notes))
        found[meta.key] = mine
    return found


def assigned(
    state: GatewayState, mine: Sequence[GatewayService], present: Mapping[str, Service]
) -> tuple[list[str], Problem | None]:
    """Returns the Gateway's addresses, and a (reason, message) if any are missing."""
    services = [present[one.name] for one in mine if one.name in present]
    found = [addresses_of(service) for service in services]
    requested = [one["value"] for one in state.gateway.spec.addresses if one.get("value")]
    if all(one.address for one in mine):
        addresses = [address for one in found for address in one]
    else:  # all of them lead to the same nodes
        addresses = [address for address in (found or [{}])[0] if all(address in one for one in found)]
        addresses = [address for address in addresses if not requested or address in requested]
    if any(0 in one.ports.values() for one in mine):
        return addresses, ("NoResources", f"all {len(OTHER_PORTS)} host ports for Gateways are in use")
    text = next(filter(None, map(failure_message, services)), "the load balancer has not assigned an address yet")
    if lacking := [address for address in requested if address not in addresses]:
        return addresses, ("AddressNotUsable", f"{lacking[0]} cannot be used: {text}")
    return addresses, None if addresses else ("AddressNotAssigned", text)


def udp_slices(front: GatewayService, behind: Callable[[str], Iterable[EndpointSlice]]) -> Iterator[Obj]:
    """Yields the EndpointSlices that send a Gateway's UDP ports directly to their weighted backends.

    `get_slices` returns a backend Service's slices by its key.
    """
    for port, shares in front.udp.items():
        known = [
            [
                (piece, its.port)
                for piece in behind(f"{share.backend.namespace}/{share.backend.service}")
                for its in piece.ports or ()
                if (its.name, its.protocol) == (share.backend.port, "UDP")
            ]
            for share in shares
        ]
        ready = [
            sum(pod.conditions.ready is not False for one, _ in mine for pod in one.endpoints or ()) for mine in known
        ]
        unit = sum(share.weight for share in shares) / routes.ALL_SHARES
        parts = [max(1, round(share.weight / unit / (count or 1))) for share, count in zip(shares, ready, strict=True)]
        for place, mine in enumerate(known):
            for piece, number in mine if ready[place] or not any(ready) else [(_NOWHERE, 9)]:
                name = f"{front.name}-{port}-{place}-{piece.metadata.name}"[:253]
                labels = {SERVICE_NAME: front.name, MANAGED_BY: MANAGER}
                notes = {routes.SHARES: str(parts[place] // gcd(*parts))}
                yield {
                    "metadata": {"name": name, "namespace": NAMESPACE, "labels": labels, "annotations": notes},
                    "addressType": piece.addressType,
                    "endpoints": msgspec.to_builtins(piece.endpoints or []),
                    "ports": [{"name": f"udp-{port}", "port": number, "protocol": "UDP"}],
                }
