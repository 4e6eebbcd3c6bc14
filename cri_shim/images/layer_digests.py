"""Computes the diff ID of an image layer without unpacking it: the SHA-256 of its uncompressed tar archive.

An image's ID covers only these diff IDs, in its config. Nothing but this comparison ties the blobs that a manifest
lists to them (OCI image specification, config.md). Blobs are decompressed as containerd does it. Functions block.
"""

import gzip
import hashlib
import math
import subprocess
import tarfile
import zlib
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import IO, Any, Literal, cast

from component_base import subprocesses
from cri_shim.images.image_build import LAYER_TYPE
from cri_shim.images.image_documents import ImageConfig, ImageManifest, decode_untrusted_json

CHUNK_BYTES = 1 << 20
GZIP_MAGIC = b"\x1f\x8b"
#: A stream can also begin with one of 16 kinds of skippable frames, as those of pzstd do (RFC 8878, 3.1.2).
ZSTD_MAGICS = b"\x28\xb5\x2f\xfd", *(bytes([0x50 + kind]) + b"\x2a\x4d\x18" for kind in range(16))
#: A limit on the compression ratio applies only beyond this size.
SMALL_LAYER_BYTES = 64 << 20
_DOCKER_TYPES = "application/vnd.docker.image.rootfs.diff.tar", "application/vnd.docker.image.rootfs.foreign.diff.tar"
_OCI_TYPES = LAYER_TYPE, "application/vnd.oci.image.layer.nondistributable.v1.tar"

#: Starts a program, with the options of `subprocesses.start`.
Start = Callable[..., subprocesses.Process]


class DamagedBlobError(Exception):
    """A blob does not match its own digest."""


class _DecompressionError(Exception):
    """zstd has rejected its input."""


@dataclass(frozen=True, slots=True)
class Layer:
    """A blob that a manifest lists, and the diff ID that the image's config has at that position."""

    digest: str
    size: int
    media_type: str
    diff_id: str

    @property
    def decoding(self) -> Literal["detected", "plain", "unsupported"]:
        """How containerd reads the blob: it detects the compression, unless the media type rules one out."""
        base, *suffixes = self.media_type.split("+")
        if base in _OCI_TYPES:
            return "detected" if suffixes[-1:] in (["gzip"], ["zstd"]) else "plain"
        if base.removesuffix(".gzip").removesuffix(".zstd") in _DOCKER_TYPES:
            return "plain" if suffixes else "detected"
        return "unsupported"

    @property
    def mismatch(self) -> str:
        """The error for a wrong blob. It lacks the diff ID, which would help to pull someone else's private image."""
        return f"layer {self.digest} does not match its diff ID"


def image_layers(manifest: bytes, config: bytes) -> list[Layer]:
    """Returns the layers of an image, the lowest first. Raises ValueError for a malformed manifest or config."""
    blobs = decode_untrusted_json(manifest, ImageManifest, "the manifest").layers
    diff_ids = decode_untrusted_json(config, ImageConfig, "the image config").rootfs.diff_ids or []
    if len(diff_ids) != len(blobs):
        raise ValueError(f"image has {len(blobs)} layers but {len(diff_ids)} diff ids")
    return [
        Layer(blob.digest, blob.size, blob.mediaType, diff_id) for blob, diff_id in zip(blobs, diff_ids, strict=True)
    ]


def matches_diff_id(
    layer: Layer, blob: IO[bytes], start: Start = subprocesses.start, max_ratio: float = math.inf
) -> bool:
    """Reads a layer's blob to its end, and returns whether it has the layer's diff ID.

    `start` runs zstd. Raises DamagedBlobError, and OSError if that cannot be decided, as when the blob is more than
    `max_ratio` times smaller than its content.
    """
    reader = _HashingReader(blob, layer.digest.partition(":")[0])
    content = hashlib.sha256()
    size = 0
    is_decoded = layer.decoding != "unsupported"
    try:
        with closing(cast(Any, _uncompressed(reader, layer, start))) as chunks:
            for chunk in chunks:
                content.update(chunk)
                size += len(chunk)
                if size > SMALL_LAYER_BYTES + max_ratio * reader.size:
                    raise OSError(f"layer {layer.digest} expands more than {max_ratio:g} times")
    except (gzip.BadGzipFile, EOFError, zlib.error, _DecompressionError):
        is_decoded = False
    while reader.read():
        pass
    if reader.digest != layer.digest:
        raise DamagedBlobError(f"layer {layer.digest} does not match its digest")
    # A chain ID is the digest of a short text, so that text as a layer would lead to another image's snapshot.
    is_archive = not 0 < size < tarfile.BLOCKSIZE
    return is_decoded and is_archive and f"sha256:{content.hexdigest()}" == layer.diff_id


class _HashingReader:
    """Reads a blob that may be a pipe, and computes its digest."""

    def __init__(self, file: IO[bytes], algorithm: str) -> None:
        if algorithm not in ("sha256", "sha384", "sha512"):
            raise OSError(f"digests of the type {algorithm} are not supported")
        self._file = file
        self._hasher = hashlib.new(algorithm)
        self.magic = self._unread = file.read(4)
        self.size = 0

    @property
    def digest(self) -> str:
        return f"{self._hasher.name}:{self._hasher.hexdigest()}"

    def read(self, size: int = CHUNK_BYTES) -> bytes:
        data, self._unread = self._unread[:size], self._unread[size:]
        data += self._file.read(size - len(data))
        self._hasher.update(data)
        self.size += len(data)
        return data


def _uncompressed(reader: _HashingReader, layer: Layer, start: Start) -> Iterator[bytes]:
    if layer.decoding == "detected" and reader.magic.startswith(GZIP_MAGIC):
        with gzip.GzipFile(fileobj=cast(IO[bytes], reader), mode="rb") as file:
            while chunk := file.read(CHUNK_BYTES):
                yield chunk
    elif layer.decoding == "detected" and reader.magic in ZSTD_MAGICS:
        yield from _decompress_zstd(reader, start)
    else:
        yield from iter(reader.read, b"")


def _decompress_zstd(reader: _HashingReader, start: Start) -> Iterator[bytes]:
    command = ["zstd", "--decompress", "--stdout", "--long=30"]
    process = start(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)

    def feed(pipe: IO[bytes]) -> None:
        with suppress(BrokenPipeError), pipe:  # zstd's exit status tells why
            pipe.writelines(iter(reader.read, b""))

    assert process.stdin is not None
    assert process.stdout is not None
    try:
        # Closing the output first ends zstd, and with it the thread, if the caller stops early.
        with ThreadPoolExecutor(1) as thread, process.stdout as output:
            feeding = thread.submit(feed, process.stdin)
            while chunk := output.read(CHUNK_BYTES):
                yield chunk
    finally:
        process.wait()
    feeding.result()
    if process.returncode == 1:
        raise _DecompressionError
    if process.returncode:
        raise OSError(f"zstd exited with {process.returncode}")
