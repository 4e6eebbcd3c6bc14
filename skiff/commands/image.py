"""`skiff image`: adds images to the node's containerd without a registry."""

import asyncio
import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Coroutine, Mapping
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import dataclass
from functools import wraps
from pathlib import Path
from typing import Any

import click

from component_base.rpc import Code, RpcError
from component_base.task_groups import background_tasks
from cri_shim.images.builtin_images import TOOLBOX_IMAGE, NoBusyboxError, toolbox_image
from cri_shim.images.dockerfile_build import BuildahImageBuilder, ImageBuildError
from cri_shim.images.image_load import ArchiveError
from cri_shim.images.image_refs import parse_reference
from cri_shim.images.image_store import ImageStore, open_images
from cri_shim.images.registry_types import RegistryCredentials, RegistryError
from kubelet.entry import docker_logins
from skiff.cluster.config import image_pull_environment, settings
from skiff.cluster.config.settings import Layout
from skiff.commands.conventions import STATE_DIR, fail
from skiff.ctl.printing.columns import print_table

PROGRESS_SECONDS = 2.0


@dataclass(frozen=True, slots=True)
class ImageStoreOpener:
    """A callable that opens this node's image store."""

    layout: Layout
    mirrors: Mapping[str, str]

    def __call__(self) -> AbstractAsyncContextManager[ImageStore]:
        return open_images(f"unix://{self.layout.containerd_socket}", mirrors=self.mirrors)


def with_image_store(handler: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Decorates an async command to receive an ImageStoreOpener as its first argument."""

    @STATE_DIR
    @wraps(handler)
    def command(state_dir: Path, **options: Any) -> None:
        layout = Layout.of(state_dir)
        node = settings.load(layout.settings)
        if node is not None and node.container_runtime == "docker":
            fail("this node uses Docker's images: use `docker build`, `docker load` and `docker images`")
        mirrors = node.registry_mirrors if node is not None else {}
        saved = image_pull_environment.load(layout)
        overridden = image_pull_environment.select(os.environ)
        os.environ.update({name: value for name, value in saved.items() if value and name not in overridden})
        try:
            asyncio.run(handler(ImageStoreOpener(layout, mirrors), **options))
        except RpcError as error:
            if error.code not in (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED):
                fail(error.message)
            fail(f"containerd does not respond ({error.message}); check `skiff status`")
        except (ArchiveError, ImageBuildError, NoBusyboxError, RegistryError, OSError, ValueError) as error:
            fail(str(error))

    return command


@click.group(short_help="Build, load, pull, list and remove images.")
def image() -> None:
    """Manage this node's container images.

    Pods use a loaded image unless imagePullPolicy is Always and a registry has an image of the same name.
    """


@image.command("load", short_help="Load `docker save` archives or OCI layouts.")
@click.argument("archives", nargs=-1, required=True, type=click.Path(exists=True, allow_dash=True, path_type=Path))
@click.option("--name", default="", help="Name for the image. Without a tag, the archive's tag is kept.")
@with_image_store
async def load(opened: ImageStoreOpener, archives: tuple[Path, ...], name: str) -> None:
    """Load all images from archives or OCI layout directories, and print their names. `-` reads from stdin.

    An OCI layout may contain only a tag, such as `v1.0`. The image then gets the file's name: app.tar gives app:v1.0.
    """
    if name and len(archives) > 1:
        fail("--name is for one archive; load them one by one")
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
    short_help="Build an image from a Dockerfile.",
    context_settings={"ignore_unknown_options": True},
)
@click.argument("arguments", nargs=-1, type=click.UNPROCESSED, metavar="[BUILDAH OPTIONS]... [CONTEXT]")
@click.option("-t", "--tag", default="", help=f"Image name. Default without CONTEXT: {TOOLBOX_IMAGE}.")
@click.option(
    "-f",
    "--file",
    "dockerfile",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="Path of the Dockerfile. Default: CONTEXT/Dockerfile.",
)
@click.option("--build-arg", "build_args", multiple=True, metavar="NAME=VALUE", help="Set an ARG; can be repeated.")
@with_image_store
async def build(
    opened: ImageStoreOpener, arguments: tuple[str, ...], tag: str, dockerfile: Path | None, build_args: tuple[str, ...]
) -> None:
    """Build an image into this node's containerd and print its name.

    CONTEXT is a directory whose Dockerfile is built with buildah (`apt install buildah`). Other options, such as
    --target, --secret and --no-cache, are passed to buildah. RUN uses the host network. Base images may be local.
    Without CONTEXT, builds the toolbox image from this host's busybox.
    """
    if not arguments:
        async with opened() as images:
            click.echo(await images.load_built(toolbox_image(images.architecture, tag or TOOLBOX_IMAGE)))
        return
    *options, context = arguments
    if not tag:
        fail("-t NAME is required, for example -t skiff.local/app:1")
    layout = opened.layout
    builder = BuildahImageBuilder(layout.builds, layout.builds_run, layout.containerd_root, opened.mirrors)
    file = dockerfile or Path(context, "Dockerfile")
    if not await asyncio.to_thread(file.exists):
        fail(f"there is no Dockerfile in {context}; pass one with -f, and put the context directory last")
    async with opened() as images:
        names = await builder.build(images, tag, file, context, build_args, options)
    for name in names:
        click.echo(name)


@image.command("pull", short_help="Pull images from a registry.")
@click.argument("names", nargs=-1, required=True)
@with_image_store
async def pull(opened: ImageStoreOpener, names: tuple[str, ...]) -> None:
    """Pull images with this node's mirrors and proxy and the credentials of `docker login`, and print their IDs."""
    async with opened() as images:
        for name in names:
            logins = docker_logins(str(parse_reference(name)), opened.layout.kubelet, os.environ)
            async with background_tasks() as start:
                start(_print_progress(images, name))
                click.echo(await _pull_with_any(images, name, [RegistryCredentials(*login) for login in logins]))


async def _pull_with_any(images: ImageStore, name: str, logins: list[RegistryCredentials]) -> str:
    for login in logins[:-1]:
        with suppress(RegistryError):
            return await images.pull(name, login)
    return await images.pull(name, logins[-1] if logins else None)


async def _print_progress(images: ImageStore, name: str) -> None:
    printed = ""
    while True:
        await asyncio.sleep(PROGRESS_SECONDS)
        if (progress := images.pull_progress(name)) not in ("", printed):
            click.echo(f"{name}: {progress}", err=True)
            printed = progress


@image.command("rm", short_help="Remove images from this node.")
@click.argument("names", nargs=-1, required=True)
@with_image_store
async def remove(opened: ImageStoreOpener, names: tuple[str, ...]) -> None:
    """Remove images with all their tags. Containers that use them continue to run."""
    async with opened() as images:
        missing = [name for name in names if not await images.remove(name)]
    if missing:
        fail(f"image not found on this node: {', '.join(missing)}; see `skiff image list`")


@image.command("prune", short_help="Delete the build cache.")
@STATE_DIR
def prune(state_dir: Path) -> None:
    """Discard the layers that `skiff image build` has cached. Images are kept, and the cluster need not run."""
    layout = Layout.of(state_dir)
    try:
        freed = BuildahImageBuilder(layout.builds, layout.builds_run, layout.containerd_root, {}).prune()
    except (ImageBuildError, OSError) as error:
        fail(f"cannot discard the build cache: {error}")
    click.echo(f"Freed {freed / 1e6:.1f} MB of build cache.")


@image.command("list", short_help="List this node's images.")
@with_image_store
async def list_images(opened: ImageStoreOpener) -> None:
    """List the images of this node with their sizes."""
    async with opened() as images:
        infos = await images.all()
    rows = [
        (tag, info.id.removeprefix("sha256:")[:12], f"{info.size / 1e6:.1f} MB")
        for info in infos
        for tag in (info.tags or ["<none>"])
    ]
    print_table([("IMAGE", "ID", "SIZE"), *sorted(rows)])
