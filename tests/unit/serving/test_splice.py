"""What each side receives when the other ends an upgraded connection, as measured with upstream's apiserver."""

import asyncio
import contextlib
import socket

import pytest

from serving.byte_streams import BackendStream, ClientStream
from serving.splice import splice

MUCH = bytes(4 << 20)


def connection() -> tuple[socket.socket, socket.socket]:
    """A peer's socket, and the end of its connection that is spliced."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        peer = socket.create_connection(server.getsockname())
        accepted, _ = server.accept()
    peer.setblocking(False)
    return peer, accepted


async def read_all(peer: socket.socket) -> bytes:
    loop, got = asyncio.get_running_loop(), b""
    with contextlib.suppress(ConnectionError):
        while data := await loop.sock_recv(peer, 1 << 16):
            got += data
    return got


@pytest.mark.parametrize("ends_first", ["client", "server"])
@pytest.mark.parametrize("half", [True, False], ids=["its own direction", "the connection"])
@pytest.mark.parametrize("is_sending", [True, False], ids=["the other is sending", "the other waits"])
async def test_closing_either_side_closes_both(ends_first: str, half: bool, is_sending: bool) -> None:
    loop = asyncio.get_running_loop()
    (client, near), (server, far) = connection(), connection()
    first, other = (client, server) if ends_first == "client" else (server, client)
    with client, server:
        session = asyncio.create_task(
            splice(ClientStream(await asyncio.open_connection(sock=near)), BackendStream(far))
        )
        sending = asyncio.create_task(loop.sock_sendall(other, MUCH if is_sending else b""))
        await loop.sock_sendall(first, b"last words")
        if half:
            first.shutdown(socket.SHUT_WR)
        else:
            first.close()
        assert await read_all(other) == b"last words"
        sending.cancel()
        await asyncio.gather(sending, return_exceptions=True)
        other.close()
        if half:
            await read_all(first)
        await session
