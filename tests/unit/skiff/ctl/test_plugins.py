"""Programs named after skiffctl or kubectl become its commands."""

from pathlib import Path

import pytest

from skiff.ctl.__main__ import find_plugin, run


@pytest.fixture
def plugin_dir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name in ("kubectl-foo", "kubectl-foo-my_bar", "skiffctl-foo", "kubectl-create-foo", "kubectl-get"):
        (tmp_path / name).write_text("#!/bin/sh\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    return tmp_path


def test_the_longest_name_is_meant(plugin_dir: Path) -> None:
    assert find_plugin(["foo", "my-bar", "x", "-n=a"]) == [f"{plugin_dir}/kubectl-foo-my_bar", "x", "-n=a"]
    assert find_plugin(["foo", "-x", "my-bar"]) == [f"{plugin_dir}/skiffctl-foo", "-x", "my-bar"]
    assert find_plugin(["fob"]) is None


def test_plugin_name_cannot_traverse_paths(plugin_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (plugin_dir / "kubectl-pod").mkdir()
    (plugin_dir / "kubectl-get").rename(plugin_dir / "kubectl-pod" / "web")
    monkeypatch.chdir(plugin_dir)
    assert find_plugin(["pod/web"]) is None


def test_built_in_commands_take_precedence(plugin_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    started: list[str] = []
    monkeypatch.setattr("os.execv", lambda program, words: started.append(Path(program).name))
    for words in ("foo", "create foo x", "create job --help", "get --help", "create --help"):
        run(words.split())
    assert started == ["skiffctl-foo", "kubectl-create-foo"]


def test_plugin_list_reports_problems(plugin_dir: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (plugin_dir / "kubectl-foo").chmod(0o644)
    assert run(["plugin", "list"]) == 1
    output = capsys.readouterr()
    assert f"{plugin_dir}/kubectl-create-foo\n" in output.out
    assert f"{plugin_dir}/kubectl-foo identified as a kubectl plugin, but it is not executable" in output.err
    assert 'kubectl-get overwrites existing command: "kubectl get"' in output.err
