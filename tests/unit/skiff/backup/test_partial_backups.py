"""Backups that have only a part of a volume or of the cluster, and what reads them."""

from pathlib import Path

import pytest

from skiff.backup import catalog
from skiff.backup.catalog import NodeBackup, VolumeBackup
from tests.unit.skiff.backup.fakes import FakeNode


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeNode:
    return FakeNode(tmp_path, monkeypatch)


def test_tags_have_exclusions_and_host_directories_but_not_for_earlier_versions() -> None:
    stored = {
        "pvc-1": VolumeBackup(snapshot="2", excluded=("a:b, ü", "c/d")),
        f"host-{'0' * 32}": VolumeBackup(snapshot="3", allocated_bytes=1 << 40),
    }
    volumes = dict(zip(stored, ("shop/data", "a:/srv/a,b"), strict=True))
    tags = NodeBackup(node="a", cluster_id="ours", time=0, volumes=volumes, stored=stored).tags()
    assert not any(tag.startswith("pvc-") or "," in tag for tag in tags)
    [parsed] = catalog.parse([{"id": "1", "tags": tags}])
    assert {name: parsed.volume(name) for name in parsed.volumes} == stored
    for path in ("../pvc-2", "/marker", ""):
        [forged] = catalog.parse([{"id": "1", "tags": [*tags, f"pvc-1.excluded={path}"]}])
        assert not forged.volume("pvc-1").snapshot
