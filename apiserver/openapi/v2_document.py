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
    separator: bytes = b""


def _entries(entries: Obj) -> bytes:
    return orjson.dumps(entries)[1:-1]


def _frame(info: Obj, paths_size: int, definitions_size: int, parameters: Obj) -> tuple[bytes, bytes, bytes]:
    del paths_size, definitions_size
    rest = {
        "parameters": parameters,
        "securityDefinitions": {"BearerToken": documents.BEARER_TOKEN_SCHEME},
        "security": [{"BearerToken": []}],
    }
    before = orjson.dumps({"swagger": "2.0", "info": info})[:-1] + b',"paths":{'
    return before, b'},"definitions":{', b"}," + orjson.dumps(rest)[1:]


TEXT = DocumentEncoding(_entries, _entries, _frame, b",")
BINARY = DocumentEncoding(v2_protobuf.paths, v2_protobuf.definitions, v2_protobuf.frame)


class _EncodedFragment(NamedTuple):
    """One part, encoded and compressed."""

    paths: DeflateChunk
    definitions: DeflateChunk
    parameters: Obj
    #: Name of a definition -> its hash.
    hashes: Mapping[str, int]


class V2Document:
    """The OpenAPI v2 document in one encoding. Needs no event loop, but is not thread-safe."""

    def __init__(self, encoding: DocumentEncoding, server_version: str) -> None:
        self._encoding = encoding
        self._info = documents.info_block(server_version)
        self._builtin: _EncodedFragment | None = None
        self._custom: dict[tuple[str, str, str], tuple[ResourceInfo, _EncodedFragment]] = {}

    def update(self, resources: Sequence[ResourceInfo]) -> None:
        """Rebuilds the fragments of resources that are new or changed, and drops the obsolete ones."""
        if self._builtin is None:
            self._builtin = self._encode_fragment(
                documents.builtin_fragment(resource for resource in resources if resource.custom is None)
            )
        previous = self._custom
        self._custom = {}
        for info in resources:
            if info.custom is not None:
                key = (info.group, info.version, info.plural)
                previous_info, fragment = previous.get(key, (None, None))
                if fragment is None or previous_info is not info:
                    fragment = self._encode_fragment(documents.custom_resource_fragment(info))
                self._custom[key] = (info, fragment)

    def evict_obsolete(self, resources: Iterable[ResourceInfo]) -> None:
        """Drops the fragments of custom resources that are no longer in `resources`."""
        served = {id(info) for info in resources}
        self._custom = {key: entry for key, entry in self._custom.items() if id(entry[0]) in served}

    def definition_hashes(self) -> dict[str, int]:
        """Returns the hash of each OpenAPI v2 definition by name, to detect conflicts with those of extension API
        servers.
        """
        return {name: digest for piece in self._fragments() for name, digest in piece.hashes.items()}

    def document(self, extra: V2Fragment | None = None) -> bytes:
        """Returns the complete gzipped OpenAPI v2 document, including the paths and definitions in `extra`."""
        pieces = [*self._fragments(), *([self._encode_fragment(extra)] if extra else ())]
        paths = [chunk.paths for chunk in pieces if chunk.paths.size]
        definitions = [chunk.definitions for chunk in pieces if chunk.definitions.size]
        parameters = {name: parameter for chunk in pieces for name, parameter in chunk.parameters.items()}
        paths_size, definitions_size = (sum(chunk.size for chunk in chunks) for chunks in (paths, definitions))
        prefix, middle, suffix = map(
            deflate_chunk, self._encoding.frame(self._info, paths_size, definitions_size, parameters)
        )
        return join_as_gzip(
            (prefix, *self._with_separators(paths), middle, *self._with_separators(definitions), suffix)
        )

    def _fragments(self) -> Iterator[_EncodedFragment]:
        if self._builtin is not None:
            yield self._builtin
        for _, piece in self._custom.values():
            yield piece

    def _encode_fragment(self, fragment: V2Fragment) -> _EncodedFragment:
        paths = self._encoding.paths(fragment.paths)
        definitions = self._encoding.definitions(fragment.definitions)
        hashes = {name: hash_definition(definition) for name, definition in fragment.definitions.items()}
        return _EncodedFragment(deflate_chunk(paths), deflate_chunk(definitions), fragment.parameters, hashes)

    def _with_separators(self, pieces: Iterable[DeflateChunk]) -> Iterator[DeflateChunk]:
        separator = deflate_chunk(self._encoding.separator) if self._encoding.separator else None
        for index, chunk in enumerate(pieces):
            if index and separator:
                yield separator
            yield chunk


def hash_definition(definition: Obj) -> int:
    """Returns a hash of an OpenAPI definition, comparable only within this process.

    Ignores `x-kubernetes-group-version-kind`, in which every API server lists its own kinds for shared types.
    """
    plain = {name: value for name, value in definition.items() if name != documents.GVK_EXTENSION}
    return hash(orjson.dumps(plain, option=orjson.OPT_SORT_KEYS))


_GZIP_HEADER = b"\x1f\x8b\x08\x00\x00\x00\x00\x00\x04\xff"
_LAST_BLOCK = b"\x03\x00"


class DeflateChunk(NamedTuple):
    """A self-contained, byte-aligned DEFLATE chunk with its CRC-32 and size. Chunks can be joined in any order."""

    deflated: bytes
    checksum: int
    size: int


def deflate_chunk(data: bytes) -> DeflateChunk:
    compressor = zlib.compressobj(1, zlib.DEFLATED, -zlib.MAX_WBITS)
    return DeflateChunk(compressor.compress(data) + compressor.flush(zlib.Z_FULL_FLUSH), zlib.crc32(data), len(data))


def join_as_gzip(chunks: Iterable[DeflateChunk]) -> bytes:
    """Concatenates DEFLATE chunks into one gzip file."""
    parts = [_GZIP_HEADER]
    checksum = 0
    size = 0
    for chunk in chunks:
        parts.append(chunk.deflated)
        checksum = _combine_crc32(checksum, chunk)
        size += chunk.size
    return b"".join((*parts, _gzip_trailer(checksum, size)))


class GzipStream:
    """A streaming gzip encoder that flushes every chunk and keeps no buffers in between.

    It writes a single gzip member, since some clients ignore additional ones.
    """

    def __init__(self) -> None:
        self._checksum = self._size = 0

    def add(self, data: bytes) -> bytes:
        """Compresses a chunk and returns the bytes to send."""
        head = b"" if self._size else _GZIP_HEADER
        self._checksum, self._size = zlib.crc32(data, self._checksum), self._size + len(data)
        return head + deflate_chunk(data).deflated

    def end(self) -> bytes:
        return (b"" if self._size else _GZIP_HEADER) + _gzip_trailer(self._checksum, self._size)


def _gzip_trailer(checksum: int, size: int) -> bytes:
    return _LAST_BLOCK + checksum.to_bytes(4, "little") + (size & 0xFFFFFFFF).to_bytes(4, "little")


def _combine_crc32(checksum: int, piece: DeflateChunk) -> int:
    """The CRC-32 of data with the checksum `checksum`, followed by `piece`.

    Appending bytes shifts the earlier checksum by their number, whatever their contents; this computes the shift with
    zeros.
    """
    zeros = bytes(piece.size)
    return zlib.crc32(zeros, checksum) ^ zlib.crc32(zeros) ^ piece.checksum
