"""Sits between a gRPC service and its client, and simulates a peer that fails, responds late or at length, or is cut
off before or after it has done what it was asked.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Callable, Sequence
from pathlib import Path
from typing import Any

from google.protobuf.descriptor import MethodDescriptor, ServiceDescriptor

from component_base.http2.channel import Http2Channel
from component_base.http2.server import GrpcServer
from component_base.rpc import CallContext, Code, RpcError, RpcService, handler_name

MOODS = ("fails", "rambles", "is late", "is cut off before", "is cut off after")


class FaultyProxy:
    """One call of five meets one of its moods, as long as `moods` are left."""

    def __init__(self, services: Sequence[ServiceDescriptor], target: Path, socket: Path, seed: int) -> None:
        self.socket = socket
        self.moods = 0
        self._rng = random.Random(seed)
        self._channel = Http2Channel(f"unix://{target}")
        self._host = GrpcServer([RpcService(service, _Forwarder(service, self)) for service in services])
        self._host.add_listener(f"unix://{socket}")

    async def start(self) -> None:
        await self._host.start()

    async def stop(self) -> None:
        await self._channel.close()
        await self._host.stop(0)

    async def forward(self, method: MethodDescriptor, request: Any, context: CallContext) -> Any:
        mood = MOODS[self.moods % len(MOODS)] if self.moods and self._rng.random() < 0.2 else ""
        self.moods -= bool(mood)
        if mood in ("fails", "rambles"):
            raise RpcError(Code.UNKNOWN, "for a test" + " and on" * (50_000 if mood == "rambles" else 0))
        if mood == "is late":
            await asyncio.sleep(0.3)
        if mood == "is cut off before":
            self._cut_off()
        response = await self._channel.unary(method.containing_service, method.name, request, metadata=_passed(context))
        if mood == "is cut off after":
            self._cut_off()
        return response

    async def stream(self, method: MethodDescriptor, request: Any, context: CallContext) -> AsyncIterator[Any]:
        service = method.containing_service
        async for response in self._channel.stream(service, method.name, request, metadata=_passed(context)):
            yield response

    def _cut_off(self) -> None:
        for connection in list(self._host.connections):
            connection.abort()


class _Forwarder:
    """Has a method for each rpc."""

    def __init__(self, service: ServiceDescriptor, peer: FaultyProxy) -> None:
        self._methods = {handler_name(method.name): method for method in service.methods}
        self._peer = peer

    def __getattr__(self, name: str) -> Callable[..., Any]:
        if name not in self._methods:
            raise AttributeError(name)
        method = self._methods[name]
        forward = self._peer.stream if method.server_streaming else self._peer.forward
        return lambda request, context: forward(method, request, context)


def _passed(context: CallContext) -> dict[str, str]:
    return {key: value for key, value in context.metadata.items() if key.startswith("containerd-")}
