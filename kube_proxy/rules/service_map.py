"""One flat record per (service, port, protocol), joined with the endpoints of its slices.

The rules are made from these records, which do not depend on API types. `categorize_endpoints` selects the endpoints by
traffic policy, readiness and topology: KEP-2086 (internal traffic policy), KEP-1669 (terminating endpoints are a
fall-back), KEP-2433 and KEP-4444 (zone and node hints: honoured only if every ready endpoint carries one and some
match).
"""

import dataclasses
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from ipaddress import ip_address
from itertools import product
from zlib import crc32

from msgspec import Struct
from msgspec.structs import replace

from kube_proxy import views
from kubeclient.contracts.routes import ALL_SHARES, NAMESPACE
from kubeclient.views import LABEL_HEADLESS, BalancerPort, Hints
from kubeclient.views import ServicePort as Port

#: A Service with more external addresses has chains of its own, not an element for each address and endpoint.
MAX_ADDRESSES = 10
#: A Service with session affinity has a set of clients for each endpoint of each port. The kernel searches all sets for
#: each new one, so a Service that would have more gets its endpoints by a hash of the client's address.
MAX_CLIENT_SETS = 500
#: The most endpoints of one Service, over all ports. Beyond that, each node uses a different subset.
MAX_ENDPOINTS = 200_000


class Endpoint(Struct, frozen=True, order=True, gc=False):
    """A backend IP and port of a Service, with conditions and topology hints.

    A Struct rather than a dataclass: a Service can have 100,000, and Structs are created and compared five times
    faster.
    """

    ip: str
    port: int
    ready: bool = True
    serving: bool = True
    terminating: bool = False
    is_local: bool = False
    may_be_local: bool = False  # also true for endpoints without a nodeName
    zones: frozenset[str] = frozenset()  # zones this endpoint is reserved for; empty: no hint
    nodes: frozenset[str] = frozenset()  # nodes this endpoint is reserved for; empty: no hint


@dataclass(frozen=True, slots=True)
class ServicePort:
    namespace: str
    name: str
    port_name: str
    protocol: str  # lower case, as nftables spells it
    port: int
    cluster_ip: str
    external_ips: tuple[str, ...] = ()
    load_balancer_ips: tuple[str, ...] = ()
    source_ranges: tuple[str, ...] = ()
    node_port: int = 0
    affinity_seconds: int = 0  # 0: no session affinity sets
    by_client: bool = False  # a hash of the client's address chooses the endpoint
    external_local: bool = False
    internal_local: bool = False
    health_check_node_port: int = 0
    endpoints: tuple[Endpoint, ...] = ()
    created: str = ""  # the Service's creationTimestamp

    @property
    def key(self) -> str:
        """`namespace/name/protocol/port name`, unique in a cluster."""
        return f"{self.namespace}/{self.name}/{self.protocol}/{self.port_name}"

    @property
    def is_plain(self) -> bool:
        """Whether the port can use shared chains: no affinity sets, no Local traffic policy, and few external IPs."""
        addresses = len(self.external_ips) + len(self.load_balancer_ips)
        return not (self.affinity_seconds or self.internal_local or self.external_local) and addresses <= MAX_ADDRESSES

    @property
    def is_externally_accessible(self) -> bool:
        return bool(self.node_port or self.external_ips or self.load_balancer_ips)


def service_ports(
    service: views.Service, slices: Iterable[views.EndpointSlice], node_name: str, want_v6: bool = False
) -> list[ServicePort]:
    """All ports that this proxy serves, sorted by key; headless Services have none. `slices` are the Service's."""
    if not cluster_ip(service, want_v6):
        return []
    family = "IPv6" if want_v6 else "IPv4"
    usable = (one for one in slices if one.addressType == family and LABEL_HEADLESS not in one.metadata.labels)
    endpoints = endpoints_by_port(usable, node_name)
    flat = [flatten(service, one, endpoints.get((one.name, one.protocol), ()), want_v6) for one in service.spec.ports]
    total = sum(len(one.endpoints) for one in flat)
    if total > MAX_ENDPOINTS:
        most = max(1, MAX_ENDPOINTS // len(flat))
        flat = [dataclasses.replace(one, endpoints=_some(one.endpoints, most, node_name)) for one in flat]
    if service.spec.sessionAffinity == "ClientIP" and total > MAX_CLIENT_SETS:
        flat = [dataclasses.replace(one, affinity_seconds=0, by_client=True) for one in flat]
    return sorted(flat, key=lambda record: record.key)


def _some(endpoints: Iterable[Endpoint], count: int, node_name: str) -> tuple[Endpoint, ...]:
    """Returns `count` endpoints: ready and local ones first, then by a hash that differs between nodes."""

    def rank(one: Endpoint) -> tuple[bool, bool, int]:
        return not one.ready, not one.is_local, crc32(f"{node_name} {one.ip}".encode())

    return tuple(sorted(sorted(endpoints, key=rank)[:count]))


def cluster_ip(service: views.Service, want_v6: bool) -> str | None:
    """The Service's address in one family, None if this proxy does not handle it."""
    spec, labels = service.spec, service.metadata.labels
    if views.LABEL_OTHER_PROXY in labels or LABEL_HEADLESS in labels or spec.type == "ExternalName":
        return None
    found = (one for one in spec.clusterIPs or [spec.clusterIP] if one not in ("", "None"))
    return next((address for address in found if (":" in address) == want_v6), None)


def flatten(service: views.Service, port: Port, endpoints: tuple[Endpoint, ...], want_v6: bool) -> ServicePort:
    spec = service.spec
    affinity = ((spec.sessionAffinityConfig or {}).get("clientIP") or {}).get("timeoutSeconds", 10800)
    exposed = spec.type in ("NodePort", "LoadBalancer")
    ingress = service.status.loadBalancer.ingress if spec.type == "LoadBalancer" else []
    # A newly added port may be in use by a host process, until the controller has checked with the nodes.
    granted = next((one.ports for one in ingress if one.ports), None)
    if granted is not None and BalancerPort(port.port, port.protocol) not in granted:
        ingress = []
    balancers = [one.ip for one in ingress if one.ip and one.ipMode in (None, "VIP")]
    return ServicePort(
        namespace=service.metadata.namespace,
        name=service.metadata.name,
        port_name=port.name,
        protocol=port.protocol.lower(),
        port=port.port,
        cluster_ip=cluster_ip(service, want_v6) or "",
        external_ips=tuple(str(ip_address(ip)) for ip in spec.externalIPs if (":" in ip) == want_v6),
        load_balancer_ips=tuple(str(ip_address(ip)) for ip in balancers if (":" in ip) == want_v6),
        source_ranges=tuple(c.strip() for c in spec.loadBalancerSourceRanges if (":" in c) == want_v6),
        node_port=port.nodePort if exposed else 0,
        affinity_seconds=affinity if spec.sessionAffinity == "ClientIP" else 0,
        external_local=spec.externalTrafficPolicy == "Local" and (exposed or bool(spec.externalIPs)),
        internal_local=spec.internalTrafficPolicy == "Local",
        health_check_node_port=spec.healthCheckNodePort if spec.type == "LoadBalancer" else 0,
        endpoints=endpoints,
        created=service.metadata.creationTimestamp,
    )


def endpoints_by_port(slices: Iterable[views.EndpointSlice], node: str) -> dict[tuple[str, str], tuple[Endpoint, ...]]:
    """Returns the endpoints by (port name, protocol), sorted and deduplicated.

    A pod IP may be reused before the old pod is gone; the endpoint that is not terminating wins. Endpoints of Gateway
    slices with a weight annotation are repeated; the annotation is ignored in other namespaces.
    """
    found: dict[tuple[str, str], dict[tuple[str, int, int], Endpoint]] = {}
    for piece in slices:
        endpoints = [endpoint_of(one, node) for one in piece.endpoints or () if one.addresses]
        text = piece.metadata.annotations.shares
        shares = min(int(text), ALL_SHARES) if piece.metadata.namespace == NAMESPACE and text.isdecimal() else 1
        for port in piece.ports or ():
            if port.port:
                known = found.setdefault((port.name or "", port.protocol or "TCP"), {})
                for one, number in product(endpoints, range(shares)):
                    if not one.terminating or (one.ip, port.port, number) not in known:
                        known[one.ip, port.port, number] = replace(one, port=port.port)
    return {key: tuple(sorted(known.values())) for key, known in found.items()}


def endpoint_of(endpoint: views.SliceEndpoint, node_name: str) -> Endpoint:
    """Converts an EndpointSlice endpoint, leaving its port at 0."""
    conditions, hints = endpoint.conditions, endpoint.hints or Hints()
    return Endpoint(
        ip=str(ip_address(endpoint.addresses[0])),
        port=0,
        ready=conditions.ready is not False,
        serving=conditions.serving is not False,
        terminating=bool(conditions.terminating),
        is_local=endpoint.nodeName == node_name,
        may_be_local=endpoint.nodeName in (node_name, None),
        zones=frozenset(zone.name for zone in hints.forZones),
        nodes=frozenset(node.name for node in hints.forNodes),
    )


def categorize_endpoints(
    service: ServicePort, node_name: str, zone: str
) -> tuple[tuple[Endpoint, ...], tuple[Endpoint, ...]]:
    """Returns the endpoints for the Cluster and Local traffic policies; empty for a policy that is not in use."""
    cluster = local = near = tuple[Endpoint, ...]()
    is_outside = service.is_externally_accessible
    # Clients on this node need cluster-wide endpoints, too: externalTrafficPolicy Local does not apply to them.
    if is_outside or not service.internal_local:
        cluster = usable(service.endpoints)
        # Topology hints: prefer endpoints hinted for this node, then for its zone.
        if all(e.ready and e.nodes for e in cluster):
            near = tuple(e for e in cluster if node_name in e.nodes)
        if not near and zone and all(e.ready and e.zones for e in cluster):
            near = tuple(e for e in cluster if zone in e.zones)
    if service.internal_local or (service.external_local and is_outside):
        local = usable([e for e in service.endpoints if e.is_local])
    return near or cluster, local


def usable(endpoints: Sequence[Endpoint]) -> tuple[Endpoint, ...]:
    """Returns the ready endpoints, or else the terminating endpoints that are still serving, rather than rejecting all
    clients (KEP-1669).
    """
    ready = tuple(e for e in endpoints if e.ready)
    return ready or tuple(e for e in endpoints if e.serving and e.terminating)
