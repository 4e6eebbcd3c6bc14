"""Validates the manifest and config of an image before it gets a name on this node. Pure.

The types are those of the OCI image specification (manifest.md, config.md), as far as the runtime reads them.
"""

from typing import Annotated, Any, TypeVar

import msgspec
from msgspec import Meta, Struct

T = TypeVar("T")
#: The size limit of a manifest, config or token response.
MAX_DOCUMENT_BYTES = 4 << 20
#: A parsed value takes up to thirty times the bytes of its text, and the configs of all images stay in memory.
MAX_VALUES = 100_000
#: More than overlayfs can stack.
MAX_LAYERS = 1000
MAX_USER_LENGTH = 8192
MAX_BLOB_BYTES = 1 << 50


#: Digests become parts of URLs and file names.
Digest = Annotated[str, Meta(pattern=r"\A[a-z0-9]+:[a-zA-Z0-9=_-]+\Z", max_length=200)]


class BlobDescriptor(Struct):
    digest: Digest
    size: Annotated[int, Meta(ge=0, le=MAX_BLOB_BYTES)]
    #: Where to download a layer that the registry does not distribute.
    urls: list[str] | None = None
    mediaType: Annotated[str, Meta(max_length=255)] = ""  # RFC 6838, 4.2


class ConfigDescriptor(BlobDescriptor):
    size: Annotated[int, Meta(ge=0, le=MAX_DOCUMENT_BYTES)]


class IndexEntry(Struct):
    digest: Digest
    platform: dict[str, Any] | None = None


class ImageIndex(Struct):
    manifests: list[IndexEntry]


class ImageManifest(Struct):
    config: ConfigDescriptor
    layers: Annotated[list[BlobDescriptor], Meta(max_length=MAX_LAYERS)]


class ExecutionParameters(Struct):
    User: Annotated[str, Meta(max_length=MAX_USER_LENGTH)] | None = None
    Env: list[str] | None = None
    Entrypoint: list[str] | None = None
    Cmd: list[str] | None = None
    Volumes: dict[str, Any] | None = None
    WorkingDir: str | None = None
    StopSignal: str | None = None


class RootFilesystem(Struct, frozen=True):
    diff_ids: list[str] | None = None


class ImageConfig(Struct):
    config: ExecutionParameters | None = None
    rootfs: RootFilesystem = RootFilesystem()


def decode_untrusted_json(data: bytes, schema: type[T], description: str) -> T:
    """Decodes untrusted JSON. Raises ValueError that includes `description` and the invalid field."""
    if len(data) > MAX_DOCUMENT_BYTES or sum(map(data.count, (b",", b"[", b"{"))) > MAX_VALUES:
        raise ValueError(f"{description} has more than {MAX_DOCUMENT_BYTES} bytes or {MAX_VALUES} values")
    try:
        return msgspec.json.decode(data, type=schema)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise ValueError(f"{description} is malformed: {error}") from error
