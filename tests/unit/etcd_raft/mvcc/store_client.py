"""Applies requests to a StoreMachine as the log does, and reads the responses as a client does."""

from __future__ import annotations

from typing import Any

from etcd_raft.interfaces import AppliedEntry, EtcdError
from etcd_raft.store import requests
from etcd_raft.store.machine import StoreMachine
from etcd_raft.store.mvcc.keyspace import range_bounds
from etcd_raft.store.mvcc.reading import check_revision, range_body
from etcd_raft.store.mvcc.record import ApplyResult
from etcd_raft.store.mvcc.watching import Watcher
from skiff_pb.etcd import rpc_pb2

PREFIX_END = b"\xff"


class StoreClient:
    """Applies requests at once. A rejected request raises its error."""

    def __init__(self, store: StoreMachine | None = None, term: int = 1) -> None:
        self.store = store or StoreMachine()
        self.term = term

    @property
    def revision(self) -> int:
        return self.store.keyspace.revision

    def apply(self, *requests: bytes) -> list[object]:
        start = self.store.applied_index + 1
        return self.store.apply([AppliedEntry(start + n, self.term, data) for n, data in enumerate(requests)])

    def propose(self, data: bytes) -> ApplyResult:
        result = self.apply(data)[0]
        if isinstance(result, EtcdError):
            raise result
        assert isinstance(result, ApplyResult)
        return result

    def put(self, key: bytes, value: bytes = b"", **fields: Any) -> rpc_pb2.PutResponse:
        reply = self.propose(requests.encode_request(rpc_pb2.PutRequest(key=key, value=value, **fields)))
        return rpc_pb2.PutResponse.FromString(reply.body)

    def delete(self, key: bytes, range_end: bytes = b"", **fields: Any) -> rpc_pb2.DeleteRangeResponse:
        request = rpc_pb2.DeleteRangeRequest(key=key, range_end=range_end, **fields)
        return rpc_pb2.DeleteRangeResponse.FromString(self.propose(requests.encode_request(request)).body)

    def txn(self, **fields: Any) -> rpc_pb2.TxnResponse:
        reply = self.propose(requests.encode_request(rpc_pb2.TxnRequest(**fields)))
        return rpc_pb2.TxnResponse.FromString(reply.body)

    def compact(self, revision: int) -> None:
        self.propose(requests.encode_request(rpc_pb2.CompactionRequest(revision=revision)))

    def range(self, key: bytes, range_end: bytes = b"", **fields: Any) -> rpc_pb2.RangeResponse:
        request = rpc_pb2.RangeRequest(key=key, range_end=range_end, **fields)
        check_revision(self.store.keyspace, request.revision)
        return rpc_pb2.RangeResponse.FromString(range_body(self.store.keyspace, request))

    def get(self, key: bytes, revision: int = 0) -> bytes | None:
        kvs = self.range(key, revision=revision).kvs
        return kvs[0].value if kvs else None


class Reader:
    """The receiving end of a watch. After `room` batches it rejects more, as a full stream does."""

    def __init__(self, store: StoreMachine, room: int = 1_000_000) -> None:
        self.store = store
        self.room = room
        self.behind = False
        self.responses: list[tuple[int, list[rpc_pb2.Event]]] = []

    def watch(self, key: bytes, range_end: bytes = b"", start: int = 0, **options: bool) -> Watcher:
        needs = start or self.store.keyspace.revision + 1
        self.watcher = Watcher(self, 1, key, range_bounds(range_end), needs, **options)
        self.store.watches.add(self.watcher)
        return self.watcher

    def offer(self, watcher: Watcher, events: bytes, revision: int) -> bool:
        if self.room == 0:
            return False
        self.room -= 1
        self.responses.append((revision, list(rpc_pb2.WatchResponse.FromString(events).events)))
        return True

    def on_unsynced(self, watcher: Watcher) -> None:
        self.behind = True

    def catch_up(self, revisions: int = 2) -> None:
        """Reads the history until the watch has caught up."""
        while not self.watcher.is_synced:
            batch = self.store.watches.catch_up(self.watcher, revisions, 1 << 20)
            if batch is not None:
                watcher = self.watcher
                events = batch.events(watcher.prev_kv, watcher.no_put, watcher.no_delete)
                if events:
                    self.responses.append((batch.last, list(rpc_pb2.WatchResponse.FromString(events).events)))

    @property
    def events(self) -> list[tuple[str, bytes, int]]:
        return [
            ("DELETE" if event.type else "PUT", event.kv.key, event.kv.mod_revision)
            for _, events in self.responses
            for event in events
        ]
