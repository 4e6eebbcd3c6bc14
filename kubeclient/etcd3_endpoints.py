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
#: A member whose calls fail may stay in use if it answers that it has a leader. If calls still fail so many seconds
#: after the first failure, the client leaves it anyway: earlier ones may have been sent before that failure. After the
#: second number of seconds the first failure is forgotten.
SAME_FAILURE_SECONDS, FAILURE_RESET_SECONDS = 3.0, 30.0
#: After a search to which no other member answered, calls wait for no other search for so long: this host is probably
#: cut off, and clients of the apiserver should go on at another one. A member on this host then refuses them at once.
ALONE_SECONDS = 3.0
#: The client returns to the member on this host after the first number of seconds. The time doubles, up to the second
#: number, with each stay there that was shorter than the second number.
FAILBACK_SECONDS, MAX_FAILBACK_SECONDS = 10.0, 600.0


def target_of(endpoint: str) -> str:
    scheme, found, rest = endpoint.partition("://")
    if not found or scheme in ("unix", "dns"):
        return endpoint
    return rest.rstrip("/")


class EtcdEndpoints:
    """The known etcd endpoints and the active one, `present`. `moved` is called after each switch."""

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
        #: Runs while another member is looked for; see `settled`.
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
        is_single = len(members) == 1 and self.present is self._home  # and needs no second name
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
        """Whether no other member answered lately, or the client is closed, so that it is no use to repeat a call."""
        return not self.all or self._clock.monotonic() < self._alone_until

    async def settled(self) -> Http2Channel:
        """Returns the active member's channel. Waits for a failover in progress, unless a recent one
        found no member.
        """
        if self.search is not None and not self.is_alone:
            await asyncio.wait([self.search])
        return self.present

    def leave(self, failed: Http2Channel, is_stuck: bool = False) -> None:
        """Starts a search for another member, unless a call that failed earlier has done so.

        `is_stuck`: the member did not answer in time. Then the client leaves it without asking whether it has a leader.
        """
        if failed is not self.present or self.search is not None or len(self.all) < 2:
            return
        now = self._clock.monotonic()
        if now - self._first_failure > FAILURE_RESET_SECONDS:
            self._first_failure = now
        may_stay = now - self._first_failure < SAME_FAILURE_SECONDS
        at = self.all.index(failed)
        others = [*self.all[at + 1 :], *self.all[:at]]
        self.search = spawn(self._search(failed, others, may_stay, is_stuck), "looking for a member of the store")

    async def _search(
        self, failed: Http2Channel, others: Sequence[Http2Channel], may_stay: bool, is_stuck: bool
    ) -> None:
        """Uses the first member that has a leader; if none has one, the first other that answers; if none of these
        answers, `failed` if it does; otherwise the next one.
        """
        candidates = others if is_stuck else [failed, *others]
        asked = {spawn(_has_leader(one), "how a member is"): one for one in candidates}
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
            self._return = spawn(self._return_home(), "returning to the member on this host")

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
    """Whether the member has a leader and serves clients, which a learner does not; None if it does not answer."""
    try:
        status = await channel.unary(_MAINTENANCE, "Status", rpc_pb2.Empty(), timeout=SEARCH_SECONDS)
    except RpcError:
        return None
    return bool(status.leader) and not status.isLearner
