"""Writable layers that need not reach the disk."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from component_base import mounting
from cri_shim.containerd.image_mounts import volatile_mounts
from cri_shim.oci.oci_resources import HostFeatures
from skiff_pb.containerd.containerd_pb2 import Mount

ABLE = HostFeatures(volatile_layers=True)


def test_only_overlays_that_are_written_to_get_the_option() -> None:
    written = Mount(type="overlay", source="overlay", options=["index=off", "workdir=/w", "upperdir=/u", "lowerdir=/l"])
    others = [
        Mount(type="overlay", options=["lowerdir=/a:/b"]),
        Mount(type="bind", source="/s", options=["rw", "rbind"]),
    ]
    first, *rest = volatile_mounts([written, *others], ABLE)
    assert list(first.options) == [*written.options, "volatile"]
    assert rest == others
    assert volatile_mounts([written], HostFeatures()) == [written]


@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0, reason="mounts need root")
def test_a_layer_can_be_mounted_again(tmp_path: Path) -> None:
    for name in ("lower", "upper", "work", "root"):
        (tmp_path / name).mkdir()
    root = str(tmp_path / "root")
    options = [f"{option}dir={tmp_path / option}" for option in ("lower", "upper", "work")]
    for _ in range(2):
        (layer,) = volatile_mounts([Mount(type="overlay", source="overlay", options=options)], ABLE)
        mounting.mount(layer.source, root, layer.type, 0, ",".join(layer.options))
        mounting.unmount(root)
