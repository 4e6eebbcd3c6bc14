"""`make test SUITE=backups`: a restore returns what was asked for, from a directory and from S3.

The tests share a cluster, and run in order. The application is on the worker, which cannot reach the storage.
"""

import json
import re
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from skiff.node.config.settings import Layout
from tests.e2e.applications import deploy_movable, shell
from tests.e2e.backups import (
    S3_SECRET,
    backup_id,
    listed_backups,
    repository_flags,
    s3_environment,
    start_s3,
    write_password,
)
from tests.e2e.nodes import get, join, kubectl, skiff, up, volume_of
from tests.support.hosts.host import Host
from tests.support.hosts.network import lan_hosts
from tests.support.waiting import eventually

pytestmark = [pytest.mark.opt_in("SKIFF_TEST_TOOLS"), pytest.mark.incremental, pytest.mark.timeout(2400)]
CLAIM = "w/data-app-0"
CHECKSUM = "cat /data/file /data/random 2>/dev/null | sha256sum"
WAITING_HOOK = "backup.skiff.dev/pre-hook=touch /data/waiting; while [ -e /data/waiting ]; do sleep 1; done"
FAST_CLOCK = """import runpy, time
real = time.time
time.time = lambda: real() + 20 * 3600
runpy.run_module("skiff", run_name="__main__")"""
on_both = pytest.mark.parametrize("schedule", ["nas", "offsite"])


@dataclass
class TwoSchedules:
    a: Host
    worker: Host
    spare: Host
    repositories: dict[str, str]
    #: The checksum of the volume at each backup, by its ID.
    ledger: dict[str, str] = field(default_factory=dict)

    def write(self, text: str) -> str:
        return shell(self.a, f"echo {text} > /data/file; head -c 3000000 /dev/urandom > /data/random; {CHECKSUM}", "w")

    def checksum(self) -> str:
        return shell(self.a, CHECKSUM, "w")

    def record(self, output: str) -> str:
        identifier = backup_id(output)
        self.ledger[identifier] = self.checksum()
        return identifier

    def back_up(self, schedule: str) -> str:
        return self.record(skiff(self.a, "backup", "schedule", "run", f"--name={schedule}"))

    def listed(self, schedule: str) -> list[str]:
        return listed_backups(self.a, f"--schedule={schedule}")

    def restore(self, *flags: str, code: int = 0) -> str:
        return skiff(self.a, "restore", "pvc", CLAIM, "--overwrite-volumes", *flags, code=code)

    def annotate(self, *annotations: str) -> None:
        kubectl(self.a, "annotate", "-nw", "pod/app-0", "--overwrite", "backup.skiff.dev/post-hook-", *annotations)


@pytest.fixture(scope="module")
def lab() -> Iterator[TwoSchedules]:
    with lan_hosts("10.89.61", "a", "w", "s3", "spare") as (a, worker, server, spare):
        keys = s3_environment(server)
        with pytest.MonkeyPatch.context() as patch:  # the nodes get the keys only from the file
            repositories = {"nas": str(a.directory.with_name("repository")), "offsite": start_s3(server, patch)}
        write_password(a)
        a.directory.with_name("s3.env").write_text("".join(f"{name}={value}\n" for name, value in keys.items()))
        spare.environment |= keys
        worker.ip(f"route add blackhole {server.address}")
        up(a)
        join(a, worker)
        deploy_movable(a, worker)
        yield TwoSchedules(a, worker, spare, repositories)


@on_both
def test_a_worker_is_backed_up_without_credentials(lab: TwoSchedules, schedule: str) -> None:
    lab.write(f"january on {schedule}")
    flags = [*repository_flags(lab.a, lab.repositories[schedule]), f"--name={schedule}", "--keep=3"]
    flags += [f"--environment-file={lab.a.directory.with_name('s3.env')}", "--cron=0 3 29 2 *"]
    identifier = lab.record(skiff(lab.a, "backup", "schedule", "set", *flags))
    skiff(lab.a, "backup", "verify", identifier)
    assert not any(re.search(f"{S3_SECRET}|skiff-worker:", f.read_text()) for f in lab.worker.directory.glob("*.json"))
    shown = json.loads(lab.a.skiff("backup", "show", identifier, "-ojson").stdout)
    assert shown == get(lab.a, "backupmanifest", identifier)["spec"]
    [saved] = shown["volumes"]
    assert (saved["claim"], saved["uid"], len(saved["snapshot"])) == (CLAIM, volume_of(lab.a, CLAIM).uid, 64)


def test_the_first_backups_restore_after_21_generations(lab: TwoSchedules) -> None:
    first = dict(lab.ledger)
    for _ in range(21):
        lab.a.skiff("volumes", "use", CLAIM, "--node=w", "--yes")
    lab.write("october")
    newest = lab.back_up("nas")
    for identifier, checksum in first.items():
        assert f"newer: backup {newest}" in lab.restore(f"--backup={identifier}")
        assert lab.checksum() == checksum


@on_both
def test_a_backup_with_a_fast_clock_does_not_stay_the_default(lab: TwoSchedules, schedule: str) -> None:
    command = sys.executable, "-c", FAST_CLOCK, "backup", "create", f"--schedule={schedule}"
    future = lab.record(lab.a.run(*command, timeout=600).stdout)
    assert "dated-in-future" in skiff(lab.a, "backup", "show", future)
    expected = lab.write("after the correction")
    output = skiff(lab.a, "backup", "schedule", "run", f"--name={schedule}")
    assert "the clock has stepped" in output
    lab.record(output)
    lab.write("lost")
    lab.restore()
    assert lab.checksum() == expected
    skiff(lab.a, "backup", "delete", future, "--yes")
    Layout.of(lab.a.directory).clock_history.unlink()


def relay_variables(worker: Host) -> list[str]:
    """Returns what root on the worker can read from the environment of its restic."""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if f"--cache-dir={worker.directory}/".encode() in (process / "cmdline").read_bytes():
                return [line for line in (process / "environ").read_text().split("\0") if line.startswith("RESTIC_")]
    return []


@on_both
def test_backups_survive_root_on_the_worker_and_a_prune(lab: TwoSchedules, schedule: str, tmp_path: Path) -> None:
    lab.write("before the attack")
    lab.back_up(schedule)
    before, name = lab.listed(schedule), volume_of(lab.a, CLAIM).name
    (tmp_path / name).mkdir()
    (tmp_path / name / "file").write_text("marker")
    lab.annotate(WAITING_HOOK)
    with ThreadPoolExecutor(1) as thread:
        backup = thread.submit(lab.back_up, schedule)
        variables = eventually(lambda: relay_variables(lab.worker), "restic runs", seconds=300, pause=0.05)
        restic = "env", f"--chdir={tmp_path}", *variables, "restic", "--no-cache"
        snapshots = json.loads(lab.worker.run(*restic, "snapshots", "--json").stdout)
        runs = get(lab.a, "clusterbackups")["items"]
        [run] = [item["metadata"]["uid"][-12:] for item in runs if item["status"]["phase"] == "Running"]
        for snapshot in snapshots[-2:]:
            tags = [f"--tag={tag}" for tag in (*snapshot["tags"], f"skiff-run={run}")]
            time = f"--time={snapshot['time'][:19].replace('T', ' ')}"
            lab.worker.run(*restic, "backup", "--host=w", time, *tags, name)
        doomed = [snapshot["id"] for snapshot in snapshots]
        assert "403" in lab.worker.run("timeout", "-sINT", "20", *restic, "forget", *doomed, check=False).stderr
        shell(lab.a, "rm /data/waiting; echo released", "w")
        newest = backup.result()
    assert lab.listed(schedule) == [*before[1:], newest], "the oldest was pruned, and no forgery is listed"
    for identifier in lab.listed(schedule):
        lab.restore(f"--backup={identifier}")
        assert lab.checksum() == lab.ledger[identifier]


def test_a_stalled_worker_does_not_hold_up_the_others(lab: TwoSchedules) -> None:
    kubectl(lab.a, "patch", "clusterbackupschedule/nas", "--type=merge", '-p{"spec": {"suspend": true}}')
    skiff(lab.a, "backup", "schedule", "set", "--name=nas", "--every=5m")
    before = lab.listed("nas")
    lab.annotate(WAITING_HOOK)
    with ThreadPoolExecutor(1) as thread:
        backup = thread.submit(lab.back_up, "nas")
        words = "get", "clusterbackups", "-ojsonpath={.items[*].status.lateNodes}"
        eventually(lambda: '"w"' in kubectl(lab.a, *words), "the worker is late", seconds=400, pause=5)
        assert "node w has not finished in time" in skiff(lab.a, "backup", "show")
        shell(lab.a, "rm /data/waiting; echo released", "w")
        assert "missing" not in skiff(lab.a, "backup", "show", backup.result())
    assert lab.listed("nas")[:-2] == before[-2:], "the two count as one"


def test_the_owner_chooses_after_a_pvc_was_created_again(lab: TwoSchedules) -> None:
    tuesday, old = lab.write("tuesday"), volume_of(lab.a, CLAIM).name
    kubectl(lab.a, "cordon", "a")
    kubectl(lab.a, "scale", "-nw", "statefulset/app", "--replicas=0")
    kubectl(lab.a, "delete", "-nw", "pvc/data-app-0")
    eventually(lambda: old not in kubectl(lab.a, "get", "pv"), "the volume is deleted", pause=1)
    kubectl(lab.a, "scale", "-nw", "statefulset/app", "--replicas=1")
    empty = shell(lab.a, f"touch /data/file; {CHECKSUM}", "w")
    kubectl(lab.a, "uncordon", "a")
    assert "the trash entry on node w" in lab.restore(code=1)
    for schedule in ("nas", "offsite"):
        monday = lab.listed(schedule)[-1]
        skiff(lab.a, "backup", "schedule", "set", f"--name={schedule}", "--keep=1", "--yes")
        newest = lab.back_up(schedule)
        assert lab.listed(schedule) == [monday, newest]
        options = re.findall(rf"--use {CLAIM}=(\S+)", lab.restore(f"--schedule={schedule}", code=1))
        assert {monday, newest} < set(options)
    assert lab.checksum() == empty
    lab.restore(f"--use={CLAIM}={monday}")
    assert lab.checksum() == lab.ledger[monday]
    lab.restore(f"--use={CLAIM}={next(option for option in options if old in option)}")
    assert lab.checksum() == tuesday
    lab.back_up("nas")
    lab.write("wednesday")
    skiff(lab.a, "restore", "volumes", "--node=w", "--overwrite-volumes")
    assert lab.checksum() == tuesday, "the choice is not doubtful a second time"


def test_a_failover_takes_the_replica_rather_than_a_newer_torn_backup(lab: TwoSchedules) -> None:
    settings = "storage.skiff.dev/replicate=true", "storage.skiff.dev/replication-interval=24h"
    expected = lab.write("replicated")
    kubectl(lab.a, "annotate", "-nw", "pvc/data-app-0", *settings)
    eventually(lambda: volume_of(lab.a, CLAIM).record.replica, "a replica", seconds=300, pause=2)
    lab.write("torn")
    lab.annotate("backup.skiff.dev/max-pause=0s")
    shell(lab.a, "setsid sh -c 'while sleep 0.1; do date >> /data/log; done' >/dev/null 2>&1 & echo started", "w")
    torn = {schedule: lab.back_up(schedule) for schedule in lab.repositories}
    lab.worker.lose_power()
    for schedule, identifier in torn.items():
        plan = skiff(lab.a, "volumes", "failover", "w", "--dry-run", f"--schedule={schedule}")
        assert re.search(rf"from the replica .* newer: backup {identifier} .* \(hooks\)", plan)
    skiff(lab.a, "volumes", "failover", "w", "--yes")
    assert lab.checksum() == expected


def test_a_new_host_needs_only_the_repository_and_its_password(lab: TwoSchedules) -> None:
    skiff(lab.a, "node", "remove", "w", "--force")
    expected = lab.ledger[lab.back_up("offsite")]
    lab.a.lose_power()
    skiff(lab.spare, "restore", "cluster", *repository_flags(lab.a, lab.repositories["offsite"]))
    up(lab.spare)
    assert shell(lab.spare, CHECKSUM, "w") == expected
    newest = skiff(lab.spare, "backup", "list").splitlines()[-1].split()[0]
    assert "restored copy" in skiff(lab.spare, "backup", "delete", newest, "--yes", code=1)
