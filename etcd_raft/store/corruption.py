"""Compares the data of the members: when one starts, and regularly while the cluster runs.

A member that differs from the leader gets a CORRUPT alarm. The cluster then rejects writes until somebody has replaced
that member and disarmed the alarm. As in etcd it still serves reads, so that a cluster's control plane keeps its view.
"""

import asyncio
import logging
from dataclasses import dataclass
from typing import TYPE_CHECKING

from component_base.clock import Clock
from component_base.rpc import RpcError
from etcd_raft.interfaces import EtcdError, Member, ReplicatedLog
from etcd_raft.store import requests
from etcd_raft.store.machine import CORRUPT, StoreMachine
from etcd_raft.store.mvcc.hashing import hash_steps
from etcd_raft.store.mvcc.reading import check_revision
from skiff_pb.raft import peer_pb2

if TYPE_CHECKING:
    from etcd_raft.transport.peer_queries import PeerQueries

log = logging.getLogger(__name__)


async def hashed(store: StoreMachine, revision: int = 0) -> peer_pb2.HashReply:
    """Computes the HashKV result at `revision`, by default the newest. Raises EtcdError."""
    space = store.space
    revision = revision or space.revision
    check_revision(space, revision)
    compacted, crc = space.compacted, 0
    space.pin()
    try:
        for step in hash_steps(space, revision):
            crc = step
            await asyncio.sleep(0)
    finally:
        space.unpin()
    return peer_pb2.HashReply(hash=crc, revision=revision, compact_revision=compacted)


@dataclass
class CorruptionChecker:
    """Compares KV hashes between members. The leader does so every `_interval` seconds; 0 disables that."""

    _node: ReplicatedLog
    _store: StoreMachine
    _peers: "PeerQueries"
    _clock: Clock
    _seconds: float

    async def differing(self) -> list[Member]:
        """The members whose data differ at this member's newest revision."""
        own = await hashed(self._store)
        found = []
        for member in self._node.members():
            if member.id == self._node.member_id or not member.name:
                continue
            try:
                theirs = await self._peers.hash_of(member, own.revision)
            except (RpcError, OSError) as problem:
                log.warning("cannot compare with member %x: %s", member.id, problem)
                continue
            # Members with different compactions have different hashes; the next comparison will tell.
            if theirs.compact_revision == own.compact_revision and theirs.hash != own.hash:
                found.append(member)
        return found

    async def run(self) -> None:
        if not self._seconds:
            return
        while True:
            await self._clock.sleep(self._seconds)
            if not self._node.is_leader:
                continue
            try:
                await self._node.read_index()
                for member in await self.differing():
                    log.error("member %x has a different KV hash than the leader: raising the CORRUPT alarm", member.id)
                    await self._node.propose(requests.entry(requests.Alarm(member.id, CORRUPT, True)))
            except EtcdError as refusal:
                log.warning("corruption check failed: %s", refusal.message)
