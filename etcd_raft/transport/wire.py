"""Encodes Raft's messages as MessagePack. Decoding checks their types and rejects messages that do not fit."""

import msgspec

from etcd_raft.raft.messages import Message

MAX_ENVELOPE_BYTES = 4 << 20

encode = msgspec.msgpack.Encoder().encode
#: Raises ValueError.
decode = msgspec.msgpack.Decoder(Message).decode
