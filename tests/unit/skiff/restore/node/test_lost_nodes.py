"""One restore brings back the data of all lost nodes, and accounts for every volume and host directory."""

import asyncio
import copy
import itertools
import json
import os
import shutil
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path
from unittest.mock import Mock

import msgspec
import pytest
from msgspec.structs import replace

from component_base import privileges
from contracts import revocations, sized_volumes
from contracts.revocations import Revocation, RevocationList
from contracts.storage_operations import SCHEDULES, BackupSpec, HostPath
from contracts.volume_records import Replica
from contracts.volumes import PROVISIONED_BY
from kubelet.volumes import worker_directories
from kubelet.volumes.local_path_store import LocalPathVolumeStore
from skiff.backup import cluster_backup, coverage
from skiff.commands import restore as restore_command
from skiff.errors import CommandError
from skiff.lifecycle import startup
from skiff.node.config import settings
from skiff.node.config.settings import Layout
from skiff.operations import file_move_journal
from skiff.operations.cluster import Volume
from skiff.pki import revocation
from skiff.repository import credentials, retention
from skiff.repository.records import Record
from skiff.repository.restic import Restic
from skiff.restore import node_phases
from skiff.restore.files import directory_exchange, host_path_restore
from skiff.restore.node import directory_plan, isolation
from skiff.restore.node.local_volumes import LocalVolumes
from tests.unit.skiff.backup.fakes import shop_pod
from tests.unit.skiff.restore.node.lost_cluster import LostCluster, make_keys, row

CLAIMS = "shop/data", "shop/log", "wiki/pages", "db/main", "far/db"
SAVED = dict.fromkeys(CLAIMS, "saved")


@pytest.fixture(scope="module")
def keys(tmp_path_factory: pytest.TempPathFactory) -> Layout:
    return make_keys(tmp_path_factory.mktemp("keys"))


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, keys: Layout) -> LostCluster:
    return LostCluster(tmp_path, monkeypatch, keys)


def without(*claims: str) -> dict[str, str]:
    return {claim: text for claim, text in SAVED.items() if claim not in claims}


def miss_a_moving_volume(site: LostCluster) -> None:
    """The second backup has "newer" data, but none of db/main, which is moving from b to a."""
    site.back_up()
    site.write("newer")
    site.edit_volume("pvc-4", "a", generation=1, replica=Replica("b", 1))
    assert "PVC db/main on node a is not backed up" in site.back_up()


def test_all_volumes_return_and_the_lost_nodes_are_locked_out(site: LostCluster) -> None:
    site.api.objects["nodes"][0]["spec"]["unschedulable"] = True
    site.back_up()
    output = site.restore()
    assert site.usable() == SAVED
    assert row(output, "far/db").startswith(f"w restored {site.backups[0].id} ")
    assert {name: node["spec"] for name, node in site.restored("minions").items()} == {"a": {}}
    revoked = RevocationList.parse(site.restored("configmaps")[f"kube-system/{revocations.NAME}"]["data"])
    assert [bool(revoked.generation(f"system:node:{name}")) for name in "abw"] == [False, True, True]
    assert revoked.revokes_node("uid-w")
    assert not any(isolation.RETAINED_LABEL in str(body) for body in site.restored("persistentvolumes").values())
    for caveat in ("join again", "adopt", "Retain", "on hold", "failover", "uncordon a"):
        assert caveat not in output


def test_a_node_that_is_not_named_keeps_its_volumes(site: LostCluster) -> None:
    site.back_up()
    assert "this backup has no node x, only a, b, w" in site.restore("--lost-node=a --lost-node=x", 1)
    output = site.restore("--lost-node=a --lost-node=b")
    assert (site.usable(), set(site.restored("minions"))) == (without("far/db"), {"a", "w"})
    assert row(output, "far/db") == "w on its node - - -"
    assert "--lost-node w" in output


def test_a_missed_volume_is_named_with_the_older_backup(site: LostCluster) -> None:
    miss_a_moving_volume(site)
    cells = row(site.restore(code=3), "db/main")
    assert cells.startswith("a missing - - only the older backup")
    assert f"`skiff restore pvc db/main --backup={site.backups[0].id}`" in cells
    assert site.usable() == dict.fromkeys(without("db/main"), "newer")


@pytest.mark.parametrize("consent", ["--use-older-backups", "--use=db/main={}", "prompt"])
def test_an_older_backup_is_used_with_consent(site: LostCluster, monkeypatch: pytest.MonkeyPatch, consent: str) -> None:
    miss_a_moving_volume(site)
    if consent == "prompt":
        monkeypatch.setattr(restore_command, "sys", Mock())
        site.restore("--all-nodes-lost", 3, "n\n")
        consent = "--keep-volumes"
    output = site.restore(f"--all-nodes-lost {consent.format(site.backups[0].id)}", answers="y\n")
    assert row(output, "db/main").startswith(f"a restored {site.backups[0].id} ")
    assert site.usable() == dict.fromkeys(CLAIMS, "newer") | {"db/main": "saved"}


def test_a_volume_that_moved_after_the_datastore_was_read_returns(site: LostCluster) -> None:
    site.earlier_objects["pvc-4"] = copy.deepcopy(site.edit_volume("pvc-4", "w"))
    site.edit_volume("pvc-4", "b")
    assert site.back_up() == []
    site.restore()
    assert site.usable() == SAVED


def test_volumes_of_one_pod_do_not_come_from_different_times(site: LostCluster) -> None:
    site.pods = [shop_pod("data", "log")]
    site.back_up()
    site.pods = []
    shutil.rmtree(site.file("pvc-1").parent)
    site.back_up()
    assert "belongs with PVC shop/log" in row(site.restore("--all-nodes-lost --use-older-backups", 3), "shop/data")
    assert site.usable() == without("shop/data")


def test_a_volume_without_any_backup_is_missing(site: LostCluster) -> None:
    shutil.rmtree(site.files["pvc-5"].parent)
    site.back_up()
    assert "neither this backup nor an earlier one" in row(site.restore(code=3), "far/db")
    assert Volume(site.restored("persistentvolumes")["pvc-5"]).node == "w"


@pytest.mark.parametrize(("lost", "code"), [("--all-nodes-lost", 0), ("--lost-node=a --lost-node=b", 3)])
def test_only_a_replica_on_a_remaining_node_comes_before_the_backup(site: LostCluster, lost: str, code: int) -> None:
    for name in ("pvc-1", "pvc-4"):
        site.edit_volume(name, replica=Replica("w", 4e9 if code == 0 else 1))
    site.back_up()
    assert ("`skiff volumes failover b`" in row(site.restore(lost, code), "db/main")) == bool(code)
    assert site.usable() == (without("db/main", "far/db") if code else SAVED)
    assert (Volume(site.restored("persistentvolumes")["pvc-1"]).record.replica is None) == (code == 0)


def test_what_does_not_fit_stays_out(site: LostCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    site.files["pvc-4"].with_name("large").write_bytes(os.urandom(2 << 20))
    site.back_up()
    monkeypatch.setattr(LocalVolumes, "spare_bytes", lambda _: 1 << 20)
    assert "`skiff restore pvc db/main --to NODE`" in row(site.restore(code=3), "db/main")
    assert site.usable() == without("db/main")


def test_the_pool_grows_for_sized_volumes(site: LostCluster) -> None:
    site.back_up()
    body = site.edit_volume("pvc-5")
    del body["spec"]["local"]
    body["spec"] |= sized_volumes.volume_source("pvc-5")
    body["metadata"]["annotations"][PROVISIONED_BY] = sized_volumes.DRIVER
    site.back_up()
    site.restore()
    assert 1.1 * (1 << 30) < settings.require(site.new).pool_bytes < 2 << 30
    assert site.usable() == SAVED
    site.new.config_file.write_text("pool-size: 1Gi")
    advice = f"pool-size: {settings.require(site.new).pool_size}"
    assert advice in site.restore("--all-nodes-lost --keep-volumes", 3)
    site.new.config_file.write_text(advice)
    site.restore("--all-nodes-lost --keep-volumes")


def test_a_failed_download_does_not_move_its_volume(site: LostCluster) -> None:
    site.back_up()
    site.restic_of("w").errors["/pvc-5/file"] = "no space left on device"
    assert "too little free space" in row(site.restore(code=3), "far/db")
    assert Volume(site.restored("persistentvolumes")["pvc-5"]).node == "w"


def test_a_dry_run_changes_nothing(site: LostCluster) -> None:
    miss_a_moving_volume(site)
    assert row(site.restore("--all-nodes-lost --dry-run", 3), "db/main").startswith("a missing")
    assert not site.new.state.exists()
    site.restore("--all-nodes-lost --use-older-backups")
    before = {path: path.read_bytes() for path in site.new.state.rglob("*") if path.is_file()}
    assert "overwrites its present data" in site.restore("--all-nodes-lost --use-older-backups --dry-run")
    after = {path: path.read_bytes() for path in site.new.state.rglob("*") if path.is_file() and path.stat().st_size}
    assert after == {path: data for path, data in before.items() if data}


def test_a_dry_run_does_not_let_a_host_start_after_a_killed_restore(site: LostCluster) -> None:
    site.back_up()
    site.new.restore_staging.mkdir(parents=True)
    site.restore("--all-nodes-lost --dry-run")
    with pytest.raises(CommandError, match="was interrupted"):
        file_move_journal.check_finished(site.new)


@pytest.mark.parametrize(("flag", "expected"), [("--keep-volumes", "since"), ("--overwrite-volumes", "saved")])
def test_a_repeated_restore_leaves_the_volumes_usable(site: LostCluster, flag: str, expected: str) -> None:
    site.back_up()
    site.restore()
    (site.new.default_volumes / "pvc-4/file").write_text("since")
    site.restore(f"--all-nodes-lost {flag}")
    assert site.usable() == SAVED | {"db/main": expected}


def test_a_stale_copy_does_not_stand_for_the_volume_of_a_lost_node(site: LostCluster) -> None:
    site.back_up()
    site.restore("--node=a")
    shutil.copytree(site.file("pvc-1").parent, site.new.default_volumes / "pvc-4")
    assert "an earlier copy" in row(site.restore("--all-nodes-lost --keep-volumes", 3), "db/main")
    assert site.usable() == without("db/main")


@pytest.mark.parametrize("copy_here", ["current", "deleted", "stale"])
def test_an_excluded_volume_counts_as_kept_only_if_it_is_taken_over(
    site: LostCluster, monkeypatch: pytest.MonkeyPatch, copy_here: str
) -> None:
    monkeypatch.setattr(coverage, "excluded_by_volume", lambda *_: {"pvc-5": (".",)})
    site.back_up()
    site.restore(code=3)
    store = LocalPathVolumeStore(site.new.default_volumes)
    (store.directory / "pvc-5/file").write_text("since")
    if copy_here == "deleted":
        store.delete("pvc-5", 1)
    elif copy_here == "stale":
        (store.copies / "pvc-5/state").unlink()
    site.restore("--all-nodes-lost --overwrite-volumes", 3 if copy_here == "stale" else 0)
    assert site.usable().get("far/db") == (None if copy_here == "stale" else "since")
    assert (store.directory / "pvc-5/file").read_text() == "since"


def test_a_replica_that_was_made_here_after_the_backup_comes_first(site: LostCluster) -> None:
    site.back_up()
    site.restore("--node=a")
    (site.new.default_volumes / ".skiff-copies/pvc-5/replica.0.4000000000000").mkdir(parents=True)
    assert "node a has a replica" in row(site.restore("--all-nodes-lost --keep-volumes", 3), "far/db")
    assert site.usable() == without("far/db")
    site.restore(f"--all-nodes-lost --keep-volumes --use=far/db={site.backups[0].id}")
    assert site.usable() == SAVED


def test_the_images_of_control_plane_nodes_are_merged(site: LostCluster) -> None:
    site.back_up()
    for node, names in (("a", ["both"]), ("b", ["both", "only-b"]), ("w", ["forged"])):
        entries = [f'{{"digest":"{node}","annotations":{{"io.containerd.image.name":"{name}"}}}}' for name in names]
        files = (site.restic_of("w") if node == "w" else site.restic).files[site.backups[0].node(node).snapshot]
        files |= dict.fromkeys(("/images", "/images/blobs", "/images/blobs/sha256"))
        files[f"/images/blobs/sha256/{node}"] = b""
        files["/images/index.json"] = f'{{"manifests":[{",".join(entries)}]}}'.encode()
    site.restore()
    index = (site.new.restored_images / "index.json").read_text()
    assert (index.count('"a"'), index.count('"b"'), "forged" in index) == (1, 1, False)
    assert sorted(path.name for path in site.new.restored_images.glob("blobs/*/*")) == ["a", "b"]


@pytest.mark.parametrize(("times", "newest"), [(("9.5", "10.5"), "b"), (("10.5", "9.5"), "a")])
def test_the_newest_build_of_a_tag_is_restored(site: LostCluster, times: tuple[str, str], newest: str) -> None:
    site.back_up()
    for node, time in zip("ab", times, strict=True):
        entry = {"digest": node, "annotations": {"io.containerd.image.name": "both", "skiff.dev/loaded": time}}
        files = site.restic.files[site.backups[0].node(node).snapshot]
        files |= dict.fromkeys(("/images", "/images/blobs", "/images/blobs/sha256"))
        files[f"/images/blobs/sha256/{node}"] = b""
        files["/images/index.json"] = json.dumps({"manifests": [entry]}).encode()
    site.restore()
    [entry] = json.loads((site.new.restored_images / "index.json").read_text())["manifests"]
    assert entry["digest"] == newest


@pytest.fixture
def photos(site: LostCluster, tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A directory of the worker, which a Deployment there uses."""
    if not privileges.can_mount():
        pytest.skip("needs root")
    for module in ("host_path_restore", "directory_exchange"):
        monkeypatch.setattr(f"skiff.restore.files.{module}.sync_filesystem", lambda _: None)
    path = tmp_path_factory.mktemp("host") / "photos"
    path.mkdir()
    for name in ("1", "2"):
        (path / name).write_text("photo")
    spec = {
        "nodeSelector": {"kubernetes.io/hostname": "w"},
        "containers": [{"volumeMounts": [{"name": "data"}]}],
        "volumes": [{"name": "data", "hostPath": {"path": str(path)}}],
    }
    body = {"metadata": {"name": "photos", "namespace": "x"}, "spec": {"template": {"spec": spec}}}
    site.api.add("/apis/apps/v1/deployments", body | {"apiVersion": "apps/v1"})
    site.schedule["spec"]["hostPaths"] = [{"node": "w", "path": str(path)}]
    assert site.back_up() == []
    shutil.rmtree(path)
    return path


def places(site: LostCluster) -> tuple[str, str]:
    """Returns the node that the restored Deployment selects, and the one whose directory the schedule includes."""
    pod = site.restored("deployments")["x/photos"]["spec"]["template"]["spec"]
    [schedule] = site.restored("storage.skiff.dev/clusterbackupschedules").values()
    return pod["nodeSelector"]["kubernetes.io/hostname"], schedule["spec"]["hostPaths"][0]["node"]


def test_a_host_directory_returns_with_its_workload_and_its_schedule(site: LostCluster, photos: Path) -> None:
    for result in ("restored", "kept"):
        assert row(site.restore("--all-nodes-lost --keep-volumes"), f"w:{photos}").startswith(f"w {result} ")
        assert (sorted(os.listdir(photos)), places(site)) == (["1", "2"], ("a", "a"))


@pytest.mark.parametrize("cause", ["other files", "damage"])
def test_a_workload_does_not_follow_a_directory_that_is_missing(site: LostCluster, photos: Path, cause: str) -> None:
    if cause == "damage":
        [name] = (entry.name for entry in site.backups[0].volumes if entry.hostPath)
        site.restic_of("w").errors[f"/{name}/2"] = "bad pack"
    else:
        photos.mkdir()
        (photos / "other").touch()
    output = site.restore(code=3)
    assert f"`skiff restore directory w:{photos} --backup={site.backups[0].id} --to=a`" in row(output, f"w:{photos}")
    assert "deployments/photos in namespace x cannot run on a" in output
    assert ((photos / "1").exists(), places(site)) == (False, ("w", "w"))


@pytest.mark.parametrize("change", ["another backup", "a start", "files after a killed download"])
def test_only_what_this_restore_has_filled_counts_as_restored(site: LostCluster, photos: Path, change: str) -> None:
    if change == "files after a killed download":
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(host_path_restore, "_extract", Mock(side_effect=Killed))
            with pytest.raises(Killed):
                site.restore()
        photos.mkdir()
        (photos / "checkout").touch()
    else:
        site.restore()
    if change == "a start":
        startup._record_storage(Mock(layout=site.new, node=settings.require(site.new)))
    elif change == "another backup":
        site.back_up()
    assert "has other files there" in row(site.restore("--all-nodes-lost --keep-volumes", 3), f"w:{photos}")
    assert places(site) == ("w", "w")


def test_other_files_do_not_pass_for_the_nodes_own_directory_in_a_repetition(site: LostCluster, photos: Path) -> None:
    photos.mkdir()
    (photos / "saved").touch()
    site.schedule["spec"]["hostPaths"][0]["node"] = "a"
    site.back_up()
    (photos / "saved").rename(photos / "checkout")
    for _ in range(2):
        assert "has other files there" in row(site.restore("--all-nodes-lost --keep-volumes", 3), f"a:{photos}")


@pytest.mark.parametrize("is_node_removed", [False, True])
def test_the_last_backup_of_a_missing_directory_does_not_expire(
    site: LostCluster, photos: Path, monkeypatch: pytest.MonkeyPatch, is_node_removed: bool
) -> None:
    [last] = site.backups
    monkeypatch.setattr(retention, "UNCONFIRMED_SECONDS", 0.0)
    site.schedule["spec"]["keep"] = 1
    if is_node_removed:
        site.api.objects["nodes"].pop()
        site.volumes.pop()
    for _ in range(4):
        assert str(photos) in "".join(site.back_up())
    assert (len(site.backups), site.backups[0].id) == (2, last.id)


def test_a_volume_that_keeps_a_stale_copy_is_not_taken_over(site: LostCluster) -> None:
    site.add_volume("pvc-6", "db/log", "b")
    site.back_up()
    volumes = [replace(v, group="db") if v.node == "b" else v for v in site.backups[0].volumes]
    backup = replace(site.backups[0], volumes=tuple(volumes))
    site.restic.listing[-1]["tags"] = Record(cluster_id="ours", sequence=1, manifest=backup).tags()
    site.restore("--node=a")
    shutil.copytree(site.file("pvc-1").parent, site.new.default_volumes / "pvc-4")
    site.restic.errors["/pvc-6/file"] = "no space left on device"
    assert "keeps its present data" in row(site.restore("--all-nodes-lost --overwrite-volumes", 3), "db/main")
    assert Volume(site.restored("persistentvolumes")["pvc-4"]).node == "b"


def test_an_emptied_directory_needs_the_consent_to_an_older_backup(site: LostCluster, photos: Path) -> None:
    photos.mkdir()
    site.back_up()
    assert "--use-older-backups" in row(site.restore(code=3), f"w:{photos}")
    site.restore("--all-nodes-lost --keep-volumes --use-older-backups")
    assert (photos / "1").exists()


def test_a_copy_cannot_be_chosen_for_what_would_not_get_it(site: LostCluster, photos: Path) -> None:
    backup = site.backups[0].id
    assert "`skiff restore directory`" in site.restore(f"--all-nodes-lost --use=w:{photos}={backup}", 1)
    assert "has no PVC far/db" in site.restore(f"--node=a --use=far/db={backup}", 1)


def test_data_are_not_left_on_a_node_that_was_removed_after_the_backup(site: LostCluster, photos: Path) -> None:
    site.restore("--node=a")
    (site.new.pki / revocation.FILE).write_bytes(msgspec.json.encode([Revocation("user", "system:node:w", 5)]))
    output = site.restore("--node=a --keep-volumes", 3)
    for label in ("far/db", f"w:{photos}"):
        assert row(output, label).startswith("w missing - - node w had been removed; if it has joined again with its")
    assert row(output, "db/main") == "b on its node - - -"
    site.restore("--all-nodes-lost --keep-volumes")
    assert site.usable() == SAVED


def test_a_directory_of_a_long_gone_node_gets_advice_that_helps(site: LostCluster, photos: Path) -> None:
    site.schedule["spec"]["hostPaths"].append({"node": "gone", "path": "/srv/old"})
    site.back_up()
    assert "--skip-volume gone:/srv/old" in row(site.restore("--node=a", 3), "gone:/srv/old")
    site.restore("--node=a --keep-volumes --skip-volume gone:/srv/old")


def back_up_by_another_schedule(site: LostCluster, *directories: Path) -> None:
    spec = site.schedule["spec"] | {"hostPaths": [{"node": "w", "path": str(path)} for path in directories]}
    site.api.add(SCHEDULES, site.schedule | {"metadata": {"name": "offsite"}, "spec": spec})
    assert asyncio.run(cluster_backup.start(site.cluster, BackupSpec(schedule="offsite", scheduled=True))) == []


def test_a_directory_that_only_another_schedule_includes_is_accounted_for(site: LostCluster, photos: Path) -> None:
    back_up_by_another_schedule(site)
    assert "--use-older-backups" in row(site.restore(code=3), f"w:{photos}")
    assert "skipped" in row(
        site.restore(f"--node=a --lost-node=w --keep-volumes --skip-volume=w:{photos}", 3), f"w:{photos}"
    )
    site.restore("--all-nodes-lost --keep-volumes --use-older-backups")
    assert sorted(os.listdir(photos)) == ["1", "2"]


def test_an_older_backup_of_a_parent_does_not_replace_a_newer_directory(site: LostCluster, photos: Path) -> None:
    (photos / "raw").mkdir(parents=True)
    (photos / "raw/3").touch()
    back_up_by_another_schedule(site, photos / "raw")
    shutil.rmtree(photos)
    output = site.restore("--all-nodes-lost --use-older-backups", 3)
    assert f"with w:{photos}/raw in it" in row(output, f"w:{photos}")
    assert (photos / "raw/3").exists()


def test_the_backup_from_before_a_directory_shrank_is_named(site: LostCluster, photos: Path) -> None:
    photos.mkdir()
    for size in (1 << 20, 1):
        (photos / "db").write_bytes(os.urandom(size))
        site.back_up()
    shutil.rmtree(photos)
    cells = row(site.restore(code=3), f"w:{photos}")
    assert cells.startswith(f"w restored {site.backups[-1].id} ")
    assert f"--backup={site.backups[-2].id} --to=a`" in cells


def test_a_directory_that_has_long_been_small_is_no_problem(
    site: LostCluster, photos: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    photos.mkdir()
    for size in (1 << 20, 1, 1):
        (photos / "db").write_bytes(os.urandom(size))
        site.back_up()
    shutil.rmtree(photos)
    assert "much smaller than in the backup of 20" in site.restore("--all-nodes-lost --dry-run", 3)
    monkeypatch.setattr(directory_plan, "PREDECESSOR_SECONDS", site.backups[-1].time - site.backups[-2].time)
    assert "much smaller" not in site.restore()


def test_the_stored_schedule_follows_a_restored_directory(site: LostCluster, photos: Path) -> None:
    """The next start publishes it if it is newer than the backup."""
    site.restore("--node=a")
    [entry] = credentials.load(site.new).values()
    spec = replace(entry.spec, hostPaths=(HostPath(node="w", path=str(photos)),), credentialsRevision=1 << 50)
    credentials.save(site.new, "default", replace(entry, spec=spec))
    site.restore("--all-nodes-lost --keep-volumes")
    stored = credentials.load(site.new)["default"]
    assert (stored.access, list(map(str, stored.spec.hostPaths))) == (entry.access, [f"a:{photos}"])


@pytest.mark.parametrize("leads_out", [False, True])
def test_a_workload_does_not_follow_a_link_out_of_its_directory(
    site: LostCluster, photos: Path, monkeypatch: pytest.MonkeyPatch, leads_out: bool
) -> None:
    def extract_with_link(layout: Layout, restic: Restic, request: host_path_restore.Request, work: Path) -> None:
        extract(layout, restic, request, work)
        (work / directory_exchange.DOWNLOAD / request.name / "www").symlink_to(target)

    extract, target = host_path_restore._extract, site.new.pki if leads_out else photos / "raw"
    monkeypatch.setattr(host_path_restore, "_extract", extract_with_link)
    site.api.objects["deployments"][0]["spec"]["template"]["spec"]["volumes"][0]["hostPath"]["path"] += "/www"
    (photos / "raw").mkdir(parents=True)
    (photos / "raw/1").write_text("photo")
    site.back_up()
    shutil.rmtree(photos)
    assert ("a symbolic link leads it" in site.restore(code=3 if leads_out else 0)) == leads_out
    assert (places(site)[0], (photos / "www").readlink()) == ("w" if leads_out else "a", target)
    with pytest.raises(PermissionError) if leads_out else nullcontext():
        worker_directories.resolve(site.new.kubelet_root, f"{photos}/www")


def test_a_kubelet_with_another_root_directory_knows_a_workers_directories(
    site: LostCluster, photos: Path, tmp_path: Path
) -> None:
    site.restore("--node=a")
    flags = {"kubelet.root-dir": str(tmp_path / "custom")}
    settings.save(site.new.settings, replace(settings.require(site.new), extra_config=flags))
    site.restore("--all-nodes-lost --keep-volumes")
    assert worker_directories.resolve(tmp_path / "custom", f"{photos}/1")


class Killed(BaseException):
    pass


def run_until(site: LostCluster, step: int) -> bool:
    """Kills the restore before its step number `step`, which is a phase or a rename. Returns whether it had as many.

    As after SIGKILL, its clean-up changes nothing.
    """
    steps, is_dead = itertools.count(), False

    def guarded(function: Callable[..., object], is_step: bool) -> Callable[..., object]:
        def call(*arguments: object, **keywords: object) -> object:
            nonlocal is_dead
            if is_dead or (is_step and next(steps) == step):
                is_dead = True
                raise Killed
            return function(*arguments, **keywords)

        return call

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(node_phases, "failpoint", guarded(lambda _: None, True))
        for name in ("rename", "replace", "unlink", "rmdir", "mkdir"):
            patch.setattr(os, name, guarded(getattr(os, name), name in ("rename", "replace")))
        try:
            site.restore("--all-nodes-lost --keep-volumes")
        except Killed:
            return True
    return False


@pytest.mark.timeout(1200)
@pytest.mark.parametrize("stride", [pytest.param(1, marks=pytest.mark.long), pytest.param(29, marks=pytest.mark.slow)])
def test_a_killed_restore_starts_no_pod_and_can_be_repeated(site: LostCluster, photos: Path, stride: int) -> None:
    for step in itertools.count(0, stride):
        site.new = Layout.of(site.directory / f"new-{step}")
        if not run_until(site, step):
            break
        try:
            file_move_journal.check_finished(site.new)
        except CommandError:
            pass  # `skiff up` rejects it
        else:
            assert (site.usable(), sorted(os.listdir(photos))) == (SAVED, ["1", "2"]), step
        output = site.restore("--all-nodes-lost --keep-volumes")
        file_move_journal.check_finished(site.new)
        assert (site.usable(), sorted(os.listdir(photos)), places(site)) == (SAVED, ["1", "2"], ("a", "a")), step
        assert " missing " not in output
        shutil.rmtree(photos)
    assert step > 50
    print(f"killed at {step // stride} of {step} steps")
