"""A lost host is distinguished from a busy process by what the kernel knows."""

from __future__ import annotations

import asyncio
import os
import socket
import ssl
import time
from contextlib import suppress
from pathlib import Path

import pytest
import uvloop

from component_base.pki import CertificateAuthority, CertificateUsage
from component_base.tcp_liveness import ACK_TIMEOUT_SECONDS, is_peer_unreachable
from tests.support.hosts.host import network_host


def connected() -> tuple[socket.socket, socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as listening:
        client = socket.create_connection(listening.getsockname())
        return client, listening.accept()[0]


def test_non_reading_peer_is_alive() -> None:
    client, server = connected()
    with client, server:
        client.sendall(b"x")
        time.sleep(1.2 * ACK_TIMEOUT_SECONDS)
        assert not is_peer_unreachable(client)
    assert not is_peer_unreachable(client), "a closed connection tells nothing"


@pytest.mark.slow
def test_peer_with_full_buffers_is_alive() -> None:
    client, server = connected()
    with client, server:
        client.setblocking(False)
        with suppress(BlockingIOError):
            while True:
                client.send(bytes(1 << 16))
        end = time.monotonic() + 2
        while time.monotonic() < end:
            assert not is_peer_unreachable(client)
            time.sleep(0.05)


@pytest.mark.parametrize("has_tls", [False, True])
def test_aborted_uvloop_connection_has_no_liveness_info(tmp_path: Path, has_tls: bool) -> None:
    accepting = trusting = None
    if has_tls:
        ca = CertificateAuthority.create("ca")
        pair = tmp_path / "server.crt", tmp_path / "server.key"
        ca.issue("server", usages=CertificateUsage.SERVER, ips=["127.0.0.1"]).write(*pair)
        accepting = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        accepting.load_cert_chain(*pair)
        trusting = ssl.create_default_context(cadata=ca.certificate_pem.decode())

    async def tell() -> None:
        loop = asyncio.get_running_loop()
        listener = await loop.create_server(asyncio.Protocol, "127.0.0.1", 0, ssl=accepting)
        address = listener.sockets[0].getsockname()
        transport, _ = await loop.create_connection(asyncio.Protocol, *address, ssl=trusting)
        transport.abort()
        for _ in range(5):
            assert not is_peer_unreachable(transport.get_extra_info("socket"))
            await asyncio.sleep(0)
        listener.close()

    uvloop.run(tell())


@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0, reason="networks need root")
@pytest.mark.parametrize(
    "loss",
    [
        ("ip", "link", "set", "lo", "down"),
        ("nft", "table inet cut { chain out { type filter hook output priority 0; drop; }; }"),
    ],
    ids=["no network", "firewall on this host"],
)
def test_a_host_without_network_acknowledges_nothing(loss: tuple[str, ...]) -> None:
    host = network_host("unheard")
    try:
        client, server = host.do(connected)
        host.run(*loss)
        time.sleep(1.2 * ACK_TIMEOUT_SECONDS)
        assert not is_peer_unreachable(client), "nobody has asked anything"
        client.sendall(b"x")
        end = time.monotonic() + 30
        while not is_peer_unreachable(client):
            assert time.monotonic() < end
            time.sleep(0.05)
        client.close()
        server.close()
    finally:
        host.close()
