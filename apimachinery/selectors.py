"""Label and field selectors: parsing, matching, canonical text.

The grammar and the error messages are upstream's, since users see both in `kubectl -l` and `--field-selector`.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from msgspec import Struct

from apimachinery import names
from apimachinery.fields import FieldError, Path, aggregate, invalid, not_supported, quote
from apimachinery.integers import parse_int64

_TOKEN = re.compile(r"[ \t\r\n]*(!=|==|=|!|\(|\)|,|<|>|[^=!(),<> \t\r\n]+|$)")
_SPECIAL = frozenset(("!=", "==", "=", "!", "(", ")", ",", "<", ">", ""))
_OPERATORS = {"in": "in", "notin": "notin", "=": "=", "==": "==", "!=": "!=", ">": "gt", "<": "lt"}
_BINARY_OPERATORS = "in, notin, =, ==, !=, gt, lt"
_ALL_OPERATORS = ("=", "!=", "in", "notin", "==", "exists", "!", "gt", "lt")
_OPERATOR_TEXT = {"in": " in ", "notin": " notin ", "=": "=", "==": "==", "!=": "!=", "gt": ">", "lt": "<"}
EXPRESSION_OPERATORS = {"In": "in", "NotIn": "notin", "Exists": "exists", "DoesNotExist": "!"}


class Requirement(Struct, frozen=True):
    """One term of a label selector; create it with `requirement`, which checks key and values."""

    key: str
    operator: str
    values: tuple[str, ...] = ()

    def matches(self, labels: Mapping[str, str]) -> bool:
        value = labels.get(self.key)
        match self.operator:
            case "in" | "=" | "==":
                return value is not None and value in self.values
            case "notin" | "!=":
                return value is None or value not in self.values
            case "exists":
                return value is not None
            case "!":
                return value is None
        return value is not None and self._compares(value)

    def _compares(self, value: str) -> bool:
        number = parse_int64(value)
        bound = parse_int64(self.values[0])
        if number is None or bound is None:
            return False
        return number > bound if self.operator == "gt" else number < bound

    def __str__(self) -> str:
        if self.operator == "exists":
            return self.key
        if self.operator == "!":
            return f"!{self.key}"
        values = ",".join(sorted(self.values))
        if self.operator in ("in", "notin"):
            values = f"({values})"
        return f"{self.key}{_OPERATOR_TEXT[self.operator]}{values}"


class Selector(Struct, frozen=True):
    """A label selector: all requirements must match. Empty matches everything, `NOTHING` matches nothing."""

    requirements: tuple[Requirement, ...] = ()
    nothing: bool = False

    def matches(self, labels: Mapping[str, str] | None) -> bool:
        if self.nothing:
            return False
        labels = labels or {}
        return all(term.matches(labels) for term in self.requirements)

    @property
    def is_everything(self) -> bool:
        return not self.requirements and not self.nothing

    def __str__(self) -> str:
        return ",".join(str(term) for term in self.requirements)


EVERYTHING = Selector()
NOTHING = Selector(nothing=True)


def _as_errors(path: Path, value: str, messages: list[str]) -> list[FieldError]:
    return [invalid(path, value, "; ".join(messages))] if messages else []


def _value_errors(operator: str, values: tuple[str, ...]) -> list[FieldError]:
    path = Path("values")
    bad_value = list(values)
    match operator:
        case "in" | "notin" if not values:
            return [invalid(path, bad_value, "for 'in', 'notin' operators, values set can't be empty")]
        case "=" | "==" | "!=" if len(values) != 1:
            return [invalid(path, bad_value, "exact-match compatibility requires one single value")]
        case "exists" | "!" if values:
            return [invalid(path, bad_value, "values set must be empty for exists and does not exist")]
        case "gt" | "lt" if len(values) != 1:
            return [invalid(path, bad_value, "for 'Gt', 'Lt' operators, exactly one value is required")]
        case "gt" | "lt" if parse_int64(values[0]) is None:
            return [invalid(path.index(0), values[0], "for 'Gt', 'Lt' operators, the value must be an integer")]
    return []


def requirement(key: str, operator: str, values: Iterable[str] = ()) -> Requirement:
    """Returns a validated label selector requirement. Raises ValueError that lists all errors."""
    value_tuple = tuple(values)
    errors = _as_errors(Path("key"), key, names.qualified_name(key))
    if operator in _ALL_OPERATORS:
        errors += _value_errors(operator, value_tuple)
    else:
        errors.append(not_supported(Path("operator"), operator, _ALL_OPERATORS))
    for index, value in enumerate(value_tuple):
        errors += _as_errors(Path("values").index(index).key(key), value, names.label_value(value))
    if errors:
        raise ValueError(aggregate(errors))
    return Requirement(key, operator, value_tuple)


class _Parser:
    """Recursive descent over the tokens of a label selector."""

    def __init__(self, text: str) -> None:
        #: The last one is empty and marks the end.
        self._tokens: list[str] = _TOKEN.findall(text)
        self._position = 0

    def _peek(self) -> str:
        return self._tokens[self._position]

    def _next(self) -> str:
        token = self._tokens[self._position]
        self._position = min(self._position + 1, len(self._tokens) - 1)
        return token

    def parse(self) -> Selector:
        terms: list[Requirement] = []
        while (token := self._peek()) != "":
            if token in _SPECIAL and token != "!":
                raise ValueError(f"found '{token}', expected: !, identifier, or 'end of string'")
            try:
                terms.append(self._parse_requirement())
            except ValueError as error:
                raise ValueError(f"unable to parse requirement: {error}") from None
            token = self._next()
            if token == "":
                break
            if token != ",":
                raise ValueError(f"found '{token}', expected: ',' or 'end of string'")
            following = self._peek()
            if following in _SPECIAL and following != "!":
                raise ValueError(f"found '{following}', expected: identifier after ','")
        return Selector(tuple(sorted(terms, key=lambda term: term.key)))

    def _parse_requirement(self) -> Requirement:
        key = self._next()
        absent = key == "!"
        if absent:
            key = self._next()
        if key in _SPECIAL:
            raise ValueError(f"found '{key}', expected: identifier")
        if messages := names.qualified_name(key):
            raise ValueError(f"<nil>: Invalid value: {quote(key)}: {'; '.join(messages)}")
        if absent:
            return requirement(key, "!")
        if self._peek() in ("", ","):
            return requirement(key, "exists")
        token = self._next()
        operator = _OPERATORS.get(token)
        if operator is None:
            raise ValueError(f"found '{token}', expected: {_BINARY_OPERATORS}")
        values = self._parse_values() if operator in ("in", "notin") else {self._parse_exact_value()}
        return requirement(key, operator, sorted(values))

    def _parse_exact_value(self) -> str:
        if self._peek() in ("", ","):
            return ""
        token = self._next()
        if token in _SPECIAL:
            raise ValueError(f"found '{token}', expected: identifier")
        return token

    def _parse_values(self) -> set[str]:
        token = self._next()
        if token != "(":
            raise ValueError(f"found '{token}' expected: '('")
        if self._peek() in _SPECIAL and self._peek() not in (",", ")"):
            raise ValueError(f"found '{self._peek()}', expected: ',', ')' or identifier")
        values: set[str] = set()
        while True:
            values.add("" if self._peek() in (",", ")") else self._next())
            token = self._next()
            if token == ")":
                return values
            if token != ",":
                raise ValueError(f"found '{token}', expected: ',' or ')'")


def parse_labels(text: str) -> Selector:
    """The selector of a `labelSelector` query parameter; ValueError on bad syntax."""
    return _Parser(text).parse() if text else EVERYTHING


def from_labels(labels: Mapping[str, str] | None) -> Selector:
    """An equality selector, as in a Service or a ReplicationController; no labels match everything."""
    return Selector(tuple(Requirement(key, "=", (value,)) for key, value in sorted((labels or {}).items())))


def from_label_selector(selector: Mapping[str, Any] | None) -> Selector:
    """A `metav1.LabelSelector`: absent matches nothing, empty matches everything. ValueError if it is malformed."""
    if selector is None:
        return NOTHING
    terms = [requirement(key, "=", [value]) for key, value in (selector.get("matchLabels") or {}).items()]
    terms.extend(_from_expression(expression) for expression in selector.get("matchExpressions") or ())
    return Selector(tuple(sorted(terms, key=lambda term: term.key)))


def _from_expression(expression: Mapping[str, Any]) -> Requirement:
    operator = EXPRESSION_OPERATORS.get(expression.get("operator", ""))
    if operator is None:
        raise ValueError(f"{quote(expression.get('operator', ''))} is not a valid label selector operator")
    return requirement(expression.get("key", ""), operator, expression.get("values") or ())


class FieldRequirement(NamedTuple):
    """One term of a field selector; `operator` is `=` or `!=`."""

    field: str
    operator: str
    value: str


class FieldSelector(Struct, frozen=True):
    """Equalities on named fields, which must all hold. Each resource's registry decides which it supports."""

    requirements: tuple[FieldRequirement, ...] = ()

    def matches(self, fields: Mapping[str, str]) -> bool:
        """Returns whether the field values satisfy all requirements; missing fields count as empty."""
        return all((fields.get(term.field, "") == term.value) == (term.operator == "=") for term in self.requirements)

    def __str__(self) -> str:
        escaped = str.maketrans({sign: f"\\{sign}" for sign in "\\,="})
        return ",".join(f"{term.field}{term.operator}{term.value.translate(escaped)}" for term in self.requirements)


def _unescaped(value: str) -> str:
    out = []
    characters = iter(value)
    for char in characters:
        if char in ",=":
            raise ValueError(f"invalid field selector: unescaped character in value: {ord(char)}")
        if char == "\\":
            char = next(characters, "")
            if char not in ("\\", ",", "="):
                raise ValueError(f"invalid field selector: invalid escape sequence: \\{char}")
        out.append(char)
    return "".join(out)


def parse_fields(text: str) -> FieldSelector:
    """The selector of a `fieldSelector` query parameter; ValueError on bad syntax."""
    terms = []
    for term in sorted(re.findall(r"(?:[^\\,]|\\.|\\$)+", text, re.DOTALL)):
        match = re.search(r"!=|==|=", term)
        if match is None:
            raise ValueError(f"invalid selector: '{text}'; can't understand '{term}'")
        operator = "!=" if match.group() == "!=" else "="
        value = _unescaped(term[match.end() :])
        terms.append(FieldRequirement(term[: match.start()], operator, value))
    return FieldSelector(tuple(terms))
