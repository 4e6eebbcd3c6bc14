"""The shell completion script sets the environment variable that click reads."""

import pytest

from skiff.ctl.__main__ import run


def test_the_script_names_clicks_variable(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["completion", "zsh"]) == 0
    assert "_SKIFFCTL_COMPLETE=" in capsys.readouterr().out
