"""`skiff compose up --watch` leaves a service's data alone."""

from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from apimachinery import Obj
from skiff.compose import develop, execute, lifecycle, watch
from skiff.compose.documents import SERVICE_LABEL
from skiff.compose.project import Selection
from skiff.compose.watch import Rule
from tests.unit.skiff.test_compose import project_of


async def test_sync_does_not_empty_a_mount(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(execute, "check_in_pod", run := AsyncMock())
    pod = {"spec": {"containers": [{"volumeMounts": [{"mountPath": "/app/var/data/"}]}]}}
    rule = Rule("app", "sync", tmp_path, "/app")
    removed = "var", "var/dat", "var/data", "var/data/.keep"
    await develop.sync(Mock(), pod, [(rule, tmp_path / name) for name in removed])
    assert [call.args[2] for call in run.call_args_list] == [["rm", "-rf", "/app/var/dat", "/app/var/data/.keep"]]


async def test_a_restart_rule_is_no_consent_to_lose_files(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    old_pod = {
        "kind": "Pod",
        "metadata": {"labels": {SERVICE_LABEL: "db"}},
        "spec": {"containers": [{"name": "db"}]},
        "status": {"containerStatuses": [{"name": "db", "state": {"running": {}}}]},
    }
    objects = AsyncMock(project=project_of(db={}), report=print)
    objects.pods.return_value = [old_pod]
    deployer = AsyncMock(apply=AsyncMock(return_value={}))
    monkeypatch.setattr(lifecycle, "Deployer", lambda _: deployer)
    monkeypatch.setattr(lifecycle, "target", Mock(facts=lambda *_: objects.project.cluster))
    monkeypatch.setattr(lifecycle, "_prepare_images", Mock())
    for name in ("ports", "_print_urls"):
        monkeypatch.setattr(lifecycle, name, AsyncMock())
    watcher = develop.Watcher(Mock(), objects, Mock(), Mock(), Mock())
    monkeypatch.setattr(watcher, "_load", AsyncMock())
    watcher._pending.add(Rule("db", "restart"))
    await watcher._up(lifecycle.UpOptions())
    deployer.apply.assert_not_called()
    assert "db would lose the files" in capsys.readouterr().err
    objects.pods.return_value = []
    await watcher._up(lifecycle.UpOptions())
    assert deployer.apply.call_args.kwargs["recreate"] == {"db"}


def pod_with_volume(container_id: str, volume: Obj) -> Obj:
    container = {"name": "app", "volumeMounts": [{"name": "data", "mountPath": "/app/data"}]}
    return {
        "metadata": {"uid": "pod"},
        "spec": {"containers": [container], "volumes": [{"name": "data", **volume}]},
        "status": {"containerStatuses": [{"name": "app", "containerID": container_id, "state": {"running": {}}}]},
    }


@pytest.mark.parametrize(
    ("volume", "is_kept"),
    [
        ({"persistentVolumeClaim": {}}, True),
        ({"hostPath": {}}, True),
        ({"emptyDir": {}}, True),
        ({"emptyDir": {"medium": "Memory"}}, False),
    ],
)
async def test_a_volume_gets_each_change_once(volume: Obj, is_kept: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(develop, "sync", sync := AsyncMock())
    objects = AsyncMock(project=project_of(app={}), report=print)
    watcher = develop.Watcher(Mock(), objects, Mock(), Mock(), Mock())
    rule = Rule("app", "sync", Path("/src"), "/app")
    code, data, late = ((rule, rule.source / name) for name in ("code", "data/file", "data/late"))
    objects.pods.side_effect = [[pod_with_volume("first", volume)], [], [pod_with_volume("second", volume)]]
    await watcher._handle({code, data, late})
    await watcher._handle({late})  # while no container runs
    await watcher._handle(set())
    assert sync.call_args.args[2] == ({code, late} if is_kept else {code, data, late})


@pytest.mark.parametrize(
    ("bound", "target", "expected"),
    [
        (".", "/mnt/src", set()),
        (".", "/app", {"/app/sub"}),
        (".", "/mnt/src/sub", set()),
        ("src/sub", "/app", {"/app/sub"}),
        ("src/sub", "/", {"/sub"}),
    ],
)
def test_a_bind_mount_prevents_only_a_sync_onto_its_own_source(
    tmp_path: Path, bound: str, target: str, expected: set[str]
) -> None:
    (tmp_path / "src/sub").mkdir(parents=True)
    entry = {"action": "sync", "path": f"{tmp_path}/src", "target": target}
    mount = {"type": "bind", "source": str(tmp_path / bound), "target": "/mnt"}
    states = watch.scan(project_of(app={"develop": {"watch": [entry]}, "volumes": [mount]}), Selection())
    assert {develop.container_path(rule, path) for rule, path in states if rule.target} == expected


async def test_a_newly_ignored_file_is_not_synced(tmp_path: Path) -> None:
    for name in ("ignored", "removed"):
        (tmp_path / name).touch()
    entry = {"action": "sync", "path": str(tmp_path), "target": "/app"}
    project = project_of(app={"build": {"context": str(tmp_path)}, "develop": {"watch": [entry]}})
    session = Mock(clock=Mock(monotonic=lambda: 0))
    watcher = develop.Watcher(session, Mock(project=project), Mock(), Selection(), Mock())
    watcher._states = await watcher._scan()
    watcher._synced["app"] = {change for change in watcher._states if change[0].target}
    (tmp_path / ".dockerignore").write_text("ignored")
    (tmp_path / "removed").unlink()
    assert {path.name for _, path in await watcher._next_changes()} == {".dockerignore", "removed"}
    assert {path.name for _, path in watcher._synced["app"]} == {"removed"}
