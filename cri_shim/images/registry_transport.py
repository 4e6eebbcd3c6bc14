"""SSRF protection for pulls: a server cannot send the node to loopback or link-local addresses, unless it is on one.

Services there, such as a cloud's metadata service, trust any client. The rule holds for the address that a connection
really has, so it does not depend on how a URL spells it, or on a DNS response that changes.
"""

import asyncio
import socket
import ssl
from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum
from ipaddress import IPv6Address, ip_address
from typing import Any

import httpx

from component_base.proxied_http import EnvironmentProxyTransport
from component_base.proxyable_addresses import embedded_ipv4, is_proxyable_ip

#: The request extension that holds a `Referrer`.
REFERRER = "referrer"
#: Behind an HTTP proxy, the node's own DNS servers may not respond.
LOOKUP_SECONDS = 2.0


class Scope(Enum):
    LOOPBACK = "loopback"
    LINK_LOCAL = "link-local"
    #: The LAN and the internet.
    REMOTE = "remote"


def scope_of(text: str) -> Scope:
    """Returns the scope of an IP address. Those of no single host, such as 0.0.0.0, count as loopback."""
    if is_proxyable_ip(text):
        return Scope.REMOTE
    address = ip_address(text)
    embedded = embedded_ipv4(address) if isinstance(address, IPv6Address) else []
    if address.is_link_local or any(each.is_link_local for each in embedded):
        return Scope.LINK_LOCAL
    return Scope.LOOPBACK


@dataclass(slots=True)
class Referrer:
    """Who has chosen a request's URL. The transport sets it to the responding server, which chooses the next one."""

    #: None for the URL of a registry or mirror itself, which can be anywhere.
    scope: Scope | None

    def may_reach(self, scope: Scope) -> bool:
        return scope is Scope.REMOTE or self.scope in (None, scope)


class ForbiddenAddressError(httpx.TransportError):
    def __init__(self, url: httpx.URL, scope: Scope) -> None:
        super().__init__(
            f"it refers to {url.netloc.decode()}, which is a {scope.value} address; "
            "only a registry that is on such an address itself may do that"
        )


class RegistryTransport(EnvironmentProxyTransport):
    """Sends requests that have the extension REFERRER. Raises ForbiddenAddressError before it sends anything."""

    def __init__(self, verify: ssl.SSLContext) -> None:
        super().__init__(verify)
        #: The scopes of a host name's addresses in DNS.
        self._resolved: dict[str, set[Scope]] = {}
        #: The scopes of all direct connections so far, by host name. The pool can reuse any of them.
        self._connected: dict[str, set[Scope]] = defaultdict(set)

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        referrer: Referrer = request.extensions[REFERRER]
        is_direct = self.proxy_for(request.url) is None
        connected = self._connected[request.url.host]
        if referrer.scope is not None:
            resolved = await self._resolve(request.url.raw_host.decode())
            # A name with several scopes can still get a good direct connection, but a proxy's choice is unknown.
            if not (is_direct and any(map(referrer.may_reach, resolved))):
                _require_reachable(referrer, request.url, resolved)

        async def check_connection(event: str, info: Mapping[str, Any]) -> None:
            if event == "connection.connect_tcp.complete":
                connected.add(scope_of(info["return_value"].get_extra_info("server_addr")[0]))
            elif event.endswith(".send_request_headers.started"):
                _require_reachable(referrer, request.url, connected)

        request.extensions.pop("trace", None)  # a redirect inherits it
        if is_direct:
            request.extensions["trace"] = check_connection
        response = await super().handle_async_request(request)
        referrer.scope = next(iter(connected)) if is_direct and len(connected) == 1 else Scope.REMOTE
        return response

    async def _resolve(self, host: str) -> set[Scope]:
        """Returns the scopes of a host's addresses; none if the lookup fails, since a proxy may know the name."""
        if f".{host}".rstrip(".").endswith(".localhost"):  # RFC 6761, 6.3
            return {Scope.LOOPBACK}
        with suppress(ValueError):
            return {scope_of(host)}
        if host not in self._resolved:
            results = []
            with suppress(OSError, UnicodeError):
                async with asyncio.timeout(LOOKUP_SECONDS):
                    results = await asyncio.get_running_loop().getaddrinfo(host, None, type=socket.SOCK_STREAM)
            self._resolved[host] = {scope_of(str(result[4][0])) for result in results}
        return self._resolved[host]


def _require_reachable(referrer: Referrer, url: httpx.URL, scopes: set[Scope]) -> None:
    for scope in scopes:
        if not referrer.may_reach(scope):
            raise ForbiddenAddressError(url, scope)
