"""A restore through a transfer does not cost a volume what its backup excludes."""

import pytest

from contracts.backup_manifests import WHOLE_VOLUME
from kubelet.volumes.local_path_store import DELETED, MIGRATED
from skiff.errors import CommandError
from tests.unit.skiff.backup.fakes import manifest, saved_volume
from tests.unit.skiff.volumes.fake_cluster import NAMES, FakeCluster


@pytest.fixture(autouse=True)
def caches(fake: FakeCluster) -> None:
    fake.has_pods = False
    for name in NAMES:
        (cache := fake.hosts["a"].copies(name).live / "cache").mkdir()
        (cache / "entry").write_text(name)


def cached(fake: FakeCluster) -> tuple[str, ...]:
    return tuple((fake.hosts["a"].copies(name).live / "cache/entry").read_text() for name in NAMES)


def move_to_trash(fake: FakeCluster, reason: str) -> None:
    for name in NAMES:
        fake.hosts["a"].store.delete(name, fake.clock.now(), reason)


async def restore(fake: FakeCluster, excluded: str, destination: str) -> list[str]:
    fake.repositories.find.return_value = manifest(1, *(saved_volume(name, excluded=(excluded,)) for name in NAMES))
    return await fake.apply(fake.spec("Restore", destination, snapshot="1"))


@pytest.mark.root  # cp runs in its own namespaces
@pytest.mark.parametrize("is_deleted", [False, True])
async def test_each_volume_keeps_its_excluded_directory(fake: FakeCluster, is_deleted: bool) -> None:
    if is_deleted:
        move_to_trash(fake, DELETED)
    assert await restore(fake, "cache", "a") == []
    assert (fake.contents("a"), cached(fake)) == (["saved", "saved"], NAMES)


@pytest.mark.parametrize(
    ("excluded", "destination", "advice"), [("cache", "b", "restore it in place"), (WHOLE_VOLUME, "a", "older backup")]
)
async def test_a_restore_that_cannot_keep_it_changes_nothing(
    fake: FakeCluster, excluded: str, destination: str, advice: str
) -> None:
    with pytest.raises(CommandError, match=advice):
        await restore(fake, excluded, destination)
    assert (fake.run_pods(), cached(fake)) == (["a", "a"], NAMES)


async def test_an_excluded_volume_without_data_is_reported_as_empty(fake: FakeCluster) -> None:
    move_to_trash(fake, MIGRATED)
    problems = await restore(fake, WHOLE_VOLUME, "a")
    assert ["is empty, since it was excluded" in problem for problem in problems] == [True, True]
