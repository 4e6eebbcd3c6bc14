"""Compares files block by block, without reading their holes. Functions raise OSError."""

import struct
from collections.abc import Callable, Iterable, Iterator
from functools import partial

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from component_base import sparse_files
from component_base.sparse_files import Range

#: Smaller blocks would save writes, but make the pause longer.
MIN_BLOCK_BYTES, MAX_BLOCK_BYTES = 32 << 10, 4 << 20
#: A file with more blocks gets larger ones.
MAX_FILE_BLOCKS = 1 << 18
KEY_BYTES = 16
#: A block's offset and digest. The digests of a file are a sequence of these, without its blocks of zeros.
DIGEST = struct.Struct("!Q16s")
_READ_BYTES = 256 << 10
#: The offset, digest and content of a block. The content is None if the other node is expected to have it.
Block = tuple[int, bytes, memoryview | None]


def block_size(allocated_bytes: int) -> int:
    size = MIN_BLOCK_BYTES
    while size < MAX_BLOCK_BYTES and allocated_bytes > size * MAX_FILE_BLOCKS:
        size *= 2
    return size


def parse_digests(packed: bytes) -> dict[int, bytes]:
    """Returns the digests by offset."""
    return dict(DIGEST.iter_unpack(packed[: len(packed) - len(packed) % DIGEST.size]))


class Hasher:
    """Computes GMAC (NIST SP 800-38D) as a universal hash, which is many times as fast as those of hashlib.

    Each transfer has a random key. Pods see neither that nor a digest, so they cannot make two blocks collide.
    Nothing is encrypted or authenticated, which is why the nonce can be constant.
    """

    def __init__(self, key: bytes) -> None:
        self._digest = partial(AESGCM(key).encrypt, bytes(12), b"")

    def file_blocks(self, file: int, size: int, block_bytes: int) -> Iterator[tuple[int, bytes, memoryview]]:
        """Yields the blocks in the first `size` bytes of a file, except those of zeros."""
        sparse_files.wait_for_write(file)
        ranges = sparse_files.data_ranges(file, 0, size) if size > block_bytes else [(0, size)]
        return self.blocks(partial(sparse_files.read, file), ranges, size, block_bytes)

    def blocks(
        self, read: Callable[[int, int], bytes], ranges: Iterable[Range], size: int, block_bytes: int
    ) -> Iterator[tuple[int, bytes, memoryview]]:
        """Like `file_blocks`, for data in sorted `ranges`. `read` takes an offset and a length."""
        offset, zeros = 0, bytes(min(block_bytes, size))
        for start, end in ranges:
            offset = max(offset, start - start % block_bytes)
            end = min(size, end + -end % block_bytes)
            while offset < end:
                data = read(offset, min(max(_READ_BYTES, block_bytes), end - offset))
                view = memoryview(data)
                for position in range(0, len(data), block_bytes):
                    block = view[position : position + block_bytes]
                    if not data.startswith(zeros[: len(block)], position):
                        yield offset + position, self._digest(block), block
                offset += len(data)
