"""Measurements and comparisons can be interrupted, and played clients wait their turn."""

import asyncio
import signal
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from bench.large import Load
from component_base.processes import children
from tests.waiting import eventually


def test_ctrl_c_ends_a_server_that_is_still_starting_and_says_one_line() -> None:
    command = ["env", "--default-signal=INT", sys.executable, "-m", "bench", "creates"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, cwd=Path(__file__).parents[2]) as bench:
        try:
            eventually(lambda: len(children(bench.pid)) >= 2 or bench.poll() is not None)
            started = children(bench.pid)
        finally:
            bench.send_signal(signal.SIGINT)
        assert bench.communicate()[1] == "bench: interrupted\n"
    assert bench.returncode == 130
    assert not [pid for pid in started if Path(f"/proc/{pid}").exists()]


@pytest.mark.parametrize("part", ["requests", "stories"])
def test_ctrl_c_ends_a_comparison_without_a_traceback(part: str) -> None:
    command = ["env", "--default-signal=INT", sys.executable, "-m", "compare", f"--only={part}", "--n=77"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, cwd=Path(__file__).parents[2]) as compare:
        try:
            eventually(lambda: len(children(compare.pid)) >= 2 or compare.poll() is not None)
        finally:
            compare.send_signal(signal.SIGINT)
        assert "Traceback" not in compare.communicate()[1]
    assert compare.returncode == 130


async def test_who_has_had_a_connection_waits_behind_the_others() -> None:
    sent = []

    async def exchange(path: str) -> bytes:
        sent.append(path)
        return await asyncio.sleep(0, b"{}")

    async def client(name: str) -> None:
        for _ in range(2):
            await load.ask("get", "GET", name)

    load = Load(Mock(), Mock())
    load.use([Mock(prepared=lambda _, path, *__: path, exchange=exchange)])
    await asyncio.gather(*map(client, "abc"))
    assert "".join(sent) == "abcabc"
