"""Endpoint selection and failover for the etcd client.

When the current member fails, the client probes all members in parallel and uses the first that has a leader. So it
never waits for a dead host, and keeps a member that was only briefly leaderless.

A local member is preferred, since it only fails together with the client. The client fails back once it is healthy,
with growing backoff if it soon fails again: a member whose disk hangs still has a leader.
"""

import asyncio
import itertools
from collections.abc import Callable, Sequence
from enum import IntEnum

from component_base.clock import Clock
from component_base.http2.channel import DATASTORE_MESSAGE_BYTES, Http2Channel
from component_base.rpc import ClientTls, RpcError
from component_base.tasks import spawn
from skiff_pb.etcd import rpc_pb2

_MAINTENANCE = rpc_pb2.DESCRIPTOR.services_by_name["Maintenance"]

#: If a member's host acknowledges nothing for this long, the client changes to another member, if there is one.
GONE_SECONDS = 1.0
#: How long a search may take. Calls wait for it.
SEARCH_SECONDS = 1.0
#: A member whose calls fail stays in use if it reports a leader, but only for SAME_FAILURE_SECONDS after the first
#: failure: until then, the failing calls may have been sent before it. The first failure is forgotten after
#: FAILURE_RESET_SECONDS.
SAME_FAILURE_SECONDS, FAILURE_RESET_SECONDS = 3.0, 30.0
#: If no other member responded, calls do not wait for another search for this long. This host is probably partitioned,
#: so the local member rejects calls at once and the apiserver's clients can fail over.
ALONE_SECONDS = 3.0
#: The delay before failing back to the local member. It doubles, up to the maximum, whenever that member fails again
#: within MAX_FAILBACK_SECONDS.
FAILBACK_SECONDS, MAX_FAILBACK_SECONDS = 10.0, 600.0


def target_of(endpoint: str) -> str:
    scheme, found, rest = endpoint.partition("://")
    if not found or scheme in ("unix", "dns"):
        return endpoint
    return rest.rstrip("/")


class EtcdEndpoints:
    """The known etcd endpoints and the `active` one. `on_switch` is called after each switch."""

    def __init__(
        self, endpoints: Sequence[str], tls: ClientTls | None, clock: Clock, moved: Callable[[], None]
    ) -> None:
        self._tls = tls
        self._clock = clock
        self._moved = moved
        gone = GONE_SECONDS if len(endpoints) > 1 else None
        self._named = {
            target: Http2Channel(target, tls, gone_seconds=gone, max_message_bytes=DATASTORE_MESSAGE_BYTES)
            for target in map(target_of, endpoints)
        }
        self._learned: dict[str, Http2Channel] = {}
        self.all = list(self._named.values())
        self.present = self.all[0]
        here = (one for one in self._named if one.rpartition(":")[0] in ("unix", "127.0.0.1", "localhost", "[::1]"))
        self._home = self._named.get(next(here, ""))
        #: Set while a failover is in progress; see `active_channel`.
        self.search: asyncio.Task[None] | None = None
        self._alone_until = float("-inf")
        self._return: asyncio.Task[None] | None = None
        self._returned_at = float("-inf")
        self._away_seconds = FAILBACK_SECONDS
        self._first_failure = float("-inf")

    async def close(self) -> None:
        channels, self.all = self.all, []
        for task in (self.search, self._return):
            if task is not None:
                task.cancel()
        for channel in channels:
            await channel.close()

    async def learn(self, members: Sequence[Sequence[str]]) -> None:
        """Replaces the discovered endpoints with these members' client URLs."""
        is_single = len(members) == 1 and self.present is self._home  # no second URL is needed for it
        urls = () if is_single else itertools.chain.from_iterable(members)
        earlier = self._learned
        self._learned = {
            target: earlier.pop(target)
            if target in earlier
            else Http2Channel(target, self._tls, gone_seconds=GONE_SECONDS, max_message_bytes=DATASTORE_MESSAGE_BYTES)
            for target in map(target_of, urls)
            if target not in self._named
        }
        self.all = [*self._named.values(), *self._learned.values()]
        if self.present not in self.all:
            self._use(self.all[0])
        for channel in earlier.values():
            await channel.close()

    @property
    def is_alone(self) -> bool:
        """Whether retrying is pointless: no other member responded recently, or the client is closed."""
        return not self.all or self._clock.monotonic() < self._alone_until

    async def settled(self) -> Http2Channel:
        """Returns the active member's channel. Waits for a failover in progress, unless a recent one
        found no member.
        """
        if self.search is not None and not self.is_alone:
            await asyncio.wait([self.search])
        return self.present

    def leave(self, failed: Http2Channel, is_stuck: bool = False) -> None:
        """Starts a search for another member, unless one is in progress.

        With `timed_out`, the failed member is not a candidate, even if it has a leader.
        """
        if failed is not self.present or self.search is not None or len(self.all) < 2:
            return
        now = self._clock.monotonic()
        if now - self._first_failure > FAILURE_RESET_SECONDS:
            self._first_failure = now
        may_stay = now - self._first_failure < SAME_FAILURE_SECONDS
        at = self.all.index(failed)
        others = [*self.all[at + 1 :], *self.all[:at]]
        self.search = spawn(self._search(failed, others, may_stay, is_stuck), "etcd endpoint failover")

    async def _search(
        self, failed: Http2Channel, others: Sequence[Http2Channel], may_stay: bool, is_stuck: bool
    ) -> None:
        """Probes the members and switches to the best one.

        In order of preference: a member with a leader, another member that responds, `failed` if it responds, the next
        member.
        """
        candidates = others if is_stuck else [failed, *others]
        asked = {spawn(_has_leader(one), "etcd member probe"): one for one in candidates}
        waiting, best, rank = set(asked), others[0], _Rank.SILENT
        try:
            while waiting and rank < _Rank.LED:
                answered, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
                for task in filter(answered.__contains__, asked):
                    found = _rank(task.result(), asked[task] is failed, may_stay)
                    if found > rank:
                        best, rank = asked[task], found
        finally:
            for task in waiting:
                task.cancel()
            self.search = None
            self._alone_until = self._clock.monotonic() + ALONE_SECONDS if rank < _Rank.ANSWERS else float("-inf")
            if best in self.all:
                self._use(best)

    def _use(self, channel: Http2Channel) -> None:
        if channel is self.present:
            return
        now = self._clock.monotonic()
        if channel is self._home:
            self._returned_at = now
        elif self.present is self._home:
            was_short = now - self._returned_at < MAX_FAILBACK_SECONDS
            self._away_seconds = min(2 * self._away_seconds, MAX_FAILBACK_SECONDS) if was_short else FAILBACK_SECONDS
        self.present = channel
        self._moved()
        if self._home not in (None, channel) and (self._return is None or self._return.done()):
            self._return = spawn(self._return_home(), "failback to the local etcd member")

    async def _return_home(self) -> None:
        home = self._home
        assert home is not None
        while self.present is not home:
            await self._clock.sleep(self._away_seconds)
            if self.search is None and await _has_leader(home):
                self._use(home)


class _Rank(IntEnum):
    """How good it is to use a member after a failure."""

    SILENT = 0
    FAILED_BUT_ANSWERS = 1
    ANSWERS = 2
    LED = 3


def _rank(has_leader: bool | None, has_failed: bool, may_stay: bool) -> _Rank:
    if has_leader is None:
        return _Rank.SILENT
    if has_failed and not (has_leader and may_stay):
        return _Rank.FAILED_BUT_ANSWERS
    return _Rank.LED if has_leader else _Rank.ANSWERS


async def _has_leader(channel: Http2Channel) -> bool | None:
    """Returns whether the member has a leader and is not a learner, or None if it does not respond."""
    try:
        status = await channel.unary(_MAINTENANCE, "Status", rpc_pb2.Empty(), timeout=SEARCH_SECONDS)
    except RpcError:
        return None
    return bool(status.leader) and not status.isLearner
