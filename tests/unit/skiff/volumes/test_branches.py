"""After a restore or rollback, no command falls back on a backup of the data that it has replaced.

The backup model checks the same with random histories. These tests have real transfers, and groups of volumes.
"""

from typing import Any

import pytest
from msgspec.structs import replace

from contracts.backup_manifests import Manifest
from contracts.volume_records import LIVE, TRUNK, Branch, DiskReport, LastBackup
from skiff.backup.cluster_backup import describe_volume
from skiff.errors import CommandError
from skiff.repository import retention
from skiff.repository.repository import Backups, Repository
from skiff.repository.restic import RepositoryAccess
from skiff.repository.retention import RetentionPolicy
from skiff.volumes import node_loss, transfer
from tests.unit.skiff.backup.fakes import manifest, saved_volume
from tests.unit.skiff.volumes.fake_cluster import NAMES, FakeCluster

MOVED = "from before it came to this node"


class Site:
    """Has the backups `good` and, after it, `rejected`."""

    def __init__(self, fake: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
        self.fake, self.stored = fake, list[Manifest]()
        fake.has_pods = False
        monkeypatch.setattr(Repository, "read", lambda _: list(self.stored))
        monkeypatch.setattr(Backups, "access", lambda *_: None)
        self.good, self.rejected = self.back_up(), self.back_up()

    def back_up(self, **fields: Any) -> Manifest:
        described = (describe_volume(self.fake.volume(name), {}) for name in NAMES)
        entries = [replace(entry, snapshot="2", consistency="consistent") for entry in described]
        self.stored.append(backup := manifest(len(self.stored) + 1, *entries, repository="/nas", **fields))
        for name in () if backup.namespace else NAMES:
            self.fake.set_record(name, backup=LastBackup(backup.time, "consistent", sequence=backup.sequence))
        return backup

    def open(self) -> Any:
        return Backups([RepositoryAccess("/nas", "secret")], print)

    async def restore(self, backup: Manifest, count: int = len(NAMES)) -> None:
        self.fake.repositories, spec = self.open(), self.fake.spec("Restore", snapshot=backup.id)
        assert await self.fake.apply(replace(spec, volumes=spec.volumes[:count])) == []

    async def plan(self, requested: str = "") -> node_loss.Recovery:
        volumes = list(map(self.fake.volume, NAMES))
        return await node_loss.plan_recovery(self.fake, volumes, self.open(), "", requested=requested)

    async def default(self) -> str:
        return (await self.plan()).spec.volumes[0].snapshot


@pytest.fixture
def site(fake: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> Site:
    return Site(fake, monkeypatch)


async def test_a_failover_continues_from_the_restored_backup_and_names_the_newer_one(site: Site) -> None:
    await site.restore(site.good)
    description = (await site.plan()).description
    assert f"from backup {site.good.id} " in description
    assert f"newer: backup {site.rejected.id} " in description
    assert MOVED not in description
    assert (await site.plan(site.rejected.id)).spec.volumes[0].snapshot == site.rejected.id
    later = site.back_up()
    assert await site.default() == later.id


async def test_a_migration_keeps_the_branch(site: Site) -> None:
    await site.restore(site.good)
    await site.fake.apply(site.fake.spec("Migrate", "b"))
    assert await site.default() == site.good.id
    assert MOVED in (await site.plan()).description


async def test_an_undo_continues_from_the_saved_state(site: Site) -> None:
    saved = site.back_up(namespace="shop")
    await site.restore(site.good)
    site.back_up()
    await site.restore(saved)
    assert await site.default() == saved.id


async def test_without_the_restored_backup_the_owner_chooses(site: Site) -> None:
    await site.restore(site.rejected)
    site.back_up()
    await site.restore(site.good)
    site.stored.remove(site.good)
    with pytest.raises(CommandError, match=r"(?s)none of its backups is known.*--use shop/pvc-1=bbbb3"):
        await site.plan()


async def test_if_only_a_part_of_a_group_was_restored_the_owner_chooses(site: Site) -> None:
    await site.restore(site.good, count=1)
    with pytest.raises(CommandError, match=f"(?s)={site.rejected.id}.*={site.good.id}"):
        await site.plan()


async def test_after_a_copy_from_the_trash_the_owner_chooses(site: Site) -> None:
    await site.restore(site.good)
    site.back_up()
    spec = site.fake.spec("Select", "a")
    trash = {entry.volume: entry.path.name for entry in site.fake.hosts["a"].store.trashed()}
    await site.fake.apply(replace(spec, volumes=tuple(replace(v, copy=trash[v.name]) for v in spec.volumes)))
    with pytest.raises(CommandError, match="none of its backups is known"):
        await site.plan()


async def test_after_a_replica_from_before_the_restore_the_owner_chooses(site: Site) -> None:
    await site.fake.apply(site.fake.spec("Replicate", "b"))
    [replica] = site.fake.hosts["b"].copies("pvc-1").replicas()
    await site.restore(site.good)
    assert await site.default() == site.good.id
    await site.fake.apply(site.fake.spec("Select", "b", copy=str(replica)))
    with pytest.raises(CommandError, match="none of its backups is known"):
        await site.plan()


@pytest.mark.parametrize("has_later_backup", [False, True])
async def test_a_replica_continues_the_branch_unless_a_backup_is_newer(site: Site, has_later_backup: bool) -> None:
    await site.restore(site.good)
    await site.fake.apply(site.fake.spec("Replicate", "b"))
    before = site.fake.volume().record.branch
    if has_later_backup:
        site.back_up()
    site.fake.lose("a")
    await site.fake.apply(site.fake.spec("Failover"))
    assert (site.fake.volume().record.branch == before) != has_later_backup


async def test_the_disk_knows_the_branch_that_a_restored_datastore_lacks(site: Site) -> None:
    await site.restore(site.good)
    for name in NAMES:
        site.fake.set_record(name, generation=0, origin="", chosen=False, branch=None)
    await transfer.start(site.fake, site.fake.spec("Select", "a", copy=LIVE))
    assert await site.default() == site.good.id


async def test_a_backup_of_an_unknown_later_branch_is_not_passed_over(site: Site) -> None:
    await site.restore(site.good)
    site.stored.append(replace(site.rejected, id="bbbb3", sequence=3))
    with pytest.raises(CommandError, match="it is unknown which backup"):
        await site.plan()


@pytest.mark.parametrize("is_migrated", [False, True])
async def test_after_a_restore_by_an_earlier_version_only_later_backups_count(site: Site, is_migrated: bool) -> None:
    await site.restore(site.good)
    for name in NAMES:
        site.fake.set_record(name, branch=None)
    with pytest.raises(CommandError, match="none of its backups is known"):
        await site.plan()
    later = site.back_up()
    site.stored[-1] = replace(later, volumes=tuple(replace(entry, branch=TRUNK) for entry in later.volumes))
    if is_migrated:
        await site.fake.apply(site.fake.spec("Migrate", "b"))
    assert await site.default() == later.id


RESTORED = Branch(generation=1, afterBackup=2, backup="bbbb1")


@pytest.mark.parametrize(
    ("last", "current", "expired"),
    [
        ({"branch": RESTORED, "snapshot": ""}, {}, []),
        ({"branch": RESTORED, "consistency": "hooks"}, {}, []),
        ({}, {"pvc-1": RESTORED}, [2]),  # it was read before the restore
        ({"branch": RESTORED}, {}, [1, 2]),
    ],
)
def test_the_restored_backup_stays_until_its_branch_has_a_good_one(
    last: dict[str, Any], current: dict[str, Branch], expired: list[int]
) -> None:
    backups = [manifest(1, saved_volume()), manifest(2, saved_volume()), manifest(3, saved_volume(**last))]
    found = retention.expired_manifests(backups, RetentionPolicy(keep=1), 4, current=current)
    assert [backup.sequence for backup in found] == expired


@pytest.mark.parametrize(("node", "generation", "expected"), [("a", 0, RESTORED), ("b", 0, TRUNK), ("a", 1, TRUNK)])
def test_a_backup_has_the_branch_of_the_disk_before_the_record_does(
    fake: FakeCluster, node: str, generation: int, expected: Branch
) -> None:
    reports = {node: {"pvc-1": DiskReport(generation=generation, isLive=True, branch=RESTORED)}}
    assert describe_volume(fake.volume(), reports).branch == expected
