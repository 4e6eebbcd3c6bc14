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

from skiff.ctl.printing.jsonpath_template import format_go_value
from skiff.errors import CommandError

_QUOTED = r""""(?:\\.|[^"\\])*"|`[^`]*`"""
_ACTION = re.compile(rf"\{{\{{(-\s)?((?:{_QUOTED}|/\*.*?\*/|[^\"`])*?)(\s-)?\}}\}}", re.DOTALL)
#: A field may follow a variable or a closing parenthesis at once: `$pod.metadata`, `(index .items 0).metadata`.
_TOKEN = re.compile(rf"\s*({_QUOTED}|\)(?:\.\w+)*|\$\w*(?:\.\w+)*|(?:\.\w+)+|-?\d[\w.]*|\w+|:=|[.(|,=])")
_VERB = re.compile(r"%([-+# 0]*\d*(?:\.\d+)?)([a-z%])")


class _Node(NamedTuple):
    """Literal text, the tokens of the following action, and that action's block before and after `else`."""

    text: str
    tokens: list[str]
    body: "list[_Node]"
    otherwise: "list[_Node]"


class GoTemplate:
    def __init__(self, text: str, is_strict: bool = False) -> None:
        """Parses a template. Raises ValueError if it is invalid. With `is_strict`, rendering fails on missing keys."""
        self._is_strict = is_strict
        actions = _tokenize(text)
        self._nodes, last = _parse_block(actions)
        if last != ["end"] or next(actions, None) is not None:
            raise ValueError("blocks and {{end}} do not match")

    def render(self, obj: Any) -> str:
        """Executes the template on an object. Raises `CommandError` if execution fails."""
        try:
            return "".join(_render_nodes(self._nodes, obj, ChainMap({"$": obj, "is strict": self._is_strict})))
        except (TypeError, LookupError, ValueError) as error:
            raise CommandError(f"error executing template: {error}") from None


def _tokenize(text: str) -> Iterator[tuple[str, list[str]]]:
    """Yields (literal text, tokens of the following action), ending with a synthetic `end`.

    Applies the trim markers `{{- ` and ` -}}`.
    """
    position = 0
    trims = False
    for action in _ACTION.finditer(text):
        before = text[position : action.start()]
        before = before.lstrip() if trims else before
        tokens = []
        start = 0
        source = "" if action[2].startswith("/*") else action[2].rstrip()
        while start < len(source):
            if (token := _TOKEN.match(source, start)) is None:
                raise ValueError(f"unexpected {source[start:].strip()!r} in {{{{{source}}}}}")
            tokens.append(token[1])
            start = token.end()
        yield before.rstrip() if action[1] else before, tokens
        position = action.end()
        trims = bool(action[3])
    if "{{" in text[position:]:
        raise ValueError("an action has no }}")
    yield text[position:].lstrip() if trims else text[position:], ["end"]


def _parse_block(actions: Iterator[tuple[str, list[str]]]) -> tuple[list[_Node], list[str]]:
    """Parses up to the next `end` or `else`. Returns the nodes and that action's tokens."""
    nodes: list[_Node] = []
    for text, tokens in actions:
        node = _Node(text, tokens, [], [])
        nodes.append(node)
        if tokens and tokens[0] in ("end", "else"):
            node.tokens[:], last = [], list(tokens)
            return nodes, last
        while tokens and tokens[0] in ("range", "if", "with"):
            body, end = _parse_block(actions)
            node.body.extend(body)
            if end == ["else"]:
                node.otherwise.extend(_parse_block(actions)[0])
            tokens = end[1:]
            if tokens:
                node.otherwise.append(node := _Node("", tokens, [], []))
    return nodes, []


def _render_nodes(nodes: list[_Node], dot: Any, variables: ChainMap[str, Any]) -> Iterator[str]:
    for text, tokens, body, otherwise in nodes:
        yield text
        if not tokens:
            continue
        block = tokens[0] if tokens[0] in ("range", "if", "with") else ""
        rest = tokens[1:] if block else list(tokens)
        assignment = next((token for token in rest if token in (":=", "=")), None)
        targets = [rest.pop(0) for _ in range(rest.index(assignment))][::2] if assignment else []
        value = _eval_pipeline(rest[1:] if assignment else rest, dot, variables)
        if block and not value:
            yield from _render_nodes(otherwise, dot, variables.new_child())
        elif block == "range":
            for key, item in sorted(value.items()) if isinstance(value, dict) else enumerate(value):
                inner = dict(zip(reversed(targets), (item, key), strict=False))
                yield from _render_nodes(body, item, variables.new_child(inner))
        elif block:
            inner = dict.fromkeys(targets, value)
            yield from _render_nodes(body, value if block == "with" else dot, variables.new_child(inner))
        elif assignment:
            scope = (
                variables.maps[0] if assignment == ":=" else next(item for item in variables.maps if targets[0] in item)
            )
            scope[targets[0]] = value
        else:
            yield "<no value>" if value is None else format_go_value(value, "<nil>")


def _eval_pipeline(tokens: list[str], dot: Any, variables: ChainMap[str, Any]) -> Any:
    """Evaluates a pipeline, consuming its tokens up to a closing parenthesis."""
    piped: list[Any] = []
    while True:
        function = _FUNCTIONS.get(tokens[0]) if tokens else None
        if function is not None:
            tokens.pop(0)
        values = []
        while tokens and tokens[0] != "|" and tokens[0][0] != ")":
            values.append(_eval_operand(tokens, dot, variables))
        values += piped
        if function is None and len(values) != 1:
            raise ValueError("only functions take arguments" if values else "missing value for command")
        value = values[0] if function is None else function(*values)
        if not tokens or tokens[0] != "|":
            return value
        tokens.pop(0)
        piped = [value]


def _eval_operand(tokens: list[str], dot: Any, variables: ChainMap[str, Any]) -> Any:
    token = tokens.pop(0)
    if token == "(":
        value = _eval_pipeline(tokens, dot, variables)
        token = tokens.pop(0)
    elif token[0] == "$":
        value = variables[token.partition(".")[0]]
    elif token[0] == ".":
        value = dot
    elif token[0] == "`":
        return token[1:-1]
    else:
        try:
            return None if token == "nil" else json.loads(token)
        except ValueError:
            raise ValueError(f"function {token!r} not defined") from None
    for name in filter(None, token.split(".")[1:]):
        if value is not None and not isinstance(value, dict):
            raise ValueError(f"{format_go_value(value)!r} has no field {name}")
        if variables["is strict"] and name not in (value or {}):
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

    def format_verb(verb: re.Match[str]) -> str:
        flags, kind = verb.groups()
        if kind == "%":
            return "%"
        value = next(rest, f"%!{kind}(MISSING)")
        if kind in "sqvt":
            kind, value = "s", json.dumps(value, ensure_ascii=False) if kind == "q" else format_go_value(value, "<nil>")
        return f"%{flags}{kind}" % value

    return _VERB.sub(format_verb, pattern)


_FUNCTIONS: dict[str, Callable[..., Any]] = {
    "and": lambda *values: next((item for item in values if not item), values[-1]),
    "or": lambda *values: next((item for item in values if item), values[-1]),
    "not": operator.not_,
    "len": len,
    "index": _index,
    "exists": _exists,
    "println": lambda *values: " ".join(format_go_value(item, "<nil>") for item in values) + "\n",
    "printf": _printf,
    "base64decode": lambda text: base64.b64decode(text).decode(errors="replace"),
    "eq": lambda first, *others: first in others,
    "ne": operator.ne,
    "lt": operator.lt,
    "le": operator.le,
    "gt": operator.gt,
    "ge": operator.ge,
}
