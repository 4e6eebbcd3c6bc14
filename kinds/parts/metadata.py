"""Validation of ObjectMeta, label selectors and conditions, which many kinds share."""

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from apimachinery import Obj, names
from apimachinery.fields import Errors, FieldError, Path, forbidden, invalid, once, one_of, quote, required, too_long
from component_base.string_cache import cached_if_short
from kinds.parts.fields import same

NameRule = Callable[[str], list[str]]
IMMUTABLE = "field is immutable"
NOT_NEGATIVE = "must be greater than or equal to 0"
POSITIVE = "must be greater than zero"
ANNOTATIONS_LIMIT = 256 * 1024
METADATA = Path("metadata")
#: A grace period of 0 differs from an absent one. Most other fields may as well be absent when they are empty.
_GRACE = "deletionGracePeriodSeconds"
_reason_re = re.compile("[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?", re.ASCII)


def non_negative(value: Any, path: Path) -> Errors:
    return [invalid(path, value, NOT_NEGATIVE)] if (value or 0) < 0 else []


def immutable(new: Any, old: Any, path: Path) -> Errors:
    return [] if same(new, old) else [invalid(path, new, IMMUTABLE)]


def object_meta(meta: Obj, namespaced: bool, name_rule: NameRule, path: Path = METADATA) -> Errors:
    """Validates the metadata of a new object. generateName has been applied already, but its errors are reported."""
    prefix, name, namespace = meta.get("generateName"), meta.get("name"), meta.get("namespace")
    if prefix:
        yield from [
            invalid(path.child("generateName"), prefix, text) for text in name_rule(names.mask_trailing_dash(prefix))
        ]
    if not name:
        yield required(path.child("name"), "name or generateName is required")
    elif wrong := name_rule(name):
        yield from [invalid(path.child("name"), name, text) for text in wrong]
    if namespaced:
        if not namespace:
            yield required(path.child("namespace"))
        elif not _is_namespace(namespace):
            yield from [invalid(path.child("namespace"), namespace, text) for text in names.dns1123_label(namespace)]
    elif namespace:
        yield forbidden(path.child("namespace"), "not allowed on this type")
    if meta.get("generation"):
        yield from non_negative(meta["generation"], path.child("generation"))
    yield from _tables(meta, path)
    if meta.get("finalizers"):
        yield from finalizers(meta["finalizers"], path.child("finalizers"))
    yield from _managers(meta, path)


def path_segment_prefix(prefix: str) -> list[str]:
    """Validates a name prefix as the start of a URL path segment. Unlike a name, it may consist of dots."""
    return names.path_segment(f"{prefix}a")


def _managers(meta: Obj, path: Path) -> Errors:
    entries = meta.get("managedFields")
    if not entries or all(map(_is_plain, entries)):
        return []
    return managed_fields(entries, path.child("managedFields"))


def _tables(meta: Obj, path: Path) -> Errors:
    """Labels, annotations and owners. Paths are only created for present fields, since most objects have few of
    them.
    """
    table = meta.get("labels")
    if table and not all(map(_is_label, table, table.values())):
        yield from labels(table, path.child("labels"))
    if meta.get("annotations"):
        yield from valid_annotations(meta["annotations"], path.child("annotations"))
    if meta.get("ownerReferences"):
        yield from owner_references(meta["ownerReferences"], path.child("ownerReferences"))


def object_meta_update(new: Obj, old: Obj) -> Errors:
    """Validates the metadata of an updated object against the stored metadata `old`."""
    if prefix := new.get("generateName"):
        yield from [invalid(METADATA.child("generateName"), prefix, text) for text in path_segment_prefix(prefix)]
    if old.get("deletionTimestamp") and (added := {*(new.get("finalizers") or ())} - {*(old.get("finalizers") or ())}):
        found = ", ".join(map(quote, sorted(added)))
        detail = "no new finalizers can be added if the object is being deleted, found new finalizers []string"
        yield forbidden(METADATA.child("finalizers"), f"{detail}{{{found}}}")
    if not new.get("resourceVersion"):
        yield invalid(METADATA.child("resourceVersion"), "", "must be specified for an update")
    if (new.get("generation") or 0) < (old.get("generation") or 0):
        yield invalid(METADATA.child("generation"), new.get("generation") or 0, "must not be decremented")
    for field in ("name", "namespace", "uid", "creationTimestamp", "deletionTimestamp", _GRACE):
        value, before = new.get(field), old.get(field)
        if value != before and (value or before or field == _GRACE):
            if value is None and field in {"name", "namespace", "uid"}:
                value = ""
            yield invalid(METADATA.child(field), value, IMMUTABLE)
    if new.get("finalizers"):
        yield from finalizers(new["finalizers"], METADATA.child("finalizers"))
    yield from _tables(new, METADATA)
    yield from _managers(new, METADATA)


@cached_if_short(8192)
def _is_label(key: str, value: str) -> bool:
    """Cached, since objects have the same few labels again and again."""
    return not names.qualified_name(key) and not names.label_value(value)


@cached_if_short(8192)
def _is_annotation(key: str) -> bool:
    return not names.qualified_name(key.lower())


@cached_if_short(8192)
def _is_namespace(name: str) -> bool:
    return not names.dns1123_label(name)


def domain_path(text: str, path: Path) -> Errors:
    """Validates a domain-prefixed path such as `acme.io/foo`."""
    if not text:
        return [required(path)]
    host, slash, rest = text.partition("/")
    if not (host and slash and rest):
        return [invalid(path, text, 'must be a domain-prefixed path (such as "acme.io/foo")')]
    found = [invalid(path, host, wrong) for wrong in names.dns1123_subdomain(host)]
    return [*found, *[invalid(path, rest, wrong) for wrong in names.http_path(rest)]]


def labels(table: Mapping[str, str] | None, path: Path) -> Errors:
    if not table or all(map(_is_label, table, table.values())):
        return
    for key, value in table.items():
        yield from label_key(key, path)
        yield from [invalid(path, value, text) for text in names.label_value(value)]


def label_key(key: str, path: Path) -> list[FieldError]:
    return [invalid(path, key, text) for text in names.qualified_name(key)]


def valid_annotations(table: Mapping[str, str] | None, path: Path) -> Errors:
    size = 0
    for key, value in (table or {}).items():
        if not _is_annotation(key):
            yield from [invalid(path, key, text) for text in names.qualified_name(key.lower())]
        size += len(key.encode()) + len(value.encode())
    if size > ANNOTATIONS_LIMIT:
        yield too_long(path, "", ANNOTATIONS_LIMIT)


def template_meta(meta: Obj, path: Path) -> Errors:
    """Validates the metadata of a template, where only labels and annotations may be set."""
    yield from valid_annotations(meta.get("annotations"), path.child("annotations"))
    yield from labels(meta.get("labels"), path.child("labels"))
    for field, value in meta.items():
        if field not in {"annotations", "labels"} and (value or (field == _GRACE and value is not None)):
            yield forbidden(path.child(field), "cannot be set")


def owner_references(references: Sequence[Obj], path: Path) -> Errors:
    controllers = [f"{one.get('kind')}/{one.get('name')}" for one in references if one.get("controller")]
    for one in references:
        api_version = one.get("apiVersion") or ""
        # An apiVersion without a slash belongs to the core group; one with two slashes is invalid.
        version = api_version.rpartition("/")[2] if api_version.count("/") < 2 else ""
        if not version:
            yield invalid(path.child("apiVersion"), api_version, "version must not be empty")
        for field in ("kind", "name", "uid"):
            if not one.get(field):
                yield invalid(path.child(field), one.get(field) or "", "must not be empty")
        if api_version == "v1" and one.get("kind") == "Event":
            yield invalid(path, one, "/v1, Kind=Event is disallowed from being an owner")
    if len(controllers) > 1:
        shown = " and ".join(controllers[:2])
        yield invalid(path, list(references), f"Only one reference can have Controller set to true, not {shown}")


def finalizers(listed: Sequence[str], path: Path) -> Errors:
    for one in listed:
        yield from [invalid(path, one, text) for text in names.qualified_name(one)]
    if "orphan" in listed and "foregroundDeletion" in listed:
        yield invalid(path, list(listed), "finalizer orphan and foregroundDeletion cannot be both set")


def managed_fields(entries: Sequence[Obj], path: Path) -> Errors:
    for place, entry in path.items(entries):
        if entry.get("operation") not in {"Apply", "Update"}:
            yield invalid(place.child("operation"), entry.get("operation") or "", "must be `Apply` or `Update`")
        if entry.get("fieldsType") and entry["fieldsType"] != "FieldsV1":
            yield invalid(place.child("fieldsType"), entry["fieldsType"], "must be `FieldsV1`")
        yield from field_manager(entry.get("manager") or "", place.child("manager"))
        if len(entry.get("subresource") or "") > 256:
            yield too_long(place.child("subresource"), "", 256)


def _is_plain(entry: Obj) -> bool:
    """Whether an entry is certainly valid, as those that the server has just written."""
    manager = entry.get("manager") or ""
    return (
        entry.get("operation") in {"Apply", "Update"}
        and entry.get("fieldsType") == "FieldsV1"
        and len(entry.get("subresource") or "") <= 256
        and len(manager) <= 128
        and manager.isascii()
        and manager.isprintable()
    )


def field_manager(manager: str, path: Path) -> Errors:
    """Validates a field manager name, in managedFields or the `fieldManager` parameter."""
    if len(manager.encode()) > 128:
        yield too_long(path, "", 128)
    for place, character in enumerate(manager):
        if not character.isprintable():
            shown = f"U+{ord(character):04X}"
            yield invalid(path, manager, f"invalid character {shown} (at position {place})")


def label_selector(selector: Obj | None, path: Path) -> Errors:
    if selector is None:
        return
    yield from labels(selector.get("matchLabels"), path.child("matchLabels"))
    for place, requirement in path.each(selector, "matchExpressions"):
        yield from selector_requirement(requirement, place)


def selector_requirement(
    requirement: Obj, path: Path, any_value: bool = False, *, any_operator: bool = False
) -> Errors:
    """Validates one `matchExpressions` entry of a selector.

    `any_value` accepts label values that can never match, `any_operator` operators that the caller checks.
    """
    operator, values = requirement.get("operator") or "", requirement.get("values") or []
    if operator in {"In", "NotIn"}:
        if not values:
            yield required(path.child("values"), "must be specified when `operator` is 'In' or 'NotIn'")
    elif operator in {"Exists", "DoesNotExist"}:
        if values:
            yield forbidden(path.child("values"), "may not be specified when `operator` is 'Exists' or 'DoesNotExist'")
    elif not any_operator:
        yield invalid(path.child("operator"), operator, "not a valid selector operator")
    yield from label_key(requirement.get("key") or "", path.child("key"))
    if not any_value:
        for place, value in path.child("values").items(values):
            yield from [invalid(place, value, text) for text in names.label_value(value)]


def conditions(listed: Sequence[Obj], path: Path) -> Errors:
    """Validates a list of `metav1.Condition`."""
    seen: set[str] = set()
    for place, one in path.items(listed):
        kind = one.get("type") or ""
        yield from once(place.child("type"), kind, seen)
        yield from label_key(kind, place.child("type"))
        yield from one_of(place.child("status"), one.get("status") or "", ("False", "True", "Unknown"))
        if (one.get("observedGeneration") or 0) < 0:
            detail = "must be greater than or equal to zero"
            yield invalid(place.child("observedGeneration"), one["observedGeneration"], detail)
        if not one.get("lastTransitionTime"):
            yield required(place.child("lastTransitionTime"))
        reason, where = one.get("reason") or "", place.child("reason")
        if not reason:
            yield required(where)
        elif not _reason_re.fullmatch(reason):
            yield invalid(where, reason, f"must match {_reason_re.pattern}")
        if len(reason) > 1024:
            yield too_long(where, "", 1024)
        if len((one.get("message") or "").encode()) > 32 * 1024:
            yield too_long(place.child("message"), "", 32 * 1024)
