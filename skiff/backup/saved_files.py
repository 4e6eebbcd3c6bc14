"""Lists and streams the files of a volume in a backup, as of its consistent capture. Stores nothing.

A volume consists of the snapshot that was read while its pods ran, and of the changes that were captured afterwards;
see `skiff.backup.capture.changes`. Paths are relative to the volume, which itself is "".
"""

import os
import tarfile
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from functools import cached_property, partial
from typing import IO

import msgspec
from msgspec.structs import replace

from skiff.backup.capture import scan
from skiff.backup.capture.changes import FILES, PATHS
from skiff.errors import CommandError
from skiff.operations import node_memory
from skiff.repository import pipes, read_limits
from skiff.repository.catalog import VolumeBackup
from skiff.repository.restic import Restic, ResticError
from skiff.repository.restic_output import describe_unreadable, listed_name

CHUNK_BYTES = 1 << 20
#: A worker can forge a snapshot with any number of entries.
MAX_LISTING_BYTES, ENTRY_BYTES = 2 << 30, 300
#: restic's archives leave out devices, FIFOs and sockets.
STREAMED_TYPES = "file", "dir", "symlink"


class SavedFile(msgspec.Struct, frozen=True, gc=False):
    """A line of `restic ls --json`."""

    #: See `restic_output.listed_name`.
    path: str
    type: str
    size: int = 0
    uid: int = 0
    gid: int = 0
    #: Only its nine permission bits are as in stat(2).
    mode: int = 0
    #: In RFC 3339 format.
    mtime: str = ""
    #: Whether it is among the captured changes.
    is_captured: bool = False


def is_within(path: str, directory: str) -> bool:
    """Returns whether a path is this directory or below it. Both are normalized, and relative to the same place."""
    return not directory or path == directory or path.startswith(f"{directory.rstrip('/')}/")


class SavedFiles:
    """Methods block, and raise CommandError or OSError."""

    def __init__(self, restic: Restic, name: str, volume: VolumeBackup) -> None:
        self._restic = restic
        self._changes = volume.changes
        #: By `SavedFile.is_captured`: the snapshot, and the volume's directory in it. The first has precedence.
        self._layers = {True: (volume.changes, FILES)} if volume.changes else {}
        self._layers[False] = volume.snapshot, name

    def find(self, path: str) -> SavedFile | None:
        """Returns the entry at a path. Follows no links."""
        if not path:
            return SavedFile("", "dir")
        return self.list(path.rpartition("/")[0]).get(listed_name(path))

    def list(self, directory: str, recursive: bool = False) -> dict[str, SavedFile]:
        """Returns the entries in a directory, by their path in the volume."""
        return self._merge(directory, recursive, self._list_layers(directory, recursive))

    def _list_layers(self, directory: str, recursive: bool) -> dict[bool, dict[str, SavedFile]]:
        with ThreadPoolExecutor() as threads:  # each restic spends most of its time on deriving the key
            paths = threads.submit(lambda: self._captured_paths)
            layers = threads.map(partial(self._list_layer, directory, recursive), self._layers)
            paths.result()
            return dict(zip(self._layers, layers, strict=True))

    def _merge(self, directory: str, recursive: bool, layers: dict[bool, dict[str, SavedFile]]) -> dict[str, SavedFile]:
        found = layers[False] | layers.get(True, {})
        if self._captured_paths is None:
            return found
        below = (path for path in self._captured_paths if path != directory and is_within(path, directory))
        expected = {listed_name(path) for path in below if recursive or path.rpartition("/")[0] == directory}
        return {path: found.get(path) or SavedFile(path, "missing") for path in expected}

    def _list_layer(self, directory: str, recursive: bool, is_captured: bool) -> dict[str, SavedFile]:
        snapshot, root = self._layers[is_captured]
        found, memory, decoder = {}, 0, msgspec.json.Decoder(SavedFile)
        limit = min(MAX_LISTING_BYTES, read_limits.process_bytes())
        flags = ["--json", *(["--recursive"] if recursive else [])]
        with self._stream("ls", *flags, snapshot, f"/{root}/{directory}".rstrip("/")) as stream:
            lines = read_limits.lines(stream)
            has_snapshot, has_root = bool(next(lines, None)), False
            for line in lines:
                try:
                    entry = decoder.decode(line)
                except msgspec.DecodeError as error:
                    raise ResticError(f"snapshot {snapshot[:8]} cannot be listed: {error}") from error
                memory += ENTRY_BYTES + read_limits.text_bytes(entry.path + entry.type)
                if memory > limit:
                    raise CommandError("it has too many files; choose a subdirectory")
                has_root |= (entry.path, entry.type) == (f"/{root}", "dir")
                path = entry.path.removeprefix(f"/{root}/")
                if path not in (entry.path, listed_name(directory)) and is_within(path, listed_name(directory)):
                    found[path] = replace(entry, path=path, is_captured=is_captured)
        if not has_snapshot:  # restic 0.14 only warns
            raise ResticError(f"repository {self._restic.access} lacks snapshot {snapshot[:8]}")
        if not (directory or has_root):
            raise ResticError(f"snapshot {snapshot[:8]} of {self._restic.access} lacks the directory {root}")
        return found

    @cached_property
    def _captured_paths(self) -> set[str] | None:
        """All that the volume contained at the capture; None without captured changes."""
        if not self._changes:
            return None
        with self._stream("dump", self._changes, f"/{PATHS}") as stream:
            # The limits of a restore; see `changes.merge`.
            max_paths = min(
                node_memory.MAX_MEMORY_BYTES // scan.ENTRY_BYTES, read_limits.process_bytes() // ENTRY_BYTES
            )
            # It is held as bytes and as paths, which may take four bytes for each character.
            max_bytes = min(node_memory.MAX_MEMORY_BYTES, read_limits.process_bytes() // 5)
            content = stream.read(max_bytes)
            if len(content) == max_bytes or content.count(b"\0") > max_paths:
                raise CommandError("the captured changes list too many files")
        return set(map(os.fsdecode, content.split(b"\0")))

    def read_file(self, path: str, entry: SavedFile) -> Iterator[bytes]:
        """Yields the content of a regular file that `find` has returned. restic compares its checksums."""
        snapshot, root = self._layers[entry.is_captured]
        size = 0
        with self._stream("dump", snapshot, f"/{root}/{path}") as stream:
            while size <= entry.size and (chunk := stream.read(CHUNK_BYTES)):
                size += len(chunk)
                yield chunk
        if size != entry.size:
            raise ResticError(describe_unreadable({path: f"it has {size} bytes instead of {entry.size}"}))

    def read_directory(
        self, directory: str, consume: Callable[[str, tarfile.TarInfo, IO[bytes] | None], object]
    ) -> tuple[str, ...]:
        """Calls `consume` with the path, header and content of all that is below a directory, parents first.

        Returns the special files, which are left out. Fails if anything else is.
        """
        layers = self._list_layers(directory, recursive=True)
        listed, done = self._merge(directory, True, layers), set[str]()
        for is_captured, (snapshot, root) in self._layers.items():
            if not layers[is_captured]:
                continue
            current = directory
            try:
                with self._stream("dump", snapshot, f"/{root}/{directory}".rstrip("/")) as stream:
                    for member, content in _members(stream):
                        current = member.name.lstrip("/").partition("/")[2]
                        entry = listed.get(listed_name(current))
                        is_present = self._captured_paths is None or current in self._captured_paths
                        if entry and entry.type in STREAMED_TYPES and is_present and current not in done:
                            consume(current, member, content)
                            done.add(current)
            except (ResticError, tarfile.TarError) as error:
                raise ResticError(describe_unreadable({current: str(error)})) from error
        # restic ends an archive early, without an error, at a directory that it cannot read.
        omitted = sorted(listed.keys() - set(map(listed_name, done)))
        if missing := [path for path in omitted if listed[path].type in (*STREAMED_TYPES, "missing")]:
            raise ResticError(describe_unreadable(dict.fromkeys(missing, "not in the backup")))
        return tuple(omitted)

    def verify(self) -> None:
        """Reads all files, and checks that none is missing."""
        self.read_directory("", lambda *_: None)

    def _stream(self, *arguments: str) -> AbstractContextManager[IO[bytes]]:
        return pipes.output_of(partial(self._restic.write_output, arguments), tarfile.TarError)


def _members(stream: IO[bytes]) -> Iterator[tuple[tarfile.TarInfo, IO[bytes] | None]]:
    with tarfile.open(fileobj=stream, mode="r|", bufsize=64 << 10) as archive:
        while member := archive.next():
            archive.members.clear()  # type: ignore[attr-defined]  # it would keep them all
            yield member, archive.extractfile(member) if member.isreg() else None
    stream.read(CHUNK_BYTES)  # the end-of-archive marker
