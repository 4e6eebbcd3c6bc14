"""When leases end, by this member's clock.

Every member computes deadlines from the applied entries, but only the leader uses them: it renews leases, finds expired
ones, and regularly records the remaining time of long ones, so that a new leader does not start them from the
beginning. A new leader extends every lease by the length of an election, during which no client could renew.
"""

import heapq
import math
from typing import Final

from component_base.clock import Clock
from etcd_raft.store.lease.table import Lease, LeaseTable
from etcd_raft.store.lease.table import LeaseTableObserver as TableWatcher

CHECKPOINT_SECONDS: Final = 300.0


class LeaseExpiryTracker(TableWatcher):
    """Tracks lease deadlines by this member's monotonic clock."""

    def __init__(self, table: LeaseTable, clock: Clock) -> None:
        self._table = table
        self._clock = clock
        self._deadlines: dict[int, float] = {}
        self._due: list[tuple[float, int]] = []
        table.watcher = self
        self.on_restored()

    # -- Called by the table

    def on_started(self, lease: Lease) -> None:
        deadline = self._deadlines[lease.id] = self._clock.monotonic() + lease.ttl
        heapq.heappush(self._due, (deadline, lease.id))
        # Each renewal leaves its old deadline in the heap, so it must be cleaned from time to time.
        if len(self._due) > 64 and len(self._due) > 4 * len(self._deadlines):
            self._rebuild()

    def on_revoked(self, lease_id: int) -> None:
        self._deadlines.pop(lease_id, None)

    def on_restored(self) -> None:
        self.restart(0.0)

    # -- Called on the leader

    def restart(self, extension: float) -> None:
        """Restarts the expiry timer of every etcd lease, from its last checkpointed TTL or else its full TTL, plus
        `extension` seconds.
        """
        now = self._clock.monotonic()
        self._deadlines = {
            lease.id: now + (lease.remaining or lease.ttl) + extension for lease in self._table.leases.values()
        }
        self._rebuild()

    def remaining(self, lease: Lease) -> float:
        return self._deadlines[lease.id] - self._clock.monotonic()

    def remaining_by_id(self, lease_id: int) -> float:
        """Returns the seconds until the lease with this ID expires, or a negative number if it does not exist."""
        deadline = self._deadlines.get(lease_id)
        return -1.0 if deadline is None else max(0.0, deadline - self._clock.monotonic())

    def next_due(self) -> float:
        """Seconds until a lease may expire; infinite if there is none."""
        return self._due[0][0] - self._clock.monotonic() if self._due else math.inf

    def expired(self, limit: int) -> list[int]:
        """Expired leases; each is returned again by every call until it is revoked."""
        now = self._clock.monotonic()
        due: list[tuple[float, int]] = []
        while self._due and self._due[0][0] <= now and len(due) < limit:
            deadline, lease_id = heapq.heappop(self._due)
            if self._deadlines.get(lease_id) == deadline:
                due.append((deadline, lease_id))
        for item in due:
            heapq.heappush(self._due, item)
        return [lease_id for _, lease_id in due]

    def checkpoints(self) -> list[tuple[int, int]]:
        """Returns (lease ID, remaining seconds) for each lease that outlives the checkpoint interval, so that a new
        leader need not restart its TTL.
        """
        now = self._clock.monotonic()
        checkpoints: list[tuple[int, int]] = []
        for lease in self._table.leases.values():
            remaining = math.ceil(self._deadlines[lease.id] - now)
            if lease.ttl > CHECKPOINT_SECONDS and 0 < remaining < (lease.remaining or lease.ttl):
                checkpoints.append((lease.id, remaining))
        return checkpoints

    def _rebuild(self) -> None:
        self._due = [(deadline, lease_id) for lease_id, deadline in self._deadlines.items()]
        heapq.heapify(self._due)
