"""An httpx transport that selects proxies from the environment like kubectl and containerd.

httpx itself ignores CIDRs in NO_PROXY, and also proxies requests to localhost.
"""

import os
import ssl

import httpx

from component_base.http_proxies import from_environment


class EnvironmentProxyTransport(httpx.AsyncBaseTransport):
    """An httpx transport that selects the proxy per request: an internal registry may redirect to external storage."""

    def __init__(self, verify: ssl.SSLContext | bool = True) -> None:
        self._verify = verify
        self._transports: dict[str | None, httpx.AsyncBaseTransport] = {}

    @staticmethod
    def proxy_for(url: httpx.URL) -> str | None:
        return from_environment(str(url), os.environ)

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        proxy = self.proxy_for(request.url)
        if proxy not in self._transports:
            self._transports[proxy] = httpx.AsyncHTTPTransport(verify=self._verify, proxy=proxy)
        return await self._transports[proxy].handle_async_request(request)

    async def aclose(self) -> None:
        for transport in self._transports.values():
            await transport.aclose()
