"""`skiff compose up --watch` leaves a service's data alone."""

from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from skiff.compose import develop, execute, lifecycle
from skiff.compose.documents import SERVICE_LABEL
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
