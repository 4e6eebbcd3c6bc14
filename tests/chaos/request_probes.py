"""Clients that send requests repeatedly, and record when each began and whether it got a response.

python -m tests.chaos.request_probes http ADDRESS            a Service
python -m tests.chaos.request_probes name SERVER NAME        a DNS server
python -m tests.chaos.request_probes command PROGRAM WORD…   succeeds if the program does
"""

from __future__ import annotations

import asyncio
import itertools
import socket
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from tests.integration.high_availability.clients import ROOT
from tests.support.hosts.host import Host
from tests.support.waiting import eventually

ASK_SECONDS, TIMEOUT_SECONDS = 0.05, 1.0
FEW = 5


async def http(address: str) -> bool:
    reader, writer = await asyncio.open_connection(address, 80)
    writer.write(b"GET / HTTP/1.0\r\n\r\n")
    answered = b" 200 " in await reader.read()
    writer.close()
    return answered


async def name(server: str, wanted: str) -> bool:
    """Whether the server knows an address of the name."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in wanted.split("."))
    question = b"\x5f\x1f\x01\0\0\x01\0\0\0\0\0\0" + labels + b"\0\0\x01\0\x01"
    loop = asyncio.get_running_loop()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asking:
        asking.setblocking(False)
        await loop.sock_connect(asking, (server, 53))
        await loop.sock_sendall(asking, question)
        return (await loop.sock_recv(asking, 512))[6:8] != b"\0\0"


async def probe_forever(once: Callable[[], Awaitable[bool]]) -> None:
    """Every 50 ms, whether the last request completed or not."""

    async def noted() -> None:
        began, answered = time.monotonic(), False
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                answered = await once()
        except OSError:
            pass
        print(began, int(answered), flush=True)

    async with asyncio.TaskGroup() as group:
        while True:
            group.create_task(noted())
            await asyncio.sleep(ASK_SECONDS)


def run_repeatedly(command: Sequence[str]) -> None:
    while True:
        began = time.monotonic()
        print(began, int(subprocess.run(command, capture_output=True, check=False).returncode == 0), flush=True)


def read_results(log: Path) -> list[tuple[float, bool]]:
    """Returns the start time and success of each request, in order."""
    lines = log.read_text().rpartition("\n")[0].splitlines()
    return sorted((float(began), answered == "1") for began, answered in (line.split() for line in lines))


def longest_gap(questions: Sequence[tuple[float, bool]], after: float = 0) -> float:
    """The longest time without a response that ended after this moment."""
    times = [began for began, answered in questions if answered]
    return max(later - earlier for earlier, later in itertools.pairwise(times) if later > after)


def failing(questions: Sequence[tuple[float, bool]]) -> list[float]:
    """When at least a quarter of ten questions in a row failed: single ones fail on a busy host, too."""
    parts = (questions[at : at + 10] for at in range(0, len(questions), 10))
    return [part[-1][0] for part in parts if sum(not answered for _, answered in part) >= 3]


def successes_since(log: Path, moment: float = 0) -> int:
    return sum(answered for began, answered in read_results(log) if began > moment)


@contextmanager
def client(host: Host, label: str, *words: str | Path) -> Iterator[Path]:
    """Sends requests from this host; yields the log when there were responses."""
    log = host.directory / f"asking-{label}.log"
    with log.open("wb") as output:
        command = host.command(sys.executable, "-m", "tests.chaos.request_probes", *words)
        process = subprocess.Popen(command, stdout=output, stderr=subprocess.DEVNULL, cwd=ROOT)
    try:
        eventually(lambda: successes_since(log) >= FEW, f"answers to {label}")
        yield log
    finally:
        process.kill()
        process.wait()


if __name__ == "__main__":
    kind, *given = sys.argv[1:]
    if kind == "command":
        run_repeatedly(given)
    else:
        asyncio.run(probe_forever(partial(http, *given) if kind == "http" else partial(name, *given)))
