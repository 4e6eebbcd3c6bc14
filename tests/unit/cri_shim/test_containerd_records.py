"""Which containers on containerd the shim knows after its start, and what it removes."""

from collections.abc import Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from component_base import mounting
from cri_shim import records
from cri_shim.containerd.containerd_records import ContainerdRecords
from cri_shim.containerd.image_mounts import mount_images
from cri_shim.records import ContainerRecord
from skiff_pb.containerd import containerd_pb2 as pb
from skiff_pb.cri import runtime_pb2 as cri

LABELS = {records.KIND_LABEL: "any"}


class Containerd:
    """Remembers which containers and snapshots there are. Nothing runs."""

    def __init__(self) -> None:
        self.there: dict[str, pb.Container] = {}
        self.snapshots: dict[str, Mapping[str, str]] = {}

    def add(self, identity: str) -> None:
        self.there[identity] = pb.Container(id=identity)
        self.snapshots[identity] = LABELS

    async def containers(self, *_: str) -> list[pb.Container]:
        return list(self.there.values())

    async def snapshot_keys(self, wanted: str) -> list[str]:
        return [key for key, labels in self.snapshots.items() if wanted in {f'labels."{name}"' for name in labels}]

    async def view_snapshot(self, key: str, _: str, labels: Mapping[str, str]) -> list[pb.Mount]:
        self.snapshots[key] = labels
        return [pb.Mount(type="bind", source="/layer")]

    async def task(self, _: str) -> None: ...

    async def delete_container(self, identity: str) -> None:
        self.there.pop(identity, None)

    async def remove_snapshot(self, key: str) -> None:
        self.snapshots.pop(key, None)


async def test_incomplete_containers_are_removed_after_kill(tmp_path: Path) -> None:
    containerd: Any = Containerd()
    record_store = ContainerdRecords(containerd, str(tmp_path))
    assert await record_store.load() == []
    record = ContainerRecord(id="whole", sandbox_id="s", config=b"")
    containerd.add("whole")
    await record_store.save(record)
    containerd.add("half")
    containerd.snapshots |= {"without a container": LABELS, "of an image": {}}
    assert await ContainerdRecords(containerd, str(tmp_path)).load() == [record]
    assert (set(containerd.there), set(containerd.snapshots)) == ({"whole"}, {"whole", "of an image"})


async def test_incomplete_container_image_volumes_are_removed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    containerd: Any = Containerd()
    record_store = ContainerdRecords(containerd, str(tmp_path))
    await record_store.load()
    await record_store.save(ContainerRecord(id="whole", sandbox_id="s", config=b""))
    monkeypatch.setattr(mounting, "mount", lambda *_: None)

    async def find(_: str) -> SimpleNamespace:
        return SimpleNamespace(chain_id="c")

    core, catalog = SimpleNamespace(settings=SimpleNamespace(state=str(tmp_path))), SimpleNamespace(find=find)
    mounts = [cri.Mount(container_path="/v", image=cri.ImageSpec(image="i"))]
    for identity in ("whole", "half"):
        await mount_images(cast(Any, core), containerd, cast(Any, catalog), identity, mounts)
    await ContainerdRecords(containerd, str(tmp_path)).load()
    assert set(containerd.snapshots) == {"whole-image-0"}
