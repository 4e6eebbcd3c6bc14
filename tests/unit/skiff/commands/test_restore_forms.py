"""The subcommands of `skiff restore`, and what a command line from before them prints."""

import re
import shlex
from pathlib import Path
from unittest.mock import Mock

import click
import pytest
from click.testing import CliRunner, Result

from skiff.__main__ import root
from skiff.commands import restore
from skiff.commands.repository_options import backup_option
from skiff.node.config import settings
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.operations import file_move_journal


@pytest.fixture(autouse=True)
def layout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Layout:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SKIFF_STATE_DIR", str(tmp_path / "state"))
    for name in ("monday.tar", "my password"):
        (tmp_path / name).touch()
    (tmp_path / "state").mkdir()
    return Layout.of(tmp_path / "state")


def skiff(line: str) -> Result:
    return CliRunner().invoke(root, shlex.split(line), catch_exceptions=False)


def new_form(line: str) -> str:
    result = skiff(line)
    assert result.exit_code == 2
    [command] = re.findall(r"nothing was changed.* run `skiff (.*)`", result.output)
    return command


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("monday.tar -y", "cluster monday.tar --yes"),
        ("--node-ip 10.0.0.2 monday.tar --restore-keys", "cluster monday.tar --node-ip=10.0.0.2 --restore-keys"),
        (
            "--repository /nas --password-file 'my password' --snapshot 3f9c --node a --timeout 1m",
            "cluster --node=a --repository=/nas '--password-file=my password' --backup=3f9c",
        ),
        ("-nshop --as staging --to b --yes", "namespace shop --as=staging --to=b"),
        ("monday.tar --namespace shop --timeout=0", "namespace shop --file=monday.tar --timeout=0"),
        ("-n shop --include a --include b --keep-volumes", "namespace shop --include=a --include=b --keep-volumes"),
        ("--pvc shop/db --use shop/db=1 --overwrite-volumes", "pvc shop/db --use=shop/db=1 --overwrite-volumes"),
        ("--volumes-only --node w -n shop", "volumes --namespace=shop --node=w"),
        ("--host-path /a --host-path /b --accept-other-disk -y", "directory /a /b --accept-other-disk --yes"),
        ("--resume --state-dir state", "activate --state-dir=state"),
    ],
)
def test_an_old_form_prints_a_command_that_runs(
    old: str, new: str, layout: Layout, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert new_form(f"restore {old}") == f"restore {new}"
    assert not list(layout.state.iterdir())
    monkeypatch.setattr(restore.restore.commands[new.split()[0]], "callback", callback := Mock())
    assert skiff(f"restore {new}").exit_code == 0
    callback.assert_called_once()


def test_the_old_form_on_a_worker_restored_its_volumes(layout: Layout) -> None:
    settings.save(layout.settings, ClusterSettings(node_name="w", node_ip="192.0.2.1", role="worker"))
    assert new_form("restore --repository /nas") == "restore volumes --repository=/nas"


def test_the_bare_command_shows_help_unless_it_would_have_completed_a_restore(layout: Layout) -> None:
    assert "Into the running cluster" in skiff("restore").output
    file_move_journal.begin(layout, "skiff restore", "", [])
    assert new_form("restore") == "restore continue"
    assert file_move_journal.pending(layout)


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("--pvc a/b --node-ip 10.0.0.2", "`skiff restore pvc` now, which has no --node-ip"),
        ("--yes", "name what to restore"),
        ("namespaces shop", "did you mean namespace?"),
        ("cluster", "pass a backup file or --repository"),
        ("cluster monday.tar --repository /nas", "either a file or --repository"),
        ("cluster monday.tar --overwrite-volumes", "a file has no volumes"),
        ("cluster monday.tar --as copy", "No such option"),
        ("cluster --backup=", "the ID is empty"),
        ("namespace ''", "not a valid namespace"),
        ("namespace shop --as a/b", "not a valid namespace"),
        ("namespace shop --node-ip 10.0.0.2", "No such option"),
        ("pvc data", "not a valid NAMESPACE/PVC"),
        ("pvc shop/data --as copy", "not a valid NAMESPACE/PVC"),
        ("pvc shop/data", "no backup schedule"),
        ("volumes --namespace=", "not a valid namespace"),
        ("directory /srv --as=", "the directory is empty"),
    ],
)
def test_a_wrong_command_line_changes_nothing(line: str, message: str, layout: Layout) -> None:
    result = skiff(f"restore {line}")
    assert (result.exit_code, message in result.output) == (2, True), result.output
    assert not list(layout.state.iterdir())


def test_the_former_name_of_the_backup_flag_works_and_warns() -> None:
    command = click.command()(backup_option()(lambda backup_id: click.echo(f"[{backup_id}]")))
    assert CliRunner().invoke(command, ["--backup=1"]).output == "[1]\n"
    assert CliRunner().invoke(command, ["--snapshot=1"]).output.endswith("deprecated; use --backup\n[1]\n")
    assert CliRunner().invoke(command, ["--backup=1", "--snapshot=2"]).exit_code == 2
