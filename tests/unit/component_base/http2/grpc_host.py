"""Hosts `rpc.Service` objects on grpcio's asyncio server, on TCP and unix sockets, with or without TLS.

A handler whose method is missing returns UNIMPLEMENTED. An exception that is no RpcError is logged and answered
INTERNAL without its text. Cancellation by the peer cancels the handler's task.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import grpc
import grpc.aio

from component_base import rpc
from component_base.grpcio.server import service_handler
from component_base.rpc import RpcService, ServerTls


class GrpcHost:
    """Add listeners, then call `start`. `stop` lets running calls finish within its grace period."""

    def __init__(
        self,
        services: Sequence[RpcService],
        max_message_bytes: int = rpc.MAX_MESSAGE_BYTES,
        keepalive_seconds: float = 7200.0,
    ) -> None:
        options: list[tuple[str, Any]] = [
            ("grpc.max_receive_message_length", max_message_bytes),
            ("grpc.max_send_message_length", -1),
            ("grpc.so_reuseport", 0),
            ("grpc.keepalive_time_ms", int(keepalive_seconds * 1000)),
            # Clients of etcd ping often, also without calls; grpcio would end their connections as abuse.
            ("grpc.http2.min_ping_interval_without_data_ms", 5000),
            ("grpc.http2.max_ping_strikes", 0),
            ("grpc.keepalive_permit_without_calls", 1),
        ]
        self._server = grpc.aio.server(options=options)
        for service in services:
            self._server.add_generic_rpc_handlers((service_handler(service),))

    def add_listener(self, address: str, tls: ServerTls | None = None) -> int:
        """Binds `host:port` or `unix:///path`; returns the port. Raises OSError if the address is taken."""
        try:
            if tls is None:
                return self._server.add_insecure_port(address)
            return self._server.add_secure_port(address, _credentials(tls))
        except RuntimeError as error:
            raise OSError(f"cannot listen on {address}: it is in use or not an address of this host") from error

    async def start(self) -> None:
        await self._server.start()

    async def stop(self, grace: float = 1.0) -> None:
        await self._server.stop(grace)


def _credentials(tls: ServerTls) -> grpc.ServerCredentials:
    pair = (tls.key_file.read_bytes(), tls.certificate_file.read_bytes())
    roots = tls.client_ca_file.read_bytes() if tls.client_ca_file else None
    return grpc.ssl_server_credentials([pair], roots, tls.require_client_certificate)
