"""The messages between a coordinator and a node's agent: MessagePack with a length prefix, after an HTTP upgrade.

The coordinator sends one `Call` at a time, and the agent ends it with a `Result`. Meanwhile, `Data` carries rsync's
stream in both directions, or the body of the `StorageRequest` or `StorageResponse` that follows it.
A side that waits for the other gives up after TIMEOUT_SECONDS without any message.

Nodes of different versions talk to each other. So the names in `rpc` and the tags never change, a renamed field keeps
its wire name with `msgspec.field(name=...)`, and new fields and parameters come last and have defaults.
"""

import struct
from collections.abc import Callable
from typing import Annotated, Any, NamedTuple, TypeVar

import msgspec

#: Changes with every incompatible change of the agent's methods.
PROTOCOL = b"skiff-storage/1"
HEARTBEAT_SECONDS, TIMEOUT_SECONDS = 5.0, 60.0
MAX_MESSAGE_BYTES = 64 << 20
CHUNK_BYTES = 256 << 10
#: In a repository. restic stores the listing of a directory in one piece, about 60 MB for a million files.
MAX_FILE_BYTES = 256 << 20
REST_V2 = "application/vnd.x.restic.rest.v2"
_LENGTH = struct.Struct("!I")
#: Heartbeats only show that an agent is alive. Its disk may hang, or it may stall on purpose.
CALL_SECONDS = 3600.0
#: The `Result.error` for a method that an agent does not have. Like an error code, it never changes.
UNKNOWN_METHOD = "its version of skiff lacks {}; run `skiff upgrade` there"
_Function = TypeVar("_Function", bound=Callable[..., Any])


class Method(NamedTuple):
    wire_name: str
    #: In seconds. None is for the calls whose time depends on the amount of data.
    timeout: float | None


#: The functions that a coordinator can call.
METHODS: dict[Callable[..., Any], Method] = {}


def rpc(wire_name: str, timeout: float | None = CALL_SECONDS) -> Callable[[_Function], _Function]:
    """Returns a decorator that offers a method of an agent's service to coordinators."""

    def register(function: _Function) -> _Function:
        METHODS[function] = Method(wire_name, timeout)
        return function

    return register


class Call(msgspec.Struct, tag="Call"):
    #: A `Method.wire_name`.
    method: str
    arguments: list[msgspec.Raw]


class Result(msgspec.Struct, tag="Result"):
    value: bytes = b""
    error: str = ""


class Data(msgspec.Struct, tag="Data"):
    #: Empty at the end of the stream.
    content: bytes


class Progress(msgspec.Struct, tag="Progress"):
    #: Empty for a heartbeat.
    text: str = ""


class StorageRequest(msgspec.Struct, tag="StorageRequest"):
    """A request of restic's REST API, from the agent; see `skiff.storage.relay`."""

    id: int
    method: str
    path: str
    #: The bytes to read. A length of 0 reads to the end.
    offset: Annotated[int, msgspec.Meta(ge=0, le=1 << 32)] = 0
    length: Annotated[int, msgspec.Meta(ge=0, le=MAX_FILE_BYTES)] = 0


class StorageResponse(msgspec.Struct, tag="StorageResponse"):
    id: int
    status: int


Message = Call | Result | Data | Progress | StorageRequest | StorageResponse
_DECODER: msgspec.msgpack.Decoder[Any] = msgspec.msgpack.Decoder(Message)


def encode(message: Message) -> bytes:
    body = msgspec.msgpack.encode(message)
    return _LENGTH.pack(len(body)) + body


def take_message(received: bytearray) -> Message | None:
    """Removes and returns the first message, if it is complete. Raises ConnectionError for a malformed one."""
    if len(received) < _LENGTH.size:
        return None
    end = _LENGTH.size + _LENGTH.unpack_from(received)[0]
    if end > MAX_MESSAGE_BYTES:
        raise ConnectionError("a message is too large")
    if len(received) < end:
        return None
    body = received[_LENGTH.size : end]
    del received[:end]
    try:
        return _DECODER.decode(body)
    except (msgspec.MsgspecError, ValueError, RecursionError) as error:
        raise ConnectionError("a message is malformed") from error
