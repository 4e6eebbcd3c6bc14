"""The fixtures of the tests of `skiff restore namespace`, `skiff rollback` and moves."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from skiff.testing import Cluster, ClusterFactory
from tests.support.simulated_backups import Site
from tests.support.simulated_moves import Home


@pytest.fixture
def site(cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Site:
    return Site(cluster, tmp_path, monkeypatch)


@pytest.fixture
def home(cluster_factory: ClusterFactory, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Home]:
    with cluster_factory() as cluster:
        yield Home(Site(cluster, tmp_path, monkeypatch), monkeypatch)
