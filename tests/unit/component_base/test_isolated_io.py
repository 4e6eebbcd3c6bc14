"""Calls that never return."""

import asyncio
import subprocess
import sys
import threading

import pytest

from component_base.isolated_io import run_isolated, run_isolated_with_timeout
from tests.support.waiting import SECONDS


async def test_stuck_calls_block_only_their_keys_and_retries_add_no_threads() -> None:
    released, calls, paths = threading.Event(), list[str](), [f"/nas/{number}" for number in range(40)]

    def hang(path: str) -> None:
        calls.append(path)
        released.wait()

    for path in paths * 2:
        with pytest.raises(TimeoutError, match=f"{path} is not responding"):
            await run_isolated_with_timeout(path, hang, path, timeout=0.001)
    async with asyncio.timeout(SECONDS):
        assert await run_isolated("/other", abs, -1) == await asyncio.to_thread(abs, -1) == 1
        later = asyncio.gather(*(run_isolated(path, released.is_set) for path in paths))
        await asyncio.sleep(0.01)
        released.set()
        assert all(await later)
    assert sorted(calls) == sorted(paths)


def test_a_stuck_call_does_not_prevent_the_exit() -> None:
    program = "import asyncio, signal; from component_base.isolated_io import run_isolated_with_timeout\n"
    program += "asyncio.run(run_isolated_with_timeout('/nas', signal.pause, timeout=0.01))"
    assert (
        b"not responding"
        in subprocess.run([sys.executable, "-c", program], capture_output=True, timeout=SECONDS, check=False).stderr
    )
