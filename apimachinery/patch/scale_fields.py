"""Converts managedFields about the number of replicas between an object and its Scale.

A Scale is not stored: its managedFields are those of the scaled object, reduced to this one field. After a write
through the Scale, its managers are copied back to the object, under the subresource `scale`.
"""

from typing import Any

from msgspec.structs import replace

from apimachinery.patch import fieldset, managed_fields
from apimachinery.patch.managed_fields import ManagedFieldSet, Managers
from apimachinery.resources import ResourceInfo

_API_VERSION = "autoscaling/v1"
_REPLICAS: fieldset.Node = {"f:spec": {"f:replicas": {}}}


def _replicas_field(info: ResourceInfo, api_version: str) -> fieldset.Node:
    """The field with the number of replicas; each version of a CRD has its own, or none."""
    if info.custom is None:
        return _REPLICAS
    version = info.custom.versions.get(api_version.rpartition("/")[2])
    fields: fieldset.Node = {}
    if version is not None and version.scale is not None:
        fieldset.insert(fields, tuple(map(fieldset.field_element, version.scale.spec.removeprefix(".").split("."))))
    return fields


def to_subresource(info: ResourceInfo, obj: dict[str, Any]) -> list[dict[str, Any]]:
    """Returns the managedFields of an object's Scale subresource: one entry for each manager that owns the replica
    count.
    """
    owners: Managers = {}
    for manager, owned in managed_fields.decode_managers(obj["metadata"].get("managedFields"), trusted=True).items():
        if fieldset.intersection(owned.fields, _replicas_field(info, owned.api_version)):
            owners[manager] = ManagedFieldSet(_REPLICAS, _API_VERSION, owned.time)
    return managed_fields.encode_managers(owners)


def to_parent(info: ResourceInfo, obj: dict[str, Any], entries: list[dict[str, Any]]) -> None:
    """Copies ownership of the replicas field from a Scale's managedFields `entries` back to `obj`.

    An entry that is unchanged since `to_subresource` still names the Scale's version, unless it was applied. As in
    upstream, it then counts as a new entry without a time.
    """
    managers = Managers()
    parent_managers = managed_fields.decode_managers(obj["metadata"].get("managedFields"), trusted=True)
    scale_managers = managed_fields.decode_managers(entries, trusted=True)
    for manager, owned in parent_managers.items():
        replicas = fieldset.intersection(owned.fields, _replicas_field(info, owned.api_version))
        if not replicas or scale_managers.pop(manager, None) is not None:
            managers[manager] = owned
        elif remaining := fieldset.difference(owned.fields, replicas):
            managers[manager] = replace(owned, fields=remaining)
    for manager, owned in scale_managers.items():
        if fieldset.intersection(owned.fields, _REPLICAS):
            managers[manager] = ManagedFieldSet(_replicas_field(info, info.api_version), info.api_version, "")
    managed_fields.set_managed_fields(obj, managers)
