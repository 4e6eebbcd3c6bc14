"""Converts a snapshot to a stream of messages: mypyc translates `outgoing.py`, and knows no such generators."""

import asyncio
from collections.abc import AsyncIterator, Iterator

from skiff_pb.raft import peer_pb2


async def parts_of(first: peer_pb2.SnapshotPart, chunks: Iterator[bytes]) -> AsyncIterator[peer_pb2.SnapshotPart]:
    """`first` describes the snapshot. Reading the chunks blocks, so a worker does it: heartbeats go on."""
    yield first
    while (chunk := await asyncio.to_thread(next, chunks, None)) is not None:
        yield peer_pb2.SnapshotPart(chunk=chunk)
