"""Formats host:port pairs and detects this host's IP addresses."""

import ipaddress
import socket

#: Documentation addresses (RFC 5737 and 3849), for which the kernel chooses the default route.
_PROBE_TARGETS = {4: (socket.AF_INET, "192.0.2.1"), 6: (socket.AF_INET6, "2001:db8::1")}


def join_host_port(host: str, port: int | str) -> str:
    """Returns HOST:PORT, with an IPv6 address in brackets, like Go's net.JoinHostPort."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def default_route_ip(version: int = 4) -> str:
    """Returns the source IP of the default route, or "" if there is none. Sends no packet."""
    return source_ip_for(_PROBE_TARGETS[version][1])


def source_ip_for(address: str) -> str:
    """Returns the source IP for packets to `address` (itself, if it is local), or "" if there is no route."""
    family, _ = _PROBE_TARGETS[6 if ":" in address else 4]
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect((address, 9))
            source_ip = str(probe.getsockname()[0])
    except OSError:
        return ""
    return "" if source_ip in ("0.0.0.0", "::") else source_ip  # a route without a source address


def is_local_ip(text: str) -> bool:
    """Returns whether the IP address is local, so that a socket can be bound to it."""
    try:
        family, _ = _PROBE_TARGETS[ipaddress.ip_address(text).version]
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.bind((text, 0))
    except (ValueError, OSError):
        return False
    return True
