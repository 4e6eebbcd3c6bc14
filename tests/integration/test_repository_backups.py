"""`skiff backup` and `skiff restore` with the real restic, on a worker whose API and kubelet are stubs.

`make test SUITE=backup-consistency` repeats this with the newest restic.
"""

import fcntl
import mmap
import os
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from component_base import mount_table
from component_base.durability import write_private
from component_base.safe_paths import open_beneath, remove_tree
from contracts.volume_records import Repair, VolumeRecord
from kubelet.volumes.local_path_store import ClaimRecord, LocalPathVolumeStore
from kubelet.volumes.volume_copies import VolumeCopies
from skiff.__main__ import root
from skiff.backup import catalog, file_move_journal, hooks, inventory, schedules, suspension
from skiff.backup.capture import scan
from skiff.backup.capture.pause import Writers
from skiff.backup.node_backup import BackupRun
from skiff.backup.repository_check import CheckState, check_and_repair
from skiff.backup.restic import RepositoryAccess, Restic
from skiff.node.config import node_state, settings
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.sandbox import volume_access
from tests.support.file_trees import describe
from tests.support.restic_repository import create_repository, flip_bit
from tests.unit.skiff.backup.test_capture import pod

PASSWORD = f"skiff-worker:w:{'0' * 64}"


class Worker:
    """Has the PVCs a/data and b/data, and a schedule that keeps two backups."""

    def __init__(self, directory: Path) -> None:
        self.layout = Layout.of(directory / "state")
        self.config = ClusterSettings(node_name="w", node_ip="127.0.0.1", role="worker", pods=False)
        settings.save(self.layout.settings, self.config)
        node_state.update(self.layout, cluster_id="ours")
        self.store = LocalPathVolumeStore(self.layout.default_volumes)
        self.a, self.b = self.store.directory / "pvc-a", self.store.directory / "pvc-b"
        for volume in (self.a, self.b):
            write_private(volume / "d/small", os.urandom(1000))
            self.store.record_claim(volume.name, ClaimRecord(volume.name[-1], "data"))
        self.repository = directory / "repository/worker-w"
        create_repository(self.repository, PASSWORD)
        self.restic = Restic(RepositoryAccess(str(self.repository), PASSWORD), None, print)
        schedules.save(self.layout, schedules.RepositorySchedule(access=self.restic.access, every_seconds=300, keep=2))
        self.pods: list[Any] = []
        self.mapped = frozenset[int]()

    def skiff(self, *words: str, code: int = 0, by_schedule: bool = False) -> str:
        flags = [f"--state-dir={self.layout.state}"]
        if not by_schedule:
            flags.append(f"--repository={self.repository.parent}")
        done = CliRunner().invoke(root, [*words, *flags], env={"RESTIC_PASSWORD": PASSWORD}, catch_exceptions=False)
        assert done.exit_code == code, done.output
        return done.output

    def back_up(self, code: int = 0) -> str:
        time.sleep(0.02)  # for the next tick of the filesystem's clock
        return self.skiff("backup", "create", code=code, by_schedule=True)

    def lose_and_restore(self, *flags: str, code: int = 0) -> str:
        for volume in (self.a, self.b):
            remove_tree(volume)
        return self.skiff("restore", *flags, code=code)

    def backups(self) -> list[catalog.NodeBackup]:
        return catalog.parse(self.restic.snapshots())

    def status(self) -> str:
        findings = schedules.check_backup_schedules(self.config, self.layout, time.time())
        return "\n".join(finding.detail for finding in findings if not finding.ok)

    def largest(self, pattern: str) -> Path:
        return max(self.repository.glob(pattern), key=lambda path: path.stat().st_size)


@pytest.fixture
def worker(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Worker:
    if not shutil.which("restic"):
        pytest.skip("needs restic")
    worker = Worker(tmp_path_factory.mktemp("w"))
    if "SKIFF_TEST_BACKUP" not in os.environ:  # confining each command would triple the time
        monkeypatch.setattr(volume_access, "_cannot_have_tenants", lambda: True)
    monkeypatch.setattr(scan, "SETTLE_NS", 0)
    monkeypatch.setattr(file_move_journal, "sync_filesystem", lambda _: None)
    monkeypatch.setattr(inventory, "call_api", lambda *_: [])
    monkeypatch.setattr(suspension, "is_suspended", lambda *_: bool(node_state.load(worker.layout).incarnation))
    monkeypatch.setattr(BackupRun, "_list_pods", lambda _: worker.pods)
    monkeypatch.setattr(Writers, "mapped_inodes", lambda _: worker.mapped)
    monkeypatch.setattr(Writers, "paused", lambda *_: nullcontext(worker.mapped))
    return worker


def while_read(
    monkeypatch: pytest.MonkeyPatch, before: Callable[[], object], after: Callable[[], object], error: str = ""
) -> None:
    """Calls two functions around restic's reading of volume a, which then reports `error`."""
    backup = Restic.backup

    def wrapper(restic: Restic, directory: Path, names: list[str], *rest: Any) -> tuple[str, str]:
        if names != ["pvc-a"]:
            return backup(restic, directory, names, *rest)
        before()
        snapshot, _ = backup(restic, directory, names, *rest)
        after()
        return snapshot, error

    monkeypatch.setattr(Restic, "backup", wrapper)


def test_a_volume_that_changes_is_restored_as_at_the_pause(worker: Worker, monkeypatch: pytest.MonkeyPatch) -> None:
    worker.pods = [pod("data", namespace="a")]
    (worker.a / "unchanged\udcff").write_text("stays")
    with (worker.a / "sparse").open("w") as file:
        file.truncate(8 << 20)
    while_read(
        monkeypatch, lambda: (worker.a / "d").rename(worker.a / "e"), lambda: (worker.a / "e").rename(worker.a / "d")
    )
    assert "paused the pods of PVC a/data" in worker.back_up()
    assert set(worker.restic.ctimes(worker.backups()[0].volume("pvc-a").changes)) == {
        "/paths",
        "/files",
        "/files/d",
        "/files/d/small",
    }
    expected = describe(worker.a)
    worker.lose_and_restore()
    assert describe(worker.a) == expected
    assert (worker.a / "sparse").stat().st_blocks < 100


@pytest.mark.parametrize(
    ("limit", "can_stop", "between", "mark"),
    [("1m", True, ["pause", "resume"], "consistent"), ("1ns", True, [], "hooks"), ("1m", False, [], "hooks")],
)
def test_a_pod_with_hooks_is_paused_between_them_if_that_fits(
    worker: Worker, monkeypatch: pytest.MonkeyPatch, limit: str, can_stop: bool, between: list[str], mark: str
) -> None:
    calls: list[str] = []

    def run_hooks(hook: str, *_: object) -> list[str]:
        fcntl.flock(locked, fcntl.LOCK_EX if hook == hooks.PRE else fcntl.LOCK_UN)
        calls.append(hook)
        return []

    @contextmanager
    def paused(*_: object) -> Iterator[frozenset[int]]:
        if not can_stop:  # as when it waits for a frozen filesystem
            raise scan.CaptureError("a process did not stop")
        calls.append("pause")
        yield frozenset()
        calls.append("resume")

    remove_tree(worker.b)
    monkeypatch.setattr(hooks, "run_backup_hooks", run_hooks)
    monkeypatch.setattr(Writers, "paused", paused)
    worker.pods = [pod("data", namespace="a", pre_hook="lock", post_hook="unlock", max_pause=limit)]
    while_read(monkeypatch, list, (worker.a / "d/small").touch)
    with (worker.a / "d/small").open() as locked:
        worker.back_up()
    assert calls == [hooks.PRE, *between, hooks.POST]
    assert worker.backups()[0].volume("pvc-a").consistency == mark


def test_a_held_volume_runs_no_hook_and_is_held_again_after_a_restore(
    worker: Worker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hooks, "run_backup_hooks", run_hooks := Mock(return_value=[]))
    worker.pods = [pod("data", namespace=namespace, pre_hook="dump") for namespace in "ab"]
    copies, record = VolumeCopies(worker.store, "pvc-a"), VolumeRecord().held_for(Repair("1"))
    copies.mark_held(record, True)
    worker.back_up()
    assert [ran for call in run_hooks.call_args_list for ran in call.args[1]] == [worker.pods[1]] * 2
    copies.mark_held(record, False)
    assert "skiff volumes release a/data" in worker.lose_and_restore(code=3)
    assert (copies.is_held(), VolumeCopies(worker.store, "pvc-b").is_held()) == (True, False)


def test_writes_through_a_mapping_are_not_lost(worker: Worker, monkeypatch: pytest.MonkeyPatch) -> None:
    file = (worker.a / "d/small").rename(worker.a / "d/[ä] *\udcff")
    worker.mapped = frozenset({file.stat().st_ino})
    with file.open("r+b") as opened, mmap.mmap(opened.fileno(), 0) as memory:
        memory[0] = 1
        while_read(monkeypatch, list, lambda: memory.closed or memory.write(b"\2"))
        worker.back_up()
        memory[0] = 3
    worker.mapped = frozenset()
    worker.back_up()
    for backup, expected in zip(worker.backups(), (2, 3), strict=True):
        worker.lose_and_restore(f"--snapshot={backup.id}", "--skip-volume=b/data")
        assert file.read_bytes()[0] == expected
    assert not worker.b.exists()


def test_inconsistent_backups_are_marked_and_expire_no_consistent_one(
    worker: Worker, monkeypatch: pytest.MonkeyPatch
) -> None:
    remove_tree(worker.b)
    schedules.save(worker.layout, schedules.RepositorySchedule(access=worker.restic.access, every_seconds=300, keep=1))
    worker.back_up()
    expected, journal = describe(worker.a), worker.a / "journal"
    while_read(monkeypatch, lambda: journal.unlink(missing_ok=True), journal.touch, error="journal: vanished")
    for limit, code in (("1ns", 3), ("0", 0)):
        worker.pods = [pod("data", namespace="a", max_pause=limit)]
        assert "could not be read" not in worker.back_up(code)
        assert "a/data is not crash-consistent" in worker.status()
    first, _ = worker.backups()
    assert "a/data(inconsistent)" in worker.skiff("backup", "list")
    assert first.id[:8] in worker.skiff("restore", "--overwrite-volumes", code=1)
    assert "marked inconsistent" in worker.lose_and_restore(code=3)
    worker.lose_and_restore(f"--snapshot={first.id}")
    assert describe(worker.a) == expected


@pytest.mark.parametrize("is_live", [True, False], ids=["live", "deleted"])
def test_a_flipped_bit_costs_one_file_until_the_next_backup(worker: Worker, is_live: bool) -> None:
    (worker.a / "d/large_(1)").touch()
    (large := worker.a / "d/large [1]").write_bytes(content := os.urandom(100_000))
    worker.back_up()
    [first], expected = worker.backups(), (describe(worker.a), describe(worker.b))
    flip_bit(worker.largest("data/*/*"))
    assert "d/large [1]" in worker.skiff("backup", "verify", code=3)
    assert "d/large" in worker.status()
    assert "present data stay" in worker.skiff("restore", "--overwrite-volumes", code=3)
    assert large.read_bytes() == content
    if not is_live:
        large.unlink()

    assert "has been repaired" in worker.back_up(code=3)
    worker.skiff("backup", "verify")
    assert (first.id[:8] in worker.status()) != is_live
    output = worker.lose_and_restore(f"--snapshot={first.id}", code=0 if is_live else 3)
    if not is_live:
        assert "missing or damaged: d/large [1] (" in output
        del expected[0][Path("d/large [1]")]
    assert (describe(worker.a), describe(worker.b)) == expected
    for _ in range(2 - is_live):
        worker.back_up()
    assert not worker.status()


@pytest.mark.parametrize(("pattern", "code"), [("index/*", 0), ("snapshots/*", 1)])
def test_damaged_metadata_are_repaired(worker: Worker, pattern: str, code: int) -> None:
    worker.back_up()
    flip_bit(worker.largest(pattern))
    worker.skiff("restore", "--overwrite-volumes", code=code)
    if not code:  # the restore has rebuilt the index
        flip_bit(worker.largest(pattern))
    assert "has been repaired" in worker.back_up(code=3)
    first, _ = worker.backups()
    worker.skiff("backup", "verify", first.id)


def test_a_tenants_tree_and_hook_affect_no_other_tenant(worker: Worker, monkeypatch: pytest.MonkeyPatch) -> None:
    calls = []

    def run_hooks(hook: str, pods: list[Any], *_: object) -> list[str]:
        calls.append(" ".join([hook, *(pod["metadata"]["namespace"] for pod in pods)]))
        return ["the hook failed"] if calls[-1] == "pre-hook a" else []

    monkeypatch.setattr(hooks, "run_backup_hooks", run_hooks)
    worker.pods = [pod("data", namespace=namespace, pre_hook="true") for namespace in "ab"]
    os.close(open_beneath(worker.a, ["x" * 50] * 80, mkdir_mode=0o755))
    assert "a/data has directories that are nested too deeply" in worker.back_up(code=3)
    assert calls == ["pre-hook a", "post-hook a", "pre-hook b", "post-hook b"]
    expected = describe(worker.b)
    assert "PVC a/data is restored, but" in worker.lose_and_restore(code=3)
    assert describe(worker.b) == expected
    worker.lose_and_restore("--namespace=b")


def test_a_backup_of_an_earlier_version_restores_but_newer_data_in_the_trash_come_first(worker: Worker) -> None:
    snapshot, _ = worker.restic.backup(worker.store.directory, ["pvc-a", "pvc-b"], "w", ["skiff-volumes"])
    tags = ["skiff-node", "cluster=ours", "time=1", "interval=0", f"volumes={snapshot}", "pvc-a=a/data", "pvc-b=b/data"]
    (worker.layout.state / "images").mkdir()
    worker.restic.backup(worker.layout.state, ["images"], "w", tags)
    expected = describe(worker.b)
    (worker.a / "newer").touch()
    for flags in ([], ["--keep-volumes"], ["--overwrite-volumes"]):
        worker.store.delete("pvc-a", time.time())
        assert "trash" in worker.lose_and_restore(*flags, code=3)  # its consistency is unknown
        assert (worker.a / "newer").exists() == (flags != ["--overwrite-volumes"])
        assert describe(worker.b) == expected


def test_a_restored_copy_writes_nothing_and_a_vanished_disk_is_reported(
    worker: Worker, monkeypatch: pytest.MonkeyPatch
) -> None:
    mounts = [str(worker.repository.parent)]
    monkeypatch.setattr(mount_table, "storage_mount_points", lambda _: mounts)
    worker.back_up()
    expected = describe(worker.repository)
    node_state.update(worker.layout, incarnation="copy")
    assert "restore --resume" in worker.back_up(code=1)
    for flags in (["create"], ["schedule", "set", "--every=1h"]):
        assert "restore --resume" in worker.skiff("backup", *flags, code=1)
    worker.skiff("backup", "verify")
    assert describe(worker.repository) == expected

    node_state.update(worker.layout, incarnation="")
    shutil.rmtree(worker.repository)
    worker.back_up(code=1)
    assert "in the last attempt" in worker.status()
    mounts.clear()
    assert "is not mounted" in worker.skiff("backup", "create", code=1)
    assert not worker.repository.exists()


def test_a_file_name_is_not_taken_for_restics_summary(worker: Worker, monkeypatch: pytest.MonkeyPatch) -> None:
    status = b'{"message_type":"status","current_files":["x\\"snapshot_id"]}\n'
    summary = b'{"message_type":"summary","snapshot_id":"1","total_bytes_processed":0,"data_added":0}\n'
    monkeypatch.setattr(Restic, "_run", Mock(return_value=Mock(stdout=status + summary, returncode=0)))
    assert worker.restic.backup(worker.a, [], "w", []) == ("1", "")


def test_a_pod_that_starts_during_the_upload_keeps_its_limit(worker: Worker, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Writers, "paused", Mock(side_effect=AssertionError))
    while_read(monkeypatch, lambda: worker.pods.append(pod("data", namespace="a", max_pause="0s")), worker.a.touch)
    assert "pause of 0s" in worker.back_up(code=3)


@pytest.mark.parametrize("name", ["notes: 2025", pytest.param("notes\n2025", marks=pytest.mark.long)])
def test_a_damaged_volume_and_its_pods_others_overwrite_nothing(
    worker: Worker, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    worker.store.record_claim("pvc-b", ClaimRecord("a", "wal"))
    worker.pods = [pod("data", "wal", namespace="a")]
    (worker.a / name).write_bytes(os.urandom(9 << 20))
    while_read(monkeypatch, list, (worker.a / "notes").touch)
    worker.back_up()
    (worker.b / "newer").touch()
    expected = describe(worker.store.directory)
    flip_bit(worker.largest("data/*/*"))
    worker.skiff("restore", "--overwrite-volumes", code=3)
    assert describe(worker.store.directory) == expected


@pytest.mark.long
def test_a_backup_whose_description_is_lost_keeps_its_volumes(worker: Worker) -> None:
    worker.skiff("backup", "create")
    [first] = worker.backups()
    flip_bit(worker.repository / "snapshots" / first.id)
    shutil.rmtree(worker.layout.backup_cache)
    worker.back_up(code=3)
    assert worker.restic.is_complete([first.volume("pvc-a").snapshot])
    assert "damaged/snapshots" in worker.status()


@pytest.mark.long
def test_a_backup_without_its_volume_snapshot_displaces_none(worker: Worker) -> None:
    worker.back_up()
    worker.back_up()
    first, second = worker.backups()
    worker.restic.forget([second.volume("pvc-a").snapshot])
    assert second.id[:8] in worker.back_up(code=3)
    assert first in worker.backups()


@pytest.mark.long
def test_a_backup_is_complete_after_another_nodes_repair(worker: Worker, tmp_path: Path) -> None:
    (worker.a / "large").write_bytes(os.urandom(100_000))
    worker.back_up()
    flip_bit(worker.largest("data/*/*"))
    check_and_repair(Restic(worker.restic.access, tmp_path, print), CheckState(parts=1), time.time(), print)
    worker.back_up()
    assert not worker.status()


@pytest.mark.long
@pytest.mark.parametrize("kind", ["index", "trees", "data"])
@pytest.mark.parametrize(
    "fault", [Path.unlink, flip_bit, lambda file: os.truncate(file, 60)], ids=["gone", "bit", "cut"]
)
def test_every_kind_of_damage_is_repaired(worker: Worker, kind: str, fault: Callable[[Path], None]) -> None:
    remove_tree(worker.b)
    (worker.a / "large").write_bytes(os.urandom(100_000))
    worker.back_up()
    [first], expected = worker.backups(), describe(worker.a)
    packs = sorted(worker.repository.glob("data/*/*"), key=lambda path: path.stat().st_size)
    fault({"index": worker.largest("index/*"), "trees": packs[-2], "data": packs[-1]}[kind])
    if kind != "data":  # then nothing has to be uploaded again
        (worker.a / "large").unlink()
    assert "has been repaired" in worker.back_up(code=3)
    worker.lose_and_restore(f"--snapshot={first.id}")
    assert describe(worker.a) == expected


@pytest.mark.long
@pytest.mark.parametrize(("pattern", "code"), [("index/*", 0), ("data/*/*", 3)])
def test_a_restore_continues_without_a_file(worker: Worker, pattern: str, code: int) -> None:
    worker.back_up()
    (worker.a / "large").write_bytes(os.urandom(100_000))
    worker.back_up()
    worker.largest(pattern).unlink()
    worker.lose_and_restore(code=code)
    assert (worker.a / "d/small").stat().st_size == 1000
