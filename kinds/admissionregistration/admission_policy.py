"""ValidatingAdmissionPolicies, MutatingAdmissionPolicies and their bindings: validation and table columns.

Validation compiles the CEL expressions as for evaluation, where objects are dynamically typed.
"""

import re
from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from apimachinery import Obj, names
from apimachinery.fields import SPEC, Errors, Path, invalid, one_of, required
from apimachinery.kind import RESET_BY_STATUS, Kind
from kinds.admissionregistration.webhook_configuration import (
    COMMON,
    RULES,
    condition,
    reserved_name_warnings,
    validate_unreserved_name,
)
from kinds.parts.fields import same
from kinds.parts.formats import Rule
from kinds.parts.table_cells import AGE, NAME, UNSET, Cells, named_reference

if TYPE_CHECKING:
    from kinds.admissionregistration.expressions.composition import PolicyExpressions


MUTABLE = ("*", "CONNECT", "CREATE", "UPDATE")
MAX_AUDIT_ANNOTATIONS = 20
MAX_VALUE_EXPRESSION_BYTES = 5 * 1024
_NOTHING = "validations or auditAnnotations must contain at least one item"
_NO_EXPRESSION = "expression is not specified"
_IDENTIFIER = re.compile(r"[_a-zA-Z][_a-zA-Z0-9]*")


def validate_status(new: Obj, old: Obj) -> Errors:
    status = new.get("status") or {}
    place = Path("status", "typeChecking", "expressionWarnings")
    for where, warning in place.items((status.get("typeChecking") or {}).get("expressionWarnings")):
        yield from [
            required(where.child(field)) for field in ("warning", "fieldRef") if not (warning.get(field) or "").strip()
        ]


def _policy(obj: Obj, old: Obj | None = None, *, mutating: bool = False) -> Errors:
    # Imported late: most clusters have no policies, and CEL is large.
    from kinds.admissionregistration.expressions.composition import PolicyExpressions

    spec, before = obj.get("spec") or {}, (old or {}).get("spec") or {}
    expressions, constraints = PolicyExpressions(spec), spec.get("matchConstraints") or {}
    if constraints and not constraints.get("resourceRules"):
        yield required(SPEC.child("matchConstraints", "resourceRules"))
    if mutating:
        yield from validate_mutating_operations(constraints, SPEC.child("matchConstraints"))
    if old is None or any(not same(spec.get(field), before.get(field)) for field in ("paramKind", "matchConditions")):
        for place, one in SPEC.each(spec, "matchConditions"):
            yield from condition(one, place, params=spec.get("paramKind") is not None)
    for where, variable in SPEC.each(spec, "variables"):
        yield from _variable(variable, where, expressions)
    for place, mutation in SPEC.each(spec, "mutations"):
        kind = mutation.get("patchType") or ""
        form = {"JSONPatch": "jsonPatch", "ApplyConfiguration": "applyConfiguration"}.get(kind, "")
        if (one := mutation.get(form)) is not None:
            yield from expressions.check(kind, one.get("expression") or "", place.child(form, "expression"))
    if not mutating:
        yield from _decisions(spec, (obj.get("metadata") or {}).get("name") or "", expressions)
    if old is None:
        yield from validate_unreserved_name(obj)


def validate_mutating_operations(constraints: Obj, path: Path) -> Errors:
    """Validates that a mutating policy matches only operations that carry an object; `*` means all of these."""
    place = path.child("resourceRules", "operations")
    for rule in constraints.get("resourceRules") or ():
        for operation in rule.get("operations") or ():
            yield from one_of(place, operation, MUTABLE)


def _decisions(spec: Obj, name: str, expressions: "PolicyExpressions") -> Errors:
    validations, annotations = spec.get("validations") or [], spec.get("auditAnnotations") or []
    if not validations and not annotations:
        yield from [required(SPEC.child(field), _NOTHING) for field in ("validations", "auditAnnotations")]
    for where, validation in SPEC.child("validations").items(validations):
        yield from _validation(validation, where, expressions)
    place = SPEC.child("auditAnnotations")
    if len(annotations) > MAX_AUDIT_ANNOTATIONS:
        yield invalid(place, annotations, f"must not have more than {MAX_AUDIT_ANNOTATIONS} auditAnnotations")
    for spot, annotation in place.items(annotations):
        yield from _audit_annotation(annotation, name, spot, expressions)


def _variable(variable: Obj, path: Path, expressions: "PolicyExpressions") -> Errors:
    from apimachinery.cel.parser import RESERVED

    name = variable.get("name") or ""
    if not name.strip():
        yield required(path.child("name"), "name is not specified")
    elif not _IDENTIFIER.fullmatch(name) or name in RESERVED:
        yield invalid(path.child("name"), name, "must be a valid CEL identifier")
    text = variable.get("expression") or ""
    yield from expressions.variable(name, text, path.child("expression"), _NO_EXPRESSION)


def _validation(validation: Obj, path: Path, expressions: "PolicyExpressions") -> Errors:
    text = validation.get("expression") or ""
    yield from expressions.check("validation", text, path.child("expression"), _NO_EXPRESSION)
    for field in ("messageExpression", "message"):
        text = validation.get(field) or ""
        if text and not text.strip():
            yield invalid(path.child(field), text, "must be non-empty if specified")
        elif field == "message" and re.search(r"[\n\r]", text.strip()):
            yield invalid(path.child(field), text, "must not contain line breaks")
        elif field == "messageExpression" and text:
            yield from expressions.check("message", text, path.child(field))


def _audit_annotation(annotation: Obj, name: str, path: Path, expressions: "PolicyExpressions") -> Errors:
    key = annotation.get("key") or ""
    full = f"{name}/{key}"
    if name:
        yield from [invalid(path.child("key"), full, text) for text in names.qualified_name(full)]
    else:
        yield invalid(path.child("key"), key, "requires metadata.name be non-empty")
    text = annotation.get("valueExpression") or ""
    place = path.child("valueExpression")
    if len(text.strip().encode()) > MAX_VALUE_EXPRESSION_BYTES:
        yield required(place, f"must not exceed {MAX_VALUE_EXPRESSION_BYTES} bytes in length")
    else:
        yield from expressions.check("annotation", text, place, "valueExpression is not specified")


def row(obj: Obj, now: float) -> Cells:
    kind = (obj.get("spec") or {}).get("paramKind")
    return [UNSET if kind is None else f"{kind.get('apiVersion') or ''}/{kind.get('kind') or ''}"]


def _policies(name: str, column: str, *, mutating: bool) -> Kind:
    rule = partial(_policy, mutating=mutating)
    return Kind(
        f"admissionregistration.k8s.io/v1 {name[:-1].lower()}ies {name} c all cat=api-extensions"
        + " status:status" * (not mutating),
        rules=replace(
            COMMON, parts=RULES, create=rule, update=rule, subresources={} if mutating else {"status": validate_status}
        ),
        advice=reserved_name_warnings,
        columns=(NAME, column, "ParamKind|string||0|The kind of the policy's parameters.", AGE),
        row=row,
        first_status=None if mutating else {},
        generation=("spec",),
        needs_version=True,
        kept_by_status=() if mutating else RESET_BY_STATUS,
    )


VALIDATING_ADMISSION_POLICY = _policies(
    "ValidatingAdmissionPolicy",
    "Validations|integer||0|How many rules this policy holds.|#spec.validations",
    mutating=False,
)
MUTATING_ADMISSION_POLICY = _policies(
    "MutatingAdmissionPolicy",
    "Mutations|integer||0|How many mutations this policy holds.|#spec.mutations",
    mutating=True,
)

BINDING_PARTS: Mapping[str, Rule] = {
    **RULES,
    "MutatingAdmissionPolicyBindingSpec": lambda spec, path: validate_mutating_operations(
        spec.get("matchResources") or {}, path.child("matchResources")
    ),
}


def _kind(name: str) -> Kind:
    return Kind(
        f"admissionregistration.k8s.io/v1 {name.lower()}s {name} c all cat=api-extensions",
        rules=replace(COMMON, parts=BINDING_PARTS),
        advice=reserved_name_warnings,
        columns=(
            NAME,
            "PolicyName|string||0|The policy that is bound.|spec.policyName",
            "ParamRef|string||0|The parameters given to the policy.",
            AGE,
        ),
        row=lambda obj, now: [named_reference((obj.get("spec") or {}).get("paramRef"))],
        generation=("spec",),
        needs_version=True,
    )


VALIDATING_ADMISSION_POLICY_BINDING = _kind("ValidatingAdmissionPolicyBinding")
MUTATING_ADMISSION_POLICY_BINDING = _kind("MutatingAdmissionPolicyBinding")
