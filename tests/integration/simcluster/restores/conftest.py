"""The fixture of the tests of `skiff restore namespace` and `skiff rollback`."""

from pathlib import Path

import pytest

from skiff.testing import Cluster
from tests.support.simulated_backups import Site


@pytest.fixture
def site(cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Site:
    return Site(cluster, tmp_path, monkeypatch)
