"""Programs that run to their end, whatever they do with their streams."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

import pytest
import uvloop

from component_base.subprocesses import ProcessResult, run_program


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run])
def test_input_output_errors_and_code(run: Callable[[Coroutine[Any, Any, ProcessResult]], ProcessResult]) -> None:
    command = ["sh", "-c", 'cat; echo "$WHO" >&2; exit 3']
    assert run(run_program(command, b"a" * 200_000, environment={"WHO": "me"})) == ProcessResult(
        3, b"a" * 200_000, b"me\n"
    )
    assert run(run_program(["sh", "-c", "kill -9 $$"])).code == -9


def test_a_program_may_ignore_its_input() -> None:
    assert uvloop.run(run_program(["true"], b"a" * 200_000)) == ProcessResult(0, b"", b"")


async def test_a_background_process_holds_nobody_up() -> None:
    ended = await run_program(["sh", "-c", "sleep 3 & echo done"])
    assert ended == ProcessResult(0, b"done\n", b"")


async def test_a_program_that_is_not_there() -> None:
    with pytest.raises(FileNotFoundError):
        await run_program(["/no/such/program"])


async def test_a_program_is_killed_when_its_time_is_over_or_nobody_waits(tmp_path: Path) -> None:
    with pytest.raises(TimeoutError):
        await run_program(["sleep", "60"], seconds=0.1)
    pid = tmp_path / "pid"
    running = asyncio.ensure_future(run_program(["sh", "-c", f"echo $$ > {pid}.part; mv {pid}.part {pid}; sleep 60"]))
    number = await asyncio.to_thread(written, pid)
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running
    with pytest.raises(ProcessLookupError):
        os.kill(number, 0)


def written(file: Path) -> int:
    while not file.exists():
        time.sleep(0.01)
    return int(file.read_text())
