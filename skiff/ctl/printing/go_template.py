"""`-o go-template=…`: the language of Go's text/template (https://pkg.go.dev/text/template), on an object's JSON.

It has the blocks `range`, `if` and `with`, variables, and the functions at the end, two of which are kubectl's.
"""

import base64
import json
import operator
import re
from collections import ChainMap
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from skiff.ctl.failures import CommandError
from skiff.ctl.printing.template import go_text

_QUOTED = r""""(?:\\.|[^"\\])*"|`[^`]*`"""
_ACTION = re.compile(rf"\{{\{{(-\s)?((?:{_QUOTED}|/\*.*?\*/|[^\"`])*?)(\s-)?\}}\}}", re.DOTALL)
#: A field may follow a variable or a closing parenthesis at once: `$pod.metadata`, `(index .items 0).metadata`.
_WORD = re.compile(rf"\s*({_QUOTED}|\)(?:\.\w+)*|\$\w*(?:\.\w+)*|(?:\.\w+)+|-?\d[\w.]*|\w+|:=|[.(|,=])")
_VERB = re.compile(r"%([-+# 0]*\d*(?:\.\d+)?)([a-z%])")


class _Node(NamedTuple):
    """Literal text, the tokens of the following action, and that action's block before and after `else`."""

    text: str
    words: list[str]
    body: "list[_Node]"
    otherwise: "list[_Node]"


class GoTemplate:
    def __init__(self, text: str, is_strict: bool = False) -> None:
        """Parses a template. Raises ValueError if it is invalid. With `is_strict`, rendering fails on missing keys."""
        self._is_strict = is_strict
        actions = _actions(text)
        self._nodes, last = _block(actions)
        if last != ["end"] or next(actions, None) is not None:
            raise ValueError("blocks and {{end}} do not match")

    def render(self, obj: Any) -> str:
        """Executes the template on an object. Raises `CommandError` if execution fails."""
        try:
            return "".join(_written(self._nodes, obj, ChainMap({"$": obj, "is strict": self._is_strict})))
        except (TypeError, LookupError, ValueError) as error:
            raise CommandError(f"error executing template: {error}") from None


def _actions(text: str) -> Iterator[tuple[str, list[str]]]:
    """Yields (literal text, tokens of the following action), ending with a synthetic `end`.

    Applies the trim markers `{{- ` and ` -}}`.
    """
    place, trims = 0, False
    for action in _ACTION.finditer(text):
        before = text[place : action.start()]
        before = before.lstrip() if trims else before
        words, start, source = [], 0, "" if action[2].startswith("/*") else action[2].rstrip()
        while start < len(source):
            if (word := _WORD.match(source, start)) is None:
                raise ValueError(f"unexpected {source[start:].strip()!r} in {{{{{source}}}}}")
            words.append(word[1])
            start = word.end()
        yield before.rstrip() if action[1] else before, words
        place, trims = action.end(), bool(action[3])
    if "{{" in text[place:]:
        raise ValueError("an action has no }}")
    yield text[place:].lstrip() if trims else text[place:], ["end"]


def _block(actions: Iterator[tuple[str, list[str]]]) -> tuple[list[_Node], list[str]]:
    """Parses up to the next `end` or `else`. Returns the nodes and that action's tokens."""
    nodes: list[_Node] = []
    for text, words in actions:
        node = _Node(text, words, [], [])
        nodes.append(node)
        if words and words[0] in ("end", "else"):
            node.words[:], last = [], list(words)
            return nodes, last
        while words and words[0] in ("range", "if", "with"):
            body, end = _block(actions)
            node.body.extend(body)
            if end == ["else"]:
                node.otherwise.extend(_block(actions)[0])
            words = end[1:]
            if words:
                node.otherwise.append(node := _Node("", words, [], []))
    return nodes, []


def _written(nodes: list[_Node], dot: Any, names: ChainMap[str, Any]) -> Iterator[str]:
    for text, words, body, otherwise in nodes:
        yield text
        if not words:
            continue
        block = words[0] if words[0] in ("range", "if", "with") else ""
        rest = words[1:] if block else list(words)
        sign = next((word for word in rest if word in (":=", "=")), None)
        targets = [rest.pop(0) for _ in range(rest.index(sign))][::2] if sign else []
        found = _pipeline(rest[1:] if sign else rest, dot, names)
        if block and not found:
            yield from _written(otherwise, dot, names.new_child())
        elif block == "range":
            for key, one in sorted(found.items()) if isinstance(found, dict) else enumerate(found):
                inner = dict(zip(reversed(targets), (one, key), strict=False))
                yield from _written(body, one, names.new_child(inner))
        elif block:
            inner = dict.fromkeys(targets, found)
            yield from _written(body, found if block == "with" else dot, names.new_child(inner))
        elif sign:
            place = names.maps[0] if sign == ":=" else next(one for one in names.maps if targets[0] in one)
            place[targets[0]] = found
        else:
            yield "<no value>" if found is None else go_text(found, "<nil>")


def _pipeline(words: list[str], dot: Any, names: ChainMap[str, Any]) -> Any:
    """Evaluates a pipeline, consuming its tokens up to a closing parenthesis."""
    before: list[Any] = []
    while True:
        function = _FUNCTIONS.get(words[0]) if words else None
        if function is not None:
            words.pop(0)
        values = []
        while words and words[0] != "|" and words[0][0] != ")":
            values.append(_operand(words, dot, names))
        values += before
        if function is None and len(values) != 1:
            raise ValueError("only functions take arguments" if values else "missing value for command")
        value = values[0] if function is None else function(*values)
        if not words or words[0] != "|":
            return value
        words.pop(0)
        before = [value]


def _operand(words: list[str], dot: Any, names: ChainMap[str, Any]) -> Any:
    word = words.pop(0)
    if word == "(":
        value = _pipeline(words, dot, names)
        word = words.pop(0)
    elif word[0] == "$":
        value = names[word.partition(".")[0]]
    elif word[0] == ".":
        value = dot
    elif word[0] == "`":
        return word[1:-1]
    else:
        try:
            return None if word == "nil" else json.loads(word)
        except ValueError:
            raise ValueError(f"function {word!r} not defined") from None
    for name in filter(None, word.split(".")[1:]):
        if value is not None and not isinstance(value, dict):
            raise ValueError(f"{go_text(value)!r} has no field {name}")
        if names["is strict"] and name not in (value or {}):
            raise ValueError(f'map has no entry for key "{name}"')
        value = value.get(name) if value else None
    return value


def _index(value: Any, *keys: Any) -> Any:
    for key in keys:
        value = value.get(key) if isinstance(value, dict) else value[key]
    return value


def _exists(value: Any, *keys: Any) -> bool:
    try:
        return _index(value, *keys) is not None
    except (TypeError, LookupError):
        return False


def _printf(pattern: str, *values: Any) -> str:
    rest = iter(values)

    def one(verb: re.Match[str]) -> str:
        flags, kind = verb.groups()
        if kind == "%":
            return "%"
        value = next(rest, f"%!{kind}(MISSING)")
        if kind in "sqvt":
            kind, value = "s", json.dumps(value, ensure_ascii=False) if kind == "q" else go_text(value, "<nil>")
        return f"%{flags}{kind}" % value

    return _VERB.sub(one, pattern)


_FUNCTIONS: dict[str, Callable[..., Any]] = {
    "and": lambda *values: next((one for one in values if not one), values[-1]),
    "or": lambda *values: next((one for one in values if one), values[-1]),
    "not": operator.not_,
    "len": len,
    "index": _index,
    "exists": _exists,
    "println": lambda *values: " ".join(go_text(one, "<nil>") for one in values) + "\n",
    "printf": _printf,
    "base64decode": lambda text: base64.b64decode(text).decode(errors="replace"),
    "eq": lambda first, *others: first in others,
    "ne": operator.ne,
    "lt": operator.lt,
    "le": operator.le,
    "gt": operator.gt,
    "ge": operator.ge,
}
