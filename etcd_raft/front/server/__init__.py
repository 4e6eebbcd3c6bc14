"""etcd's gRPC services on top of a `ReplicatedLog` and a `StoreMachine`: one file for each service."""

import functools
from typing import TYPE_CHECKING, Final

from component_base.clock import Clock
from component_base.rng import Rng
from component_base.rpc import RpcService
from component_base.tasks import spawn
from etcd_raft.front.server.auth import AuthService
from etcd_raft.front.server.backend import ServiceBackend, StoreLimits, prune_compacted_history
from etcd_raft.front.server.cluster import ClusterService
from etcd_raft.front.server.concurrency import ContenderQueue, LockAndElectionService
from etcd_raft.front.server.health import HealthService
from etcd_raft.front.server.kv import KvService
from etcd_raft.front.server.lease import LeaseService, Lessor
from etcd_raft.front.server.maintenance import MaintenanceService
from etcd_raft.front.server.watch import WatchService
from etcd_raft.interfaces import ReplicatedLog
from etcd_raft.store.auth.credentials import SimpleTokens
from etcd_raft.store.auth.jwt_tokens import SignedTokens
from etcd_raft.store.corruption import compute_hash
from etcd_raft.store.lease.expiry import LeaseExpiryTracker
from etcd_raft.store.machine import StoreMachine
from skiff_pb.etcd import election_pb2, health_pb2, lock_pb2, rpc_pb2

if TYPE_CHECKING:
    from etcd_raft.transport.peer_queries import PeerQueries

__all__ = ["StoreLimits", "create_services"]

_IDLE_SECONDS: Final = 5.0


def create_services(
    node: ReplicatedLog,
    store: StoreMachine,
    clock: Clock,
    rng: Rng,
    limits: StoreLimits | None = None,
    peers: "PeerQueries | None" = None,
    tokens: SimpleTokens | SignedTokens | None = None,
) -> list[RpcService]:
    """All services of a member for clients. Call it within the running loop, before the node takes part in elections:
    it also starts background tasks (ending leases, dropping compacted history).
    """
    backend = ServiceBackend(node, store, limits or StoreLimits(), tokens or SimpleTokens(store.accounts, clock, rng))
    leases = LeaseExpiryTracker(store.leases, clock)
    Lessor(backend, leases, clock)
    if peers is not None:
        peers.hash_handler = functools.partial(compute_hash, store)
        peers.lease_handler = leases.remaining_by_id
    spawn(_prune(store, clock), "dropping compacted history")
    handlers: dict[str, object] = {
        "KV": KvService(backend),
        "Watch": WatchService(backend, clock),
        "Lease": LeaseService(backend, leases, rng, peers),
        "Maintenance": MaintenanceService(backend),
        "Cluster": ClusterService(backend),
        "Auth": AuthService(backend, rng),
    }
    descriptors = rpc_pb2.DESCRIPTOR.services_by_name
    grpc_services = [RpcService(descriptors[name], handler) for name, handler in handlers.items()]
    lock_service = LockAndElectionService(backend, ContenderQueue(backend, rng))
    for file, name in ((lock_pb2, "Lock"), (election_pb2, "Election")):
        grpc_services.append(RpcService(file.DESCRIPTOR.services_by_name[name], lock_service))
    health = HealthService(backend, clock, frozenset(str(service.descriptor.full_name) for service in grpc_services))
    return [*grpc_services, RpcService(health_pb2.DESCRIPTOR.services_by_name["Health"], health)]


async def _prune(store: StoreMachine, clock: Clock) -> None:
    """Drops the compacted history that `apply` leaves when no further entries arrive."""
    while True:
        await clock.sleep(_IDLE_SECONDS)
        await prune_compacted_history(store)
