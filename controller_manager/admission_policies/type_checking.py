"""Type-checks the CEL expressions of a ValidatingAdmissionPolicy against the kinds that it matches."""

from collections.abc import Iterable

from apimachinery import Obj
from apimachinery.cel import types
from apimachinery.cel.errors import CelCompileError
from apimachinery.cel.types import Type
from kinds.admissionregistration.expressions.conditions import build_environment
from kinds.admissionregistration.expressions.openapi import SchemaTypes

MAX_TYPES = 10
GroupVersionKind = tuple[str, str, str]


def resources_to_check(policy: Obj) -> list[tuple[str, str, str]]:
    """Returns (group, version, plural) of the resources that the rules name without wildcards, except subresources."""
    resources: list[tuple[str, str, str]] = []
    rules = ((policy["spec"].get("matchConstraints") or {}).get("resourceRules")) or ()
    for rule in rules:
        groups = rule.get("apiGroups") or []
        versions = rule.get("apiVersions") or []
        if any("*" in name for name in (*groups, *versions)):
            continue
        plurals = [resource for resource in rule.get("resources") or () if "*" not in resource and "/" not in resource]
        resources += [
            (group, version, plural)
            for group in sorted(groups)
            for version in sorted(versions)
            for plural in sorted(plurals)
        ]
    return list(dict.fromkeys(resources))[:MAX_TYPES]


def expression_warnings(
    policy: Obj, kinds: Iterable[tuple[GroupVersionKind, Type]], params: Type | None, schema_types: SchemaTypes
) -> list[Obj]:
    """Returns the contents of `status.typeChecking.expressionWarnings`. `params` is the type of paramKind, if known."""
    spec = policy["spec"]
    sorted_kinds = sorted(kinds, key=lambda item: item[0])
    field_warnings: list[Obj] = []
    for index, validation in enumerate(spec.get("validations") or ()):
        for field in ("expression", "messageExpression"):
            expression = validation.get(field) or ""
            results = (
                (kind, _type_error(spec, expression, object_type, params, schema_types))
                for kind, object_type in sorted_kinds
            )
            messages = [
                f"{group}/{version}, Kind={name}: {error}\n" for (group, version, name), error in results if error
            ]
            if messages:
                field_warnings.append(
                    {"fieldRef": f"spec.validations[{index}].{field}", "warning": "\n".join(messages)}
                )
    return field_warnings


def _type_error(spec: Obj, source: str, object_type: Type, params: Type | None, schema_types: SchemaTypes) -> str:
    """Returns the type error of an expression for an object type, or "" if there is none."""
    if not source:
        return ""
    variables: dict[str, Type] = {}

    def type_of(expression: str) -> Type:
        with_params = spec.get("paramKind") is not None
        param_type = params or types.DYN
        env = build_environment(
            params=with_params, variables=variables, objects=(object_type, schema_types), param_type=param_type
        )
        return env.parse_and_check(expression).type

    for variable in spec.get("variables") or ():
        try:
            variables[variable["name"]] = type_of(variable["expression"])
        except CelCompileError:
            variables[variable["name"]] = types.DYN
    try:
        type_of(source)
    except CelCompileError as error:
        return str(error)
    return ""
