"""Which unresponsive processes the supervisor restarts, and which it leaves alone."""

import asyncio
import os
import socket
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from component_base.clock import SystemClock
from component_base.grpcio.server import serve_unix
from skiff.node.config.component_processes import ComponentProcess, Probe
from skiff.node.config.settings import Layout
from skiff.node.host.probe import ReadinessProber
from skiff.node.supervisor import hang_detection, liveness
from skiff.node.supervisor.daemon import Supervisor
from skiff.node.supervisor.hang_detection import HangDetector, ProcessSample
from tests.support.waiting import until

#: Serves one connection, and then sleeps.
DEADLOCK = """
import pathlib, socket, sys, time
pathlib.Path(sys.argv[1]).unlink(missing_ok=True)
server = socket.socket(socket.AF_UNIX)
server.bind(sys.argv[1])
server.listen(1)
server.accept()
time.sleep(300)
"""


def probes_until_kill(detector: HangDetector, sample: Callable[[int], ProcessSample], started: bool = True) -> int:
    """Returns 0 if the process survives 1000 failed probes."""
    detector.reset()
    return next((count for count in range(1, 1000) if detector.record_failure(sample(count), started)), 0)


@pytest.mark.parametrize(
    ("sample", "started", "expected"),
    [
        pytest.param(lambda _: ProcessSample("SS"), True, 6, id="deadlock"),
        pytest.param(lambda _: ProcessSample("TT"), False, 6, id="stopped while starting"),
        pytest.param(lambda n: ProcessSample("RS", 9.5 * n), True, 33, id="endless loop"),
        pytest.param(lambda n: ProcessSample("RS", 0.05 * n), True, 0, id="starved of CPU"),
        pytest.param(lambda n: ProcessSample("S", 0.1 * n, wakeups=1900 * n), True, 0, id="throttles a flood"),
        pytest.param(lambda _: ProcessSample("SD"), True, 0, id="frozen disk"),
        pytest.param(lambda n: ProcessSample("S" if n % 4 else "D"), True, 0, id="slow disk"),
        pytest.param(lambda n: ProcessSample("S", major_faults=n), True, 0, id="swapping"),
        pytest.param(lambda _: ProcessSample("t"), True, 0, id="debugger"),
        pytest.param(lambda _: ProcessSample("S"), False, 0, id="waits for a dependency before it listens"),
    ],
)
def test_hung_or_slow(sample: Callable[[int], ProcessSample], started: bool, expected: int) -> None:
    assert probes_until_kill(HangDetector(), sample, started) == expected


def test_repeated_hangs_back_off_until_the_process_stays_healthy() -> None:
    detector = HangDetector()
    assert [probes_until_kill(detector, lambda _: ProcessSample("S")) for _ in range(6)] == [6, 12, 24, 48, 96, 96]
    for _ in range(hang_detection.RECOVERY_PROBES):
        detector.record_success()
    assert probes_until_kill(detector, lambda _: ProcessSample("S")) == 6


def test_wakeups_are_sampled() -> None:
    assert hang_detection.sample([os.getppid()]).wakeups > 0


def test_one_response_clears_the_failures() -> None:
    detector = HangDetector()
    for _ in range(20):
        assert not detector.record_failure(ProcessSample("S"), True)
        detector.record_success()


async def test_an_error_response_is_alive_and_a_closed_port_is_not() -> None:
    def respond(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 503 no quorum\r\n\r\n")
        writer.close()

    async with await asyncio.start_server(respond, "127.0.0.1", 0) as server:
        probe = Probe(url=f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/readyz")
        assert await liveness.component_responds(0, probe)
    assert not await liveness.component_responds(0, probe)


@pytest.mark.parametrize("scheme", ["http", "https"])
async def test_a_connection_in_the_backlog_is_no_response(scheme: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(liveness, "TIMEOUT_SECONDS", 0.1)
    with socket.create_server(("127.0.0.1", 0)) as server:
        assert not await liveness.component_responds(0, Probe(url=f"{scheme}://127.0.0.1:{server.getsockname()[1]}/"))


async def test_a_grpc_server_needs_its_event_loop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    probe = Probe(socket=tmp_path / "s")
    async with serve_unix(str(probe.socket), []):
        assert await liveness.component_responds(0, probe)
        monkeypatch.setattr(liveness, "TIMEOUT_SECONDS", 0.2)
        with ThreadPoolExecutor() as pool:  # waiting for the result blocks the server's loop
            assert not pool.submit(asyncio.run, liveness.component_responds(0, probe)).result()


async def test_the_supervisor_restarts_a_deadlocked_process(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(liveness, "PERIOD_SECONDS", 0.02)
    monkeypatch.setattr(liveness, "TIMEOUT_SECONDS", 0.02)
    layout = Layout.of(tmp_path)
    layout.run.mkdir()
    path = tmp_path / "s"
    process = ComponentProcess("server", (sys.executable, "-c", DEADLOCK, str(path)), Probe(socket=path))
    supervisor = Supervisor([process], layout, SystemClock(), ReadinessProber())
    task = asyncio.ensure_future(supervisor.run())
    try:
        await until(lambda: supervisor.status.processes[0].restarts)
    finally:
        supervisor.stop()
        await task
    assert supervisor.status.processes[0].last_exit == "failed its liveness probe (it is idle) and was killed"
