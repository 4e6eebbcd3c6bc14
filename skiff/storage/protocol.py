"""The messages between a coordinator and a node's agent: MessagePack with a length prefix, after an HTTP upgrade.

The coordinator sends one `Call` at a time, and the agent ends it with a `Result`. Meanwhile, `Data` carries rsync's
stream in both directions. A side that waits for the other gives up after TIMEOUT_SECONDS without any message.
"""

import struct
from typing import Any

import msgspec

#: Changes with every incompatible change of the agent's methods.
PROTOCOL = b"skiff-storage/1"
HEARTBEAT_SECONDS, TIMEOUT_SECONDS = 5.0, 60.0
MAX_MESSAGE_BYTES = 64 << 20
_LENGTH = struct.Struct("!I")


class Call(msgspec.Struct, tag=True):
    #: CLASS.METHOD
    method: str
    arguments: list[msgspec.Raw]


class Result(msgspec.Struct, tag=True):
    value: bytes = b""
    error: str = ""


class Data(msgspec.Struct, tag=True):
    #: Empty at the end of the stream.
    content: bytes


class Progress(msgspec.Struct, tag=True):
    #: Empty for a heartbeat.
    text: str = ""


Message = Call | Result | Data | Progress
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
