"""Computes the hash with which members compare their data."""

import zlib
from collections.abc import Iterator

from etcd_raft.store.mvcc.keyspace import Keyspace

#: Records between two pauses; a few milliseconds.
_YIELD_EVERY = 5000


def hash_steps(keyspace: Keyspace, revision: int) -> Iterator[int]:
    """Computes incrementally the HashKV of the key space at `revision`, including its history since the last
    compaction.

    The last yielded value is the hash. Earlier yields only let the caller do other work; it must keep the history
    pinned meanwhile. Later changes do not affect the hash, so members may be queried at different times.
    """
    compacted = keyspace.compacted
    current_revision = keyspace.revision
    live = list(keyspace.live.values())
    before = keyspace.history(compacted, revision)
    after = keyspace.history(max(revision + 1, compacted), current_revision)
    total = 0
    for count, record in enumerate(live):
        visible = record if record.mod <= revision else keyspace.get_at(record.key, revision)
        if visible is not None:
            total += zlib.crc32(visible.field)
        if count % _YIELD_EVERY == 0:
            yield total & 0xFFFFFFFF
    deleted: set[bytes] = set()
    for count, record in enumerate(after):
        if not record.version and record.key not in deleted and keyspace.get_at(record.key, current_revision) is None:
            deleted.add(record.key)
            visible = keyspace.get_at(record.key, revision)
            total += zlib.crc32(visible.field) if visible is not None else 0
        if count % _YIELD_EVERY == 0:
            yield total & 0xFFFFFFFF
    for count, record in enumerate(before):
        if record.mod > compacted:
            total += zlib.crc32(record.field, 1)
        if count % _YIELD_EVERY == 0:
            yield total & 0xFFFFFFFF
    yield total & 0xFFFFFFFF
