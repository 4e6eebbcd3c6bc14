"""Snapshot files: the state machine's bytes, with a header that names the last entry and the members at that point.

    snap/0000000000000007-00000000000186a0.snap     term, index

    file   magic 8 bytes | header length u32 | header (msgpack) | crc u32 of header
           chunk: length u32 | crc u32 | bytes, repeated | length 0 | crc u32 over all chunk checksums

A file gets its name only when it is complete and durable: it is written as `.tmp`, synced and renamed, and then the
directory is synced. Files from a leader are written in the same way. The two newest files are kept.
"""

import contextlib
import os.path
import re
import struct
import zlib
from collections.abc import Collection, Container, Iterator

import msgspec

from etcd_raft.raft.messages import SnapshotMeta
from etcd_raft.wal.filesystem import File, FileSystem
from etcd_raft.wal.records import CorruptionError, MemberIdentity

MAGIC = b"SKSNAP01"
RETAINED_SNAPSHOTS = 2
MAX_CHUNK = 64 << 20
#: A snapshot is synced after each part of this size. The log's syncs wait behind it, and with them all writes.
SYNC_BYTES = 8 << 20
_U32 = struct.Struct("<I")
_CHUNK = struct.Struct("<II")
_NAME = re.compile(r"^([0-9a-f]{16})-([0-9a-f]{16})\.snap$")


class SnapshotHeader(msgspec.Struct, frozen=True):
    """A snapshot file's owner, last log entry and membership."""

    identity: MemberIdentity
    meta: SnapshotMeta
    #: The members' names and addresses at that point, encoded by the node.
    membership: bytes


class SnapshotFile(msgspec.Struct, frozen=True):
    path: str
    header: SnapshotHeader
    body_offset: int
    size: int


class SnapshotWriter:
    """Writes one file in chunks; `finish` makes it durable and visible, `abort` removes it."""

    def __init__(self, filesystem: FileSystem, directory: str, header: SnapshotHeader, origin: str) -> None:
        self._fs = filesystem
        self._directory = directory
        self._path = os.path.join(directory, f"{header.meta.term:016x}-{header.meta.index:016x}.snap")
        # Our own snapshot and the leader's may have the same last entry, so their temporary files need different names.
        self._temporary = f"{self._path}.{origin}.tmp"
        self._file: File = filesystem.create(self._temporary)
        encoded = msgspec.msgpack.encode(header)
        #: Written by `finish`: if a write failed here, nobody could call `abort`.
        self._file_header = MAGIC + _U32.pack(len(encoded)) + encoded + _U32.pack(zlib.crc32(encoded))
        self._header = header
        self._offset = self._synced = len(self._file_header)
        self._crc = 0

    def write(self, chunk: bytes) -> None:
        for start in range(0, len(chunk), MAX_CHUNK):
            piece = chunk[start : start + MAX_CHUNK]
            crc = zlib.crc32(piece)
            self._file.write_at(self._offset, _CHUNK.pack(len(piece), crc) + piece)
            self._offset += _CHUNK.size + len(piece)
            self._crc = zlib.crc32(_U32.pack(crc), self._crc)
            if self._offset - self._synced >= SYNC_BYTES:
                self._file.sync()
                self._synced = self._offset

    def finish(self) -> SnapshotFile:
        self._file.write_at(self._offset, _CHUNK.pack(0, self._crc))
        self._file.write_at(0, self._file_header)
        self._file.sync()
        self._file.close()
        self._fs.rename(self._temporary, self._path)
        self._fs.sync_directory(self._directory)
        return SnapshotFile(self._path, self._header, len(self._file_header), self._offset + _CHUNK.size)

    def abort(self) -> None:
        """Removes the temporary file. Does nothing after `finish`."""
        self._file.close()
        with contextlib.suppress(FileNotFoundError):
            self._fs.remove(self._temporary)


class SnapshotStore:
    """Creates, verifies and purges the snapshot files of a directory."""

    def __init__(self, filesystem: FileSystem, directory: str) -> None:
        self._fs = filesystem
        self._directory = directory
        #: The file that was found intact just now: the next one who reads it need not check it again.
        self._intact: SnapshotFile | None = None
        filesystem.make_directory(directory)
        for name in filesystem.list(directory):
            if name.endswith(".tmp"):
                filesystem.remove(os.path.join(directory, name))

    def create(self, header: SnapshotHeader, origin: str = "own") -> SnapshotWriter:
        return SnapshotWriter(self._fs, self._directory, header, origin)

    def files(self) -> list[tuple[int, int, str]]:
        """(index, term, path) of the files, newest first."""
        snapshots = []
        for name in self._fs.list(self._directory):
            parsed = _NAME.match(name)
            if parsed:
                snapshots.append((int(parsed[2], 16), int(parsed[1], 16), os.path.join(self._directory, name)))
        return sorted(snapshots, reverse=True)

    def open(self, path: str) -> SnapshotFile:
        """Read the header. Raises CorruptionError."""
        start = self._fs.read_at(path, 0, len(MAGIC) + _U32.size)
        if len(start) < len(MAGIC) + _U32.size or not start.startswith(MAGIC):
            raise CorruptionError(f"{path}: offset 0: this is not a snapshot file")
        length = _U32.unpack_from(start, len(MAGIC))[0]
        if length > MAX_CHUNK:
            raise CorruptionError(f"{path}: offset {len(MAGIC)}: the header's length {length} is impossible")
        rest = self._fs.read_at(path, len(start), length + _U32.size)
        encoded = rest[:length]
        crc = rest[length:]
        if len(crc) < _U32.size or _U32.unpack(crc)[0] != zlib.crc32(encoded):
            raise CorruptionError(f"{path}: offset {len(start)}: checksum mismatch in the header")
        try:
            header = msgspec.msgpack.decode(encoded, type=SnapshotHeader)
        except msgspec.MsgspecError as error:
            raise CorruptionError(f"{path}: offset {len(start)}: {error}") from None
        return SnapshotFile(path, header, len(start) + length + _U32.size, self._fs.size(path))

    def chunks(self, file: SnapshotFile) -> Iterator[bytes]:
        """Yields the serialized state machine from a Raft snapshot file, in chunks.

        Raises CorruptionError, possibly after some chunks.
        """
        offset = file.body_offset
        total_crc = 0
        is_intact = file == self._intact
        self._intact = None
        while True:
            head = self._fs.read_at(file.path, offset, _CHUNK.size)
            if len(head) < _CHUNK.size:
                raise CorruptionError(f"{file.path}: offset {offset}: the file is truncated")
            length, crc = _CHUNK.unpack(head)
            if length == 0:
                if crc != total_crc:
                    raise CorruptionError(f"{file.path}: offset {offset}: chunks are missing")
                return
            data = self._fs.read_at(file.path, offset + _CHUNK.size, min(length, MAX_CHUNK))
            if len(data) < length or not (is_intact or zlib.crc32(data) == crc):
                raise CorruptionError(f"{file.path}: offset {offset}: checksum mismatch")
            yield data
            total_crc = zlib.crc32(_U32.pack(crc), total_crc)
            offset += _CHUNK.size + length

    def newest_valid(self) -> tuple[SnapshotFile | None, list[str]]:
        """Returns the newest intact snapshot file, or None, and an error message for each damaged file that was
        skipped.
        """
        problems = []
        for _, _, path in self.files():
            try:
                file = self.open(path)
                for _ in self.chunks(file):
                    pass
            except CorruptionError as error:
                problems.append(str(error))
                continue
            self._intact = file
            return file, problems
        return None, problems

    def purge(self, marked: Collection[tuple[int, int]], in_transfer: Container[int]) -> int:
        """Deletes old snapshot files.

        Keeps the newest `RETAINED_SNAPSHOTS` files whose (index, term) is in `marked`, newer files, which will be
        marked soon, and those whose index is `in_transfer`. Returns the index of the oldest of these marked files, or 0
        if there are fewer.
        """
        files = self.files()
        marked_files = [file for file in files if file[:2] in marked]
        newest = marked_files[0][0] if marked_files else 0
        for file in files:
            if file[0] <= newest and file not in marked_files[:RETAINED_SNAPSHOTS] and file[0] not in in_transfer:
                self._fs.remove(file[2])
        return marked_files[RETAINED_SNAPSHOTS - 1][0] if len(marked_files) >= RETAINED_SNAPSHOTS else 0

    def drop_unmarked(self, marked: Collection[tuple[int, int]]) -> None:
        """After a crash: removes files that were received but never used."""
        for index, term, path in self.files():
            if (index, term) not in marked:
                self._fs.remove(path)
