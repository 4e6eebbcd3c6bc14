"""A node never starts without its data, and stopping or deleting it leaves the owner's disks alone."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import click
import pytest

from component_base import mount_table
from skiff.commands.conventions import STATE_DIR
from skiff.commands.down import deletion_summary
from skiff.errors import CommandError
from skiff.health import local
from skiff.lifecycle import startup, teardown
from skiff.node.config import node_state, settings
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import created_resources, mounts, node_file_removal, storage_checks
from skiff.node.supervisor import status

NODE = ClusterSettings(node_name="a", node_ip="192.0.2.1")
WAL = "etcd/member/wal/0000000000000000-0000000000000000.wal"
VOLUMES = "kubelet/node-folders"
Bind = Callable[..., None]


def touch(path: Path) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.touch()
    return path


@pytest.fixture
def unrecorded(tmp_path: Path) -> Layout:
    """A node that has lost its records."""
    layout = Layout.of(tmp_path / "state")
    settings.save(layout.settings, NODE)
    for name in (WAL, "pki/ca.crt", "kubelet/pods/uid/etc-hosts", f"{VOLUMES}/pvc-1/rows"):
        touch(layout.state / name)
    return layout


@pytest.fixture
def layout(unrecorded: Layout) -> Layout:
    storage_checks.accept_current_storage(unrecorded)
    storage_checks.check_before_component_start(NODE, unrecorded, "apiserver")
    storage_checks.check(unrecorded)
    return unrecorded


@pytest.fixture
def bind(tmp_path: Path) -> Iterator[Bind]:
    if os.geteuid() != 0:
        pytest.skip("mounts need root")

    def mount(source: Path, target: Path, *options: str) -> None:
        for directory in (source, target):
            directory.mkdir(parents=True, exist_ok=True)
        subprocess.run(["mount", "--rbind", *options, source, target], check=True)

    yield mount
    for point in reversed(mounted(tmp_path)):
        subprocess.run(["umount", "--lazy", tmp_path / point], check=False)


def mounted(directory: Path) -> list[str]:
    return [
        os.path.relpath(point, directory)
        for point in mount_table.mount_points_under(str(directory), mount_table.read())
    ]


@pytest.mark.parametrize(
    ("lost", "component"),
    [("", "etcd"), ("etcd", "etcd"), ("etcd/member/wal", "etcd"), ("pki", "etcd"), (VOLUMES, "kubelet")],
)
def test_an_emptied_directory_stops_commands_and_restarts(layout: Layout, lost: str, component: str) -> None:
    shutil.rmtree(layout.state / lost)
    (layout.state / lost / "lost+found").mkdir(parents=True)
    with pytest.raises(CommandError, match=r"missing.*`skiff restore (cluster|volumes)`"):
        storage_checks.check(layout)
    with pytest.raises(CommandError, match="missing"):
        storage_checks.check_before_component_start(NODE, layout, component)
    assert [finding.fatal for finding in local.inspect_node(layout)] == [True]


def test_lost_volumes_can_be_accepted_but_not_a_lost_datastore(layout: Layout) -> None:
    shutil.rmtree(layout.state / VOLUMES)
    startup.accept_storage_changes(layout)
    storage_checks.check(layout)
    shutil.rmtree(layout.etcd)
    startup.accept_storage_changes(layout)
    with pytest.raises(CommandError, match="datastore"):
        storage_checks.check(layout)


def test_a_node_without_records_is_guarded(unrecorded: Layout, monkeypatch: pytest.MonkeyPatch) -> None:
    storage_checks.check(unrecorded)
    shutil.rmtree(unrecorded.etcd)
    with pytest.raises(CommandError, match="datastore"):
        storage_checks.check(unrecorded)
    shutil.rmtree(unrecorded.state)
    monkeypatch.setattr(storage_checks, "FSTAB", unrecorded.state.with_name("fstab"))
    storage_checks.FSTAB.write_text(
        f"# disks\n\nUUID=1 none swap\nUUID=2 /photos ext4\nUUID=3 {unrecorded.state}/ ext4 nofail\n"
    )
    assert storage_checks.missing_mounts(unrecorded) == [str(unrecorded.state)]


def test_an_interrupted_first_start_can_be_repeated_but_an_interrupted_join_creates_no_cluster(tmp_path: Path) -> None:
    layout = Layout.of(tmp_path)
    node_state.update(layout)
    settings.save(layout.settings, NODE)
    layout.etcd.mkdir()
    storage_checks.check(layout)
    node_state.update(layout, stage="joining")
    with pytest.raises(CommandError, match="`skiff join` again"):
        storage_checks.check(layout)


def test_a_copied_state_directory_starts(layout: Layout, tmp_path: Path) -> None:
    storage_checks.check(Layout.of(shutil.copytree(layout.state, tmp_path / "copy")))


@pytest.mark.root
@pytest.mark.parametrize("where", ["", "etcd", "kubelet", VOLUMES, f"{VOLUMES}/pvc-1"])
def test_a_disk_stays_mounted_and_the_outdated_copy_below_it_is_never_used(
    layout: Layout, tmp_path: Path, bind: Bind, where: str
) -> None:
    bind(shutil.copytree(layout.state / where, tmp_path / "disk"), layout.state / where)
    storage_checks.accept_current_storage(layout)
    bind(tmp_path / "secret", layout.kubelet / "pods/uid/volumes/secret")
    teardown.stop_node(layout, print)
    assert mounted(tmp_path) == [str(Path("state", where))]
    storage_checks.check(layout)
    subprocess.run(["umount", layout.state / where], check=True)
    with pytest.raises(CommandError, match="is not mounted"):
        storage_checks.check(layout)


@pytest.mark.root
def test_only_the_recorded_bind_mount_is_taken_off_a_disk(unrecorded: Layout, tmp_path: Path, bind: Bind) -> None:
    bind(shutil.copytree(unrecorded.kubelet, tmp_path / "disk"), unrecorded.kubelet, "--make-private")
    bind(unrecorded.kubelet, unrecorded.kubelet)
    created_resources.add(unrecorded, created_resources.MOUNT, str(unrecorded.kubelet))
    for _ in range(2):
        mounts.unmount(unrecorded)
        assert mounted(unrecorded.state) == ["kubelet"]


@pytest.mark.root
def test_unmounting_a_volume_does_not_propagate_to_the_owners_mounts(
    layout: Layout, tmp_path: Path, bind: Bind
) -> None:
    bind(tmp_path / "media", tmp_path / "media", "--make-rshared")
    bind(tmp_path / "disk", tmp_path / "media/films")
    before = mounted(tmp_path)
    bind(tmp_path / "media", layout.kubelet / "pods/uid/volumes/media")
    (tmp_path / "link").symlink_to(layout.state)
    mounts.unmount(Layout.of(tmp_path / "link"))
    assert mounted(tmp_path) == before


@pytest.mark.root
@pytest.mark.parametrize("where", ["etcd", "kubelet", VOLUMES, f"{VOLUMES}/pvc-1/nas", "kubelet/pods/uid/nas", "log/x"])
def test_delete_does_not_cross_into_other_data(layout: Layout, tmp_path: Path, bind: Bind, where: str) -> None:
    photo = touch(tmp_path / "disk/pvc-2_default_photos/1.jpg")
    for entry in list((layout.state / where).glob("*")):
        shutil.move(entry, tmp_path / "disk")
    bind(tmp_path / "disk", layout.state / where)
    assert node_file_removal.remove(layout) == [layout.state / where]
    created_resources.remove(layout)
    assert {path.name for path in tmp_path.rglob("*") if path.is_file()} == {photo.name}
    assert node_state.load(layout).stage == "new"


@pytest.mark.root
def test_delete_empties_an_unrecorded_bind_mount_onto_itself(layout: Layout, bind: Bind) -> None:
    bind(layout.kubelet, layout.kubelet)
    node_file_removal.remove(layout)
    assert list(layout.state.rglob("*")) == [layout.kubelet]


def test_components_that_run_old_code_are_reported(layout: Layout) -> None:
    argv = [sys.executable, "-c", "print(flush=True); open(0).read()"]
    layout.run.mkdir()
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        process.stdout.readline()
        started = {"kubelet": -1.0, "etcd": 1e12}
        both = [status.ProcessStatus(name=name, pid=process.pid, argv=argv, since=at) for name, at in started.items()]
        status.write_json(layout.status, status.ClusterStatus(supervisor_pid=0, started=0, processes=both))
        (finding,) = local.inspect_node(layout)
    assert finding.detail.endswith("old code is still running in kubelet")


@pytest.mark.parametrize("is_shared", [False, True])
def test_delete_keeps_volumes_that_another_host_uses(layout: Layout, tmp_path: Path, is_shared: bool) -> None:
    nas = tmp_path / "nas"
    rows, dump = touch(nas / "pvc-1/rows"), touch(nas / "pvc-1.tar.gz")
    (nas / storage_checks.VOLUMES_MARKER).write_text("host: other\n" if is_shared else "")
    settings.save(layout.settings, ClusterSettings(node_name="a", volumes_dir=str(nas), etcd_exposed=False))
    storage_checks.accept_current_storage(layout)
    assert any("1 volume" in line for line in deletion_summary(layout)) != is_shared
    teardown.DELETE[-1].run(teardown.TeardownContext(layout, print))
    assert rows.exists() == is_shared
    assert dump.exists()


@pytest.mark.parametrize("alias", ["link", "state/../state"])
def test_a_running_node_is_found_under_another_path(layout: Layout, tmp_path: Path, alias: str) -> None:
    (tmp_path / "link").symlink_to(layout.state)
    command = STATE_DIR(click.Command("any"))
    argv = ["sh", "-c", "echo; read line", f"--state-dir={layout.state}"]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as supervisor:
        assert supervisor.stdout is not None
        supervisor.stdout.readline()
        touch(layout.supervisor_pid).write_text(str(supervisor.pid))
        assert command.make_context("any", [f"--state-dir={tmp_path / alias}"]).params["state_dir"] == layout.state


def test_delete_keeps_preexisting_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("skiff.node.host.network.record_network_resources", lambda _: None)
    layout = Layout.of(tmp_path / "project")
    owned = {touch(layout.state / name) for name in ("log/my app.log", "builds/1/app", "pki/web.key")}
    for _ in range(2):
        startup.record_node(layout)
        for name in (WAL, "log/etcd.log", "pki/ca.key"):
            touch(layout.state / name)
    assert node_file_removal.remove(layout) == []
    assert {path for path in layout.state.rglob("*") if path.is_file()} == owned


@pytest.mark.parametrize(("flag", "name"), [("etcd.data-dir", "member/wal/0.wal"), ("etcd.wal-dir", "0.wal")])
def test_old_member_data_in_a_custom_directory_are_found(layout: Layout, tmp_path: Path, flag: str, name: str) -> None:
    settings.save(layout.settings, ClusterSettings(node_name="a", extra_config={flag: str(tmp_path / "ssd")}))
    storage_checks.check_no_custom_datastore(layout)
    touch(tmp_path / "ssd" / name)
    with pytest.raises(CommandError, match="move them aside"):
        storage_checks.check_no_custom_datastore(layout)
