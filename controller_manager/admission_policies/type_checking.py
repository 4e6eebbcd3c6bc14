"""Type-checks the CEL expressions of a ValidatingAdmissionPolicy against the kinds that it matches."""

from collections.abc import Iterable

from apimachinery import Obj
from apimachinery.cel import types
from apimachinery.cel.errors import CelCompileError
from apimachinery.cel.types import Type
from kinds.admissionregistration.expressions.conditions import environment
from kinds.admissionregistration.expressions.openapi import SchemaTypes

MAX_TYPES = 10
Kind = tuple[str, str, str]


def named_resources(policy: Obj) -> list[tuple[str, str, str]]:
    """Returns (group, version, plural) of the resources that the rules name without wildcards, except subresources."""
    found: list[tuple[str, str, str]] = []
    rules = ((policy["spec"].get("matchConstraints") or {}).get("resourceRules")) or ()
    for rule in rules:
        groups, versions = rule.get("apiGroups") or [], rule.get("apiVersions") or []
        if any("*" in one for one in (*groups, *versions)):
            continue
        plurals = [one for one in rule.get("resources") or () if "*" not in one and "/" not in one]
        found += [
            (one, version, plural)
            for one in sorted(groups)
            for version in sorted(versions)
            for plural in sorted(plurals)
        ]
    return list(dict.fromkeys(found))[:MAX_TYPES]


def warnings(policy: Obj, kinds: Iterable[tuple[Kind, Type]], params: Type | None, known: SchemaTypes) -> list[Obj]:
    """Returns the contents of `status.typeChecking.expressionWarnings`. `params` is the type of paramKind, if known."""
    spec, checked = policy["spec"], sorted(kinds, key=lambda one: one[0])
    found: list[Obj] = []
    for index, validation in enumerate(spec.get("validations") or ()):
        for field in ("expression", "messageExpression"):
            text = validation.get(field) or ""
            results = ((kind, _type_error(spec, text, what, params, known)) for kind, what in checked)
            messages = [
                f"{group}/{version}, Kind={name}: {wrong}\n" for (group, version, name), wrong in results if wrong
            ]
            if messages:
                found.append({"fieldRef": f"spec.validations[{index}].{field}", "warning": "\n".join(messages)})
    return found


def _type_error(spec: Obj, text: str, what: Type, params: Type | None, known: SchemaTypes) -> str:
    """Returns the type error of an expression for an object type, or "" if there is none."""
    if not text:
        return ""
    variables: dict[str, Type] = {}

    def type_of(expression: str) -> Type:
        with_params, param_type = spec.get("paramKind") is not None, params or types.DYN
        there = environment(params=with_params, variables=variables, objects=(what, known), param_type=param_type)
        return there.checked(expression).type

    for one in spec.get("variables") or ():
        try:
            variables[one["name"]] = type_of(one["expression"])
        except CelCompileError:
            variables[one["name"]] = types.DYN
    try:
        type_of(text)
    except CelCompileError as error:
        return str(error)
    return ""
