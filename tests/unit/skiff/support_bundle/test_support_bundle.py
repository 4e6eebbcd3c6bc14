"""Planted secrets stay out of a support bundle. tests/e2e/test_health.py plants them in a running cluster."""

import json
import secrets
from pathlib import Path

import pytest
from click.testing import CliRunner

from component_base.clock import SystemClock
from skiff.__main__ import root
from skiff.health import registry
from skiff.health.report import HealthReport
from skiff.node.config import settings
from skiff.support_bundle import collection, objects, redaction
from skiff.support_bundle.redaction import WORD, Redactor
from tests.support.support_bundles import read_bundle


@pytest.mark.parametrize(
    "line",
    [
        "proxy http://me:sesame@proxy:3128 failed",
        "rest:https://me:a/b@sesame@host/repository",
        "GET https://host/blob?signature=sesame",
        "Authorization: Bearer sesame",
        "--db-password=sesame",
        '{"token": "open sesame"}',
        "-----BEGIN EC PRIVATE KEY-----\nsesame\n",
        "Readiness probe failed: sesame",
        'exec: "run sesame": not found',
    ],
)
def test_ordinary_words_are_removed_where_credentials_stand(line: str) -> None:
    assert "sesame" not in Redactor(WORD.findall(line.lower()), (), ()).text(line)


def test_only_known_words_names_and_addresses_remain() -> None:
    redactor = Redactor(["pod", "at", "open", "door"], ["shop-x7k2p"], ["open door", "shop-x7k2p", "2026-01-02"])
    line = "2026-01-02T03:04:05.678Z pod shop-x7k2p at 10.0.0.1:6443 [fd00::1] 250ms"
    assert redactor.text(line) == line
    assert redactor.text("at open door") == "at <redacted>"
    first, second, third = redactor.text("pod-hunter2 pod-hunter2 4111111111111111").split()
    assert first == second != third
    assert {first[0], third[0]} == {"<"}


def test_values_do_not_interfere_with_each_other() -> None:
    redactor = Redactor(["at", "the", "open", "door"], (), ["at the open", "open door", "<redacted", "redacted>"])
    assert redactor.text("at the open door.") == "<redacted>."


@pytest.mark.parametrize(("limit", "incomplete"), [(1, ["redaction"]), (2, [])])
def test_too_many_values_are_reported(
    limit: int, incomplete: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(redaction, "MAX_VALUES", limit)
    monkeypatch.setattr(registry, "run_checks", lambda *_, **__: HealthReport())
    part = collection.Part(secrets=["123456", "654321"])
    monkeypatch.setattr(collection, "_jobs", lambda *_: [("secrets", lambda: [part])])
    assert collection.collect(settings.Layout.of(tmp_path), SystemClock(), 30, print)[1] == incomplete


def test_only_listed_fields_remain() -> None:
    container = {"name": "c", "env": [{"name": "A", "value": "one"}], "args": ["--b=two"], "newField": "x"}
    pod = {"metadata": {"name": "p", "annotations": {"a": "three"}}, "spec": {"containers": [container]}}
    fields = f"{objects.COMMON_FIELDS} {objects.FIELDS['/api/v1/pods']}".split()
    assert objects.select(pod, fields) == {"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c"}]}}
    assert {"one", "two", "three"} <= set(objects.private_values(pod, False))


@pytest.mark.slow
def test_bundle_of_a_node_with_damaged_settings(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(collection, "MAX_TEXT_BYTES", 4096)
    canary = secrets.token_hex(8)
    layout = settings.Layout.of(tmp_path)
    layout.logs.mkdir()
    layout.settings.write_text("{" + canary)
    layout.backup_repository.write_text(json.dumps({"access": {"password": "open the window"}}))
    layout.log_path("kubelet").write_text(f"cannot start {canary} with open the window\n" * 1000)
    layout.log_path("audit").write_text("request")
    layout.log_path("etcd").symlink_to(layout.backup_repository)
    path = tmp_path / "bundle.tar.gz"
    command = ["support-bundle", str(path), f"--state-dir={tmp_path}"]
    assert CliRunner().invoke(root, command, catch_exceptions=False).exit_code == 0
    files = read_bundle(path)
    assert [name for name, text in files.items() if canary in text or "the window" in text] == []
    assert [name for name in files if name.startswith("logs/")] == ["logs/kubelet.log"]
    assert 0 < files["logs/kubelet.log"].count("cannot start") < 100
    assert "not readable as cluster settings" in json.loads(files["errors.json"])["settings"]
    assert path.stat().st_mode & 0o077 == 0
    assert CliRunner().invoke(root, command).exit_code == 1, "an existing file is kept"
