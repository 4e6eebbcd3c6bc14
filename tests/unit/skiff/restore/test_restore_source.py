"""Which backup `skiff restore` selects in a repository with several clusters, nodes and kinds of backups."""

from collections.abc import Callable, Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import msgspec
import pytest
from msgspec.structs import replace

from apimachinery import timestamps
from contracts.backup_manifests import WHOLE_VOLUME, Manifest, ManifestNode
from contracts.restore_operations import RestoreOperation
from skiff.errors import CommandError
from skiff.node.config import node_state
from skiff.node.config.settings import Layout
from skiff.repository import recovery_choice
from skiff.repository.repository import Backups, Repository
from skiff.repository.restic import RepositoryAccess
from skiff.restore import namespace_plan, restore_source
from skiff.restore.node import node_restore, volume_plan
from skiff.restore.request import RestoreOptions, RestoreRequest
from tests.unit.skiff.backup.fakes import manifest, saved_volume

RequestFactory = Callable[..., RestoreRequest]
ACCESS = RepositoryAccess("/nas/backups", "password")
A, B, C = (ManifestNode(name=name, snapshot="d", datastore=True) for name in "abc")
WORKER = ManifestNode(name="w", snapshot="d", worker=True)


@pytest.fixture
def restoring(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> RequestFactory:
    """Returns a factory of restores on node "a" of the cluster "ours". `known` has the API's manifests."""
    monkeypatch.setattr(node_restore, "current_settings", lambda _: Mock(node_name="a"))
    monkeypatch.setattr(node_state, "load", lambda _: Mock(cluster_id="ours"))

    def create(*stored: Manifest, known: Sequence[Manifest] = (), **flags: Any) -> RestoreRequest:
        monkeypatch.setattr(Repository, "read", lambda _: stored)
        backups = Backups([ACCESS], print, known)
        layout = Layout(tmp_path, tmp_path / "run", tmp_path / "logs")
        return RestoreRequest(layout, RestoreOptions(**flags), backups, print)

    return create


@pytest.mark.parametrize(
    ("nodes", "flags", "expected"),
    [
        ((B, A), {}, "a"),
        ((B, A), {"node": "b"}, "b"),
        ((WORKER, B), {}, "b"),
        ((B, C), {"namespace": "shop"}, "b"),
        ((B, A), {"volumes_only": True}, "a"),
        ((WORKER,), {"volumes_only": True}, "w"),
    ],
)
def test_whose_part_is_restored(
    restoring: RequestFactory, nodes: Sequence[ManifestNode], flags: dict[str, Any], expected: str
) -> None:
    backup = manifest(1, nodes=nodes)
    assert restore_source.select(restoring(backup, backup_id=backup.id, **flags)) == (backup, expected)


@pytest.mark.parametrize(
    ("nodes", "flags", "message"),
    [
        ((B, C), {}, "no datastore of node a"),
        ((B,), {"node": "c"}, "no datastore of node c"),
        ((B, ManifestNode(name="a", missing="it was down")), {}, "no datastore of node a"),
        ((WORKER,), {}, "restore its volumes with `skiff restore pvc`"),
        ((B, C), {"volumes_only": True}, "lacks node a"),
        ((B,), {"volumes_only": True, "node": "c"}, "lacks node c"),
    ],
)
def test_neither_another_node_nor_another_backup_is_guessed(
    restoring: RequestFactory, nodes: Sequence[ManifestNode], flags: dict[str, Any], message: str
) -> None:
    backup = manifest(1, nodes=nodes)
    with pytest.raises(CommandError, match=message):
        restore_source.select(restoring(backup, manifest(2), backup_id=backup.id, **flags))


def test_the_state_that_a_rollback_saved_restores_only_its_namespace(restoring: RequestFactory) -> None:
    whole, saved = manifest(1), manifest(2, saved_volume(), namespace="shop")
    assert restore_source.select(restoring(whole, saved, namespace="shop", claim="pvc-1"))[0] == whole
    assert restore_source.select(restoring(whole, saved, namespace="shop", backup_id=saved.id))[0] == saved
    for namespace in ("", "blog"):
        with pytest.raises(CommandError, match="has only the namespace shop"):
            restore_source.select(restoring(whole, saved, namespace=namespace, backup_id=saved.id))


def test_a_pvc_is_described_by_the_nearest_datastore_of_its_cluster(restoring: RequestFactory) -> None:
    backups = manifest(1), manifest(5, nodes=(WORKER,)), manifest(6, clusterId="theirs"), manifest(7)
    request = restoring(*backups, backup_id=backups[1].id, namespace="shop", claim="pvc-1")
    assert restore_source.select(request)[0].sequence == 7


def test_a_deleted_pvc_comes_from_the_last_backup_in_which_it_was_bound(restoring: RequestFactory) -> None:
    other, bound = saved_volume("pvc-0"), saved_volume()
    backups = manifest(1, bound), manifest(2, other, bound), manifest(3, other, replace(bound, claimUid=""))
    assert restore_source.select(restoring(*backups, namespace="shop", claim="pvc-1"))[0].sequence == 2
    assert restore_source.select(restoring(*backups, namespace="shop"))[0].sequence == 3


def test_clusters_that_share_a_repository_are_told_apart_by_their_nodes(restoring: RequestFactory) -> None:
    backups = manifest(1, clusterId="theirs", nodes=(B,)), manifest(2)
    assert restore_source.select(restoring(*backups)) == (backups[1], "a")
    assert restore_source.select(restoring(*backups, node="b")) == (backups[0], "b")
    assert restore_source.select(restoring(backups[0])) == (backups[0], "b")


def test_a_namespace_comes_from_this_cluster_if_that_has_its_volumes(restoring: RequestFactory) -> None:
    theirs = manifest(1, saved_volume(), saved_volume("pvc-2", claim="wiki/data"), clusterId="theirs")
    ours = manifest(2, saved_volume("pvc-0", claim="blog/data"), saved_volume())
    assert restore_source.select(restoring(theirs, ours, namespace="shop"))[0] == ours
    with pytest.raises(CommandError, match="several clusters"):
        restore_source.select(restoring(theirs, ours, namespace="wiki"))


def test_only_a_newer_whole_backup_that_has_vanished_stops_a_restore(restoring: RequestFactory) -> None:
    older, left, newer = (manifest(sequence, repository=str(ACCESS)) for sequence in (1, 2, 3))
    harmless = [older, manifest(4, repository=str(ACCESS), namespace="shop"), manifest(5, repository="/usb")]
    assert restore_source.select(restoring(left, known=harmless))[0] == left
    with pytest.raises(CommandError, match=f"{newer.id} is missing.*--backup {left.id}"):
        restore_source.select(restoring(left, known=[newer, *harmless]))


def test_the_copies_of_a_pvc_include_those_out_of_reach_but_no_other_clusters(restoring: RequestFactory) -> None:
    def backup(sequence: int, repository: str = str(ACCESS), **fields: Any) -> Manifest:
        return manifest(sequence, saved_volume(), repository=repository, **fields)

    known = [backup(1), backup(3), backup(4, "/usb"), backup(5, "/usb", clusterId="theirs")]
    backups = restoring(backup(0), backup(1), backup(2, clusterId="theirs"), known=known).backups
    assert [(copy.sequence, copy.unavailable) for copy in backups.candidates("ours", {"pvc-1": ""})] == [
        (1, ""),
        (3, "it has vanished from /nas/backups"),
        (4, "it needs --repository /usb"),
    ]


def test_a_worker_cannot_pretend_a_downgrade() -> None:
    backups = [manifest(1), manifest(5), manifest(0, time=5), manifest(0, time=9, nodes=(WORKER,))]
    assert recovery_choice.since_downgrade(backups) is None
    assert recovery_choice.since_downgrade([*backups, manifest(0, time=6)]) == manifest(0, time=6)


def test_the_backup_to_fall_back_on_is_whole() -> None:
    backups = [
        manifest(1, saved_volume()),
        manifest(2, saved_volume()),
        manifest(3, saved_volume(excluded=(WHOLE_VOLUME,))),
        manifest(4, saved_volume(defect="damaged"), nodes=(WORKER,)),
        manifest(5, saved_volume(), namespace="shop"),
    ]
    assert volume_plan.earlier_backup(backups) == backups[2]
    assert volume_plan.earlier_backup(backups, "pvc-1") == backups[1]
    assert volume_plan.earlier_backup(backups, "pvc-2") is None


def test_the_newest_backup_is_no_default_for_a_namespace_that_was_rolled_back_since(
    restoring: RequestFactory, capsys: pytest.CaptureFixture[str]
) -> None:
    stored = manifest(1, saved_volume()), manifest(2, saved_volume()), manifest(3, saved_volume(), namespace="shop")
    with pytest.raises(CommandError, match="a rollback of namespace shop began after"):
        restore_source.select(restoring(*stored, namespace="shop"))
    assert restore_source.select(restoring(*stored, namespace="wiki"))[0] == stored[1]
    assert restore_source.select(restoring(*stored, namespace="shop", claim="pvc-1"))[0] == stored[1]
    assert "rollback" not in capsys.readouterr().out
    assert restore_source.select(restoring(*stored))[0] == stored[1]
    assert "warning: a rollback of namespace shop" in capsys.readouterr().out


@pytest.mark.parametrize(("concurrent_from", "is_doubtful"), [(2, True), (3, False)])
def test_a_backup_that_was_running_during_a_rollback_does_not_hide_it(
    restoring: RequestFactory, concurrent_from: int, is_doubtful: bool
) -> None:
    last = manifest(3, saved_volume(), concurrentFrom=concurrent_from)
    stored = manifest(1, saved_volume()), manifest(2, saved_volume(), namespace="shop", concurrentFrom=2), last
    copies = recovery_choice.in_backups(stored, {"pvc-1": "shop/pvc-1"})
    with pytest.raises(CommandError, match="a rollback of namespace shop") if is_doubtful else nullcontext():
        restore_source.select(restoring(*stored, namespace="shop"))
    with pytest.raises(CommandError, match="rolled back") if is_doubtful else nullcontext():
        recovery_choice.check_not_rolled_back(copies[2], copies)
    recovery_choice.check_not_rolled_back(copies[1], copies)  # as after an undo


@pytest.mark.parametrize(("began", "is_doubtful"), [(99, True), (101, False)])
def test_nor_does_it_hide_one_that_has_saved_no_state(restoring: RequestFactory, began: int, is_doubtful: bool) -> None:
    spec = {"type": "Rollback", "title": "it", "node": "a", "backup": "bbbb1", "afterBackup": 1}
    status = {"phase": "Succeeded", "hasChanged": True, "completionTime": timestamps.format(100)}
    operation = msgspec.convert({"metadata": {"name": "a"}, "spec": spec, "status": status}, RestoreOperation)
    last = manifest(2, time=began, concurrentFrom=2)
    with pytest.raises(CommandError, match="--backup bbbb1") if is_doubtful else nullcontext():
        namespace_plan.check_not_rolled_back(restoring(last, namespace="shop"), last, operation)
