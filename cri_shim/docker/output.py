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
from cri_shim.docker.engine_api import Docker
from cri_shim.records import ContainerRecord
from cri_shim.stdio.log_file import LogFile, log_line, logged_bytes

logger = logging.getLogger(__name__)

#: After a container exits, how long the log stream may be idle before the rest is fetched separately.
QUIET_SECONDS = 2.0

HEAD = struct.Struct(">BxxxI")
STREAMS = {0: "stdout", 1: "stdout", 2: "stderr"}
STAMP_SIZE = len("2006-01-02T15:04:05.000000000Z ")
#: Docker splits longer lines, and each part has its own timestamp.
MAX_PART = 16 << 10


class StreamDemuxer:
    """Splits Docker's multiplexed (non-TTY) output into (stream, bytes) frames.

    See https://docs.docker.com/reference/api/engine/version/v1.41/#tag/Container
    """

    def __init__(self) -> None:
        self._held = b""

    def feed(self, data: bytes) -> list[tuple[str, bytes]]:
        self._held += data
        found: list[tuple[str, bytes]] = []
        at = 0
        while len(self._held) >= at + HEAD.size:
            number, size = HEAD.unpack_from(self._held, at)
            if len(self._held) < at + HEAD.size + size:
                break
            found.append((STREAMS.get(number, "stderr"), self._held[at + HEAD.size : at + HEAD.size + size]))
            at += HEAD.size + size
        self._held = self._held[at:]
        return found


class TtyLogSplitter:
    """Splits a TTY log, which has no frames, at newlines and where Docker splits long lines."""

    def __init__(self) -> None:
        self.held = b""

    def feed(self, data: bytes) -> list[tuple[str, bytes]]:
        self.held += data
        found: list[tuple[str, bytes]] = []
        while True:
            end = self.held.find(b"\n", STAMP_SIZE, STAMP_SIZE + MAX_PART + 1) + 1
            if not end and len(self.held) > STAMP_SIZE + MAX_PART:
                end = STAMP_SIZE + MAX_PART
            if not end:
                return found
            found.append(("stdout", self.held[:end]))
            self.held = self.held[end:]


def stamped(entry: bytes) -> tuple[int, bytes]:
    """Returns a log entry's time in nanoseconds, and its text."""
    return nanoseconds(entry[: STAMP_SIZE - 1].decode("ascii")), entry[STAMP_SIZE:]


def nanoseconds(text: str) -> int:
    """Parses a Docker timestamp (RFC 3339, UTC, up to nine fractional digits) to epoch nanoseconds; 0 for year 1."""
    whole, _, fraction = text.removesuffix("Z").partition(".")
    if whole.startswith("0001-"):
        return 0
    seconds = int(datetime.fromisoformat(whole).replace(tzinfo=UTC).timestamp())
    return seconds * 1_000_000_000 + int((fraction or "0").ljust(9, "0"))


class DockerOutput:
    def __init__(self, docker: Docker, record: ContainerRecord) -> None:
        self._docker, self._id = docker, record.id
        self._log = LogFile(record.log_path, record.log_own)
        self._tty = record.container_config().tty
        self._copying: asyncio.Task[None] | None = None
        self._pieces = 0

    def open(self) -> None:
        """Opens the log. Raises OSError."""
        self._log.open()

    reopen_log = open

    def follow(self) -> None:
        """Starts copying Docker's log, from after the last line in the CRI log."""
        self._copying = tasks.spawn(self._copy(self._copied_until()), f"output of {self._id[:12]}")

    def heard(self, length: int) -> dict[str, int]:
        """Returns how many output bytes of each stream are in the first `length` bytes of the log."""
        lines = self._log.lines_until(length)
        return {stream: logged_bytes(lines, stream) for stream in ("stdout", "stderr")}

    @property
    def has_ended(self) -> bool:
        return self._copying is None or self._copying.done()

    def _copied_until(self) -> int:
        line, changed = self._log.last_entry()
        # An empty file is as old as its creation; earlier output is in the file that the kubelet has moved away.
        return nanoseconds(line.partition(b" ")[0].decode("ascii", "replace")) if line else changed

    async def _copy(self, since: int, follow: bool = True) -> None:
        cutter = TtyLogSplitter() if self._tty else StreamDemuxer()
        parameters: dict[str, str | int] = {
            "follow": int(follow),
            "stdout": 1,
            "stderr": 1,
            "timestamps": 1,
            "since": f"{since // 1_000_000_000}.{since % 1_000_000_000:09d}",
        }
        try:
            async for data in self._docker.stream("GET", f"/containers/{self._id}/logs", parameters):
                self._pieces += 1
                self._append(cutter.feed(data), since)
        except RpcError as error:
            logger.warning("log stream of container %s failed: %s", self._id, error.message)
        if isinstance(cutter, TtyLogSplitter) and not follow and len(cutter.held) > STAMP_SIZE:
            self._append([("stdout", cutter.held)], since)  # no line break follows the final output

    def _append(self, found: list[tuple[str, bytes]], since: int) -> None:
        entries = ((name, *stamped(entry)) for name, entry in found)
        self._log.append(b"".join(log_line(name, at, text) for name, at, text in entries if at > since))

    async def wait_drained(self) -> None:
        """Returns when all output of the exited container is in the log."""
        copying, seen = self._copying, -1
        while copying is not None and not copying.done() and seen != self._pieces:
            seen = self._pieces
            await asyncio.wait([copying], timeout=QUIET_SECONDS)
        if copying is not None:
            # Docker's follow stream may be slow, never close, or close early. A request without `follow` returns
            # everything.
            copying.cancel()
            await asyncio.wait([copying])
            await self._copy(self._copied_until(), follow=False)

    def close(self, *, remove: bool = False) -> None:
        del remove  # Docker's own log goes with the container.
        if self._copying is not None:
            self._copying.cancel()
        self._log.close()
