"""The stream of changed blocks. As a program, this writes one from its standard input into its working directory.

That runs confined, without site-packages. The stream is a sequence of frames, of which the last is empty.
Each has records: a file's ID, a range, and that range's data unless it is a hole.
"""

import os
import re
import struct
import sys
import zlib
from collections.abc import Callable
from io import BytesIO
from typing import BinaryIO

from component_base import sparse_files

FILE_ID = re.compile(r"\A[0-9]{1,20}(-[0-9]{1,20})?\Z")
FRAME_BYTES, MAX_FRAME_BYTES = 256 << 10, 8 << 20
#: zlib is slower than a LAN, so a frame is compressed only if a sample shrinks to this share.
_SAMPLE_BYTES, _COMPRESSED_SHARE = 2048, 0.5
#: Whether it is compressed, and its length.
_FRAME = struct.Struct("!?I")
#: The length of the ID, the offset, the length, and whether data follow.
_RECORD = struct.Struct("!BQQ?")


class Encoder:
    """Passes frames to `send`; none at all if there is no record."""

    def __init__(self, send: Callable[[bytes], None]) -> None:
        self._send = send
        self._frame = bytearray()
        self._is_used = False

    def add(self, file_id: str, offset: int, length: int, data: memoryview | None) -> None:
        if len(self._frame) >= FRAME_BYTES:
            self._flush()
        self._frame += _RECORD.pack(len(file_id), offset, length, data is not None) + file_id.encode()
        self._frame += data or b""
        self._is_used = True

    def finish(self) -> None:
        if self._is_used:
            self._flush()
            self._send(_FRAME.pack(False, 0))

    def _flush(self) -> None:
        middle = len(self._frame) // 2
        sample = self._frame[middle : middle + _SAMPLE_BYTES]
        is_compressed = len(zlib.compress(sample, 1)) < _COMPRESSED_SHARE * len(sample)
        body = zlib.compress(self._frame, 1) if is_compressed else self._frame
        self._send(_FRAME.pack(is_compressed, len(body)) + body)
        self._frame.clear()


def write_files(stream: BinaryIO, directory: str) -> None:
    """Writes each record into the file that its ID names. Raises OSError, OverflowError, ValueError, zlib.error."""
    while True:
        is_compressed, length = _FRAME.unpack(_read(stream, _FRAME.size))
        if not (body := _read(stream, length)):
            return
        body = zlib.decompressobj().decompress(body, MAX_FRAME_BYTES) if is_compressed else body
        frame = BytesIO(body)
        while frame.tell() < len(body):
            _write_record(frame, directory)


def _write_record(frame: BinaryIO, directory: str) -> None:
    id_length, offset, length, has_data = _RECORD.unpack(_read(frame, _RECORD.size))
    if not FILE_ID.match(file_id := _read(frame, id_length).decode()):
        raise ValueError("the stream has an invalid ID")
    file = os.open(f"{directory}/{file_id}", os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK, 0o600)
    try:
        if has_data:
            sparse_files.write(file, offset, _read(frame, length))
        else:
            sparse_files.clear(file, offset, offset + length)
    finally:
        os.close(file)


def _read(stream: BinaryIO, length: int) -> bytes:
    if length > MAX_FRAME_BYTES or len(data := stream.read(length)) < length:
        raise ValueError("the stream is malformed or incomplete")
    return data


if __name__ == "__main__":
    try:
        write_files(sys.stdin.buffer, ".")
    except (OSError, OverflowError, ValueError, zlib.error) as error:
        sys.exit(str(error))
