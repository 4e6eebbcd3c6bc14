"""Loads images from files (`docker save`, OCI layouts in a tar or a directory), and images built in memory."""

import hashlib
import json
import math
import os
import shutil
import subprocess
import tarfile
import tempfile
import zlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from typing import IO, Any, BinaryIO, cast

from component_base import subprocesses
from component_base.host_programs import install_hint
from component_base.size_limits import SizeLimitExceededError, decompress
from cri_shim.images.content_store import ContentStore
from cri_shim.images.image_build import (
    CONFIG_TYPE,
    LAYER_TYPE,
    MANIFEST_TYPE,
    BuiltImage,
    blob_path,
    encode_manifest,
    sha256_digest,
)
from cri_shim.images.image_catalog import LOADED_LABEL, MANAGED_LABELS, PINNED_LABEL, choose_platform, manifest_chain
from cri_shim.images.image_documents import MAX_DOCUMENT_BYTES, ImageManifest, decode_untrusted_json
from cri_shim.images.image_refs import parse_reference, resolve_archive_name
from cri_shim.images.layer_digests import ZSTD_MAGICS
from cri_shim.images.registry_types import Manifest

#: Returns the latest load time that other nodes have for any of these image names.
PeerTime = Callable[[Sequence[str]], Awaitable[float]]
#: The exceptions that reading a corrupt archive can raise.
CORRUPT_ARCHIVE_ERRORS = (
    LookupError,
    TypeError,
    AttributeError,
    ValueError,
    EOFError,
    zlib.error,
    tarfile.TarError,
    SizeLimitExceededError,
)

CHUNK = 1 << 20
CONFIG_TYPES = (CONFIG_TYPE, "application/vnd.docker.container.image.v1+json")


class ArchiveError(Exception):
    """The file is not a readable image archive; the message says what is missing."""


class TarFiles:
    """Reads the files of an image tar archive by name."""

    def __init__(self, archive: tarfile.TarFile) -> None:
        self._archive = archive
        self._members = {member.name.removeprefix("./"): member for member in archive.getmembers()}

    def has(self, name: str) -> bool:
        return name in self._members

    def open(self, name: str) -> BinaryIO:
        member = self._members.get(name.removeprefix("./"))
        if member is not None and member.issym():
            # `docker save` stores equal layers as links.
            member = self._members.get(member.linkname.removeprefix("../"))
        if member is None or not member.isreg():
            raise _missing_file_error(name)
        return cast(BinaryIO, self._archive.extractfile(member))


class DirectoryFiles:
    """Reads an OCI layout directory. Never reads outside it, even if names or symlinks lead there."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory.resolve()

    def has(self, name: str) -> bool:
        return (self._directory / name).is_file()

    def open(self, name: str) -> BinaryIO:
        path = self._directory / name
        # The kernel goes first: at a loop of links, `resolve` raises RuntimeError or leaves the rest unresolved.
        if not path.is_file() or not path.resolve(strict=True).is_relative_to(self._directory):
            raise _missing_file_error(name)
        return path.open("rb")


ImageFiles = TarFiles | DirectoryFiles


@contextmanager
def open_archive(path: str) -> Iterator[ImageFiles]:
    """Opens an image tar file or OCI layout directory. Raises ArchiveError."""
    if Path(path).is_dir():
        yield DirectoryFiles(Path(path))
        return
    with ExitStack() as stack:
        try:
            file: IO[bytes] = stack.enter_context(open(path, "rb"))
            if file.read(4) in ZSTD_MAGICS:
                # Members are not read in order. /tmp is often in memory.
                file = stack.enter_context(tempfile.TemporaryFile(dir=os.environ.get("TMPDIR") or "/var/tmp"))
                _decompress_zstd(path, file)
            file.seek(0)
            files = TarFiles(stack.enter_context(tarfile.open(fileobj=file, mode="r:*")))
        except OSError as error:
            raise ArchiveError(f"{path} cannot be read: {error.strerror or error}") from error
        except (tarfile.TarError, EOFError, zlib.error) as error:
            hint = "save images with `docker save -o FILE NAME`"
            raise ArchiveError(f"{path} is not a tar file, or is truncated: {hint}") from error
        yield files


def _decompress_zstd(path: str, target: IO[bytes]) -> None:
    if shutil.which("zstd") is None:
        raise ArchiveError(f"{path} is compressed with zstd, which is not installed; {install_hint('zstd')}")
    with open(path, "rb") as source:
        command = ["zstd", "--decompress", "--stdout", "--long=30"]
        result = subprocesses.run(command, stdin=source, stdout=target, stderr=subprocess.PIPE, check=False)
    if result.returncode:
        raise ArchiveError(f"cannot decompress {path}: {result.stderr.decode(errors='replace').strip()}")


def read_chunks(files: ImageFiles, name: str) -> Iterator[bytes]:
    with files.open(name) as file:
        while chunk := file.read(CHUNK):
            yield chunk


def read_document(files: ImageFiles, name: str) -> bytes:
    """Reads a manifest, index or config. Raises SizeLimitExceededError."""
    with files.open(name) as file:
        data = file.read(MAX_DOCUMENT_BYTES + 1)
    if len(data) > MAX_DOCUMENT_BYTES:
        raise SizeLimitExceededError(MAX_DOCUMENT_BYTES, name)
    return decompress(data, MAX_DOCUMENT_BYTES) if data[:2] == b"\x1f\x8b" else data


def _missing_file_error(name: str) -> ArchiveError:
    return ArchiveError(f"the image archive refers to {name} but does not contain it")


@dataclass(frozen=True, slots=True)
class ArchiveImage:
    """An image of an archive: its names, and its entry in manifest.json or index.json."""

    names: tuple[str, ...]
    entry: Mapping[str, Any]
    #: The time of its original build or load, or 0 if it counts as new.
    loaded_at: float = 0.0


class ImageLoader:
    def __init__(self, content: ContentStore, architecture: str, peer_time: PeerTime | None = None) -> None:
        self._content = content
        self._peer_time = peer_time
        self._architecture = architecture

    async def load_built(self, image: BuiltImage) -> str:
        async with self._content.lease() as lease:
            for data in image.blobs.values():
                await self._content.write_bytes(data, lease)
            config_digest = await self._content.unpack(image.manifest, lease)
            await self._set_names(image.manifest, [str(parse_reference(image.name)), config_digest], lease)
            return config_digest

    async def load_incrementally(
        self,
        names: Sequence[str],
        config: bytes,
        known: Mapping[str, Mapping[str, Any]],
        export: Callable[[Sequence[str]], Awaitable[Path]],
    ) -> None:
        """Imports an image without reading the layers that containerd has already.

        `known` has descriptors of such layers, by diff ID. `export` gets the diff IDs that it may omit, and returns an
        OCI layout directory with the image. Raises ArchiveError.
        """
        diff_ids = json.loads(config)["rootfs"].get("diff_ids") or []
        async with self._content.lease() as lease:
            layers = {
                diff_id: known[diff_id]
                for diff_id in diff_ids
                if diff_id in known and await self._content.lease_if_present(known[diff_id]["digest"], lease)
            }
            if layers.keys() != set(diff_ids):
                files = DirectoryFiles(await export(list(layers)))
                (entry,) = json.loads(read_document(files, "index.json"))["manifests"]
                exported = json.loads(read_document(files, blob_path(entry["digest"])))["layers"]
                for diff_id, blob in zip(diff_ids, exported, strict=True):
                    if diff_id not in layers:
                        layers[diff_id] = await self._store_file(files, blob_path(blob["digest"]), lease)
            await self._content.write_bytes(config, lease)
            manifest = encode_manifest(config, [layers[diff_id] for diff_id in diff_ids])
            await self._set_names(manifest, [*names, await self._content.unpack(manifest, lease)], lease)

    async def load_archive(self, path: str, name: str = "") -> list[str]:
        """Imports all images of an archive into containerd, or none on failure, and returns their names.

        Raises ArchiveError, or ValueError for an invalid `name`.
        """
        if name:
            parse_reference(name)
        with open_archive(path) as files:
            async with self._content.lease() as lease:
                try:
                    return await self._load(files, path, name, lease)
                except CORRUPT_ARCHIVE_ERRORS as error:
                    raise ArchiveError(f"{path} is corrupt or not an image archive ({error})") from error

    async def load_layout_entry(self, directory: Path, entry: Mapping[str, Any], name: str) -> None:
        """Imports one entry of the index of a backup's OCI layout, whatever the state of the others.

        The image keeps its `saved_load_time`. Raises ArchiveError.
        """
        files = DirectoryFiles(directory)
        async with self._content.lease() as lease:
            try:
                image = ArchiveImage((str(parse_reference(name)),), entry, saved_load_time(entry))
                await self._import(files, [image], [await self._store_layout(files, entry, lease)], lease)
            except (OSError, *CORRUPT_ARCHIVE_ERRORS) as error:
                raise ArchiveError(str(error)) from error

    async def _load(self, files: ImageFiles, path: str, name: str, lease: str) -> list[str]:
        if files.has("manifest.json"):
            entries = json.loads(read_document(files, "manifest.json"))
            if not isinstance(entries, list):
                raise ArchiveError("the archive's manifest.json is not a list")
            images = []
            store = self._store_docker
            for entry in entries:
                tags = entry.get("RepoTags") or ([""] if name else [])  # an image saved by its id has no name
                images.append(
                    ArchiveImage(tuple(dict.fromkeys(resolve_archive_name(tag, name, path) for tag in tags)), entry)
                )
        elif files.has("index.json"):
            images = _layout_images(files, path, name, self._architecture)
            store = self._store_layout
        else:
            raise ArchiveError(f"{path} contains neither manifest.json nor index.json: not an image archive")
        names = [name for image in images for name in image.names]
        if duplicate := next((name for name in names if names.count(name) > 1), None):
            raise ArchiveError(f"{path} contains several images that would all be named {duplicate}; omit the tag")
        manifests = [await store(files, image.entry, lease) for image in images]
        return await self._import(files, images, manifests, lease)

    async def _import(
        self, files: ImageFiles, images: Sequence[ArchiveImage], manifests: Sequence[bytes], lease: str
    ) -> list[str]:
        """Unpacks and names images whose blobs are stored, and returns their names."""
        digests = [await self._content.unpack(manifest, lease) for manifest in manifests]
        # Create names last: until then the images are invisible, and after a failure they are collected with the lease.
        for image, manifest, digest in zip(images, manifests, digests, strict=True):
            await self._set_names(manifest, [*image.names, digest], lease, image.loaded_at)
        await self._set_digest_names(files, list(zip(images, manifests, strict=True)), lease)
        return [
            display_name
            for image, digest in zip(images, digests, strict=True)
            for display_name in image.names or [digest]
        ]

    async def _store_docker(self, files: ImageFiles, entry: Mapping[str, Any], lease: str) -> bytes:
        """Stores the config and layers of a `docker save` image, and returns a manifest for them."""
        config = read_document(files, entry["Config"])
        layers = [await self._store_file(files, name, lease) for name in entry.get("Layers") or []]
        await self._content.write_bytes(config, lease)
        return encode_manifest(config, layers)

    async def _store_layout(self, files: ImageFiles, entry: Mapping[str, Any], lease: str) -> bytes:
        """Stores the config and layers of an OCI layout image, and returns its manifest."""
        manifest = (await self._manifest_chain(files, entry))[-1].body
        document = json.loads(manifest)
        for blob in [document["config"], *document["layers"]]:
            stored = await self._store_file(files, blob_path(blob["digest"]), lease)
            if stored["digest"] != blob["digest"]:
                raise ArchiveError(f"{blob['digest']} does not match its digest: the archive is corrupt")
        return manifest

    async def _manifest_chain(self, files: ImageFiles, entry: Mapping[str, Any]) -> list[Manifest]:
        async def read(digest: str) -> Manifest:
            return Manifest.of(read_document(files, blob_path(digest)))

        return await manifest_chain(entry["digest"], read, self._architecture)

    async def _set_digest_names(
        self, files: ImageFiles, loaded: Sequence[tuple[ArchiveImage, bytes]], lease: str
    ) -> None:
        """Lets pods refer to loaded images by the digests that they have in the archive's OCI index."""
        chains = []
        # A `docker save` archive need not have an index, and an index may list artifacts and other platforms.
        with suppress(ArchiveError, *CORRUPT_ARCHIVE_ERRORS):
            for entry in json.loads(read_document(files, "index.json"))["manifests"]:
                with suppress(ArchiveError, *CORRUPT_ARCHIVE_ERRORS):
                    chain = await self._manifest_chain(files, entry)
                    chains.append((chain, _blob_digests(chain[-1].body)))
        existing = {record.name for record in await self._content.names()}
        labels = {**MANAGED_LABELS, LOADED_LABEL: str(self._content.clock.now())}
        for (image, manifest), (chain, blobs) in product(loaded, chains):
            if _blob_digests(manifest) != blobs:
                continue
            await self._content.write_manifest(chain[-1].body, lease)
            await self._content.write_indexes(chain, lease)
            for name, top in product(image.names, chain):
                if (alias := f"{parse_reference(name).name}@{top.digest}") not in existing:
                    await self._content.set_name(alias, top.media_type, top.digest, len(top.body), labels, lease)

    async def _next_load_time(self, names: Sequence[str]) -> float:
        # Nodes copy the build with the latest time, so that must grow even after the clock was set back.
        replaced = [record for record in await self._content.names() if record.name in names]
        previous = max((float(record.labels.get(LOADED_LABEL, 0)) for record in replaced), default=0.0)
        if self._peer_time:
            previous = max(previous, await self._peer_time([name for name in names if not name.startswith("sha256:")]))
        return max(self._content.clock.now(), math.nextafter(previous, math.inf))

    async def _set_names(self, manifest: bytes, names: Sequence[str], lease: str, loaded_at: float = 0.0) -> None:
        media_type = json.loads(manifest).get("mediaType") or MANIFEST_TYPE
        labels = {**MANAGED_LABELS, LOADED_LABEL: str(loaded_at or await self._next_load_time(names))}
        for name in names:
            name_labels = (
                labels if name.startswith("sha256:") else {**labels, PINNED_LABEL: "pinned"}
            )  # cannot be re-pulled
            await self._content.set_name(name, media_type, sha256_digest(manifest), len(manifest), name_labels, lease)

    async def _store_file(self, files: ImageFiles, name: str, lease: str) -> dict[str, Any]:
        """Copies a file of the archive into the content store; returns its descriptor, whose media type is a
        layer's.
        """
        hasher = hashlib.sha256()
        head = b""
        size = 0
        for chunk in read_chunks(files, name):
            head = head or chunk[:4]
            size = size + len(chunk)
            hasher.update(chunk)
        digest = f"sha256:{hasher.hexdigest()}"

        async def content() -> AsyncIterator[bytes]:
            for chunk in read_chunks(files, name):
                yield chunk

        if not await self._content.lease_if_present(digest, lease):
            await self._content.write(f"load-{digest}", content(), digest=digest, size=size, lease=lease)
        suffix = "+gzip" if head[:2] == b"\x1f\x8b" else "+zstd" if head in ZSTD_MAGICS else ""
        return {"mediaType": LAYER_TYPE + suffix, "digest": digest, "size": size}


def saved_load_time(entry: Mapping[str, Any]) -> float:
    """Returns when the image of a backup's index entry was built or loaded; 0 if unknown. Raises ValueError."""
    return float(entry["annotations"].get(LOADED_LABEL, 0))


def _blob_digests(manifest: bytes) -> list[str]:
    parsed = decode_untrusted_json(manifest, ImageManifest, "the manifest")
    return [blob.digest for blob in (parsed.config, *parsed.layers)]


def _is_artifact(files: ImageFiles, entry: Mapping[str, Any]) -> bool:
    """Returns whether an index entry is an SBOM, a signature or the like, or a list of those."""
    if not files.has(blob_path(entry["digest"])):
        return _has_artifact_type(entry)
    document = json.loads(read_document(files, blob_path(entry["digest"])))
    if "manifests" in document:
        return all(map(_has_artifact_type, document["manifests"]))
    return (
        _has_artifact_type(document)
        or document["config"].get("mediaType", CONFIG_TYPE) not in CONFIG_TYPES
        or any(layer.get("mediaType", "").endswith("json") for layer in document["layers"])
    )


def _has_artifact_type(document: Mapping[str, Any]) -> bool:
    return (document.get("artifactType") or CONFIG_TYPE) not in CONFIG_TYPES


def _layout_images(files: ImageFiles, path: str, requested_name: str, architecture: str) -> list[ArchiveImage]:
    entries = json.loads(read_document(files, "index.json")).get("manifests", [])
    if entries and not (entries := [entry for entry in entries if not _is_artifact(files, entry)]):
        raise ArchiveError(f"{path} contains only OCI artifacts, and no container image")
    by_name: dict[str, list[Mapping[str, Any]]] = {}
    for entry in entries:
        # A full name, only a tag, or nothing.
        annotations = entry.get("annotations") or {}
        archive_name = (
            annotations.get("io.containerd.image.name") or annotations.get("org.opencontainers.image.ref.name") or ""
        )
        by_name.setdefault(str(archive_name), []).append(entry)
    images = []
    for archive_name, variants in by_name.items():
        if len(variants) > 1 and all(entry.get("platform") for entry in variants):
            variants = [
                choose_platform({"manifests": variants}, architecture)
            ]  # a single image for several architectures
        has_name = archive_name or requested_name or len(entries) == 1
        images += [
            ArchiveImage((resolve_archive_name(archive_name, requested_name, path),) if has_name else (), entry)
            for entry in variants
        ]
    return images
