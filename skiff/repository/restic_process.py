"""Waits for a running restic, and collects its output within a limit."""

import io
import os
import re
import selectors
import signal
import subprocess
from collections.abc import Callable

from component_base import subprocesses
from component_base.clock import SystemClock
from skiff.errors import CommandError
from skiff.repository import read_limits, restic_output
from skiff.repository.read_limits import STRING_BYTES, TooLargeError

CHECK_SECONDS = 0.1
MAX_OUTPUT_BYTES = 512 << 20
_CHUNK_BYTES = 64 << 10
#: Errors are decoded, split into lines and searched, which makes several copies.
_ERROR_COPIES = 4


class ProcessMonitor:
    """A process with a `memory_limit` in bytes reads untrusted data, so its output gets the smaller `read_limits`.

    `check` is called every CHECK_SECONDS, and ends the process by raising an error.
    """

    def __init__(self, process: subprocesses.Process, memory_limit: int, check: Callable[[], None]) -> None:
        self._process = process
        self._memory_limit = memory_limit
        self._check = check
        self._stdout, self._stderr = io.BytesIO(), io.BytesIO()
        self._remaining = min(MAX_OUTPUT_BYTES, read_limits.output_bytes()) if memory_limit else MAX_OUTPUT_BYTES
        self._selector = selectors.PollSelector()
        for pipe, buffer in ((process.stdout, self._stdout), (process.stderr, self._stderr)):
            if pipe:
                self._selector.register(pipe, selectors.EVENT_READ, buffer)

    def wait(
        self, timeout: float, interval: float, abort_on: str, report: Callable[[str], None]
    ) -> subprocess.CompletedProcess[bytes]:
        """Reports the progress every `interval` seconds, and interrupts the process if its errors match `abort_on`.

        Raises TooLargeError, TimeoutExpired, and what `check` raises. The process has then ended.
        """
        process = self._process
        for _ in range(int(timeout / interval)):
            if self._read(interval):
                break
            if abort_on and re.search(abort_on.encode(), self._stderr.getvalue()):
                process.send_signal(signal.SIGINT)
            report(restic_output.progress(self._stdout.getvalue()[-4096:]))
        else:
            process.kill()
            raise subprocess.TimeoutExpired(process.args, timeout, stderr=self._stderr.getvalue())
        code, errors = process.wait(), self._stderr.getvalue()
        if code and self._memory_limit and re.search(restic_output.OUT_OF_MEMORY, errors):
            raise TooLargeError(f"needs more than {self._memory_limit >> 20} MiB of memory")
        return subprocess.CompletedProcess(process.args, code, self._stdout.getvalue(), errors)

    def _read(self, seconds: float) -> bool:
        """Returns whether the pipes have closed."""
        try:
            for _ in range(max(1, round(seconds / CHECK_SECONDS))):
                if self._read_briefly():
                    return True
                self._check()
        except (CommandError, OSError):
            self._process.kill()
            # The pipes close with the last confined process, so nothing writes afterwards.
            for key in self._selector.get_map().values():
                while os.read(key.fd, _CHUNK_BYTES):
                    pass
            raise
        return False

    def _read_briefly(self) -> bool:
        clock = SystemClock()
        deadline = clock.monotonic() + CHECK_SECONDS
        while self._selector.get_map():
            if (seconds := deadline - clock.monotonic()) <= 0:
                return False
            for key, _ in self._selector.select(seconds):
                chunk = os.read(key.fd, _CHUNK_BYTES)
                if not chunk:
                    self._selector.unregister(key.fileobj)
                if key.data is self._stderr and self._memory_limit:
                    self._remaining -= _ERROR_COPIES * len(chunk) + STRING_BYTES * chunk.count(b"\n")
                else:
                    self._remaining -= len(chunk)
                if self._remaining < 0:
                    raise TooLargeError("lists too much")
                key.data.write(chunk)
        return True
