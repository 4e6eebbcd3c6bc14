"""The generated reference is current and complete."""

import re

import click
import pytest

from skiff.__main__ import root as skiff_root
from skiff.ctl.__main__ import root as skiffctl_root
from tests.lint.test_conventions import ROOT, text_of, tracked
from tools.reference import benchmarks
from tools.reference.pages import PAGES, VARIABLES, render, render_config_schema, walk_commands


@pytest.mark.slow
@pytest.mark.parametrize("name", PAGES)
def test_page_is_current(name: str) -> None:
    is_current = (ROOT / "docs" / name).read_text() == render(name)
    assert is_current, "run `make reference`"


def test_config_schema_is_current() -> None:
    is_current = (ROOT / "docs/config.schema.json").read_text() == render_config_schema()
    assert is_current, "run `make reference`"


def test_commands_and_flags_have_help() -> None:
    missing = []
    for context in (*walk_commands(skiff_root, "skiff"), *walk_commands(skiffctl_root, "skiffctl")):
        if not context.command.help:
            missing.append(context.command_path)
        for option in context.command.params:
            if isinstance(option, click.Option) and not option.hidden and not option.help:
                missing.append(f"{context.command_path} {option.opts[0]}")
    assert not missing


def test_environment_variables_are_documented() -> None:
    product = [path for path in tracked("*.py") if path.relative_to(ROOT).parts[0] not in ("tests", "tools")]
    used = {name for path in product for name in re.findall(r'"(SKIFF(?:CTL)?_[A-Z_]+)"', text_of(path))}
    assert not used.difference(*VARIABLES.values()), "describe them in tools/reference/environment.yaml"


def test_benchmark_tables_and_plots_are_current() -> None:
    stale = [name for name, text in benchmarks.render_files().items() if (ROOT / "docs" / name).read_text() != text]
    assert not stale, "run `make reference`"
