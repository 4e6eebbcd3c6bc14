"""gRPC without a framework's classes: services are plain objects, described by protobuf descriptors.

A handler has a method for each rpc, named in snake_case. Unary: `async def range(self, request, context)` returns the
response. Streaming responses: an async generator. A streaming request arrives as an async iterator. Handlers reject a
call by raising `RpcError`. `grpcio.server` serves such objects, and so does the datastore's `http2.server`.

A task for each call costs more than most short calls themselves. A handler may therefore have `begin_range(message,
call) -> bool` in addition to a unary `range`: a plain function that gets the undecoded request. It returns True if it
handles the call, and responds through the `DirectCall` in a later event-loop iteration. It returns False to leave the
call to `range`, or raises RpcError. For a method `exchange` that takes a stream, there may be `open_exchange(call)`. It
returns a function that gets each undecoded request, responds through the `DirectStream`, and may raise RpcError. Other
hosts, such as grpcio's, never call these functions, so the normal methods must exist, too.
"""

import re
from collections.abc import Awaitable, Mapping
from dataclasses import dataclass
from enum import IntEnum
from functools import cache
from pathlib import Path
from typing import Any, Protocol, TypeVar, runtime_checkable

from google.protobuf.descriptor import MethodDescriptor, ServiceDescriptor
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import Default
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from component_base.tls_options import DEFAULT_TLS_OPTIONS, TlsOptions

T = TypeVar("T")
MAX_MESSAGE_BYTES = 64 * 1024 * 1024
#: Limits of one response: from a plugin, and from the container runtime, which lists a whole node.
PLUGIN_MESSAGE_BYTES = 16 << 20
RUNTIME_MESSAGE_BYTES = 128 << 20


class Code(IntEnum):
    """gRPC status codes (grpc/grpc doc/statuscodes.md)."""

    OK = 0
    CANCELLED = 1
    UNKNOWN = 2
    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    NOT_FOUND = 5
    ALREADY_EXISTS = 6
    PERMISSION_DENIED = 7
    RESOURCE_EXHAUSTED = 8
    FAILED_PRECONDITION = 9
    ABORTED = 10
    OUT_OF_RANGE = 11
    UNIMPLEMENTED = 12
    INTERNAL = 13
    UNAVAILABLE = 14
    DATA_LOSS = 15
    UNAUTHENTICATED = 16

    @property
    def display_name(self) -> str:
        """Returns the name as gRPC libraries print it: DeadlineExceeded, Canceled, OK."""
        special = {Code.OK: "OK", Code.CANCELLED: "Canceled"}
        return special.get(self) or self.name.title().replace("_", "")


class RpcError(Exception):
    """A gRPC error status, raised by handlers and received by callers. Clients match on both code and message."""

    def __init__(self, code: Code, message: str) -> None:
        super().__init__(f"{code.name}: {message}")
        self.code = code
        self.message = message

    @property
    def go_message(self) -> str:
        """The error as Go's clients show it."""
        return f"rpc error: code = {self.code.display_name} desc = {self.message}"


async def ignore_missing(call: Awaitable[T]) -> T | None:
    """Awaits a gRPC call and returns its response, or None on NOT_FOUND."""
    try:
        return await call
    except RpcError as error:
        if error.code != Code.NOT_FOUND:
            raise
        return None


class CallContext(Protocol):
    """The context that a gRPC handler receives: the call's metadata and the client's certificate."""

    @property
    def metadata(self) -> Mapping[str, str]: ...

    @property
    def peer_certificate(self) -> bytes | None:
        """PEM or DER of the client's verified certificate; None without TLS or without one."""

    def cancelled(self) -> bool: ...


class DirectCall(CallContext, Protocol):
    """A unary call served without an asyncio task. Complete it once; after cancellation both methods do nothing."""

    def respond(self, response: bytes) -> None: ...

    def fail(self, error: RpcError) -> None: ...


class DirectStream(CallContext, Protocol):
    """A streaming gRPC call served without an asyncio task.

    It ends after the client's last message, or with an RpcError.
    """

    def send(self, response: bytes) -> None:
        """Sends a response, unless the call has ended. There is no flow control, so send only a few small ones."""

    def fail(self, error: Exception) -> None:
        """Ends the gRPC call as if its handler had raised `error`."""


@runtime_checkable
class PushContext(Protocol):
    """A call context that sends stream responses without the handler's task, saving two event-loop iterations."""

    def push(self, response: bytes) -> bool:
        """Queues an encoded message of a streaming gRPC response without writing to the socket.

        Returns False if there is no room for it; the handler must then yield the message instead.
        """


@dataclass(frozen=True, slots=True)
class RpcService:
    """A gRPC service descriptor and the object that implements it."""

    descriptor: ServiceDescriptor
    handler: object


@dataclass(frozen=True, slots=True)
class ServerTls:
    """TLS settings of a gRPC server.

    With `client_ca_file`, clients may present certificates; with `require_client_certificate` they must.
    """

    certificate_file: Path
    key_file: Path
    client_ca_file: Path | None = None
    require_client_certificate: bool = False
    options: TlsOptions = DEFAULT_TLS_OPTIONS


@dataclass(frozen=True, slots=True)
class ClientTls:
    """TLS settings of a gRPC client: CA bundle, optional client certificate, and server name."""

    ca_file: Path
    certificate_file: Path | None = None
    key_file: Path | None = None
    server_name: str | None = None


def service_in_package(service: ServiceDescriptor, package: str) -> ServiceDescriptor:
    """Returns a copy of a gRPC service descriptor in another protobuf package, for peers that use the service's older
    name.
    """
    file_proto = FileDescriptorProto(name=f"{package}/{service.name}", package=package, dependency=[service.file.name])
    service.CopyToProto(file_proto.service.add())
    return Default().AddSerializedFile(file_proto.SerializeToString()).services_by_name[service.name]


def method_path(method: MethodDescriptor) -> str:
    return f"/{method.containing_service.full_name}/{method.name}"


@cache
def handler_name(rpc: str) -> str:
    """Converts an RPC name to snake_case: LeaseKeepAlive -> lease_keep_alive, HashKV -> hash_kv."""
    return re.sub(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", "_", rpc).lower()


def request_class(method: MethodDescriptor) -> type[Message]:
    return GetMessageClass(method.input_type)


def response_class(method: MethodDescriptor) -> type[Message]:
    return GetMessageClass(method.output_type)


def find_method(service: ServiceDescriptor, rpc: str) -> MethodDescriptor:
    method: Any = service.methods_by_name.get(rpc)
    assert method is not None, f"{service.full_name} has no rpc {rpc}"
    return method
