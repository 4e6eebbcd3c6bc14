"""The sequence number of the last durable WAL frame, stored outside the WAL.

A WAL that has lost its end (a missing segment, a truncated file, a damaged last frame) looks like a valid, older WAL.
The watermark tells them apart. It is written only after the frame's fdatasync, so it is never ahead of the WAL and
needs no fdatasync per append. After a power loss it may lag by the kernel's writeback delay.

    file   sequence u64 | crc u32 of sequence, little-endian
"""

import os.path
import zlib

from etcd_raft.wal.filesystem import File, FileSystem


def _encode(sequence: int) -> bytes:
    number = sequence.to_bytes(8, "little")
    return number + zlib.crc32(number).to_bytes(4, "little")


class Watermark:
    def __init__(self, filesystem: FileSystem, path: str) -> None:
        self._fs = filesystem
        self.path = path
        self._file: File | None = None

    def read(self) -> int:
        """Returns the sequence number, or 0 if the file is missing or damaged: the WAL is complete without it."""
        try:
            data = self._fs.read_at(self.path, 0, len(_encode(0)))
        except FileNotFoundError:
            return 0
        sequence = int.from_bytes(data[:8], "little")
        return sequence if data == _encode(sequence) else 0

    def advance(self, sequence: int) -> None:
        """Records that the frame with this sequence number is durable. Only the first call waits for the disk."""
        if self._file is not None:
            self._file.write_at(0, _encode(sequence))
            return
        try:
            self._file = self._fs.open(self.path)
        except FileNotFoundError:
            self._file = self._fs.create(self.path)
        self._file.write_at(0, _encode(sequence))
        self._file.sync()
        self._fs.sync_directory(os.path.dirname(self.path))

    def close(self) -> None:
        if self._file is not None:
            self._file.close()
            self._file = None
