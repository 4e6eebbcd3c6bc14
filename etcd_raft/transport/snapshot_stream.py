"""Converts a snapshot to a stream of messages."""

import asyncio
from collections.abc import AsyncIterator, Iterator

from skiff_pb.raft import peer_pb2


async def iter_snapshot_parts(
    first: peer_pb2.SnapshotPart, chunks: Iterator[bytes]
) -> AsyncIterator[peer_pb2.SnapshotPart]:
    """Yields the snapshot's header `first`, then its chunks, which a thread reads so that heartbeats continue."""
    yield first
    while (chunk := await asyncio.to_thread(next, chunks, None)) is not None:
        yield peer_pb2.SnapshotPart(chunk=chunk)
