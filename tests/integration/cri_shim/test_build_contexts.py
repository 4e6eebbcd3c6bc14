"""No build changes its contexts, with the host's buildah."""

import asyncio
import json
import shutil
from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path
from subprocess import getoutput

import pytest

from component_base import mount_table, mounting
from component_base.clock import SystemClock
from cri_shim.images.dockerfile.versions import TRIGGER_MOUNTS, parse_version
from cri_shim.images.dockerfile_build import BuildahImageBuilder, ImageBuildError, find_buildah
from cri_shim.images.image_build import BuiltImage, encode_json, encode_manifest, sha256_digest
from cri_shim.images.image_store import open_images
from tests.integration.cri_shim.node import Node
from tests.integration.cri_shim.registry import Registry
from tests.integration.cri_shim.test_images import registry as registry
from tests.integration.cri_shim.test_images import small_image, unmount_below

pytestmark = [
    pytest.mark.skipif(shutil.which("buildah") is None, reason="this host has no buildah"),
    pytest.mark.not_on_docker("`docker build` does it"),
]
BASE = "FROM skiff.local/toolbox"
EDIT = "cd /src && echo changed > edited && rm -r code && mkdir code && touch new"
SOURCES = {"edited": "original", "code/main": "original"}


@pytest.fixture
def context(tmp_path: Path) -> Iterator[Path]:
    directory = tmp_path / "my app,1"
    (directory / "code").mkdir(parents=True)
    for name, text in SOURCES.items():
        (directory / name).write_text(text)
    yield directory
    unmount_below(tmp_path)


def files(directory: Path) -> dict[str, str]:
    return {str(path.relative_to(directory)): path.read_text() for path in directory.rglob("*") if path.is_file()}


async def build(shim: Node, context: Path, *lines: str, options: tuple[str, ...] = (), name: str = "app") -> str:
    """Returns the image's ID."""
    directory = context.parent
    (dockerfile := directory / f'{name},"1".Dockerfile').write_text("\n".join(lines))
    builder = BuildahImageBuilder(directory / "builds", directory / "run", shim.directory / "root", {})
    async with open_images(f"unix://{shim.containerd_socket}") as images:
        await builder.build(images, [name], dockerfile, str(context), options)
        image = await images.find(name)
    assert image is not None
    return image.id


async def test_writes_to_all_contexts_are_discarded(shim: Node, context: Path) -> None:
    first, second = (shutil.copytree(context, context.with_name(name)) for name in ("first", "second"))
    steps = [f"RUN --mount=type=bind,target=/src,rw{source} {EDIT}" for source in ("", ",from=one", ",from=two")]
    options = f"--build-context=one={first}", "--build-context", f"two={second}"
    image = await build(shim, context, BASE, *steps, options=options)
    assert [files(context), files(first), files(second)] == [SOURCES] * 3
    assert await build(shim, context, BASE, *steps, options=options) == image, "the cache was not used"
    assert not mount_table.mount_points_under(str(context.parent / "builds/tmp"), mount_table.read())
    assert not list(context.parent.glob("builds/tmp/image-*"))


async def test_a_failed_pull_is_not_blamed_on_a_here_document(shim: Node, context: Path) -> None:
    with pytest.raises(ImageBuildError, match=r"^`buildah pull` failed, see above$"):
        await build(shim, context, "FROM localhost:1/missing", "RUN <<END", "true", "END")


async def test_a_trigger_of_the_base_image_changes_nothing(shim: Node, context: Path) -> None:
    await build(shim, context, BASE, f"ONBUILD RUN --mount=type=bind,target=/src,rw {EDIT}", name="trigger")
    is_old = parse_version(await asyncio.to_thread(getoutput, f"{find_buildah()} --version")) < TRIGGER_MOUNTS
    with pytest.raises(ImageBuildError, match="ONBUILD RUN has a mount") if is_old else nullcontext():
        await build(shim, context, "FROM docker.io/library/trigger", "CMD true")
    assert files(context) == SOURCES


async def test_a_trigger_without_a_mount_runs_once(shim: Node, context: Path) -> None:
    await build(shim, context, BASE, "ONBUILD COPY edited /", "ONBUILD RUN mkdir /once", name="plain-trigger")
    await build(shim, context, "FROM docker.io/library/plain-trigger", "RUN test -f /edited -a -d /once")


async def test_a_filesystem_inside_the_context_is_visible_and_protected(shim: Node, context: Path) -> None:
    mounting.mount("tmpfs", str(context / "code"), "tmpfs")
    (context / "code/mounted").write_text("original")
    await build(shim, context, "FROM scratch", "COPY code/mounted /")
    await build(shim, context, BASE, "RUN --mount=type=bind,source=code,target=/src,rw rm /src/mounted")
    assert files(context / "code") == {"mounted": "original"}


async def test_an_ignore_file_may_be_a_link_out_of_the_context(shim: Node, context: Path) -> None:
    context.with_name("ignored").write_text("edited\n")
    (context / ".dockerignore").symlink_to("../ignored")
    await build(shim, context, BASE, "COPY . /src", "RUN test -e /src/code/main -a ! -e /src/edited")


@pytest.mark.long
async def test_a_base_image_needs_no_history(shim: Node, context: Path) -> None:
    image = small_image("without history")
    manifest = json.loads(image.manifest)
    config = json.loads(image.blobs[manifest["config"]["digest"]])
    del config["history"]
    document = encode_json(config)
    encoded = encode_manifest(document, manifest["layers"])
    blobs = {**image.blobs, sha256_digest(document): document}
    async with open_images(f"unix://{shim.containerd_socket}") as images:
        await images.load_built(BuiltImage("skiff.local/plain:1", sha256_digest(encoded), encoded, blobs))
    await build(shim, context, "FROM skiff.local/plain:1", "COPY edited /", "COPY code /code")


async def test_a_base_from_a_registry_is_refreshed_only_by_pull(shim: Node, context: Path, registry: Registry) -> None:
    base = f"{registry.address}/team/base:1"
    lines = f"FROM {base} AS pulled", BASE, "RUN --mount=from=pulled,target=/m cp /m/note /"
    await registry.push(small_image("first"), "team/base", "1")
    await build(shim, context, *lines, options=("--tls-verify=false",))
    await registry.push(small_image("second"), "team/base", "1")
    # The image's ID may change, since buildah 1.43 repeats the step with the mount.
    await build(shim, context, *lines, "RUN grep first /note", options=("--tls-verify=false",))
    await build(shim, context, *lines, "RUN grep second /note", options=("--tls-verify=false", "--pull"))


async def test_the_build_after_a_pull_does_not_return_to_the_nodes_older_base(
    shim: Node, context: Path, registry: Registry
) -> None:
    base = f"{registry.address}/team/shared:1"
    await registry.push(small_image("first"), "team/shared", "1")
    async with open_images(f"unix://{shim.containerd_socket}") as images:
        await images.pull(base, None)
    await registry.push(small_image("second"), "team/shared", "1")
    lines = f"FROM {base}", "LABEL a=b"
    refreshed = await build(shim, context, *lines, options=("--tls-verify=false", "--pull"))
    assert await build(shim, context, *lines) == refreshed


async def test_a_later_build_is_the_newer_one_after_the_clock_was_set_back(
    shim: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = SystemClock().now()
    times = []
    async with open_images(f"unix://{shim.containerd_socket}") as images:
        for text, time in (("first", now + 86_400), ("second", now)):
            monkeypatch.setattr(SystemClock, "now", lambda _, time=time: time)
            image = await images.find(await images.load_built(small_image(text)))
            assert image is not None
            times.append(image.loaded_at["skiff.local/small:1"])
    assert times[0] < times[1]


@pytest.mark.long
async def test_builds_in_separate_mount_namespaces_share_the_cache(shim: Node, context: Path) -> None:
    await build(shim, context, BASE, "COPY . /src", name="shared")
    step = "RUN --mount=type=bind,from=docker.io/library/shared,target=/m sleep {} && cat /m/src/edited"
    await asyncio.gather(*(build(shim, context, BASE, step.format(n), name=f"app{n}") for n in (1, 3, 5)))
