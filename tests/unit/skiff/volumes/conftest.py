"""The fixture for whole transfers."""

from pathlib import Path

import pytest

from tests.unit.skiff.volumes.fake_cluster import FakeCluster


@pytest.fixture
def fake(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeCluster:
    """The nodes a, b and c, with two volumes on a. Pods write only when a test runs them."""
    cluster = FakeCluster(tmp_path, monkeypatch)
    cluster.has_pods = False
    return cluster
