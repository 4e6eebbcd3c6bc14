"""Checks of client-supplied ObjectMeta, and updates of the status conditions that the apiserver writes itself."""

import orjson

from apimachinery import Obj, errors, revisions, timestamps
from apimachinery.conditions import find_condition
from apimachinery.resources import ResourceInfo

_DUPLICATE_OWNERS_WARNING = (
    ".metadata.ownerReferences contains duplicate entries{}; API server dedups owner references in 1.20+, and may "
    "reject such requests as early as 1.24; please fix your requests; duplicate UID(s) observed: {}"
)


def ensure_request_namespace(metadata: Obj, namespace: str) -> None:
    """Sets metadata.namespace from the request, or clears it if cluster-scoped. Raises StatusError 400 on
    a mismatch.
    """
    if not namespace:  # manifests often name a namespace even here, and `kubectl apply` sends it
        metadata.pop("namespace", None)
    elif (metadata.get("namespace") or namespace) == namespace:
        metadata["namespace"] = namespace
    else:
        raise errors.bad_request(
            "the namespace of the provided object does not match the namespace sent on the request"
        )


def dedupe_owner_references(obj: Obj, warnings: list[str], admitted: bool = False) -> None:
    """Removes duplicate ownerReferences and adds an API warning.

    Called when a body is decoded, so that rejected requests get the warning too, and again with `admitted` for the
    result of patches and admission.
    """
    owners = obj["metadata"].get("ownerReferences") or ()
    if len(owners) < 2:
        return
    unique: dict[bytes, Obj] = {}
    duplicate_uids = []
    for owner in owners:
        text = orjson.dumps(owner, option=orjson.OPT_SORT_KEYS)
        if text in unique:
            duplicate_uids.append(owner.get("uid") or "")
        else:
            unique[text] = owner
    if duplicate_uids:
        obj["metadata"]["ownerReferences"] = list(unique.values())
        when = " after mutating admission happens" if admitted else ""
        warnings.append(_DUPLICATE_OWNERS_WARNING.format(when, ", ".join(duplicate_uids)))


def check_preconditions(
    info: ResourceInfo, old_metadata: Obj, uid: str | None, revision: str | None = None, by_kind: bool = False
) -> None:
    """Checks a write's UID and resourceVersion preconditions against the stored object; None skips a check.

    Raises StatusError 409 on a mismatch. With `by_kind`, the error names the kind instead of the resource, as
    upstream's deletions do.
    """
    actual_values = old_metadata.get("uid", ""), old_metadata.get("resourceVersion", "")
    resource = info.plural
    group = info.group
    if by_kind:
        resource = info.kind
        group = group if info.strategy.group_in_errors is None else info.strategy.group_in_errors
    for name, expected, actual in zip(("UID", "ResourceVersion"), (uid, revision), actual_values, strict=True):
        if expected is not None and expected != actual:
            cause = f"Precondition failed: {name} in precondition: {expected}, {name} in object meta: {actual}"
            if by_kind:
                event = "deleted and then recreated" if name == "UID" else "modified"
                cause = (
                    f"the {name} in the precondition ({expected}) does not match the {name} in record ({actual}). "
                    f"The object might have been {event}"
                )
            raise errors.conflict(resource, group, old_metadata["name"], cause)


def parse_resource_version(metadata: Obj) -> int:
    """Parses metadata.resourceVersion; 0 if unset. Raises StatusError 400 unless it is a 64-bit integer."""
    try:
        return revisions.parse(metadata.get("resourceVersion") or "0")
    except ValueError as error:
        raise errors.bad_request(str(error)) from None


def set_condition(obj: Obj, new: Obj, now: str) -> None:
    """Adds a status condition to `obj`, or replaces that of the same type. lastTransitionTime changes only with the
    status.
    """
    existing = find_condition(obj, new["type"])
    since = now
    if existing.get("status") == new["status"]:
        since = existing.get("lastTransitionTime") or now
    new = {**new, "lastTransitionTime": since}
    status = obj.setdefault("status", {})
    conditions = [new if entry is existing else entry for entry in status.get("conditions") or ()]
    status["conditions"] = conditions if existing else [*conditions, new]


def with_changed_condition(obj: Obj, new: Obj, now: float) -> Obj | None:
    """A copy of the object with the condition; None if it has it already."""
    status = dict(obj.get("status") or {})
    existing = find_condition(obj, new["type"])
    if all(existing.get(key) == value for key, value in new.items()):
        return None
    changed = {**obj, "status": status}
    set_condition(changed, new, timestamps.format(now))
    return changed
