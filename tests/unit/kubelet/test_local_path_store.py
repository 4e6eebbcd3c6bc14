"""What the volumes directory keeps and erases, in particular of `sized` volumes, whose data is an image in the pool."""

from pathlib import Path

import pytest

from apimachinery import Obj
from component_base.file_locks import try_lock_descriptor
from contracts import sized_volumes
from contracts.local_path_volumes import PROVISIONER
from contracts.volumes import PROVISIONED_BY
from kubelet.volumes.local_path_store import (
    DELETED,
    MIGRATED,
    ClaimRecord,
    LocalPathVolumeStore,
    is_local_path_volume,
    volume_source,
)

A, B = "pvc-a", "pvc-b"
CLAIM = ClaimRecord("shop", "data")


@pytest.fixture
def store(tmp_path: Path) -> LocalPathVolumeStore:
    created = LocalPathVolumeStore(tmp_path)
    created.images.mkdir(parents=True)
    return created


def add_image(store: LocalPathVolumeStore, volume: str) -> Path:
    image = store.images / f"{volume}.0.img"
    image.touch()
    (store.directory / volume).symlink_to(image.relative_to(store.directory))
    store.record_claim(volume, CLAIM)
    return image


def purge_all(store: LocalPathVolumeStore) -> list[str]:
    return [entry.volume for entry in store.purge(lambda _: True)]


@pytest.mark.parametrize("is_sized", [False, True])
@pytest.mark.parametrize("provisioner", [PROVISIONER, sized_volumes.DRIVER, "example.org/other"])
def test_a_volume_is_ours_only_if_its_provisioner_and_source_agree(provisioner: str, is_sized: bool) -> None:
    spec = {"capacity": {"storage": "1Gi"}, **volume_source(Path("/volumes", A), is_sized)}
    volume: Obj = {"metadata": {"annotations": {PROVISIONED_BY: provisioner}}, "spec": spec}
    is_ours = provisioner == (sized_volumes.DRIVER if is_sized else PROVISIONER)
    assert is_local_path_volume(volume) == is_ours
    assert ClaimRecord.from_pv(volume).is_sized == (is_sized and is_ours)


def test_purging_erases_the_images_and_their_records(store: LocalPathVolumeStore) -> None:
    for volume in (A, B):
        add_image(store, volume)
        store.delete(volume, 1)
        assert store.claim(volume) == CLAIM
    assert purge_all(store) == [A, B]
    assert [*store.images.iterdir(), *store.trash.iterdir(), *store.claims.iterdir()] == []


def test_an_image_that_is_still_mounted_is_not_erased(store: LocalPathVolumeStore) -> None:
    image = add_image(store, A)
    store.delete(A, 1)
    with image.open("rb") as loop_device:
        assert try_lock_descriptor(loop_device.fileno())
        assert purge_all(store) == []
        store.erase(store.trashed()[0].path)
    assert [entry.volume for entry in store.recoverable()] == [A]
    assert purge_all(store) == [A]


def test_images_are_assumed_to_exist_while_their_pool_is_not_mounted(store: LocalPathVolumeStore) -> None:
    add_image(store, A)
    add_image(store, B)
    store.delete(B, 1)
    store.images.rename(store.pool / "elsewhere")
    assert store.locate(A) == store.directory / A
    assert purge_all(store) == []
    assert [entry.volume for entry in store.recoverable()] == [B]


def test_a_link_without_its_image_is_no_volume(store: LocalPathVolumeStore) -> None:
    add_image(store, A).unlink()
    add_image(store, B)
    assert (store.locate(A), store.locate(B)) == (None, store.directory / B)
    assert store.stored_claims() == {B: "shop/data"}
    store.delete(A, 1)
    assert store.recoverable() == []
    assert purge_all(store) == [A]


@pytest.mark.parametrize("reason", [DELETED, MIGRATED])
def test_a_volume_that_has_moved_keeps_its_generation_after_the_purge(store: LocalPathVolumeStore, reason: str) -> None:
    add_image(store, A)
    (store.copies / A).mkdir(parents=True)
    (state := store.copies / A / "state").touch()
    store.delete(A, 1, reason)
    purge_all(store)
    assert state.exists() == (reason == MIGRATED)


def test_purging_keeps_a_replica_and_the_record_of_its_claim(store: LocalPathVolumeStore) -> None:
    add_image(store, A)
    (replica := store.copies / A / "replica").mkdir(parents=True)
    store.delete(A, 1)
    assert purge_all(store) == [A]
    assert (replica.exists(), store.claim(A)) == (True, CLAIM)
