"""Validates decoded objects by the rules of their kind; errors become 422 responses.

Validation runs after defaulting, admission and `write_strategy.py`: first the declarative rules of
`parts/field_rules.py`, then the kind's functions. Errors have upstream's reasons, paths and messages, since clients
show and match them. The object may be stored if all errors are `tolerated`.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from apimachinery import Obj, names
from apimachinery.fields import Errors, FieldError, Path, invalid
from apimachinery.gvk import GroupVersionKind
from apimachinery.kind import Rules
from apimachinery.schema import type_of
from kinds.core.namespace import standard_finalizers
from kinds.parts.field_rules import NEW, TypeValidator
from kinds.parts.metadata import METADATA, object_meta, object_meta_update, path_segment_prefix

if TYPE_CHECKING:
    from apimachinery.resources import ResourceInfo


#: Declarative validators by kind, compiled on first use.
_validators: dict[GroupVersionKind, TypeValidator] = {}


def validate_create(info: ResourceInfo, obj: Obj) -> list[FieldError]:
    """Returns the validation errors of a new object."""
    rules = info.strategy.rules
    found = [*_new_metadata(info, rules, obj), *_fields(info, obj), *rules.create(obj)]
    if not found and not (rules.metadata and rules.prefix):
        meta = obj.get("metadata") or {}
        if prefix := meta.get("generateName"):
            found = [invalid(METADATA.child("generateName"), prefix, text) for text in path_segment_prefix(prefix)]
        found += object_meta({**meta, "generateName": ""}, info.namespaced, names.path_segment)
    return found


def _fields(info: ResourceInfo, obj: Obj, old: Any = NEW) -> list[FieldError]:
    if info.custom is not None:
        return []
    validator = _validators.get(info.gvk)
    if validator is None:
        validator = _validators[info.gvk] = TypeValidator(type_of(*info.gvk), info.strategy.rules.parts)
    return validator(obj, Path(), old)


def _new_metadata(info: ResourceInfo, rules: Rules, obj: Obj) -> Errors:
    if not rules.metadata:
        return []
    meta = obj.get("metadata") or {}
    if not rules.prefix:
        meta = {name: value for name, value in meta.items() if name != "generateName"}
    return [*object_meta(meta, info.namespaced, rules.name), *_finalizers(rules, meta)]


def _finalizers(rules: Rules, meta: Obj) -> Errors:
    return standard_finalizers(meta) if rules.core_finalizers and meta.get("finalizers") else []


def validate_update(info: ResourceInfo, obj: Obj, old: Obj) -> list[FieldError]:
    """Returns the validation errors of an update to the stored object `old`."""
    rules = info.strategy.rules
    found = [*_changed_metadata(rules, obj, old), *_fields(info, obj, old)]
    if rules.meta_on_update:
        found += _new_metadata(info, rules, obj)
    if rules.update is not None:
        found += rules.update(obj, old)
    if rules.create_on_update:
        found += rules.create(obj)
    return found


def _changed_metadata(rules: Rules, obj: Obj, old: Obj) -> Errors:
    meta = obj.get("metadata") or {}
    yield from object_meta_update(meta, old.get("metadata") or {})
    if rules.metadata:
        yield from _finalizers(rules, meta)


def validate_subresource_update(info: ResourceInfo, subresource: str, obj: Obj, old: Obj) -> list[FieldError]:
    """Returns the validation errors of a write to a subresource such as `status`, `resize` or `finalize`."""
    rules = info.strategy.rules
    if subresource == "status" and not rules.core_finalizers_in_status and obj["metadata"].get("finalizers"):
        rules = replace(rules, core_finalizers=False)
    rule = rules.subresources.get(subresource)
    if rule is None and subresource != "status":
        return validate_update(info, obj, old)
    found = [*_changed_metadata(rules, obj, old), *_fields(info, obj, old)]
    if rule:
        found += rule(obj, old)
    return found
