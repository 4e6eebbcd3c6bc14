"""Reads HAProxy's access log from its pipe, serves it to the kubelet, and writes it to a file if that is enabled.

No step waits for a later one: HAProxy drops lines while the pipe is full, and this module while the disk is behind.
"""

import asyncio
import fcntl
import logging
import os
import queue
import secrets
import threading
from contextlib import closing, suppress
from pathlib import Path
from urllib.parse import parse_qsl

import msgspec

from component_base.clock import Clock
from component_base.linux import bind_private_socket
from component_base.metric_types import Counter
from component_base.rotated_file import RotatedFile, RotationPolicy
from contracts import ingress_traffic
from kube_proxy.ingress.process import HaproxyError, HaproxyProcess
from kube_proxy.ingress.traffic import TrafficStore

log = logging.getLogger(__name__)
#: Lines gather in the pipe for this long, so that a busy HAProxy does not wake this process for each request.
BATCH_SECONDS = 0.1
DROP_CHECK_SECONDS = 10.0
ROTATION = RotationPolicy(max_size=20, max_age=0, max_backups=4)
MAX_QUEUED_BYTES = 8 << 20
DROPPED_LINES = Counter(
    "skiff_ingress_log_lines_dropped_total",
    "Access log lines lost at the pipe from HAProxy, whose requests no metric counts, or at the file",
    ("at",),
)


class LogFileWriter:
    """Appends to a rotated file in a thread of its own, so that a stalled disk delays nothing else."""

    def __init__(self, path: Path, clock: Clock) -> None:
        self._path = path
        self._clock = clock
        self._queue = queue.SimpleQueue[str | None]()
        #: Each thread writes only one of them.
        self._queued_bytes = self._handled_bytes = 0
        self._file: RotatedFile | None = None
        self._is_failing = False
        self.write("")  # fail2ban does not start without the file
        threading.Thread(target=self._run, name="access log", daemon=True).start()

    def write(self, lines: str) -> None:
        if self._queued_bytes - self._handled_bytes + len(lines) > MAX_QUEUED_BYTES:
            DROPPED_LINES.add("file", by=lines.count("\n"))
            return
        self._queued_bytes += len(lines)
        self._queue.put(lines)

    def close(self) -> None:
        """Ends the thread once it has written the queued lines."""
        self._queue.put(None)

    def _run(self) -> None:
        while (lines := self._queue.get()) is not None:
            try:
                self._append(lines)
                self._is_failing = False
            except OSError as error:
                DROPPED_LINES.add("file", by=lines.count("\n"))
                if not self._is_failing:
                    log.error("dropping access log lines until %s can be written: %s", self._path, error)
                self._is_failing = True
            self._handled_bytes += len(lines)
        if self._file is not None:
            self._file.close()

    def _append(self, lines: str) -> None:
        if self._file is None:
            self._file = RotatedFile(self._path, ROTATION, self._clock)
        try:
            self._file.write(lines.encode())
        finally:
            if self._file.last_rotated is not None:
                self._file.last_rotated = None
                self._file.clean_up_backups()


class AccessLog:
    def __init__(self, process: HaproxyProcess, clock: Clock, file: Path | None = None) -> None:
        """`file` is written only after `enable_file`."""
        self.store = TrafficStore(secrets.token_hex(4))
        self._process = process
        self._clock = clock
        self._started = clock.monotonic()
        self._file = file
        self._writer: LogFileWriter | None = None
        self._has_new_lines = asyncio.Event()

    def enable_file(self, is_enabled: bool) -> None:
        if is_enabled and self._writer is None and self._file is not None:
            self._writer = LogFileWriter(self._file, self._clock)
        elif not is_enabled and self._writer is not None:
            self._writer.close()
            self._writer = None

    async def run(self) -> None:
        """Reads and serves the log until it is cancelled. Raises OSError.

        Set the store's routes first: the pipe holds the lines of the time in which kube-proxy did not run.
        """
        pipe = self._process.open_log_pipe()
        try:
            listener = bind_private_socket(self._process.directory / ingress_traffic.SOCKET)
            with closing(await asyncio.start_unix_server(self._respond, sock=listener)):
                async with asyncio.TaskGroup() as group:
                    group.create_task(self._count_drops())
                    await self._read(pipe)
        finally:
            os.close(pipe)

    async def _read(self, pipe: int) -> None:
        loop, readable = asyncio.get_running_loop(), asyncio.Event()
        # Each line is one atomic write, so reading everything never splits one. Half an address could be banned.
        capacity = fcntl.fcntl(pipe, fcntl.F_GETPIPE_SZ)
        while True:
            readable.clear()
            loop.add_reader(pipe, readable.set)
            try:
                await readable.wait()
            finally:
                loop.remove_reader(pipe)
            with suppress(BlockingIOError):
                lines = self.store.add(os.read(pipe, capacity), self._clock.now())
                self._has_new_lines.set()
                if lines and self._writer is not None:
                    self._writer.write(lines)
            await self._clock.sleep(BATCH_SECONDS)

    async def _count_drops(self) -> None:
        """Follows the current worker's count of the lines that it could not write, while there are requests."""
        worker, counted = "", 0
        while True:
            await self._has_new_lines.wait()
            self._has_new_lines.clear()
            with suppress(HaproxyError):
                info = await self._process.worker_info()
                dropped = int(info.get("DroppedLogs", 0))
                if "Pid" in info:
                    DROPPED_LINES.add("pipe", by=dropped - counted if info["Pid"] == worker else dropped)
                    worker, counted = info["Pid"], dropped
            await self._clock.sleep(DROP_CHECK_SECONDS)

    async def _respond(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Responds to one query of the kubelet. An invalid one gets no response."""
        with closing(writer), suppress(OSError, ValueError, msgspec.ValidationError):
            parameters = dict(parse_qsl((await reader.readline()).decode().strip()))
            query = msgspec.convert(parameters, ingress_traffic.NodeQuery, strict=False)
            minutes = min(int(self._clock.monotonic() - self._started) // 60, ingress_traffic.MINUTES)
            report = msgspec.structs.replace(self.store.report(query, self._clock.now()), countedMinutes=minutes)
            writer.write(msgspec.json.encode(report))
            await writer.drain()
