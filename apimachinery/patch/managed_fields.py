"""Reads, updates and writes `metadata.managedFields`, which records who manages which fields of an object."""

from functools import lru_cache
from operator import eq
from typing import Any, NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from apimachinery.content_cache import ContentCache, content, same
from apimachinery.errors import StatusError
from apimachinery.fields import quote
from apimachinery.gvk import split_api_version
from apimachinery.kind import USER_METADATA_FIELDS
from apimachinery.patch import fieldset, structured_merge
from apimachinery.patch.fieldset import Node as Fields
from apimachinery.resources import ResourceInfo
from apimachinery.schema.build import object_meta, type_of
from apimachinery.schema.nodes import Field, ObjectNode, SchemaNode

UPDATE, APPLY = "Update", "Apply"
_MAX_UPDATERS = 10
_BUCKET = "ancient-changes"
_MAX_NAME = 128
#: The server sets these fields of the metadata; nobody manages them.
IDENTITY = frozenset(
    (
        *("name", "namespace", "creationTimestamp", "selfLink", "uid", "clusterName", "generation"),
        *("managedFields", "resourceVersion"),
    )
)
_NEVER_MANAGED: Fields = {
    "f:apiVersion": {},
    "f:kind": {},
    "f:metadata": {fieldset.SELF: {}, **{f"f:{name}": {} for name in IDENTITY}},
}
_NOTHING: dict[str, Any] = {"metadata": {}}
_creator_fields_cache: ContentCache[Fields] = ContentCache()
_TEXTS = {str}


class Manager(NamedTuple):
    """The identity of a managedFields entry. Appliers have one entry for all versions, so their version is empty."""

    name: str
    operation: str
    api_version: str
    subresource: str

    def __str__(self) -> str:
        """In the format of conflict messages."""
        text = quote(self.name)
        if self.subresource:
            text += f" with subresource {quote(self.subresource)}"
        return f"{text} using {self.api_version}" if self.operation == UPDATE else text


def order(manager: Manager) -> tuple[str, str, str, bool, str]:
    """The sort key of upstream's order. Writers of a subresource come before writers of the object itself."""
    name, operation, version, subresource = manager
    return quote(name), operation, version, not subresource, subresource


class ManagedFieldSet(Struct, frozen=True):
    """The fields of one manager, the version in which it wrote them, and when."""

    fields: Fields
    api_version: str
    time: str


Managers = dict[Manager, ManagedFieldSet]


def manager_of(name: str, operation: str, info: ResourceInfo, subresource: str) -> Manager:
    return Manager(name, operation, info.api_version if operation == UPDATE else "", subresource)


def default_manager(user_agent: str) -> str:
    """The manager's name if the client gives none: the part of its User-Agent before the first slash."""
    return user_agent.partition("/")[0][:_MAX_NAME] or "unknown"


def root(info: ResourceInfo, api_version: str = "") -> Field:
    """Returns the schema of the whole object. If the kind has none, only metadata is typed and the rest is deduced."""
    if info.custom is not None:
        return info.custom.versions.get(api_version.rpartition("/")[2], info.custom).typed
    node: SchemaNode | None = type_of(*split_api_version(api_version or info.api_version), info.kind)
    if node is None:
        node = ObjectNode(f"{info.group}.{info.version}.{info.kind}")
        node.fields = {"metadata": Field("metadata", object_meta())}
        node.custom = True
    return Field("", node)


def ignored(info: ResourceInfo, subresource: str) -> Fields:
    """Fields that a request to this resource or subresource cannot change."""
    fields: Fields = {"f:spec": {}} if subresource == "status" else {}
    if subresource == "status" and (kept := info.strategy.kept_by_status):
        fields["f:metadata"] = {} if set(USER_METADATA_FIELDS) <= set(kept) else {f"f:{field}": {} for field in kept}
    if subresource == "finalize" or (not subresource and info.subresource("status") is not None):
        fields["f:status"] = {}
    return info.strategy.unowned.get(subresource, fields)


def is_well_formed(entries: Any) -> bool:
    """Whether mutating webhooks have left managedFields as the server writes them."""
    whole = all(entry.get("apiVersion") and entry.get("fieldsType") == "FieldsV1" for entry in entries or ())
    return not entries or (whole and bool(read(entries)))


def read(entries: Any, trusted: bool = False) -> Managers:
    """Parses managedFields into field sets by manager.

    The last of duplicate entries wins; a malformed entry voids the whole list. Entries from the datastore are
    `trusted`: they were validated when written.
    """
    managers: Managers = {}
    for entry in entries or ():
        if not isinstance(entry, dict) or entry.get("operation") not in (UPDATE, APPLY):
            return {}
        if entry.get("fieldsType") not in (None, "", "FieldsV1"):
            return {}
        fields = entry.get("fieldsV1") or {}
        try:
            fields = fields if trusted else fieldset.parse(fields)
        except (ValueError, TypeError):
            return {}
        name, operation, version = str(entry.get("manager", "")), entry["operation"], str(entry.get("apiVersion", ""))
        manager = Manager(name, operation, version if operation == UPDATE else "", str(entry.get("subresource", "")))
        managers[manager] = ManagedFieldSet(fields, version, str(entry.get("time", "")))
    return managers


def write(managers: Managers, held: Any = ()) -> list[dict[str, Any]]:
    """Serializes managers to managedFields entries in canonical order, reusing unchanged sets of `stored`."""
    settled = {id(entry.get("fieldsV1")) for entry in held or ()}
    entries = []
    for manager, owned in managers.items():
        fields = owned.fields if id(owned.fields) in settled else fieldset.in_order(owned.fields)
        entries.append(_entry(*manager[:2], owned.api_version, owned.time, fields, manager.subresource))
    return sorted(entries, key=_place)


def _place(entry: dict[str, Any]) -> tuple[str, ...]:
    time, subresource = entry.get("time", ""), entry.get("subresource", "")
    return entry["operation"], time, entry["manager"], entry["apiVersion"], subresource


def _entry(name: str, operation: str, api_version: str, time: str, fields: Fields, subresource: str) -> dict[str, Any]:
    """`fields` must be sorted already."""
    entry: dict[str, Any] = {"manager": name, "operation": operation, "apiVersion": api_version}
    if time:
        entry["time"] = time
    entry["fieldsType"] = "FieldsV1"
    entry["fieldsV1"] = fields
    if subresource:
        entry["subresource"] = subresource
    return entry


def store(obj: dict[str, Any], managers: Managers, held: Any = ()) -> None:
    metadata = obj.setdefault("metadata", {})
    if managers:
        metadata["managedFields"] = write(managers, held)
    else:
        metadata.pop("managedFields", None)


def without_managed_fields(obj: dict[str, Any]) -> dict[str, Any]:
    """The object without managedFields; everything else is shared."""
    metadata = obj.get("metadata")
    if not metadata or "managedFields" not in metadata:
        return obj
    metadata = metadata.copy()
    del metadata["managedFields"]
    return obj | {"metadata": metadata}


def empty_object(typed: Field) -> dict[str, Any]:
    """Returns the kind's zero-value object, against which a new object is diffed. It is shared: do not mutate it."""
    if not isinstance(typed.node, ObjectNode) or typed.node.custom:
        return _NOTHING
    return _empty(typed.node)


@lru_cache(maxsize=512)
def _empty(node: ObjectNode) -> dict[str, Any]:
    return node.unset()


def served_managers(info: ResourceInfo, managers: Managers) -> Managers:
    """Drops managers whose API version is no longer served or is in another group (Events exist in two groups)."""

    def is_served(version: str) -> bool:
        group, name = split_api_version(version)
        return group == info.group and (info.custom is not None or type_of(group, name, info.kind) is not None)

    here = info.api_version
    left = {one: owned for one, owned in managers.items() if owned.api_version == here or is_served(owned.api_version)}
    if info.custom is None:
        return left
    return {  # the CRD may have changed since they wrote
        one: replace(owned, fields=structured_merge.reconcile_with_schema(owned.fields, root(info, owned.api_version)))
        for one, owned in left.items()
    }


def compared(
    info: ResourceInfo, managers: Managers, before: Any, after: Any, ignored: Fields
) -> structured_merge.Comparison:
    """Diffs two objects in every API version that a field manager has used."""
    equal = eq if info.custom is None else same  # other kinds have no field for both 1 and true
    found = structured_merge.compare(before, after, root(info), equal).without(ignored)
    # Without any conversion, the versions of a custom resource may still differ in what is atomic.
    known = [one.api_version for one in info.custom.versions.values()] if info.custom else info.strategy.conversions
    for version in {one.api_version for one in managers.values()}.intersection(known) - {info.api_version}:
        old, new = (
            info.convert({"apiVersion": info.api_version, "kind": info.kind, **one}, version) for one in (before, after)
        )
        found.elsewhere[version] = structured_merge.compare(old, new, root(info, version), equal).without(ignored)
    return found


def take_ownership(
    managers: Managers, found: structured_merge.Comparison, without: Manager | None = None
) -> tuple[Managers, Managers]:
    """Removes changed and removed fields from all other managers; returns what is left, and what each has lost."""
    changed = fieldset.union(found.modified, found.added)
    left: Managers = {}
    conflicts: Managers = {}
    for manager, owned in managers.items():
        if manager == without:
            left[manager] = owned
            continue
        seen = found.elsewhere.get(owned.api_version, found)
        lost = changed if seen is found else fieldset.union(seen.modified, seen.added)
        fields = owned.fields
        taken = fieldset.intersection(fields, lost) if lost else {}
        if taken:
            conflicts[manager] = replace(owned, fields=taken)
            fields = fieldset.difference(fields, taken)
        if seen.removed:
            fields = fieldset.difference(fields, seen.removed)
        if fields:
            left[manager] = owned if fields is owned.fields else replace(owned, fields=fields)
    return left, conflicts


def keep_times(new: dict[str, Any], old: dict[str, Any]) -> None:
    """Restores the managedFields timestamps after a no-op update, so that nothing needs to be written.

    Call it after defaulting and after fields that must not change are restored.
    """
    held, entries = old["metadata"].get("managedFields"), new["metadata"].get("managedFields")
    if held == entries or not same(without_managed_fields(new), without_managed_fields(old)):
        return
    if _timeless(held) == _timeless(entries):
        new["metadata"]["managedFields"] = held


def _timeless(entries: Any) -> list[tuple[Manager, ManagedFieldSet]]:
    """The entries without their times, in the stored order: another order counts as a change."""
    return [(manager, replace(owned, time="")) for manager, owned in read(entries, trusted=True).items()]


def strip(fields: Fields) -> Fields:
    return fieldset.difference(fields, _NEVER_MANAGED)


def record(
    managers: Managers, found: structured_merge.Comparison, manager: Manager, api_version: str, now: str
) -> Managers:
    """Returns the managers after recording the changes of an Update (non-apply) operation by `manager`."""
    mine = strip(fieldset.union(found.modified, found.added))
    # As with a Lease: the only manager gives new values to its own fields.
    is_renewal = mine and mine == found.modified and not (found.added or found.removed or found.elsewhere)
    if is_renewal and managers.keys() == {manager} and not fieldset.difference(mine, managers[manager].fields):
        return {manager: ManagedFieldSet(managers[manager].fields, api_version, now)}
    left, _ = take_ownership(managers, found)
    if not mine:
        return left
    before = left.get(manager)
    if before is not None:
        mine = fieldset.union(before.fields, mine)
    left[manager] = ManagedFieldSet(mine, api_version, now)
    return _capped(left) if len(left) > _MAX_UPDATERS else left


def _capped(managers: Managers) -> Managers:
    """Keeps at most ten entries of updates: the oldest are merged into one per version."""
    updaters = sorted((one for one in managers if one.operation == UPDATE), key=lambda one: (managers[one].time, one))
    surplus = len(updaters) - _MAX_UPDATERS
    buckets = {one.api_version for one in updaters if one.name == _BUCKET}
    shared: dict[Manager, list[ManagedFieldSet]] = {}
    for manager in updaters:
        if surplus <= 0:
            break
        if manager.name == _BUCKET:
            continue
        shared.setdefault(Manager(_BUCKET, UPDATE, manager.api_version, ""), []).append(managers.pop(manager))
        surplus -= 1 if manager.api_version in buckets else 0
        buckets.add(manager.api_version)
    for bucket, several in shared.items():
        before = [managers[bucket]] if bucket in managers else []
        fields = fieldset.union_all([one.fields for one in (*before, *several)])
        managers[bucket] = ManagedFieldSet(fields, several[-1].api_version, several[-1].time)
    return managers


def _creator_fields(info: ResourceInfo, obj: dict[str, Any]) -> Fields:
    """The fields that the creator of an object owns, in canonical order; cached for objects with equal structure.

    They depend on names and on the keys of list items, so the cache's key is only the object's outline.
    """
    obj = obj if info.custom is not None else _outline(obj)
    text = content([info.api_version, info.kind, obj]) if info.custom is None else b""
    found = _creator_fields_cache.get(text) if text else None
    if found is None:
        try:
            new = structured_merge.compare(empty_object(root(info)), obj, root(info)).without(ignored(info, ""))
        except structured_merge.MissingKeyError:
            return {}
        found = fieldset.in_order(strip(fieldset.union(new.modified, new.added)))
        if text:
            _creator_fields_cache.keep(text, found)
    return found


def _outline(obj: dict[str, Any]) -> dict[str, Any]:
    """Reduces an object to what determines its field set: drops identity fields, and replaces non-empty values in
    string maps with "x".
    """
    metadata = dict(obj.get("metadata") or ())
    for name in IDENTITY.intersection(metadata):
        del metadata[name]
    outline = obj | {"metadata": None}
    for part in outline, metadata:
        for name, table in part.items():
            if type(table) is dict and set(map(type, table.values())) == _TEXTS:
                part[name] = {key: text and "x" for key, text in table.items()}
    outline["metadata"] = metadata
    return outline


def update(
    info: ResourceInfo, old: dict[str, Any] | None, new: dict[str, Any], manager: str, now: str, subresource: str = ""
) -> None:
    """Writes `new`'s managed fields for a create (`old` is None), an update or a patch other than apply.

    `now` is the RFC 3339 time of the request. If nothing has changed, managedFields stay the same.
    """
    entries = (new.get("metadata") or {}).get("managedFields")
    held = ((old or {}).get("metadata") or {}).get("managedFields")
    reset = not subresource and (entries == [] or entries == [{}])
    own = {} if reset or subresource or entries == held else read(entries)
    managers = own or (read(held, trusted=True) if held and not reset else {})
    if not managers:
        store(new, {})
        if old is None and (fields := _creator_fields(info, new)):  # the creator owns everything
            new["metadata"]["managedFields"] = [_entry(manager, UPDATE, info.api_version, now, fields, subresource)]
        return
    before = without_managed_fields(old) if old is not None else empty_object(root(info))
    identity, managers = manager_of(manager, UPDATE, info, subresource), served_managers(info, managers)
    try:
        found = compared(info, managers, before, without_managed_fields(new), ignored(info, subresource))
        managers = record(managers, found, identity, info.api_version, now)
    except (structured_merge.MissingKeyError, StatusError):  # from a conversion webhook
        managers = {}
    store(new, managers, held)
