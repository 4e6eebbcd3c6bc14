"""`failures()` knows httpx's errors only once one has been raised, so its result must not be kept for later."""

import ast

import pytest

from tests.lint.test_conventions import ROOT, tracked

pytestmark = pytest.mark.slow


def early_calls(source: str) -> list[int]:
    """Returns the lines that call it neither in an `except` clause nor in `isinstance`."""
    nodes = list(ast.walk(ast.parse(source)))
    calls = [(node.func.id, node) for node in nodes if isinstance(node, ast.Call) and isinstance(node.func, ast.Name)]
    checks = [node.type for node in nodes if isinstance(node, ast.ExceptHandler) and node.type]
    checks += [node for name, node in calls if name == "isinstance"]
    allowed = {inner for check in checks for inner in ast.walk(check)}
    return [node.lineno for name, node in calls if name == "failures" and node not in allowed]


def test_the_types_are_listed_after_the_error() -> None:
    assert early_calls("with suppress(*failures()): pass") == [1]
    sources = {str(path.relative_to(ROOT)): path.read_text() for path in tracked("*.py")}
    users = [name for name, text in sources.items() if "request_errors" in text and not name.startswith("tests/")]
    assert not [f"{name}:{line}" for name in users for line in early_calls(sources[name])]
