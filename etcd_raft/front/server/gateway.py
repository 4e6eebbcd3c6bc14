"""etcd's JSON gateway: a POST with JSON for every rpc, with bytes in base64; used by curl and some libraries.

The path of each rpc is the option `post` of its method in the .proto files. A stream of responses is sent as lines of
`{"result": …}`; a stream of requests is a body with several JSON objects.
"""

import json
from base64 import b64decode
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping, Sequence
from contextlib import aclosing
from typing import Any, Final, cast

from google.protobuf import json_format
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from component_base.http2.calls import HostedMethod
from component_base.http2.plain import NonGrpcRequest, NonGrpcResponse, PlainHandler
from component_base.http2.server import GrpcServer
from component_base.rpc import Code, RpcError, RpcService, method_path, request_class, response_class
from etcd_raft.front.server.backend import common_name
from skiff_pb.etcd import rpc_pb2

_JSON: Final = "application/json"
_HTTP_STATUS: Final = {
    Code.CANCELLED: 499,
    Code.INVALID_ARGUMENT: 400,
    Code.DEADLINE_EXCEEDED: 504,
    Code.NOT_FOUND: 404,
    Code.ALREADY_EXISTS: 409,
    Code.PERMISSION_DENIED: 403,
    Code.RESOURCE_EXHAUSTED: 429,
    Code.FAILED_PRECONDITION: 400,
    Code.ABORTED: 409,
    Code.OUT_OF_RANGE: 400,
    Code.UNIMPLEMENTED: 501,
    Code.UNAVAILABLE: 503,
    Code.UNAUTHENTICATED: 401,
}
_METADATA: Final = "grpc-metadata-"
_COMMON_NAME_ERROR: Final = (
    "CommonName of client sending a request against gateway will be ignored and not used as expected"
)


class _Context:
    """An rpc.CallContext whose user comes only from the token, never from the certificate."""

    peer_certificate = None

    def __init__(self, request: NonGrpcRequest) -> None:
        headers = request.headers
        self.metadata: Mapping[str, str] = {
            "authorization": headers.get("authorization", ""),
            **{name.removeprefix(_METADATA): value for name, value in headers.items() if name.startswith(_METADATA)},
        }

    def cancelled(self) -> bool:
        return False


class _Route:
    """Converts one rpc from and to JSON."""

    def __init__(self, method: HostedMethod, request: type[Message], response: type[Message], limit: int) -> None:
        self._method = method
        self._limit = limit
        self._request = request
        self._response = response

    async def handle(self, request: NonGrpcRequest) -> NonGrpcResponse:
        method = self._method
        call = self._method.call
        context = _Context(request)
        assert call is not None, f"{method.name} has no handler"
        messages = [_parse_message(content, self._request()) for content in _split_json_values(request.body)]
        if (size := max((message.ByteSize() for message in messages), default=0)) > self._limit:
            reason = f"grpc: received message larger than max ({size} vs. {self._limit})"
            raise RpcError(Code.RESOURCE_EXHAUSTED, reason)
        method.started += 1
        method.received += len(messages)
        if method.client_streaming or method.server_streaming:
            argument = _iter_async(messages) if method.client_streaming else next(iter(messages), self._request())
            return await self._stream(call(argument, context))
        try:
            response = await call(next(iter(messages), self._request()), context)
        except RpcError as error:
            method.count_handled(error.code)
            raise
        method.sent += 1
        method.count_handled(Code.OK)
        return NonGrpcResponse(200, _JSON, _encode_json(self._to_dict(response)))

    def _to_dict(self, response: bytes | Message) -> dict[str, Any]:
        message = self._response.FromString(response) if isinstance(response, bytes) else response
        return json_format.MessageToDict(message, preserving_proto_field_name=True)

    async def _stream(self, responses: AsyncIterator[bytes | Message]) -> NonGrpcResponse:
        """The status is that of the first response; later errors are sent as a line."""
        lines = self._lines(responses)
        try:
            status, first = await anext(lines)
        except StopAsyncIteration:
            status = 200
            first = b""

        async def body() -> AsyncGenerator[bytes]:
            async with aclosing(lines):
                yield first
                async for _, line in lines:
                    yield line

        return NonGrpcResponse(status, _JSON, body())

    async def _lines(self, responses: Any) -> AsyncGenerator[tuple[int, bytes]]:
        method = self._method
        code = Code.CANCELLED
        try:
            async for response in responses:
                method.sent += 1
                yield 200, _encode_json({"result": self._to_dict(response)}) + b"\n"
            code = Code.OK
        except RpcError as error:
            code = error.code
            yield _HTTP_STATUS.get(code, 500), _encode_json({"error": _status(error)}) + b"\n"
        finally:
            method.count_handled(code)
            await responses.aclose()


class GrpcJsonGateway:
    """Serves the gRPC `services` of `server` as JSON under /v3. `fallback` handles all other paths."""

    def __init__(
        self, services: Sequence[RpcService], server: GrpcServer, has_users: Callable[[], bool], fallback: PlainHandler
    ) -> None:
        self._has_users = has_users
        limit = server.max_message_bytes
        self._fallback = fallback
        self._routes = {
            path: _Route(server.methods[method_path(method)], request_class(method), response_class(method), limit)
            for service in services
            for method in service.descriptor.methods
            for path in cast(Any, method.GetOptions()).Extensions[rpc_pb2.post]
        }

    async def handle(self, request: NonGrpcRequest) -> NonGrpcResponse:
        path = request.path.replace("/v3beta/", "/v3/", 1)
        if not path.startswith("/v3/"):
            return await self._fallback(request)
        route = self._routes.get(path)
        try:
            if route is None:
                raise RpcError(Code.NOT_FOUND, "Not Found")
            if request.method != "POST":
                raise RpcError(Code.UNIMPLEMENTED, "Method Not Allowed")
            if request.peer_certificate and self._has_users() and common_name(request.peer_certificate):
                raise RpcError(Code.INVALID_ARGUMENT, _COMMON_NAME_ERROR)
            return await route.handle(request)
        except RpcError as error:
            # A 401 response must name the authentication scheme (RFC 9110, 15.5.2).
            challenge = (("WWW-Authenticate", error.message),) if error.code is Code.UNAUTHENTICATED else ()
            return NonGrpcResponse(_HTTP_STATUS.get(error.code, 500), _JSON, _encode_json(_status(error)), challenge)


def _status(error: RpcError) -> dict[str, object]:
    # Clients written for etcd up to 3.5 look for the message under `error`.
    return {"code": int(error.code), "message": error.message, "error": error.message}


def _encode_json(content: object) -> bytes:
    return json.dumps(content, separators=(",", ":"), ensure_ascii=False).encode()


async def _iter_async(messages: Sequence[Message]) -> AsyncIterator[Message]:
    for message in messages:
        yield message


def _split_json_values(body: bytes) -> list[Any]:
    """The JSON values in a body; nothing needs to separate them. Raises RpcError."""
    values = []
    decoder = json.JSONDecoder()
    try:
        text = body.decode().strip()
        while text:
            content, end = decoder.raw_decode(text)
            values.append(content)
            text = text[end:].lstrip()
    except ValueError as error:
        raise RpcError(Code.INVALID_ARGUMENT, f"the body is not JSON: {error}") from None
    return values


def _parse_message(content: Any, message: Message) -> Message:
    """Ignores unknown fields. Raises RpcError."""
    try:
        if not isinstance(content, dict):
            raise json_format.ParseError(f"syntax error: a message is an object, not {json.dumps(content)[:40]}")
        _check_bytes(content, message.DESCRIPTOR)
        return json_format.ParseDict(content, message, ignore_unknown_fields=True)
    except (json_format.ParseError, AttributeError, TypeError) as error:
        raise RpcError(Code.INVALID_ARGUMENT, f"proto: {error}") from None


def _check_bytes(content: Any, descriptor: Any) -> None:
    """The protobuf library ignores characters outside of base64: a key in plain text would become a different key."""
    if not isinstance(content, dict):
        return
    for field in descriptor.fields:
        field_value = content.get(field.name, content.get(field.json_name))
        for value in field_value if isinstance(field_value, list) else [field_value]:
            if field.type == FieldDescriptor.TYPE_MESSAGE:
                _check_bytes(value, field.message_type)
            elif field.type == FieldDescriptor.TYPE_BYTES and isinstance(value, str) and not _is_base64(value):
                raise json_format.ParseError(f"invalid value for bytes field {field.name}: {json.dumps(value)}")


def _is_base64(text: str) -> bool:
    """The standard or the URL alphabet, with or without padding."""
    plain = text.rstrip("=").replace("-", "+").replace("_", "/")
    try:
        b64decode(plain + "=" * (-len(plain) % 4), validate=True)
    except ValueError:
        return False
    return True
