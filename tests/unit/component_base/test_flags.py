"""Flags are read as upstream's programs read them, and errors name the flag."""

import os
import subprocess
import sys

import pytest

from component_base.flags import FlagError, FlagSet


def flag_set() -> FlagSet:
    flag_set = FlagSet("program", "does something")
    flag_set.string("name", "x", "A name.")
    flag_set.port("port", 80, "A port.")
    flag_set.boolean("fast", False, "Whether.")
    flag_set.duration("wait", 10.0, "How long.")
    flag_set.strings("servers", (), "Several.")
    flag_set.mapping("labels", {}, "Pairs.")
    flag_set.choice("mode", "a", ("a", "b"), "One of.")
    return flag_set


def test_all_spellings_are_understood() -> None:
    values = flag_set().parse_or_raise(
        ["--name=n", "", "--port", "8080", "--fast", "--wait=1m30s", "--servers=a,b", "--servers=c", "--labels=k=v,l=w"]
    )
    assert values["name"] == "n"
    assert values["port"] == 8080
    assert values["fast"] is True
    assert values["wait"] == 90.0
    assert values["servers"] == ("a", "b", "c")
    assert values["labels"] == {"k": "v", "l": "w"}
    assert values["mode"] == "a"
    assert values.is_set("name")
    assert not values.is_set("mode")


def test_a_switch_may_be_turned_off() -> None:
    assert flag_set().parse_or_raise(["--fast=false"])["fast"] is False


@pytest.mark.parametrize(
    ("argument", "complaint"),
    [
        ("--nmae=x", "--nmae: unknown flag; did you mean --name?"),
        ("--port=high", "--port:"),
        ("--port=70000", "--port:"),
        ("--wait=soon", "--wait: 'soon' is not a duration"),
        ("--fast=maybe", "--fast: 'maybe' is not true or false"),
        ("--labels=k", "--labels: 'k' is not of the form key=value"),
        ("--mode=c", "--mode: 'c' is not one of a, b"),
        ("--name", "--name: needs a value"),
        ("stray", "unexpected argument 'stray'"),
    ],
)
def test_flag_errors_are_reported(argument: str, complaint: str) -> None:
    with pytest.raises(FlagError, match=complaint.replace("?", r"\?")):
        flag_set().parse_or_raise([argument])


def test_missing_required_flag_is_reported() -> None:
    flag_set = FlagSet("program", "does something")
    flag_set.string("config", "", "Where to read.", required=True)
    with pytest.raises(FlagError, match="--config is required: Where to read"):
        flag_set.parse_or_raise([])


def test_invalid_flags_exit_with_code_2(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        flag_set().parse(["--bogus"])
    assert ended.value.code == 2
    assert capsys.readouterr().err.startswith("program: --bogus: unknown flag")


def test_flags_before_help_are_validated(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        flag_set().parse(["--no-such-flag=1", "--help"])
    assert "--no-such-flag: unknown flag" in capsys.readouterr().err


def test_help_names_every_flag(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        flag_set().parse(["--help"])
    assert ended.value.code == 0
    shown = capsys.readouterr().out
    for name in ("--name string", "--port int", "--wait duration", "(default 10s)", "--labels"):
        assert name in shown


def test_help_tolerates_broken_pipe() -> None:
    reader, writer = os.pipe()
    os.close(reader)
    program = "from component_base.flags import FlagSet; FlagSet('program', 'does something').parse(['--help'])"
    ran = subprocess.run([sys.executable, "-c", program], stdout=writer, stderr=subprocess.PIPE, check=False)
    os.close(writer)
    assert (ran.returncode, ran.stderr) == (0, b"")
