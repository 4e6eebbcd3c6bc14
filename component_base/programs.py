"""Runs a program to its end.

`asyncio.create_subprocess_exec` does the same. But uvloop copies the service's whole address space for it, which costs
several times the CPU and holds the service up: `findings/uvloop-forks-instead-of-vfork-for-subprocesses.sh`.
"""

import asyncio
import os
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from component_base.linux import memory_file
from component_base.processes import wait_for_foreign

#: More of what a program writes is not read.
MAX_OUTPUT = 16 << 20


@dataclass(frozen=True, slots=True)
class Ended:
    """`code` is negative if a signal has ended the program."""

    code: int
    output: bytes
    errors: bytes


async def run_program(
    command: Sequence[str],
    data: bytes = b"",
    *,
    environment: Mapping[str, str] | None = None,
    seconds: float | None = None,
) -> Ended:
    """Gives `data` to the program's standard input. Raises OSError if it cannot be started.

    Raises TimeoutError after `seconds`. Then, and after a cancellation, the program has been killed.
    """
    # Files in memory: unlike pipes they never fill up, and nobody can keep them open.
    with (
        os.fdopen(memory_file(), "wb") as given,
        os.fdopen(memory_file(), "rb") as output,
        os.fdopen(memory_file(), "rb") as errors,
    ):
        given.write(data)
        given.seek(0)
        process = subprocess.Popen(command, stdin=given, stdout=output, stderr=errors, env=environment)  # noqa: ASYNC220
        try:
            async with asyncio.timeout(seconds):
                await wait_for_foreign(process.pid)
        except (TimeoutError, asyncio.CancelledError):
            process.kill()
            await wait_for_foreign(process.pid)
            raise
        finally:
            code = process.poll()
        assert code is not None, "it has ended"
        return Ended(code, os.pread(output.fileno(), MAX_OUTPUT, 0), os.pread(errors.fileno(), MAX_OUTPUT, 0))
