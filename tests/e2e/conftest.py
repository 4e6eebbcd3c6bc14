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
#: Tests that take minutes or need the docker engine run only if their suite in tests/suites.toml sets these.
ASKED_FOR = {
    "SKIFF_TEST_LAB": "test_lab.py",
    "SKIFF_TEST_ALERTS": "test_alerts.py",
    "SKIFF_TEST_AUTOSCALING": "test_autoscaling.py",
    "SKIFF_TEST_BACKUP": "test_disaster_recovery.py",
    "SKIFF_TEST_TRANSFERS": "test_volume_transfers.py",
    "SKIFF_TEST_MAINTENANCE": "test_maintenance.py",
    "SKIFF_TEST_SIZED": "test_sized_volumes.py",
    "SKIFF_TEST_WORKER_LIMITS": "test_worker_limits.py",
    "SKIFF_TEST_HELD_VOLUMES": "test_held_volumes.py",
    "SKIFF_TEST_ROLLBACK_FAILOVER": "test_rollback_failover.py",
    "SKIFF_TEST_LOST_VOLUMES": "test_lost_volumes.py",
    "SKIFF_TEST_CLUSTER_BACKUPS": "test_cluster_backups.py",
    "SKIFF_TEST_BACKUP_PASSWORD": "test_backup_password.py",
    "SKIFF_TEST_BACKUP_MANIFESTS": "test_backup_manifests.py",
    "SKIFF_TEST_BACKUP_READERS": "test_backup_readers.py",
    "SKIFF_TEST_RESTORES": "test_restores.py",
    "SKIFF_TEST_BACKUP_COUNT": "test_backup_consistency.py",
    "SKIFF_TEST_CREDENTIALS": "test_credentials.py",
    "SKIFF_TEST_UNRELIABLE_STORAGE": "test_unreliable_storage.py",
    "SKIFF_TEST_GUESTS": "guests",
    "SKIFF_TEST_HARDENED": "test_profile.py",
    "SKIFF_TEST_PROBLEMS": "test_problems.py",
    "SKIFF_TEST_HEALTH": "test_health.py",
    "SKIFF_TEST_HISTORY": "test_history.py",
    "SKIFF_TEST_PLANNED_STOP": "test_planned_stop.py",
    "SKIFF_TEST_IDLE_DISKS": "test_idle_disks.py",
    "SKIFF_TEST_IMPORT": "test_import.py",
    "SKIFF_TEST_CLOUD_INIT": "test_cloud_init.py",
    "SKIFF_TEST_CSI": "test_csi_drivers.py",
    "SKIFF_TEST_CEPHFS": "test_cephfs.py",
    "SKIFF_TEST_UPGRADE": "test_upgrade.py",
    "SKIFF_TEST_DOCKER": "test_docker.py",
    "SKIFF_TEST_CONTAINER": "test_container.py",
    "SKIFF_TEST_ENGINE": "test_container_cluster.py",
    "SKIFF_TEST_DASHBOARD": "test_dashboard.py",
    "SKIFF_TEST_DASHBOARD_RESTORES": "test_dashboard_restores.py",
    "SKIFF_TEST_REGISTRIES": "test_registry_settings.py",
    "SKIFF_TEST_ROOTLESS": "rootless",
    "SKIFF_TEST_RUNBOOKS": "runbooks",
    "SKIFF_TEST_SOAK": "test_soak.py",
    "SKIFF_TEST_TRAEFIK": "test_traefik.py",
    "SKIFF_TEST_ACME_DNS": "test_dns_challenges.py",
    "SKIFF_TEST_VM": "test_vm.py",
    "SKIFF_TEST_WHEEL": "test_wheel.py",
    "SKIFF_TEST_WHY": "test_why.py",
    "SKIFF_TEST_WHY_TRIAL": "test_why_trial.py",
    "SKIFF_TEST_YEAR": "year",
}
collect_ignore = [file for variable, file in ASKED_FOR.items() if not os.environ.get(variable)]


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    if not os.environ.get("SKIFF_TEST_PAGES"):  # `make test SUITE=tutorial`
        items[:] = [item for item in items if item.get_closest_marker("pages") is None]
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


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Iterator[None]:
    outcome = yield
    report = outcome.get_result()  # type: ignore[attr-defined]
    cluster = getattr(item, "funcargs", {}).get("cluster")
    if report.failed and isinstance(cluster, Cluster):
        report.sections.append(("services", cluster.logs()))
        report.sections.append(("cluster", describe_cluster(cluster)))
