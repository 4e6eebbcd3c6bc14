"""Looks up the host's interfaces, addresses and routes."""

import socket
from ipaddress import IPv4Interface, IPv6Interface, ip_address
from typing import Any
from urllib.parse import urlsplit

from component_base import links
from component_base.hosts import source_ip_for


def routes() -> list[dict[str, Any]]:
    """Returns the routes of all tables, as `ip -json` prints them; none if it fails or is not installed yet."""
    try:
        return links.run_ip("route", "show", "table", "all")
    except OSError:
        return []


def addresses() -> list[tuple[str, IPv4Interface | IPv6Interface]]:
    """Returns (interface, address) for all global addresses, except IPv6 privacy addresses, which expire."""
    return [
        (links.name_of(address.link_index), address.with_prefix)
        for address in links.addresses()
        if address.is_global and not address.is_temporary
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
