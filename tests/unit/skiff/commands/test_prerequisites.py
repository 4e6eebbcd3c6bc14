"""`skiff compose up` and `skiff image build` name all that they lack at once, and no daemon that they do not need."""

import json
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from skiff.commands import compose, image, image_targets
from skiff.compose import project, target
from skiff.container_cluster import contexts
from skiff.prerequisites import PrerequisiteError, Problem
from skiff.rootless import prerequisites as rootless

BUILDAH = "sudo apt-get install buildah"
COMPOSE = "install Compose"
SUDO = "sudo /opt/bin/skiff the 'same arguments'"
STOPPED_DOCKER = "echo 'Is the docker daemon running?' >&2; exit 1"


class Host:
    """Has the cluster of `sudo make up`, an ordinary user, and only the programs that a test installs."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.is_root = False
        self.change = Mock()

    def install(self, name: str, script: str = "") -> None:
        (self.directory / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.directory / name).chmod(0o755)

    def install_compose(self, service: dict[str, object]) -> None:
        model = json.dumps({"name": "app", "services": {"web": service}})
        self.install("docker-compose", f"[ $1 = version ] && echo 2.26 || echo '{model}'")

    def steps(self, *arguments: str) -> list[str]:
        """Returns the commands that a command of skiff asks for."""
        group = {"compose": compose.compose, "image": image.image}[arguments[0]]
        result = CliRunner().invoke(group, arguments[1:])
        if not isinstance(result.exception, PrerequisiteError):
            assert result.exit_code == 0, (result.exception, result.output)
            return []
        assert not self.change.called
        return [problem.command for problem in result.exception.problems]


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Host]:
    host = Host(tmp_path)
    (state := tmp_path / "state").mkdir()
    access = os.access
    monkeypatch.setattr(os, "access", lambda path, mode: host.is_root if path == state else access(path, mode))
    monkeypatch.setenv("SKIFF_STATE_DIR", str(state))
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.delenv("SKIFF_ENGINE", raising=False)
    monkeypatch.setattr(sys, "argv", ["/opt/bin/skiff", "the", "same arguments"])
    monkeypatch.setattr(target, "from_kubeconfig", lambda: None)
    monkeypatch.setattr(target, "_current_context", lambda: "skiff")
    monkeypatch.setattr(contexts, "current_cluster", lambda: None)
    monkeypatch.setattr(image_targets, "_has_host_context", lambda: True)
    monkeypatch.setattr(project, "install_compose_command", lambda _: COMPOSE)
    monkeypatch.setattr(compose, "_change", host.change)
    project._compose_command.cache_clear()
    yield host
    project._compose_command.cache_clear()


def test_each_step_of_compose_up_removes_one_from_the_list(host: Host) -> None:
    host.install("docker", STOPPED_DOCKER)
    assert host.steps("compose", "up") == [COMPOSE, BUILDAH, SUDO]
    host.install_compose({"build": {"context": "."}})
    assert host.steps("compose", "up") == host.steps("compose", "build") == [BUILDAH, SUDO]
    host.is_root = True
    assert host.steps("compose", "up") == [BUILDAH]
    host.is_root = False
    host.install("buildah")
    assert host.steps("compose", "up") == [SUDO]
    host.is_root = True
    assert host.steps("compose", "up") == []


def test_nothing_is_asked_for_builds_that_do_not_happen(host: Host) -> None:
    host.install_compose({"image": "web"})
    assert host.steps("compose", "up") == []
    host.install_compose({"build": {"context": "."}})
    assert host.steps("compose", "up", "--dry-run") == []


def test_a_running_engine_replaces_buildah_and_sudo(host: Host) -> None:
    host.install_compose({"build": {"context": "."}})
    host.install("podman")
    assert host.steps("compose", "up") == []


def test_a_rootless_cluster_adds_its_own_needs_but_not_sudo(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rootless, "find_problems", lambda: [Problem("", "install rootlesskit")])
    assert host.steps("compose", "up", f"--state-dir={host.directory}/new") == [COMPOSE, "install rootlesskit", BUILDAH]


@pytest.mark.parametrize("has_context", [True, False])
def test_image_build(host: Host, monkeypatch: pytest.MonkeyPatch, has_context: bool) -> None:
    monkeypatch.setattr(image_targets, "_has_host_context", lambda: has_context)
    host.install("docker", STOPPED_DOCKER if has_context else "")  # without a context, its image cannot be loaded
    assert host.steps("image", "build", "-t", "app", ".") == [BUILDAH, SUDO]


def test_the_toolbox_needs_no_builder(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(image, "_forward", Mock())
    assert host.steps("image", "build") == []


@pytest.mark.parametrize(
    ("os_release", "is_packaged"),
    [
        ('ID=debian\nVERSION_ID="13"', True),
        ("ID=debian\nVERSION_CODENAME=sid", True),
        ('ID=debian\nVERSION_ID="12"', False),
        ('ID=ubuntu\nID_LIKE=debian\nVERSION_ID="24.04"', False),
        ("", False),
    ],
)
def test_apt_is_suggested_only_where_it_has_compose_2(os_release: str, is_packaged: bool) -> None:
    assert ("apt-get" in project.install_compose_command(os_release)) == is_packaged


def test_the_next_steps_select_the_same_project(capsys: pytest.CaptureFixture[str]) -> None:
    selection = project.Selection([Path("my app.yaml")], "shop")
    compose._print_next_steps(selection, Path("/state"), target.Target(None), "shop")
    assert "`skiff compose --project-name=shop '--file=my app.yaml' ps --state-dir=/state`" in capsys.readouterr().out
