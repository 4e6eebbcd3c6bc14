"""Diff IDs of layers that the real compression programs have written."""

import io
import shutil
import subprocess
from dataclasses import replace

import pytest

from cri_shim.images import layer_digests
from cri_shim.images.image_build import LAYER_TYPE, LayerFileEntry, layer_tar, sha256_digest
from cri_shim.images.layer_digests import DamagedBlobError, Layer, matches_diff_id

ARCHIVE = layer_tar([LayerFileEntry("/zeros", bytes(3 << 20))])
DOCKER = "application/vnd.docker.image.rootfs.diff.tar"


def compressed(program: str, data: bytes = ARCHIVE) -> bytes:
    if shutil.which(program) is None:
        pytest.skip(f"needs {program}")
    return subprocess.run([program], input=data, capture_output=True, check=True).stdout


def layer_of(blob: bytes, media_type: str, content: bytes = ARCHIVE) -> Layer:
    return Layer(sha256_digest(blob), len(blob), media_type, sha256_digest(content))


@pytest.mark.parametrize(
    ("program", "media_type", "expected"),
    [
        ("cat", LAYER_TYPE, True),
        ("cat", f"{LAYER_TYPE}+gzip", True),
        ("gzip", f"{LAYER_TYPE}+gzip", True),
        ("zstd", f"{LAYER_TYPE}+zstd", True),
        ("zstd", f"{LAYER_TYPE}+gzip", True),
        ("gzip", DOCKER, True),
        ("gzip", f"{DOCKER}.gzip", True),
        ("gzip", f"{DOCKER}.gzip+other", False),
        ("gzip", LAYER_TYPE, False),
        ("zstd", LAYER_TYPE, False),
        ("cat", "text/plain", False),
    ],
)
def test_the_media_type_decides_whether_a_blob_is_decompressed(program: str, media_type: str, expected: bool) -> None:
    blob = compressed(program)
    assert matches_diff_id(layer_of(blob, media_type), io.BytesIO(blob)) is expected


@pytest.mark.parametrize("program", ["cat", "gzip", "zstd"])
def test_a_forged_blob_differs_from_a_damaged_one(program: str) -> None:
    blob = compressed(program)
    for other in (compressed(program, ARCHIVE + bytes(512)), blob[:-4], blob + b"marker" * 500_000):
        forged = layer_of(other, DOCKER)
        assert not matches_diff_id(forged, io.BytesIO(other))
        with pytest.raises(DamagedBlobError):
            matches_diff_id(replace(forged, digest=sha256_digest(blob)), io.BytesIO(other))


@pytest.mark.parametrize(("content", "expected"), [(b"", True), (bytes(512), True), (b"sha256:a sha256:b", False)])
def test_the_text_of_a_chain_id_is_no_layer(content: bytes, expected: bool) -> None:
    assert matches_diff_id(layer_of(content, LAYER_TYPE, content), io.BytesIO(content)) is expected


@pytest.mark.parametrize("program", ["gzip", "zstd"])
def test_the_compression_ratio_can_be_limited(program: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(layer_digests, "SMALL_LAYER_BYTES", 1000)
    blob = compressed(program)
    with pytest.raises(OSError, match="expands more than 10 times"):
        matches_diff_id(layer_of(blob, DOCKER), io.BytesIO(blob), max_ratio=10)


def test_a_zstd_that_cannot_run_proves_nothing() -> None:
    blob = compressed("zstd")
    with pytest.raises(OSError, match="zstd exited with 125"):
        matches_diff_id(
            layer_of(blob, DOCKER),
            io.BytesIO(blob),
            lambda _, **options: subprocess.Popen(["sh", "-c", "exit 125"], **options),
        )


@pytest.mark.parametrize("magic", [0x184D2A50, 0x184D2A51, 0x184D2A5F])
def test_a_zstd_layer_may_begin_with_any_skippable_frame(magic: int) -> None:
    blob = magic.to_bytes(4, "little") + bytes(4) + compressed("zstd")
    assert matches_diff_id(layer_of(blob, f"{LAYER_TYPE}+zstd"), io.BytesIO(blob))
