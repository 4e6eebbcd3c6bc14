"""Reads the host's addresses and routes with ip(8); pyroute2 would stay in the supervisor's memory."""

import json
import socket
from ipaddress import IPv4Interface, IPv6Interface, ip_address, ip_interface
from typing import Any
from urllib.parse import urlsplit

from component_base import subprocesses
from component_base.hosts import source_ip_for


def query(*arguments: str) -> list[dict[str, Any]]:
    """Returns the entries that `ip -json ARGUMENTS` prints; none if it fails, as it does for a disabled IP family."""
    try:
        result = subprocesses.run(["ip", "-json", *arguments], capture_output=True, check=False)
        return list(json.loads(result.stdout))
    except (FileNotFoundError, ValueError):
        return []


def addresses() -> list[tuple[str, IPv4Interface | IPv6Interface]]:
    """Returns (interface, address) for all global addresses, except IPv6 privacy addresses, which expire."""
    return [
        (link["ifname"], ip_interface(f"{entry['local']}/{entry['prefixlen']}"))
        for link in query("address")
        for entry in link.get("addr_info", ())
        if entry.get("scope") == "global" and not entry.get("temporary")
    ]


def interface_with_address(address: str) -> str:
    """Returns the name of the interface that has an address, or ""."""
    return next((name for name, found in addresses() if str(found.ip) == address), "")


def interface_address(interface: str, version: int = 4) -> str:
    """Returns an interface's first address of an IP version, or ""."""
    return next((str(found.ip) for name, found in addresses() if name == interface and found.version == version), "")


def source_addresses_for_url(url: str) -> list[str]:
    """Returns this host's source addresses for connections to a URL, without loopback. Blocks on DNS."""
    try:
        resolved = socket.getaddrinfo(urlsplit(url).hostname, None, type=socket.SOCK_STREAM)
    except OSError:
        return []
    sources = [ip_address(source) for entry in resolved if (source := source_ip_for(str(entry[4][0])))]
    return [str(source) for source in sources if not source.is_loopback and not source.is_link_local]
