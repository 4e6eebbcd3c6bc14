"""`-o jsonpath=…`: text with paths in braces, `{range …}…{end}`, quoted words; and `-o custom-columns=…`."""

import json
import re
from collections.abc import Iterator, Sequence
from itertools import zip_longest
from typing import Any

from apimachinery.jsonpath import compile_path, find

_ESCAPES = {"n": "\n", "t": "\t", "r": "\r", '"': '"', "'": "'", "\\": "\\"}
_ACTION = re.compile(r"""\{((?:"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[^"'}])*)\}""", re.DOTALL)
#: An index; or a filter, so that those in it are passed over.
_INDEX = re.compile(r"\[(-?\d+)\]|\[\?\(.*?\)\]")
_PIECE = re.compile(r"""\s*("(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|(?:\[(?:[^\]'"]|'[^']*'|"[^"]*")*\]|[^\s"'\[])+)""")


class JSONPathTemplate:
    """A parsed `-o jsonpath` template. Raises ValueError if it is invalid; with `is_strict`, also when rendering a
    missing field.
    """

    def __init__(self, text: str, is_strict: bool = False) -> None:
        self._is_strict = is_strict
        if "{" not in text and text.startswith((".", "$", "[")):
            text = "{" + text + "}"
        #: Texts, paths, and for each range its path with the parts in it.
        self._parts: list[tuple[str, str, list[Any]]] = []
        bodies = [self._parts]
        for literal, action in _split(text):
            bodies[-1].append(("text", literal, []))
            if action == "end":
                bodies.pop()
                if not bodies:
                    raise ValueError("{end} without {range}")
            elif action.startswith("range"):
                bodies.append([])
                bodies[-2].append(("range", normalize_path(action[5:].strip()), bodies[-1]))
            else:
                bodies[-1] += [(kind, content, []) for kind, content in _parse_action(action)]
        if len(bodies) > 1:
            raise ValueError("{range} without {end}")

    def render(self, document: Any) -> str:
        return "".join(self._render(self._parts, document, document))

    def _render(self, parts: Sequence[tuple[str, str, list[Any]]], current: Any, root: Any) -> Iterator[str]:
        for kind, content, body in parts:
            values = [] if kind == "text" else _evaluate(content, root if content.startswith("$") else current)
            if self._is_strict and kind == "path" and not values:
                raise ValueError(f"{content.lstrip('.')} is not found")
            if kind == "range":
                for item in values:
                    yield from self._render(body, item, root)
            else:
                yield content if kind == "text" else " ".join(map(format_value, values))


def _evaluate(path: str, document: Any) -> list[Any]:
    """Evaluates a JSONPath.

    Raises ValueError for an out-of-range index, which scripts rely on to detect a missing `.items[0]`.
    """
    for index in _INDEX.finditer(path):
        for item in find(path[: index.start()], document) if index[1] else ():
            if isinstance(item, list) and not -len(item) <= int(index[1]) < len(item):
                raise ValueError(f"array index out of bounds: index {index[1]}, length {len(item)}")
    return find(path, document)


def _split(text: str) -> list[tuple[str, str]]:
    """Literal texts, each with the action in braces after it. Braces within quotes belong to the action."""
    parts = _ACTION.split(text)
    if "{" in parts[-1]:
        raise ValueError(f"unclosed action in template {text!r}")
    return list(zip_longest(parts[::2], map(str.strip, parts[1::2]), fillvalue=""))


def _parse_action(action: str) -> list[tuple[str, str]]:
    if action.startswith(("@", ".", "$", "[")):
        return [("path", normalize_path(action))]
    pieces: list[tuple[str, str]] = []
    for token in _PIECE.findall(action):
        if token[0] in "\"'":
            pieces.append(("text", re.sub(r"\\(.)", lambda m: _ESCAPES.get(m[1], m[1]), token[1:-1])))
        else:
            pieces.append(("path", normalize_path(token)))
    return pieces


def normalize_path(text: str) -> str:
    """Validates a JSONPath and returns it, adding a missing leading dot. Raises ValueError."""
    path = text if text.startswith(("@", ".", "$", "[")) else f".{text}"
    compile_path(path)
    return path


def format_value(value: Any) -> str:
    """Formats a value: texts unchanged, structures as JSON."""
    if isinstance(value, str):
        return value
    return json.dumps(value, separators=(",", ":"), sort_keys=True, ensure_ascii=False)


class CustomColumns:
    """A parsed `-o custom-columns` spec such as `NAME:.metadata.name,NODE:.spec.nodeName`. Raises ValueError if
    malformed.
    """

    def __init__(self, text: str) -> None:
        pairs = [part.partition(":") for part in text.split(",")]
        if not text or any(not path for _, _, path in pairs):
            raise ValueError("custom-columns format specified but no custom columns given, write NAME:.json.path,…")
        self.names = [name for name, _, _ in pairs]
        self._paths = [normalize_path(path.strip("{}")) for _, _, path in pairs]

    def row(self, obj: Any) -> list[str]:
        return [",".join(map(format_go_value, find(path, obj))) or "<none>" for path in self._paths]


def format_go_value(value: Any, none: str = "<none>") -> str:
    """Formats a value like Go's `%v`."""
    if isinstance(value, dict):
        return "map[" + " ".join(f"{key}:{format_go_value(value[key], none)}" for key in sorted(value)) + "]"
    if isinstance(value, list):
        return "[" + " ".join(format_go_value(item, none) for item in value) + "]"
    if isinstance(value, bool):
        return str(value).lower()
    return none if value is None else str(value)
