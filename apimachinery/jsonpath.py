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
def compiled(path: str) -> tuple[Step, ...]:
    """Compiles a JSONPath into evaluation steps. Raises ValueError for an invalid path."""
    steps: list[Step] = []
    place = 1 if path.startswith(("$", "@")) else 0
    while place < len(path):
        step, place = _step(path, place)
        if step is not None:
            steps.append(step)
    return tuple(steps)


def _step(path: str, place: int) -> tuple[Step | None, int]:
    begin = path[place : place + 3]
    if begin == ".":
        return None, len(path)
    if begin.startswith(".["):
        return None, place + 1
    if begin.startswith("..") and path[place + 2 : place + 4] != "..":  # repeated descents multiply the matches
        return _deep, place + (2 if begin in ("..[", "...") else 1)
    if begin.startswith((".*", "[*]")):
        return _wildcard, place + (2 if begin[0] == "." else 3)
    if match := _FIELD.match(path, place):
        return _field(re.sub(r"\\(.)", r"\1", match[1])), match.end()
    if match := _QUOTED.match(path, place):
        return _quoted(match[1] if match[1] is not None else match[2]), match.end()
    if match := _FILTER.match(path, place):
        return _filter(match[1]), match.end()
    if (match := _UNION.match(path, place)) and "," in match[1]:
        parts = [compiled(f"[{one.strip()}]") for one in match[1].split(",")]
        return lambda values: [one for steps in parts for one in _run(steps, _once(values))], match.end()
    if (match := _SUBSCRIPT.match(path, place)) and begin != "[]":
        start, colon, stop, _, stride = match.groups()
        if colon is None and start is not None:
            return _index(int(start)), match.end()
        bounds = [None if one is None else int(one) for one in (start, stop, stride)]
        part = slice(*bounds)
        return lambda values: [one for value in values if isinstance(value, list) for one in value[part]], match.end()
    raise ValueError(f"invalid JSONPath {path!r} at {path[place:]!r}: write fields as .name or ['name']")


def _field(name: str) -> Step:
    return lambda values: [value[name] for value in values if isinstance(value, dict) and name in value]


def _quoted(text: str) -> Step:
    """A key, or a path: kubectl reads `['metadata.name']` as `.metadata.name`."""
    key, path = _field(re.sub(r"\\(.)", r"\1", text)), compiled(f".{text}")
    return lambda values: [one for value in values for one in key([value]) or _run(path, [value])]


def _index(index: int) -> Step:
    return lambda values: [one[index] for one in values if isinstance(one, list) and -len(one) <= index < len(one)]


def _members(value: Any) -> list[Any]:
    if isinstance(value, dict):
        return list(value.values())
    return value if isinstance(value, list) else []


def _wildcard(values: list[Any]) -> list[Any]:
    return [one for value in values for one in _members(value)]


def _once(values: list[Any]) -> list[Any]:
    """Deduplicates objects and lists by identity; otherwise a short path could exhaust the server's memory."""
    return list({id(one): one for one in values if _members(one)}.values())


def _deep(values: list[Any]) -> list[Any]:
    def below(value: Any) -> Iterator[Any]:
        yield value
        for one in _members(value):
            yield from below(one)

    return [one for value in _once(values) for one in below(value)]


def _filter(condition: str) -> Step:
    condition = condition.strip()
    match = _OPERATOR.search(condition, 1)
    if match is None or match.end() == len(condition):
        wanted = _operand(condition)
        return lambda values: [one for one in _wildcard(values) if wanted(one)]
    compare = _COMPARISONS[match[0]]
    left, right = _operand(condition[: match.start()].rstrip()), _operand(condition[match.end() :].lstrip())

    def keeps(one: Any) -> bool:
        a, b = left(one), right(one)
        try:
            return bool(a and b and compare(a[0], b[0]))
        except TypeError:  # these two have no order
            return False

    return lambda values: [one for one in _wildcard(values) if keeps(one)]


def _operand(text: str) -> Callable[[Any], list[Any]]:
    if text.startswith(("@", "$", ".")):
        path = compiled(text)
        return lambda one: _run(path, [one])
    if len(text) > 1 and text[0] == text[-1] and text[0] in "'\"":
        constant: Any = text[1:-1]
    else:
        try:
            constant = json.loads(text)
        except ValueError:
            constant = text
    return lambda one: [constant]


def _run(steps: tuple[Step, ...], values: list[Any]) -> list[Any]:
    for step in steps:
        values = step(values)
    return values


def find(path: str, document: Any) -> list[Any]:
    """All values in the document that match the path; missing fields match nothing."""
    return _run(compiled(path), [document])
