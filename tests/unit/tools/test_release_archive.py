"""The file with the node image that a release has."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow
ROOT = Path(__file__).parents[3]


@pytest.mark.skipif(not shutil.which("buildah") or os.geteuid() != 0, reason="this host has no buildah, or no root")
def test_the_same_image_gives_the_same_bytes_which_old_dockers_read(tmp_path: Path) -> None:
    (tmp_path / "Dockerfile").write_text("FROM scratch\nCOPY Dockerfile /\n")
    buildah = ("buildah", f"--root={tmp_path}/images", f"--runroot={tmp_path}/run", "--storage-driver=vfs")
    subprocess.run([*buildah, "bud", "-q", "--timestamp=7", "-t", "skiff.local/try:1", tmp_path], check=True)
    (tmp_path / "buildah").write_text(f'#!/bin/sh\nexec {shutil.which("buildah")} {" ".join(buildah[1:])} "$@"\n')
    (tmp_path / "buildah").chmod(0o755)
    created = []
    for name in ("one.tar", "two.tar"):
        words: list[str | Path] = [
            sys.executable,
            ROOT / "tools/release/archive.py",
            "skiff.local/try:1",
            "skiff.local/node:2",
        ]
        path = f"{tmp_path}:{os.environ['PATH']}"
        subprocess.run([*words, tmp_path / name, "1000000000"], check=True, env={**os.environ, "PATH": path})
        created.append((tmp_path / name).read_bytes())
    assert created[0] == created[1]
    with tarfile.open(tmp_path / "one.tar") as archive:
        assert {member.mtime for member in archive} == {1000000000}
        (listed,) = json.load(archive.extractfile("manifest.json"))  # type: ignore[arg-type]
        assert listed["RepoTags"] == ["skiff.local/node:2"]
        assert {listed["Config"], *listed["Layers"]} <= set(archive.getnames())
