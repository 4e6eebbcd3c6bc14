"""`make test SUITE=volumes`: PostgreSQL under pgbench is migrated, drained and failed over on three nodes.

The pods run the programs of the conda environment SKIFF_TEST_TOOLS. The tests share the cluster, and run in order.
SKIFF_TEST_CLASS=sized gives the workers pools, and the application volumes in them.
"""

import re
from collections.abc import Iterator

import pytest

from apimachinery import timestamps
from contracts.storage_operations import OUT_OF_SERVICE_TAINT
from contracts.volume_records import FAILOVER_MAX_AGE, REPLICATE, REPLICATION_INTERVAL, Hold
from kubeclient.kubeconfig import KubeConfig
from tests.e2e.nodes import kubectl, skiff
from tests.e2e.pgbench_cluster import CLAIM, STORAGE_CLASS, PgbenchCluster
from tests.support.hosts.network import lan_hosts
from tests.support.waiting import eventually

pytestmark = [pytest.mark.opt_in("SKIFF_TEST_TOOLS"), pytest.mark.incremental, pytest.mark.timeout(1800)]


@pytest.fixture(scope="module")
def site() -> Iterator[PgbenchCluster]:
    with lan_hosts("10.89.93", "a", "b", "c") as hosts:
        yield PgbenchCluster(hosts)


def test_a_migration_that_cannot_work_stops_nothing(site: PgbenchCluster) -> None:
    pod = site.get("pod/app-0")["metadata"]["uid"]
    reason = "no working pool" if STORAGE_CLASS == "sized" else "untolerated taint"
    assert reason in skiff(site.a, "volumes", "migrate", CLAIM, "--to=a", code=1)
    assert "not a node" in skiff(site.a, "volumes", "migrate", CLAIM, "--to=x", code=1)
    kubectl(site.a, "create", "pdb", "app", "--selector=app=app", "--min-available=1")
    assert "--disable-eviction" in skiff(site.a, "volumes", "migrate", CLAIM, code=1)
    kubectl(site.a, "delete", "pdb", "app")
    assert "still renews its Lease" in skiff(site.a, "volumes", "failover", site.volume().node, "--yes", code=1)
    assert site.get("pod/app-0")["metadata"]["uid"] == pod


def test_only_an_administrators_own_connection_starts_an_agent(site: PgbenchCluster) -> None:
    worker, other = site.workers
    upgrade = "curl", "-sk", "--noproxy", "*", "-m20", "-XPOST", "-HConnection: upgrade", "-HUpgrade: skiff-storage/1"
    pem = site.ledger / "client.pem"
    for kubeconfig, url in (
        (other.kubeconfigs / "kubelet.conf", f"{worker.address}:10250/storage"),
        (site.a.kubeconfig, f"{site.a.address}:6443/api/v1/nodes/{worker.name}/proxy/storage"),
    ):
        config = KubeConfig.load(kubeconfig)
        pem.write_bytes(b"\n".join(filter(None, (config.client_key, config.client_certificate))))
        assert "subresource(s)=[storage]" in other.run(*upgrade, "--cert", pem, f"https://{url}").stdout


def test_a_migration_loses_nothing(site: PgbenchCluster) -> None:
    old, new = site.current_and_other()
    claim = site.get("pvc/data-app-0")["metadata"]["uid"]
    with site.losing_nothing():
        skiff(site.a, "volumes", "migrate", CLAIM, f"--to={new.name}")
    site.check_intact(new)
    assert site.get("pvc/data-app-0")["metadata"]["uid"] == claim
    assert skiff(old, "volumes", "local").count(" migrated ") == 2


def test_a_drain_moves_a_replicated_volume(site: PgbenchCluster) -> None:
    old, new = site.current_and_other()
    with site.losing_nothing():
        kubectl(site.a, "annotate", "pvc/data-app-0", f"{REPLICATE}=true", f"{REPLICATION_INTERVAL}=45s")
        site.wait_for_replica()
        skiff(site.a, "volumes", "status")
        kubectl(site.a, "drain", old.name)
    site.check_intact(new)
    kubectl(site.a, "uncordon", old.name)


def test_one_command_brings_it_back_after_a_power_loss(site: PgbenchCluster) -> None:
    old, new = site.current_and_other()
    skiff(site.a, "backup", "create", str(site.ledger / "before.tar"))
    with site.pgbench():
        site.wait_for_replica(after=float(site.query("select extract(epoch from now())")) + 2)
        commits = site.query("select extract(epoch from mtime::timestamptz) from pgbench_history").split()
        site.query("create table only_on_the_old_node ()")
        old.lose_power()
    assert "pass --yes" in skiff(site.a, "volumes", "failover", old.name, code=1)
    assert f"skiff volumes failover {old.name}" in skiff(site.a, "status", "--timeout=120s", code=1)
    [reported] = re.findall(r"replica on node \w+ of (\S+Z)", skiff(site.a, "volumes", "failover", old.name, "--yes"))
    site.check_intact(new)
    begun_before = sum(float(time) < timestamps.parse(reported) for time in commits)
    kept = int(site.query("select count(*) from pgbench_history"))
    print(f"commits: {len(commits)} made, {begun_before} before the reported time, {kept} kept")
    assert kept >= begun_before - 1
    site.query("create table only_on_the_new_node ()")


def test_a_datastore_from_before_the_failover_starts_no_pod_on_the_old_copy(site: PgbenchCluster) -> None:
    new, old = site.current_and_other()
    skiff(new, "down")
    skiff(site.a, "restore", "cluster", str(site.ledger / "before.tar"), "--yes")
    (counter := site.ledger / "counter").write_text("")
    for host in (site.a, old):
        skiff(host, "up", "--no-kubeconfig")
    eventually(lambda: f"node {new.name} may have newer data" in site.volume().record.message, "a hold", pause=1)
    skiff(new, "up", "--no-kubeconfig")
    eventually(lambda: site.volume().record.hold == Hold.CONFLICT, "a conflict", pause=1)
    assert skiff(site.a, "volumes", "copies", CLAIM).count(" live") == 2
    assert not counter.read_text()
    skiff(site.a, "volumes", "use", CLAIM, f"--node={new.name}", "--yes", code=3)
    skiff(site.a, "volumes", "use", "default/mapped-app-0", f"--node={new.name}", "--yes")
    site.check_intact(new)
    assert site.query("select tablename from pg_tables where tablename like 'only%'") == "only_on_the_new_node"
    assert skiff(old, "volumes", "local").count(" diverged ") == 2


def test_the_taint_promotes_a_replica_only_with_a_maximum_age_and_the_old_node_returns(site: PgbenchCluster) -> None:
    old, new = site.current_and_other()
    site.wait_for_replica()
    old.lose_power()
    kubectl(site.a, "wait", f"node/{old.name}", "--for=condition=Ready=Unknown", "--timeout=300s")
    kubectl(site.a, "taint", "node", old.name, f"{OUT_OF_SERVICE_TAINT}=nodeshutdown:NoExecute")
    eventually(lambda: not site.get("pod/app-0")["spec"].get("nodeName"), "the pod is replaced", seconds=120, pause=2)
    assert site.volume().node == old.name
    kubectl(site.a, "annotate", "pvc", "--all", f"{REPLICATE}=true", f"{FAILOVER_MAX_AGE}=1h", "--overwrite")
    site.check_intact(new)
    skiff(old, "up", "--no-kubeconfig")
    eventually(
        lambda: old.skiff("volumes", "local").stdout.count(" diverged ") == 2, "it keeps its copy", seconds=120, pause=3
    )
    site.check_intact(new)
