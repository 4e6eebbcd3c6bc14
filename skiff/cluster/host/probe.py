"""Checks whether a process is ready: by an HTTP 200 or an accepted connection."""

import asyncio
import ssl
from contextlib import AsyncExitStack
from pathlib import Path

import httpx

from skiff.cluster.config.plan import Probe

CONNECT_SECONDS = 2.0
TIMEOUT_SECONDS = 10.0  # a busy small host needs seconds for a handshake


class Prober(AsyncExitStack):
    """Keeps one HTTP client per CA file, since a TLS context costs more than a request."""

    def __init__(self) -> None:
        super().__init__()
        self._clients: dict[Path | None, httpx.AsyncClient] = {}

    async def is_ready(self, probe: Probe) -> bool:
        try:
            if probe.socket is not None:
                async with asyncio.timeout(TIMEOUT_SECONDS):
                    _, writer = await asyncio.open_unix_connection(probe.socket)
                writer.close()
                return True
            if probe.ca not in self._clients:
                if probe.ca is not None and probe.ca.exists():
                    context: ssl.SSLContext | bool = ssl.create_default_context(cafile=str(probe.ca))
                else:
                    # Health endpoints on loopback have self-signed certificates; no secrets are sent.
                    context = False
                # Without the environment's proxies, which know nothing of this host.
                self._clients[probe.ca] = httpx.AsyncClient(verify=context, timeout=TIMEOUT_SECONDS, trust_env=False)
                self.push_async_callback(self._clients[probe.ca].aclose)
            response = await self._clients[probe.ca].get(probe.url)
            return response.status_code == 200
        except (OSError, httpx.HTTPError, TimeoutError):
            return False


async def accepts(host: str, port: int, tls: ssl.SSLContext | None = None) -> bool:
    try:
        async with asyncio.timeout(CONNECT_SECONDS):
            _, writer = await asyncio.open_connection(host, port, ssl=tls)
    except (OSError, ValueError):
        return False
    writer.close()
    return True
