"""The IDs of the local images in a backup are read with real restic."""

import json
from pathlib import Path

from cri_shim.images.image_build import sha256_digest
from skiff.backup import images
from skiff.backup.catalog import IMAGES
from skiff.backup.restic import RepositoryAccess, Restic
from skiff.node.config.settings import Layout
from tests.support.restic_repository import create_repository


def test_the_id_of_a_saved_image_is_found_by_its_short_name(tmp_path: Path) -> None:
    layout = Layout.of(tmp_path / "state")
    blobs = layout.containerd_root / "io.containerd.content.v1.content/blobs/sha256"
    blobs.mkdir(parents=True)

    def add(document: object) -> str:
        digest = sha256_digest(content := json.dumps(document).encode())
        (blobs / digest.removeprefix("sha256:")).write_bytes(content)
        return digest

    image_id = add({"os": "linux"})
    manifest = add({"config": {"digest": image_id}, "layers": []})
    entry = {"digest": manifest, "annotations": {"io.containerd.image.name": "docker.io/library/web:latest"}}
    assert images.export([entry], layout, tmp_path / "part" / IMAGES) == []
    create_repository(tmp_path / "repository", "secret")
    restic = Restic(RepositoryAccess(str(tmp_path / "repository"), "secret"), None, print)
    snapshot, _ = restic.backup(tmp_path / "part", [IMAGES], "a", [])

    assert images.saved_ids(restic, snapshot, ["web", "web:2", "not valid"]) == {("web", image_id)}
