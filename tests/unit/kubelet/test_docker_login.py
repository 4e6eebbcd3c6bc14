"""Spellings of Docker config files, and credential helpers."""

import base64
import json
from pathlib import Path

import pytest

from kubelet.config_object_cache import FetchedSecret
from kubelet.entry import docker_logins
from kubelet.images.credentials import DOCKER_CFG, DOCKER_CONFIG, matching_credentials

AUTH = base64.b64encode(b"ada:right").decode()


@pytest.mark.parametrize(
    "entry",
    [
        {"username": "ada", "auth": AUTH},
        {"username": "old", "password": "stale", "auth": AUTH},
        {"Username": "ada", "Password": "right"},
    ],
)
def test_auth_wins_and_fields_have_any_case(entry: dict[str, str]) -> None:
    auths = {"r.example": entry}
    for kind, key, config in (
        (DOCKER_CONFIG, ".dockerconfigjson", {"Auths": auths}),
        (DOCKER_CFG, ".dockercfg", auths),
    ):
        secret = FetchedSecret(kind, {key: json.dumps(config).encode()}, "uid", "team", "pull")
        (found,) = matching_credentials("r.example/app", [secret])
        assert (found.auth.username, found.auth.password) == ("ada", "right")


def test_logins_come_from_files_and_helpers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    config = {"auths": {"a.example": {"auth": AUTH}, "b.example": {}}, "credHelpers": {"b.example": "test"}}
    (tmp_path / "config.json").write_text(json.dumps(config))
    helper = tmp_path / "docker-credential-test"
    helper.write_text("""#!/bin/sh\nread server\necho '{"Username": "bob", "Secret": "'$server'"}'""")
    helper.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("HOME", str(tmp_path))
    logins = [docker_logins(f"{host}.example/app", tmp_path, {}) for host in "abc"]
    assert logins == [[("ada", "right", "", "")], [("bob", "b.example", "", "")], []]
