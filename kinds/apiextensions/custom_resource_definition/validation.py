"""Validation of CustomResourceDefinitions, except for their schemas.

Upstream validates an internal form in which the common parts of all versions are moved to `spec`, and its errors name
those paths: for a definition with one version, `spec.validation.openAPIV3Schema`.
"""

import re
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

from apimachinery import Obj, names
from apimachinery.conditions import is_condition_true
from apimachinery.fields import (
    SPEC,
    Errors,
    Path,
    forbidden,
    invalid,
    quote,
    required,
    too_many,
    validate_one_of,
    validate_unique,
)
from kinds.apiextensions.custom_resource_definition import schemas
from kinds.parts import webhook_validation
from kinds.parts.fields import semantic_equal
from kinds.parts.format_validators import requires_fields
from kinds.parts.metadata import validate_immutable

STORED_VERSIONS_PATH = Path("status", "storedVersions")
COLUMN_TYPES = ("boolean", "date", "integer", "number", "string")
COLUMN_FORMATS = ("byte", "date", "date-time", "double", "float", "int32", "int64", "password")
MAX_SELECTABLE_FIELDS = 8
APPROVAL_ANNOTATION = "api-approved.kubernetes.io"
_APPROVAL_LINK = "see https://github.com/kubernetes/enhancements/pull/1111"
_NOT_SCALAR_MESSAGE = (
    "must point to a field of type string, boolean or integer. Enum string fields and strings with formats are allowed."
)
_SCALE_PATHS = (
    ("specReplicasPath", (".spec.",), ".spec"),
    ("statusReplicasPath", (".status.",), ".status"),
    ("labelSelectorPath", (".spec.", ".status."), "either .spec or .status"),
)
_HOISTABLE_FIELDS = ("subresources", "schema", "additionalPrinterColumns", "selectableFields")


def _to_internal_spec(spec: Obj) -> Obj:
    """Returns the spec in upstream's internal form: fields that are equal in all versions move to the top level."""
    versions = [dict(version) for version in spec.get("versions") or ()]
    result = {**spec, "versions": versions}
    for field in _HOISTABLE_FIELDS if versions else ():
        first = versions[0].get(field)
        if all(semantic_equal(version.get(field), first) for version in versions):
            for version in versions:
                version.pop(field, None)
            if first is not None:
                result["validation" if field == "schema" else field] = first
    return result


def validate_create(obj: Obj) -> Errors:
    return [*_validate_name(obj), *_validate_spec(obj.get("spec") or {}), *_validate_common(obj, None)]


def validate_update(new: Obj, old: Obj) -> Errors:
    spec, old_spec = new.get("spec") or {}, old.get("spec") or {}
    # A CRD created through v1beta1 may have no schema, or one that is not structural. It can still be updated.
    legacy = {str(error) for error in _validate_spec(old_spec)} if old_spec.get("preserveUnknownFields") else set()
    yield from [error for error in _validate_spec(spec) if str(error) not in legacy]
    new_names = spec.get("names") or {}
    old_names = old_spec.get("names") or {}
    if is_condition_true(old, "Established"):
        yield from validate_immutable(spec.get("scope"), old_spec.get("scope"), SPEC.child("scope"))
        yield from validate_immutable(new_names.get("kind"), old_names.get("kind"), SPEC.child("names", "kind"))
    yield from validate_immutable(spec.get("group"), old_spec.get("group"), SPEC.child("group"))
    yield from validate_immutable(new_names.get("plural"), old_names.get("plural"), SPEC.child("names", "plural"))
    yield from _validate_common(new, old)


def validate_status_update(new: Obj, old: Obj) -> Errors:
    return _validate_names((new.get("status") or {}).get("acceptedNames") or {}, Path("status", "acceptedNames"))


def _validate_name(obj: Obj) -> Errors:
    spec = obj.get("spec") or {}
    metadata = obj.get("metadata") or {}
    expected = f"{(spec.get('names') or {}).get('plural') or ''}.{spec.get('group') or ''}"
    return [
        invalid(Path("metadata", field), metadata[field], 'must be spec.names.plural+"."+spec.group')
        for field in ("generateName", "name")
        if metadata.get(field) and metadata[field] != expected
    ]


def _validate_common(obj: Obj, old: Obj | None) -> Errors:
    yield from validate_status_update(obj, obj)
    yield from _validate_stored_versions(obj)
    yield from _validate_api_approval(obj, old)
    spec, old_spec = obj.get("spec") or {}, (old or {}).get("spec") or {}
    if spec.get("preserveUnknownFields") and not old_spec.get("preserveUnknownFields"):
        detail = (
            "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead"
        )
        yield invalid(SPEC.child("preserveUnknownFields"), True, detail)
    if spec.get("preserveUnknownFields") and any(map(schemas.has_defaults, schemas.version_schemas(obj))):
        yield invalid(SPEC.child("preserveUnknownFields"), True, "must be false in order to use defaults in the schema")


def _validate_stored_versions(obj: Obj) -> Errors:
    stored = (obj.get("status") or {}).get("storedVersions") or []
    if not stored:
        yield invalid(STORED_VERSIONS_PATH, None, "must have at least one stored version")
        return
    unmatched = {name: index for index, name in enumerate(stored)}
    for version in (obj.get("spec") or {}).get("versions") or ():
        name = version.get("name") or ""
        if unmatched.pop(name, None) is None and version.get("storage"):  # of two with one name, the first counts
            yield invalid(STORED_VERSIONS_PATH, stored, f"must have the storage version {name}")
    for name, index in unmatched.items():
        detail = (
            f"missing from spec.versions; {name} was previously a storage version, and must remain in spec.versions "
            f"until a storage migration ensures no data remains persisted in {name} and removes {name} from "
            "status.storedVersions"
        )
        yield invalid(STORED_VERSIONS_PATH.index(index), name, detail)


def api_approval_state(obj: Obj) -> tuple[str, str]:
    """Evaluates the `api-approved.kubernetes.io` annotation, which groups under k8s.io and kubernetes.io need.

    Returns the reason and message for the CRD's condition; both are empty for other groups.
    """
    if not f".{(obj.get('spec') or {}).get('group') or ''}".endswith((".k8s.io", ".kubernetes.io")):
        return "", ""
    text = ((obj.get("metadata") or {}).get("annotations") or {}).get(APPROVAL_ANNOTATION)
    requirement = f"protected groups must have approval annotation {quote(APPROVAL_ANNOTATION)}"
    if not text:
        return "MissingAnnotation", f"{requirement}, {_APPROVAL_LINK}"
    if text.startswith("unapproved"):
        return "UnapprovedAnnotation", f"not approved: {quote(text)}"
    with suppress(ValueError):
        if (url := urlsplit(text)).scheme and url.netloc:
            return "ApprovedAnnotation", f"approved in {text}"
    return (
        "InvalidAnnotation",
        f'{requirement} with either a URL or a reason starting with "unapproved", {_APPROVAL_LINK}',
    )


def _validate_api_approval(obj: Obj, old: Obj | None) -> Errors:
    """Validates the approval annotation, unless the stored CRD already lacked a valid one."""
    if old and api_approval_state({**old, "spec": obj.get("spec")})[0] in ("MissingAnnotation", "InvalidAnnotation"):
        return
    reason, message = api_approval_state(obj)
    field_path = Path("metadata", "annotations").key(APPROVAL_ANNOTATION)
    if reason == "MissingAnnotation":
        yield required(field_path, message)
    elif reason == "InvalidAnnotation":
        yield invalid(field_path, obj["metadata"]["annotations"][APPROVAL_ANNOTATION], message)


def _validate_spec(raw: Obj) -> Errors:
    spec = _to_internal_spec(raw)
    versions = spec["versions"]
    yield from _validate_group(spec.get("group") or "")
    scope, field_path = spec.get("scope"), SPEC.child("scope")
    yield from validate_one_of(field_path, scope, ("Cluster", "Namespaced")) if scope else [required(field_path)]
    if (spec.get("validation") or {}).get("openAPIV3Schema") is None:
        yield from [
            required(item_path.child("schema", "openAPIV3Schema"))
            for item_path, version in SPEC.child("versions").items(versions)
            if (version.get("schema") or {}).get("openAPIV3Schema") is None
        ]
    for index, version in enumerate(versions):
        field_path = SPEC.child("versions").index(index)
        if messages := names.dns1035_label(version.get("name") or ""):
            paths = (field_path.child("name"), *([SPEC.child("version")] if index == 0 and version.get("name") else []))
            yield from [invalid(path, version.get("name") or "", ",".join(messages)) for path in paths]
        yield from _validate_version(version, field_path, spec.get("subresources"))
    version_names = [version.get("name") for version in versions]
    raw_versions = raw.get("versions") or None
    if len(set(version_names)) < len(version_names):
        yield invalid(SPEC.child("versions"), raw_versions, "must contain unique version names")
    if sum(bool(version.get("storage")) for version in versions) != 1:
        yield invalid(SPEC.child("versions"), raw_versions, "must have exactly one version marked as storage version")
    crd_names = spec.get("names") or {}
    yield from requires_fields("plural", "singular", "kind", "listKind")(crd_names, SPEC.child("names"))
    yield from _validate_names(crd_names, SPEC.child("names"))
    yield from _validate_top_level_fields(spec)


def _validate_group(group: str) -> Errors:
    field_path = SPEC.child("group")
    if not group:
        return [required(field_path)]
    if messages := names.dns1123_subdomain(group):
        return [invalid(field_path, group, ",".join(messages))]
    return [] if "." in group else [invalid(field_path, group, "should be a domain with at least one dot")]


def _validate_top_level_fields(spec: Obj) -> Errors:
    has_status = any(
        (subresources or {}).get("status") is not None
        for subresources in (spec.get("subresources"), *(version.get("subresources") for version in spec["versions"]))
    )
    yield from _validate_version_fields(spec, "validation", has_status, SPEC)
    conversion = spec.get("conversion")
    if conversion is None:
        return
    strategy = conversion.get("strategy") or ""
    if strategy != "None" and spec.get("preserveUnknownFields"):
        detail = "must be None if spec.preserveUnknownFields is true"
        yield invalid(SPEC.child("conversion", "strategy"), strategy, detail)
    yield from _validate_conversion(conversion, SPEC.child("conversion"))


def _validate_version(version: Obj, path: Path, shared: Obj | None) -> Errors:
    if (warning := version.get("deprecationWarning")) is not None:
        field_path = path.child("deprecationWarning")
        if not version.get("deprecated"):
            yield invalid(field_path, warning, "can only be set for deprecated versions")
        elif not 0 < len(warning.encode()) <= 256 or not warning.isprintable():
            yield invalid(field_path, warning, "must have 1 to 256 printable characters")
    has_status = (version.get("subresources") or shared or {}).get("status") is not None
    yield from _validate_version_fields(version, "schema", has_status, path)


def _validate_version_fields(parent: Obj, field: str, has_status: bool, path: Path) -> Errors:
    """Validates the schema, subresources, columns and selectable fields of one version, or those shared by all."""
    yield from schemas.validate_openapi_schema(parent.get(field), has_status, path.child(field))
    yield from _validate_subresources(parent.get("subresources"), path.child("subresources"))
    for item_path, column in path.each(parent, "additionalPrinterColumns"):
        yield from _validate_column(column, item_path)
    fields = parent.get("selectableFields") or []
    field_path = path.child("selectableFields")
    shared = field == "validation"
    schema = (parent.get(field) or {}).get("openAPIV3Schema")
    if fields and (parent.get(field) is None if shared else schema is None):
        condition = "validations.schema is included" if shared else "`version.schema.openAPIV3Schema` is not included"
        yield invalid(field_path, "", f"may only be set when {condition}")
    elif fields:
        schema = schema or {}
        if error := schemas.unsupported_field_error(schema):
            yield invalid(path.child("schema.openAPIV3Schema"), "", error)
        yield from _validate_selectable_fields(fields, schema, field_path)


def _validate_names(crd_names: Obj, path: Path) -> Errors:
    for field in ("plural", "singular", "kind", "listKind"):
        rule = names.kind if field in {"kind", "listKind"} else names.dns1035_label
        if (value := crd_names.get(field)) and (messages := rule(value)):
            yield invalid(path.child(field), value, ",".join(messages))
    yield from _validate_dns_labels(crd_names.get("shortNames") or [], path.child("shortNames"))
    if crd_names.get("kind") and crd_names["kind"] == crd_names.get("listKind"):
        yield invalid(path.child("listKind"), crd_names["listKind"], "kind and listKind may not be the same")
    yield from _validate_dns_labels(crd_names.get("categories") or [], path.child("categories"))


def _validate_dns_labels(labels: list[str], path: Path) -> Errors:
    for field_path, name in path.items(labels):
        if messages := names.dns1035_label(name):
            yield invalid(field_path, name, ",".join(messages))


def _validate_column(column: Obj, path: Path) -> Errors:
    yield from requires_fields("name")(column, path)
    column_type = column.get("type") or ""
    column_format = column.get("format") or ""
    detail = f"must be one of {','.join(COLUMN_TYPES)}"
    if column_type not in COLUMN_TYPES:
        yield invalid(path.child("type"), column_type, detail) if column_type else required(path.child("type"), detail)
    if column_format and column_format not in COLUMN_FORMATS:
        yield invalid(path.child("format"), column_format, f"must be one of {','.join(COLUMN_FORMATS)}")
    json_path = column.get("jsonPath") or ""
    if not json_path:
        yield required(path.child("JSONPath"))
        return
    yield from _validate_simple_json_path(json_path, path.child("JSONPath"))


def _validate_simple_json_path(text: str, path: Path, roots: tuple[str, ...] = (".",), roots_text: str = "") -> Errors:
    if not text.startswith("."):
        yield invalid(path, text, "must be a simple json path starting with .")
    elif not text.startswith(roots):
        yield invalid(path, text, f"should be a json path under {roots_text}")


def _validate_subresources(subresources: Obj | None, path: Path) -> Errors:
    if (scale := (subresources or {}).get("scale")) is None:
        return
    for field, roots, roots_text in _SCALE_PATHS:
        text = scale.get(field) or ""
        field_path = path.child(f"scale.{field}")
        if text:
            yield from _validate_simple_json_path(text, field_path, roots, roots_text)
        elif field != "labelSelectorPath":
            yield required(field_path)


def _validate_selectable_fields(fields: list[Obj], schema: Obj, path: Path) -> Errors:
    seen: set[str] = set()
    for item_path, field in path.items(fields):
        field_path = item_path.child("jsonPath")
        text = field.get("jsonPath") or ""
        if not text:
            yield required(field_path)
            continue
        if (target := _resolve_json_path(text, schema)) is None:
            yield invalid(field_path, text, "is an invalid path: does not refer to a valid field")
            continue
        if text.split(".")[1] == "metadata":
            yield invalid(field_path, text, "must not point to fields in metadata")
        if target.get("type") not in {"string", "boolean", "integer"}:
            yield invalid(field_path, text, _NOT_SCALAR_MESSAGE)
        yield from validate_unique(field_path, text, seen)
    if len(seen) > MAX_SELECTABLE_FIELDS:
        yield too_many(path, len(seen), MAX_SELECTABLE_FIELDS)


def _resolve_json_path(text: str, schema: Obj) -> Obj | None:
    """The schema to which a path of names leads."""
    if not re.fullmatch(r"(\.[^.\[\]]+)+", text):
        return None
    current: Any = schema
    for name in text.split(".")[1:]:
        fields = current.get("properties")
        current = fields.get(name) if fields is not None else current.get("additionalProperties")
        if not isinstance(current, dict):
            return None
    return current


def _validate_conversion(conversion: Obj, path: Path) -> Errors:
    strategy = conversion.get("strategy") or ""
    webhook = conversion.get("webhook") or {}
    field_path = path.child("strategy")
    yield from validate_one_of(field_path, strategy, ("None", "Webhook")) if strategy else [required(field_path)]
    parts = (
        ("webhookClientConfig", webhook.get("clientConfig"), webhook_validation.validate_client_config),
        (
            "conversionReviewVersions",
            webhook.get("conversionReviewVersions") or None,
            webhook_validation.validate_review_versions,
        ),
    )
    for field, value, rule in parts:
        if value is None and strategy == "Webhook":
            yield required(path.child(field), "required when strategy is set to Webhook")
        elif value is not None and strategy != "Webhook":
            yield forbidden(path.child(field), "should not be set when strategy is not set to Webhook")
        elif value is not None:
            yield from rule(value, path.child(field))
