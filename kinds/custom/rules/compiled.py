"""The rules of `x-kubernetes-validations`, compiled for their place in the schema and evaluated for values."""

import re
from collections.abc import Iterator
from typing import Any

from msgspec.structs import replace

from apimachinery import Obj
from apimachinery.cel import types
from apimachinery.cel.ast import CelNode, Ident, nodes
from apimachinery.cel.environment import Budget, Environment, Program
from apimachinery.cel.errors import CelCompileError, CelError, CostExceededError, OutOfBudgetError
from apimachinery.cel.types import ObjectTypes, Type
from apimachinery.cel.values import NONE, Optional
from apimachinery.fields import OMITTED, ErrorKind, FieldError, Path, invalid
from kinds.custom.rules.cost_estimator import UNBOUNDED, estimate
from kinds.custom.rules.decl_types import DeclType, converter, declare, name_types
from kinds.custom.schema import Schema

SELF, OLD = "self", "oldSelf"
MAX_MESSAGE_BYTES = 5 * 1024
_PART = re.compile(r"\.([^.\[\]]+)|\['((?:[^'\\]|\\.)*)'\]")
_UNQUOTED = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v", "'": "'", "\\": "\\"}


class AbortValidationError(Exception):
    """Aborts the evaluation of an object's remaining CEL rules after a cost limit was exceeded."""


class CompiledRule:
    """A compiled CEL validation rule with its worst-case costs; `error` and `message_error` hold compile errors."""

    def __init__(self, raw: Obj, schema: Schema, node: "RuleNode") -> None:
        self.raw = raw
        self.optional_old = bool(raw.get("optionalOldSelf"))
        self.message_error = ""
        self.message: Program | None = None
        self.cost = self.message_cost = 0
        env = node.environment(optional_old=self.optional_old)
        self.program, self.error = _compiled(
            env, raw["rule"], types.BOOL, "compilation failed: ", "cel expression must evaluate to a bool"
        )
        self.uses_old = self.program is not None and uses(self.program.tree, OLD)
        if self.program is not None and node.declared is not None:
            self.cost = _worst(self.program, node.declared)
        text = raw.get("messageExpression") or ""
        if text and self.program is not None:
            self.message, self.message_error = _compiled(
                env,
                text,
                types.STRING,
                "messageExpression compilation failed: ",
                "messageExpression must evaluate to a string",
            )
            if self.message is not None and node.declared is not None:
                self.message_cost = _worst(self.message, node.declared)
        try:
            self.field = field_path(raw.get("fieldPath") or "", schema)
        except ValueError:
            self.field = ""

    @property
    def shown(self) -> str:
        """The text that represents the rule in messages."""
        message: str = self.raw.get("message") or self.raw["rule"]
        return message.strip()


def _worst(program: Program, declared: DeclType) -> int:
    try:
        return estimate(program.tree, declared)
    except RecursionError:
        return UNBOUNDED


def _compiled(env: Environment, text: str, wanted: Type, head: str, otherwise: str) -> tuple[Program | None, str]:
    try:
        program = env.compile(text)
    except CelCompileError as error:
        return None, f"{head}{error}"
    return (program, "") if program.type == wanted else (None, otherwise)


def uses(tree: CelNode, name: str) -> bool:
    """Whether an expression uses a name."""
    return any(isinstance(node, Ident) and node.name.removeprefix(".") == name for node in nodes(tree))


class RuleNode:
    """The compiled CEL validation rules of one schema node."""

    def __init__(self, schema: Schema, *, root: bool) -> None:
        self.schema = schema
        self.declared = declare(schema, root=root)
        self._provider = ObjectTypes()
        self._kind = name_types(self.declared, "selfType", self._provider) if self.declared is not None else types.DYN
        self._environments: dict[bool, Environment] = {}
        self._convert = converter(schema)
        self.rules = [CompiledRule(raw, schema, self) for raw in schema.rules if (raw.get("rule") or "").strip()]

    def environment(self, *, optional_old: bool) -> Environment:
        found = self._environments.get(optional_old)
        if found is None:
            old = types.optional_of(self._kind) if optional_old else self._kind
            found = self._environments[optional_old] = Environment({SELF: self._kind, OLD: old}, self._provider)
        return found

    def value(self, given: Any) -> Any:
        """Converts a JSON value for use in expressions."""
        return given if self._convert is None or given is None else self._convert(given)

    def run(self, value: Any, old: Any, path: Path, budget: Budget, *, unchanged: bool) -> Iterator[FieldError]:
        """Evaluates the rules for one value and yields errors; `old` is None without an old value.

        For an unchanged value, errors of all but transition rules are `tolerated` (ratcheting). Raises
        `AbortValidationError` after the last error if no further rule may run.
        """
        kind = self.schema.types[0] if self.schema.types else ""
        if budget.remaining <= 0:
            yield invalid(path, kind, str(OutOfBudgetError()))
            raise AbortValidationError
        current, former = self.value(value), self.value(old)
        plain = {SELF: current, OLD: former}
        optional = {SELF: current, OLD: NONE if old is None else Optional(former)}
        shown = OMITTED if kind in {"object", "array"} else value
        for rule in self.rules:
            if rule.program is None:
                yield invalid(path, kind, f"rule compile error: {rule.error}")
                continue
            if rule.uses_old and old is None and not rule.optional_old:
                continue
            bindings = optional if rule.optional_old else plain
            try:
                fits = rule.program.run(bindings, budget)
            except CelError as error:
                yield invalid(path, kind, _failure(error, rule))
                if isinstance(error, CostExceededError | OutOfBudgetError):
                    raise AbortValidationError from None
                continue
            if fits is True:
                continue
            place = path.child(rule.field) if rule.field else path
            complaint = self._complaint(rule, bindings, budget, place, shown)
            if unchanged and not rule.uses_old:
                # Take only the error, not the abort: a costly message must not let changed values pass unchecked.
                yield replace(next(complaint), tolerated=True)
            else:
                yield from complaint

    def _complaint(
        self, rule: CompiledRule, bindings: dict[str, Any], budget: Budget, path: Path, value: Any
    ) -> Iterator[FieldError]:
        detail = ""
        if rule.message is not None:
            try:
                detail = rule.message.run(bindings, budget).strip()
            except OutOfBudgetError:
                what = "messageExpression evaluation failed due to running out of cost budget"
                yield invalid(path, value, f"{what}, no further validation rules will be run")
                raise AbortValidationError from None
            except CostExceededError:
                what = "no further validation rules will be run due to call cost exceeds limit for messageExpression"
                yield invalid(path, value, f'{what}: "{rule.raw["messageExpression"]}"')
                raise AbortValidationError from None
            except CelError:
                detail = ""
            if len(detail.encode()) > MAX_MESSAGE_BYTES or "\n" in detail:
                detail = ""
        if not detail:
            detail = rule.shown if rule.raw.get("message") else f"failed rule: {rule.shown}"
        yield FieldError(ErrorKind(rule.raw.get("reason") or ErrorKind.INVALID), str(path), value, detail)


def _failure(error: CelError, rule: CompiledRule) -> str:
    if isinstance(error, OutOfBudgetError):
        return str(error)
    if isinstance(error, CostExceededError):
        what = "no further validation rules will be run due to call cost exceeds limit for rule"
        return f"'{error}': {what}: {rule.shown}"
    if str(error).startswith("no such overload"):
        what = "call arguments did not match a supported operator, function or macro signature for rule"
        return f"'{error}': {what}: {rule.shown}"
    return f"{error} evaluating rule: {rule.shown}"


def field_path(text: str, schema: Schema) -> str:
    """Converts `.a['b']` to the path of a field. Raises ValueError if the schema has no such field."""
    place: Path | None = None
    current: Schema | bool | None = schema
    offset = 0
    while offset < len(text):
        match = _PART.match(text, offset)
        if match is None or not isinstance(current, Schema):
            raise ValueError(text)
        offset = match.end()
        name = match[1] if match[1] is not None else re.sub(r"\\(.)", _unquoted, match[2])
        if current.properties:
            current = current.properties.get(name)
            place = place.child(name) if place is not None else Path(name)
        else:
            current = current.additional
            place = (place if place is not None else Path()).key(name)
        if not isinstance(current, Schema):
            raise ValueError(text)
    return str(place) if place is not None else ""


def _unquoted(match: re.Match[str]) -> str:
    if match[1] not in _UNQUOTED:
        raise ValueError(match[0])
    return _UNQUOTED[match[1]]
