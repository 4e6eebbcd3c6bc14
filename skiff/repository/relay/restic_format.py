"""Reads restic's snapshots and the headers of its pack files, and writes its index files. Pure.

Source: "Repository Format" in restic's design document, for the versions 1 and 2. All functions raise ValueError.
"""

import json
import re
import struct
from base64 import b64decode
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Annotated

import msgspec
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305

NONCE_BYTES, MAC_BYTES = 16, 16
MAX_HEADER_BYTES = 16 << 20
_PLAIN_ENTRY, _COMPRESSED_ENTRY = struct.Struct("<BI32s"), struct.Struct("<BII32s")
_TIME = r"(?a)\A\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?(Z|[-+][01]\d:[0-5]\d)\Z"
_Time = Annotated[str, msgspec.Meta(pattern=_TIME)]
_Id = Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-f]{64}\Z")]
_Owner = Annotated[int, msgspec.Meta(ge=0, lt=1 << 32)]


class _Summary(msgspec.Struct):
    backup_start: _Time
    backup_end: _Time


class _Snapshot(msgspec.Struct):
    time: _Time
    tree: _Id
    parent: _Id | None = None
    original: _Id | None = None
    paths: tuple[str, ...] = ()
    excludes: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()
    hostname: str = ""
    username: str = ""
    program_version: str = ""
    uid: _Owner = 0
    gid: _Owner = 0
    summary: _Summary | None = None


class Blob(msgspec.Struct, frozen=True, omit_defaults=True, gc=False):
    """An entry of a pack's header, with the field names of an index file. Sizes are in bytes."""

    id: str
    type: str
    offset: int
    length: int
    uncompressed_length: int = 0


class RepositoryKey:
    """AES-256-CTR with Poly1305-AES, from the output of `restic cat masterkey`."""

    def __init__(self, printed: bytes) -> None:
        key = json.loads(printed)
        self._cipher = algorithms.AES(b64decode(key["encrypt"]))
        self._mac_cipher = algorithms.AES(b64decode(key["mac"]["k"]))
        self._mac_key = b64decode(key["mac"]["r"])

    def encrypt(self, plaintext: bytes, nonce: bytes) -> bytes:
        """`nonce` must be NONCE_BYTES random bytes."""
        ciphertext = Cipher(self._cipher, modes.CTR(nonce)).encryptor().update(plaintext)
        return b"".join((nonce, ciphertext, Poly1305.generate_tag(self._one_time_key(nonce), ciphertext)))

    def decrypt(self, sealed: bytes) -> bytes:
        nonce, ciphertext, mac = sealed[:NONCE_BYTES], sealed[NONCE_BYTES:-MAC_BYTES], sealed[-MAC_BYTES:]
        if not ciphertext or not any(nonce):
            raise ValueError("it is not encrypted")
        try:
            Poly1305.verify_tag(self._one_time_key(nonce), ciphertext, mac)
        except InvalidSignature:
            raise ValueError("it is not encrypted with the repository's key") from None
        return Cipher(self._cipher, modes.CTR(nonce)).decryptor().update(ciphertext)

    def _one_time_key(self, nonce: bytes) -> bytes:
        return self._mac_key + Cipher(self._mac_cipher, modes.ECB()).encryptor().update(nonce)


def header_size(pack: bytes) -> int:
    """Returns the bytes in a pack file's header, as the file claims."""
    return int.from_bytes(pack[-4:], "little")


def pack_blobs(key: RepositoryKey, pack: bytes) -> list[Blob]:
    """Returns the blobs that a pack file's header lists. They must fill the file exactly."""
    header_bytes = header_size(pack)
    end = len(pack) - 4 - header_bytes
    if end < 0 or header_bytes > MAX_HEADER_BYTES:
        raise ValueError("its header is too large")
    header = key.decrypt(pack[end:-4])
    blobs, position, offset = [], 0, 0
    while position < len(header):
        entry = _PLAIN_ENTRY if header[position] < 2 else _COMPRESSED_ENTRY
        if position + entry.size > len(header):
            raise ValueError("its header is truncated")
        kind, length, *uncompressed, identifier = entry.unpack_from(header, position)
        if kind > 3 or length < NONCE_BYTES + MAC_BYTES or uncompressed == [0]:
            raise ValueError("its header has an invalid entry")
        blobs.append(Blob(identifier.hex(), "tree" if kind % 2 else "data", offset, length, *uncompressed))
        position += entry.size
        offset += length
    if offset != end:
        raise ValueError("its header does not match its size")
    return blobs


def snapshot_tags(content: bytes) -> Sequence[str]:
    """Returns the tags in a snapshot's JSON. Its other fields must have their types, too."""
    json.loads(content, object_pairs_hook=_check_field_names)
    try:
        snapshot = msgspec.json.decode(content, type=_Snapshot)
    except msgspec.DecodeError as error:
        raise ValueError(f"it is malformed: {error}") from None
    datetime.fromisoformat(snapshot.time)
    return snapshot.tags


def _check_field_names(pairs: Sequence[tuple[str, object]]) -> None:
    """Parsers differ in what they make of other spellings and of repetitions."""
    if len({name for name, _ in pairs if re.fullmatch("[a-z0-9_]+", name)}) < len(pairs):
        raise ValueError("its fields are ambiguous")


def encode_index(packs: Mapping[str, Sequence[Blob]]) -> bytes:
    """Returns the plaintext of an index file for these packs, by their IDs."""
    return msgspec.json.encode({"packs": [{"id": pack, "blobs": blobs} for pack, blobs in packs.items()]})
