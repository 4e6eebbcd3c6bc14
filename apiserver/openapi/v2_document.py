"""Assembles the OpenAPI v2 document, which covers all resources and so changes with every CRD.

Each resource's fragment is encoded and compressed once, and the document concatenates the fragments. A rebuild only
pays for the fragments that changed.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

import orjson

from apimachinery import Obj
from apimachinery.resources import ResourceInfo
from apiserver.openapi import documents, v2_protobuf
from apiserver.openapi.documents import V2Fragment


class DocumentEncoding(NamedTuple):
    """The encoding of a document: JSON or protobuf."""

    paths: Callable[[Obj], bytes]
    definitions: Callable[[Obj], bytes]
    #: See `v2_protobuf.frame`.
    frame: Callable[[Obj, int, int, Obj], tuple[bytes, bytes, bytes]]
    #: Separates two entries of paths or definitions.
    between: bytes = b""


def _entries(found: Obj) -> bytes:
    return orjson.dumps(found)[1:-1]


def _frame(info: Obj, paths_size: int, definitions_size: int, parameters: Obj) -> tuple[bytes, bytes, bytes]:
    del paths_size, definitions_size
    rest = {
        "parameters": parameters,
        "securityDefinitions": {"BearerToken": documents.TOKEN},
        "security": [{"BearerToken": []}],
    }
    before = orjson.dumps({"swagger": "2.0", "info": info})[:-1] + b',"paths":{'
    return before, b'},"definitions":{', b"}," + orjson.dumps(rest)[1:]


TEXT = DocumentEncoding(_entries, _entries, _frame, b",")
BINARY = DocumentEncoding(v2_protobuf.paths, v2_protobuf.definitions, v2_protobuf.frame)


class _Piece(NamedTuple):
    """One part, encoded and compressed."""

    paths: DeflateChunk
    definitions: DeflateChunk
    parameters: Obj
    #: Name of a definition -> its hash.
    marks: Mapping[str, int]


class V2Document:
    """The OpenAPI v2 document in one encoding. Needs no event loop, but is not thread-safe."""

    def __init__(self, form: DocumentEncoding, server_version: str) -> None:
        self._form = form
        self._info = documents.info_block(server_version)
        self._builtin: _Piece | None = None
        self._custom: dict[tuple[str, str, str], tuple[ResourceInfo, _Piece]] = {}

    def update(self, resources: Sequence[ResourceInfo]) -> None:
        """Rebuilds the fragments of resources that are new or changed, and drops the obsolete ones."""
        if self._builtin is None:
            self._builtin = self._piece(documents.builtin(one for one in resources if one.custom is None))
        known, self._custom = self._custom, {}
        for info in resources:
            if info.custom is not None:
                key = (info.group, info.version, info.plural)
                was, piece = known.get(key, (None, None))
                if piece is None or was is not info:
                    piece = self._piece(documents.custom_kind(info))
                self._custom[key] = (info, piece)

    def forget_gone(self, resources: Iterable[ResourceInfo]) -> None:
        """Drops the fragments of custom resources that are no longer in `resources`."""
        served = {id(info) for info in resources}
        self._custom = {key: known for key, known in self._custom.items() if id(known[0]) in served}

    def marks(self) -> dict[str, int]:
        """The hashes of all definitions, for servers that add their own."""
        return {name: mark for piece in self._pieces() for name, mark in piece.marks.items()}

    def document(self, more: V2Fragment | None = None) -> bytes:
        """The whole document, compressed with gzip."""
        pieces = [*self._pieces(), *([self._piece(more)] if more else ())]
        paths = [one.paths for one in pieces if one.paths.size]
        definitions = [one.definitions for one in pieces if one.definitions.size]
        parameters = {name: described for one in pieces for name, described in one.parameters.items()}
        size, more_size = (sum(one.size for one in found) for found in (paths, definitions))
        before, middle, behind = map(pack, self._form.frame(self._info, size, more_size, parameters))
        return joined((before, *self._apart(paths), middle, *self._apart(definitions), behind))

    def _pieces(self) -> Iterator[_Piece]:
        if self._builtin is not None:
            yield self._builtin
        for _, piece in self._custom.values():
            yield piece

    def _piece(self, part: V2Fragment) -> _Piece:
        paths, definitions = self._form.paths(part.paths), self._form.definitions(part.definitions)
        marks = {name: mark(one) for name, one in part.definitions.items()}
        return _Piece(pack(paths), pack(definitions), part.parameters, marks)

    def _apart(self, pieces: Iterable[DeflateChunk]) -> Iterator[DeflateChunk]:
        between = pack(self._form.between) if self._form.between else None
        for index, one in enumerate(pieces):
            if index and between:
                yield between
            yield one


def mark(definition: Obj) -> int:
    """A hash, equal for equal definitions within this process.

    It ignores the list of kinds: every server lists its own for shared types.
    """
    plain = {name: value for name, value in definition.items() if name != documents.KINDS}
    return hash(orjson.dumps(plain, option=orjson.OPT_SORT_KEYS))


_HEAD = b"\x1f\x8b\x08\x00\x00\x00\x00\x00\x04\xff"
_LAST_BLOCK = b"\x03\x00"


class DeflateChunk(NamedTuple):
    """A self-contained, byte-aligned DEFLATE chunk with its CRC-32 and size. Chunks can be joined in any order."""

    deflated: bytes
    checksum: int
    size: int


def pack(data: bytes) -> DeflateChunk:
    packer = zlib.compressobj(1, zlib.DEFLATED, -zlib.MAX_WBITS)
    return DeflateChunk(packer.compress(data) + packer.flush(zlib.Z_FULL_FLUSH), zlib.crc32(data), len(data))


def joined(pieces: Iterable[DeflateChunk]) -> bytes:
    """Concatenates DEFLATE chunks into one gzip file."""
    found, checksum, size = [_HEAD], 0, 0
    for one in pieces:
        found.append(one.deflated)
        checksum = _followed(checksum, one)
        size += one.size
    return b"".join((*found, _end(checksum, size)))


class GzipStream:
    """A streaming gzip encoder that flushes every chunk and keeps no buffers in between.

    It writes a single gzip member, since some clients ignore additional ones.
    """

    def __init__(self) -> None:
        self._checksum = self._size = 0

    def add(self, data: bytes) -> bytes:
        """Compresses a chunk and returns the bytes to send."""
        head = b"" if self._size else _HEAD
        self._checksum, self._size = zlib.crc32(data, self._checksum), self._size + len(data)
        return head + pack(data).deflated

    def end(self) -> bytes:
        return (b"" if self._size else _HEAD) + _end(self._checksum, self._size)


def _end(checksum: int, size: int) -> bytes:
    return _LAST_BLOCK + checksum.to_bytes(4, "little") + (size & 0xFFFFFFFF).to_bytes(4, "little")


def _followed(checksum: int, piece: DeflateChunk) -> int:
    """The CRC-32 of data with the checksum `checksum`, followed by `piece`.

    Appending bytes shifts the earlier checksum by their number, whatever their contents; this computes the shift with
    zeros.
    """
    zeros = bytes(piece.size)
    return zlib.crc32(zeros, checksum) ^ zlib.crc32(zeros) ^ piece.checksum
