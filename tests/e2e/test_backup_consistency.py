"""`make test SUITE=backup-consistency`: backups of busy databases are restored on another host, and checked there.

The pods run the programs of the conda environment SKIFF_TEST_TOOLS, through hostPath volumes.
"""

import itertools
import json
import os
import re
import shutil
import sqlite3
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from cri_shim.images.builtin_images import TOOLBOX_IMAGE
from skiff.backup import worker_passwords
from skiff.node.config import settings
from skiff.node.config.settings import ClusterSettings, Layout
from tests.e2e.test_disaster_recovery import TOOLS, join, kubectl, shell, skiff, start_s3
from tests.support.fake_nas import mergerfs
from tests.support.hosts.host import Host
from tests.support.hosts.network import lan_hosts
from tests.support.restic_repository import create_repository

pytestmark = [pytest.mark.opt_in("SKIFF_TEST_TOOLS"), pytest.mark.timeout(7200)]
COUNT = int(os.environ.get("N") or 16)
ROWS = 200_000
#: 50 MB in WAL mode, with up to 20 transfers between random accounts a second.
SQLITE = f"""
sqlite3 /data/app.db "pragma journal_mode=wal; create table accounts(id integer primary key, balance, filler);
  insert into accounts select value, 100, randomblob(220) from generate_series(0, {ROWS - 1});
  create index by_balance on accounts(balance)"
touch /tmp/ready
move() {{ echo "update accounts set balance = balance $1 where id = $(((RANDOM * 32768 + RANDOM) % {ROWS}));"; }}
while sleep 0.05; do amount=$RANDOM; echo 'begin;'; move +$amount; move -$amount; echo 'commit;'; done |
  sqlite3 -bail -cmd '.timeout 60000' /data/app.db
"""
POSTGRES = """
initdb --no-sync -U postgres; pg_ctl -w -t 600 start -o '-k /tmp -c max_wal_size=64MB -c min_wal_size=32MB'
pgbench -i -s 5 -I dtGvp; touch /tmp/ready
while sleep 2; do psql -qc checkpoint; done &
pgbench -n -R 20 -T 86400
"""
POSTGRES_CHECK = """
rm -f $PGDATA/postmaster.pid; export PGHOST=/dev/shm
pg_ctl -sw -t 600 -l /dev/shm/log start -o '-k /dev/shm -F' || { tail -n 5 /dev/shm/log; exit 1; }
pg_amcheck --install-missing --heapallindexed -s public
psql -Atc "select count(*), (select sum(delta) from pgbench_history) = all(array[sum(abalance),
  (select sum(tbalance) from pgbench_tellers), (select sum(bbalance) from pgbench_branches)]) from pgbench_accounts"
"""
ENVIRONMENT = {"PATH": "/opt/bin:/bin:/usr/bin", "PGHOST": "/tmp", "PGUSER": "postgres", "PGDATA": "/data/pg"}


def deploy(control_plane: Host, node: Host, script: str, tools: Path = TOOLS, user: int = 65534) -> None:
    """Runs a script in the pod app-0, in a namespace of the node's name. One failed probe would end the pod."""
    paths = {
        "/opt": tools,
        str(tools): tools,
        **{path: Path(path) for path in ("/lib", "/lib64") if os.path.isdir(path)},
    }
    mounts = [{"name": f"v{index}", "mountPath": path, "readOnly": True} for index, path in enumerate(paths)]
    volumes = [{"name": f"v{index}", "hostPath": {"path": str(path)}} for index, path in enumerate(paths.values())]
    container = {
        "name": "app",
        "image": TOOLBOX_IMAGE,
        "command": ["sh", "-ec", script],
        "env": [{"name": name, "value": value} for name, value in ENVIRONMENT.items()],
        "livenessProbe": {
            "exec": {"command": ["true"]},
            "periodSeconds": 2,
            "timeoutSeconds": 60,
            "failureThreshold": 1,
        },
        "volumeMounts": [*mounts, {"name": "data", "mountPath": "/data"}],
    }
    pod = {
        "nodeSelector": {"kubernetes.io/hostname": node.name},
        "restartPolicy": "Never",
        "securityContext": {"runAsUser": user},
        "containers": [container],
        "volumes": [*volumes, {"name": "data", "persistentVolumeClaim": {"claimName": "app-0"}}],
    }
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    kubectl(control_plane, "create", "namespace", node.name)
    for kind, spec in (("PersistentVolumeClaim", claim), ("Pod", pod)):
        body = {"apiVersion": "v1", "kind": kind, "metadata": {"name": "app-0"}, "spec": spec}
        kubectl(control_plane, "create", "-n", node.name, "-f-", stdin=json.dumps(body))


def sqlite_damage(volume: Path) -> str:
    with closing(sqlite3.connect(volume / "app.db")) as database:
        try:
            [(verdict,)] = database.execute("pragma integrity_check(1)")
            [totals] = database.execute("select sum(balance), max(balance) > 100 from accounts not indexed")
        except sqlite3.DatabaseError as error:
            return str(error)
    return "" if (verdict, totals) == ("ok", (100 * ROWS, 1)) else f"{verdict} {totals}"


def run_on_postgres_volume(volume: Path, commands: str) -> subprocess.CompletedProcess[str]:
    """Runs shell commands as the owner of a restored database. Their processes end with them."""
    # Nothing may hide TOOLS, which can be below /tmp: PostgreSQL reads its time zones there.
    mount = f"mount --bind {TOOLS} /opt; mount --bind {volume} /mnt; mount -t tmpfs shm /dev/shm"
    script = f'{mount}; ip link set lo up; exec setpriv --reuid=65534 --regid=65534 --clear-groups sh -ec "$0"'
    command = "unshare", "--mount", "--net", "--ipc", "--pid", "--fork", "sh", "-ec", script, commands
    return subprocess.run(command, env=ENVIRONMENT | {"PGDATA": "/mnt/pg"}, cwd="/", capture_output=True, text=True)


def postgres_damage(volume: Path) -> str:
    result = run_on_postgres_volume(volume, POSTGRES_CHECK)
    return "" if result.stdout == "500000|t\n" else f"exit code {result.returncode}: {result.stdout} {result.stderr}"


@contextmanager
def cpu_contention() -> Iterator[None]:
    """Keeps all but one core busy, beside three nodes and their databases."""
    cores = len(os.sched_getaffinity(0))
    load = [subprocess.Popen(["timeout", "10m", "sha256sum", "/dev/zero"]) for _ in range(cores - 1)]
    try:
        yield
    finally:
        for process in load:
            process.terminate()
            process.wait()


def restore_volume(spare: Host, node: Host, location: str, output: str) -> tuple[re.Match[str], Path]:
    """Restores a node's volume from the backup that printed `output`. Returns the line with its mark, and its path."""
    written = re.search(r"backup (\w+) is in", output)
    assert written, output
    layout = Layout.of(spare.directory)
    shutil.rmtree(layout.state, ignore_errors=True)
    settings.save(layout.settings, ClusterSettings(node_name="spare", node_ip=spare.address, pods=False))
    flags = f"--repository={location}", f"--snapshot={written[1]}", "--volumes-only", f"--node={node.name}"
    restore = spare.skiff("restore", *flags, check=False)
    mark = re.search(r"restoring PVC \S+ \((\w+).*\)", restore.stdout + restore.stderr)
    assert mark, restore
    assert restore.returncode == (0 if mark[1] == "consistent" else 3), restore
    [volume] = layout.default_volumes.glob("pvc-*")
    return mark, volume


class Site:
    """The control-plane nodes a (SQLite) and b (PostgreSQL), the worker c (SQLite), an S3 server and a spare host."""

    def __init__(self, hosts: list[Host]) -> None:
        self.a, self.b, self.worker, server, self.spare = hosts
        self.directory, self.s3 = str(self.a.directory.parent / "repository"), start_s3(server)
        create_repository(Path(self.directory), "main")
        create_repository(Path(self.directory, "worker-c"), worker_passwords.derive("main", "c"))
        skiff(self.a, "up", "--no-kubeconfig", self.a.cgroup_flag)
        join(self.a, self.b, "--control-plane")
        join(self.a, self.worker)
        for node in hosts[:3]:
            deploy(self.a, node, POSTGRES if node is self.b else SQLITE)
        for host in (self.a, self.b, self.spare):
            host.environment["RESTIC_PASSWORD"] = "main"
        for node in hosts[:3]:
            shell(self.a, "ls /tmp/ready", node.name)

    def annotate(self, node: Host, annotation: str) -> None:
        kubectl(self.a, "annotate", "-n", node.name, "pod/app-0", "--overwrite", f"backup.skiff.dev/{annotation}")

    def round_trip(self, node: Host, location: str, after_restore: str = "") -> tuple[str, str]:
        """Backs up, and restores a node's volume on the spare host. Returns its mark, and how it is corrupt."""
        with cpu_contention():
            coordinator = self.a if node is self.worker else node
            backup = coordinator.skiff("backup", "create", f"--repository={location}", check=False, timeout=900)
        mark, volume = restore_volume(self.spare, node, location, backup.stdout + backup.stderr)
        self.spare.sh(f"PGDATA=/data/pg; {after_restore}".replace("/data", str(volume)))
        damage = (postgres_damage if node is self.b else sqlite_damage)(volume)
        print(mark[0], damage or "intact", *re.findall("may be corrupt: .*", backup.stderr), flush=True)
        return mark[1], damage


def test_a_busy_database_on_mergerfs_is_restored_intact(tmp_path: Path) -> None:
    with mergerfs(tmp_path / "disks", tmp_path / "pool"), lan_hosts("10.89.94", "a", "spare") as (node, spare):
        location = node.directory.parent / "repository"
        create_repository(location, "main")
        node.environment["RESTIC_PASSWORD"] = spare.environment["RESTIC_PASSWORD"] = "main"
        skiff(node, "up", "--no-kubeconfig", node.cgroup_flag, f"--volumes-dir={tmp_path}/pool/volumes")
        deploy(node, node, SQLITE, user=0)  # mergerfs lets no other user through the private volumes directory
        shell(node, "ls /tmp/ready", node.name)
        for _ in range(4):
            backup = node.skiff("backup", "create", f"--repository={location}", timeout=900)
            mark, volume = restore_volume(spare, node, str(location), backup.stdout + backup.stderr)
            assert (mark[1], sqlite_damage(volume)) == ("consistent", ""), backup
        assert kubectl(node, "get", "pods", "-A", "-ojsonpath={..phase}") == b"Running"


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    with pytest.MonkeyPatch.context() as patch, lan_hosts("10.89.94", "a", "b", "c", "s3", "spare") as hosts:
        patch.setenv("AWS_ACCESS_KEY_ID", "test-key")
        patch.setenv("AWS_SECRET_ACCESS_KEY", "test-secret")
        patch.setenv("NO_PROXY", hosts[3].address)
        yield Site(hosts)


def test_no_backup_that_is_marked_consistent_is_corrupt(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    paths, marks = (os.environ["PATH"], f"{TOOLS}/bin:{os.environ['PATH']}"), []
    cases = itertools.product((site.b, site.worker, site.b, site.a), (site.directory, site.s3), paths)
    for node, location, path in itertools.islice(itertools.cycle(cases), COUNT):
        monkeypatch.setenv("PATH", path)
        print(*node.sh("restic version").split()[:2], "S3" if location == site.s3 else "directory", end=": ")
        mark, damage = site.round_trip(node, location)
        assert not (mark == "consistent" and damage)
        marks.append(mark)
        # The backup of a database that has stopped proves nothing.
        phases = kubectl(site.a, "get", "pods", "-A", "-ojsonpath={..phase}")
        assert phases == b"Running Running Running", kubectl(site.a, "get", "events", "-A").decode()
    assert marks.count("consistent") >= 0.95 * COUNT
    assert b"Unhealthy" not in kubectl(site.a, "get", "events", "-A")
    skiff(site.b, "backup", "verify", f"--repository={site.s3}")


def test_without_the_pause_a_backup_is_corrupt(site: Site) -> None:
    for node in (site.b, site.worker):
        site.annotate(node, "max-pause=0s")
    for node in (site.b, site.worker) * 20:
        mark, damage = site.round_trip(node, site.s3)
        assert mark == "inconsistent"
        if damage:
            return
    pytest.fail("the checks found no corruption, so they prove nothing")


def test_the_hooks_of_the_manual(site: Site) -> None:
    manual = (Path(__file__).parents[2] / "docs/backup-consistency.md").read_text()
    recipes = re.findall(r"# pre-hook\n(.*)\n# after a restore\n(.*)", manual)
    for node, (hook, after_restore) in zip((site.b, site.a), recipes, strict=True):
        site.annotate(node, "max-pause=0s")
        site.annotate(node, f"pre-hook={hook}")
        assert site.round_trip(node, site.directory, after_restore) == ("hooks", "")
