"""Exports and imports the images that were built or loaded on this node, which no registry may have."""

import json
import os
import shutil
import tempfile
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

from apimachinery import Obj
from component_base.durability import write_private
from cri_shim.entry import DEFAULT_PAUSE_IMAGE
from cri_shim.images.builtin_images import TOOLBOX_IMAGE
from cri_shim.images.image_load import ArchiveError
from cri_shim.images.image_refs import parse_reference
from cri_shim.images.image_store import open_images
from skiff.backup import file_move_journal
from skiff.backup.catalog import IMAGES
from skiff.backup.restic import Restic
from skiff.errors import CommandError
from skiff.node.config.settings import Layout

_NAME = "io.containerd.image.name"


async def local_images(layout: Layout) -> list[Obj]:
    """Returns an OCI index entry for each tag of the images that were built or loaded on this node, except skiff's own
    images.

    Raises RpcError or ValueError.
    """
    entries = []
    async with open_images(f"unix://{layout.containerd_socket}") as images:
        for image in await images.all():
            for tag in set(image.tags) - {TOOLBOX_IMAGE, DEFAULT_PAUSE_IMAGE}:
                if image.is_loaded_as(parse_reference(tag)) and (descriptor := await images.descriptor(tag)):
                    entries.append({**descriptor, "annotations": {_NAME: tag}})
    return entries


def export(entries: list[Obj], layout: Layout, target: Path) -> list[str]:
    """Writes an OCI image layout. Returns a message for each image that had to be left out."""

    def add_blob(descriptor: Obj) -> Path:
        name = Path("blobs", *descriptor["digest"].split(":"))
        source = layout.containerd_root / "io.containerd.content.v1.content" / name
        if not (target / name).exists():
            try:
                os.link(source, target / name)  # blobs are immutable, and a link takes no space
            except OSError:
                shutil.copyfile(source, target / name)
        return target / name

    (target / "blobs" / "sha256").mkdir(parents=True)
    (target / "oci-layout").write_text('{"imageLayoutVersion":"1.0.0"}')
    exported = []
    failures = []
    for entry in entries:
        try:
            manifest = json.loads(add_blob(entry).read_bytes())
            for descriptor in (manifest["config"], *manifest["layers"]):
                add_blob(descriptor)
            exported.append(entry)
        except (FileNotFoundError, ValueError) as error:
            failures.append(f"image {entry['annotations'][_NAME]} is damaged ({error}); build or load it again")
    _write_index(target, exported)
    return failures


def saved_ids(restic: Restic, snapshot: str, tags: Iterable[str]) -> set[tuple[str, str]]:
    """Returns the tag and image ID for those of `tags` that a trusted node's part has. Raises CommandError, OSError."""

    def read(path: str) -> Obj:
        with tempfile.TemporaryFile() as file:
            restic.write_output(["dump", snapshot, f"/{IMAGES}/{path}"], file.fileno())
            file.seek(0)
            document: Obj = json.load(file)
            return document

    digests = {entry["annotations"][_NAME]: entry["digest"] for entry in read("index.json")["manifests"]}
    found = set()
    for tag in tags:
        with suppress(ValueError):  # a pod can have an invalid reference
            if digest := digests.get(str(parse_reference(tag))):
                found.add((tag, read(f"blobs/{digest.replace(':', '/')}")["config"]["digest"]))
    return found


async def import_restored(layout: Layout, report: Callable[[str], None]) -> None:
    """Loads the images that a restore has left for the running node. Existing tags stay as they are.

    Raises RpcError, CommandError.
    """
    directory = layout.restored_images
    index = directory / "index.json"
    if index.exists():
        async with open_images(f"unix://{layout.containerd_socket}") as images:
            existing_tags = {tag for image in await images.all() for tag in image.tags}
            entries = json.loads(index.read_bytes())["manifests"]
            _write_index(directory, [entry for entry in entries if entry["annotations"][_NAME] not in existing_tags])
            try:
                for name in await images.load(str(directory)):
                    report(f"restored image {name}")
            except (ArchiveError, ValueError) as error:
                raise CommandError(
                    f"cannot load the restored images: {error}; to skip them, remove {directory}"
                ) from error
        index.unlink(missing_ok=True)
    file_move_journal.remove(directory)


def _write_index(directory: Path, entries: list[Obj]) -> None:
    write_private(directory / "index.json", json.dumps({"schemaVersion": 2, "manifests": entries}).encode())
