"""Copies bytes between two connections, with backpressure.

For HTTP use `serving.http_proxy`, which splices only after the backend has switched protocols.
"""

import asyncio
from contextlib import closing, suppress

from component_base.tasks import wait_for_first
from serving.byte_streams import BackendStream, ClientStream

#: How long a backend may take to read the last input of a client that has disconnected.
BACKEND_LINGER_SECONDS = 5.0


async def splice(client: ClientStream, backend: BackendStream, early: bytes = b"") -> None:
    """Copies in both directions, then closes both connections. `early` was read from the client already.

    As in upstream's proxies, the first end of file ends the session; SPDY and WebSocket have their own half-close.
    The other side still gets everything that was sent before it, even if the opposite direction has failed.
    """
    with closing(client):
        with closing(backend):
            await wait_for_first(_upload(client, backend, early), _download(backend, client))
        await client.finish()


async def _upload(client: ClientStream, backend: BackendStream, early: bytes) -> None:
    try:
        await backend.write(early)
        while data := await client.read():
            await backend.write(data)
        await backend.write_eof()
    except OSError:
        # If the backend has closed, its last output may still be on the way to the client.
        await client.discard_input()
    else:
        await asyncio.sleep(BACKEND_LINGER_SECONDS)


async def _download(backend: BackendStream, client: ClientStream) -> None:
    with suppress(OSError):  # includes TimeoutError
        while data := await backend.read():
            try:
                await client.write(data)
            except OSError:
                # The client's last input may still be on the way to the backend.
                async with asyncio.timeout(BACKEND_LINGER_SECONDS):
                    while await backend.read():
                        pass
                return
