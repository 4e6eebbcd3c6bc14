"""Validates the CEL rules in CRD schemas: types, accessible fields and estimated worst-case costs."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from apimachinery import Obj
from apimachinery.fields import Errors, FieldError, Path, forbidden, internal, invalid
from kinds.custom.rules.compiled import CompiledRule, RuleNode
from kinds.custom.rules.cost_estimator import UNBOUNDED, plus, times
from kinds.custom.rules.decl_types import MAX_REQUEST
from kinds.custom.schema import RULES, Schema

#: The highest allowed cost of one rule for one object.
RULE_LIMIT = 10_000_000
#: The same for all rules of a schema together.
TOTAL_LIMIT = 100_000_000
_MOST_SHOWN = 4
_COST_HINT = (
    "(try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are "
    "declared)"
)

_NO_TYPE = (
    "internal error: failed to construct type information for x-kubernetes-validations rules: "
    "unable to convert structural schema to CEL declarations"
)


def check(raw: Obj, path: Path, wrong: Sequence[str] = ()) -> Errors:
    """Validates the `x-kubernetes-validations` rules of a structural schema.

    `error_paths` are those of earlier errors. Rules of the schemas that enclose these paths are skipped, since
    they may refer to the invalid parts.
    """
    checker = _Checker(wrong)
    checker.node(Schema(raw), path, _SchemaContext(), root=True)
    return [*checker.errors, *checker.total(path)]


@dataclass(frozen=True, slots=True)
class _SchemaContext:
    """The position of a schema: how often its values can occur in one object (None: unknown), and the outermost list
    around it whose items cannot be matched with those of the old object.
    """

    count: int | None = 1
    uncorrelated: Path | None = None

    def inside(self, schema: Schema, path: Path) -> "_SchemaContext":
        count = self.count
        if schema.types == ("object",) and schema.additional:
            limit = schema.max_properties
        elif schema.types == ("array",):
            limit = schema.max_items
        else:
            limit = 1
        count = None if count is None or limit is None else times(count, max(0, limit))
        uncorrelated = self.uncorrelated
        if schema.types == ("array",) and schema.list_type != "map" and uncorrelated is None:
            uncorrelated = path
        return _SchemaContext(count, uncorrelated)


@dataclass(slots=True)
class _Checker:
    wrong: Sequence[str] = ()
    errors: list[FieldError] = field(default_factory=list)
    _total: int = 0
    _expensive: list[tuple[int, Path]] = field(default_factory=list)

    def node(self, schema: Schema, path: Path, place: _SchemaContext, *, root: bool = False) -> None:
        inner = place.inside(schema, path)
        if isinstance(schema.additional, Schema) and schema.additional.has_rules:
            self.node(schema.additional, path.child("additionalProperties"), inner)
        for name, one in schema.properties.items():
            if one.has_rules:
                self.node(one, path.child("properties").key(name), inner)
        if schema.items is not None and schema.items.has_rules:
            self.node(schema.items, path.child("items"), inner)
        if schema.rules and not any(_is_inside(one, str(path)) for one in self.wrong):
            compiled = RuleNode(schema, root=root or schema.embedded)
            if compiled.declared is None:
                self.errors.append(internal(path.child(RULES), _NO_TYPE))
                return
            # Each value takes at least that many bytes, and a comma.
            least = compiled.declared.least
            count = place.count if place.count is not None else MAX_REQUEST // (least + 1)
            for where, rule in path.child(RULES).items(compiled.rules):
                self._rule(rule, count, where, place)

    def _rule(self, rule: CompiledRule, count: int, path: Path, place: _SchemaContext) -> None:
        raw = rule.raw
        cost = times(rule.cost, count)
        if cost > RULE_LIMIT:
            self.errors.append(forbidden(path.child("rule"), _excess("estimated rule cost", cost, RULE_LIMIT)))
        self._observe(path.child("rule"), cost)
        if rule.error:
            self.errors.append(invalid(path.child("rule"), raw, rule.error))
        if rule.message_error:
            self.errors.append(invalid(path.child("messageExpression"), raw, rule.message_error))
        elif rule.message is not None:
            if rule.message_cost > RULE_LIMIT:
                what = _excess("estimated messageExpression cost", rule.message_cost, RULE_LIMIT)
                self.errors.append(forbidden(path.child("messageExpression"), what))
            self._observe(path.child("messageExpression"), rule.message_cost)
        if rule.uses_old:
            if place.uncorrelated is not None:
                what = f"oldSelf cannot be used on the uncorrelatable portion of the schema within {place.uncorrelated}"
                self.errors.append(invalid(path.child("rule"), raw["rule"], what))
        elif raw.get("optionalOldSelf") is not None and not rule.error:
            what = "may not be set if oldSelf is not used in rule"
            self.errors.append(invalid(path.child("optionalOldSelf"), raw["optionalOldSelf"], what))

    def _observe(self, path: Path, cost: int) -> None:
        self._total = plus(self._total, cost)
        if cost >= TOTAL_LIMIT // 100:
            self._expensive.append((cost, path))

    def total(self, path: Path) -> Errors:
        if self._total <= TOTAL_LIMIT:
            return []
        self._expensive.sort(key=lambda one: -one[0])
        part = "contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema"
        found = [forbidden(place, part) for _, place in self._expensive[:_MOST_SHOWN]]
        what = "x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema"
        return [*found, forbidden(path, _excess(what, self._total, TOTAL_LIMIT))]


def _is_inside(place: str, above: str) -> bool:
    """Whether `path` equals `parent` or lies below it."""
    return place.startswith(above) and place[len(above) : len(above) + 1] in ("", ".", "[")


def _excess(what: str, cost: int, limit: int) -> str:
    factor = cost / limit
    if factor > 100 or cost >= UNBOUNDED:
        shown = "more than 100x"
    elif factor < 1.5:
        shown = f"{factor:f}x"
    else:
        shown = f"{factor:.1f}x"
    return f"{what} exceeds budget by factor of {shown} {_COST_HINT}"
