"""A member's whole state as the items of a snapshot."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

import msgspec

from etcd_raft.store.auth.accounts import AuthSnapshot as AccountsDump
from etcd_raft.store.lease.table import LeaseRow
from etcd_raft.store.mvcc import dump, loading
from etcd_raft.store.mvcc.keyspace import Keyspace
from etcd_raft.store.mvcc.sorting import Pause
from etcd_raft.store.mvcc.spilling import RecentRecords

_FORMAT: Final = 2
#: Format 3 has some records as the requests that wrote them.
_READABLE: Final = (_FORMAT, 3)


class _Meta(msgspec.Struct, frozen=True, array_like=True):
    """The first item of a snapshot."""

    format: int
    applied_index: int
    leases: list[LeaseRow]
    alarms: list[tuple[int, int]]
    accounts: AccountsDump


@dataclass(frozen=True, slots=True)
class SavedState:
    """The complete datastore state, decoded from a Raft snapshot but not yet installed."""

    keyspace: Keyspace
    applied_index: int
    leases: list[LeaseRow]
    alarms: set[tuple[int, int]]
    accounts: AccountsDump


def save(
    keyspace: Keyspace, applied_index: int, leases: list[LeaseRow], alarms: set[tuple[int, int]], accounts: AccountsDump
) -> Iterator[bytes]:
    return dump.dump_keyspace(
        keyspace, msgspec.msgpack.encode(_Meta(_FORMAT, applied_index, leases, sorted(alarms), accounts))
    )


def load(chunks: Iterable[bytes], recent: RecentRecords | None = None, pause: Pause = tuple) -> SavedState:
    """Decodes a member's state from snapshot chunks. Raises ValueError if they are not a snapshot of this datastore."""
    stream = loading.iter_snapshot_items(chunks)
    buffer, start, end = next(stream)
    meta = msgspec.msgpack.decode(buffer[start:end], type=_Meta)
    if meta.format not in _READABLE:
        raise ValueError(f"the snapshot has format {meta.format}; this version reads format {_READABLE[-1]}")
    keyspace = loading.load_keyspace(stream, recent, pause)
    return SavedState(keyspace, meta.applied_index, meta.leases, set(meta.alarms), meta.accounts)
