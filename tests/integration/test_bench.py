"""Measurements and comparisons can be interrupted, and simulated clients wait their turn."""

import asyncio
import signal
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from component_base.processes import child_pids
from tests.support.waiting import eventually
from tools.bench.large import Load


@pytest.mark.slow
def test_ctrl_c_stops_starting_server_with_short_message() -> None:
    command = ["env", "--default-signal=INT", sys.executable, "-m", "tools.bench", "creates"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, cwd=Path(__file__).parents[2]) as bench:
        try:
            eventually(lambda: len(child_pids(bench.pid)) >= 2 or bench.poll() is not None)
            started = child_pids(bench.pid)
        finally:
            bench.send_signal(signal.SIGINT)
        assert bench.communicate()[1] == "bench: interrupted\n"
    assert bench.returncode == 130
    assert not [pid for pid in started if Path(f"/proc/{pid}").exists()]


@pytest.mark.slow
@pytest.mark.parametrize("part", ["requests", "scenarios"])
def test_ctrl_c_stops_comparison_without_traceback(part: str) -> None:
    command = ["env", "--default-signal=INT", sys.executable, "-m", "tools.compare", f"--only={part}", "--n=77"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, cwd=Path(__file__).parents[2]) as compare:
        try:
            eventually(lambda: len(child_pids(compare.pid)) >= 2 or compare.poll() is not None)
        finally:
            compare.send_signal(signal.SIGINT)
        assert "Traceback" not in compare.communicate()[1]
    assert compare.returncode == 130


async def test_connections_are_shared_fairly() -> None:
    sent = []

    async def exchange(path: str) -> bytes:
        sent.append(path)
        return await asyncio.sleep(0, b"{}")

    async def client(name: str) -> None:
        for _ in range(2):
            await load.request("get", "GET", name)

    load = Load(Mock(), Mock())
    load.use([Mock(prepared=lambda _, path, *__: path, exchange=exchange)])
    await asyncio.gather(*map(client, "abc"))
    assert "".join(sent) == "abcabc"
