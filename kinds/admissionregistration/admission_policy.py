"""ValidatingAdmissionPolicies, MutatingAdmissionPolicies and their bindings: validation and table columns.

Validation compiles the CEL expressions as for evaluation, where objects are dynamically typed.
"""

import re
from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from apimachinery import Obj, names
from apimachinery.fields import SPEC, Errors, Path, invalid, required, validate_one_of
from apimachinery.kind import RESET_BY_STATUS, Kind
from kinds.admissionregistration.webhook_configuration import (
    COMMON_RULES,
    RULES,
    reserved_name_warnings,
    validate_match_condition,
    validate_unreserved_name,
)
from kinds.parts.fields import semantic_equal
from kinds.parts.format_validators import Rule
from kinds.parts.table_cells import AGE, NAME, UNSET, Cells, format_param_ref

if TYPE_CHECKING:
    from kinds.admissionregistration.expressions.composition import PolicyExpressions


MUTATING_OPERATIONS = ("*", "CONNECT", "CREATE", "UPDATE")
MAX_AUDIT_ANNOTATIONS = 20
MAX_VALUE_EXPRESSION_BYTES = 5 * 1024
_EMPTY_POLICY_MESSAGE = "validations or auditAnnotations must contain at least one item"
_NO_EXPRESSION = "expression is not specified"
_IDENTIFIER = re.compile(r"[_a-zA-Z][_a-zA-Z0-9]*")


def validate_status(new: Obj, old: Obj) -> Errors:
    status = new.get("status") or {}
    field_path = Path("status", "typeChecking", "expressionWarnings")
    for item_path, warning in field_path.items((status.get("typeChecking") or {}).get("expressionWarnings")):
        yield from [
            required(item_path.child(field))
            for field in ("warning", "fieldRef")
            if not (warning.get(field) or "").strip()
        ]


def _validate_policy(obj: Obj, old: Obj | None = None, *, mutating: bool = False) -> Errors:
    # Imported late: most clusters have no policies, and CEL is large.
    from kinds.admissionregistration.expressions.composition import PolicyExpressions

    spec, old_spec = obj.get("spec") or {}, (old or {}).get("spec") or {}
    expressions = PolicyExpressions(spec)
    constraints = spec.get("matchConstraints") or {}
    if constraints and not constraints.get("resourceRules"):
        yield required(SPEC.child("matchConstraints", "resourceRules"))
    if mutating:
        yield from validate_mutating_operations(constraints, SPEC.child("matchConstraints"))
    if old is None or any(
        not semantic_equal(spec.get(field), old_spec.get(field)) for field in ("paramKind", "matchConditions")
    ):
        for field_path, entry in SPEC.each(spec, "matchConditions"):
            yield from validate_match_condition(entry, field_path, params=spec.get("paramKind") is not None)
    for item_path, variable in SPEC.each(spec, "variables"):
        yield from _validate_variable(variable, item_path, expressions)
    for field_path, mutation in SPEC.each(spec, "mutations"):
        patch_type = mutation.get("patchType") or ""
        patch_field = {"JSONPatch": "jsonPatch", "ApplyConfiguration": "applyConfiguration"}.get(patch_type, "")
        if (entry := mutation.get(patch_field)) is not None:
            yield from expressions.check(
                patch_type, entry.get("expression") or "", field_path.child(patch_field, "expression")
            )
    if not mutating:
        yield from _validate_validations_and_annotations(
            spec, (obj.get("metadata") or {}).get("name") or "", expressions
        )
    if old is None:
        yield from validate_unreserved_name(obj)


def validate_mutating_operations(constraints: Obj, path: Path) -> Errors:
    """Validates that a mutating policy matches only operations that carry an object; `*` means all of these."""
    field_path = path.child("resourceRules", "operations")
    for rule in constraints.get("resourceRules") or ():
        for operation in rule.get("operations") or ():
            yield from validate_one_of(field_path, operation, MUTATING_OPERATIONS)


def _validate_validations_and_annotations(spec: Obj, name: str, expressions: "PolicyExpressions") -> Errors:
    validations = spec.get("validations") or []
    annotations = spec.get("auditAnnotations") or []
    if not validations and not annotations:
        yield from [required(SPEC.child(field), _EMPTY_POLICY_MESSAGE) for field in ("validations", "auditAnnotations")]
    for item_path, validation in SPEC.child("validations").items(validations):
        yield from _validate_validation(validation, item_path, expressions)
    field_path = SPEC.child("auditAnnotations")
    if len(annotations) > MAX_AUDIT_ANNOTATIONS:
        yield invalid(field_path, annotations, f"must not have more than {MAX_AUDIT_ANNOTATIONS} auditAnnotations")
    for annotation_path, annotation in field_path.items(annotations):
        yield from _validate_audit_annotation(annotation, name, annotation_path, expressions)


def _validate_variable(variable: Obj, path: Path, expressions: "PolicyExpressions") -> Errors:
    from apimachinery.cel.parser import RESERVED

    name = variable.get("name") or ""
    if not name.strip():
        yield required(path.child("name"), "name is not specified")
    elif not _IDENTIFIER.fullmatch(name) or name in RESERVED:
        yield invalid(path.child("name"), name, "must be a valid CEL identifier")
    expression = variable.get("expression") or ""
    yield from expressions.validate_variable(name, expression, path.child("expression"), _NO_EXPRESSION)


def _validate_validation(validation: Obj, path: Path, expressions: "PolicyExpressions") -> Errors:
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


def _validate_audit_annotation(annotation: Obj, name: str, path: Path, expressions: "PolicyExpressions") -> Errors:
    key = annotation.get("key") or ""
    qualified_key = f"{name}/{key}"
    if name:
        yield from [invalid(path.child("key"), qualified_key, text) for text in names.qualified_name(qualified_key)]
    else:
        yield invalid(path.child("key"), key, "requires metadata.name be non-empty")
    text = annotation.get("valueExpression") or ""
    field_path = path.child("valueExpression")
    if len(text.strip().encode()) > MAX_VALUE_EXPRESSION_BYTES:
        yield required(field_path, f"must not exceed {MAX_VALUE_EXPRESSION_BYTES} bytes in length")
    else:
        yield from expressions.check("annotation", text, field_path, "valueExpression is not specified")


def table_row(obj: Obj, now: float) -> Cells:
    kind = (obj.get("spec") or {}).get("paramKind")
    return [UNSET if kind is None else f"{kind.get('apiVersion') or ''}/{kind.get('kind') or ''}"]


def _policy_kind(name: str, column: str, *, mutating: bool) -> Kind:
    rule = partial(_validate_policy, mutating=mutating)
    return Kind(
        f"admissionregistration.k8s.io/v1 {name[:-1].lower()}ies {name} c all cat=api-extensions"
        + " status:status" * (not mutating),
        rules=replace(
            COMMON_RULES,
            parts=RULES,
            create=rule,
            update=rule,
            subresources={} if mutating else {"status": validate_status},
        ),
        warnings=reserved_name_warnings,
        columns=(NAME, column, "ParamKind|string||0|The kind of the policy's parameters.", AGE),
        row=table_row,
        initial_status=None if mutating else {},
        generation_fields=("spec",),
        requires_resource_version=True,
        preserved_on_status_update=() if mutating else RESET_BY_STATUS,
    )


VALIDATING_ADMISSION_POLICY = _policy_kind(
    "ValidatingAdmissionPolicy",
    "Validations|integer||0|How many rules this policy holds.|#spec.validations",
    mutating=False,
)
MUTATING_ADMISSION_POLICY = _policy_kind(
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


def _binding_kind(name: str) -> Kind:
    return Kind(
        f"admissionregistration.k8s.io/v1 {name.lower()}s {name} c all cat=api-extensions",
        rules=replace(COMMON_RULES, parts=BINDING_PARTS),
        warnings=reserved_name_warnings,
        columns=(
            NAME,
            "PolicyName|string||0|The policy that is bound.|spec.policyName",
            "ParamRef|string||0|The parameters given to the policy.",
            AGE,
        ),
        row=lambda obj, now: [format_param_ref((obj.get("spec") or {}).get("paramRef"))],
        generation_fields=("spec",),
        requires_resource_version=True,
    )


VALIDATING_ADMISSION_POLICY_BINDING = _binding_kind("ValidatingAdmissionPolicyBinding")
MUTATING_ADMISSION_POLICY_BINDING = _binding_kind("MutatingAdmissionPolicyBinding")
