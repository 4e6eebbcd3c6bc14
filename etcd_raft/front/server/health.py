"""gRPC's health service: load balancers and gRPC clients ask it whether this member works."""

from collections.abc import AsyncIterator
from typing import Final

from component_base.clock import Clock
from component_base.rpc import CallContext, Code, RpcError
from etcd_raft.front.server.backend import ServiceBackend
from skiff_pb.etcd import health_pb2

_POLL_SECONDS: Final = 1.0


class HealthService:
    """The gRPC health service. Reports SERVING while a leader is known, which writes and linearizable reads need."""

    def __init__(self, backend: ServiceBackend, clock: Clock, names: frozenset[str]) -> None:
        self.backend = backend
        self._clock = clock
        self._names = names | {""}

    async def check(
        self, request: health_pb2.HealthCheckRequest, context: CallContext
    ) -> health_pb2.HealthCheckResponse:
        if request.service not in self._names:
            raise RpcError(Code.NOT_FOUND, f"unknown service {request.service}")
        return health_pb2.HealthCheckResponse(status=self._status())

    async def watch(
        self, request: health_pb2.HealthCheckRequest, context: CallContext
    ) -> AsyncIterator[health_pb2.HealthCheckResponse]:
        if request.service not in self._names:
            yield health_pb2.HealthCheckResponse(status=health_pb2.HealthCheckResponse.SERVICE_UNKNOWN)
        last_sent: int | None = None
        while True:
            status = self._status()
            if request.service in self._names and status != last_sent:
                last_sent = status
                yield health_pb2.HealthCheckResponse(status=status)
            await self._clock.sleep(_POLL_SECONDS)

    def _status(self) -> health_pb2.HealthCheckResponse.ServingStatus:
        kinds = health_pb2.HealthCheckResponse
        return kinds.SERVING if self.backend.node.leader_id else kinds.NOT_SERVING
