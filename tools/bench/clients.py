"""CPU that HTTP clients for Python need for a POST of a Binding over TLS: `python -m tools.bench clients`.

The clients alternate with the same server, which is another process and responses with constant bytes. The results are
in decision 13.
"""

import argparse
import asyncio
import json
import multiprocessing
import socket
import ssl
import statistics
import sys
import tempfile
import time
import types
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path

import aiohttp
import httpcore
import httpx
import uvloop

from component_base.pki import CertificateAuthority, CertificateUsage
from kubeclient.connection_pool import ConnectionPool

PATH = "/api/v1/namespaces/bench/pods/plain-1234/binding"
BODY = json.dumps(
    {
        "apiVersion": "v1",
        "kind": "Binding",
        "metadata": {"name": "plain-1234", "namespace": "bench", "uid": "5f3e0b0e-6b5c-4ac9-9a35-1d6d5e2f7a10"},
        "target": {"kind": "Node", "name": "node-17"},
    }
).encode()
HEADERS = {"User-Agent": "skiff", "Accept": "application/json", "Content-Type": "application/json"}
_STATUS = b'{"kind":"Status","status":"Success"}'
RESPONSE = b"HTTP/1.1 201 Created\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%b" % (
    len(_STATUS),
    _STATUS,
)
#: Sends one request and reads its whole response.
Post = Callable[[], Awaitable[object]]


async def serve(listener: socket.socket, tls: ssl.SSLContext) -> None:
    async def response(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while head := await reader.readuntil(b"\r\n\r\n"):
                length = head.lower().partition(b"content-length: ")[2].partition(b"\r\n")[0]
                await reader.readexactly(int(length))
                writer.write(RESPONSE)
        except (asyncio.IncompleteReadError, ConnectionError):
            writer.close()

    async with await asyncio.start_server(response, sock=listener, ssl=tls) as server:
        await server.serve_forever()


@asynccontextmanager
async def with_httpx(url: str, tls: ssl.SSLContext) -> AsyncIterator[Post]:
    async with httpx.AsyncClient(base_url=url, verify=tls) as client:
        yield lambda: client.post(PATH, content=BODY, headers=HEADERS)


@asynccontextmanager
async def with_httpcore(url: str, tls: ssl.SSLContext) -> AsyncIterator[Post]:
    async with httpcore.AsyncConnectionPool(ssl_context=tls, max_connections=100) as pool:
        yield lambda: pool.request("POST", url + PATH, headers=list(HEADERS.items()), content=BODY)


@asynccontextmanager
async def with_aiohttp(url: str, tls: ssl.SSLContext) -> AsyncIterator[Post]:
    async with aiohttp.ClientSession(url, connector=aiohttp.TCPConnector(ssl=tls)) as session:

        async def post() -> bytes:
            async with session.post(PATH, data=BODY, headers=HEADERS) as response:
                return await response.read()

        yield post


@asynccontextmanager
async def with_ours(url: str, tls: ssl.SSLContext) -> AsyncIterator[Post]:
    client = ConnectionPool(url, tls)

    async def post() -> bytes:
        reply = await client.send("POST", PATH, HEADERS, BODY, 60.0)
        try:
            return await reply.body()
        finally:
            await reply.close()

    yield post
    await client.close()


CLIENTS: dict[str, Callable[[str, ssl.SSLContext], AbstractAsyncContextManager[Post]]] = {
    "httpx": with_httpx,
    "httpcore": with_httpcore,
    "aiohttp": with_aiohttp,
    "kubeclient": with_ours,
}


async def cost(post: Post, concurrency: int, count: int) -> float:
    """Microseconds of CPU for each of `count` requests, of which so many are under way at a time."""

    async def several() -> None:
        for _ in range(count // concurrency):
            await post()

    await asyncio.gather(*(post() for _ in range(concurrency)))  # opens the connections
    start_time = time.process_time()
    await asyncio.gather(*(several() for _ in range(concurrency)))
    return (time.process_time() - start_time) / count * 1e6


async def measure(url: str, tls: ssl.SSLContext, rounds: int, count: int) -> None:
    samples: dict[tuple[str, int], list[float]] = {}
    for _ in range(rounds):
        for name, made in CLIENTS.items():
            async with made(url, tls) as post:
                for concurrency in (1, 16):
                    samples.setdefault((name, concurrency), []).append(await cost(post, concurrency, count))
    print(f"{'µs of CPU':14}{'one by one':>12}{'16 at once':>12}")
    for name in CLIENTS:
        print(
            f"{name:14}" + "".join(f"{statistics.median(samples[name, concurrency]):12.0f}" for concurrency in (1, 16))
        )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--count", type=int, default=1600, help="requests in a round")
    parser.add_argument("--sniffio", action="store_true", help="act as if sniffio were installed, for httpcore's sake")
    args = parser.parse_args()
    if args.sniffio:
        sniffio = types.ModuleType("sniffio")
        vars(sniffio)["current_async_library"] = lambda: "asyncio"
        sys.modules["sniffio"] = sniffio
    with tempfile.TemporaryDirectory(prefix="skiff-bench-") as name:
        directory, ca = Path(name), CertificateAuthority.create("bench")
        listener = socket.create_server(("127.0.0.1", 0))
        pair = directory / "server.crt", directory / "server.key"
        ca.issue("server", ips=["127.0.0.1"], usages=CertificateUsage.SERVER).write(*pair)
        (directory / "ca.crt").write_bytes(ca.certificate_pem)
        accepting = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        accepting.load_cert_chain(*pair)
        server = multiprocessing.get_context("fork").Process(
            target=lambda: uvloop.run(serve(listener, accepting)), daemon=True
        )
        server.start()
        try:
            trusting = ssl.create_default_context(cafile=str(directory / "ca.crt"))
            uvloop.run(measure(f"https://127.0.0.1:{listener.getsockname()[1]}", trusting, args.rounds, args.count))
        finally:
            server.kill()
