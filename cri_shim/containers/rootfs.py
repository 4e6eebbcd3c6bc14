"""Reads files of a root filesystem that is not mounted, from the layers of its snapshot.

Used before the container exists: for /etc/passwd and /etc/group, which determine its user, and for the image's content
of volumes. Images are untrusted, so links and device files in them must never lead to the host.
"""

import os
import posixpath
import shutil
import stat
from collections.abc import Sequence
from contextlib import suppress
from functools import lru_cache
from pathlib import PurePosixPath

from skiff_pb.containerd import containerd_pb2 as pb

MAX_FILE_BYTES = 4 << 20
MAX_LINKS = 16
#: Character devices that everyone may use: overlayfs' whiteout, null, zero, full, random, urandom and tty.
_PUBLIC_DEVICES = {(0, 0), (1, 3), (1, 5), (1, 7), (1, 8), (1, 9), (5, 0)}


def layer_directories(mounts: Sequence[pb.Mount]) -> list[str]:
    """Returns the layer directories of a containerd snapshot's mounts, topmost first; empty unless it is a single bind
    or overlay mount.
    """
    if len(mounts) != 1 or mounts[0].type not in ("bind", "overlay"):
        return []
    if mounts[0].type == "bind":
        return [mounts[0].source]
    options = dict(option.partition("=")[::2] for option in mounts[0].options)
    return [directory for directory in (options.get("upperdir"), *options.get("lowerdir", "").split(":")) if directory]


def read_rootfs_file(layers: Sequence[str], path: str) -> str | None:
    """Returns the text of the file at `path` in an image's unmounted layers, or None if it does not exist.

    Symlinks cannot lead outside the image.
    """
    host_path = _locate(layers, resolve_rootfs_path(layers, path) or "/")
    if host_path is None or not stat.S_ISREG(os.lstat(host_path).st_mode):
        return None
    with open(host_path, encoding="utf-8", errors="replace") as file:
        return file.read(MAX_FILE_BYTES)


def resolve_rootfs_path(layers: Sequence[str], path: str) -> str | None:
    """Resolves the symlinks in `path` within an image's unmounted layers, never leaving the image.

    Returns None if the path does not exist.
    """
    parts = path.split("/")
    resolved = ""
    links = 0
    while parts:
        part = parts.pop(0)
        if part in ("", "."):
            continue
        if part == "..":
            resolved = posixpath.dirname(resolved).rstrip("/")
            continue
        host_path = _locate(layers, f"{resolved}/{part}")
        if host_path is None:
            return None
        if os.path.islink(host_path):
            links += 1
            if links > MAX_LINKS:
                return None
            target = os.readlink(host_path)
            resolved = "" if target.startswith("/") else resolved
            parts = target.split("/") + parts
            continue
        resolved = f"{resolved}/{part}"
    return resolved or "/"


def reject_device_files(layers: Sequence[str]) -> None:
    """Raises ValueError if a layer has a device file outside /dev, which a mount hides. Also raises OSError."""
    if not layers:
        raise ValueError("--restrict-device-files needs the overlayfs or native snapshotter")
    for layer in layers:
        if path := _find_device_file(layer):
            raise ValueError(f"this node does not allow the image's device file {path}; build the image without it")


@lru_cache(maxsize=4096)  # containerd does not reuse the directory of a snapshot
def _find_device_file(layer: str) -> str:
    pending = [layer]
    while pending:
        for entry in list(os.scandir(pending.pop())):
            if entry.is_dir(follow_symlinks=False):
                if entry.path != f"{layer}/dev":
                    pending.append(entry.path)
            elif not entry.is_file(follow_symlinks=False):
                info = entry.stat(follow_symlinks=False)
                is_public = (os.major(info.st_rdev), os.minor(info.st_rdev)) in _PUBLIC_DEVICES
                if stat.S_ISBLK(info.st_mode) or (stat.S_ISCHR(info.st_mode) and not is_public):
                    return entry.path.removeprefix(layer)
    return ""


def copy_directory(layers: Sequence[str], path: str, target: str) -> None:
    """Copies a directory from image layers into the empty `target`, with owners, modes and hard links, but no devices.

    Does nothing if `path` does not exist.
    """
    start = resolve_rootfs_path(layers, path)
    host_path = None if start is None else _locate(layers, start)
    if start is None or host_path is None or not os.path.isdir(host_path):
        return
    _copy_metadata(host_path, target)
    pending = [(start.rstrip("/"), target)]
    copies: dict[tuple[int, int], str] = {}
    while pending:
        directory, target_dir = pending.pop()
        usable_layers = [layer for layer in layers if _parents_are_directories(layer, f"{directory}/x")]
        for name in sorted({name for layer in usable_layers for name in os.listdir(layer + directory)}):
            # Of the names in all layers, `_locate` tells which are visible.
            source = _locate(layers, f"{directory}/{name}")
            destination = os.path.join(target_dir, name)
            if source is None:
                continue
            info = os.lstat(source)
            mode = info.st_mode
            if first_copy := copies.get((info.st_dev, info.st_ino)):
                os.link(first_copy, destination, follow_symlinks=False)
                continue
            if stat.S_ISLNK(mode):
                os.symlink(os.readlink(source), destination)
            elif stat.S_ISDIR(mode):
                os.mkdir(destination)
                pending.append((f"{directory}/{name}", destination))
            elif stat.S_ISREG(mode):
                shutil.copyfile(source, destination)
                if info.st_nlink > 1:
                    copies[info.st_dev, info.st_ino] = destination
            elif stat.S_ISFIFO(mode):
                os.mkfifo(destination)
            else:
                continue
            _copy_metadata(source, destination)


def _copy_metadata(source: str, destination: str) -> None:
    info = os.lstat(source)
    os.chown(destination, info.st_uid, info.st_gid, follow_symlinks=False)
    shutil.copystat(source, destination, follow_symlinks=False)


def _locate(layers: Sequence[str], path: str) -> str | None:
    """Returns the host path in the topmost layer that has `path`. A whiteout or opaque parent hides lower layers."""
    for layer in layers:
        candidate = layer + path
        # Checks the parents first: a link among them would lead out of the layer, onto the host.
        if _hides_lower_layers(layer, path):
            return candidate if _parents_are_directories(layer, path) and os.path.lexists(candidate) else None
        try:
            info = os.lstat(candidate)
        except OSError:
            continue
        if stat.S_ISCHR(info.st_mode) and info.st_rdev == 0:
            return None
        return candidate
    return None


def _hides_lower_layers(layer: str, path: str) -> bool:
    for parent in _parents(path):
        with suppress(OSError):
            if not stat.S_ISDIR(os.lstat(layer + parent).st_mode):
                return True
            for name in ("trusted.overlay.opaque", "user.overlay.opaque"):
                with suppress(OSError):
                    if os.getxattr(layer + parent, name, follow_symlinks=False) == b"y":
                        return True
    return False


def _parents_are_directories(layer: str, path: str) -> bool:
    return all(os.path.isdir(layer + parent) and not os.path.islink(layer + parent) for parent in _parents(path))


def _parents(path: str) -> list[str]:
    """`/a/b/c` -> `/a/b`, `/a`."""
    return [str(parent) for parent in PurePosixPath(path).parents][:-1]
