"""`skiff image`: adds images to the node's containerd without a registry."""

import asyncio
import shutil
import sys
import tempfile
from collections.abc import Callable, Coroutine, Mapping
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from functools import wraps
from pathlib import Path
from typing import Any

import click

from component_base.rpc import RpcError
from cri_shim.images.built_in import TOOLBOX_IMAGE, NoBusyboxError, toolbox_image
from cri_shim.images.dockerfile_build import Builder, BuildError
from cri_shim.images.image_load import ArchiveError
from cri_shim.images.image_store import Images, open_images
from cri_shim.images.registry_types import RegistryError
from skiff.cluster.config import settings
from skiff.cluster.config.settings import Layout
from skiff.commands.conventions import STATE_DIR, stop
from skiff.ctl.printing.columns import show


@dataclass(frozen=True, slots=True)
class Opened:
    """Call it to open the images of this node."""

    layout: Layout
    mirrors: Mapping[str, str]

    def __call__(self) -> AbstractAsyncContextManager[Images]:
        return open_images(f"unix://{self.layout.containerd_socket}", mirrors=self.mirrors)


def on_images(work: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Gives a command, as its first argument, what opens the images of this node."""

    @STATE_DIR
    @wraps(work)
    def command(state_dir: Path, **given: Any) -> None:
        layout = Layout.of(state_dir)
        wanted = settings.load(layout.settings)
        if wanted is not None and wanted.container_runtime == "docker":
            stop("the images of this node are Docker's: use `docker build`, `docker load` and `docker images`")
        mirrors = wanted.registry_mirrors if wanted is not None else {}
        try:
            asyncio.run(work(Opened(layout, mirrors), **given))
        except RpcError as error:
            stop(f"containerd does not answer ({error.message}); is the cluster up? `skiff status` tells")
        except (ArchiveError, BuildError, NoBusyboxError, RegistryError, OSError, ValueError) as error:
            stop(str(error))

    return command


@click.group(short_help="images: build, load, pull, rm, list, prune")
def image() -> None:
    """Images of this node. Pods use loaded ones, unless imagePullPolicy is Always and a registry has the same name."""


@image.command("load", short_help="load archives made by `docker save`, and OCI layouts")
@click.argument("archives", nargs=-1, required=True, type=click.Path(exists=True, allow_dash=True, path_type=Path))
@click.option("--name", default="", help="What the image is to be called; without a tag it keeps that of the archive.")
@on_images
async def load(opened: Opened, archives: tuple[Path, ...], name: str) -> None:
    """Load every image of the files (or folders with an OCI layout) and print their names. `-` reads from a pipe.

    An OCI layout may contain only a tag, such as `v1.0`. The image then gets the file's name: app.tar gives app:v1.0.
    """
    if name and len(archives) > 1:
        stop("--name is for one archive; load them one by one")
    async with opened() as images:
        for archive in archives:
            with tempfile.NamedTemporaryFile(prefix="image-") as copy:
                if is_pipe := str(archive) == "-":  # archives are not read in order
                    shutil.copyfileobj(sys.stdin.buffer, copy)
                    copy.flush()
                for loaded in await images.load(copy.name if is_pipe else str(archive), name):
                    click.echo(loaded)


@image.command(
    "build",
    short_help="from a Dockerfile, or the toolbox (busybox) of this host's own files",
    context_settings={"ignore_unknown_options": True},
)
@click.argument("arguments", nargs=-1, type=click.UNPROCESSED, metavar="[OPTIONS OF BUILDAH]... [CONTEXT]")
@click.option("-t", "--tag", default="", help=f"Name of the image ({TOOLBOX_IMAGE} when no folder is given).")
@click.option(
    "-f",
    "--file",
    "dockerfile",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="The Dockerfile, if it is another than CONTEXT/Dockerfile.",
)
@click.option("--build-arg", "given", multiple=True, metavar="NAME=VALUE", help="Value of an ARG; may be repeated.")
@on_images
async def build(
    opened: Opened, arguments: tuple[str, ...], tag: str, dockerfile: Path | None, given: tuple[str, ...]
) -> None:
    """Make an image in the node's containerd and print its name.

    With a folder, its Dockerfile is built by buildah (`apt install buildah`), which takes further options, such as
    --target, --secret and --no-cache. RUN uses the host's network. Base images may be on this node. Without a folder,
    the toolbox image is built.
    """
    if not arguments:
        async with opened() as images:
            click.echo(await images.load_built(toolbox_image(images.architecture, tag or TOOLBOX_IMAGE)))
        return
    *options, context = arguments
    if not tag:
        stop("-t NAME is missing: how is the image to be called, such as skiff.local/app:1?")
    layout = opened.layout
    builder = Builder(layout.builds, layout.builds_run, layout.containerd_root, opened.mirrors)
    file = dockerfile or Path(context, "Dockerfile")
    if not await asyncio.to_thread(file.exists):
        stop(f"there is no Dockerfile in {context}; name another file with -f, and the folder at the end")
    async with opened() as images:
        names = await builder.build(images, tag, file, context, given, options)
    for name in names:
        click.echo(name)


@image.command("pull", short_help="fetch from a registry, before a pod needs them")
@click.argument("names", nargs=-1, required=True)
@on_images
async def pull(opened: Opened, names: tuple[str, ...]) -> None:
    """Pull images as the kubelet does, with the mirrors of `skiff up --registry-mirror`, and print their ids."""
    async with opened() as images:
        for name in names:
            click.echo(await images.pull(name))


@image.command("rm", short_help="remove images of this node")
@click.argument("names", nargs=-1, required=True)
@on_images
async def remove(opened: Opened, names: tuple[str, ...]) -> None:
    """Remove images with all their names. Containers that use them continue to run."""
    async with opened() as images:
        missing = [name for name in names if not await images.remove(name)]
    if missing:
        stop(f"not on this node: {', '.join(missing)}; `skiff image list` shows what is")


@image.command("prune", short_help="discard the build cache")
@STATE_DIR
def prune(state_dir: Path) -> None:
    """Discard the layers that `skiff image build` has cached. Images are kept, and the cluster need not run."""
    layout = Layout.of(state_dir)
    try:
        freed = Builder(layout.builds, layout.builds_run, layout.containerd_root, {}).prune()
    except (BuildError, OSError) as error:
        stop(f"cannot discard the build cache: {error}")
    click.echo(f"Freed {freed / 1e6:.1f} MB of build cache.")


@image.command("list", short_help="images of this node")
@on_images
async def list_images(opened: Opened) -> None:
    """List the images of this node with their sizes."""
    async with opened() as images:
        found = await images.all()
    rows = [
        (tag, info.id.removeprefix("sha256:")[:12], f"{info.size / 1e6:.1f} MB")
        for info in found
        for tag in (info.tags or ["<none>"])
    ]
    show([("IMAGE", "ID", "SIZE"), *sorted(rows)])
