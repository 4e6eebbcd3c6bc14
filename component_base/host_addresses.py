"""Says what each IP address of this host means: whose it is, who can reach it, and whether it will last.

`classify` is a pure function of the kernel's state, and `read` applies it to the calling thread's network namespace.
Code that chooses or judges an address of the host uses this model. See docs/decisions/0074-host-addresses.md.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network

from component_base import links
from component_base.links import Address, DefaultRoute, Link, SubnetRoute

#: The marks of a load balancer's address: a label for IPv4, and a protocol for IPv6, which has no labels.
SERVICE_LABEL, SERVICE_PROTOCOL = "lo:skiff", 157
#: Linux before 5.18 ignores the protocol, so an IPv6 address also has this metric, and the prefix length 128.
SERVICE_METRIC = 157
#: The marks of a lost node IP on the loopback interface, likewise.
FALLBACK_LABEL, FALLBACK_METRIC = "lo:kept", 158
#: The devices of pod networks, by the start of their names. Their addresses lie in a pod CIDR.
_POD_DEVICES = ("cbr0", "skiff-vxlan", "skiff-wg", "cni0", "flannel", "cilium_", "vxlan.calico", "tunl0")
#: A bridge with only these ports connects this host's containers and virtual machines.
_GUEST_PORT_KINDS = ("veth", "netkit", "tun", "dummy")
_TUNNEL_KINDS = ("tun", "wireguard", "xfrm", "vti", "vti6", "ovpn", "ovpn-dco")
_GLOBAL_UNICAST = IPv6Network("2000::/3")


class Owner(Enum):
    #: The host's own configuration: static, by DHCP or by router advertisement.
    HOST = "host"
    #: kube-proxy has added it for a load balancer.
    SERVICE = "service"
    #: A node IP that the host has lost, and that skiff keeps on the loopback interface.
    FALLBACK = "fallback"


class Stability(Enum):
    STABLE = "stable"
    #: An IPv6 privacy address, which is replaced about daily (RFC 8981).
    TEMPORARY = "temporary"
    #: On its way out: its preferred lifetime has ended.
    DEPRECATED = "deprecated"
    #: Not usable yet, or a duplicate of another host's.
    TENTATIVE = "tentative"


@dataclass(frozen=True, slots=True)
class KernelState:
    """What netlink reports about a network namespace."""

    links: Sequence[Link] = ()
    addresses: Sequence[Address] = ()
    default_routes: Sequence[DefaultRoute] = ()
    #: MAC addresses by link index and IP address.
    neighbours: Mapping[tuple[int, str], str] = field(default_factory=dict)
    subnet_routes: Sequence[SubnetRoute] = ()


@dataclass(frozen=True, slots=True)
class HostAddress:
    ip: str
    prefix_length: int
    interface: str
    owner: Owner = Owner.HOST
    stability: Stability = Stability.STABLE
    #: Whether its interface leads to other hosts. False for loopback, link-local addresses, the pod network, and the
    #: bridges of Docker and libvirt. It says nothing about the cable; see `has_carrier`.
    is_reachable: bool = True
    has_carrier: bool = True
    #: Whether its interface is a VPN or another point-to-point link.
    is_tunnel: bool = False
    #: Whether a default route of its IP family uses its interface, or names it as the source.
    has_default_route: bool = False
    #: The gateways of those routes, and the MAC addresses of those among them that have responded.
    gateways: tuple[str, ...] = ()
    router_macs: tuple[str, ...] = ()
    #: How long it stays stable unless a router renews it.
    preferred_seconds: int = links.FOREVER
    #: Whether it is from a lease or a router advertisement. Its lifetime does not tell, since that may be infinite.
    is_dynamic: bool = False

    @property
    def version(self) -> int:
        return 6 if ":" in self.ip else 4

    @property
    def subnet(self) -> IPv4Network | IPv6Network:
        return ip_network((self.ip, self.prefix_length), strict=False)

    @property
    def is_public(self) -> bool:
        return is_public(self.ip)

    @property
    def is_usable(self) -> bool:
        """Whether it is the host's own, will last, and is connected."""
        return self.owner is Owner.HOST and self.stability is Stability.STABLE and self.has_carrier


def is_public(ip: str) -> bool:
    """Returns whether an address is of the kind that the internet routes."""
    address = ip_address(ip)
    return address in _GLOBAL_UNICAST if address.version == 6 else address.is_global


def read() -> list[HostAddress]:
    """Returns `classify` of the present state. Blocks for about a millisecond. Raises OSError."""
    routes = links.default_routes()
    return classify(
        KernelState(links.all_links(), links.addresses(), routes, links.neighbours(), links.subnet_routes())
    )


def classify(state: KernelState) -> list[HostAddress]:
    """Returns all addresses of the host. Those that suit a node IP better come first.

    An IP address occurs twice if two interfaces have it.
    """
    by_index = {link.link_index: link for link in state.links}
    ranked = []
    for address in state.addresses:
        link = by_index.get(address.link_index)
        if link is None:  # it was deleted between two requests
            continue
        routes = _default_routes_of(address, state)
        gateways = [(route.link_index, route.gateway) for route in routes if route.gateway]
        classified = HostAddress(
            address.ip,
            address.prefix_length,
            link.name,
            owner=_owner(address, link),
            stability=_stability(address),
            is_reachable=_is_reachable(address, link, routes, state),
            has_carrier=link.has_carrier,
            is_tunnel=link.is_point_to_point or link.kind in _TUNNEL_KINDS,
            has_default_route=bool(routes),
            gateways=tuple(gateway for _, gateway in gateways),
            router_macs=tuple(sorted({state.neighbours[key] for key in gateways if key in state.neighbours})),
            preferred_seconds=address.preferred_seconds,
            is_dynamic=_is_dynamic(address, state),
        )
        ranked.append((_rank(classified, routes), classified))
    ranked.sort(key=lambda entry: entry[0])
    return [classified for _, classified in ranked]


def find(addresses: Iterable[HostAddress], ip: str, owner: Owner = Owner.HOST) -> HostAddress | None:
    """Returns the entry for `ip` that has this owner."""
    return next((address for address in addresses if address.ip == ip and address.owner is owner), None)


def candidates(addresses: Iterable[HostAddress], version: int) -> list[HostAddress]:
    """Returns the addresses of an IP version that other hosts can rely on, in the given order."""
    return [
        address for address in addresses if address.version == version and address.is_usable and address.is_reachable
    ]


def preferred_ip(addresses: Iterable[HostAddress], version: int) -> str:
    """Returns the address of an IP version that a new node would take, or "" if the host is offline.

    A VPN keeps its address while the host is offline, so it only counts if it has a default route.
    """
    for address in candidates(addresses, version):
        if address.has_default_route or not address.is_tunnel:
            return address.ip
    return ""


def secondary_ips(addresses: Iterable[HostAddress], node_ip: str, cidrs: Sequence[str]) -> list[str]:
    """Returns the host's other addresses in the family of `node_ip` that serve the same load balancers, sorted.

    They are those in `cidrs`, which is --nodeport-addresses, or without any, those that are not public: whoever gave
    a host with a public address a private node IP may rely on its Services being private.
    """
    subnets = [ip_network(cidr) for cidr in cidrs if cidr != "primary"]
    found = set()
    for address in addresses:
        ip = ip_address(address.ip)
        if address.owner is not Owner.HOST or ip.is_loopback or ip.is_link_local:
            continue
        if address.ip == node_ip or ip.version != ip_address(node_ip).version:
            continue
        is_selected = any(ip in subnet for subnet in subnets) if cidrs else not address.is_public
        if is_selected:
            found.add(address.ip)
    return sorted(found)


def _default_routes_of(address: Address, state: KernelState) -> list[DefaultRoute]:
    version = address.with_prefix.version
    return [
        route
        for route in state.default_routes
        if route.version == version and (route.link_index == address.link_index or route.source == address.ip)
    ]


def _owner(address: Address, link: Link) -> Owner:
    if address.label == SERVICE_LABEL or address.protocol == SERVICE_PROTOCOL:
        return Owner.SERVICE
    if (address.metric, address.prefix_length) == (SERVICE_METRIC, 128):
        return Owner.SERVICE
    if address.label == FALLBACK_LABEL or (link.name == "lo" and address.metric == FALLBACK_METRIC):
        return Owner.FALLBACK
    return Owner.HOST


def _stability(address: Address) -> Stability:
    if address.is_tentative:
        return Stability.TENTATIVE
    if address.is_temporary:
        return Stability.TEMPORARY
    if address.is_deprecated:
        return Stability.DEPRECATED
    return Stability.STABLE


def _is_dynamic(address: Address, state: KernelState) -> bool:
    if not address.is_permanent or address.preferred_seconds != links.FOREVER:
        return True
    # A network manager adds an advertised address without a lifetime like a static one, but marks its route.
    return SubnetRoute(str(address.with_prefix.network), address.link_index, links.RTPROT_RA) in state.subnet_routes


def _is_reachable(address: Address, link: Link, routes: Sequence[DefaultRoute], state: KernelState) -> bool:
    ip = ip_address(address.ip)
    if not address.is_global or ip.is_loopback or ip.is_link_local or link.name.startswith(_POD_DEVICES):
        return False
    if link.name == "lo" or link.kind == "dummy":
        return any(route.source == address.ip for route in routes)  # a routing daemon announces it
    if link.kind != "bridge":
        return True
    # In a container, the uplink is a veth too. Then a default route or a lease shows that there is a router.
    if routes or address.preferred_seconds != links.FOREVER:
        return True
    return any(port.master == link.link_index and port.kind not in _GUEST_PORT_KINDS for port in state.links)


def _rank(address: HostAddress, routes: Sequence[DefaultRoute]) -> tuple[object, ...]:
    """Returns a sort key. It follows the kernel's choice of a source address, but puts a LAN before a VPN."""
    best_route = min(((route.table != links.MAIN_TABLE, route.metric) for route in routes), default=(True, 0))
    return (
        not (address.is_usable and address.is_reachable),
        not address.has_default_route,
        address.is_tunnel,
        best_route,
        not any(route.source == address.ip for route in routes),
        not any(ip_address(gateway) in address.subnet for gateway in address.gateways),
        address.version == 6 and not address.is_public,
        -address.preferred_seconds if address.version == 6 else 0,  # an abandoned prefix is no longer renewed
    )
