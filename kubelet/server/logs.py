"""Reads CRI's log files for `kubectl logs`: `time stream tag text`, with the tag P if the next line continues it."""

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from apimachinery import timestamps
from component_base.clock import Clock
from component_base.safe_paths import open_no_symlinks
from kubelet.containers.config import OWN_PARTS

CHUNK = 1 << 16
#: Seconds between checks of a log that a client follows.
FOLLOW_POLL = 0.1
#: An attach within this many seconds of a log read is attributed to the same client.
READ_OFFSET_TTL = 10.0


@dataclass(frozen=True, slots=True)
class LogOptions:
    follow: bool = False
    tail: int | None = None
    #: Epoch seconds; earlier lines are left out.
    since: float | None = None
    timestamps: bool = False
    limit: int | None = None
    stream: str = "All"


class KubeletError(Exception):
    """An HTTP error response: status code and message."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code, self.text = code, text


def log_options(asked: Mapping[str, str], now: float) -> LogOptions:
    """Parses the query of a log request.

    Raises KubeletError; as in the apiserver's validation, numbers that are too small get 422.
    """

    def read(name: str, kind: Callable[[str], float]) -> float | None:
        text = asked.get(name)
        try:
            return kind(text) if text else None
        except ValueError as error:
            raise KubeletError(400, f'{{"message": "unable to decode query: {name}: {error}"}}') from None

    def number(name: str, least: int) -> int | None:
        value = read(name, int)
        if value is not None and value < least:
            raise KubeletError(422, f"{name}: must be greater than or equal to {least}")
        return None if value is None else int(value)

    seconds = number("sinceSeconds", 1)
    since = now - seconds if seconds is not None else read("sinceTime", timestamps.parse)
    return LogOptions(
        follow=asked.get("follow") in ("true", "1"),
        tail=number("tailLines", 0),
        since=since,
        timestamps=asked.get("timestamps") in ("true", "1"),
        limit=number("limitBytes", 1),
        stream=asked.get("stream") or "All",
    )


def tail_offset(file: BinaryIO, lines: int) -> int:
    """Returns the position of the last `lines` lines, searched from the end of the file."""
    end = file.seek(0, 2)
    position, found = end, 0
    while position > 0:
        size = min(CHUNK, position)
        position -= size
        file.seek(position)
        block = file.read(size)
        if position + size == end and block.endswith(b"\n"):
            block = block[:-1]
        cut = len(block)
        while (cut := block.rfind(b"\n", 0, cut)) >= 0:
            found += 1
            if found == lines:
                return position + cut + 1
    return end if lines == 0 else 0


class LineFilter:
    """Converts CRI lines to the client's format, and counts bytes for limitBytes."""

    def __init__(self, options: LogOptions) -> None:
        self._options = options
        self._left = options.limit
        self._fresh = True

    @property
    def exhausted(self) -> bool:
        return self._left is not None and self._left <= 0

    def convert(self, line: bytes) -> bytes:
        parts = line.rstrip(b"\n").split(b" ", 3)
        if len(parts) < 4:
            return b""
        stamp, stream, tag, text = parts
        options = self._options
        if options.stream != "All" and stream.decode() != options.stream.lower():
            return b""
        # After a power failure a line may begin with zeros.
        if options.since is not None and timestamps.parse_or(stamp.decode("latin-1"), 0.0) < options.since:
            return b""
        prefix = stamp + b" " if options.timestamps and self._fresh else b""
        partial = tag.split(b":")[0] == b"P"
        self._fresh = not partial
        out = prefix + text + (b"" if partial else b"\n")
        if self._left is not None:
            out = out[: self._left]
            self._left -= len(out)
        return out


def open_log(path: Path) -> BinaryIO:
    """Opens a log without following symlinks: a pod that can write to the log directory could expose host files."""
    return os.fdopen(open_no_symlinks(path, OWN_PARTS, os.O_RDONLY | os.O_NONBLOCK), "rb")


def has_log(path: Path) -> bool:
    try:
        open_log(path).close()
    except OSError:
        return False
    return True


class LogReadOffsets:
    """Caches how far each container's log was read shortly before an attach.

    `kubectl run -i` reads the log and then attaches, and would print early output twice. The kubelet cannot tell
    clients apart: if another client read the log in these seconds, early output is missing.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._known: dict[str, tuple[float, int]] = {}

    def note(self, container: str, position: int) -> None:
        now = self._clock.monotonic()
        self._known = {one: known for one, known in self._known.items() if known[0] > now}
        self._known[container] = (now + READ_OFFSET_TTL, position)

    def query(self, container: str) -> str:
        """Returns the query for the URL of an attach, with the length of the log that the client has read."""
        until, position = self._known.pop(container, (0.0, 0))
        return f"?heard={position}" if until > self._clock.monotonic() else ""


async def read_log(
    path: Path, options: LogOptions, clock: Clock, runs: Callable[[], bool], told: Callable[[int], None] | None = None
) -> AsyncIterator[bytes]:
    """Streams a container log, with `follow` until the container exits. Calls `on_done` with the final offset."""
    chosen = LineFilter(options)
    file: BinaryIO = await asyncio.to_thread(open_log, path)
    successor: BinaryIO | None = None
    rest = b""
    try:
        if options.tail is not None:
            file.seek(await asyncio.to_thread(tail_offset, file, options.tail))
        while True:
            alive = runs()
            data = await asyncio.to_thread(file.read, CHUNK * 4)
            lines = (rest + data).split(b"\n")
            rest = lines.pop()
            out = b"".join(chosen.convert(line) for line in lines)
            if out:
                yield out
            if chosen.exhausted:
                return
            if data:
                continue
            if options.follow and successor is None:
                successor = await asyncio.to_thread(_successor, path, file)
                if successor is not None:
                    # The old file may have got more lines before the new one existed.
                    await clock.sleep(FOLLOW_POLL)
                    continue
                if alive:
                    # Poll until the log changes or the container exits. No thread is used, since there may be many
                    # followers.
                    read, silent = file.tell(), True
                    while silent:
                        await clock.sleep(FOLLOW_POLL)
                        seen = os.fstat(file.fileno())
                        silent = runs() and seen.st_size == read and _is_at(path, seen)
                    continue
            if rest and (out := chosen.convert(rest)):
                yield out
            if successor is None:
                return
            file.close()
            file, successor, rest = successor, None, b""
    finally:
        if told is not None:
            told(file.tell())
        file.close()
        if successor is not None:
            successor.close()


def _is_at(path: Path, file: os.stat_result) -> bool:
    try:
        return os.path.samestat(path.stat(), file)
    except OSError:
        return False


def _successor(path: Path, file: BinaryIO) -> BinaryIO | None:
    """Opens the new log file if the log has been rotated; otherwise returns None."""
    try:
        return None if _is_at(path, os.fstat(file.fileno())) else open_log(path)
    except OSError:
        return None
