"""Shares API connections between the checks that one process runs in turn. A TLS handshake costs more than most."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient

_clients: dict[tuple[asyncio.AbstractEventLoop, KubeConfig], RestClient] = {}


@asynccontextmanager
async def shared_client(config: KubeConfig) -> AsyncIterator[RestClient]:
    """Yields a client that is never closed, so it is only for the jobs of `isolation`.

    After an error or a timeout, the next check connects anew.
    """
    key = asyncio.get_running_loop(), config
    if key not in _clients:
        _clients[key] = RestClient(config, "skiff")
    try:
        yield _clients[key]
    except BaseException:
        _clients.pop(key, None)
        raise
