"""Manages conntrack: sets its sysctls, and deletes UDP entries that point to no serving endpoint.

The kernel ignores changed rules for existing flows. TCP needs no help, since a reset ends the flow. UDP clients would
continue to send to the old endpoint.
"""

import logging
import os
import socket
import struct
from collections.abc import Iterable, Iterator, Mapping
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple

from component_base.clock import Clock
from component_base.netlink_messages import (
    NETFILTER,
    REQUEST,
    attribute,
    connect,
    dump,
    encode_message,
    nested_attribute,
    parse_attributes,
)
from kube_proxy.rules.service_map import ServicePort

log = logging.getLogger(__name__)

#: A packed IP and a port. An empty IP stands for a NodePort.
AddressPort = tuple[bytes, int]
#: Service addresses, each with the endpoints whose flows are kept.
Frontends = Mapping[AddressPort, frozenset[AddressPort]]

_GET, _DELETE = 0x101, 0x102  # IPCTNL_MSG_CT_GET, IPCTNL_MSG_CT_DELETE of NFNL_SUBSYS_CTNETLINK
_ORIGINAL, _REPLY, _FILTER = 1, 2, 25  # CTA_TUPLE_ORIG, CTA_TUPLE_REPLY, CTA_FILTER
_ADDRESSES, _PORTS = 1, 2  # CTA_TUPLE_IP, CTA_TUPLE_PROTO
_PROTOCOL = 1  # CTA_PROTO_NUM, whose bit in a filter is 1 << 3
#: Sources have an odd number and destinations the next one, for both families.
_SOURCES, _DESTINATIONS, _SOURCE_PORT, _DESTINATION_PORT = (1, 3), (2, 4), 2, 3
_PROTOINFO, _PROTOINFO_TCP, _TCP_STATE = 4, 1, 1  # CTA_PROTOINFO, CTA_PROTOINFO_TCP, CTA_PROTOINFO_TCP_STATE
#: From TCP_CONNTRACK_SYN_RECV to TCP_CONNTRACK_CLOSE_WAIT: the server has responded, and one side may still send.
_OPEN_STATES = range(2, 6)
#: Flows deleted per netlink send.
_BATCH_SIZE = 200

SYSCTL_MINIMUMS = {
    "max": min(max(1 << 17, (os.cpu_count() or 1) << 15), 1 << 20),  # connections
    "tcp_timeout_close_wait": 3600,  # seconds during which a server may still respond on a half-closed connection
    # Packets outside of the window are translated, too. Otherwise they would arrive with the endpoint's address instead
    # of the Service's, and the client would reset the connection. (With iptables, upstream drops them.)
    "tcp_be_liberal": 1,
}


async def enforce_sysctls(clock: Clock, directory: Path = Path("/proc/sys/net/netfilter")) -> None:
    """Periodically raises conntrack sysctls that are below `SYSCTL_MINIMUMS`, until cancelled.

    They appear with the first rules, and are read-only in some containers.
    """
    while True:
        for name, value in SYSCTL_MINIMUMS.items():
            file = directory / f"nf_conntrack_{name}"
            try:
                if int(file.read_text()) < value:
                    file.write_text(str(value))
            except OSError as error:
                log.debug("cannot set sysctl %s: %s", file.name, error.strerror)
        await clock.sleep(30.0)


def changed_frontends(old: Iterable[ServicePort], new: Iterable[ServicePort]) -> Frontends:
    """Returns the UDP Service addresses affected by a change from `old` to `new`, each with its serving endpoints."""
    frontends: dict[AddressPort, frozenset[AddressPort]] = {
        frontend: frozenset()
        for service in old
        if service.protocol == "udp"
        for frontend in _service_frontends(service)
    }
    for service in new:
        if service.protocol == "udp":
            serving = frozenset(
                (pack_ip_address(endpoint.ip), endpoint.port) for endpoint in service.endpoints if endpoint.serving
            )
            frontends |= dict.fromkeys(_service_frontends(service), serving)
    return frontends


def pack_ip_address(address: str) -> bytes:
    """Returns an IP address in network byte order. The ipaddress module takes ten times as long."""
    return socket.inet_pton(socket.AF_INET6 if ":" in address else socket.AF_INET, address)


def _service_frontends(service: ServicePort) -> Iterator[AddressPort]:
    for address in (service.cluster_ip, *service.external_ips, *service.load_balancer_ips, *service.secondary_ips):
        yield pack_ip_address(address), service.port
    if service.node_port:
        yield b"", service.node_port


def clear_stale_entries(frontends: Frontends, v6: bool = False) -> int:
    """Deletes UDP conntrack entries from these Service addresses to stale endpoints, and returns the count. Takes a
    second per 100,000 flows. Logs errors.
    """
    header = struct.pack("!BBH", socket.AF_INET6 if v6 else socket.AF_INET, 0, 0)
    only_udp = nested_attribute(_ORIGINAL, nested_attribute(_PORTS, attribute(_PROTOCOL, bytes([socket.IPPROTO_UDP]))))
    only_udp += nested_attribute(_FILTER, attribute(1, struct.pack("=I", 1 << 3)))  # older kernels ignore it
    try:
        with connect(NETFILTER) as sock:
            stale = [flow for _, flow in dump(sock, _GET, header, only_udp) if _is_stale(flow, frontends)]
            for start in range(0, len(stale), _BATCH_SIZE):
                flows = (attribute(0x8000 | _ORIGINAL, flow[_ORIGINAL]) for flow in stale[start : start + _BATCH_SIZE])
                sock.send(b"".join(encode_message(_DELETE, REQUEST, header + flow) for flow in flows))
    except OSError as error:
        log.warning("failed to clear stale UDP conntrack entries: %s", error)
        return 0
    return len(stale)


class TcpFlow(NamedTuple):
    """A TCP connection to or through this host. Conntrack keeps closed ones for up to two minutes."""

    #: IP and port.
    client: tuple[str, int]
    #: The IP that the client has connected to, and the one that responds.
    destination: str
    server: str
    is_dnat: bool
    is_open: bool


def tcp_flows() -> list[TcpFlow]:
    """Returns the TCP connections of both IP families. Raises OSError."""
    with connect(NETFILTER) as sock:
        flows = dump(sock, _GET, struct.pack("!BBH", socket.AF_UNSPEC, 0, 0))
        return [parsed for _, flow in flows if (parsed := _parse_tcp_flow(flow))]


def _parse_tcp_flow(flow: Mapping[int, bytes]) -> TcpFlow | None:
    if (tcp := parse_attributes(flow.get(_PROTOINFO, b"")).get(_PROTOINFO_TCP)) is None:
        return None

    def socket_address(direction: int, address_types: tuple[int, int], port_type: int) -> tuple[str, int]:
        attrs = parse_attributes(flow[direction])
        address = ip_address(_tuple_address(attrs[_ADDRESSES], address_types))
        return str(address), int.from_bytes(parse_attributes(attrs[_PORTS])[port_type])

    destination = socket_address(_ORIGINAL, _DESTINATIONS, _DESTINATION_PORT)
    server = socket_address(_REPLY, _SOURCES, _SOURCE_PORT)
    return TcpFlow(
        client=socket_address(_ORIGINAL, _SOURCES, _SOURCE_PORT),
        destination=destination[0],
        server=server[0],
        is_dnat=server != destination,
        is_open=parse_attributes(tcp)[_TCP_STATE][0] in _OPEN_STATES,
    )


def _is_stale(flow: Mapping[int, bytes], frontends: Frontends) -> bool:
    original = parse_attributes(flow[_ORIGINAL])
    ports = parse_attributes(original[_PORTS])
    if ports[_PROTOCOL] != bytes([socket.IPPROTO_UDP]):
        return False
    destination = _tuple_address(original[_ADDRESSES], _DESTINATIONS), int.from_bytes(ports[_DESTINATION_PORT])
    allowed = frontends.get(destination, frontends.get((b"", destination[1])))
    if allowed is None:
        return False
    reply = parse_attributes(flow[_REPLY])
    source = _tuple_address(reply[_ADDRESSES], _SOURCES), int.from_bytes(parse_attributes(reply[_PORTS])[_SOURCE_PORT])
    # Without endpoints, keep the flows that were never DNATed: they do not belong to the Service.
    return source not in (allowed or {destination})


def _tuple_address(addresses: bytes, attribute_types: tuple[int, int]) -> bytes:
    attrs = parse_attributes(addresses)
    return next(attrs[attribute_type] for attribute_type in attribute_types if attribute_type in attrs)
