"""`make test SUITE=sized-volumes`: PostgreSQL in a `sized` volume, on a host whose disks lose unsynced data.

The pods run the programs of the conda environment SKIFF_TEST_TOOLS. The tests share the cluster, and run in order.
"""

import json
import os
import re
import shlex
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from contracts.sized_volumes import DRIVER, PoolReport
from tests.e2e.cluster import eventually
from tests.e2e.databases import ENVIRONMENT, POSTGRES_CHECK, TOOL_PATHS
from tests.e2e.nodes import SystemLan, join, kubectl, skiff, system_lan, up
from tests.e2e.volume_client import VolumeClient
from tests.support.hosts.host import Host

pytestmark = [pytest.mark.opt_in("SKIFF_TEST_TOOLS"), pytest.mark.incremental, pytest.mark.timeout(3600)]
STATE, DISK = Path("/var/lib/skiff"), "/var/lib/disk"
POOL = f"{DISK}/pool.img"
REPOSITORY = "--repository=/var/log/repository", "--password-file=/var/log/password"
PATHS = TOOL_PATHS | {"/ledger": Path("/var/log/ledger")}
#: psql prints each ID only after its commit, to a file that a power loss does not affect.
DATABASE = r"""
[ -f /data/ready ] || { rm -rf $PGDATA; initdb -U postgres; }
rm -f $PGDATA/postmaster.pid; pg_ctl -w -t 600 start -o '-k /tmp -c max_wal_size=64MB -c min_wal_size=32MB'
[ -f /data/ready ] || { pgbench -i -s 5 -I dtGvp; psql -c 'create table acks (id uuid)'; touch /data/ready; }
sync -f /data
while sleep 1; do psql -qc checkpoint; done &
echo 'insert into acks values (gen_random_uuid()) returning id \watch 0.02' | psql -Atq >> /ledger/acks &
pgbench -n -R 30 -T 86400
"""
#: Checks a copy of the database, and leaves its acknowledged commits in the ledger.
CHECK = (
    f"rm -f /tmp/done; {{ {POSTGRES_CHECK} }} > /tmp/result; psql -Atc 'select id from acks' > /ledger/$HOSTNAME;"
    "touch /tmp/done; sleep 86400"
)


class PooledDatabase(VolumeClient):
    """PostgreSQL in the PVC `db` of node a. It writes the commits that it acknowledges to a ledger on the host."""

    def __init__(self, lan: SystemLan) -> None:
        self.lan = lan
        super().__init__(self.add_host("a"))
        assert self.host.system
        self.ledger = self.host.system.logs / "ledger"
        self.ledger.mkdir()
        self.ledger.chmod(0o777)
        (self.host.system.logs / "password").write_text("correct horse\n")

    def add_host(self, name: str) -> Host:
        return self.lan.add_host(name, disks={"state": str(STATE), "pool": DISK})

    def acknowledged(self) -> set[str]:
        return set(re.findall(r"[-0-9a-f]{36}", (self.ledger / "acks").read_text()))

    def wait_for_commits(self) -> None:
        before = len(self.acknowledged())
        eventually(lambda: len(self.acknowledged()) > before + 20, "commits", seconds=300)

    def check_database(self) -> None:
        """The running database is intact, and has every commit that it has ever acknowledged."""
        self.wait_for_commits()
        expected = self.acknowledged()
        assert expected <= set(self.sh("db", "psql -Atc 'select id from acks'").split())
        assert self.sh("db", POSTGRES_CHECK[POSTGRES_CHECK.index("pg_amcheck") :]) == "500000|t"
        print(f"all {len(expected)} acknowledged commits are there")

    @contextmanager
    def undisturbed(self) -> Iterator[None]:
        """The database keeps running meanwhile: any failed write would make it panic and restart."""
        started = self.sh("db", "psql -Atc 'select pg_postmaster_start_time()'")
        yield
        self.check_database()
        assert self.sh("db", "psql -Atc 'select pg_postmaster_start_time()'") == started

    def check_copy(self, claim: str, expected: set[str]) -> None:
        """PostgreSQL recovers from a PVC, which has the `expected` commits. Then the PVC is deleted."""
        self.pod(claim, CHECK, PATHS, ENVIRONMENT)
        done = "cat /tmp/result; test -f /tmp/done"
        assert eventually(lambda: self.sh(claim, done), f"the check of {claim}", seconds=180) == "500000|t"
        assert expected <= set((self.ledger / claim).read_text().split())
        self.remove(claim)

    def driver(self) -> str:
        """Waits for the CSI driver, and returns its ID in the host's PID namespace."""

        def find() -> list[str]:
            processes = json.loads(self.host.path("/run/skiff/status.json").read_text())["processes"]
            pids = [str(p["pid"]) for p in processes if (p["name"], p["state"]) == ("csi_driver", "ready")]
            return [pid for pid in pids if self.host.path(f"/proc/{pid}").exists()]

        return str(eventually(find, "the CSI driver", seconds=180)[0])

    def available(self) -> int:
        pool = eventually(lambda: PoolReport.parse(self.get("node/a")["metadata"]["annotations"]), "the pool's report")
        return int(pool.available)

    @contextmanager
    def exhausted_pool(self) -> Iterator[None]:
        """A volume reserves all that is left of the pool meanwhile, and is filled."""
        free = re.findall(r"can reserve (\d+)([MG])i", self.host.skiff("volumes", "local").stdout)[0]
        size = int(free[0]) * (1024 if free[1] == "G" else 1) - 64
        eventually(lambda: self.available() >> 20 >= size, "a current report")
        self.claim("rest", f"{size}Mi")
        self.pod("rest")
        self.sh("rest", "echo reserved > /data/file")
        yield
        self.remove("rest")


@pytest.fixture(scope="module")
def site() -> Iterator[PooledDatabase]:
    with system_lan("10.89.86") as lan:
        site = PooledDatabase(lan)
        host = site.host
        up(host, "--pool-size=4Gi", f"--pool-file={POOL}")
        (site.ledger / "acks").touch()
        (site.ledger / "acks").chmod(0o666)
        site.claim("db", "400Mi")
        site.pod("db", DATABASE, PATHS, ENVIRONMENT)
        site.wait_for_commits()
        yield site


def test_a_full_volume_affects_no_other_pod_and_is_reported(site: PooledDatabase) -> None:
    with site.undisturbed():
        site.claim("greedy", "100Mi")
        site.pod("greedy")
        assert "No space left on device" in site.sh("greedy", "dd if=/dev/zero of=/data/fill bs=1M 2>&1 || true")
        assert site.get("pvc/greedy")["status"]["capacity"] == {"storage": "256Mi"}
        assert 230 <= int(site.sh("greedy", "du -m /data/fill | cut -f1")) <= 256
        assert "PVC default/greedy is 100% full" in site.host.skiff("status", "--timeout=120s", check=False).stdout
        metrics = site.kubectl("get", "--raw", "/api/v1/nodes/a/proxy/metrics")
        [capacity] = re.findall(r'kubelet_volume_stats_capacity_bytes{[^}]*"greedy"} (\S+)', metrics)
        assert float(capacity) == 256 << 20


def test_a_deleted_volume_returns_from_the_trash(site: PooledDatabase) -> None:
    checksum = site.sh("greedy", "sha256sum /data/fill")
    site.remove("greedy")
    skiff(site.host, "volumes", "undelete", "default/greedy")
    site.pod("greedy")
    assert site.sh("greedy", "sha256sum /data/fill") == checksum
    site.remove("greedy")


def test_expansion_under_load(site: PooledDatabase) -> None:
    with site.undisturbed():
        site.resize("db", "1Ti")
        site.wait_for_event("db", "larger --pool-size")
        assert site.get("pv", site.get("pvc/db")["spec"]["volumeName"])["spec"]["capacity"] == {"storage": "400Mi"}
        site.resize("db", "500Mi")
        site.wait("pvc/db", ".status.capacity.storage", "500Mi")
        assert site.sh("db", "df -m /data | awk 'END {print $2}'") == "500"


def test_postgresql_recovers_from_twenty_snapshots(site: PooledDatabase) -> None:
    with site.undisturbed():
        for number in range(1, 21):
            name, expected = f"copy-{number}", site.acknowledged()
            site.snapshot(name, "db")
            site.claim(name, "500Mi", f"VolumeSnapshot/{name}")
            site.check_copy(name, expected)
            site.kubectl("delete", "volumesnapshot", name)
            print(f"{number} of 20 snapshots have recovered")
        expected = site.acknowledged()
        site.claim("clone", "600Mi", "PersistentVolumeClaim/db")
        site.check_copy("clone", expected)
    eventually(lambda: not site.get("volumesnapshotcontents")["items"], "the snapshots are deleted")
    assert " snapshot " not in skiff(site.host, "volumes", "local")


def test_a_full_pool_refuses_snapshots_and_volumes_and_backups_pause_instead(site: PooledDatabase) -> None:
    with site.undisturbed(), site.exhausted_pool():
        site.snapshot("refused", "db", wait=False)
        site.wait_for_event("refused", "to keep room for all later writes")
        site.claim("late")
        site.pod("late")
        site.wait_for_event("late", "did not have enough free storage")
        expected = site.acknowledged()
        output = skiff(site.host, "backup", "create", *REPOSITORY)
        assert "PVC default/db is backed up without a snapshot" in output
        assert "paused the pods of PVC default/db" in output
    site.wait("volumesnapshot/refused", ".status.readyToUse", "true")
    site.kubectl("delete", "volumesnapshot", "refused")
    site.sh("late", "true")
    site.remove("late")
    skiff(site.host, "restore", "pvc", "default/db", *REPOSITORY, "--as=default/paused")
    site.check_copy("paused", expected)


def test_backups_use_snapshots_and_restore(site: PooledDatabase) -> None:
    for name in ("restored-1", "restored-2"):  # the second is incremental
        with site.undisturbed():
            expected = site.acknowledged()
            assert "took a snapshot of PVC default/db" in skiff(site.host, "backup", "create", *REPOSITORY)
        skiff(site.host, "restore", "pvc", "default/db", *REPOSITORY, f"--as=default/{name}")
        volume = site.get("pv", site.get("pvc", name)["spec"]["volumeName"])
        assert volume["spec"]["csi"] == {"driver": DRIVER, "volumeHandle": volume["metadata"]["name"], "fsType": "xfs"}
        site.check_copy(name, expected)
    skiff(site.host, "backup", "verify", *REPOSITORY)


def test_a_standard_volume_is_copied_once_its_pod_has_stopped(site: PooledDatabase) -> None:
    site.claim("plain", storage_class="standard")
    site.pod("plain")
    describe = "cd /data; sha256sum file; stat -c '%n %u %a %h %Y' file link"
    site.sh("plain", "cd /data; head -c 50000000 /dev/urandom > file; chmod 604 file; ln file link")
    before = site.sh("plain", describe)
    site.snapshot("impossible", "plain", wait=False)
    site.wait_for_event("impossible", "copy it to the StorageClass `sized`")
    site.claim("converted", source="PersistentVolumeClaim/plain")
    site.pod("converted")
    site.wait_for_event("converted", "stop the pods of that PVC")
    site.kubectl("delete", "pod/plain", "volumesnapshot/impossible")
    assert site.sh("converted", describe) == before
    site.remove("plain", "converted")


def test_a_full_host_disk_and_fstrim_lose_nothing(site: PooledDatabase) -> None:
    host = site.host
    with site.undisturbed():
        mounts = host.sh("findmnt -rn -t xfs -o TARGET").split()
        host.sh(f"for point in {shlex.join(mounts)}; do fstrim $point || true; done")
        assert int(host.sh(f"stat -c %b {POOL}")) * 512 >= 4 << 30
        fill = (
            f"for size in 1G 64M 1M 4K; do while fallocate -l $size $(mktemp -p {DISK} fill.XXXXXX); do :; done; done"
        )
        host.sh(fill, check=False)
        assert host.sh(f"stat -f -c %a {DISK}").strip() == "0"
        site.snapshot("on-a-full-disk", "db")
        site.sh("db", "head -c 100000000 /dev/urandom > /data/new; sync -f /data; rm /data/new")
    host.sh(f"rm {DISK}/fill.*")
    site.kubectl("delete", "volumesnapshot", "on-a-full-disk")


@pytest.mark.parametrize("has_snapshot", [False, True])
def test_a_power_loss_loses_no_commit(site: PooledDatabase, has_snapshot: bool) -> None:
    expected = site.acknowledged()
    if has_snapshot:
        site.snapshot("before-power-loss", "db")
    site.wait_for_commits()
    site.sh("db", "echo 'never synced' > /data/unsynced")
    site.host.lose_power()
    site.lan.add(site.host)
    skiff(site.host, "up", "--no-kubeconfig")
    site.check_database()
    assert not site.sh("db", "cat /data/unsynced 2> /dev/null || true"), "the power loss was too gentle"
    if has_snapshot:
        site.claim("survivor", "500Mi", "VolumeSnapshot/before-power-loss")
        site.check_copy("survivor", expected)
        site.kubectl("delete", "volumesnapshot", "before-power-loss")


def test_an_upgrade_and_a_larger_pool_disturb_nothing(site: PooledDatabase) -> None:
    with site.undisturbed():
        driver = site.driver()
        skiff(site.host, "upgrade")
        assert site.driver() != driver
        before = site.available()
        skiff(site.host, "up", "--no-kubeconfig", "--pool-size=5Gi")
        eventually(lambda: site.available() > before + (900 << 20), "the pool has grown")


#: Kills the driver as soon as it has a work directory in the pool, and so is in the middle of an operation.
KILLER = """
import json, os, signal, sys, time
work, deadline = "/var/lib/skiff/kubelet/node-folders/.skiff-pool/work", time.monotonic() + 300
while not os.listdir(work) and time.monotonic() < deadline:
    time.sleep(0.001)
time.sleep(float(sys.argv[2]))
os.kill(int(sys.argv[1]), signal.SIGKILL)
print("midway" if os.listdir(work) else "afterwards")
"""


@pytest.mark.parametrize("delay", [0.0, 0.01, 0.03])
def test_the_driver_is_killed_in_each_operation(site: PooledDatabase, delay: float) -> None:
    @contextmanager
    def killed(operation: str) -> Iterator[None]:
        pid = site.driver()
        with site.host.popen("python3", "-c", KILLER, pid, str(delay), stdout=subprocess.PIPE) as killer:
            time.sleep(1)
            yield
            print(f"{operation}: killed {killer.communicate()[0].strip()}")
            assert killer.returncode == 0

    with site.undisturbed():
        expected = site.acknowledged()
        with killed("snapshot"):
            site.snapshot("interrupted", "db")
        with killed("restore"):
            site.claim("restored", "600Mi", "VolumeSnapshot/interrupted")
            site.wait("pvc/restored", ".status.phase", "Bound")
        with killed("expansion"):
            size = f"{510 + int(delay * 1000)}Mi"
            site.resize("db", size)
            site.wait("pvc/db", ".status.capacity.storage", size)
        with killed("clone"):
            site.claim("cloned", "600Mi", "PersistentVolumeClaim/db")
            site.wait("pvc/cloned", ".status.phase", "Bound")
        with killed("creation"):
            site.claim("empty")
            site.pod("empty")
            assert site.sh("empty", "ls -A /data") == ""
        site.host.run("kill", "-9", site.driver())  # before an unmount and a deletion
        site.kubectl("delete", "volumesnapshot", "interrupted")
        site.remove("empty")
        for name in ("restored", "cloned"):
            site.check_copy(name, expected)
    eventually(lambda: not site.get("volumesnapshotcontents")["items"], "the snapshot is deleted", seconds=180)
    skiff(site.host, "volumes", "purge", "--yes")
    [_, only, *rest] = skiff(site.host, "volumes", "local").splitlines()
    assert (only.split()[0], len(rest)) == ("default/db", 2)


@pytest.mark.skipif(not os.environ.get("SKIFF_TEST_SNAPSHOT_CONTROLLER"), reason="needs SNAPSHOT_CONTROLLER")
def test_upstreams_snapshot_controller_can_run_too(site: PooledDatabase) -> None:
    command = os.environ["SKIFF_TEST_SNAPSHOT_CONTROLLER"], f"--kubeconfig={site.host.kubeconfig}", "--v=2"
    launcher = "sh", "-c", 'echo $$; exec timeout 900 "$@" 2> /var/log/snapshot-controller.log', "sh"
    with site.host.popen(*launcher, *command, stdout=subprocess.PIPE) as upstream:
        assert upstream.stdout
        pid = upstream.stdout.readline().strip()
        for number in range(3):
            name, expected = f"shared-{number}", site.acknowledged()
            site.snapshot(name, "db")
            eventually(lambda n=name: "bound-protection" in str(site.get("volumesnapshot", n)), "upstream has seen it")
            time.sleep(3)
            [content] = site.get("volumesnapshotcontents")["items"]
            snapshot = site.get("volumesnapshot", name)
            site.claim(name, "600Mi", f"VolumeSnapshot/{name}")
            site.check_copy(name, expected)
            assert (site.get("volumesnapshot", name), site.get("volumesnapshotcontents")["items"]) == (
                snapshot,
                [content],
            )
            site.kubectl("delete", "volumesnapshot", name, "--timeout=120s")
            eventually(lambda: not site.get("volumesnapshotcontents")["items"], "its content is deleted")
        assert upstream.poll() is None
        site.host.run("kill", pid)
    assert site.get("pvc/db")["metadata"]["finalizers"] == ["kubernetes.io/pvc-protection"]
    assert " snapshot " not in skiff(site.host, "volumes", "local")


def test_volumes_go_only_to_nodes_whose_pools_have_room(site: PooledDatabase) -> None:
    worker = site.add_host("b")
    join(site.host, worker)
    # The database mounts a host directory, so the refusal is a table of results.
    assert "--pool-size" in skiff(site.host, "volumes", "migrate", "default/db", "--to=b", code=3)
    assert site.get("pod/db")["spec"]["nodeName"] == "a"
    skiff(worker, "up", "--pool-size=1Gi")
    eventually(lambda: len(site.get("csistoragecapacities", "-A")["items"]) == 2, "both pools are published")
    site.claim("large", "1Gi")
    site.pod("large")
    site.sh("large", "echo from a > /data/file")
    assert site.get("pod/large")["spec"]["nodeName"] == "a"
    assert "its pool has only" in skiff(site.host, "volumes", "migrate", "default/large", "--to=b", code=1)
    site.remove("large")
    skiff(worker, "delete", "--yes")
    site.kubectl("delete", "node/b")


def test_a_restored_datastore_tells_which_snapshots_are_gone(site: PooledDatabase) -> None:
    site.snapshot("deleted-later", "db")
    skiff(site.host, "backup", "create", "/var/log/before.tar")
    site.kubectl("delete", "volumesnapshot", "deleted-later")
    site.snapshot("taken-later", "db")
    eventually(lambda: len(site.get("volumesnapshotcontents")["items"]) == 1, "the first is deleted")
    skiff(site.host, "restore", "cluster", "/var/log/before.tar", "--yes")
    skiff(site.host, "up", "--no-kubeconfig")
    site.check_database()
    site.wait("volumesnapshot/deleted-later", ".status.readyToUse", "false")
    site.kubectl("delete", "volumesnapshot", "deleted-later")
    [orphan] = re.findall(r"\S+/snapshots/\S+", skiff(site.host, "volumes", "local"))
    skiff(site.host, "volumes", "purge", f"--snapshot={orphan}", "--yes")


def test_volumes_move_with_their_directory_and_can_be_read_without_skiff(site: PooledDatabase) -> None:
    skiff(site.host, "volumes", "set-directory", f"{DISK}/volumes", "--yes")
    site.check_database()
    skiff(site.host, "down")
    manual = (Path(__file__).parents[2] / "docs/sized-volumes.md").read_text().partition("without skiff\n")[2]
    script = manual.split("```")[1].replace("sudo ", "").replace("/var/lib/skiff/pool.img", POOL)
    volume = site.host.sh(f"readlink {DISK}/volumes/pvc-*").strip().rpartition("/")[2]
    assert "pg" in site.host.sh("mount -t tmpfs tmpfs /mnt\n" + script.replace("pvc-UID.RANDOM.img", volume)).split()
    skiff(site.host, "up", "--no-kubeconfig")
    site.check_database()


def test_a_new_host_gets_the_pool_and_its_volumes_and_delete_leaves_no_loop_device(site: PooledDatabase) -> None:
    old, expected = site.host, site.acknowledged()
    capacity = site.get("pvc/db")["status"]["capacity"]["storage"]
    skiff(old, "backup", "create", *REPOSITORY)
    mounts = map(str.split, old.sh("findmnt -rn -t xfs -o SOURCE,TARGET").splitlines())
    devices = {device for device, target in mounts if target.startswith((f"{STATE}/", DISK))}
    assert "not skiff's:" not in skiff(old, "delete", "--yes", "--grace-period=0")
    assert len(devices) == 2
    assert not old.sh(f"ls -A {DISK} | grep pool || true")
    attached = subprocess.check_output(["losetup", "--json"], text=True) or '{"loopdevices": []}'
    assert not [d for d in json.loads(attached)["loopdevices"] if d["name"] in devices and ".img" in d["back-file"]]
    new = site.host = site.add_host("c")
    assert old.system
    assert new.system
    kept = [old.system.logs / name for name in ("repository", "password", "ledger")]
    subprocess.run(["cp", "-a", *kept, new.system.logs], check=True)
    site.ledger = new.system.logs / "ledger"
    (site.ledger / "acks").write_text("\n".join([*expected, ""]))
    skiff(new, "restore", "cluster", *REPOSITORY, "--yes")
    up(new)
    site.check_database()
    assert site.sh("db", "df -m /data | awk 'END {print $2}'") + "Mi" == capacity
    kubectl(new, "delete", "pod/db")
