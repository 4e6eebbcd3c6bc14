"""The files, definitions and tests that `docs/extending.md` names exist."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
ROWS = [line for line in (ROOT / "docs/extending.md").read_text().splitlines() if line.startswith("| a")]


def defined(path: Path) -> set[str]:
    names = set()
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            names.add(node.name)
        elif isinstance(node, ast.Assign):
            names.update(target.id for target in node.targets if isinstance(target, ast.Name))
    return names


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row.split("|")[1].strip())
def test_rows_reference_existing_code(row: str) -> None:
    what, touched, example, test = (cell.strip() for cell in row.strip("|").split("|"))
    assert touched
    assert test.startswith("`tests/"), what
    for name in re.findall(r"`([\w/.]+/[\w/.]*(?:::\w+)?)`", f"{touched} {example} {test}"):
        file, _, definition = name.partition("::")
        assert (ROOT / file).exists(), f"{what}: {file} is gone"
        assert not definition or definition in defined(ROOT / file), f"{what}: {file} has no {definition}"


def test_rows_cover_common_additions() -> None:
    assert len(ROWS) >= 10
