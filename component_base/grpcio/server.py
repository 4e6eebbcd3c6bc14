"""Serves `RpcService` objects on a unix socket with grpcio.

A method that the handler lacks returns UNIMPLEMENTED. An exception other than RpcError is logged, and returns INTERNAL
without its text. The handler's task is cancelled when the peer cancels the call or its deadline passes.

There is no TCP listener: grpcio's connections would bypass the budgets of `component_base.listening`.
"""

import asyncio
import logging
import os
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager
from typing import Any, Final

from google.protobuf.descriptor import MethodDescriptor

from component_base import rpc
from component_base.grpcio.channel import set_grpcio_environment, target_uri
from component_base.rpc import Code, RpcError, RpcService
from component_base.tasks import spawn

log = logging.getLogger(__name__)

#: Percent-encoding can triple a message, and clients may accept only 8 KiB of trailers.
_MAX_STATUS_BYTES: Final = 2500


@asynccontextmanager
async def serve_unix(path: str, services: Sequence[RpcService], grace: float = 0.0) -> AsyncIterator[None]:
    """Serves on a socket with mode 0600, and gives running calls `grace` seconds at the end. Raises OSError."""
    set_grpcio_environment()
    import grpc.aio

    options = [("grpc.max_receive_message_length", rpc.MAX_MESSAGE_BYTES), ("grpc.http2.max_ping_strikes", 0)]
    server = grpc.aio.server(handlers=[service_handler(service) for service in services], options=options)
    # grpcio listens as soon as it binds. Connecting takes write permission, which others must not have even briefly.
    umask = os.umask(0o022)
    try:
        os.umask(umask | 0o022)
        server.add_insecure_port(target_uri(f"unix://{path}"))
    except RuntimeError as error:
        raise OSError(f"cannot listen on {path}: it needs a writable directory, and at most 107 bytes") from error
    finally:
        os.umask(umask)
    os.chmod(path, 0o600)
    # A server that is cancelled while it starts would be cleaned up later, and then unlink its successor's socket.
    starting = spawn(server.start(), "start the gRPC server")
    try:
        await asyncio.shield(starting)
        yield
    finally:
        await starting
        await server.stop(grace)


def service_handler(service: RpcService) -> Any:
    """Returns a `grpc.GenericRpcHandler` for the methods that a service implements."""
    import grpc

    handlers = {}
    for method in service.descriptor.methods:
        function = getattr(service.handler, rpc.handler_name(method.name), None)
        if function is not None:
            handlers[method.name] = _method_handler(method, function)
    return grpc.method_handlers_generic_handler(service.descriptor.full_name, handlers)


def _method_handler(method: MethodDescriptor, function: Callable[..., Any]) -> Any:
    import grpc

    async def abort(context: Any, error: Exception) -> None:
        if not isinstance(error, RpcError):
            log.error("%s failed", rpc.method_path(method), exc_info=error)
            error = RpcError(Code.INTERNAL, f"{method.name} failed; see the server log")
        await context.abort(grpc.StatusCode[error.code.name], _shorten(error.message))

    async def unary(request: Any, context: Any) -> Any:
        try:
            return await function(request, _CallContext(context))
        except Exception as error:  # noqa: BLE001 - the request boundary
            await abort(context, error)

    async def streaming(request: Any, context: Any) -> None:
        try:
            async with aclosing(function(request, _CallContext(context))) as responses:
                async for response in responses:
                    await context.write(response)
        except grpc.aio.BaseError:
            log.debug("the client of %s has disconnected", method.name)
        except Exception as error:  # noqa: BLE001 - the request boundary
            await abort(context, error)

    create_handler = {
        (False, False): grpc.unary_unary_rpc_method_handler,
        (False, True): grpc.unary_stream_rpc_method_handler,
        (True, False): grpc.stream_unary_rpc_method_handler,
        (True, True): grpc.stream_stream_rpc_method_handler,
    }[method.client_streaming, method.server_streaming]
    behavior = streaming if method.server_streaming else unary
    return create_handler(behavior, rpc.request_class(method).FromString, _encode_response)


def _encode_response(response: Any) -> bytes:
    return response if isinstance(response, bytes) else response.SerializeToString()


def _shorten(message: str) -> str:
    """Returns a status message as valid Unicode, without its middle if it is too long."""
    data = message.encode(errors="replace")
    if len(data) > _MAX_STATUS_BYTES:
        half = _MAX_STATUS_BYTES // 2
        data = data[:half] + b" [...] " + data[-half:]
    return data.decode(errors="ignore")


class _CallContext:
    """Implements `rpc.CallContext` on grpcio's `ServicerContext`."""

    def __init__(self, context: Any) -> None:
        self._context = context

    @property
    def metadata(self) -> Mapping[str, str]:
        return {key: value for key, value in self._context.invocation_metadata() if isinstance(value, str)}

    @property
    def peer_certificate(self) -> bytes | None:
        return next(iter(self._context.auth_context().get("x509_pem_cert", ())), None)

    def cancelled(self) -> bool:
        return bool(self._context.cancelled())
