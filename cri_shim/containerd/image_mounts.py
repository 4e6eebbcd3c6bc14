"""Mounts from containerd's snapshots: image volumes, and options for containers' writable layers.

An image volume has an image's files read-only, from a snapshot view that is named after the container.
"""

import asyncio
import os
import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from component_base import mounting
from cri_shim import linux_syscalls, records
from cri_shim.containerd_client import ContainerdClient
from cri_shim.images.image_catalog import ImageCatalog
from cri_shim.oci.oci_resources import HostFeatures
from cri_shim.shim_context import ShimContext
from skiff_pb.containerd import containerd_pb2 as pb
from skiff_pb.cri import runtime_pb2 as cri

#: Lets the shim find and remove the snapshot views of a container whose creation a crash interrupted.
LABELS = {records.KIND_LABEL: "image-volume"}


def _mount_directory(shim: ShimContext, container_id: str) -> str:
    return os.path.join(shim.settings.state, "image-mounts", container_id)


def image_snapshot_view_key(container_id: str, index: int) -> str:
    return f"{container_id}-image-{index}"


async def mount_images(
    shim: ShimContext,
    containerd: ContainerdClient,
    catalog: ImageCatalog,
    container_id: str,
    mounts: Sequence[cri.Mount],
) -> dict[str, str]:
    """Mounts a container's image volumes, and returns their host directories by container path.

    Raises ValueError, OSError or RpcError.
    """
    host_paths: dict[str, str] = {}
    for index, mount in enumerate(mounts):
        if not mount.image.image:
            continue
        image = await catalog.find(mount.image.image)
        if image is None:
            raise ValueError(f"the image {mount.image.image} of the volume at {mount.container_path} is not found")
        layers = await containerd.view_snapshot(image_snapshot_view_key(container_id, index), image.chain_id, LABELS)
        target = os.path.join(_mount_directory(shim, container_id), str(index))
        await linux_syscalls.in_fresh_thread(partial(_mount, layers, target))
        host_paths[mount.container_path] = await asyncio.to_thread(_resolve_sub_path, target, mount.image_sub_path)
    return host_paths


async def release_images(
    shim: ShimContext, containerd: ContainerdClient, container_id: str, mounts: Sequence[cri.Mount]
) -> None:
    indexes = [index for index, mount in enumerate(mounts) if mount.image.image]
    if indexes:
        await asyncio.to_thread(unmount_image_volumes, _mount_directory(shim, container_id))
    for index in indexes:
        await containerd.remove_snapshot(image_snapshot_view_key(container_id, index))


def _mount(layers: Sequence[pb.Mount], target: str) -> None:
    """Mounts a snapshot view. Needs a thread of its own, whose working directory it changes."""
    target = os.path.abspath(target)
    os.makedirs(target, exist_ok=True)
    (layer,) = layers
    options = [option for option in layer.options if option not in ("ro", "rbind", "bind")]
    if layer.type == "bind":
        # The kernel only accepts the read-only flag for a bind mount when it is remounted.
        flags = mounting.MS_BIND | mounting.MS_REC
        mounting.mount(layer.source, target, "none", flags)
        mounting.mount("none", target, "none", flags | mounting.MS_REMOUNT | mounting.MS_RDONLY)
    else:
        mounting.mount(layer.source, target, layer.type, mounting.MS_RDONLY, _shorten_options(options))


def _shorten_options(options: Sequence[str]) -> str:
    """Joins overlay options, with layers relative to a new working directory: mount(2) reads only one page."""
    shortened = []
    for option in options:
        if option.startswith("lowerdir="):
            layers = option.removeprefix("lowerdir=").split(":")
            parent = os.path.commonpath(layers)
            linux_syscalls.chdir_thread(parent)
            option = "lowerdir=" + ":".join(os.path.relpath(layer, parent) for layer in layers)
        shortened.append(option)
    text = ",".join(shortened)
    if len(text) >= os.sysconf("SC_PAGE_SIZE"):
        raise ValueError("the image has too many layers to be mounted as a volume")
    return text


def _resolve_sub_path(root: str, sub_path: str) -> str:
    path = os.path.realpath(os.path.join(root, sub_path.lstrip("/"))) if sub_path else root
    if path != root and not path.startswith(root + os.sep):
        raise ValueError(f"the path {sub_path!r} leads out of the image")
    if not os.path.exists(path):
        raise ValueError(f"the image has no path {sub_path!r}")
    return path


def unmount_image_volumes(directory: str) -> None:
    """Unmounts all images in a container's directory, and removes the directory."""
    if not os.path.isdir(directory):
        return
    for name in os.listdir(directory):
        mounting.unmount(os.path.join(directory, name))
        os.rmdir(os.path.join(directory, name))
    os.rmdir(directory)


def volatile_mounts(mounts: Sequence[pb.Mount], traits: HostFeatures) -> Sequence[pb.Mount]:
    """Adds the overlayfs option `volatile` (Linux 5.10), so that a writable layer is never synced to disk. Blocks.

    No container outlives a host crash: the kubelet creates a new one. But unmounting an ordinary overlay syncs the
    whole filesystem, including other processes' files. On a write-heavy host, a container took 20 seconds to stop.
    """
    if not traits.volatile_layers:
        return mounts
    result = []
    for mount in mounts:
        options = dict(option.partition("=")[::2] for option in mount.options)
        if mount.type == "overlay" and "upperdir" in options:
            # The kernel rejects remounting a volatile layer, since a crash may have left it incomplete. Here the shim
            # was killed before the container started, so nothing has written to it.
            workdir = options["workdir"]
            shutil.rmtree(os.path.join(workdir, "work", "incompat"), ignore_errors=True)
            mount = pb.Mount(
                type=mount.type, source=mount.source, target=mount.target, options=[*mount.options, "volatile"]
            )
        result.append(mount)
    return result


@contextmanager
def idmapped_layers(
    user_namespace: cri.UserNamespace, namespace: str, mounts: Sequence[pb.Mount], directory: str
) -> Iterator[Sequence[pb.Mount]]:
    """Yields the rootfs mounts with layers idmapped for a user namespace; unchanged if the pod uses host users.

    `namespace` is the user namespace's path. The idmapped layers stay in `directory` until the context exits.
    """
    if not user_namespace.uids:
        yield mounts
        return
    (overlay,) = mounts
    options = dict(option.partition("=")[::2] for option in overlay.options)
    lower = [os.path.join(directory, str(index)) for index in range(options["lowerdir"].count(":") + 1)]
    try:
        for layer, target in zip(options["lowerdir"].split(":"), lower, strict=True):
            os.makedirs(target)
            mounting.bind_idmapped(layer, target, namespace)
        os.chown(options["upperdir"], user_namespace.uids[0].host_id, user_namespace.gids[0].host_id)
        options["lowerdir"] = ":".join(lower)
        mount_options = [f"{name}={value}" if value else name for name, value in options.items()]
        yield [pb.Mount(type=overlay.type, source=overlay.source, target=overlay.target, options=mount_options)]
    finally:
        unmount_image_volumes(directory)
