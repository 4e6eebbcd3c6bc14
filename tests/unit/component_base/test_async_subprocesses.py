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

from component_base.async_subprocesses import ProcessResult, run_subprocess


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run])
def test_input_output_errors_and_code(run: Callable[[Coroutine[Any, Any, ProcessResult]], ProcessResult]) -> None:
    command = ["sh", "-c", 'cat; echo "$WHO" >&2; exit 3']
    assert run(run_subprocess(command, b"a" * 200_000, environment={"WHO": "me"})) == ProcessResult(
        3, b"a" * 200_000, b"me\n"
    )
    assert run(run_subprocess(["sh", "-c", "kill -9 $$"])).code == -9


def test_subprocess_may_ignore_stdin() -> None:
    assert uvloop.run(run_subprocess(["true"], b"a" * 200_000)) == ProcessResult(0, b"", b"")


async def test_background_process_does_not_block() -> None:
    ended = await run_subprocess(["sh", "-c", "sleep 3 & echo done"])
    assert ended == ProcessResult(0, b"done\n", b"")


async def test_missing_executable() -> None:
    with pytest.raises(FileNotFoundError):
        await run_subprocess(["/no/such/program"])


async def test_process_is_killed_on_timeout_or_cancel(tmp_path: Path) -> None:
    with pytest.raises(TimeoutError):
        await run_subprocess(["sleep", "60"], timeout=0.1)
    pid = tmp_path / "pid"
    running = asyncio.ensure_future(
        run_subprocess(["sh", "-c", f"echo $$ > {pid}.part; mv {pid}.part {pid}; sleep 60"])
    )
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
