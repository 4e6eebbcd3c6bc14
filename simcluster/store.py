"""The in-memory datastore of a test cluster: the etcd API over `etcd_raft`'s state machine, without a Raft log."""

import asyncio
from collections.abc import Iterable
from typing import Any

from component_base.clock import Clock
from component_base.http2.server import GrpcServer, ServerConnection
from component_base.rng import Rng
from etcd_raft.front.server import StoreLimits, create_services
from etcd_raft.interfaces import AppliedEntry, LeadershipCallback, Member, ProposalWaiter, failed_precondition
from etcd_raft.store import requests
from etcd_raft.store.machine import StoreMachine
from simcluster.memory_transport import ForkableEventLoop
from skiff_pb.etcd import rpc_pb2

STORE = "store.simcluster"


class InMemoryEtcdMember:
    """An `etcd_raft.interfaces.ReplicatedLog` without other members: it applies each proposal at once."""

    cluster_id = 0x50
    member_id = 0x10
    leader_id = member_id
    term = 1
    is_leader = True
    is_learner = False
    has_failed = False
    pending_proposals = stored_bytes = 0

    def __init__(self, machine: StoreMachine) -> None:
        self._machine = machine

    @property
    def raft_index(self) -> int:
        return self._machine.applied_index

    applied_index = raft_index

    async def propose(self, data: bytes) -> object:
        return self._apply(data)

    def propose_nowait(self, data: bytes, waiter: ProposalWaiter, deferrable: bool = False) -> None:
        asyncio.get_running_loop().call_soon(waiter.on_applied, self._apply(data))

    def _apply(self, data: bytes) -> object:
        return self._machine.apply([AppliedEntry(self._machine.applied_index + 1, self.term, data)])[0]

    async def read_index(self) -> None:
        """Returns at once, since everything committed is already applied."""

    async def write_snapshot(self) -> None:
        """Does nothing, since this datastore is not persisted."""

    def members(self) -> list[Member]:
        return [Member(self.member_id, "default", (), ())]

    def on_leadership(self, callback: LeadershipCallback) -> None:
        callback(True, self.term)

    async def _reject_membership_change(self, *_: Any, **__: Any) -> Any:
        raise failed_precondition("this datastore supports only one member")

    add_member = remove_member = promote_member = update_member = transfer_leader = _reject_membership_change


def populate(machine: StoreMachine, content: Iterable[tuple[bytes, bytes]]) -> None:
    """Puts keys and values into an empty store."""
    puts = [requests.encode_request(rpc_pb2.PutRequest(key=key, value=value)) for key, value in content]
    machine.apply([AppliedEntry(index, InMemoryEtcdMember.term, put) for index, put in enumerate(puts, 1)])


def start_datastore(loop: ForkableEventLoop, clock: Clock, rng: Rng, machine: StoreMachine) -> GrpcServer:
    """Starts an in-memory etcd server. Clients on `loop` connect to the host name `STORE`, without a socket.

    The returned server can also listen on ports.
    """
    served = GrpcServer(create_services(InMemoryEtcdMember(machine), machine, clock, rng, StoreLimits()))
    loop.register_server(STORE, lambda: ServerConnection(served))
    return served
