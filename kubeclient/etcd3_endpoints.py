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

from component_base.backoff import Backoff
from component_base.clock import Clock
from component_base.http2.channel import DATASTORE_MESSAGE_BYTES, Http2Channel
from component_base.rpc import ClientTls, RpcError
from component_base.tasks import spawn
from skiff_pb.etcd import rpc_pb2

_MAINTENANCE = rpc_pb2.DESCRIPTOR.services_by_name["Maintenance"]

#: If a member's host acknowledges nothing for this long, the client changes to another member, if there is one.
DEAD_PEER_SECONDS = 1.0
#: How long a search may take. Calls wait for it.
SEARCH_SECONDS = 1.0
#: A member whose calls fail stays in use if it reports a leader, but only for SAME_FAILURE_SECONDS after the first
#: failure: until then, the failing calls may have been sent before it. The first failure is forgotten after
#: FAILURE_RESET_SECONDS.
SAME_FAILURE_SECONDS, FAILURE_RESET_SECONDS = 3.0, 30.0
#: If no other member responded, calls do not wait for another search for this long. This host is probably partitioned,
#: so the local member rejects calls at once and the apiserver's clients can fail over.
ISOLATED_SECONDS = 3.0
#: The delay before failing back to the local member. It doubles, up to the maximum, whenever that member fails again
#: within MAX_FAILBACK_SECONDS.
FAILBACK_SECONDS, MAX_FAILBACK_SECONDS = 10.0, 600.0


def grpc_target(endpoint: str) -> str:
    scheme, separator, rest = endpoint.partition("://")
    if not separator or scheme in ("unix", "dns"):
        return endpoint
    return rest.rstrip("/")


class EtcdEndpoints:
    """The known etcd endpoints and the `active` one. `on_switch` is called after each switch."""

    def __init__(
        self, endpoints: Sequence[str], tls: ClientTls | None, clock: Clock, on_switch: Callable[[], None]
    ) -> None:
        self._tls = tls
        self._clock = clock
        self._on_switch = on_switch
        dead_peer_timeout = DEAD_PEER_SECONDS if len(endpoints) > 1 else None
        self._configured = {
            target: Http2Channel(
                target, tls, dead_peer_timeout=dead_peer_timeout, max_message_bytes=DATASTORE_MESSAGE_BYTES
            )
            for target in map(grpc_target, endpoints)
        }
        self._discovered: dict[str, Http2Channel] = {}
        self.channels = list(self._configured.values())
        self.active = self.channels[0]
        local_targets = (
            target
            for target in self._configured
            if target.rpartition(":")[0] in ("unix", "127.0.0.1", "localhost", "[::1]")
        )
        self._local = self._configured.get(next(local_targets, ""))
        #: Set while a failover is in progress; see `active_channel`.
        self.failover_task: asyncio.Task[None] | None = None
        self._isolated_until = float("-inf")
        self._failback_task: asyncio.Task[None] | None = None
        self._failed_back_at = float("-inf")
        self._failback_backoff = Backoff(FAILBACK_SECONDS, MAX_FAILBACK_SECONDS)
        self._first_failure = float("-inf")

    async def close(self) -> None:
        channels = self.channels
        self.channels = []
        for task in (self.failover_task, self._failback_task):
            if task is not None:
                task.cancel()
        for channel in channels:
            await channel.close()

    async def set_members(self, members: Sequence[Sequence[str]]) -> None:
        """Replaces the discovered endpoints with these members' client URLs."""
        is_single = len(members) == 1 and self.active is self._local  # no second URL is needed for it
        urls = () if is_single else itertools.chain.from_iterable(members)
        previous = self._discovered
        self._discovered = {
            target: previous.pop(target)
            if target in previous
            else Http2Channel(
                target, self._tls, dead_peer_timeout=DEAD_PEER_SECONDS, max_message_bytes=DATASTORE_MESSAGE_BYTES
            )
            for target in map(grpc_target, urls)
            if target not in self._configured
        }
        self.channels = [*self._configured.values(), *self._discovered.values()]
        if self.active not in self.channels:
            self._switch_to(self.channels[0])
        for channel in previous.values():
            await channel.close()

    @property
    def is_isolated(self) -> bool:
        """Whether retrying is pointless: no other member responded recently, or the client is closed."""
        return not self.channels or self._clock.monotonic() < self._isolated_until

    async def active_channel(self) -> Http2Channel:
        """Returns the active member's channel. Waits for a failover in progress, unless a recent one
        found no member.
        """
        if self.failover_task is not None and not self.is_isolated:
            await asyncio.wait([self.failover_task])
        return self.active

    def start_failover(self, failed: Http2Channel, timed_out: bool = False) -> None:
        """Starts a search for another member, unless one is in progress.

        With `timed_out`, the failed member is not a candidate, even if it has a leader.
        """
        if failed is not self.active or self.failover_task is not None or len(self.channels) < 2:
            return
        now = self._clock.monotonic()
        if now - self._first_failure > FAILURE_RESET_SECONDS:
            self._first_failure = now
        may_stay = now - self._first_failure < SAME_FAILURE_SECONDS
        index = self.channels.index(failed)
        others = [*self.channels[index + 1 :], *self.channels[:index]]
        self.failover_task = spawn(self._select_member(failed, others, may_stay, timed_out), "etcd endpoint failover")

    async def _select_member(
        self, failed: Http2Channel, others: Sequence[Http2Channel], may_stay: bool, timed_out: bool
    ) -> None:
        """Probes the members and switches to the best one.

        In order of preference: a member with a leader, another member that responds, `failed` if it responds, the next
        member.
        """
        candidates = others if timed_out else [failed, *others]
        probes = {spawn(_has_leader(channel), "etcd member probe"): channel for channel in candidates}
        pending = set(probes)
        best = others[0]
        rank = _Rank.UNREACHABLE
        try:
            while pending and rank < _Rank.HAS_LEADER:
                done, pending = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
                for task in filter(done.__contains__, probes):
                    probe_rank = _rank(task.result(), probes[task] is failed, may_stay)
                    if probe_rank > rank:
                        best = probes[task]
                        rank = probe_rank
        finally:
            for task in pending:
                task.cancel()
            self.failover_task = None
            self._isolated_until = (
                self._clock.monotonic() + ISOLATED_SECONDS if rank < _Rank.REACHABLE else float("-inf")
            )
            if best in self.channels:
                self._switch_to(best)

    def _switch_to(self, channel: Http2Channel) -> None:
        if channel is self.active:
            return
        now = self._clock.monotonic()
        if channel is self._local:
            self._failed_back_at = now
        elif self.active is self._local:
            if now - self._failed_back_at < MAX_FAILBACK_SECONDS:
                self._failback_backoff.step()
            else:
                self._failback_backoff.reset()
        self.active = channel
        self._on_switch()
        if self._local not in (None, channel) and (self._failback_task is None or self._failback_task.done()):
            self._failback_task = spawn(self._fail_back(), "failback to the local etcd member")

    async def _fail_back(self) -> None:
        local = self._local
        assert local is not None
        while self.active is not local:
            await self._clock.sleep(self._failback_backoff.delay)
            if self.failover_task is None and await _has_leader(local):
                self._switch_to(local)


class _Rank(IntEnum):
    """How good it is to use a member after a failure."""

    UNREACHABLE = 0
    FAILED_BUT_REACHABLE = 1
    REACHABLE = 2
    HAS_LEADER = 3


def _rank(has_leader: bool | None, has_failed: bool, may_stay: bool) -> _Rank:
    if has_leader is None:
        return _Rank.UNREACHABLE
    if has_failed and not (has_leader and may_stay):
        return _Rank.FAILED_BUT_REACHABLE
    return _Rank.HAS_LEADER if has_leader else _Rank.REACHABLE


async def _has_leader(channel: Http2Channel) -> bool | None:
    """Returns whether the member has a leader and is not a learner, or None if it does not respond."""
    try:
        status = await channel.unary(_MAINTENANCE, "Status", rpc_pb2.Empty(), timeout=SEARCH_SECONDS)
    except RpcError:
        return None
    return bool(status.leader) and not status.isLearner
