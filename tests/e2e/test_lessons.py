"""Lessons with all their wrong and right solutions on real containers.

These are the lessons that simulated nodes cannot run, and a sample of the others. LESSONS="a b" selects others.
"""

import os
import shutil
import sys
from pathlib import Path

import pytest

from skiff.learn.lesson import LESSONS_DIRECTORY, Lesson
from tests.e2e.cluster import Cluster

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]
LESSONS = [Lesson.read(file.parent) for file in sorted(LESSONS_DIRECTORY.glob("*/lesson.md"))]
NAMES = [lesson.directory.name for lesson in LESSONS if "containers" in lesson.needs] + ["password", "no-answer"]


@pytest.fixture(scope="module")
def manifests(cluster: Cluster) -> Path:
    """A static pod directory, in place of this machine's own."""
    directory = cluster.directory.parent / "manifests"
    directory.mkdir()
    cluster.skiff("up", "--no-kubeconfig", *cluster.flags, f"--extra-config=kubelet.pod-manifest-path={directory}")
    return directory


@pytest.mark.parametrize("name", os.environ.get("LESSONS", "").split() or NAMES)
def test_lesson(cluster: Cluster, manifests: Path, name: str, tmp_path: Path) -> None:
    directory = shutil.copytree(LESSONS_DIRECTORY / name, tmp_path / name, ignore=shutil.ignore_patterns("__pycache__"))
    paths = {"/var/lib/skiff/": f"{cluster.directory}/", "/etc/kubernetes/manifests": str(manifests)}
    paths["/tmp/learn-"] = f"{tmp_path}/learn-"
    for file in directory.iterdir():
        for standard, private in paths.items():
            file.write_text(file.read_text().replace(standard, private))
    environment = ("env", f"SKIFF_STATE_DIR={cluster.directory}", f"XDG_STATE_HOME={tmp_path}")
    command = (sys.executable, "-m", "skiff.ctl", "learn", "test", directory, "--here", "--whole-cluster", "--yes")
    cluster.run(*environment, *command, timeout=600)
