"""`skiff node reboot --all` and `skiff upgrade --all`, with real reboots and real packages.

The only control-plane node coordinates its own reboot and upgrade. The tests share the cluster, and run in order.
"""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from apimachinery import Obj
from contracts.maintenance import NAME
from contracts.storage_operations import Phase
from tests.e2e.databases import TOOLS
from tests.e2e.maintenance_site import MaintainedCluster
from tests.e2e.nodes import join, skiff
from tests.support.hosts.guest import GuestSpec
from tests.support.hosts.host import SKIFF, Host
from tests.support.hosts.network import lan_hosts
from tests.support.hosts.packages import VERSION, derive_package
from tests.support.waiting import eventually

pytestmark = pytest.mark.timeout(3600)


@pytest.fixture(scope="module")
def site() -> Iterator[MaintainedCluster]:
    guests = dict.fromkeys("ab", GuestSpec(shared=[TOOLS]))
    with lan_hosts("10.89.65", "a", "b", "client", guests=guests) as (a, b, client):
        skiff(a, "up", "--no-kubeconfig")
        join(a, b)
        created = MaintainedCluster([a, b], client)
        created.deploy()
        yield created


@pytest.fixture(scope="module")
def package(site: MaintainedCluster) -> Path:
    edits = {"kubelet/__main__.py": lambda text: f"{text}# another version\n"}
    return derive_package(site.first.directory.parent, 2, edits=edits)


@pytest.fixture(scope="module")
def broken(site: MaintainedCluster) -> Path:
    edits = {"kubelet/__main__.py": lambda _: "raise SystemExit(1)\n"}
    return derive_package(site.first.directory.parent, 3, edits=edits)


def versions(node: Host) -> set[str]:
    """Returns those of the node's components, of its unit, and of the commands on PATH."""
    text = node.sh("cat /run/skiff/status.json /etc/systemd/system/skiff.service; realpath /usr/bin/skiff")
    return set(re.findall(r"/opt/skiff-cluster/([^/]+)/", text))


def test_a_node_that_would_not_start_at_boot_is_rejected(site: MaintainedCluster) -> None:
    a, b = site.nodes
    skiff(a, "install")
    assert re.findall(r"node (\w): it would not start", skiff(a, "node", "reboot", "--all", "--yes", code=1)) == ["b"]
    skiff(b, "install")


def test_all_nodes_reboot(site: MaintainedCluster) -> None:
    def final_status() -> Obj | None:
        status = site.get(f"clustermaintenance/{NAME}")["status"]
        print(status.get("message"), flush=True)
        return status if Phase(status["phase"]).is_final else None

    def boot_ids() -> set[str]:
        return {node.sh("cat /proc/sys/kernel/random/boot_id") for node in site.nodes}

    before = boot_ids()
    with site.losing_no_commit(restarts=1):
        ended = site.first.run(SKIFF, "node", "reboot", "--all", "--yes", check=False, timeout=900)  # with its login
        print(ended.stdout, ended.stderr)
        assert "downtime: the API" in ended.stdout
        assert "continues without this command" in ended.stdout
        status = eventually(final_status, "the result", seconds=900, pause=15, retry_on=(AssertionError,))
        assert status["phase"] == Phase.SUCCEEDED, status["message"]
    assert before.isdisjoint(boot_ids())
    assert not site.cordoned()


def test_a_broken_package_stops_at_the_first_node_which_rolls_back(site: MaintainedCluster, broken: Path) -> None:
    a, b = site.nodes
    with site.losing_no_commit(restarts=0):
        output = skiff(a, "upgrade", "--all", "--yes", str(broken), code=1)
    assert "stopped at node a: its upgrade failed, and it was rolled back" in output
    assert versions(a) == versions(b) == {VERSION.format(1)}
    assert b.sh("dpkg-query --show skiff").split() == ["skiff", VERSION.format(1)]
    a.skiff("alerts", "check", check=False)
    alert = "the upgrade of the nodes has stopped at node a"
    eventually(lambda: alert in a.skiff("alerts", "list", check=False).stdout, "the alert", seconds=200, pause=15)


def test_all_nodes_upgrade(site: MaintainedCluster, package: Path) -> None:
    with site.losing_no_commit(restarts=0):
        skiff(site.first, "upgrade", "--all", "--yes", str(package))
    for node in site.nodes:
        assert versions(node) == {VERSION.format(2)}
        node.sh("test ! -e /var/lib/skiff/maintenance-job")
    assert skiff(site.first, "upgrade", "--all").count("already") == len(site.nodes)


def test_a_damaged_file_or_a_full_disk_changes_no_node(site: MaintainedCluster, broken: Path) -> None:
    a, b = site.nodes
    truncated = broken.with_name("truncated.deb")
    truncated.write_bytes(broken.read_bytes()[: 10 << 20])
    assert "is damaged" in skiff(a, "upgrade", "--all", "--yes", str(truncated), code=1)
    b.sh("mount -t tmpfs -o size=50m full /usr/lib/skiff")  # filling the root filesystem would evict the pods
    assert "node b has 52 MB free" in skiff(a, "upgrade", "--all", "--yes", str(broken), code=1)
    b.sh("umount /usr/lib/skiff")
    assert versions(a) == versions(b) == {VERSION.format(2)}
