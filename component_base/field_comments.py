"""Reads the `#:` comments above the fields of a class, so that generated schemas need no second description."""

import ast
from functools import cache
from importlib.resources import files
from itertools import takewhile

_MARKER = "#:"


def field_comments(cls: type) -> dict[str, str]:
    """Returns the comments of a module-level class's annotated fields, including inherited ones, each as one line."""
    comments: dict[str, str] = {}
    for base in reversed(cls.__mro__):
        comments |= _module_comments(base.__module__).get(base.__name__, {})
    return comments


@cache
def _module_comments(module: str) -> dict[str, dict[str, str]]:
    package, _, name = module.rpartition(".")
    if not package or not (path := files(package) / f"{name}.py").is_file():
        return {}
    source = path.read_text("utf-8")
    lines = [line.strip() for line in source.split("\n")]
    classes = (node for node in ast.parse(source).body if isinstance(node, ast.ClassDef))
    return {node.name: _class_comments(node, lines) for node in classes}


def _class_comments(node: ast.ClassDef, lines: list[str]) -> dict[str, str]:
    comments = {}
    for field in node.body:
        above = list(takewhile(lambda line: line.startswith(_MARKER), reversed(lines[: field.lineno - 1])))
        if above and isinstance(field, ast.AnnAssign):
            comments[ast.unparse(field.target)] = " ".join(line.removeprefix(_MARKER).strip() for line in above[::-1])
    return comments
