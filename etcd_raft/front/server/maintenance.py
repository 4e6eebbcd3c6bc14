"""The Maintenance service: status, alarms, hashes, snapshots, transfer of leadership."""

import asyncio
import hashlib
import re
from collections.abc import AsyncIterator
from contextlib import closing
from typing import Final

from component_base.rpc import CallContext, Code
from etcd_raft.backup.etcd_buckets import EtcdDatabaseExport
from etcd_raft.front.server.backend import ServiceBackend, check_member, prune_compacted_history, unary
from etcd_raft.interfaces import EtcdError, failed_precondition
from etcd_raft.store import requests
from etcd_raft.store.corruption import compute_hash
from skiff_pb.etcd import rpc_pb2

#: The release of etcd whose API this store implements; clients enable features by it.
API_VERSION: Final = "3.6.6"
STORAGE_VERSION: Final = "3.6.0"
_CLUSTER_VERSION: Final = "3.6"
_VERSION: Final = re.compile(r"\d+\.\d+(\.\d+)?")
ALARM_NAMES: Final[dict[int, str]] = {rpc_pb2.NOSPACE: "NOSPACE", rpc_pb2.CORRUPT: "CORRUPT"}


class MaintenanceService:
    """etcd's Maintenance gRPC service."""

    def __init__(self, backend: ServiceBackend) -> None:
        self.backend = backend

    @unary
    async def status(self, request: rpc_pb2.Empty, context: CallContext) -> rpc_pb2.StatusResponse:
        self.backend.require_user(context)
        node = self.backend.node
        store = self.backend.store
        errors = [] if node.leader_id else ["etcdserver: no leader"]
        errors += [f"memberID:{member} alarm:{ALARM_NAMES[alarm]} " for member, alarm in sorted(store.alarms)]
        quota = self.backend.limits.quota
        in_use = store.keyspace.size
        return rpc_pb2.StatusResponse(
            header=self._header(),
            version=API_VERSION,
            dbSize=max(node.stored_bytes, in_use),
            dbSizeInUse=in_use,
            leader=node.leader_id,
            raftIndex=node.raft_index,
            raftTerm=node.term,
            raftAppliedIndex=node.applied_index,
            errors=errors,
            isLearner=node.is_learner,
            storageVersion=STORAGE_VERSION,
            dbSizeQuota=0 if quota == float("inf") else int(quota),
            downgradeInfo=rpc_pb2.DowngradeInfo(),
        )

    @unary
    async def alarm(self, request: rpc_pb2.AlarmRequest, context: CallContext) -> rpc_pb2.AlarmResponse:
        """ACTIVATE and DEACTIVATE return the alarms that they changed, GET returns all alarms."""
        store = self.backend.store
        if request.action == rpc_pb2.AlarmRequest.GET:
            self.backend.require_user(context)
            await self.backend.node.read_index()
            affected = {(member, kind) for member, kind in store.alarms if request.alarm in (rpc_pb2.NONE, kind)}
        else:
            self.backend.check_admin(context)
            active = request.action == rpc_pb2.AlarmRequest.ACTIVATE
            if request.alarm not in ALARM_NAMES and (active or request.memberID or request.alarm):
                return rpc_pb2.AlarmResponse(header=self._header())
            requested = {(request.memberID, int(request.alarm))}
            affected = requested if active else requested & store.alarms
            for member, kind in sorted(affected):
                await self.backend.propose(requests.Alarm(member, kind, active))
        alarms = [
            rpc_pb2.AlarmMember(memberID=member, alarm=rpc_pb2.AlarmType.Name(kind))
            for member, kind in sorted(affected)
        ]
        return rpc_pb2.AlarmResponse(header=self._header(), alarms=alarms)

    @unary
    async def defragment(self, request: rpc_pb2.Empty, context: CallContext) -> rpc_pb2.Done:
        """Writes a snapshot without the compacted history, which replaces the older one and the log."""
        self.backend.check_admin(context)
        await prune_compacted_history(self.backend.store)
        await self.backend.node.write_snapshot()
        return rpc_pb2.Done()

    @unary
    async def hash(self, request: rpc_pb2.Empty, context: CallContext) -> rpc_pb2.HashResponse:
        self.backend.check_admin(context)
        result = await compute_hash(self.backend.store)
        return rpc_pb2.HashResponse(header=self._header(), hash=result.hash)

    @unary
    async def hash_kv(self, request: rpc_pb2.HashKVRequest, context: CallContext) -> rpc_pb2.HashKVResponse:
        self.backend.check_admin(context)
        result = await compute_hash(self.backend.store, request.revision)
        return rpc_pb2.HashKVResponse(
            header=self._header(),
            hash=result.hash,
            compact_revision=result.compact_revision or -1,
            hash_revision=result.revision,
        )

    async def snapshot(self, request: rpc_pb2.Empty, context: CallContext) -> AsyncIterator[rpc_pb2.SnapshotResponse]:
        """Streams a backup of the datastore in etcd's database format, followed by the SHA-256 with which etcdctl
        verifies it.
        """
        await check_member(self.backend, request, context)
        self.backend.check_admin(context)
        with closing(EtcdDatabaseExport(self.backend.store)) as image:
            for _ in image.prepare():
                await asyncio.sleep(0)
            digest = hashlib.sha256()
            remaining = image.size
            for chunk in image.chunks():
                digest.update(chunk)
                remaining -= len(chunk)
                yield self._snapshot_chunk(chunk, remaining + digest.digest_size)
        yield self._snapshot_chunk(digest.digest(), 0)

    def _snapshot_chunk(self, blob: bytes, remaining: int) -> rpc_pb2.SnapshotResponse:
        return rpc_pb2.SnapshotResponse(
            header=self._header(), remaining_bytes=remaining, blob=blob, version=STORAGE_VERSION
        )

    @unary
    async def move_leader(self, request: rpc_pb2.MoveLeaderRequest, context: CallContext) -> rpc_pb2.Done:
        self.backend.check_admin(context)
        node = self.backend.node
        if not node.is_leader:
            raise failed_precondition("not leader")
        if not any(member.id == request.targetID and not member.is_learner for member in node.members()):
            raise failed_precondition("bad leader transferee")
        await node.transfer_leader(request.targetID)
        return rpc_pb2.Done(header=self._header())

    @unary
    async def downgrade(self, request: rpc_pb2.DowngradeRequest, context: CallContext) -> rpc_pb2.DowngradeResponse:
        """Not supported: no older version can read this store's log. Save a snapshot to go back."""
        self.backend.check_admin(context)
        if request.action == rpc_pb2.DowngradeRequest.CANCEL:
            return rpc_pb2.DowngradeResponse(header=self._header(), version=_CLUSTER_VERSION)
        if not _VERSION.fullmatch(request.version):
            raise EtcdError(Code.INVALID_ARGUMENT, "etcdserver: wrong downgrade target version format")
        raise EtcdError(Code.INVALID_ARGUMENT, "etcdserver: invalid downgrade target version")

    def _header(self) -> rpc_pb2.ResponseHeader:
        return self.backend.header_message()
