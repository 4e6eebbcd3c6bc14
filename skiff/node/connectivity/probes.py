"""Sends single probes from the calling thread's network namespace. Each blocks, and raises OSError if it fails."""

import os
import socket
import struct

import dns.exception
import dns.message
import dns.query
import dns.rcode

TIMEOUT_SECONDS = 2.0
SMALL_PACKET = 100
#: From ip(7) and ipv6(7).
IP_MTU_DISCOVER, IP_MTU, IPV6_MTU_DISCOVER, IPV6_MTU, PMTUDISC_DO = 10, 14, 23, 24, 2
ECHO_REQUEST, ECHO_REQUEST_V6 = 8, 128
MAX_OTHER_PACKETS = 20
#: Each query may go to another endpoint of the Service.
DNS_QUERIES = 6


def echo(address: str, size: int = SMALL_PACKET) -> int:
    """Sends an unfragmented ICMP echo request and awaits the reply. Needs root.

    Returns the packet's size in bytes: `size`, or the path MTU if the kernel knows a smaller one.
    """
    if v6 := ":" in address:
        family, protocol, level = socket.AF_INET6, socket.IPPROTO_ICMPV6, socket.IPPROTO_IPV6
    else:
        family, protocol, level = socket.AF_INET, socket.IPPROTO_ICMP, socket.IPPROTO_IP
    with socket.socket(family, socket.SOCK_RAW, protocol) as probe:
        probe.settimeout(TIMEOUT_SECONDS)
        probe.setsockopt(level, IPV6_MTU_DISCOVER if v6 else IP_MTU_DISCOVER, PMTUDISC_DO)
        probe.connect((address, 0))
        size = min(size, probe.getsockopt(level, IPV6_MTU if v6 else IP_MTU))
        # Identifier, sequence number and data, after the IP header and four bytes of ICMP.
        body = os.urandom(size - (40 if v6 else 20) - 4)
        start = bytes([ECHO_REQUEST_V6 if v6 else ECHO_REQUEST, 0])
        probe.send(start + _checksum(start + body) + body)  # for IPv6, the kernel replaces the checksum
        for _ in range(MAX_OTHER_PACKETS):
            if probe.recv(1 << 16).endswith(body):
                return size
    raise TimeoutError("timed out")


def _checksum(data: bytes) -> bytes:
    """Returns the Internet checksum (RFC 1071)."""
    total = sum(word for (word,) in struct.iter_unpack("!H", data + bytes(len(data) % 2)))
    return struct.pack("!H", -total % 0xFFFF)


def connect(address: str, port: int) -> None:
    """Opens and closes a TCP connection."""
    socket.create_connection((address, port), TIMEOUT_SECONDS).close()


def resolve(server: str, name: str, expected: str) -> None:
    """Checks that a DNS server resolves `name` to the address `expected`, over UDP."""
    for _ in range(DNS_QUERIES):
        query = dns.message.make_query(name, "AAAA" if ":" in expected else "A")
        try:
            response = dns.query.udp(query, server, TIMEOUT_SECONDS)
        except dns.exception.Timeout:
            raise TimeoutError("timed out") from None
        except dns.exception.DNSException as error:
            raise OSError(str(error)) from error
        if expected not in (str(record) for records in response.answer for record in records):
            raise OSError(f"{name} does not resolve to {expected} ({dns.rcode.to_text(response.rcode())})")
