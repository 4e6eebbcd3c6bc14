"""Compares uploads through the Ingress proxy with Traefik, over a relay on loopback that delays both directions.

Needs curl, and Traefik 3, for example from conda-forge. The relay adds latency but no congestion control.
"""

import argparse
import asyncio
import json
import os
import shutil
import statistics
import subprocess
import tempfile
import time
from contextlib import AsyncExitStack, closing, suppress
from functools import partial
from pathlib import Path

from component_base.pki import CertificateAuthority, CertificateUsage
from component_base.processes import cpu_seconds
from contracts.routes import encode_routes_secret
from tests.integration.ports import free_ports
from tools.bench import ingress

ROUND_TRIP_SECONDS, MEGABYTES, ROUNDS = 0.05, 10, 5


async def delay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    loop = asyncio.get_running_loop()
    with suppress(OSError):
        while data := await reader.read(1 << 20):
            loop.call_later(ROUND_TRIP_SECONDS / 2, writer.write, data)
    loop.call_later(ROUND_TRIP_SECONDS / 2, writer.close)


async def relay(port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    far_reader, far_writer = await asyncio.open_connection("127.0.0.1", port)
    await asyncio.gather(delay(reader, far_writer), delay(far_reader, writer))


async def application(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with closing(writer):
        await reader.readuntil(b"\r\n\r\n")
        await reader.readexactly(MEGABYTES * 10**6)
        writer.write(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")


async def upload(port: int, version: str, file: Path) -> float | None:
    """Returns the seconds of one upload, including the TLS handshake, or None if it fails."""
    command = ["curl", "-sk", "-m60", "--noproxy", "*", f"--http{version}", "-T", str(file), "-H", "Expect:"]
    command += ["-H", f"Host: {ingress.HOST}", "-w", "%{http_code} %{http_version} %{time_total}"]
    curl = await asyncio.create_subprocess_exec(*command, f"https://127.0.0.1:{port}/", stdout=subprocess.PIPE)
    *result, seconds = (await curl.communicate())[0].decode().split()
    return float(seconds) if result == ["204", version] else None


def start_traefik(binary: str, directory: Path, port: int, backend: int) -> subprocess.Popen[bytes]:
    router = {"rule": "PathPrefix(`/`)", "service": "app", "tls": {}}
    service = {"loadBalancer": {"servers": [{"url": f"http://127.0.0.1:{backend}"}]}}
    config = directory / "traefik.yaml"
    config.write_text(json.dumps({"http": {"routers": {"app": router}, "services": {"app": service}}}))
    flags = [f"--entrypoints.https.address=127.0.0.1:{port}", f"--providers.file.filename={config}"]
    return subprocess.Popen([binary, *flags, "--global.checknewversion=false"], stdout=subprocess.DEVNULL)


async def compare(binary: str, directory: Path) -> None:
    backend, http, ours, theirs, our_relay, their_relay = free_ports(6)
    file = directory / "upload"
    file.write_bytes(os.urandom(MEGABYTES * 10**6))
    proxy, process, informers, secrets = ingress.http_proxy(directory / "haproxy", os.cpu_count() or 1)
    pair = CertificateAuthority.create("bench").issue(ingress.HOST, usages=CertificateUsage.SERVER)
    document = ingress.routes(1, http, (pair.certificate + pair.key).decode(), tls_port=ours)
    ingress.put_slice(informers, "application", ["127.0.0.1"], backend)
    ingress.put(secrets, {"metadata": {"name": "x", "namespace": "n"}, "data": encode_routes_secret(document)})
    async with AsyncExitStack() as stack:
        stack.callback((await asyncio.start_server(application, "127.0.0.1", backend)).close)
        for port, target in ((our_relay, ours), (their_relay, theirs)):
            stack.callback((await asyncio.start_server(partial(relay, target), "127.0.0.1", port)).close)
        stack.push_async_callback(process.stop)
        await proxy.sync()
        traefik = stack.enter_context(start_traefik(binary, directory, theirs, backend))
        stack.callback(traefik.kill)
        deadline = time.monotonic() + 30
        while await upload(theirs, "2", file) is None:
            if time.monotonic() > deadline:
                raise SystemExit("Traefik did not start")
            await asyncio.sleep(0.5)
        sides = (our_relay, partial(ingress.spent, process.pid)), (their_relay, partial(cpu_seconds, traefik.pid))
        print(f"{MEGABYTES} MB at {ROUND_TRIP_SECONDS * 1000:.0f} ms RTT, median of {ROUNDS}: skiff, Traefik, ratio")
        for version in ("2", "1.1"):
            times: dict[int, list[float]] = {our_relay: [], their_relay: []}
            before = {port: cpu() for port, cpu in sides}
            for port in [*times] * ROUNDS:
                if (seconds := await upload(port, version, file)) is None:
                    raise SystemExit(f"an upload by HTTP/{version} failed")
                times[port].append(seconds)
            medians = {port: statistics.median(values) for port, values in times.items()}
            cells = [
                f"{medians[port]:6.2f} s ({(cpu() - before[port]) / ROUNDS * 1000:3.0f} ms CPU)" for port, cpu in sides
            ]
            print(f"HTTP/{version:4}", *cells, f"{medians[our_relay] / medians[their_relay]:6.2f}")
        await asyncio.sleep(4 * ROUND_TRIP_SECONDS)  # the relays close their connections


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--traefik", default="traefik", metavar="BINARY")
    if (binary := shutil.which(parser.parse_args().traefik)) is None:
        parser.error("Traefik is missing; install it from conda-forge, and pass ARGS=--traefik=BINARY to make")
    with tempfile.TemporaryDirectory(prefix="bench-upload-") as directory:
        asyncio.run(compare(binary, Path(directory)))
