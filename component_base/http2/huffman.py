"""Decodes HPACK's Huffman code (RFC 7541, appendix B) with zlib: clients in Go send each path and token in it.

The code is canonical, as those of DEFLATE are (RFC 1951, 3.2.2), so the lengths of its words describe it. DEFLATE has
words of up to 15 bits: here these are the zero byte and all printable ASCII but the backslash. All longer words begin
with 15 ones, which become the end of the block.
"""

import zlib

from hpack.huffman_constants import REQUEST_CODES_LENGTH
from hpack.huffman_table import decode_huffman

_LENGTHS = bytes(length if length <= 15 else 0 for length in REQUEST_CODES_LENGTH[:256])
#: DEFLATE reads each byte from its lowest bit.
_BIT_REVERSED = bytes(int(f"{byte:08b}"[::-1], 2) for byte in range(256))
_BITS = (
    "0100000000" * 3  # empty blocks, so that the text begins with a whole byte
    + "101" + "00000" + "00000" + "1111"  # the last block, with its own code: 257 words, 1 distance, 19 kinds of length
    + "000" * 3 + "001" * 16  # no repeats; each length is written in four bits
    + "".join(f"{length:04b}" for length in (*_LENGTHS, 15, 0))
)  # fmt: skip
_PRIMED_DECOMPRESSOR = zlib.decompressobj(-9)
_PRIMED_DECOMPRESSOR.decompress(int(_BITS[::-1], 2).to_bytes(len(_BITS) // 8, "little"))


def decode(coded: bytes) -> bytes:
    """Decodes a Huffman-coded HPACK string. Raises HPACKError."""
    text = _PRIMED_DECOMPRESSOR.copy().decompress(coded.translate(_BIT_REVERSED) + b"\xff\xff")
    padding = 8 * len(coded) - sum(text.translate(_LENGTHS))
    return text if 0 <= padding < 8 else decode_huffman(coded)  # a rare byte has ended it early, or it is not valid
