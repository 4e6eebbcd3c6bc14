"""Runs subprocesses from an event loop, under the rules of `component_base.subprocesses`.

Prefer `run_subprocess`. For `start_subprocess`, uvloop copies the component's whole address space, which costs
several times the CPU and blocks the loop: `findings/uvloop/forks-instead-of-vfork-for-subprocesses.sh`.
"""

import asyncio
import fcntl
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from component_base import subprocesses
from component_base.linux import create_memfd
from component_base.processes import wait_for_pid
from component_base.size_limits import SizeLimitExceededError

#: A process that writes more to its standard output or error is killed.
MAX_OUTPUT = 16 << 20
_CHECK_SECONDS = 0.02
#: From fcntl(2); not every build of Python has their names.
_F_ADD_SEALS, _F_SEAL_GROW = 1033, 4


@dataclass(frozen=True, slots=True)
class ProcessResult:
    """The exit code, stdout and stderr of a subprocess. `code` is negative if a signal killed it."""

    code: int
    stdout: bytes
    stderr: bytes


class _OutputLimit:
    """Kills a process whose output files grow too large.

    It polls: RLIMIT_FSIZE would apply to its other files, too, and a file of fixed size breaks `>/dev/stderr`.
    """

    def __init__(self, process: subprocesses.Process, descriptors: Sequence[int]) -> None:
        self._process = process
        self._descriptors = descriptors
        self.timer = asyncio.get_running_loop().call_later(_CHECK_SECONDS, self._check)

    def is_exceeded(self) -> bool:
        return any(os.fstat(descriptor).st_size > MAX_OUTPUT for descriptor in self._descriptors)

    def _check(self) -> None:
        if not self.is_exceeded():
            self.timer = asyncio.get_running_loop().call_later(_CHECK_SECONDS, self._check)
            return
        for descriptor in self._descriptors:
            fcntl.fcntl(descriptor, _F_ADD_SEALS, _F_SEAL_GROW)  # its children may have the files, too
        self._process.kill()


async def start_subprocess(command: Sequence[str], **options: Any) -> asyncio.subprocess.Process:
    """Starts a command, like `asyncio.create_subprocess_exec`. Raises OSError."""
    argv, options = subprocesses.prepare(command, **options)
    return await asyncio.create_subprocess_exec(*argv, **options)  # noqa: TID251


async def run_subprocess(
    command: Sequence[str],
    data: bytes = b"",
    *,
    environment: Mapping[str, str] | None = None,
    timeout: float | None = None,
) -> ProcessResult:
    """Runs a command to completion with `data` on stdin. Raises OSError if it cannot be started.

    Raises TimeoutError after `timeout`, and SizeLimitExceededError after `MAX_OUTPUT` bytes. In both cases, and on
    cancellation, the process is killed.
    """
    # Files in memory: unlike pipes they never fill up, and nobody can keep them open.
    with (
        os.fdopen(create_memfd(), "wb") as stdin,
        os.fdopen(create_memfd(), "rb") as stdout,
        os.fdopen(create_memfd(), "rb") as stderr,
    ):
        stdin.write(data)
        stdin.seek(0)
        process = subprocesses.start(command, stdin=stdin, stdout=stdout, stderr=stderr, env=environment)
        limit = _OutputLimit(process, (stdout.fileno(), stderr.fileno()))
        try:
            async with asyncio.timeout(timeout):
                await wait_for_pid(process.pid)
        except (TimeoutError, asyncio.CancelledError):
            process.kill()
            await wait_for_pid(process.pid)
            raise
        finally:
            limit.timer.cancel()
            code = process.poll()
        if limit.is_exceeded():
            raise SizeLimitExceededError(MAX_OUTPUT, f"the output of {command[0]}")
        assert code is not None, "the process has exited"
        return ProcessResult(code, os.pread(stdout.fileno(), MAX_OUTPUT, 0), os.pread(stderr.fileno(), MAX_OUTPUT, 0))
