"""Declarative field validation, in the syntax of upstream's validation tags: `required`, `minimum=0`, `format=...`.

`rules.json` has the tags that k8s.io/api publishes; `make kubernetes` writes it. `field_rules.txt` uses the same tags
for what upstream still validates by hand; a field's line there overrides the published one. A quoted string after a tag
replaces its message. Rules that no tag can express are functions, of the kind or of a nested type.

| tag | the value |
|---|---|
| `required`, `optional` | must be there; may be absent, and then no other rule counts |
| `empty` | may even be empty, and then no other rule counts |
| `immutable`, `update=NoModify` | must not change; must not change to another value |
| `monotonic` | must not decrease |
| `final` | must not change; if it does, no other error is reported |
| `format=NAME`, `enum=A,B` | has a form of `formats.py`; is one of these, or of those in `enums.json` |
| `minimum=`, `maximum=`, `maxItems=`, `maxBytes=` | has these bounds |
| `unique=KEY,...` | has no item twice, by these fields |
| `unique=.KEY`, `unique=.KEY?` | the same, but errors name the item's field; with `?`, several items may omit it |
| `alone` | has no other items if one is `*` |
| `eachVal:TAG` | each item or value follows this rule |
| `eachKey:TAG` | the same for each key; errors name the whole, as they do for the items of a list |
| `opaque` | has only these rules, none for its type |

Lines with `if(a&!b&c=x,y&d>e):TAG` add rules that depend on a struct's other fields: here `a` is set, `b` is not, `c`
is `x` or `y` (or a list with one of these; after `c=x,` it may also be absent), `d` is greater than `e`, a field or a
number. The field `.` is the struct itself, `a.b` one of a struct in it. They are applied last, in their order.

| tag after `if` | the field |
|---|---|
| `required`, `forbidden` | must be set; must not be set |
| `invalid` | is wrong |
| `invalid=SHOWN` | the same; the error shows another field, the struct (`.`), `null`, nothing (`omitted`) or a text |
| any other | follows this rule |

In their messages, `{a}` stands for the value of `a`.
"""

import json
import re
from collections.abc import Callable, Iterator, Mapping
from functools import cache, cached_property
from itertools import product, repeat
from pathlib import Path as File
from typing import Any, Final

import orjson

from apimachinery import Obj
from apimachinery.content_cache import ContentCache, content
from apimachinery.fields import (
    OMITTED,
    Errors,
    FieldError,
    Path,
    duplicate,
    forbidden,
    invalid,
    not_supported,
    required,
    too_long,
    too_many,
)
from apimachinery.schema import ListNode, MapNode, ObjectNode, SchemaNode, definitions, field_tags, types
from apimachinery.schema.nodes import AnyNode
from kinds.parts.field_predicates import condition, is_set, reader
from kinds.parts.fields import same
from kinds.parts.formats import FORMATS, Rule
from kinds.parts.metadata import IMMUTABLE

#: (value, the stored one or NEW, path) -> errors.
Check = Callable[[Any, Any, Path], list[FieldError]]
#: Short type names -> handwritten validators.
Parts = Mapping[str, Rule]
#: What errors of lines with `if` may show instead of a field.
_SHOWN: Mapping[str, Any] = {"null": None, "omitted": OMITTED, "empty": "", "[]": []}
#: Sentinel for the old value on create.
NEW: Final = object()
_API = "io.k8s.api."
_WORD = re.compile(r'([a-zA-Z:]+)(?:=([^\s"]+))?(?: ("(?:\\.|[^"\\])*"))?')
_IF = re.compile(rf"if\(([^)]*)\):{_WORD.pattern}")


class _NullPath(Path):
    """A path that builds no children, for the fast pass whose errors are discarded."""

    __slots__ = ()

    def child(self, *names: str) -> Path:
        return self

    def index(self, index: int) -> Path:
        return self

    def key(self, key: str) -> Path:
        return self

    def items(self, listed: Any) -> Iterator[tuple[Path, Any]]:
        return zip(repeat(self), listed.values() if isinstance(listed, dict) else listed or ())


NULL_PATH = _NullPath()


class TypeValidator:
    """Validates a value by the declarative rules of its API type and of all nested types.

    `parts` maps short type names to handwritten validators, which run after the declarative rules.
    """

    def __init__(self, node: SchemaNode | str | None, parts: Parts | None = None, *, repeats: bool = False) -> None:
        """`node` is a type or its name, such as `core.v1.Container`.

        With `cache_valid`, valid values are cached, so `parts` must depend on nothing else.
        """
        self._node = node
        self._parts = parts or {}
        self._valid: ContentCache[bool] | None = ContentCache() if repeats else None

    def __call__(self, value: Any, path: Path, old: Any = NEW) -> list[FieldError]:
        """Returns the errors in a value. Fields that equal those of the stored value `old` are not revalidated."""
        valid = self._valid if old is NEW else None
        if self._check is None or (valid and valid.get(text := content(value))):
            return []
        # Most values are valid, so field paths are built only in a second pass if there are errors.
        if self._check(value, old, NULL_PATH):
            return self._check(value, old, path)
        if valid and text:
            valid.keep(text, True)
        return []

    @cached_property
    def _check(self) -> Check | None:
        node = types().by_name[_API + self._node] if isinstance(self._node, str) else self._node
        return _below(node, self._parts, ()) if node else None


@cache
def _lines() -> tuple[dict[str, dict[str, str]], dict[str, list[tuple[str, str]]]]:
    """Returns two maps: type -> field -> tags, and type -> (field, `if` rule) pairs."""
    words: dict[str, dict[str, str]] = orjson.loads(definitions.data("rules.json"))["rules"]
    conditional: dict[str, list[tuple[str, str]]] = {}
    present: list[str] = []
    for line in File(__file__).with_suffix(".txt").read_text().splitlines():
        names, _, tags = line.strip().partition(" ")
        if names == "#":
            continue
        if not line.startswith(" "):
            present = line.split()
            continue
        for owner, name in product(present, names.split(",")):
            if tags.startswith("if("):
                conditional.setdefault(owner, []).append((name, tags))
            else:
                words.setdefault(owner, {})[name] = tags
    return words, conditional


def _struct(node: ObjectNode, parts: Parts, around: tuple[SchemaNode, ...]) -> Check | None:
    words, conditional = _lines()
    name = node.name.removeprefix(_API)
    lines, checks = words.get(name, {}), []
    for field in dict.fromkeys([*(field for field in lines if field in node.fields), *node.fields]):
        if check := _field(node, field, lines.get(field, ""), parts, (*around, node)):
            checks.append((field, *check))
    rules = [_conditional(node, *line) for line in conditional.get(name, ())]
    if node.go_name in parts:
        rules.append(parts[node.go_name])
    if not checks and not rules:
        return None

    def judge(value: Obj, old: Any, path: Path) -> list[FieldError]:
        found: list[FieldError] = []
        for name, check, may_lack in checks:
            if may_lack and (name not in value or value[name] is None):
                continue
            if old is NEW:
                found += check(value.get(name), NEW, path if path is NULL_PATH else path.child(name))
            elif not same(now := value.get(name), before := (old or {}).get(name)):
                found += check(now, before, path.child(name))
        for rule in rules:
            found += rule(value, path)
        return found

    return judge


def _conditional(node: ObjectNode, name: str, line: str) -> Rule:
    """The rule of a line with `if`."""
    match = _IF.fullmatch(line)
    assert match is not None, f"{node.name}.{name}: {line}"
    test, word, argument, text = match.groups()
    holds, detail = condition(node, test), json.loads(text or '""')
    given = is_set(node, name) if name != "." and word in {"required", "forbidden"} else None
    is_usual, shown = word not in {"required", "forbidden", "invalid"}, argument or name
    usual = _rule(word, argument or "", detail, f"{node.name}.{name}") if is_usual else None

    def value_of(holder: Obj, field: str) -> Any:
        value = reader(field)(holder)
        if value is None and field in node.fields and not isinstance(node.fields[field].node, ListNode):
            return node.fields[field].node.zero()
        return value

    def rule(holder: Obj, path: Path) -> Errors:
        if not holds(holder) or (given and given(holder) != (word == "forbidden")):
            return []
        place = path if name == "." else path.child(name)
        if usual is not None:
            return usual(holder if name == "." else value_of(holder, name), place)
        message = re.sub(r"\{(\w+)\}", lambda field: str(value_of(holder, field[1])), detail)
        if word != "invalid":
            return [required(place, message) if word == "required" else forbidden(place, message)]
        if shown == ".":
            return [invalid(place, holder, message)]
        is_field = shown.partition(".")[0] in node.fields
        return [invalid(place, value_of(holder, shown) if is_field else _SHOWN.get(shown, shown), message)]

    return rule


def _below(node: SchemaNode, parts: Parts, around: tuple[SchemaNode, ...]) -> Check | None:
    """The rules of a field's type, if it has any. Those of a pod's spec are called by `kinds/podspec`."""
    if isinstance(node, ObjectNode):
        return None if node in around or (around and node.go_name == "PodSpec") else _struct(node, parts, around)
    inner = _below(node.element, parts, around) if isinstance(node, ListNode | MapNode) else None
    if inner is None:
        return None

    def judge(value: Any, old: Any, path: Path) -> list[FieldError]:
        if old is NEW or not old:
            return [error for place, one in path.items(value) for error in inner(one, NEW, place)]
        known = list(old.values() if isinstance(old, dict) else old)
        return [
            error
            for index, (place, one) in enumerate(path.items(value))
            if index >= len(known) or one != known[index]
            for error in inner(one, NEW, place)
        ]

    return judge


def _field(
    owner: ObjectNode, name: str, line: str, parts: Parts, around: tuple[SchemaNode, ...]
) -> tuple[Check, bool] | None:
    """The rules of a field, and whether an absent one is always valid."""
    node, fact = owner.fields[name].node, field_tags.by_name(owner.name).get(name)
    words = {word: (argument, json.loads(text or '""')) for word, argument, text in _WORD.findall(line)}
    missing, final = words.pop("required", None), words.pop("final", None)
    fixed = words.pop("immutable", None) or final
    modifies = words.pop("update", None)  # the only word after it is NoModify
    monotonic = words.pop("monotonic", None)
    may_lack, most, empty = words.pop("optional", None), words.pop("maxItems", None), words.pop("empty", None)
    below = None if words.pop("opaque", None) else _below(node, parts, around)
    rules = [_rule(word, *arguments, f"{owner.name}.{name}") for word, arguments in words.items()]
    if not (missing or fixed or modifies or monotonic or most or below or rules):
        return None
    pointer = (fact is not None and fact.pointer) or isinstance(node, AnyNode)  # `{}` is a value, too
    skips = may_lack or pointer or isinstance(node, ListNode | MapNode)
    is_struct = isinstance(node, ObjectNode)

    def check(value: Any, old: Any, path: Path) -> list[FieldError]:
        changed = old is not NEW and (fixed or (modifies and old is not None and value is not None))
        found = [invalid(path, value, (fixed and fixed[1]) or IMMUTABLE)] if changed else []
        if changed and final:
            return found
        if monotonic and old is not NEW and not (pointer and old is None) and (value or 0) < (old or 0):
            found.append(invalid(path, value or 0, monotonic[1] or "cannot be decremented"))
        if value is None or not (value or pointer or is_struct):
            if missing:
                return [*found, required(path, missing[1])]
            if skips:
                return found
            value = node.zero()
        if empty and not value:
            return found
        if most and len(value) > int(most[0]):
            return [*found, too_many(path, len(value), int(most[0]))]
        for rule in rules:
            found += rule(value, path)
        return found + below(value, NEW if old is None else old, path) if below else found

    return check, not (missing or fixed or monotonic) and bool(skips or empty)


def _rule(word: str, argument: str, detail: str, field: str) -> Rule:
    part, _, rest = word.partition(":")
    if rest:
        inner = _rule(rest, argument, detail, field)
        if part == "eachKey":
            return lambda value, path: [error for key in value for error in inner(key, path)]
        return lambda value, path: [error for place, one in path.items(value) for error in inner(one, place)]
    bound = int(argument) if argument.lstrip("-").isdecimal() else 0
    match word:
        case "format":
            form = FORMATS[argument]
            return (
                (lambda value, path: [invalid(path, value, detail)] if [*form(value, path)] else []) if detail else form
            )
        case "enum":
            type_, _, name = field.rpartition(".")
            known = argument.split(",") if argument else definitions.enums()[type_][name]
            return lambda value, path: [] if value in known else [not_supported(path, value, known)]
        case "minimum":
            text = detail or f"must be greater than or equal to {bound}"
            return lambda value, path: [invalid(path, value, text)] if value < bound else []
        case "maximum":
            text = detail or f"must be less than or equal to {bound}"
            return lambda value, path: [invalid(path, value, text)] if value > bound else []
        case "maxBytes" | "maxLength":
            return lambda value, path: [too_long(path, "", bound)] if len(value.encode()) > bound else []
        case "alone":
            return lambda value, path: [invalid(path, value, detail)] if "*" in value and len(value) > 1 else []
        case "unique":
            return _unique(argument)
    raise ValueError(f"{field}: unknown validation tag {word}")


def _unique(argument: str) -> Rule:
    named, may_lack = argument.startswith("."), argument.endswith("?")
    keys = [key for key in argument.strip(".?").split(",") if key]

    def rule(value: Any, path: Path) -> Errors:
        seen: set[Any] = set()
        for place, one in path.items(value):
            key = "/".join(one.get(key) or "" for key in keys) if keys else one
            if key in seen and (key or not may_lack):
                yield duplicate(place.child(keys[0]) if named else place, key)
            seen.add(key)

    return rule
