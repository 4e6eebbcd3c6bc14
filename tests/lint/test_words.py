"""Constants, fields and attributes are explained in one way, by a `#:` comment above them, and in whole phrases."""

from __future__ import annotations

import ast
import itertools
import re
from collections.abc import Iterator

import pytest

from tests.lint.test_conventions import ROOT, tracked

#: A line of code, and below it, with the same indentation, a string that begins with text: such a file is parsed.
CANDIDATE = re.compile(r'^( *)[^\s#"@].*\n\1"""[^\s"]', re.MULTILINE)


def strings_below_names(text: str) -> Iterator[int]:
    """The lines of strings that explain the assignment above them."""
    for node in ast.walk(ast.parse(text)) if CANDIDATE.search(text) else ():
        body = getattr(node, "body", None)
        for before, here in itertools.pairwise(body) if isinstance(body, list) else ():
            match before, here:
                case ast.Assign() | ast.AnnAssign(), ast.Expr(value=ast.Constant(value=str())):
                    yield here.lineno


def test_names_are_explained_above_them() -> None:
    violations = [
        f"{path.relative_to(ROOT)}:{line}"
        for path in tracked("*.py")
        if "skiff_pb" not in path.parts
        for line in strings_below_names(path.read_text())
    ]
    assert not violations, "write a `#:` comment above the name instead of a string below it:\n" + "\n".join(violations)


@pytest.mark.slow
def test_no_explanation_begins_with_of() -> None:
    """Readers would have to guess what is meant: the name, the size, the time."""
    violations = [
        f"{path.relative_to(ROOT)}:{number}"
        for path in tracked("*.py")
        if "skiff_pb" not in path.parts
        for number, line in enumerate(path.read_text().splitlines(), 1)
        if re.match(r'\s*("""|#: )Of (?!course)', line)
    ]
    assert not violations, "say what it is of these: " + ", ".join(violations)
