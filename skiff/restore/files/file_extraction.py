"""Writes a file or directory of a backup to a local path or a stream. Functions raise CommandError or OSError.

A tenant has chosen the names, links and modes, and other users may be able to write next to the target. So everything
is created by descriptor in a private directory, and gets its name only when it is complete. Only contents, times,
owners and permission bits are kept: no set-user-ID bits, capabilities, ACLs or devices.
"""

import os
import secrets
import stat
import tarfile
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import IO

from component_base.durability import rename, sync_filesystem
from component_base.safe_paths import pinned_directory, private_directory, remove_tree
from skiff.backup.saved_files import CHUNK_BYTES, SavedFile, SavedFiles
from skiff.errors import CommandError
from skiff.repository.disk_reserve import DiskReserve

_PERMISSIONS = 0o777
_NEW = "new"


def to_stream(files: SavedFiles, path: str, entry: SavedFile, output: IO[bytes]) -> Sequence[str]:
    """Writes a file's content, or a directory's as a tar archive. Returns the special files that are left out."""
    if entry.type == "file":
        output.writelines(files.read_file(path, entry))
        return ()
    directories = {""}
    with tarfile.open(fileobj=output, mode="w|") as archive:

        def add(name: str, member: tarfile.TarInfo, content: IO[bytes] | None) -> None:
            member.name, member.mode, member.pax_headers = "/".join(_below(path, name)), member.mode & _PERMISSIONS, {}
            member.uname = member.gname = ""  # they are those of the node, not of the container
            if member.name.rpartition("/")[0] not in directories:
                raise CommandError(f"the backup is malformed at {name!r}")
            directories.update([member.name] if member.isdir() else [])
            archive.addfile(member, content)

        return files.read_directory(path, add)


def check_target(target: Path, overwrite: bool) -> None:
    """Fails if `to_path` would, whatever the backup has."""
    if not target.parent.is_dir():
        raise CommandError(f"the directory {target.parent} does not exist")
    if os.path.lexists(target) and stat.S_ISDIR(target.lstat().st_mode):
        raise CommandError(f"{target} is an existing directory; pass a path that does not exist yet")
    if os.path.lexists(target) and not (overwrite and stat.S_ISREG(target.lstat().st_mode)):
        raise CommandError(f"{target} exists; pass another path, or --overwrite to replace a regular file")


def to_path(files: SavedFiles, path: str, entry: SavedFile, target: Path, overwrite: bool) -> Sequence[str]:
    """Creates `target` completely, or not at all. Returns the special files that are left out."""
    overwrite = overwrite and entry.type == "file"
    check_target(target, overwrite)
    header = tarfile.TarInfo()
    header.mode, header.uid, header.gid = entry.mode if path else 0o700, entry.uid, entry.gid
    header.mtime = datetime.fromisoformat(entry.mtime).timestamp() if entry.mtime else 0
    omitted: Sequence[str] = ()
    with _staging(target.parent) as (parent, staging):
        writer = _TreeWriter(staging)
        if entry.type == "file":
            writer.add([], header, files.read_file(path, entry))
        else:
            header.type = tarfile.DIRTYPE
            writer.add([], header, ())
            omitted = files.read_directory(path, partial(writer.add_member, path))
        writer.finish()
        sync_filesystem(staging)
        check_target(target, overwrite)  # again, since that may have taken hours
        rename(staging / _NEW, parent / target.name)
    return omitted


@contextmanager
def _staging(directory: Path) -> Iterator[tuple[Path, Path]]:
    name = f".skiff-extract-{secrets.token_hex(4)}"
    with ExitStack() as stack:
        parent = stack.enter_context(pinned_directory(directory, ()))
        staging = stack.enter_context(private_directory(parent, name))
        stack.callback(os.rmdir, parent / name)
        stack.callback(lambda: (staging / _NEW).unlink(missing_ok=True))
        stack.callback(remove_tree, staging / _NEW)
        yield parent, staging


def _below(directory: str, path: str) -> list[str]:
    """Returns the components of a path after those of its ancestor `directory`."""
    names = path.removeprefix(directory and f"{directory}/").split("/")
    if not {"", ".", ".."}.isdisjoint(names):
        raise CommandError(f"the backup is malformed at {path!r}")
    return names


class _TreeWriter:
    def __init__(self, staging: Path) -> None:
        self._staging = staging
        self._reserve = DiskReserve()
        self._directories: list[tuple[list[str], tarfile.TarInfo]] = []

    def add_member(self, directory: str, path: str, header: tarfile.TarInfo, content: IO[bytes] | None) -> None:
        self.add(_below(directory, path), header, iter(partial(content.read, CHUNK_BYTES), b"") if content else ())

    def add(self, names: list[str], header: tarfile.TarInfo, chunks: Iterable[bytes]) -> None:
        self._reserve.check([self._staging])
        with self._entry(names) as entry:
            if header.isdir():
                entry.mkdir(0o700)
                self._directories.append((names, header))
                return
            if header.issym():
                os.symlink(header.linkname, entry)
            else:
                self._write(entry, chunks)
            _set_metadata(entry, header)

    def finish(self) -> None:
        for names, header in reversed(self._directories):
            with self._entry(names) as entry:
                _set_metadata(entry, header)

    def _write(self, entry: Path, chunks: Iterable[bytes]) -> None:
        with entry.open("xb") as file:
            for chunk in chunks:
                self._reserve.check([self._staging])
                if chunk == bytes(len(chunk)):
                    file.seek(len(chunk), os.SEEK_CUR)
                else:
                    file.write(chunk)
            file.truncate()

    @contextmanager
    def _entry(self, names: list[str]) -> Iterator[Path]:
        *parents, name = _NEW, *names
        with pinned_directory(self._staging, parents) as parent:
            yield parent / name


def _set_metadata(entry: Path, header: tarfile.TarInfo) -> None:
    try:
        if os.geteuid() == 0:
            os.lchown(entry, header.uid, header.gid)
        if not header.issym():
            entry.chmod(header.mode & _PERMISSIONS)
    except PermissionError:
        pass  # FAT and NFS with root_squash have no such owners
    if header.mtime:
        os.utime(entry, (header.mtime, header.mtime), follow_symlinks=False)
