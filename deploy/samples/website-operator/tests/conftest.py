"""Installs the chart once for each Kubernetes version. Every test gets its own copy of that cluster."""

import subprocess
import sys
from pathlib import Path

import pytest

PROJECT = Path(__file__).parent.parent


@pytest.fixture(scope="session")
def cluster_snapshot(cluster_factory):
    with cluster_factory() as cluster:
        cluster.namespace = "websites"
        cluster.register_image("example.org/website-migrate", [sys.executable, PROJECT / "migrate.py"])
        install = ["helm", "install", "websites", PROJECT / "chart", "--namespace=websites", "--create-namespace"]
        subprocess.run(install, check=True)
        return cluster.snapshot()
