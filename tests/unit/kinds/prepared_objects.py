"""Objects as the server prepares them for the datastore, and the errors of validation."""

from __future__ import annotations

import copy

from apimachinery import Obj
from apimachinery.resources import ResourceInfo
from kinds import validation, write_strategy


def new(info: ResourceInfo, body: Obj) -> Obj:
    """The object with defaults and with the fields that the server sets."""
    obj = copy.deepcopy(body)
    meta = obj.setdefault("metadata", {})
    meta.setdefault("name", "x")
    meta.setdefault("uid", "u-1")
    if info.namespaced:
        meta.setdefault("namespace", "default")
    write_strategy.apply_defaults(info, obj)
    write_strategy.prepare_create(info, obj, now=0.0)
    return obj


def created(info: ResourceInfo, body: Obj) -> list[str]:
    return [str(error) for error in validation.validate_create(info, new(info, body))]


def updated(info: ResourceInfo, body: Obj, change: Obj) -> list[str]:
    """The errors for `body`, after the nested values of `change` were set in it."""
    old = new(info, body)
    old["metadata"]["resourceVersion"] = "1"
    obj = merged(copy.deepcopy(old), change)
    write_strategy.prepare_update(info, obj, old)
    return [str(error) for error in validation.validate_update(info, obj, old)]


def merged(target: Obj, change: Obj) -> Obj:
    for key, value in change.items():
        if value is None:
            target.pop(key, None)
        elif isinstance(value, dict) and isinstance(target.get(key), dict):
            merged(target[key], value)
        else:
            target[key] = value
    return target
