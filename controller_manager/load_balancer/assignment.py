"""Decides which addresses Services of type LoadBalancer get. Pure.

Without a pool these are the nodes' own addresses, as in k3s: the Service's ports then lead to the Service on each node.
A port that something else uses there is never taken. With a pool each Service has an address of its own, and one node
answers for it.
"""

import hashlib
from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field
from functools import partial

from kubeclient.agreements import host_ports
from kubeclient.agreements.host_ports import QUESTION, Port
from kubeclient.agreements.load_balancers import Pool

#: What all Services together may have on the nodes: each port is an annotation of every Node, and these are limited to
#: 256 kB (`host_ports.MAX_ANSWER`).
MAX_PORTS = 1500
#: A message names so many ports or addresses, and the number of the others.
MAX_NAMED = 10


@dataclass(frozen=True, slots=True)
class AddressRequest:
    """A Service of type LoadBalancer that is ours to serve."""

    key: str
    ports: tuple[Port, ...]
    present: frozenset[str] = frozenset()  # the addresses in its status
    home: str = ""  # the node that answers for its address of the pool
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
    """`complaint`: why it lacks addresses, or those of some nodes. `waits_for`: what usually comes by itself."""

    addresses: tuple[str, ...] = ()
    home: str = ""
    complaint: str = ""
    waits_for: str = ""


@dataclass(slots=True)
class Claims:
    """Which Service has a port: of one address, or of every node's address."""

    at: dict[tuple[str, Port], str] = field(default_factory=dict)
    on_nodes: dict[Port, str] = field(default_factory=dict)
    #: What load balancers have by their status, or get in this decision.
    given: dict[tuple[str, Port], str] = field(default_factory=dict)

    def outside(self, address: str, port: Port, key: str) -> str:
        """The other Service that has it by a node port or an external address; "" if none."""
        found = self.at.get((address, port)) or self.on_nodes.get(port, "")
        return "" if found == key else found


def bounded(wishes: Sequence[AddressRequest]) -> tuple[list[AddressRequest], dict[str, AddressAssignment]]:
    """The wishes that fit into the limits, and a verdict for each of the others. `wishes` is in order of precedence."""
    asked: set[Port] = set()
    fitting: list[AddressRequest] = []
    refused: dict[str, AddressAssignment] = {}
    for wish in wishes:
        if len(asked.union(wish.ports)) <= MAX_PORTS:
            asked.update(wish.ports)
            fitting.append(wish)
        else:
            text = f"it has {len(wish.ports)} ports; the nodes have {MAX_PORTS - len(asked)} left of {MAX_PORTS}"
            refused[wish.key] = AddressAssignment(complaint=f"{text} for load balancers")
    return fitting, refused


def on_nodes(wish: AddressRequest, hosts: Sequence[Host], claims: Claims) -> AddressAssignment:
    """Nodes' own addresses. Ask in order of precedence; `claims` has what other Services use, and grows."""
    able = [host for host in hosts if host.address and host.family in wish.families]
    able = [host for host in able if wish.local_nodes is None or host.name in wish.local_nodes]
    # If no node is ready, the old addresses are still the best that clients can try.
    able = [host for host in able if host.is_ready] or [host for host in able if host.address in wish.present]
    granted, refusals = [], []
    for host in able:
        taken = [(port, _holder(wish, host, port, claims)) for port in wish.ports]
        users = [(f"{number}/{protocol.upper()}", who) for (protocol, number), who in taken if who]
        refusals += [f"port {port} of node {host.name} is used by {who}" for port, who in users]
        if not users and all(host.notes.get(port, QUESTION) != QUESTION for port in wish.ports):
            granted.append(host.address)
    claims.given |= {(address, port): wish.key for address in granted for port in wish.ports}
    complaint = "; ".join(shortened(list(dict.fromkeys(refusals))))  # a node may have two addresses
    return AddressAssignment(tuple(sorted(granted)), complaint=complaint, waits_for="" if able else _lack(wish))


def shortened(parts: Sequence[str]) -> Sequence[str]:
    return [*parts[:MAX_NAMED], f"and {more} more"] if (more := len(parts) - MAX_NAMED) > 0 else parts


def _lack(wish: AddressRequest) -> str:
    is_local = wish.local_nodes is not None
    return "a node with a ready endpoint (externalTrafficPolicy is Local)" if is_local else "a node that is ready"


def _holder(wish: AddressRequest, host: Host, port: Port, claims: Claims) -> str:
    """A load balancer that has the address keeps it, whatever others ask for later."""
    other = claims.given.get((host.address, port), "")
    if not other and host.address not in wish.present:
        other = claims.outside(host.address, port, wish.key)
    return f"Service {other}" if other not in ("", wish.key) else host_ports.holder(host.notes.get(port, ""))


def from_pool(
    asked: Sequence[AddressRequest], hosts: Sequence[Host], pool: Pool, used: dict[str, str], named: dict[str, set[str]]
) -> dict[str, AddressAssignment]:
    """An address of the pool for each Service and each of its families. `used`: addresses that are never free, and who
    has them. `named`: addresses that Services have in `externalIPs`, and the keys of these. A load balancer that has
    one keeps it.
    """
    owners = {address: f"Service {wish.key}" for wish in reversed(asked) for address in wish.present} | used
    verdicts: dict[str, AddressAssignment] = {}
    # All Services share one pass through the pool: an address that one has passed over stays in use.
    rest = {family: pool.of_family(family) for family in pool.sizes}
    naming = {key for address, keys in named.items() if address for key in keys}
    nodes = {host.name: host.is_ready for host in hosts}
    ready = [name for name, is_ready in nodes.items() if is_ready]
    for wish in asked:
        owner_of = partial(_owner, wish=wish, owners=owners, named=named)
        families = [family for family in wish.families if family in pool.sizes]
        # But one in `externalIPs` is free for the Service that names it.
        untried = pool.of_family if wish.key in naming else rest.__getitem__
        chosen = [_choose(wish, family, pool, owner_of, untried(family)) for family in families]
        addresses = tuple(address for address, _ in chosen if address)
        complaint = next((text for _, text in chosen if text), "")
        if not families:
            complaint = f"the cluster's pool has no {' or '.join(wish.families)} addresses"
        elif not complaint and wish.requested and pool.find(wish.requested) not in addresses:
            complaint = f"spec.loadBalancerIP: {wish.requested} has another family than the Service or the pool"
        owners |= dict.fromkeys(addresses, f"Service {wish.key}")
        home = _home(wish, addresses[0], nodes, ready) if addresses else ""
        verdicts[wish.key] = AddressAssignment(addresses, home, complaint, "" if home or complaint else _lack(wish))
    return verdicts


def _owner(address: str, wish: AddressRequest, owners: Mapping[str, str], named: Mapping[str, Set[str]]) -> str:
    """Who keeps this load balancer from having the address; "" if nobody does."""
    others = named.get(address, set()) - {wish.key} if address not in wish.present else set()
    owner = owners.get(address) or (f"Service {min(others)}" if others else "")
    return "" if owner == f"Service {wish.key}" else owner


def _choose(
    wish: AddressRequest, family: str, pool: Pool, owner_of: Callable[[str], str], untried: Iterator[str]
) -> tuple[str, str]:
    """(address, "") or ("", why there is none)"""
    if wish.requested and (":" in wish.requested) == (family == "IPv6"):
        if not (requested := pool.find(wish.requested)):
            return "", f"spec.loadBalancerIP: {wish.requested} is not in the cluster's pool"
        owner = owner_of(requested)
        return ("", f"spec.loadBalancerIP: {wish.requested} belongs to {owner}") if owner else (requested, "")
    free = [one for one in wish.present if (":" in one) == (family == "IPv6") and pool.find(one) and not owner_of(one)]
    found = min(free) if free else next((address for address in untried if not owner_of(address)), "")
    return found, "" if found else f"all {pool.sizes[family]} addresses of the cluster's pool are in use"


def _home(wish: AddressRequest, address: str, nodes: Mapping[str, bool], ready: Sequence[str]) -> str:
    """The node that answers for the address: the present one if it still can, otherwise one chosen by a hash, so that
    the nodes share the work. `nodes` says of each whether it is among the `ready` ones.

    If no node is ready, the present one may still answer.
    """
    if wish.local_nodes is not None:
        nodes = {name: nodes[name] for name in wish.local_nodes if name in nodes}
        ready = sorted(name for name, is_ready in nodes.items() if is_ready)
    if wish.home in nodes and (nodes[wish.home] or not ready):
        return wish.home
    return ready[int.from_bytes(hashlib.sha256(address.encode()).digest()) % len(ready)] if ready else ""


def questions(wishes: Sequence[AddressRequest], host: Host, claims: Claims) -> dict[Port, str | None]:
    """Changes of the Node's annotations: new questions, and None for annotations that nobody needs any more.

    Ports that other Services have are not asked for: otherwise a load balancer with an address could add them to its
    own, and take them.
    """
    wanted = {
        port
        for wish in wishes
        for port in wish.ports
        if (host.address, port) in claims.given or not claims.outside(host.address, port, wish.key)
    }
    return {port: QUESTION if port in wanted else None for port in sorted(wanted ^ host.notes.keys())}
