"""How much memory a node spends on reading another node's repository, whose content a worker may have forged.

A few kilobytes of compressed or repeated trees can describe billions of files. But real repositories are large too,
so the limits grow with the host's memory.
"""

from collections.abc import Iterator
from functools import partial
from typing import IO, Any, NotRequired, TypedDict

import msgspec

from skiff.errors import CommandError
from skiff.node.config import reserved_memory
from skiff.operations import node_memory

MIN_PROCESS_BYTES = 1 << 30
#: A line of `restic ls` has one path, and the first describes the snapshot, with up to 1 MB of tags.
MAX_LINE_BYTES = 8 << 20
#: What a string takes in a list besides its characters.
STRING_BYTES = 64


class TooLargeError(CommandError):
    """A repository has more than this node can read."""


class _Snapshot(TypedDict):
    """What skiff uses of an entry of `restic snapshots --json`."""

    id: str
    hostname: NotRequired[str]
    tags: NotRequired[list[str] | None]


def process_bytes() -> int:
    """Returns the memory that one restic may take, or the list of one volume's files."""
    return max(MIN_PROCESS_BYTES, reserved_memory.host_bytes() // 2)


def output_bytes() -> int:
    """Returns the memory that the output of one restic may take, and then again what is parsed from it."""
    return node_memory.memory_limit()


def parse_snapshots(listing: bytes) -> list[Any]:
    """Parses `restic snapshots --json`. Raises TooLargeError, msgspec.DecodeError, UnicodeError."""
    snapshots, size, limit = [], 0, output_bytes()
    decoder = msgspec.json.Decoder(_Snapshot)
    for raw in msgspec.json.decode(listing, type=list[msgspec.Raw] | None) or ():
        if len(raw) > MAX_LINE_BYTES:
            raise TooLargeError("one of its snapshots is too large")
        snapshot = decoder.decode(raw)
        texts = [snapshot["id"], snapshot.get("hostname", ""), *(snapshot.get("tags") or ())]
        size += 5 * STRING_BYTES + sum(STRING_BYTES + text_bytes(text) for text in texts)
        if size > limit:
            raise TooLargeError(f"its snapshots take more than {limit >> 20} MiB of memory")
        snapshots.append(snapshot)
    return snapshots


def text_bytes(text: str) -> int:
    """Returns the most that the characters of a string take in memory."""
    return len(text) if text.isascii() else 4 * len(text)


def lines(stream: IO[bytes]) -> Iterator[bytes]:
    """Yields the lines of restic's output. Raises TooLargeError for one that is too long."""
    for line in iter(partial(stream.readline, MAX_LINE_BYTES), b""):
        if len(line) == MAX_LINE_BYTES:
            raise TooLargeError("the backup has an entry that is too large")
        yield line
