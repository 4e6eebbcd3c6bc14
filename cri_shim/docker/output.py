"""Copies a container's output from Docker's log to the log file that kubelets read.

Docker keeps the output itself (`docker logs` shows it), so none is lost while the shim is down. Both logs have the same
timestamps, from which a restarted shim knows where to resume.
"""

import asyncio
import logging
import struct
from datetime import UTC, datetime

from component_base import tasks
from component_base.rpc import RpcError
from cri_shim.docker.engine_api import DockerEngineClient
from cri_shim.records import ContainerRecord
from cri_shim.stdio.log_file import LogFile, log_line, logged_bytes

logger = logging.getLogger(__name__)

#: After a container exits, how long the log stream may be idle before the rest is fetched separately.
QUIET_SECONDS = 2.0

FRAME_HEADER = struct.Struct(">BxxxI")
STREAMS = {0: "stdout", 1: "stdout", 2: "stderr"}
TIMESTAMP_SIZE = len("2006-01-02T15:04:05.000000000Z ")
#: Docker splits longer lines, and each part has its own timestamp.
MAX_PART = 16 << 10


class StreamDemuxer:
    """Splits Docker's multiplexed (non-TTY) output into (stream, bytes) frames.

    See https://docs.docker.com/reference/api/engine/version/v1.41/#tag/Container
    """

    def __init__(self) -> None:
        self._buffer = b""

    def feed(self, data: bytes) -> list[tuple[str, bytes]]:
        self._buffer += data
        frames: list[tuple[str, bytes]] = []
        offset = 0
        while len(self._buffer) >= offset + FRAME_HEADER.size:
            stream_id, size = FRAME_HEADER.unpack_from(self._buffer, offset)
            if len(self._buffer) < offset + FRAME_HEADER.size + size:
                break
            frames.append(
                (
                    STREAMS.get(stream_id, "stderr"),
                    self._buffer[offset + FRAME_HEADER.size : offset + FRAME_HEADER.size + size],
                )
            )
            offset += FRAME_HEADER.size + size
        self._buffer = self._buffer[offset:]
        return frames


class TtyLogSplitter:
    """Splits a TTY log, which has no frames, at newlines and where Docker splits long lines."""

    def __init__(self) -> None:
        self.buffer = b""

    def feed(self, data: bytes) -> list[tuple[str, bytes]]:
        self.buffer += data
        frames: list[tuple[str, bytes]] = []
        while True:
            end = self.buffer.find(b"\n", TIMESTAMP_SIZE, TIMESTAMP_SIZE + MAX_PART + 1) + 1
            if not end and len(self.buffer) > TIMESTAMP_SIZE + MAX_PART:
                end = TIMESTAMP_SIZE + MAX_PART
            if not end:
                return frames
            frames.append(("stdout", self.buffer[:end]))
            self.buffer = self.buffer[end:]


def split_timestamp(entry: bytes) -> tuple[int, bytes]:
    """Returns a log entry's time in nanoseconds, and its text."""
    return parse_timestamp_ns(entry[: TIMESTAMP_SIZE - 1].decode("ascii")), entry[TIMESTAMP_SIZE:]


def parse_timestamp_ns(text: str) -> int:
    """Parses a Docker timestamp (RFC 3339, UTC, up to nine fractional digits) to epoch nanoseconds; 0 for year 1."""
    whole_seconds, _, fraction = text.removesuffix("Z").partition(".")
    if whole_seconds.startswith("0001-"):
        return 0
    seconds = int(datetime.fromisoformat(whole_seconds).replace(tzinfo=UTC).timestamp())
    return seconds * 1_000_000_000 + int((fraction or "0").ljust(9, "0"))


class DockerLogCopier:
    def __init__(self, docker: DockerEngineClient, record: ContainerRecord) -> None:
        self._docker = docker
        self._id = record.id
        self._log = LogFile(record.log_path, record.log_path_depth)
        self._tty = record.container_config().tty
        self._copy_task: asyncio.Task[None] | None = None
        self._chunks_read = 0

    def open(self) -> None:
        """Opens the log. Raises OSError."""
        self._log.open()

    reopen_log = open

    def follow(self) -> None:
        """Starts copying Docker's log, from after the last line in the CRI log."""
        self._copy_task = tasks.spawn(self._copy(self._last_copied_ns()), f"output of {self._id[:12]}")

    def stream_offsets(self, length: int) -> dict[str, int]:
        """Returns how many output bytes of each stream are in the first `length` bytes of the log."""
        lines = self._log.lines_until(length)
        return {stream: logged_bytes(lines, stream) for stream in ("stdout", "stderr")}

    @property
    def is_done(self) -> bool:
        return self._copy_task is None or self._copy_task.done()

    def _last_copied_ns(self) -> int:
        line, mtime_ns = self._log.last_entry()
        # An empty file is as old as its creation; earlier output is in the file that the kubelet has moved away.
        return parse_timestamp_ns(line.partition(b" ")[0].decode("ascii", "replace")) if line else mtime_ns

    async def _copy(self, since: int, follow: bool = True) -> None:
        splitter = TtyLogSplitter() if self._tty else StreamDemuxer()
        parameters: dict[str, str | int] = {
            "follow": int(follow),
            "stdout": 1,
            "stderr": 1,
            "timestamps": 1,
            "since": f"{since // 1_000_000_000}.{since % 1_000_000_000:09d}",
        }
        try:
            async for data in self._docker.stream("GET", f"/containers/{self._id}/logs", parameters):
                self._chunks_read += 1
                self._append(splitter.feed(data), since)
        except RpcError as error:
            logger.warning("log stream of container %s failed: %s", self._id, error.message)
        if isinstance(splitter, TtyLogSplitter) and not follow and len(splitter.buffer) > TIMESTAMP_SIZE:
            self._append([("stdout", splitter.buffer)], since)  # no line break follows the final output

    def _append(self, frames: list[tuple[str, bytes]], since: int) -> None:
        entries = ((stream, *split_timestamp(entry)) for stream, entry in frames)
        self._log.append(
            b"".join(log_line(stream, time_ns, text) for stream, time_ns, text in entries if time_ns > since)
        )

    async def wait_drained(self) -> None:
        """Returns when all output of the exited container is in the log."""
        copy_task = self._copy_task
        last_count = -1
        while copy_task is not None and not copy_task.done() and last_count != self._chunks_read:
            last_count = self._chunks_read
            await asyncio.wait([copy_task], timeout=QUIET_SECONDS)
        if copy_task is not None:
            # Docker's follow stream may be slow, never close, or close early. A request without `follow` returns
            # everything.
            copy_task.cancel()
            await asyncio.wait([copy_task])
            await self._copy(self._last_copied_ns(), follow=False)

    def close(self, *, remove: bool = False) -> None:
        del remove  # Docker's own log goes with the container.
        if self._copy_task is not None:
            self._copy_task.cancel()
        self._log.close()
