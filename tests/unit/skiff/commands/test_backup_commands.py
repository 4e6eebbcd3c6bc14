"""`skiff backup list`, `show`, `verify` and `delete`."""

import json
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from contracts.backup_manifests import WHOLE_VOLUME
from contracts.volume_records import VolumeRecord
from skiff.backup.agent_service import NodeBackups
from skiff.commands import backup_printing
from skiff.errors import CommandError
from skiff.operations import inventory
from skiff.repository import branches
from skiff.repository.catalog import NodeBackup
from skiff.repository.restic import ResticError
from tests.unit.skiff.backup.fakes import FakeNode, manifest, saved_volume


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeNode:
    """Has two backups, of which the second lacks the worker w."""
    site = FakeNode(tmp_path, monkeypatch)
    site.add_node("w")
    site.add_volume("pvc-4", "far/db", "w")
    site.back_up()
    site.overrides["w", NodeBackups.write_part] = AsyncMock(side_effect=CommandError("it is full"))
    site.back_up()
    site.overrides.clear()
    return site


def test_list_and_show_say_what_is_missing_also_without_the_api(
    site: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(inventory, "call_api", Mock(side_effect=CommandError("the apiserver does not respond")))
    first, second = site.backups
    rows = site.skiff("backup list --schedule=default").splitlines()[1:]
    assert [(row.split()[0], "lacks-node-w" in row) for row in rows] == [(first.id, False), (second.id, True)]
    assert "node w: it is full" in site.skiff("backup show")
    assert json.loads(site.skiff(f"backup show {first.id[:8]} -o json"))["id"] == first.id
    assert "no backup has the ID" in site.skiff("backup show ''", 1)


def test_a_verification_reads_the_workers_part_itself(site: FakeNode) -> None:
    site.received.clear()
    assert "lacks node w" in site.skiff("backup verify", 3)
    site.skiff(f"backup verify {site.backups[0].id}")
    assert "backup verification" not in site.warnings()
    site.restic_of("w").errors["/pvc-4/file"] = "bad pack"
    assert "PVC far/db" in site.skiff(f"backup verify {site.backups[0].id}", 3)
    assert "backup verification" in site.warnings()
    assert not site.received


def test_a_deletion_warns_of_the_only_backup_that_a_volume_was_restored_from(site: FakeNode) -> None:
    first, second = site.backups
    branch = branches.from_backup(first, "pvc-1", "pvc-1", 1, second.sequence)
    site.volumes[0]["metadata"]["annotations"] |= VolumeRecord(1, branch=branch).annotations()
    warning = "the other backups of PVC shop/data are not of the data that it was restored to"
    assert warning in site.skiff(f"backup delete {first.id}", 1)
    assert warning not in site.skiff(f"backup delete {second.id}", 1)


def test_a_deletion_asks_and_removes_only_that_backup(site: FakeNode) -> None:
    first, second = site.backups
    assert "no other backup has volume pvc-4" in site.skiff(f"backup delete {first.id}", 1)
    site.skiff(f"backup delete {first.id} --yes")
    assert (site.backups, site.restic_of("w").listing) == ([second], [])
    assert site.restic.is_complete(second.snapshots("a"))
    site.skiff(f"backup delete {second.id} --yes")
    assert (site.backups, site.api.objects["backupmanifests"]) == ([], [])
    assert site.back_up() == []


@pytest.mark.parametrize(
    ("other", "message"), [("''", "no backup has"), ("abcdef12", "another cluster"), ("", "restored copy")]
)
def test_a_refused_deletion_removes_nothing(site: FakeNode, other: str, message: str) -> None:
    site.restic.listing.append({"id": "abcdef12", "tags": NodeBackup(node="b", cluster_id="theirs", time=1).tags()})
    site.become_copy("" if other else "copy")
    before = site.restic.snapshots()
    assert message in site.skiff(f"backup delete {site.backups[-1].id} {other} --yes", 1)
    assert site.restic.listing == before


def test_storage_that_forbids_deletion_is_reported(site: FakeNode) -> None:
    site.restic.forget = Mock(side_effect=ResticError("access denied"))
    assert "access denied" in site.skiff(f"backup delete {site.backups[0].id} --yes", 3)
    assert site.restic_of("w").is_complete(site.backups[0].snapshots("w"))


def test_a_backup_without_a_manifest_is_listed_and_deleted(site: FakeNode) -> None:
    site.write_part()
    legacy, *others = site.backups
    assert "no-manifest" in site.skiff("backup list")
    site.skiff(f"backup delete {legacy.id} --yes")
    assert site.backups == others
    assert not any(snapshot["id"] in legacy.snapshots("a") for snapshot in site.restic.listing)


@pytest.mark.parametrize("index", [0, 1])
def test_a_vanished_backup_is_reported_until_it_is_given_up(site: FakeNode, index: int) -> None:
    lost = site.backups[index]
    site.restic.forget([snapshot["id"] for snapshot in site.restic.listing if f"backup={lost.id}" in snapshot["tags"]])
    assert lost.id in site.skiff("backup list", 3)
    assert lost.id in site.back_up()[0]
    assert (site.back_up(), site.warnings()) == ([], ["lost backups"])
    assert site.restic.is_complete(lost.snapshots("a"))
    site.skiff(f"backup delete {lost.id} --yes")
    assert lost.id not in site.skiff("backup list")
    assert site.warnings() == []


def test_the_list_names_all_doubtful_volumes_but_only_some_good_ones(capsys: pytest.CaptureFixture[str]) -> None:
    good = [saved_volume(f"pvc-{n}", claim=f"shop/{n}", consistency="consistent") for n in range(6)]
    backup_printing.print_list(
        [manifest(1, *good, saved_volume("pvc-x", claim="shop/x", consistency="inconsistent"))], 0
    )
    volumes = capsys.readouterr().out.split()[-1]
    assert volumes == "shop/0(consistent),shop/1(consistent),shop/x(inconsistent),+4(consistent)"


@pytest.mark.parametrize(("excluded", "shown"), [(WHOLE_VOLUME, "excluded"), ("cache", "consistent;exclusions")])
def test_the_list_names_all_volumes_with_exclusions(
    capsys: pytest.CaptureFixture[str], excluded: str, shown: str
) -> None:
    good = [saved_volume(f"pvc-{n}") for n in range(3)]
    backup_printing.print_list([manifest(1, *good, saved_volume("pvc-x", excluded=(excluded,)))], 0)
    assert capsys.readouterr().out.endswith(f",shop/pvc-x({shown}),+1(consistent)\n")
