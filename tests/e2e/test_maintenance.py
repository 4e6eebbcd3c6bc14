"""`make test SUITE=maintenance`: three control-plane nodes are rebooted, upgraded and drained, with simulated reboots.

The tests share the cluster, and run in order.
"""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from component_base import source_version
from component_base.file_locks import file_lock
from contracts.maintenance import NAME, ClusterMaintenance, MaintenanceSpec
from contracts.storage_operations import manifest
from contracts.volume_drain import REQUEST_ANNOTATION
from contracts.volume_records import REPLICATE, REPLICATION_INTERVAL
from skiff.maintenance.execution import UNSIGNED
from skiff.node.config.settings import Layout
from skiff.operations.cluster import Volume
from tests.e2e.cluster import kubectls
from tests.e2e.maintenance_site import MaintainedCluster
from tests.e2e.nodes import join, kubectl, skiff, up
from tests.support.hosts.host import Host
from tests.support.hosts.network import lan_hosts
from tests.support.hosts.reboots import SIMULATED_BOOT, serving_reboots
from tests.support.waiting import eventually

pytestmark = [pytest.mark.opt_in("SKIFF_TEST_TOOLS"), pytest.mark.incremental, pytest.mark.timeout(3600)]


@pytest.fixture(scope="module")
def site() -> Iterator[MaintainedCluster]:
    with lan_hosts("10.89.64", "a", "b", "c", "client") as (*nodes, client):
        for node in nodes:
            node.environment |= SIMULATED_BOOT
        up(nodes[0])
        for node in nodes[1:]:
            join(nodes[0], node, "--control-plane")
        created = MaintainedCluster(nodes, client)
        created.deploy()
        yield created


def test_an_administrators_object_reboots_nothing(site: MaintainedCluster) -> None:
    body = manifest(ClusterMaintenance, MaintenanceSpec("Reboot", ("b",)), name=NAME)
    with serving_reboots(site.nodes) as rebooted:
        kubectl(site.first, "create", "-f-", stdin=json.dumps(body))
        eventually(lambda: UNSIGNED in str(site.get(f"clustermaintenance/{NAME}")), "its failure", seconds=90, pause=2)
    assert not rebooted


def test_an_impossible_budget_is_rejected(site: MaintainedCluster) -> None:
    kubectl(site.first, "create", "pdb", "app", "--selector=app=app", "--min-available=1")
    assert "default/app can never be met" in skiff(site.first, "node", "reboot", "--all", "--yes", code=1)
    kubectl(site.first, "delete", "pdb", "app")


def test_all_nodes_reboot(site: MaintainedCluster) -> None:
    kubectl(site.first, "cordon", "c")
    with site.losing_no_commit(restarts=1), serving_reboots(site.nodes) as rebooted:
        assert "downtime: pod default/app-0 stops in place" in skiff(site.first, "node", "reboot", "--all", "--yes")
    assert (rebooted, site.cordoned()) == (["b", "c", "a"], ["c"])
    kubectl(site.first, "uncordon", "c")


def test_all_nodes_upgrade_in_place(site: MaintainedCluster) -> None:
    Path(source_version.__file__).touch()  # as after `git pull`
    before = {node.pids()["kubelet"] for node in site.nodes}
    with site.losing_no_commit(restarts=0):
        skiff(site.first, "upgrade", "--all", "--yes")
    assert before.isdisjoint(node.pids()["kubelet"] for node in site.nodes)
    assert skiff(site.first, "upgrade", "--all").count("already") == len(site.nodes)


def database_node(site: MaintainedCluster) -> Host:
    [volume] = map(Volume, site.get("pv")["items"])
    return next(node for node in site.nodes if node.name == volume.node)


def drain(site: MaintainedCluster, node: Host, *flags: str) -> subprocess.Popen[str]:
    command = str(kubectls()[-1]), f"--kubeconfig={site.first.kubeconfig}", "drain", node.name, "--timeout=600s", *flags
    return site.first.popen(*command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)


def migrations(site: MaintainedCluster) -> list[str]:
    """Returns their phases."""
    transfers = site.get("volumetransfers")["items"]
    return [item.get("status", {}).get("phase") for item in transfers if item["spec"]["type"] == "Migrate"]


def test_a_dry_run_starts_no_move_and_an_uncordon_cancels_one(site: MaintainedCluster) -> None:
    kubectl(site.first, "annotate", "pvc/data-app-0", f"{REPLICATE}=true", f"{REPLICATION_INTERVAL}=1h")
    eventually(lambda: Volume(site.get("pv")["items"][0]).record.replica, "a replica", seconds=200, pause=3)
    old = database_node(site)
    with site.losing_no_commit(restarts=0):
        kubectl(site.first, "cordon", old.name)
        kubectl(site.first, "drain", old.name, "--dry-run=server")
        assert REQUEST_ANNOTATION not in str(site.get("pod/app-0"))
        # The move waits for this lock, so the uncordon cannot come too late.
        with file_lock(Layout.of(old.directory).locks / "transfers"), drain(site, old) as process:
            eventually(lambda: migrations(site) == ["Running"], "a move", pause=1)
            process.kill()
            kubectl(site.first, "uncordon", old.name)
        eventually(lambda: not migrations(site), "its cancellation", pause=1)
    assert database_node(site) is old
    assert "storage.skiff.dev" not in str(site.get("pod/app-0")["metadata"])


def test_a_drain_says_why_it_waits_and_returns_when_the_volume_has_moved(site: MaintainedCluster) -> None:
    old = database_node(site)
    others = [node.name for node in site.nodes if node is not old]
    kubectl(site.first, "cordon", *others)
    with site.losing_no_commit(restarts=1):
        with drain(site, old) as process:
            for line in process.stdout or ():
                print(line, end="", flush=True)
                if others and "cannot go to node" in line and "kubectl delete pod" in line:
                    kubectl(site.first, "uncordon", *others)
                    others = []
        assert (process.returncode, others) == (0, [])
        assert database_node(site) is not old
        skiff(old, "down")
        site.query("select 1")
        skiff(old, "up", "--no-kubeconfig")
        kubectl(site.first, "uncordon", old.name)
    assert migrations(site) == ["Succeeded"]


def test_nothing_begins_without_a_member(site: MaintainedCluster) -> None:
    skiff(site.nodes[2], "down")
    assert "no response from c" in skiff(site.first, "node", "reboot", "b", "--yes", code=1)
