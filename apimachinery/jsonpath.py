"""The JSONPath of printer columns, in kubectl's dialect: fields, indexes, slices, wildcards, filters, deep search.

For instance `.status.conditions[?(@.type=="Ready")].status`, `.spec['a.b']`, `.spec.ports[0:2].name`.
"""

import json
import re
from collections.abc import Callable, Iterator
from operator import eq, ge, gt, le, lt, ne
from typing import Any

from component_base.string_cache import cached_if_short

Step = Callable[[list[Any]], list[Any]]

_FIELD = re.compile(r"\.((?:[^.\[\]\\]|\\.)+)")
_SUBSCRIPT = re.compile(r"\[(-?\d+)?(?:(:)(-?\d+)?)?(?:(:)(-?\d+)?)?\]")
_QUOTED = re.compile(r"""\[\s*(?:'((?:[^'\\]|\\.)*)'|"((?:[^"\\]|\\.)*)")\s*\]""")
_UNION = re.compile(r"""\[((?:[^\]'"]|'[^']*'|"[^"]*")*)\]""")
_FILTER = re.compile(r"\[\?\((.*?)\)\]", re.DOTALL)
_COMPARISONS = {"==": eq, "!=": ne, "<=": le, ">=": ge, "<": lt, ">": gt}
_OPERATOR = re.compile("|".join(_COMPARISONS))


@cached_if_short(1024)
def compile_path(path: str) -> tuple[Step, ...]:
    """Compiles a JSONPath into evaluation steps. Raises ValueError for an invalid path."""
    steps: list[Step] = []
    offset = 1 if path.startswith(("$", "@")) else 0
    while offset < len(path):
        step, offset = _parse_step(path, offset)
        if step is not None:
            steps.append(step)
    return tuple(steps)


def _parse_step(path: str, offset: int) -> tuple[Step | None, int]:
    begin = path[offset : offset + 3]
    if begin == ".":
        return None, len(path)
    if begin.startswith(".["):
        return None, offset + 1
    if begin.startswith("..") and path[offset + 2 : offset + 4] != "..":  # repeated descents multiply the matches
        return _recursive_descent, offset + (2 if begin in ("..[", "...") else 1)
    if begin.startswith((".*", "[*]")):
        return _wildcard, offset + (2 if begin[0] == "." else 3)
    if match := _FIELD.match(path, offset):
        return _field(re.sub(r"\\(.)", r"\1", match[1])), match.end()
    if match := _QUOTED.match(path, offset):
        return _quoted(match[1] if match[1] is not None else match[2]), match.end()
    if match := _FILTER.match(path, offset):
        return _filter(match[1]), match.end()
    if (match := _UNION.match(path, offset)) and "," in match[1]:
        parts = [compile_path(f"[{item.strip()}]") for item in match[1].split(",")]
        return lambda values: [item for steps in parts for item in _run(steps, _unique_containers(values))], match.end()
    if (match := _SUBSCRIPT.match(path, offset)) and begin != "[]":
        start, colon, stop, _, stride = match.groups()
        if colon is None and start is not None:
            return _index(int(start)), match.end()
        bounds = [None if item is None else int(item) for item in (start, stop, stride)]
        part = slice(*bounds)
        return lambda values: [item for value in values if isinstance(value, list) for item in value[part]], match.end()
    raise ValueError(f"invalid JSONPath {path!r} at {path[offset:]!r}: write fields as .name or ['name']")


def _field(name: str) -> Step:
    return lambda values: [value[name] for value in values if isinstance(value, dict) and name in value]


def _quoted(text: str) -> Step:
    """A key, or a path: kubectl reads `['metadata.name']` as `.metadata.name`."""
    key = _field(re.sub(r"\\(.)", r"\1", text))
    path = compile_path(f".{text}")
    return lambda values: [item for value in values for item in key([value]) or _run(path, [value])]


def _index(index: int) -> Step:
    return lambda values: [item[index] for item in values if isinstance(item, list) and -len(item) <= index < len(item)]


def _members(value: Any) -> list[Any]:
    if isinstance(value, dict):
        return list(value.values())
    return value if isinstance(value, list) else []


def _wildcard(values: list[Any]) -> list[Any]:
    return [item for value in values for item in _members(value)]


def _unique_containers(values: list[Any]) -> list[Any]:
    """Deduplicates objects and lists by identity; otherwise a short path could exhaust the server's memory."""
    return list({id(item): item for item in values if _members(item)}.values())


def _recursive_descent(values: list[Any]) -> list[Any]:
    def descendants(value: Any) -> Iterator[Any]:
        yield value
        for item in _members(value):
            yield from descendants(item)

    return [item for value in _unique_containers(values) for item in descendants(value)]


def _filter(condition: str) -> Step:
    condition = condition.strip()
    match = _OPERATOR.search(condition, 1)
    if match is None or match.end() == len(condition):
        operand = _operand(condition)
        return lambda values: [item for item in _wildcard(values) if operand(item)]
    compare = _COMPARISONS[match[0]]
    left = _operand(condition[: match.start()].rstrip())
    right = _operand(condition[match.end() :].lstrip())

    def matches(item: Any) -> bool:
        a = left(item)
        b = right(item)
        try:
            return bool(a and b and compare(a[0], b[0]))
        except TypeError:  # these two have no order
            return False

    return lambda values: [item for item in _wildcard(values) if matches(item)]


def _operand(text: str) -> Callable[[Any], list[Any]]:
    if text.startswith(("@", "$", ".")):
        path = compile_path(text)
        return lambda item: _run(path, [item])
    if len(text) > 1 and text[0] == text[-1] and text[0] in "'\"":
        constant: Any = text[1:-1]
    else:
        try:
            constant = json.loads(text)
        except ValueError:
            constant = text
    return lambda item: [constant]


def _run(steps: tuple[Step, ...], values: list[Any]) -> list[Any]:
    for step in steps:
        values = step(values)
    return values


def find(path: str, document: Any) -> list[Any]:
    """All values in the document that match the path; missing fields match nothing."""
    return _run(compile_path(path), [document])
