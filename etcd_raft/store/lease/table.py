"""The replicated part of leases: which exist, with which keys. Their time is measured by the leader."""

from collections.abc import Iterable
from typing import Final

import msgspec

from etcd_raft.store.rpc_errors import etcd_error

MAX_TTL: Final = 9_000_000_000


class Lease:
    """An etcd lease and its attached keys.

    `remaining` is the last checkpointed TTL, or 0; a new leader starts from there. `renewals` counts only renewals
    through the Raft log, not those by the leader alone.
    """

    __slots__ = ("id", "keys", "remaining", "renewals", "ttl")

    def __init__(self, lease_id: int, ttl: int, remaining: int = 0, renewals: int = 0) -> None:
        self.id = lease_id
        self.ttl = ttl
        self.remaining = remaining
        self.renewals = renewals
        self.keys: dict[bytes, None] = {}


class LeaseRow(msgspec.Struct, frozen=True, array_like=True):
    """A lease in a snapshot; its keys are derived from the key space."""

    id: int
    ttl: int
    remaining: int
    renewals: int = 0


class LeaseTableObserver:
    """Called on this member after leases appear or disappear; does nothing by default."""

    def on_started(self, lease: Lease) -> None:
        """Called when a lease was granted or renewed, so that its full TTL starts."""

    def on_revoked(self, lease_id: int) -> None: ...

    def on_restored(self) -> None:
        """Called after all leases in the lease table have been replaced by restored ones."""


class LeaseTable:
    """The replicated leases by ID."""

    def __init__(self) -> None:
        self.leases: dict[int, Lease] = {}
        self.watcher = LeaseTableObserver()
        #: For metrics: numbers since this member started.
        self.granted = self.revoked = 0

    def grant(self, lease_id: int, ttl: int) -> Lease:
        if lease_id == 0:
            raise etcd_error("requested lease not found")
        if ttl > MAX_TTL:
            raise etcd_error("too large lease TTL")
        if lease_id in self.leases:
            raise etcd_error("lease already exists")
        lease = self.leases[lease_id] = Lease(lease_id, ttl)
        self.granted += 1
        self.watcher.on_started(lease)
        return lease

    def find(self, lease_id: int) -> Lease:
        lease = self.leases.get(lease_id)
        if lease is None:
            raise etcd_error("requested lease not found")
        return lease

    def drop(self, lease: Lease) -> None:
        """Removes the lease; its keys have been deleted already."""
        del self.leases[lease.id]
        self.revoked += 1
        self.watcher.on_revoked(lease.id)

    def renew(self, lease: Lease) -> None:
        lease.remaining = 0
        lease.renewals += 1
        self.watcher.on_started(lease)

    def checkpoint(self, lease_id: int, remaining: int) -> None:
        lease = self.leases.get(lease_id)
        if lease is not None:
            lease.remaining = remaining

    # -- Called by transactions

    def reattach(self, key: bytes, old_lease: int, new_lease: int) -> None:
        if old_lease and (lease := self.leases.get(old_lease)) is not None:
            lease.keys.pop(key, None)
        if new_lease:
            self.leases[new_lease].keys[key] = None

    # -- Snapshots

    def rows(self) -> list[LeaseRow]:
        return [LeaseRow(lease.id, lease.ttl, lease.remaining, lease.renewals) for lease in self.leases.values()]

    def restore(self, rows: Iterable[LeaseRow], attached: Iterable[tuple[bytes, int]]) -> None:
        self.leases = {row.id: Lease(row.id, row.ttl, row.remaining, row.renewals) for row in rows}
        for key, lease_id in attached:
            if (lease := self.leases.get(lease_id)) is not None:
                lease.keys[key] = None
        self.watcher.on_restored()
