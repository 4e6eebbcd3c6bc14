"""Formats host:port pairs and detects this host's IP addresses."""

import ipaddress
import socket

#: Documentation addresses (RFC 5737 and 3849), for which the kernel chooses the default route.
_OUTSIDE = {4: (socket.AF_INET, "192.0.2.1"), 6: (socket.AF_INET6, "2001:db8::1")}


def authority(host: str, port: int | str) -> str:
    """Returns HOST:PORT, with an IPv6 address in brackets, like Go's net.JoinHostPort."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def outward_address(version: int = 4) -> str:
    """Returns the source IP of the default route, or "" if there is none. Sends no packet."""
    return source_towards(_OUTSIDE[version][1])


def source_towards(address: str) -> str:
    """Returns the source IP for packets to `address` (itself, if it is local), or "" if there is no route."""
    family, _ = _OUTSIDE[6 if ":" in address else 4]
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect((address, 9))
            found = str(probe.getsockname()[0])
    except OSError:
        return ""
    return "" if found in ("0.0.0.0", "::") else found  # a route without a source address


def has_address(text: str) -> bool:
    """Returns whether the IP address is local, so that a socket can be bound to it."""
    try:
        family, _ = _OUTSIDE[ipaddress.ip_address(text).version]
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.bind((text, 0))
    except (ValueError, OSError):
        return False
    return True
