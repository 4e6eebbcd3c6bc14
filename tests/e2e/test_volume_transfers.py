"""`make test SUITE=volume-transfers`: PostgreSQL under pgbench is migrated, drained and failed over on three nodes.

The pods run the programs of the conda environment SKIFF_TEST_TOOLS. The tests share the cluster, and run in order.
SKIFF_TEST_CLASS=sized gives the workers pools, and the application volumes in them.
"""

import json
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from apimachinery import Obj, timestamps
from contracts.storage_operations import OUT_OF_SERVICE_TAINT
from contracts.volume_records import FAILOVER_MAX_AGE, REPLICATE, REPLICATION_INTERVAL, Hold
from cri_shim.images.builtin_images import TOOLBOX_IMAGE
from kubeclient.kubeconfig import KubeConfig
from skiff.storage.cluster import Volume
from tests.e2e.test_backup_consistency import ENVIRONMENT, POSTGRES_CHECK
from tests.e2e.test_disaster_recovery import TOOLS, join, kubectl, shell, skiff
from tests.support.hosts.host import Host
from tests.support.hosts.network import lan_hosts
from tests.support.waiting import eventually

pytestmark = [pytest.mark.opt_in("SKIFF_TEST_TOOLS"), pytest.mark.timeout(1800)]
CLAIM = "default/data-app-0"
STORAGE_CLASS = os.environ.get("SKIFF_TEST_CLASS") or "standard"
POSTGRES = """
[ -d $PGDATA ] || { initdb --no-sync -U postgres; echo 'host all all all trust' >> $PGDATA/pg_hba.conf; }
rm -f $PGDATA/postmaster.pid; postgres -k /tmp -h '*' -c max_wal_size=64MB -c min_wal_size=32MB &
trap 'pg_ctl -m fast stop' TERM; wait
"""
#: Counts in a mapped file, without a system call that would change its timestamps, and reports to the host.
MAPPED_COUNTER = """
import mmap, os, signal, sys, time
file = os.open("/mapped/counter", os.O_RDWR | os.O_CREAT); os.ftruncate(file, 8)
counter = memoryview(mmap.mmap(file, 8)).cast("q")
ledger = open("/ledger/counter", "a", 1)
signal.signal(signal.SIGTERM, lambda *_: sys.exit(print(counter[0], file=ledger)))
print(counter[0], file=ledger)
while True: counter[0] += 1; time.sleep(0.05)
"""


def application(ledger: Path, size: str) -> Obj:
    paths = {"/opt": TOOLS, str(TOOLS): TOOLS, "/host": "/usr", "/ledger": ledger}
    paths |= {path: path for path in ("/lib", "/lib64") if os.path.isdir(path)}
    mounts: list[Obj] = [{"name": f"v{i}", "mountPath": p, "readOnly": p != "/ledger"} for i, p in enumerate(paths)]
    mounts += [{"name": name, "mountPath": f"/{name}"} for name in ("data", "mapped")]
    common = {"image": TOOLBOX_IMAGE, "volumeMounts": mounts}
    postgres = {
        "name": "app",
        "command": ["sh", "-ec", POSTGRES],
        "env": [{"name": name, "value": value} for name, value in ENVIRONMENT.items()],
        "readinessProbe": {"tcpSocket": {"port": 5432}, "periodSeconds": 1},
    }
    pod = {
        "securityContext": {"runAsUser": 65534},
        "containers": [
            common | postgres,
            common | {"name": "mmap", "command": ["/host/bin/python3", "-c", MAPPED_COUNTER]},
        ],
        "volumes": [{"name": f"v{i}", "hostPath": {"path": str(path)}} for i, path in enumerate(paths.values())],
    }
    claim: Obj = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
    claim["storageClassName"] = STORAGE_CLASS
    spec = {
        "selector": {"matchLabels": {"app": "app"}},
        "template": {"metadata": {"labels": {"app": "app"}}, "spec": pod},
        "volumeClaimTemplates": [{"metadata": {"name": name}, "spec": claim} for name in ("data", "mapped")],
    }
    return {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "app"}, "spec": spec}


class Site:
    """The control-plane node a, which takes no pods, and the workers b and c."""

    def __init__(self, hosts: list[Host], size: str = "400Mi", pool: str = "3Gi") -> None:
        self.a, *self.workers = hosts
        self.ledger = self.a.directory.with_name("ledger")
        self.ledger.mkdir()
        self.ledger.chmod(0o777)
        skiff(self.a, "up", "--no-kubeconfig", self.a.cgroup_flag, "--node-taint=control=only:NoSchedule")
        for worker in self.workers:
            join(self.a, worker)
            if STORAGE_CLASS == "sized":
                skiff(worker, "up", f"--pool-size={pool}")
        kubectl(self.a, "create", "-f-", stdin=json.dumps(application(self.ledger, size)))
        kubectl(self.a, "create", "service", "clusterip", "app", "--tcp=5432")
        self.address = self.get("service/app")["spec"]["clusterIP"]
        shell(self.a, "pgbench -qi -s 5 -I dtGvp; echo done")

    def get(self, resource: str) -> Obj:
        return json.loads(kubectl(self.a, "get", resource, "-ojson"))

    def volume(self) -> Volume:
        return next(volume for volume in map(Volume, self.get("pv")["items"]) if str(volume.claim) == CLAIM)

    def current_and_other(self) -> list[Host]:
        node = self.volume().node
        return sorted(self.workers, key=lambda worker: worker.name != node)

    def query(self, sql: str) -> str:
        command = TOOLS / "bin/psql", f"host={self.address} user=postgres connect_timeout=3", "-Atc", sql
        return eventually(lambda: self.a.run(*command, check=False).stdout.strip(), sql, seconds=300, pause=1)

    def check_intact(self, node: Host) -> None:
        self.query("select 1")
        assert self.get("pod/app-0")["spec"]["nodeName"] == node.name
        assert shell(self.a, POSTGRES_CHECK[POSTGRES_CHECK.index("pg_amcheck") :]) == "500000|t"

    def wait_for_replica(self, after: float = 0.0) -> None:
        def is_replicated() -> bool:
            replicas = [Volume(volume).record.replica for volume in self.get("pv")["items"]]
            return all(replica and replica.time > after for replica in replicas)

        eventually(is_replicated, "a replica of each volume", seconds=300, pause=2)

    @contextmanager
    def pgbench(self) -> Iterator[subprocess.Popen[str]]:
        """Runs until the server stops."""
        before = self.query("select count(*) from pgbench_history")
        command = (
            TOOLS / "bin/pgbench",
            "-h",
            self.address,
            "-U",
            "postgres",
            "-n",
            "-R",
            "20",
            "-T",
            "1500",
            "postgres",
        )
        with self.a.popen(*command, stdout=subprocess.PIPE) as process:
            try:
                eventually(lambda: self.query("select count(*) from pgbench_history") != before, "pgbench runs")
                yield process
            finally:
                process.kill()

    @contextmanager
    def losing_nothing(self) -> Iterator[None]:
        """Checks that the pod, which must restart once, keeps each acknowledged commit and each mapped write."""
        before = int(self.query("select count(*) from pgbench_history"))
        (counter := self.ledger / "counter").write_text("")
        with self.pgbench() as process:
            yield
            [acknowledged] = re.findall(r"actually processed: (\d+)", process.communicate(timeout=60)[0])
        kept = int(self.query("select count(*) from pgbench_history")) - before
        eventually(lambda: len(counter.read_text().split()) == 2, "the counter has restarted")
        stopped, started = map(int, counter.read_text().split())
        print(f"commits: {acknowledged} acknowledged, {kept} kept; mapped writes: {stopped} made, {started} kept")
        assert 0 < int(acknowledged) <= kept
        assert 0 < stopped == started


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    with lan_hosts("10.89.93", "a", "b", "c") as hosts:
        yield Site(hosts)


def test_a_migration_that_cannot_work_stops_nothing(site: Site) -> None:
    pod = site.get("pod/app-0")["metadata"]["uid"]
    reason = "no working pool" if STORAGE_CLASS == "sized" else "untolerated taint"
    assert reason in skiff(site.a, "volumes", "migrate", CLAIM, "--to=a", code=1)
    assert "not a node" in skiff(site.a, "volumes", "migrate", CLAIM, "--to=x", code=1)
    kubectl(site.a, "create", "pdb", "app", "--selector=app=app", "--min-available=1")
    assert "--disable-eviction" in skiff(site.a, "volumes", "migrate", CLAIM, code=1)
    kubectl(site.a, "delete", "pdb", "app")
    assert "still renews its Lease" in skiff(site.a, "volumes", "failover", site.volume().node, "--yes", code=1)
    assert site.get("pod/app-0")["metadata"]["uid"] == pod


def test_only_an_administrators_own_connection_starts_an_agent(site: Site) -> None:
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


def test_a_migration_loses_nothing(site: Site) -> None:
    old, new = site.current_and_other()
    claim = site.get("pvc/data-app-0")["metadata"]["uid"]
    with site.losing_nothing():
        skiff(site.a, "volumes", "migrate", CLAIM, f"--to={new.name}")
    site.check_intact(new)
    assert site.get("pvc/data-app-0")["metadata"]["uid"] == claim
    assert skiff(old, "volumes", "local").count(" migrated ") == 2


def test_a_drain_moves_a_replicated_volume(site: Site) -> None:
    old, new = site.current_and_other()
    with site.losing_nothing():
        kubectl(site.a, "annotate", "pvc/data-app-0", f"{REPLICATE}=true", f"{REPLICATION_INTERVAL}=45s")
        site.wait_for_replica()
        skiff(site.a, "volumes", "status")
        kubectl(site.a, "drain", old.name)
    site.check_intact(new)
    kubectl(site.a, "uncordon", old.name)


def test_one_command_brings_it_back_after_a_power_loss(site: Site) -> None:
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


def test_a_datastore_from_before_the_failover_starts_no_pod_on_the_old_copy(site: Site) -> None:
    new, old = site.current_and_other()
    skiff(new, "down")
    skiff(site.a, "restore", str(site.ledger / "before.tar"), "--yes")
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


def test_the_taint_promotes_a_replica_only_with_a_maximum_age_and_the_old_node_returns(site: Site) -> None:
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
