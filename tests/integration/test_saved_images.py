"""The local images in a backup are read and verified with real restic."""

import gzip
import itertools
import json
import shutil
import subprocess
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from cri_shim.images.image_build import LAYER_TYPE, blob_path, sha256_digest
from skiff.backup import images, rehearsal
from skiff.node.config.settings import Layout
from skiff.repository.catalog import IMAGES, NodeBackup
from skiff.repository.disk_reserve import NoSpaceError
from skiff.repository.restic import RepositoryAccess, Restic
from tests.support.forged_images import last_layer, runnable_image, with_last_layer, write_layout
from tests.support.restic_repository import create_repository


@pytest.mark.slow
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


@pytest.mark.slow
@pytest.mark.parametrize("fits", [True, False])
def test_verification_names_the_images_that_cannot_be_loaded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fits: bool
) -> None:
    good, forged, damaged = map(runnable_image, ("good:1", "forged:1", "damaged:1"))
    compressed = subprocess.run(["zstd"], input=last_layer(good), capture_output=True, check=True).stdout
    saved = with_last_layer(good, compressed, f"{LAYER_TYPE}+zstd"), with_last_layer(forged), damaged
    write_layout(directory := tmp_path / "part" / IMAGES, *saved)
    (directory / blob_path(sha256_digest(last_layer(damaged)))).write_bytes(b"marker")
    create_repository(tmp_path / "repository", "secret")
    restic = Restic(RepositoryAccess(str(tmp_path / "repository"), "secret"), None, print)
    snapshot, _ = restic.backup(tmp_path / "part", [IMAGES], "a", [])
    if not fits:
        monkeypatch.setattr(restic, "restore", Mock(side_effect=NoSpaceError("the disk is full")))

    part = NodeBackup(id=snapshot, node="a", cluster_id="ours", time=1)
    first, second = rehearsal.rehearse(restic, part, tmp_path / "scratch", print)
    assert first.startswith(f"node a: image {forged.name} cannot be restored")
    assert first.endswith("does not match its diff ID")
    assert second.startswith(f"node a: image {damaged.name} cannot be restored")
    assert second.endswith("does not match its digest")


def rehearse_images(tmp_path: Path, seconds: float = 3600) -> list[str]:
    """Verifies the directory `part` as if restic had restored it."""
    restic = Mock(max_seconds=seconds, restore=lambda *_: (tmp_path / "part").rename(tmp_path / "scratch"))
    part = NodeBackup(id="1", node="a", cluster_id="ours", time=1)
    return rehearsal.rehearse(restic, part, tmp_path / "scratch", print)


@pytest.mark.skipif(not shutil.which("busybox"), reason="needs busybox")
def test_the_time_limit_ends_the_verification_of_a_node(tmp_path: Path) -> None:
    write_layout(tmp_path / "part" / IMAGES, runnable_image("first:1"), runnable_image("second:1"))
    [problem] = rehearse_images(tmp_path, seconds=0)
    assert problem == "the images of node a: the verification takes more than 0 seconds"


@pytest.mark.skipif(not shutil.which("busybox"), reason="needs busybox")
def test_the_time_limit_holds_within_a_layer(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    image = runnable_image("slow:1")
    # Padding takes time to read, and yields no output.
    padded = with_last_layer(image, gzip.compress(last_layer(image)) + bytes(2 << 20), f"{LAYER_TYPE}+gzip")
    write_layout(tmp_path / "part" / IMAGES, padded)
    clock = SimpleNamespace(monotonic=itertools.count().__next__)
    monkeypatch.setattr(images, "SystemClock", lambda: clock)
    assert rehearse_images(tmp_path, seconds=100) == [
        "the images of node a: the verification takes more than 100 seconds"
    ]


def test_the_problems_of_one_node_leave_room_for_those_of_others(tmp_path: Path) -> None:
    entry = {"digest": sha256_digest(b""), "annotations": {"io.containerd.image.name": "x" * 10_000}}
    (directory := tmp_path / "part" / IMAGES).mkdir(parents=True)
    (directory / "index.json").write_text(json.dumps({"manifests": [entry] * 300}))
    problems = rehearse_images(tmp_path)
    assert problems[images.MAX_PROBLEMS :] == [f"node a: {300 - images.MAX_PROBLEMS} more images have problems"]
    assert max(map(len, problems)) < 1000


@pytest.mark.parametrize("target", ["loop", "loop/../outside", "outside"])
def test_a_link_fails_only_the_images_of_its_node(tmp_path: Path, target: str) -> None:
    (tmp_path / "marker").write_text('{"manifests": []}')
    (directory := tmp_path / "part" / IMAGES).mkdir(parents=True)
    (directory / "loop").symlink_to("loop")
    (directory / "outside").symlink_to(tmp_path / "marker")
    (directory / "index.json").symlink_to(target)
    [problem] = rehearse_images(tmp_path)
    assert problem.endswith("does not contain it")
