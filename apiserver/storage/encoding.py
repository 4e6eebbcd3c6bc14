"""Converts between an object and its stored bytes.

A stored value is compact JSON that begins with kind, apiVersion and metadata, without a resourceVersion: the
resourceVersion is the key's revision, which is inserted into the bytes when they are read.
"""

import re
import sys
import zlib
from collections.abc import Callable, Mapping
from typing import Any

import msgspec
import orjson
from msgspec import Struct

from apimachinery import Obj
from apimachinery.content_cache import same
from apimachinery.selectable import Metadata, MetadataView, Selectable, no_fields, text
from component_base.free_memory import empty_at_rest

_HEAD = re.compile(
    rb'\{"kind":"[^"\\]*","apiVersion":"[^"\\]*","metadata":\{|\{"apiVersion":"[^"\\]*","kind":"[^"\\]*","metadata":\{'
)
_REVISION = re.compile(rb'"resourceVersion":"[0-9]+",?')


def decode(data: bytes) -> Obj:
    return orjson.loads(data)


def for_storage(obj: Obj) -> bytes:
    """Encodes an object for etcd: kind, apiVersion and metadata first, without resourceVersion and selfLink."""
    metadata = obj["metadata"]
    if "resourceVersion" in metadata or "selfLink" in metadata:
        metadata = metadata | {"resourceVersion": None, "selfLink": None}
        del metadata["resourceVersion"], metadata["selfLink"]
    ordered = {"kind": obj["kind"], "apiVersion": obj["apiVersion"], "metadata": metadata, **obj}
    ordered["metadata"] = metadata
    return orjson.dumps(ordered)


def with_revision(value: bytes, revision: int) -> bytes:
    """Inserts the resourceVersion into a stored value. A value with another field order is re-encoded first."""
    match = _HEAD.match(value)
    if match is None:
        value = for_storage(decode(value))
        match = _HEAD.match(value)
        assert match is not None, value[:80]
    end = match.end()
    comma = b"" if value[end : end + 1] == b"}" else b","
    return b'%b"resourceVersion":"%d"%b%b' % (value[:end], revision, comma, value[end:])


def equal(one: bytes, other: bytes) -> bool:
    """Returns whether two JSON documents are equal, ignoring key order, which differs between clients."""
    # The low half of Adler-32 is the sum of the bytes, in any order. It tells most renewed Leases apart.
    if one == other or len(one) != len(other) or (zlib.adler32(one) - zlib.adler32(other)) & 0xFFFF:
        return one == other
    return same(decode(one), decode(other))


def untyped(data: bytes) -> bytes:
    """The object without kind and apiVersion."""
    return b"{" + data[data.index(b'"metadata"') :]


def replace_revision(data: bytes, revision: int) -> bytes:
    """Changes the resourceVersion in bytes that `with_revision` has made."""
    match = _HEAD.match(data)
    assert match is not None, data[:80]
    end = match.end()
    old = _REVISION.match(data, end)
    assert old is not None, data[:120]
    comma = b"," if old.group().endswith(b",") else b""
    return b'%b"resourceVersion":"%d"%b%b' % (data[:end], revision, comma, data[old.end() :])


class CompressedObject(Struct, gc=False, frozen=True):
    """An object's JSON, compressed with a similar object as zlib dictionary. `len` is the uncompressed size."""

    like: bytes
    deflated: bytes
    size: int
    #: Where "metadata" begins. A list's length is known without unpacking its items.
    head: int

    def __len__(self) -> int:
        return self.size

    def unpack(self) -> bytes:
        return zlib.decompressobj(-zlib.MAX_WBITS, self.like).decompress(self.deflated)


def pack(data: bytes, like: bytes) -> bytes | CompressedObject:
    """Compresses `data` with a zlib `dictionary`, or returns it as is unless that halves its size.

    For a pod, compression takes 20 µs and decompression 1 µs.
    """
    # With a Huffman code of its own, each would take twice as long to unpack.
    stream = zlib.compressobj(4, zlib.DEFLATED, -zlib.MAX_WBITS, 4, zlib.Z_FIXED, like)
    deflated = stream.compress(data) + stream.flush()
    return (
        CompressedObject(like, deflated, len(data), data.index(b'"metadata"'))
        if 2 * len(deflated) < len(data)
        else data
    )


#: How many different sets of labels and fields per resource are shared between entries.
MAX_INTERNED = 1000
Labels = Mapping[str, str]
NO_LABELS: Labels = {}
BY_NAME = Selectable()


Fields = dict[str, str]
_NO_FIELDS: Fields = {}
NAMES = ("metadata.name", "metadata.namespace")


class IndexedFields(Struct, gc=False, frozen=True):
    """The parts of an object that selectors match: namespace, name, labels and selectable fields."""

    namespace: str
    name: str
    labels: Labels
    fields: Fields
    #: Reads the fields from the object's bytes, if `fields` does not have them.
    read: Callable[[bytes], Fields] | None = None


class Indexer:
    """Extracts names, labels and selectable fields from objects. `extra` lists a CRD's selectableFields as dotted
    paths.

    Equal dicts are shared between results, so never modify one.
    """

    def __init__(self, kind: Selectable = BY_NAME, extra: tuple[str, ...] = ()) -> None:
        view, self._read = kind.view, kind.read
        if extra:
            view, self._read = dict, lambda obj: {path: text(_at(obj, path)) for path in extra}  # type: ignore[assignment]
        self._decoder = msgspec.json.Decoder(view)
        self._extra = extra
        self._plain = msgspec.json.Decoder(MetadataView) if kind.is_read_when_asked else None
        self._fields_of = self.fields  # one object for all summaries
        self._tables: dict[tuple[tuple[str, str], ...], dict[str, str]] = {}
        self._words: dict[str, str] = {}
        empty_at_rest(self._forget)
        names = () if self._read is no_fields else self._read(msgspec.convert({"metadata": {}}, view))
        self.selectable = frozenset((*NAMES, *names))

    def _forget(self) -> None:
        self._tables.clear()
        self._words.clear()

    def fields(self, data: bytes) -> Fields:
        return self._read(self._decoder.decode(data))

    def summary(self, data: bytes) -> IndexedFields:
        if self._plain is not None:
            about = self._plain.decode(data).metadata
            labels = self._shared(about.labels) if about.labels else NO_LABELS
            return IndexedFields(sys.intern(about.namespace), about.name, labels, _NO_FIELDS, self._fields_of)
        view: Any = self._decoder.decode(data)
        fields = self._read(view)
        metadata = msgspec.convert(view["metadata"], Metadata) if self._extra else view.metadata
        labels = self._shared(metadata.labels) if metadata.labels else NO_LABELS
        return IndexedFields(
            sys.intern(metadata.namespace), metadata.name, labels, self._shared(fields) if fields else fields
        )

    def _shared(self, table: dict[str, str]) -> dict[str, str]:
        """Returns the earlier dict with the same contents: thousands of replicas have almost the same labels."""
        key = tuple(table.items())
        found = self._tables.get(key)
        if found is None:
            if len(self._tables) >= MAX_INTERNED:
                self._forget()
            # Each pod has its own address, but the phase, account and scheduler of many others.
            found = self._tables[key] = {name: self._words.setdefault(value, value) for name, value in key}
        return found


def _at(obj: Any, path: str) -> Any:
    for part in path.strip(".").split("."):
        obj = obj.get(part) if isinstance(obj, dict) else None
    return obj
