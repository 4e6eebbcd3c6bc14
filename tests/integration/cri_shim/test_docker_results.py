"""Builds with the host's buildah give Docker's recorded results. The suite docker-reference tries other versions."""

import asyncio
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from cri_shim.images.dockerfile.versions import parse_version
from cri_shim.images.dockerfile_build import BuildahImageBuilder, ImageBuildError, find_buildah
from cri_shim.images.image_store import open_images
from skiff.commands import image as image_command
from tests.docker_reference.builds import CASES, Builder, Image, check_case, read_from_containerd
from tests.integration.cri_shim.node import Node
from tests.integration.cri_shim.test_images import unmount_below

pytestmark = [
    pytest.mark.skipif(shutil.which("buildah") is None, reason="this host has no buildah"),
    pytest.mark.not_on_docker("`docker build` does it"),
]
SHORT = ("two-services", "changed-argument", "allow-list", "writable-mount", "volume-of-the-base")


@pytest.fixture
def storage() -> Iterator[Path]:
    """Below /var/lib, as on a node: what an old buildah does with a mount at /tmp depends on that."""
    with tempfile.TemporaryDirectory(prefix="skiff-", dir="/var/lib") as directory:
        yield Path(directory)
        unmount_below(Path(directory))


@pytest.mark.parametrize(
    "name", [name if name in SHORT else pytest.param(name, marks=pytest.mark.long) for name in CASES]
)
async def test_a_sequence_of_builds(
    shim: Node,
    name: str,
    storage: Path,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capfd: pytest.CaptureFixture[str],
) -> None:
    builder = BuildahImageBuilder(storage, tmp_path / "run", shim.directory / "root", {})
    loop = asyncio.get_running_loop()

    def build(directory: Path, arguments: list[str]) -> tuple[int, str]:
        monkeypatch.chdir(directory)
        given = image_command.build.make_context("build", arguments).params
        *flags, context = given["builder_arguments"]
        flags += [f"--build-arg={value}" for value in given["build_args"]]
        dockerfile = given["dockerfile"] or Path(context, "Dockerfile")
        building = builder.build(images, given["tags"], dockerfile, context, flags)
        try:
            asyncio.run_coroutine_threadsafe(building, loop).result()
        except ImageBuildError as error:
            return 1, f"{capfd.readouterr().err}{error}"
        return 0, capfd.readouterr().err

    def read_image(tag: str) -> Image:
        image = asyncio.run_coroutine_threadsafe(images.find(tag), loop).result()
        assert image is not None, tag
        return read_from_containerd(builder.containerd, image.id)

    version = parse_version(await asyncio.to_thread(subprocess.getoutput, f"{find_buildah()} --version"))
    try:
        async with open_images(f"unix://{shim.containerd_socket}") as images:
            await asyncio.to_thread(check_case, name, Builder(build, read_image), tmp_path / "project", version)
    finally:
        unmount_below(tmp_path)
