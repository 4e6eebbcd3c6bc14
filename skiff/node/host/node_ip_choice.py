"""Decides which address is a node's IP, as a pure function of the host's addresses and of what the node has stored.

A node keeps its address while there is no better one. An address is on the *same network* as an earlier one if it is on
the same interface, is as public, and has the same router. The router is identified by its MAC address, since a café may
well use the subnet of the home network. See docs/decisions/0074-host-addresses.md.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import Enum
from ipaddress import ip_address, ip_network

from msgspec.structs import replace

from component_base import host_addresses
from component_base.host_addresses import HostAddress, Owner, Stability
from skiff.node.config.attachments import Attachment, Attachments

#: The node IP of a cluster that is created without any network. RFC 2544 reserves it, so no real host has it.
OFFLINE_IP = "198.19.255.1"
#: The virtual routers of VRRP and HSRP have the same MAC addresses in many networks.
_SHARED_MAC_PREFIXES = ("00:00:5e:00:0", "00:00:0c:07:ac", "00:00:0c:9f:f")
MAX_FORMER_NETWORKS = 4
#: A network in which a node has run for so long is no passing state, and the earlier one may have been a café.
MAX_HOURS_AWAY = 72


class Scope(Enum):
    """Where a node may look for another address."""

    #: For a running control-plane node, whose API must not appear in a foreign network unasked.
    SAME_NETWORK = "same network"
    #: At boot, and for a running worker: also any address of the same interface, or of a LAN with a default route.
    UPLINK = "uplink"
    #: For a command of the owner: any address that a new node would take.
    ANY = "any"


@dataclass(frozen=True, slots=True)
class Identity:
    """What a node has stored about one IP family."""

    version: int
    #: Empty on a new node.
    ip: str = ""
    #: Whether `ip` is from --node-ip.
    is_explicit: bool = False
    #: The interface that the node must stay on, or "".
    interface: str = ""
    attachments: Attachments = field(default_factory=Attachments)


def choose(identity: Identity, addresses: Sequence[HostAddress], scope: Scope) -> str:
    """Returns the node IP. It is `identity.ip`, which the host may lack, unless there is a better one."""
    if identity.is_explicit or (identity.ip and ip_address(identity.ip).is_loopback):
        return identity.ip
    candidates = _candidates(identity, addresses)
    for network in identity.attachments.former_networks:
        if back := [address.ip for address in candidates if _belongs_to(address, network)]:
            return identity.ip if identity.ip in back else back[0]
    own = host_addresses.find(addresses, identity.ip)
    if is_misplaced(identity, addresses):
        uplinks = [address for address in candidates if _is_uplink(address)]
        if scope is Scope.SAME_NETWORK:
            uplinks = [address for address in uplinks if not address.is_public]
        return uplinks[0].ip if uplinks else identity.ip
    if own is not None and (successor := _in_next_prefix(identity, candidates)):
        return successor
    if own is not None and own.stability is Stability.STABLE:
        return own.ip
    if own is not None and _is_withdrawn(own) and scope is not Scope.ANY:
        # Any host of the LAN can withdraw an IPv6 prefix and advertise another, so the routers must confirm that.
        candidates = [address for address in candidates if prefix_of(address.ip) == prefix_of(own.ip)]
    for address in candidates:
        is_sibling = own is not None and (address.interface, address.subnet) == (own.interface, own.subnet)
        if is_sibling or _belongs_to(address, identity.attachments.current):
            return address.ip
    # A deprecated address still works in its LAN, for example while the provider is down.
    if scope is Scope.SAME_NETWORK or (scope is Scope.UPLINK and own is not None):
        return identity.ip
    return _choose_elsewhere(identity, candidates, scope) or identity.ip


def rival_prefixes(identity: Identity, addresses: Sequence[HostAddress]) -> list[str]:
    """Returns the IPv6 prefixes that may have replaced that of the node IP, the most likely one first.

    A router that restarts with another prefix often does not withdraw the old one, which then stays preferred for hours
    or days (RFC 8978). But there may as well be two routers, and any host of the LAN can advertise or withdraw a
    prefix. So the caller asks the routers.
    """
    own = host_addresses.find(addresses, identity.ip)
    if identity.is_explicit or own is None or not prefix_of(own.ip) or not own.is_dynamic:
        return []
    # Routers need not advertise the prefix of a DHCPv6 lease, and then a Thread border router adds a local one.
    if own.prefix_length == 128 and not own.is_public and own.stability is Stability.STABLE:
        return []
    rivals = []
    for address in _candidates(identity, addresses):
        is_other = prefix_of(address.ip) not in ("", prefix_of(own.ip))
        if is_other and address.is_dynamic and _belongs_to(address, identity.attachments.current):
            rivals.append(prefix_of(address.ip))
    return list(dict.fromkeys(rivals))


def outlasting_prefixes(ip: str, addresses: Sequence[HostAddress]) -> set[str]:
    """Returns the prefixes that stay preferred for longer than `ip`, as they do once it is no longer advertised."""
    own = host_addresses.find(addresses, ip)
    seconds = own.preferred_seconds if own else 0
    return {prefix_of(address.ip) for address in addresses if address.preferred_seconds > seconds}


def prefix_of(ip: str) -> str:
    """Returns the /64 of an IPv6 address, or ""."""
    return str(ip_network((ip, 64), strict=False)) if ":" in ip else ""


def _is_withdrawn(address: HostAddress) -> bool:
    """Returns whether an advertisement may have deprecated an address. It cannot do that to a DHCPv6 lease, a /128."""
    return address.stability is Stability.DEPRECATED and address.prefix_length != 128


def _in_next_prefix(identity: Identity, candidates: Sequence[HostAddress]) -> str:
    """Returns the host's address in the prefix that the routers advertise instead of that of the node IP, or ""."""
    current = identity.attachments.current
    if current is None or current.ip != identity.ip or not current.next_prefix:
        return ""
    return next((address.ip for address in candidates if prefix_of(address.ip) == current.next_prefix), "")


def _choose_elsewhere(identity: Identity, candidates: Sequence[HostAddress], scope: Scope) -> str:
    current = identity.attachments.current
    for address in candidates:
        if identity.interface or (current is not None and address.interface == current.interface):
            return address.ip
    if scope is Scope.ANY:
        return host_addresses.preferred_ip(candidates, identity.version)
    return next((address.ip for address in candidates if _is_uplink(address)), "")


def is_misplaced(identity: Identity, addresses: Sequence[HostAddress]) -> bool:
    """Returns whether a detected node IP is on a local bridge or a VPN, or is a Service's.

    Earlier versions took such an address if they started before the host's network.
    """
    current = identity.attachments.current
    if identity.is_explicit or identity.interface or (current is not None and current.ip == identity.ip):
        return False
    own = host_addresses.find(addresses, identity.ip)
    if own is None:
        return host_addresses.find(addresses, identity.ip, Owner.SERVICE) is not None
    if ip_address(own.ip).is_loopback:
        return False
    return not own.is_reachable or (own.is_tunnel and not own.has_default_route)


def observe(identity: Identity, addresses: Sequence[HostAddress], accepts_router: bool = False) -> Attachments:
    """Returns the attachments to store, now that the node has `identity.ip` and the host has `addresses`.

    A café may grant the address that the node had at home. So another router for the same address is only recorded
    with `accepts_router`, which is for a command or a boot.
    """
    if identity.is_explicit:
        return Attachments()
    own = host_addresses.find(addresses, identity.ip)
    if own is None or is_misplaced(identity, addresses):
        return identity.attachments
    previous, former = identity.attachments.current, identity.attachments.former_networks
    current = Attachment(own.ip, str(own.subnet), own.interface, own.router_macs)
    previous = previous or current
    hours_away = identity.attachments.hours_away
    is_same_address = (previous.ip, previous.interface) == (own.ip, own.interface)
    if is_same_address and (_belongs_to(own, previous) or not accepts_router):
        current = replace(previous, subnet=current.subnet, router_macs=previous.router_macs or own.router_macs)
    elif not any(_belongs_to(address, previous) for address in _candidates(identity, addresses)):
        former, hours_away = (*former[: MAX_FORMER_NETWORKS - 1], previous), 0
    else:
        abandoned = {*previous.abandoned_prefixes, prefix_of(previous.ip) if previous.next_prefix else ""}
        present = {prefix_of(address.ip) for address in addresses} - {"", prefix_of(own.ip)}
        current = replace(current, abandoned_prefixes=tuple(sorted(abandoned & present)))
    for index, network in enumerate(former):
        if _belongs_to(own, network):
            return Attachments(replace(current, router_macs=network.router_macs or current.router_macs), former[:index])
    return Attachments(current, former, hours_away)


def after_an_hour(identity: Identity, addresses: Sequence[HostAddress]) -> Attachments:
    """Returns the attachments of a node that has run for another hour. Hours without the node IP do not count."""
    attachments = identity.attachments
    if not attachments.former_networks or host_addresses.find(addresses, identity.ip) is None:
        return attachments
    if attachments.hours_away + 1 >= MAX_HOURS_AWAY:
        return Attachments(attachments.current)
    return replace(attachments, hours_away=attachments.hours_away + 1)


def _candidates(identity: Identity, addresses: Sequence[HostAddress]) -> list[HostAddress]:
    if not identity.interface:
        return host_addresses.candidates(addresses, identity.version)
    # It may be a local bridge, if the control plane is a virtual machine of this host.
    usable = [address for address in addresses if address.version == identity.version and address.is_usable]
    on_interface = [address for address in usable if address.interface == identity.interface]
    return [address for address in on_interface if not ip_address(address.ip).is_link_local]


def _is_uplink(address: HostAddress) -> bool:
    return address.has_default_route and not address.is_tunnel


def _belongs_to(address: HostAddress, network: Attachment | None) -> bool:
    """Returns whether an address is on the same network as a stored one."""
    if network is None or address.interface != network.interface:
        return False
    if address.ip == network.ip and not (address.router_macs and network.router_macs):
        return True
    if address.is_public != host_addresses.is_public(network.ip):
        return False
    is_same_subnet = str(address.subnet) == network.subnet
    if not address.router_macs and not network.router_macs:
        return is_same_subnet
    common = set(address.router_macs) & set(network.router_macs)
    return any(is_same_subnet or not mac.startswith(_SHARED_MAC_PREFIXES) for mac in common)
