"""Builds small images from files. The same files give the same bytes, and so the same digest, on every machine."""

import hashlib
import io
import json
import tarfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate
from typing import Any

MANIFEST_TYPE = "application/vnd.oci.image.manifest.v1+json"
CONFIG_TYPE = "application/vnd.oci.image.config.v1+json"
LAYER_TYPE = "application/vnd.oci.image.layer.v1.tar"
INDEX_TYPE = "application/vnd.oci.image.index.v1+json"
EPOCH = "1970-01-01T00:00:00Z"


@dataclass(frozen=True, slots=True)
class LayerFileEntry:
    """A regular file, or a symbolic link when `link` is set, or a directory when `content` is None."""

    path: str
    content: bytes | None = None
    mode: int = 0o644
    link: str = ""


@dataclass(frozen=True, slots=True)
class BuiltImage:
    name: str
    manifest_digest: str
    manifest: bytes
    blobs: Mapping[str, bytes]  # config and layers by digest


def sha256_digest(data: bytes) -> str:
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def encode_json(value: Any) -> bytes:
    return json.dumps(value, separators=(",", ":"), sort_keys=True).encode()


def _add_member(
    archive: tarfile.TarFile, name: str, member_type: bytes, mode: int, content: bytes = b"", link: str = ""
) -> None:
    member = tarfile.TarInfo(name)
    member.type, member.mode, member.size, member.linkname = member_type, mode, len(content), link
    archive.addfile(member, io.BytesIO(content))


def layer_tar(entries: Sequence[LayerFileEntry]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=tarfile.GNU_FORMAT) as archive:
        added: set[str] = set()
        for entry in sorted(entries, key=lambda item: item.path):
            name = entry.path.strip("/")
            for directory in accumulate(name.split("/")[:-1], "{}/{}".format):
                if directory not in added:
                    added.add(directory)
                    _add_member(archive, directory, tarfile.DIRTYPE, 0o755)
            if name in added:
                continue
            added.add(name)
            if entry.link:
                _add_member(archive, name, tarfile.SYMTYPE, 0o777, link=entry.link)
            elif entry.content is None:
                _add_member(archive, name, tarfile.DIRTYPE, entry.mode if entry.mode != 0o644 else 0o755)
            else:
                _add_member(archive, name, tarfile.REGTYPE, entry.mode, entry.content)
    return buffer.getvalue()


def build_image(
    name: str, layers: Sequence[Sequence[LayerFileEntry]], config: Mapping[str, Any], architecture: str
) -> BuiltImage:
    layer_tars = [layer_tar(entries) for entries in layers]
    digests = [sha256_digest(data) for data in layer_tars]
    document = encode_json(
        {
            "created": EPOCH,
            "architecture": architecture,
            "os": "linux",
            "config": dict(config),
            "rootfs": {"type": "layers", "diff_ids": digests},
            "history": [{"created": EPOCH, "created_by": "skiff image build"}] * len(layers),
        }
    )
    blobs = dict(zip(digests, layer_tars, strict=True))
    layer_descriptors = [{"mediaType": LAYER_TYPE, "digest": digest, "size": len(blobs[digest])} for digest in digests]
    manifest = encode_manifest(document, layer_descriptors)
    return BuiltImage(name, sha256_digest(manifest), manifest, {**blobs, sha256_digest(document): document})


def encode_manifest(config: bytes, layers: Sequence[Mapping[str, Any]]) -> bytes:
    """Encodes an OCI image manifest from a config and layer descriptors."""
    descriptor = {"mediaType": CONFIG_TYPE, "digest": sha256_digest(config), "size": len(config)}
    return encode_json({"schemaVersion": 2, "mediaType": MANIFEST_TYPE, "config": descriptor, "layers": layers})


def oci_archive(image: BuiltImage) -> bytes:
    """Returns a tar file in OCI layout with docker-archive's `manifest.json`, which docker, skopeo and ctr can load."""
    manifest = json.loads(image.manifest)
    tag = image.name.rpartition(":")[2]
    names = {"io.containerd.image.name": image.name, "org.opencontainers.image.ref.name": tag}
    descriptor = {"mediaType": MANIFEST_TYPE, "digest": image.manifest_digest, "size": len(image.manifest)}
    index = {"schemaVersion": 2, "mediaType": INDEX_TYPE, "manifests": [{**descriptor, "annotations": names}]}
    layers = [blob_path(layer["digest"]) for layer in manifest["layers"]]
    docker = {"Config": blob_path(manifest["config"]["digest"]), "RepoTags": [image.name], "Layers": layers}
    files = [
        LayerFileEntry("oci-layout", encode_json({"imageLayoutVersion": "1.0.0"})),
        LayerFileEntry("index.json", encode_json(index)),
        LayerFileEntry("manifest.json", encode_json([docker])),
        LayerFileEntry(blob_path(image.manifest_digest), image.manifest),
    ]
    files += [LayerFileEntry(blob_path(digest), data) for digest, data in image.blobs.items()]
    return layer_tar(files)


def blob_path(digest: str) -> str:
    return "blobs/" + digest.replace(":", "/")
