"""Decides which addresses Services of type LoadBalancer get. Pure.

Without a pool these are the nodes' own addresses, as in k3s: the Service's ports then lead to the Service on each node.
A port that something else uses there is never taken. With a pool each Service has an address of its own, and one node
announces it.
"""

import hashlib
from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field
from functools import partial

from kubeclient.contracts import host_ports
from kubeclient.contracts.host_ports import CHECK_REQUEST, Port
from kubeclient.contracts.load_balancers import LoadBalancerIPPool

#: The limit on host ports of all Services together: each port is an annotation on every Node, and annotations are
#: limited to 256 kB (`host_ports.MAX_RESPONSE_LENGTH`).
MAX_PORTS = 1500
#: The most ports or addresses that a message lists; the rest are counted.
MAX_NAMED = 10


@dataclass(frozen=True, slots=True)
class AddressRequest:
    """The ports, IP families and current addresses of a LoadBalancer Service that this controller manages."""

    key: str
    ports: tuple[Port, ...]
    present: frozenset[str] = frozenset()  # the addresses in its status
    home: str = ""  # the node that announces its pool address
    requested: str = ""  # spec.loadBalancerIP
    families: tuple[str, ...] = ("IPv4",)
    local_nodes: frozenset[str] | None = None  # nodes with ready endpoints, if only these may serve it


@dataclass(frozen=True, slots=True)
class Host:
    """A node with one of its addresses."""

    name: str
    address: str
    is_ready: bool = True
    notes: Mapping[Port, str] = field(default_factory=dict)

    @property
    def family(self) -> str:
        return "IPv6" if ":" in self.address else "IPv4"


@dataclass(frozen=True, slots=True)
class AddressAssignment:
    """The addresses assigned to a LoadBalancer Service.

    `error` is why some or all are missing. `waits_for` names a precondition that usually resolves itself.
    """

    addresses: tuple[str, ...] = ()
    home: str = ""
    complaint: str = ""
    waits_for: str = ""


@dataclass(slots=True)
class PortOwners:
    """The Service that owns each port, on one address or on all nodes."""

    at: dict[tuple[str, Port], str] = field(default_factory=dict)
    on_nodes: dict[Port, str] = field(default_factory=dict)
    #: Ports that load balancers hold according to their status, or are assigned in this sync.
    given: dict[tuple[str, Port], str] = field(default_factory=dict)

    def outside(self, address: str, port: Port, key: str) -> str:
        """Returns the key of another Service that uses the port as a nodePort or on an external IP, or ""."""
        found = self.at.get((address, port)) or self.on_nodes.get(port, "")
        return "" if found == key else found


def bounded(requests: Sequence[AddressRequest]) -> tuple[list[AddressRequest], dict[str, AddressAssignment]]:
    """Returns the requests that fit within MAX_PORTS, and a rejection for each other. Pass them in order of
    precedence.
    """
    ports: set[Port] = set()
    fitting: list[AddressRequest] = []
    rejected: dict[str, AddressAssignment] = {}
    for request in requests:
        if len(ports.union(request.ports)) <= MAX_PORTS:
            ports.update(request.ports)
            fitting.append(request)
        else:
            text = f"it has {len(request.ports)} ports; the nodes have {MAX_PORTS - len(ports)} left of {MAX_PORTS}"
            rejected[request.key] = AddressAssignment(complaint=f"{text} for load balancers")
    return fitting, rejected


def on_nodes(wish: AddressRequest, hosts: Sequence[Host], claims: PortOwners) -> AddressAssignment:
    """Assigns node IPs to a Service and records its ports in `port_owners`. Call it in order of precedence."""
    eligible = [host for host in hosts if host.address and host.family in wish.families]
    eligible = [host for host in eligible if wish.local_nodes is None or host.name in wish.local_nodes]
    # If no node is ready, the old addresses are still the best that clients can try.
    eligible = [host for host in eligible if host.is_ready] or [
        host for host in eligible if host.address in wish.present
    ]
    granted, conflicts = [], []
    for host in eligible:
        taken = [(port, _holder(wish, host, port, claims)) for port in wish.ports]
        users = [(f"{number}/{protocol.upper()}", who) for (protocol, number), who in taken if who]
        conflicts += [f"port {port} of node {host.name} is used by {who}" for port, who in users]
        if not users and all(host.notes.get(port, CHECK_REQUEST) != CHECK_REQUEST for port in wish.ports):
            granted.append(host.address)
    claims.given |= {(address, port): wish.key for address in granted for port in wish.ports}
    error = "; ".join(shortened(list(dict.fromkeys(conflicts))))  # a node may have two addresses
    return AddressAssignment(
        tuple(sorted(granted)), complaint=error, waits_for="" if eligible else _waiting_reason(wish)
    )


def shortened(parts: Sequence[str]) -> Sequence[str]:
    return [*parts[:MAX_NAMED], f"and {more} more"] if (more := len(parts) - MAX_NAMED) > 0 else parts


def _waiting_reason(wish: AddressRequest) -> str:
    is_local = wish.local_nodes is not None
    return "a node with a ready endpoint (externalTrafficPolicy is Local)" if is_local else "a node that is ready"


def _holder(wish: AddressRequest, host: Host, port: Port, claims: PortOwners) -> str:
    """Returns what else uses a port of the host, or "". A load balancer that already has the address keeps it."""
    other = claims.given.get((host.address, port), "")
    if not other and host.address not in wish.present:
        other = claims.outside(host.address, port, wish.key)
    return f"Service {other}" if other not in ("", wish.key) else host_ports.holder(host.notes.get(port, ""))


def from_pool(
    requests: Sequence[AddressRequest],
    hosts: Sequence[Host],
    pool: LoadBalancerIPPool,
    used: dict[str, str],
    named: dict[str, set[str]],
) -> dict[str, AddressAssignment]:
    """Assigns each Service one pool address per IP family.

    `reserved` maps reserved addresses to their owners. `external_ips` maps `externalIPs` to the keys of their Services;
    a load balancer that already has such an address keeps it.
    """
    owners = {address: f"Service {request.key}" for request in reversed(requests) for address in request.present} | used
    assignments: dict[str, AddressAssignment] = {}
    # All Services share one iterator over the pool: an address that was skipped once is still in use.
    rest = {family: pool.of_family(family) for family in pool.sizes}
    naming = {key for address, keys in named.items() if address for key in keys}
    nodes = {host.name: host.is_ready for host in hosts}
    ready = [name for name, is_ready in nodes.items() if is_ready]
    for request in requests:
        owner_of = partial(_owner, wish=request, owners=owners, named=named)
        families = [family for family in request.families if family in pool.sizes]
        # Exception: an address in `externalIPs` is free for the Service that lists it.
        untried = pool.of_family if request.key in naming else rest.__getitem__
        chosen = [_choose(request, family, pool, owner_of, untried(family)) for family in families]
        addresses = tuple(address for address, _ in chosen if address)
        error = next((text for _, text in chosen if text), "")
        if not families:
            error = f"the cluster's pool has no {' or '.join(request.families)} addresses"
        elif not error and request.requested and pool.find(request.requested) not in addresses:
            error = f"spec.loadBalancerIP: {request.requested} has another family than the Service or the pool"
        owners |= dict.fromkeys(addresses, f"Service {request.key}")
        home = _announcing_node(request, addresses[0], nodes, ready) if addresses else ""
        assignments[request.key] = AddressAssignment(
            addresses, home, error, "" if home or error else _waiting_reason(request)
        )
    return assignments


def _owner(address: str, wish: AddressRequest, owners: Mapping[str, str], named: Mapping[str, Set[str]]) -> str:
    """Returns the node or other Service that holds the address, or ""."""
    others = named.get(address, set()) - {wish.key} if address not in wish.present else set()
    owner = owners.get(address) or (f"Service {min(others)}" if others else "")
    return "" if owner == f"Service {wish.key}" else owner


def _choose(
    wish: AddressRequest, family: str, pool: LoadBalancerIPPool, owner_of: Callable[[str], str], untried: Iterator[str]
) -> tuple[str, str]:
    """Returns (address, ""), or ("", error message) if no address can be assigned."""
    if wish.requested and (":" in wish.requested) == (family == "IPv6"):
        if not (requested := pool.find(wish.requested)):
            return "", f"spec.loadBalancerIP: {wish.requested} is not in the cluster's pool"
        owner = owner_of(requested)
        return ("", f"spec.loadBalancerIP: {wish.requested} belongs to {owner}") if owner else (requested, "")
    free = [one for one in wish.present if (":" in one) == (family == "IPv6") and pool.find(one) and not owner_of(one)]
    found = min(free) if free else next((address for address in untried if not owner_of(address)), "")
    return found, "" if found else f"all {pool.sizes[family]} addresses of the cluster's pool are in use"


def _announcing_node(wish: AddressRequest, address: str, nodes: Mapping[str, bool], ready: Sequence[str]) -> str:
    """Returns the node that announces the address: the current node if eligible, else one chosen by hash to spread
    load.

    `nodes` maps names to readiness. If no node is ready, the current node stays, since it may still work.
    """
    if wish.local_nodes is not None:
        nodes = {name: nodes[name] for name in wish.local_nodes if name in nodes}
        ready = sorted(name for name, is_ready in nodes.items() if is_ready)
    if wish.home in nodes and (nodes[wish.home] or not ready):
        return wish.home
    return ready[int.from_bytes(hashlib.sha256(address.encode()).digest()) % len(ready)] if ready else ""


def port_annotation_changes(
    requests: Sequence[AddressRequest], host: Host, claims: PortOwners
) -> dict[Port, str | None]:
    """Returns changes to a Node's host-port annotations: new port requests, and None for obsolete annotations.

    Ports of other Services are not requested, or a load balancer with an address could add and so take them.
    """
    wanted = {
        port
        for request in requests
        for port in request.ports
        if (host.address, port) in claims.given or not claims.outside(host.address, port, request.key)
    }
    return {port: CHECK_REQUEST if port in wanted else None for port in sorted(wanted ^ host.notes.keys())}
