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


async def compute_hash(store: StoreMachine, revision: int = 0) -> peer_pb2.HashReply:
    """Computes the HashKV result at `revision`, by default the newest. Raises EtcdError."""
    keyspace = store.keyspace
    revision = revision or keyspace.revision
    check_revision(keyspace, revision)
    compacted = keyspace.compacted
    crc = 0
    keyspace.pin()
    try:
        for step in hash_steps(keyspace, revision):
            crc = step
            await asyncio.sleep(0)
    finally:
        keyspace.unpin()
    return peer_pb2.HashReply(hash=crc, revision=revision, compact_revision=compacted)


@dataclass
class CorruptionChecker:
    """Compares KV hashes between members. The leader does so every `_interval` seconds; 0 disables that."""

    _node: ReplicatedLog
    _store: StoreMachine
    _peers: "PeerQueries"
    _clock: Clock
    _interval: float

    async def find_mismatched_members(self) -> list[Member]:
        """The members whose data differ at this member's newest revision."""
        local = await compute_hash(self._store)
        mismatched = []
        for member in self._node.members():
            if member.id == self._node.member_id or not member.name:
                continue
            try:
                remote = await self._peers.fetch_hash(member, local.revision)
            except (RpcError, OSError) as error:
                log.warning("cannot compare with member %x: %s", member.id, error)
                continue
            # Members with different compactions have different hashes; the next comparison will tell.
            if remote.compact_revision == local.compact_revision and remote.hash != local.hash:
                mismatched.append(member)
        return mismatched

    async def run(self) -> None:
        if not self._interval:
            return
        while True:
            await self._clock.sleep(self._interval)
            if not self._node.is_leader:
                continue
            try:
                await self._node.read_index()
                for member in await self.find_mismatched_members():
                    log.error("member %x has a different KV hash than the leader: raising the CORRUPT alarm", member.id)
                    await self._node.propose(requests.encode_request(requests.Alarm(member.id, CORRUPT, True)))
            except EtcdError as error:
                log.warning("corruption check failed: %s", error.message)
