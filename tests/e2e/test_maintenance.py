"""`make test SUITE=maintenance`: three control-plane nodes are rebooted, upgraded and drained, with simulated reboots.

The tests share the cluster, and run in order.
"""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from component_base import source_version
from contracts.maintenance import NAME, ClusterMaintenance, MaintenanceSpec
from contracts.storage_operations import manifest
from skiff.maintenance.coordinator import UNSIGNED
from tests.e2e.maintenance_site import Site
from tests.e2e.test_disaster_recovery import join, kubectl, skiff
from tests.support.hosts.network import lan_hosts
from tests.support.hosts.reboots import SIMULATED_BOOT, serving_reboots
from tests.support.waiting import eventually

pytestmark = pytest.mark.timeout(3600)


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    with lan_hosts("10.89.64", "a", "b", "c", "client") as (*nodes, client):
        for node in nodes:
            node.environment |= SIMULATED_BOOT
        skiff(nodes[0], "up", "--no-kubeconfig", nodes[0].cgroup_flag)
        for node in nodes[1:]:
            join(nodes[0], node, "--control-plane")
        created = Site(nodes, client)
        created.deploy()
        yield created


def test_an_administrators_object_reboots_nothing(site: Site) -> None:
    body = manifest(ClusterMaintenance, MaintenanceSpec("Reboot", ("b",)), name=NAME)
    with serving_reboots(site.nodes) as rebooted:
        kubectl(site.first, "create", "-f-", stdin=json.dumps(body))
        eventually(lambda: UNSIGNED in str(site.get(f"clustermaintenance/{NAME}")), "its failure", seconds=90, pause=2)
    assert not rebooted


def test_an_impossible_budget_is_rejected(site: Site) -> None:
    kubectl(site.first, "create", "pdb", "app", "--selector=app=app", "--min-available=1")
    assert "default/app can never be met" in skiff(site.first, "node", "reboot", "--all", "--yes", code=1)
    kubectl(site.first, "delete", "pdb", "app")


def test_all_nodes_reboot(site: Site) -> None:
    kubectl(site.first, "cordon", "c")
    with site.losing_no_commit(restarts=1), serving_reboots(site.nodes) as rebooted:
        assert "downtime: pod default/app-0 stops in place" in skiff(site.first, "node", "reboot", "--all", "--yes")
    assert (rebooted, site.cordoned()) == (["b", "c", "a"], ["c"])
    kubectl(site.first, "uncordon", "c")


def test_all_nodes_upgrade_in_place(site: Site) -> None:
    Path(source_version.__file__).touch()  # as after `git pull`
    before = {node.pids()["kubelet"] for node in site.nodes}
    with site.losing_no_commit(restarts=0):
        skiff(site.first, "upgrade", "--all", "--yes")
    assert before.isdisjoint(node.pids()["kubelet"] for node in site.nodes)
    assert skiff(site.first, "upgrade", "--all").count("already") == len(site.nodes)


def test_nothing_begins_without_a_member(site: Site) -> None:
    skiff(site.nodes[2], "down")
    assert "no response from c" in skiff(site.first, "node", "reboot", "b", "--yes", code=1)
