"""zlib must say of every text what the library's own decoder says."""

import random
import string

import pytest
from hpack import Encoder, HPACKError
from hpack.huffman_table import decode_huffman

from component_base.http2 import huffman

encode = Encoder().huffman_coder.encode


def test_usual_text_needs_only_zlib(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(huffman, "decode_huffman")
    usual = (string.ascii_letters + string.digits + string.punctuation.replace("\\", " ")).encode()
    for text in (usual * 100, *(usual[:end] for end in range(len(usual)))):
        assert huffman.decode(encode(text)) == text


def test_each_byte_at_each_place() -> None:
    for byte in range(256):
        for text in (b"a" * before + bytes([byte]) + after for before in range(8) for after in (b"", b"z")):
            assert huffman.decode(encode(text)) == text


def test_any_bytes() -> None:
    rng = random.Random(1)
    for _ in range(10_000):
        coded = rng.randbytes(rng.randrange(6)) + b"\xff" * rng.choice((0, 0, 1, 2, 4))
        try:
            text = decode_huffman(coded)
        except HPACKError:
            with pytest.raises(HPACKError):
                huffman.decode(coded)
        else:
            assert huffman.decode(coded) == text
