"""What the control plane removes from a repository, and what it spares: with the node a and the workers v and w."""

import itertools
import math
from collections.abc import Sequence
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from contracts.backup_manifests import UNCHECKED, Manifest, ManifestNode
from contracts.storage_operations import ScheduleSpec
from skiff.errors import CommandError
from skiff.repository import backup_deletion, repository_check, worker_prune
from skiff.repository.catalog import RUN_TAG, NodeBackup, VolumeBackup
from skiff.repository.readers import Reader
from skiff.repository.records import Record
from skiff.repository.repository import Backups, Repository
from skiff.repository.repository_writer import Circumstances, RepositoryWriter
from skiff.repository.restic import ResticError, ResticTimeoutError
from skiff.repository.restic_output import Damage
from skiff.repository.retention import RetentionPolicy
from tests.support.manual_clock import ManualClock
from tests.unit.skiff.backup.fakes import FakeNode, manifest, saved_volume

NODES = "avw"


class Storage(FakeNode):
    """Backup N has the ID bbbbN. Its snapshots are named after their node, such as wN and wN-volume."""

    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(directory, monkeypatch)
        self.of = {"a": self.restic, "v": self.restic_of("v"), "w": self.restic_of("w")}
        self.reports: list[str] = []
        self._runs = itertools.count(1)
        self.begin()

    def begin(self) -> RepositoryWriter:
        """Starts the writer of the next command."""
        repository = Repository(self.access, self.reports.append, self.layout)
        repository.read()
        self.writer = RepositoryWriter(self.layout, repository, self.cluster.clock, self.reports.append)
        return self.writer

    def upload(self, node: str, identifier: str, run: str, cluster: str = "ours") -> str:
        tags = [f"cluster={cluster}", "incarnation=", f"{RUN_TAG}={run}"]
        self.of[node].listing.append({"id": identifier, "hostname": node, "tags": tags})
        return identifier

    def draft(self, nodes: str = NODES, **fields: Any) -> Manifest:
        run = str(next(self._runs))
        parts = [
            ManifestNode(name=n, worker=n != "a", datastore=n == "a", snapshot=self.upload(n, n + run, run))
            for n in nodes
        ]
        volumes = [saved_volume(f"pvc-{n}", node=n, snapshot=self.upload(n, f"{n}{run}-volume", run)) for n in nodes]
        defaults = {"run": run, "nodes": tuple(parts), "schedule": "default", "repository": str(self.access)}
        return manifest(int(run), *volumes, **defaults | fields)

    def commit(self, draft: Manifest | None = None, keep: int = 1, expire: bool = True, **known: Any) -> Manifest:
        """Checks the repositories and writes a manifest, as a backup does. Without `keep`, it is a manual one."""
        draft = draft or self.draft(schedule="default" if keep else "")
        self.begin()
        for worker in ("", "v", "w"):
            self.writer.prepare(worker, 3600)
        schedule = ScheduleSpec(repository=str(self.access), keep=keep, expire=expire) if keep else None
        return self.writer.commit(draft, schedule, False, Circumstances(**known))

    def delete(self, *doomed: Manifest, **known: Any) -> list[str]:
        return self.begin().delete(doomed, (), Circumstances(**known))

    def ids(self) -> str:
        return " ".join(backup.id.removeprefix("bbbb") for backup in self.backups)

    def snapshots(self) -> str:
        """Returns the nodes' snapshots, and checks that each has the one of its volume."""
        found = [item["id"] for node in NODES for item in self.of[node].listing if item["hostname"] == node]
        parts = [identifier for identifier in found if not identifier.endswith("-volume")]
        assert sorted(found) == sorted([*parts, *(f"{part}-volume" for part in parts)])
        return " ".join(parts)

    def damage(self) -> list[str]:
        """Returns the damaged nodes of each backup."""
        return ["".join(node.name for node in backup.nodes if "damaged" in node.defects) for backup in self.backups]


@pytest.fixture
def storage(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Storage:
    """Has the scheduled backup 1."""
    storage = Storage(tmp_path, monkeypatch)
    storage.commit()
    return storage


def test_all_expired_backups_go_from_every_repository(storage: Storage) -> None:
    storage.commit(expiry_obstacle="the clock has stepped")
    assert storage.reports[-1] == "no backup expires this time, since the clock has stepped"
    storage.commit()
    assert (storage.ids(), storage.snapshots()) == ("3", "a3 v3 w3")
    assert storage.reports[-2:] == ["removed backup bbbb1", "removed backup bbbb2"]
    storage.commit()
    assert (storage.writer.problems, storage.writer.known_losses, storage.writer.warnings) == ([], [], [])


def test_manual_backups_and_those_of_a_rollback_stay(storage: Storage) -> None:
    assert storage.commit(keep=0).cycle == 0
    storage.commit(readers=[Reader(backup="bbbb1", title="a rollback", advice="")])
    storage.commit(readers=[Reader(backup="bbbb1", title="a rollback", advice="")])
    assert (storage.ids(), storage.snapshots()) == ("1 2 4", "a1 a2 a4 v1 v2 v4 w1 w2 w4")


@pytest.mark.parametrize("options", [{"keep": 0}, {"expire": False}, {"expiry_obstacle": "it is a copy"}])
def test_without_expiry_not_even_an_interrupted_upload_is_removed(storage: Storage, options: dict[str, Any]) -> None:
    storage.draft()
    storage.commit(**options)
    assert storage.snapshots() == "a1 a2 a3 v1 v2 v3 w1 w2 w3"


def test_an_interrupted_upload_goes_unless_it_is_running_or_its_node_has_no_newer_one(storage: Storage) -> None:
    storage.draft(), storage.draft()
    storage.upload("a", "other", "x", cluster="theirs"), storage.upload("a", "other-volume", "x", cluster="theirs")
    draft = storage.draft("av")
    storage.commit(replace(draft, nodes=(*draft.nodes, ManifestNode(name="w", worker=True))), running={"3"})
    assert storage.snapshots() == "a3 other a4 v3 v4 w2 w3"


@pytest.mark.parametrize(("busy", "left"), [("v", "a2 v1 v2 w2"), ("wa", "a1 a2 v1 v2 w1 w2")])
def test_nothing_is_removed_from_a_repository_that_a_node_writes_to(storage: Storage, busy: str, left: str) -> None:
    storage.commit(busy_nodes=list(busy))
    assert storage.snapshots() == left


@pytest.mark.parametrize(("node", "left"), [("v", "a2 v1 v2 w2"), ("a", "a1 a2 v1 v2 w1 w2")])
def test_nothing_is_removed_from_a_repository_that_fails_its_check(storage: Storage, node: str, left: str) -> None:
    storage.of[node].check.side_effect = ResticError("I/O error")
    storage.commit()
    title = "the repository" if node == "a" else "the repository of node v"
    assert storage.writer.problems == [f"{title} failed its check, so backups may not restore: I/O error"]
    assert storage.snapshots() == left


@pytest.mark.parametrize(("node", "left"), [("v", "a2 v1 v2 w2"), ("a", "a1 a2 v1 v2 w1 w2")])
def test_the_data_stay_while_their_manifest_cannot_be_removed(storage: Storage, node: str, left: str) -> None:
    storage.of[node].forget = Mock(side_effect=ResticError("403"))
    storage.commit()
    assert storage.snapshots() == left
    assert [warning.partition(".")[0] for warning in storage.writer.warnings] == ["expired backups stay: 403"]


def test_a_workers_prune_copies_less_until_it_ends_in_time(storage: Storage, monkeypatch: pytest.MonkeyPatch) -> None:
    """The storage of w can copy 2 GiB in the time that a prune has."""
    restic, limits = storage.of["w"], list[float]()
    forget, restic.remove_stale_locks = restic.forget, Mock()

    def forget_slowly(snapshots: Sequence[str], prune: bool, max_repack_bytes: float) -> None:
        forget(snapshots)
        limits.append(max_repack_bytes)
        seconds = worker_prune.MAX_SECONDS * max_repack_bytes / (2 << 30)
        clock.advance(min(seconds, worker_prune.MAX_SECONDS))
        if clock.monotonic() >= restic.deadline:
            raise ResticTimeoutError("restic forget timed out")

    monkeypatch.setattr(storage.cluster, "clock", clock := ManualClock())
    restic.forget = forget_slowly
    storage.commit()
    [warning] = storage.writer.warnings
    assert warning.startswith("the prune of the repository of node w was stopped after 15 min")
    assert (storage.snapshots(), restic.remove_stale_locks.call_count) == ("a2 v2 w2", 1)
    assert storage.delete(storage.commit(keep=0)) == [warning]
    storage.commit(), storage.commit()
    assert (limits, storage.writer.warnings) == ([math.inf, 4 << 30, 1 << 30, 1 << 30], [])

    restic.forget = Mock(wraps=forget)  # the storage has become fast
    storage.commit(), storage.commit(), storage.commit()
    assert [call.kwargs["max_repack_bytes"] for call in restic.forget.call_args_list] == [1 << 30, 4 << 30, math.inf]


def test_the_search_for_a_workers_damaged_parts_has_a_deadline(storage: Storage) -> None:
    def check(share: str = "", lock: bool = True) -> Damage:
        if deadlines:  # the search has begun
            raise ResticTimeoutError("restic check timed out")
        return Damage(has_missing_data=True)

    def is_complete(snapshots: Sequence[str]) -> bool:
        deadlines.append(restic.deadline - storage.cluster.clock.monotonic())
        return True

    restic, deadlines = storage.of["v"], list[float]()
    restic.check, restic.is_complete, restic.rebuild_index, restic.deadline = check, is_complete, Mock(), math.inf
    storage.commit()
    assert 0 < deadlines[0] <= worker_prune.MAX_SECONDS
    assert storage.snapshots() == "a2 v2 w2", "a check that is too slow does not keep damaged backups for ever"


def test_a_repeated_backup_displaces_none(storage: Storage) -> None:
    second = storage.commit(keep=2)
    storage.commit(storage.draft(schedule="other"), keep=2)
    assert storage.commit(storage.draft(run=second.run), keep=2).cycle == second.cycle
    assert storage.ids() == "1 2 3 4"


def test_a_lower_retention_waits_until_it_is_confirmed(storage: Storage) -> None:
    storage.commit(keep=3), storage.commit(keep=1)
    assert (storage.ids(), storage.writer.warnings[0].partition(",")[0]) == ("1 2 3", "the retention was lowered")
    storage.begin().confirm_retention("default", RetentionPolicy(keep=1), Circumstances())
    storage.commit(keep=1)
    assert (storage.ids(), len(storage.writer.repository.catalog.records)) == ("4", 1)


def test_the_records_of_another_cluster_neither_count_nor_go(storage: Storage) -> None:
    storage.writer.repository.write(theirs := Record(cluster_id="theirs", sequence=50))
    assert storage.commit().sequence == 2
    assert theirs in storage.writer.repository.catalog.records.values()


def test_a_sequence_is_never_used_again(storage: Storage) -> None:
    assert storage.commit(known=[manifest(3), manifest(7)]).sequence == 8
    storage.restic.listing.clear()
    assert storage.commit().sequence == 9


def test_lost_snapshots_mark_their_parts_and_are_a_problem_once(storage: Storage) -> None:
    storage.commit(keep=9)
    storage.of["v"].forget(["v1-volume"]), storage.of["w"].forget(["w1", "w2-volume"])
    storage.commit(keep=9)
    assert storage.damage() == ["vw", "w", ""]
    assert [volume.defect for volume in storage.backups[1].volumes] == ["", "", "damaged"]
    assert "node w has lost data of the backups bbbb1 bbbb2;" in storage.writer.problems[1]
    storage.commit(keep=9)
    assert (storage.writer.problems, len(storage.writer.known_losses)) == ([], 2)


def test_a_part_is_damaged_until_its_data_are_uploaded_again(storage: Storage) -> None:
    lacking, restic = {"v2-volume"}, storage.of["v"]
    restic.is_complete, restic.rebuild_index = lacking.isdisjoint, Mock()
    restic.check.return_value = Damage(has_missing_data=True)
    restic.forget = Mock(wraps=restic.forget)
    storage.commit(keep=0), storage.commit()
    assert storage.damage() == ["v", ""]
    restic.forget.assert_called_once_with(["v1", "v1-volume"], prune=False, max_repack_bytes=math.inf)
    restic.check.side_effect = ResticError("I/O error")
    lacking.clear()
    storage.commit(keep=0)
    assert storage.damage() == ["v", "", ""]
    restic.check = Mock(return_value=Damage())
    storage.commit(keep=0)
    assert storage.damage() == ["", "", "", ""]


def test_an_unreadable_repository_keeps_its_snapshots_and_its_marks(storage: Storage) -> None:
    manual = storage.draft(schedule="")
    storage.of["v"].forget(["v2", "v2-volume"])
    storage.commit(manual, keep=0)
    draft, writer = storage.draft(), storage.begin()
    storage.of["v"].snapshots = Mock(side_effect=ResticError("I/O error"))
    writer.commit(draft, ScheduleSpec(repository="", keep=1), False, Circumstances())
    assert (writer.problems, writer.warnings) == (["the repository of node v cannot be read: I/O error"], [])
    assert (storage.snapshots(), storage.damage()) == ("a2 a3 v1 v3 w2 w3", ["v", ""])


@pytest.mark.parametrize(("damage", "reads"), [(Damage(), False), (Damage(has_missing_data=True), True)])
def test_data_are_not_read_while_an_application_waits_unless_some_lack(
    storage: Storage, damage: Damage, reads: bool
) -> None:
    restic, writer = storage.of["v"], storage.begin()
    restic.check, restic.rebuild_index, writer.reads_data = Mock(return_value=damage), Mock(), False
    assert writer.prepare("v", 3600) == {"v1", "v1-volume"}
    assert any(call.args for call in restic.check.mock_calls) == reads


def test_the_share_that_is_read_follows_the_size_of_all_volumes(storage: Storage) -> None:
    for name in ("pvc-1", "pvc-2"):
        stored = {f"{name}{end}": VolumeBackup(snapshot="1", allocated_bytes=10**9) for end in "ab"}
        part = NodeBackup(node="v", cluster_id="ours", time=1, volumes=dict.fromkeys(stored, "a/b"), stored=stored)
        storage.of["v"].listing.append({"id": name, "hostname": "v", "tags": part.tags()})
    storage.begin().prepare("v", 86_400)
    state = repository_check.load(storage.layout, storage.of["v"].access)
    assert (state.parts_read, state.parts) == (1, 4)


def reported(identifier: str, **stored: VolumeBackup) -> NodeBackup:
    volumes = dict.fromkeys(stored.keys() - {"unlisted"}, "shop/data")
    return NodeBackup(id=identifier, node="v", cluster_id="ours", time=1, volumes=volumes, stored=stored)


def test_an_accepted_part_has_full_ids_and_only_what_has_arrived(storage: Storage) -> None:
    storage.of["v"].check.side_effect = ResticError("I/O error")
    earlier = storage.begin().prepare("v", 3600)
    for identifier in ("aa11", "bb22", "cc33"):
        storage.upload("v", identifier, "2")
    saved = VolumeBackup(snapshot="bb", changes="cc")
    part = storage.writer.accept("v", reported("aa", one=saved, failed=VolumeBackup(), unlisted=saved), earlier)
    assert (part.id, part.stored) == ("aa11", {"one": VolumeBackup(snapshot="bb22", changes="cc33")})
    assert part.defects == {UNCHECKED}


@pytest.mark.parametrize("identifier", ["", "v1-", "bb"])
def test_a_part_that_is_not_new_in_the_repository_is_rejected(storage: Storage, identifier: str) -> None:
    earlier = storage.begin().prepare("v", 3600)
    storage.upload("v", "aa11", "2")
    with pytest.raises(CommandError, match="has not arrived"):
        storage.writer.accept("v", reported(identifier), earlier)


def test_deleted_backups_are_not_missed(storage: Storage) -> None:
    first, second, _ = *storage.backups, storage.commit(keep=0), storage.commit(keep=0)
    assert storage.delete(first, second) == []
    storage.commit(keep=0)
    assert (storage.ids(), storage.snapshots(), storage.writer.problems) == ("3 4", "a3 a4 v3 v4 w3 w4", [])


def test_nothing_is_deleted_while_one_of_its_nodes_is_uploading(storage: Storage) -> None:
    without_workers = storage.commit(storage.draft("a"), keep=0)
    with pytest.raises(CommandError, match="node w is still being backed up"):
        storage.delete(without_workers, storage.backups[0], busy_nodes={"w"})
    assert storage.ids() == "1 2"


def test_full_storage_makes_room_for_the_record_but_keeps_the_last_one_until_then(storage: Storage) -> None:
    def write_if_there_is_room(*arguments: Any, **options: Any) -> Any:
        seen.append(storage.snapshots())
        if len(seen) == 1:
            raise ResticError("no space left on device")
        return write(*arguments, **options)

    seen: list[str] = []
    storage.commit(keep=0), storage.commit(keep=0)
    write, storage.restic.backup = storage.restic.backup, write_if_there_is_room
    assert storage.delete(*storage.backups) == []
    assert (seen[1:], storage.snapshots()) == (["a3 v3 w3"], "")
    assert storage.writer.repository.catalog.vanished("ours") == {}


def plan(storage: Storage, *identifiers: str, known: Sequence[Manifest] = ()) -> backup_deletion.Deletion:
    return backup_deletion.plan(Backups([storage.access], print, known), "ours", identifiers)


@pytest.mark.parametrize("fields", [{"snapshot": ""}, {"excluded": (".",)}, {"uid": ""}])
def test_a_deletion_warns_of_each_volume_whose_other_backups_have_no_data(
    storage: Storage, fields: dict[str, Any]
) -> None:
    storage.commit(storage.draft("a"), keep=0)
    a, *others = (draft := storage.draft()).volumes
    storage.commit(replace(draft, volumes=(*(replace(volume, **fields) for volume in others), a)), keep=0)
    expected = [f"warning: no other backup has volume pvc-{node} of PVC shop/pvc-{node}" for node in "vw"]
    assert plan(storage, "bbbb2", "bbbb1").notes == expected
    assert plan(storage, "bbbb3").notes == []


def test_backups_in_a_former_repository_are_only_forgotten(storage: Storage) -> None:
    known = [*storage.backups, *(manifest(number, repository="/old") for number in (1, 7, 8))]
    deletion = plan(storage, "bbbb1", "bbbb7", "bbbb8", known=known)
    assert (deletion.backups, deletion.forgotten) == (storage.backups, {"bbbb7": "/old", "bbbb8": "/old"})
    assert deletion.notes[1] == "backup bbbb8 is out of reach in /old, and is only forgotten"
