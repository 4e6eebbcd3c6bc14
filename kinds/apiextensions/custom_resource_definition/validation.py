"""Validation of CustomResourceDefinitions, except for their schemas.

Upstream validates an internal form in which the common parts of all versions are moved to `spec`, and its errors name
those paths: for a definition with one version, `spec.validation.openAPIV3Schema`.
"""

import re
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

from apimachinery import Obj, names
from apimachinery.conditions import is_true
from apimachinery.fields import SPEC, Errors, Path, forbidden, invalid, once, one_of, quote, required, too_many
from kinds.apiextensions.custom_resource_definition import schemas
from kinds.parts import webhooks
from kinds.parts.fields import same
from kinds.parts.formats import requires_fields
from kinds.parts.metadata import immutable

STORED = Path("status", "storedVersions")
COLUMN_TYPES = ("boolean", "date", "integer", "number", "string")
COLUMN_FORMATS = ("byte", "date", "date-time", "double", "float", "int32", "int64", "password")
MAX_SELECTABLE_FIELDS = 8
APPROVAL = "api-approved.kubernetes.io"
_SEE = "see https://github.com/kubernetes/enhancements/pull/1111"
_SCALAR = (
    "must point to a field of type string, boolean or integer. Enum string fields and strings with formats are allowed."
)
_SCALE_PATHS = (
    ("specReplicasPath", (".spec.",), ".spec"),
    ("statusReplicasPath", (".status.",), ".status"),
    ("labelSelectorPath", (".spec.", ".status."), "either .spec or .status"),
)
_SHARED = ("subresources", "schema", "additionalPrinterColumns", "selectableFields")


def _hoisted(spec: Obj) -> Obj:
    """Returns the spec in upstream's internal form: fields that are equal in all versions move to the top level."""
    versions = [dict(version) for version in spec.get("versions") or ()]
    result = {**spec, "versions": versions}
    for field in _SHARED if versions else ():
        first = versions[0].get(field)
        if all(same(version.get(field), first) for version in versions):
            for version in versions:
                version.pop(field, None)
            if first is not None:
                result["validation" if field == "schema" else field] = first
    return result


def create(obj: Obj) -> Errors:
    return [*_name(obj), *_spec(obj.get("spec") or {}), *_after_spec(obj, None)]


def update(new: Obj, old: Obj) -> Errors:
    spec, before = new.get("spec") or {}, old.get("spec") or {}
    # A CRD created through v1beta1 may have no schema, or one that is not structural. It can still be updated.
    legacy = {str(error) for error in _spec(before)} if before.get("preserveUnknownFields") else set()
    yield from [error for error in _spec(spec) if str(error) not in legacy]
    called, called_before = spec.get("names") or {}, before.get("names") or {}
    if is_true(old, "Established"):
        yield from immutable(spec.get("scope"), before.get("scope"), SPEC.child("scope"))
        yield from immutable(called.get("kind"), called_before.get("kind"), SPEC.child("names", "kind"))
    yield from immutable(spec.get("group"), before.get("group"), SPEC.child("group"))
    yield from immutable(called.get("plural"), called_before.get("plural"), SPEC.child("names", "plural"))
    yield from _after_spec(new, old)


def status_update(new: Obj, old: Obj) -> Errors:
    return _names((new.get("status") or {}).get("acceptedNames") or {}, Path("status", "acceptedNames"))


def _name(obj: Obj) -> Errors:
    spec = obj.get("spec") or {}
    metadata = obj.get("metadata") or {}
    wanted = f"{(spec.get('names') or {}).get('plural') or ''}.{spec.get('group') or ''}"
    return [
        invalid(Path("metadata", field), metadata[field], 'must be spec.names.plural+"."+spec.group')
        for field in ("generateName", "name")
        if metadata.get(field) and metadata[field] != wanted
    ]


def _after_spec(obj: Obj, old: Obj | None) -> Errors:
    yield from status_update(obj, obj)
    yield from _stored_versions(obj)
    yield from _approval(obj, old)
    spec, before = obj.get("spec") or {}, (old or {}).get("spec") or {}
    if spec.get("preserveUnknownFields") and not before.get("preserveUnknownFields"):
        detail = (
            "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead"
        )
        yield invalid(SPEC.child("preserveUnknownFields"), True, detail)
    if spec.get("preserveUnknownFields") and any(map(schemas.has_defaults, schemas.version_schemas(obj))):
        yield invalid(SPEC.child("preserveUnknownFields"), True, "must be false in order to use defaults in the schema")


def _stored_versions(obj: Obj) -> Errors:
    stored = (obj.get("status") or {}).get("storedVersions") or []
    if not stored:
        yield invalid(STORED, None, "must have at least one stored version")
        return
    left = {name: index for index, name in enumerate(stored)}
    for version in (obj.get("spec") or {}).get("versions") or ():
        name = version.get("name") or ""
        if left.pop(name, None) is None and version.get("storage"):  # of two with one name, the first counts
            yield invalid(STORED, stored, f"must have the storage version {name}")
    for name, index in left.items():
        detail = (
            f"missing from spec.versions; {name} was previously a storage version, and must remain in spec.versions "
            f"until a storage migration ensures no data remains persisted in {name} and removes {name} from "
            "status.storedVersions"
        )
        yield invalid(STORED.index(index), name, detail)


def approval(obj: Obj) -> tuple[str, str]:
    """Evaluates the `api-approved.kubernetes.io` annotation, which groups under k8s.io and kubernetes.io need.

    Returns the reason and message for the CRD's condition; both are empty for other groups.
    """
    if not f".{(obj.get('spec') or {}).get('group') or ''}".endswith((".k8s.io", ".kubernetes.io")):
        return "", ""
    text = ((obj.get("metadata") or {}).get("annotations") or {}).get(APPROVAL)
    must = f"protected groups must have approval annotation {quote(APPROVAL)}"
    if not text:
        return "MissingAnnotation", f"{must}, {_SEE}"
    if text.startswith("unapproved"):
        return "UnapprovedAnnotation", f"not approved: {quote(text)}"
    with suppress(ValueError):
        if (url := urlsplit(text)).scheme and url.netloc:
            return "ApprovedAnnotation", f"approved in {text}"
    return "InvalidAnnotation", f'{must} with either a URL or a reason starting with "unapproved", {_SEE}'


def _approval(obj: Obj, old: Obj | None) -> Errors:
    """Validates the approval annotation, unless the stored CRD already lacked a valid one."""
    if old and approval({**old, "spec": obj.get("spec")})[0] in ("MissingAnnotation", "InvalidAnnotation"):
        return
    reason, message = approval(obj)
    place = Path("metadata", "annotations").key(APPROVAL)
    if reason == "MissingAnnotation":
        yield required(place, message)
    elif reason == "InvalidAnnotation":
        yield invalid(place, obj["metadata"]["annotations"][APPROVAL], message)


def _spec(raw: Obj) -> Errors:
    spec = _hoisted(raw)
    versions = spec["versions"]
    yield from _group(spec.get("group") or "")
    scope, place = spec.get("scope"), SPEC.child("scope")
    yield from one_of(place, scope, ("Cluster", "Namespaced")) if scope else [required(place)]
    if (spec.get("validation") or {}).get("openAPIV3Schema") is None:
        yield from [
            required(where.child("schema", "openAPIV3Schema"))
            for where, version in SPEC.child("versions").items(versions)
            if (version.get("schema") or {}).get("openAPIV3Schema") is None
        ]
    for index, version in enumerate(versions):
        place = SPEC.child("versions").index(index)
        if wrong := names.dns1035_label(version.get("name") or ""):
            places = (place.child("name"), *([SPEC.child("version")] if index == 0 and version.get("name") else []))
            yield from [invalid(one, version.get("name") or "", ",".join(wrong)) for one in places]
        yield from _version(version, place, spec.get("subresources"))
    called = [version.get("name") for version in versions]
    listed = raw.get("versions") or None
    if len(set(called)) < len(called):
        yield invalid(SPEC.child("versions"), listed, "must contain unique version names")
    if sum(bool(version.get("storage")) for version in versions) != 1:
        yield invalid(SPEC.child("versions"), listed, "must have exactly one version marked as storage version")
    wanted = spec.get("names") or {}
    yield from requires_fields("plural", "singular", "kind", "listKind")(wanted, SPEC.child("names"))
    yield from _names(wanted, SPEC.child("names"))
    yield from _shared(spec)


def _group(group: str) -> Errors:
    place = SPEC.child("group")
    if not group:
        return [required(place)]
    if wrong := names.dns1123_subdomain(group):
        return [invalid(place, group, ",".join(wrong))]
    return [] if "." in group else [invalid(place, group, "should be a domain with at least one dot")]


def _shared(spec: Obj) -> Errors:
    status = any(
        (subresources or {}).get("status") is not None
        for subresources in (spec.get("subresources"), *(one.get("subresources") for one in spec["versions"]))
    )
    yield from _served(spec, "validation", status, SPEC)
    conversion = spec.get("conversion")
    if conversion is None:
        return
    strategy = conversion.get("strategy") or ""
    if strategy != "None" and spec.get("preserveUnknownFields"):
        detail = "must be None if spec.preserveUnknownFields is true"
        yield invalid(SPEC.child("conversion", "strategy"), strategy, detail)
    yield from _conversion(conversion, SPEC.child("conversion"))


def _version(version: Obj, path: Path, shared: Obj | None) -> Errors:
    if (warning := version.get("deprecationWarning")) is not None:
        place = path.child("deprecationWarning")
        if not version.get("deprecated"):
            yield invalid(place, warning, "can only be set for deprecated versions")
        elif not 0 < len(warning.encode()) <= 256 or not warning.isprintable():
            yield invalid(place, warning, "must have 1 to 256 printable characters")
    status = (version.get("subresources") or shared or {}).get("status") is not None
    yield from _served(version, "schema", status, path)


def _served(holder: Obj, field: str, status: bool, path: Path) -> Errors:
    """Validates the schema, subresources, columns and selectable fields of one version, or those shared by all."""
    yield from schemas.validation(holder.get(field), status, path.child(field))
    yield from _subresources(holder.get("subresources"), path.child("subresources"))
    for where, column in path.each(holder, "additionalPrinterColumns"):
        yield from _column(column, where)
    fields, place = holder.get("selectableFields") or [], path.child("selectableFields")
    shared = field == "validation"
    schema = (holder.get(field) or {}).get("openAPIV3Schema")
    if fields and (holder.get(field) is None if shared else schema is None):
        what = "validations.schema is included" if shared else "`version.schema.openAPIV3Schema` is not included"
        yield invalid(place, "", f"may only be set when {what}")
    elif fields:
        schema = schema or {}
        if wrong := schemas.unsupported_field_error(schema):
            yield invalid(path.child("schema.openAPIV3Schema"), "", wrong)
        yield from _selectable(fields, schema, place)


def _names(table: Obj, path: Path) -> Errors:
    for field in ("plural", "singular", "kind", "listKind"):
        rule = names.kind if field in {"kind", "listKind"} else names.dns1035_label
        if (value := table.get(field)) and (wrong := rule(value)):
            yield invalid(path.child(field), value, ",".join(wrong))
    yield from _labels(table.get("shortNames") or [], path.child("shortNames"))
    if table.get("kind") and table["kind"] == table.get("listKind"):
        yield invalid(path.child("listKind"), table["listKind"], "kind and listKind may not be the same")
    yield from _labels(table.get("categories") or [], path.child("categories"))


def _labels(listed: list[str], path: Path) -> Errors:
    for place, name in path.items(listed):
        if wrong := names.dns1035_label(name):
            yield invalid(place, name, ",".join(wrong))


def _column(column: Obj, path: Path) -> Errors:
    yield from requires_fields("name")(column, path)
    kind, form = column.get("type") or "", column.get("format") or ""
    detail = f"must be one of {','.join(COLUMN_TYPES)}"
    if kind not in COLUMN_TYPES:
        yield invalid(path.child("type"), kind, detail) if kind else required(path.child("type"), detail)
    if form and form not in COLUMN_FORMATS:
        yield invalid(path.child("format"), form, f"must be one of {','.join(COLUMN_FORMATS)}")
    json_path = column.get("jsonPath") or ""
    if not json_path:
        yield required(path.child("JSONPath"))
        return
    yield from _simple_path(json_path, path.child("JSONPath"))


def _simple_path(text: str, path: Path, roots: tuple[str, ...] = (".",), below: str = "") -> Errors:
    if not text.startswith("."):
        yield invalid(path, text, "must be a simple json path starting with .")
    elif not text.startswith(roots):
        yield invalid(path, text, f"should be a json path under {below}")


def _subresources(subresources: Obj | None, path: Path) -> Errors:
    if (scale := (subresources or {}).get("scale")) is None:
        return
    for field, roots, below in _SCALE_PATHS:
        text, place = scale.get(field) or "", path.child(f"scale.{field}")
        if text:
            yield from _simple_path(text, place, roots, below)
        elif field != "labelSelectorPath":
            yield required(place)


def _selectable(fields: list[Obj], schema: Obj, path: Path) -> Errors:
    seen: set[str] = set()
    for where, field in path.items(fields):
        place, text = where.child("jsonPath"), field.get("jsonPath") or ""
        if not text:
            yield required(place)
            continue
        if (target := _follow(text, schema)) is None:
            yield invalid(place, text, "is an invalid path: does not refer to a valid field")
            continue
        if text.split(".")[1] == "metadata":
            yield invalid(place, text, "must not point to fields in metadata")
        if target.get("type") not in {"string", "boolean", "integer"}:
            yield invalid(place, text, _SCALAR)
        yield from once(place, text, seen)
    if len(seen) > MAX_SELECTABLE_FIELDS:
        yield too_many(path, len(seen), MAX_SELECTABLE_FIELDS)


def _follow(text: str, schema: Obj) -> Obj | None:
    """The schema to which a path of names leads."""
    if not re.fullmatch(r"(\.[^.\[\]]+)+", text):
        return None
    found: Any = schema
    for name in text.split(".")[1:]:
        fields = found.get("properties")
        found = fields.get(name) if fields is not None else found.get("additionalProperties")
        if not isinstance(found, dict):
            return None
    return found


def _conversion(conversion: Obj, path: Path) -> Errors:
    strategy, webhook = conversion.get("strategy") or "", conversion.get("webhook") or {}
    place = path.child("strategy")
    yield from one_of(place, strategy, ("None", "Webhook")) if strategy else [required(place)]
    parts = (
        ("webhookClientConfig", webhook.get("clientConfig"), webhooks.client),
        ("conversionReviewVersions", webhook.get("conversionReviewVersions") or None, webhooks.review_versions),
    )
    for field, value, rule in parts:
        if value is None and strategy == "Webhook":
            yield required(path.child(field), "required when strategy is set to Webhook")
        elif value is not None and strategy != "Webhook":
            yield forbidden(path.child(field), "should not be set when strategy is not set to Webhook")
        elif value is not None:
            yield from rule(value, path.child(field))
