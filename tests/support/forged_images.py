"""Images whose manifest has another image's config, and so its ID."""

import json
import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from component_base.clock import SystemClock
from component_base.http2.channel import Http2Channel
from component_base.rng import system_rng
from cri_shim.containerd_client import ContainerdClient
from cri_shim.images.builtin_images import find_busybox
from cri_shim.images.content_store import ContentStore
from cri_shim.images.image_build import (
    LAYER_TYPE,
    MANIFEST_TYPE,
    BuiltImage,
    LayerFileEntry,
    blob_path,
    build_image,
    encode_json,
    encode_manifest,
    layer_tar,
    sha256_digest,
)
from cri_shim.settings import NAMESPACE

MARKER_LAYER = layer_tar([LayerFileEntry("/note", b"forged")])


def runnable_image(name: str) -> BuiltImage:
    """Returns an image that prints "genuine" from its last layer, which no other image has."""
    base = [LayerFileEntry("/bin/busybox", Path(find_busybox()).read_bytes(), 0o755)]
    own = [LayerFileEntry("/note", b"genuine"), LayerFileEntry("/unique", os.urandom(8))]
    return build_image(f"docker.io/library/{name}", [base, own], {"Cmd": ["/bin/busybox", "cat", "/note"]}, "amd64")


def image_id(image: BuiltImage) -> str:
    return str(json.loads(image.manifest)["config"]["digest"])


def last_layer(image: BuiltImage) -> bytes:
    return image.blobs[json.loads(image.manifest)["layers"][-1]["digest"]]


def with_last_layer(image: BuiltImage, blob: bytes = MARKER_LAYER, media_type: str = LAYER_TYPE) -> BuiltImage:
    """Returns an image with the same config, whose last layer is another blob."""
    config = image.blobs[image_id(image)]
    lower = json.loads(image.manifest)["layers"][:-1]
    manifest = encode_manifest(
        config, [*lower, {"mediaType": media_type, "digest": sha256_digest(blob), "size": len(blob)}]
    )
    blobs = {sha256_digest(data): data for data in (config, blob, *(image.blobs[each["digest"]] for each in lower))}
    return replace(image, manifest=manifest, manifest_digest=sha256_digest(manifest), blobs=blobs)


def write_layout(directory: Path, *images: BuiltImage) -> None:
    """Adds images to an OCI layout, as a backup has it."""
    (directory / "blobs/sha256").mkdir(parents=True, exist_ok=True)
    (directory / "oci-layout").write_text('{"imageLayoutVersion":"1.0.0"}')
    index = directory / "index.json"
    entries = json.loads(index.read_bytes())["manifests"] if index.exists() else []
    for image in images:
        for data in (image.manifest, *image.blobs.values()):
            (directory / blob_path(sha256_digest(data))).write_bytes(data)
        descriptor = {"mediaType": MANIFEST_TYPE, "digest": image.manifest_digest, "size": len(image.manifest)}
        entries.append({**descriptor, "annotations": {"io.containerd.image.name": image.name}})
    index.write_bytes(encode_json({"schemaVersion": 2, "manifests": entries}))


async def store_unverified(socket: Path, image: BuiltImage, names: Sequence[str], loaded_at: float = 0) -> None:
    """Stores an image as earlier versions did if its snapshots existed: without a look at its layers."""
    channel = Http2Channel(f"unix://{socket}")
    content = ContentStore(ContainerdClient(channel, NAMESPACE), SystemClock(), system_rng())
    labels = {"skiff.dev/loaded": str(loaded_at)} if loaded_at else {}
    try:
        async with content.lease() as lease:
            for data in image.blobs.values():
                await content.write_bytes(data, lease)
            await content.write_manifest(image.manifest, lease)
            for name in (*names, image_id(image)):
                await content.set_name(name, MANIFEST_TYPE, image.manifest_digest, len(image.manifest), labels, lease)
    finally:
        await channel.close()


def pulled_names(repository: str, image: BuiltImage) -> list[str]:
    return [f"{repository}:1", f"{repository}@{image.manifest_digest}"]
