"""Host directories on an untidy host, with real mounts and a repository in memory."""

import errno
import os
import re
import shutil
import struct
from collections.abc import Sequence
from pathlib import Path
from unittest.mock import Mock

import pytest

from apimachinery import Obj
from component_base import privileges
from component_base.durability import write_private
from skiff.backup import host_paths
from skiff.errors import CommandError
from skiff.node.host import mounts
from skiff.restore.files import directory_exchange
from tests.unit.skiff.backup.fakes import FakeNode, shop_pod, skip_datastore


@pytest.fixture
def app(tmp_path: Path) -> Path:
    for name in ("db/file", "file"):
        write_private(tmp_path / "app" / name, b"saved")
    return tmp_path / "app"


@pytest.fixture
def node(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch, app: Path) -> FakeNode:
    """Has a backup of `app`."""
    if not privileges.can_mount():
        pytest.skip("needs root")
    node = FakeNode(tmp_path_factory.mktemp("node"), monkeypatch)
    monkeypatch.setattr("skiff.restore.files.host_directories.Restic", lambda *_, **__: node.restic)
    for module in ("host_path_restore", "directory_exchange"):
        monkeypatch.setattr(f"skiff.restore.files.{module}.sync_filesystem", lambda _: None)
    node.skiff(f"backup schedule set --include-path={app}")
    return node


def test_the_owner_of_the_parent_cannot_redirect_the_download(node: FakeNode, app: Path) -> None:
    def restore(snapshot: str, names: Sequence[str], target: Path) -> object:
        target = target.resolve()  # as for the real restic
        [work] = app.parent.glob(".skiff-replaced-*")
        work.rename(app.parent / "moved")
        work.mkdir()
        return original(snapshot, names, target)

    original, node.restic.restore_readable = node.restic.restore_readable, restore
    node.skiff(f"restore directory {app} --yes")
    assert not list(app.parent.glob(".skiff-replaced-*/*"))


def test_restored_files_do_not_inherit_the_acl_of_the_parent(node: FakeNode, app: Path) -> None:
    # Tag, permissions and ID for the owner, user 70, the group, the mask and others.
    entries = (1, 7, -1), (2, 7, 70), (4, 0, -1), (16, 7, -1), (32, 0, -1)
    acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)
    os.setxattr(app.parent, "system.posix_acl_default", acl)
    node.skiff(f"restore directory {app} --yes")
    assert "system.posix_acl_access" not in os.listxattr(app / "file")


def test_a_failed_exchange_is_undone(node: FakeNode, app: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def rename(source: Path, target: Path) -> None:
        if source.name == "immutable":
            raise PermissionError(errno.EPERM, "Operation not permitted")
        os.replace(source, target)

    names = "db/file", "file", "immutable"
    for name in names:
        (app / name).write_text("new")
    monkeypatch.setattr(os, "rename", rename)
    node.skiff(f"restore directory {app} --yes", 1)
    assert {(app / name).read_text() for name in names} == {"new"}
    assert os.listdir(app.parent) == ["app"]


def test_the_download_of_a_killed_restore_is_removed(node: FakeNode, app: Path) -> None:
    [name] = (volume.name for volume in node.backups[-1].volumes if volume.hostPath)
    (work := app.parent / ".skiff-replaced-1-app").mkdir(0o700)
    for path in (f"download/{name}/file", "files/file"):
        write_private(work / path, b"left")
    node.skiff(f"restore directory {app} --yes")
    assert sorted(work.rglob("*")) == [work / "files", work / "files/file"]


def test_half_of_a_restore_is_not_backed_up(node: FakeNode, app: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch:  # it fails after the files have moved aside, and so does undoing that
        patch.setattr(directory_exchange._Steps, "_record", Mock(side_effect=OSError("no space left")))
        assert "`skiff restore continue`" in node.skiff(f"restore directory {app} --yes", 1)
    assert not os.listdir(app)
    with pytest.raises(CommandError, match="`skiff restore continue`"), host_paths.mounted(node.layout, Mock()):
        pass
    node.skiff("restore continue")
    assert (app / "db/file").exists()


def writer(path: Path, *claims: str, namespace: str = "shop") -> Obj:
    pod = shop_pod(*claims)
    pod["metadata"]["namespace"], pod["spec"]["nodeName"] = namespace, "a"
    pod["spec"]["volumes"].append({"name": "host", "hostPath": {"path": str(path)}})
    pod["spec"]["containers"][0]["volumeMounts"].append({"name": "host"})
    return pod


def test_a_volume_behind_a_link_does_not_count_as_included(node: FakeNode, app: Path) -> None:
    write_private(app.parent / "disk/photo", b"saved")
    (app / "library").symlink_to("../disk")
    node.pods = [writer(app / "library"), writer(app / "db")]
    [problem] = node.back_up()
    assert f"--include-path a:{app}/library`" in problem
    node.skiff(f"backup schedule set --include-path={app}/library")
    assert "warning" not in node.skiff("backup schedule run")
    shutil.rmtree(app)
    assert "alone first" in node.skiff(f"restore directory {app} {app}/library --yes", 1)


def test_a_pod_that_uses_it_through_a_link_prevents_the_restore(
    node: FakeNode, app: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (app.parent / "alias").symlink_to("app")
    node.pods = [writer(app.parent / "alias/db")]
    monkeypatch.setattr(mounts, "component_mounts", lambda _: ["of the pod"])
    assert "pod shop/app uses" in node.skiff(f"restore directory {app} --yes", 1)


def test_a_pod_that_starts_during_the_download_prevents_the_restore(
    node: FakeNode, app: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def restore(*arguments: object) -> object:
        node.pods = [writer(app / "db")]
        return original(*arguments)

    original, node.restic.restore_readable = node.restic.restore_readable, restore
    monkeypatch.setattr(mounts, "component_mounts", lambda _: ["of the pod"])
    (app / "db/file").write_text("new")
    assert "pod shop/app uses" in node.skiff(f"restore directory {app} --yes", 1)
    assert ((app / "db/file").read_text(), os.listdir(app.parent)) == ("new", ["app"])


def test_it_is_captured_with_the_pvc_of_its_application(node: FakeNode, app: Path) -> None:
    node.pods = [writer(app.parent, namespace="files"), writer(app / "db", "data")]
    node.back_up()
    assert {volume.label for volume in node.backups[-1].volumes if volume.group} == {f"a:{app}", "shop/data"}


def test_empty_directories_do_not_pass_for_its_files(node: FakeNode, app: Path) -> None:
    restore = "restore volumes --keep-volumes"
    (app / "file").unlink()
    assert "keeps its present data" in node.skiff(restore)
    (app / "db/file").unlink()
    assert f"restore directory a:{app}" in node.skiff(restore, 3)
    node.back_up()  # as when a replaced node joins
    assert f"--backup={node.backups[0].id}" in node.skiff(restore, 3)
    node.skiff(f"{restore} --backup={node.backups[-1].id}")


def test_freshly_initialized_files_do_not_pass_for_its_own(node: FakeNode, app: Path) -> None:
    restore = "restore volumes --keep-volumes"
    (app / "db/tables").write_bytes(os.urandom(1 << 20))
    node.back_up()
    command = f"restore directory a:{app} --backup={node.backups[-1].id}"
    (app / "db/tables").unlink()
    assert command in node.skiff(restore, 3)
    node.back_up()  # as when a replaced node joins
    assert command in node.skiff(restore, 3)
    node.skiff(f"{restore} --backup={node.backups[-1].id}")
    node.skiff(f"{command} --yes")
    node.skiff(restore)


def test_an_interrupted_restore_still_names_it(node: FakeNode, app: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    skip_datastore(monkeypatch, node)
    monkeypatch.setattr("skiff.lifecycle.teardown.stop_node", lambda *_: None)
    shutil.rmtree(app)
    restore = f"restore cluster --backup={node.backups[0].id} --overwrite-volumes --yes"
    with monkeypatch.context() as patch:
        patch.setattr("skiff.operations.file_move_journal.move", Mock(side_effect=OSError("power loss")))
        node.skiff(restore, 1)
    assert re.search(rf"a:{app} +a +restored", node.skiff(restore))
    assert (app / "db/file").read_text() == "saved"


@pytest.mark.parametrize("state", ["Ready", "NotReady", "removed"])
def test_on_another_node_it_names_the_workloads_that_wait_for_the_lost_one(
    node: FakeNode, app: Path, state: str
) -> None:
    node.add_node("b", "control-plane")
    for name, path in (("photos", app / "db"), ("unrelated", app.with_name("other"))):
        spec = writer(path)["spec"] | {"nodeName": "", "nodeSelector": {"kubernetes.io/hostname": "a"}}
        body = {"metadata": {"name": name, "namespace": "shop"}, "spec": {"template": {"spec": spec}}}
        node.api.add("/apis/apps/v1/deployments", body)
    node.api.objects["nodes"][0]["status"]["conditions"][0]["status"] = str(state == "Ready")
    if state == "removed":
        del node.api.objects["nodes"][0]
    output = node.skiff(f"restore directory a:{app} --to=b --yes", 0 if state == "Ready" else 3)
    patch = '{"spec":{"template":{"spec":{"nodeSelector":{"kubernetes.io/hostname":"b"}}}}}'
    assert (f"kubectl patch -n shop deployments/photos -p '{patch}'" in output) == (state != "Ready")
    assert "unrelated" not in output


@pytest.mark.parametrize(
    ("resource", "owner", "phase", "is_named"),
    [
        *((resource, "", "", True) for resource in ("daemonsets", "replicasets", "replicationcontrollers", "cronjobs")),
        ("jobs", "", "", True),
        ("jobs", "CronJob", "", True),
        ("jobs", "", "Complete", False),
        ("replicasets", "Deployment", "", False),
        ("pods", "", "Pending", True),
        ("pods", "Database", "Pending", True),
        ("pods", "ReplicaSet", "Pending", False),
        ("pods", "", "Succeeded", False),
    ],
)
def test_any_kind_can_wait_for_the_lost_node(
    node: FakeNode, app: Path, resource: str, owner: str, phase: str, is_named: bool
) -> None:
    node.add_node("b", "control-plane")
    del node.api.objects["nodes"][0]
    pod = {"spec": writer(app)["spec"] | {"nodeName": "", "nodeSelector": {"kubernetes.io/hostname": "a"}}}
    workload = {"spec": {"template": pod}}
    body: Obj = {"pods": pod, "cronjobs": {"spec": {"jobTemplate": workload}}}.get(resource, workload)
    owners = [{"kind": owner, "controller": True}] if owner else []
    body["metadata"] = {"name": "photos", "namespace": "shop", "ownerReferences": owners}
    body["status"] = {"phase": phase, "conditions": [{"type": phase, "status": "True"}]}
    node.api.add(f"/api/v1/{resource}", body)
    output = node.skiff(f"restore directory a:{app} --to=b --yes", 3 if is_named else 0)
    assert (f"{resource}/photos" in output) == is_named


def _affinity(part: str, key: str, *values: str) -> Obj:
    required = {"nodeSelectorTerms": [{part: [{"key": key, "operator": "In", "values": list(values)}]}]}
    return {"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": required}}}


@pytest.mark.parametrize("is_removed", [False, True])
def test_any_way_of_selecting_the_lost_node_is_named(node: FakeNode, app: Path, is_removed: bool) -> None:
    hostname = "kubernetes.io/hostname"
    selections = {
        "name": {"nodeName": "a"},
        "both": {"nodeName": "a", "nodeSelector": {hostname: "a"}},
        "label": {"nodeSelector": {"disk": "large"}},
        "label-and-hostname": {"nodeSelector": {"disk": "large", hostname: "a"}},
        "affinity": _affinity("matchExpressions", hostname, "a"),
        "field": _affinity("matchFields", "metadata.name", "a"),
        "either-node": _affinity("matchExpressions", hostname, "a", "b"),
        "third-too": _affinity("matchExpressions", hostname, "a", "c"),
        "third-only": {"nodeName": "c"},
        "stopped": {"nodeSelector": {"backup.skiff.dev/stopped": "true"}},
        "any-node": {},
        "never-ran": {"nodeSelector": {"gpu": "yes"}},
    }
    node.add_node("b", "control-plane")
    node.add_node("c", "worker")
    lost = node.api.objects["nodes"].pop(0) if is_removed else node.api.objects["nodes"][0]
    lost["metadata"]["labels"]["disk"], lost["status"]["conditions"][0]["status"] = "large", "Unknown"
    for name, selection in selections.items():
        template = {"spec": writer(app)["spec"] | {"nodeName": ""} | selection}
        metadata = {"name": name, "namespace": "shop"}
        node.api.add("/apis/apps/v1/deployments", {"metadata": metadata, "spec": {"template": template}})
    bound = writer(app)  # its operator replaces it, and has not asked for that node
    bound["metadata"]["ownerReferences"] = [{"kind": "Database", "controller": True}]
    node.api.add("/api/v1/pods", bound)
    output = node.skiff(f"restore directory a:{app} --to=b --yes", 3)
    named = dict(re.findall(r"/(\S+) in namespace shop cannot run(.*)", output))
    assert '{"nodeName":"b"}' in named.pop("name")
    assert '{"nodeName":"b","nodeSelector":{"kubernetes.io/hostname":"b"}}' in named.pop("both")
    assert bool(named.pop("never-ran", "")) == is_removed, "the labels of a removed node are unknown"
    assert set(named) == {"label", "label-and-hostname", "affinity", "field", "third-too"}
    assert not any("kubectl patch" in text for text in named.values()), "no patch of the hostname would move these"


def test_a_removed_node_is_no_target(node: FakeNode, app: Path) -> None:
    assert "with --to" in node.skiff(f"restore directory {app} --as=removed:{app} --yes", 1)
