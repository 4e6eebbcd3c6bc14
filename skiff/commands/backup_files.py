"""`skiff backup files` and `extract`: read single files of a volume in a backup."""

import stat
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Any

import click

from apimachinery import timestamps
from component_base.logs import escape_control_chars
from component_base.suggested_commands import shell_command
from contracts.backup_manifests import WHOLE_VOLUME, Manifest, ManifestVolume
from diagnostics.why.text import join
from skiff.backup import host_paths
from skiff.backup.saved_files import SavedFile, SavedFiles, is_within
from skiff.commands.conventions import STATE_DIR, fail
from skiff.commands.repository_options import (
    PASSWORD_FILE,
    REPOSITORY,
    SCHEDULE,
    backup_option,
    exit_if_incomplete,
    require_backups,
    warn,
)
from skiff.ctl.printing.columns import print_table
from skiff.node.config import settings
from skiff.node.config.settings import Layout
from skiff.repository import manifests, saved_volumes
from skiff.repository.catalog import Consistency, describe_excluded
from skiff.repository.restic import Restic
from skiff.restore.files import file_extraction

_TYPE_LETTERS = {"file": "-", "dir": "d", "symlink": "l", "dev": "b", "chardev": "c", "fifo": "p"}


def _source_options(command: Callable[..., None]) -> Callable[..., None]:
    for option in (SCHEDULE, PASSWORD_FILE, REPOSITORY, STATE_DIR, backup_option()):
        command = option(command)
    return command


def _parse_path(_context: click.Context, _argument: click.Parameter, text: str) -> str:
    names = PurePosixPath(text.lstrip("/")).parts
    if ".." in names:
        raise click.BadParameter("pass a path inside the volume, without `..`")
    return "/".join(names)


@dataclass(frozen=True)
class _Found:
    manifest: Manifest
    volume: ManifestVolume
    files: SavedFiles
    entry: SavedFile


def _find(name: str, path: str, backup_id: str, state_dir: Path, **repository: Any) -> _Found:
    layout = Layout.of(state_dir)
    if name.startswith(("/", ".")):
        name = str(host_paths.parse(name, settings.require(layout).node_name))
    backups = require_backups(layout, **repository)
    manifest, [volume] = saved_volumes.find(layout, backups, [name.rstrip("/")], backup_id, warn)
    title, older = f"{volume.title} in backup {manifest.short_id}", "`skiff backup list` shows others for --backup"
    restic = Restic(backups.access(manifest, volume.node), None, warn, may_rebuild_index=False)
    files = SavedFiles(restic, volume.name, manifests.saved_data(volume))
    entry = files.find(path)
    excluded = [other for other in volume.excluded if other == WHOLE_VOLUME or is_within(path, other)]
    if excluded and (entry is None or entry.type == "dir"):
        fail(f"{title} excludes {describe_excluded(excluded)}; {older}")
    if entry is None:
        command = shell_command("skiff backup files", name, f"--backup={manifest.short_id}", "--recursive")
        fail(f"{title} has no {path!r}; `{command}` lists its paths, and {older}")
    if inner := [other for other in volume.excluded if is_within(other, path) and entry.type == "dir"]:
        warn(f"warning: {title} excludes {describe_excluded(inner)}")
    return _Found(manifest, volume, files, entry)


@click.command("files", short_help="List the files of a volume in a backup.")
@click.argument("volume")
@click.argument("path", default="", callback=_parse_path)
@click.option("--recursive", "-R", is_flag=True, help="Also list the subdirectories.")
@_source_options
def list_files(volume: str, path: str, recursive: bool, **source: Any) -> None:
    """List the files of VOLUME in a backup, or those in its directory PATH.

    VOLUME is NAMESPACE/PVC, or [NODE:]DIRECTORY of a host. PATH is relative to the volume, not to the container.
    """
    found = _find(volume, path, **source)
    entries = found.files.list(path, recursive) if found.entry.type == "dir" else {path: found.entry}
    rows = [
        (
            _TYPE_LETTERS.get(entry.type, "?") + stat.filemode(entry.mode & 0o777)[1:],
            f"{entry.uid}:{entry.gid}",
            str(entry.size),
            timestamps.format(timestamps.parse_or(entry.mtime, 0.0)),
            escape_control_chars(entry.path) + "/" * (entry.type == "dir"),
        )
        for _, entry in sorted(entries.items())
    ]
    print_table([("MODE", "OWNER", "BYTES", "MODIFIED", "PATH"), *rows])


@click.command(short_help="Copy a file or directory out of a backup.")
@click.argument("volume")
@click.argument("path", callback=_parse_path)
@click.argument("target", default=".")
@click.option("--overwrite", is_flag=True, help="Replace an existing regular file. Directories are never replaced.")
@_source_options
def extract(volume: str, path: str, target: str, overwrite: bool, **source: Any) -> None:
    """Copy the file or directory PATH of VOLUME from a backup to TARGET on this host. The volume is not changed.

    VOLUME and PATH are as for `skiff backup files`. TARGET is a new path, or an existing directory in which it is
    created; the default is the current one. With `-`, a file goes to standard output, and a directory as a tar archive.
    Devices, FIFOs, set-user-ID bits and extended attributes are left out.

    \b
    skiff backup extract photos/library 2026/cat.jpg
    skiff backup extract photos/library 2026 - | kubectl exec -i -n photos app-0 -- tar -x -C /data/2026
    """
    destination = Path(target)
    if target != "-":
        if destination.is_dir() or target.endswith("/"):
            destination /= PurePosixPath(path or volume).name
        file_extraction.check_target(destination, overwrite)
    found = _find(volume, path, **source)
    if found.entry.type not in ("file", "dir"):
        fail(
            f"{path!r} is not a regular file or directory in this backup ({found.entry.type!r}); links are not followed"
        )
    if target == "-" and found.entry.type == "dir" and sys.stdout.isatty():
        fail(f"{path!r} is a directory; redirect its tar archive to a file or a command")
    try:
        if target == "-":
            omitted = file_extraction.to_stream(found.files, path, found.entry, sys.stdout.buffer)
            sys.stdout.flush()
        else:
            omitted = file_extraction.to_path(found.files, path, found.entry, destination, overwrite)
            warn(f"wrote {destination} from backup {found.manifest.short_id}")
    except OSError as error:
        fail(f"cannot write to {'standard output' if target == '-' else destination}: {error.strerror or error}")
    if omitted:
        warn(escape_control_chars(f"warning: these special files are left out: {join(omitted)}"))
    saved = manifests.saved_data(found.volume)
    if saved.flaw or saved.consistency != Consistency.CONSISTENT:
        problem = f"{found.volume.title} is marked {saved} in this backup, so files may be torn or missing"
        exit_if_incomplete("backup from which this was extracted", [problem])
