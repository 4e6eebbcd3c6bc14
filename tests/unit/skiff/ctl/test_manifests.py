"""What `-f` and `-l` mean together."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import httpx
import pytest

from skiff.ctl.failures import ErrorCollector
from skiff.ctl.manifest_loader import load
from skiff.errors import CommandError


def test_selector_filters_directory_manifests(tmp_path: Path) -> None:
    """`skiffctl delete -f DIRECTORY -l app=web` leaves the others alone."""
    for name in ("web", "db"):
        text = f"{{apiVersion: v1, kind: ConfigMap, metadata: {{name: {name}, labels: {{app: {name}}}}}}}"
        (tmp_path / f"{name}.yaml").write_text(text)
    ((_, found),) = load([str(tmp_path)], selector="app=web")
    assert found["metadata"]["name"] == "web"


def test_invalid_file_does_not_block_others(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for name, text in (
        ("a", "kind: A"),
        ("b", "a: [\n"),
        ("c", "apiVersion: v1\nkind: C"),
        ("d", "apiVersion: v1\nkind: D"),
    ):
        (tmp_path / f"{name}.yaml").write_text(text)
    failures = ErrorCollector()
    assert [one["kind"] for _, one in load([str(tmp_path)], failures=failures)] == ["C", "D"]
    output = capsys.readouterr().err
    assert failures.has_errors
    assert "apiVersion not set" in output
    assert "error parsing" in output


@pytest.mark.skipif(not any(map(shutil.which, ("kustomize", "kubectl"))), reason="there is no kubectl on this machine")
def test_kustomize_directory_is_built(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "web.yaml").write_text("{apiVersion: v1, kind: ConfigMap, metadata: {name: web}}")
    (tmp_path / "kustomization.yaml").write_text("{namePrefix: test-, resources: [web.yaml]}")
    ((_, found),) = load([], kustomize=str(tmp_path))
    assert found["metadata"]["name"] == "test-web"
    with pytest.raises(CommandError, match="elsewhere"):
        load([], kustomize=str(tmp_path / "elsewhere"))
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(CommandError, match="kustomize is not installed"):
        load([], kustomize=str(tmp_path))


def test_json_objects_may_follow_each_other(tmp_path: Path) -> None:
    """As `jq '.items[]'` writes them."""
    file = tmp_path / "all.json"
    text = "".join(json.dumps({"apiVersion": "v1", "kind": kind}, indent=1) + "\n" for kind in "AB")
    for end, kinds in (("", "AB"), ("---\n{apiVersion: v1, kind: C}", "ABC")):
        file.write_text(text + end)
        assert [one["kind"] for _, one in load([str(file)])] == list(kinds)
    file.write_text(text + '{"kind": ')
    with pytest.raises(CommandError, match="error parsing"):
        load([str(file)])


def test_a_server_of_manifests_may_pause_for_a_minute(monkeypatch: pytest.MonkeyPatch) -> None:
    def respond(_transport: object, request: httpx.Request) -> httpx.Response:
        if min(request.extensions["timeout"].values()) < 60:
            raise httpx.ReadTimeout("timed out")
        return httpx.Response(200, json={"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "late"}})

    monkeypatch.setattr(httpx.HTTPTransport, "handle_request", respond)
    assert [obj["metadata"]["name"] for _, obj in load(["http://127.0.0.1/app.json"])] == ["late"]
