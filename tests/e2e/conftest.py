"""One cluster for all tests of this directory. When a test fails, the report has the cluster's state and the end of
every service's log.
"""

from __future__ import annotations

import itertools
import os
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster, Kubectl, describe_cluster, kubectls, need
from tests.e2e.virtual_machine import Machine

_numbers = itertools.count(1)
#: On a module with the marker `incremental`: the name of its test that has failed.
_FAILED_TEST = pytest.StashKey[str]()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if "tests/e2e" in str(item.path):
            if item.path.name not in ("test_container.py", "test_container_cluster.py"):  # they need only an engine
                item.add_marker(pytest.mark.root)
            if item.get_closest_marker("timeout") is None:
                item.add_marker(pytest.mark.timeout(300))


@pytest.fixture(scope="session")
def cluster() -> Iterator[Cluster]:
    need(os.geteuid() == 0, "whole clusters need root")
    for tool in ("containerd", "runc", "nft", "ip", "nsenter"):
        need(shutil.which(tool) is not None, f"{tool} is missing; `make setup` installs it")
    kind = Machine if os.environ.get("SKIFF_TEST_VM") else Cluster
    # By its own PID, the controller of pytest-xdist finds what its workers have left.
    with kind.temporary(f"e2e{os.getppid()}") as created:
        created.up()
        yield created


@pytest.fixture(params=kubectls() or [Path("kubectl")], ids=lambda path: path.name)
def kubectl(cluster: Cluster, request: pytest.FixtureRequest) -> Kubectl:
    """Each test runs with the oldest and the newest kubectl of the machine."""
    need(bool(kubectls()), "there is no kubectl on this machine")
    return Kubectl(cluster, request.param)


@pytest.fixture
def newest(cluster: Cluster) -> Kubectl:
    need(bool(kubectls()), "there is no kubectl on this machine")
    return Kubectl(cluster, kubectls()[-1])


@pytest.fixture
def namespace(newest: Kubectl, request: pytest.FixtureRequest) -> Iterator[str]:
    word = re.sub(r"[^a-z0-9]+", "-", request.node.name.lower()).strip("-")[:30].strip("-")
    name = f"{word}-{next(_numbers)}"
    newest("create", "namespace", name)
    yield name
    newest("delete", "namespace", name, "--wait=false")


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Skips the rest of an `incremental` file after a failure. Unlike with -x, the other files still run."""
    module = item.getparent(pytest.Module)
    if module and _FAILED_TEST in module.stash:
        pytest.skip(f"it builds on {module.stash[_FAILED_TEST]}, which has failed")


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Iterator[None]:
    outcome = yield
    report = outcome.get_result()  # type: ignore[attr-defined]
    module = item.getparent(pytest.Module)
    if report.failed and module and item.get_closest_marker("incremental"):
        module.stash.setdefault(_FAILED_TEST, item.name)
    cluster = getattr(item, "funcargs", {}).get("cluster")
    if report.failed and isinstance(cluster, Cluster):
        report.sections.append(("services", cluster.logs()))
        report.sections.append(("cluster", describe_cluster(cluster)))
