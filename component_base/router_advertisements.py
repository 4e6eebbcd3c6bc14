"""Asks the IPv6 routers of a link which prefixes they advertise (RFC 4861). Needs CAP_NET_RAW."""

import asyncio
import socket
import struct
from collections.abc import Iterator
from contextlib import suppress
from ipaddress import IPv6Network

from component_base import links

_SOLICITATION, _ADVERTISEMENT = 133, 134
_ALL_ROUTERS = "ff02::2"
_HEADER_BYTES, _PREFIX_OPTION, _PREFIX_OPTION_BYTES = 16, 3, 32
_ROUTER_LIFETIME = slice(6, 8)
#: A router may hold a response back for 3.5 s. The second solicitation makes up for a lost packet.
SOLICITATIONS, WAIT_SECONDS = 2, 4.0
#: Any host of the link can send advertisements.
MAX_PREFIXES = 256


async def solicit(interface: str, enough: str) -> set[str]:
    """Returns the preferred prefixes that routers advertise within eight seconds, as CIDRs.

    Returns as soon as one advertises the prefix `enough`. Other prefixes count only if they come from a default router:
    a Thread border router keeps advertising its own while the LAN's router restarts. Raises OSError.
    """
    loop = asyncio.get_running_loop()
    prefixes: set[str] = set()
    with socket.socket(socket.AF_INET6, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_ICMPV6) as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface.encode())
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
        for _ in range(SOLICITATIONS):
            sock.sendto(struct.pack("!B7x", _SOLICITATION), (_ALL_ROUTERS, 0, 0, links.index_of(interface)))
            with suppress(TimeoutError):
                async with asyncio.timeout(WAIT_SECONDS):
                    while enough not in prefixes:
                        message = await loop.sock_recv(sock, 1 << 16)
                        advertised = set(parse_prefixes(message))
                        is_default_router = any(message[_ROUTER_LIFETIME])
                        if not is_default_router or len(prefixes) >= MAX_PREFIXES:
                            advertised &= {enough}
                        prefixes |= advertised
                        await asyncio.sleep(0)  # a flood must not block the event loop
                    break
    return prefixes


def parse_prefixes(message: bytes) -> Iterator[str]:
    """Yields the prefixes with a preferred lifetime in an ICMPv6 message, if it is a router advertisement."""
    if message[:1] != bytes([_ADVERTISEMENT]):
        return
    options = message[_HEADER_BYTES:]
    while len(options) >= _PREFIX_OPTION_BYTES and options[1]:
        kind, length, preferred_seconds, prefix = struct.unpack_from("!BxB5xI4x16s", options)
        if kind == _PREFIX_OPTION and preferred_seconds and length <= 128:
            yield str(IPv6Network((prefix, length), strict=False))
        options = options[8 * options[1] :]
