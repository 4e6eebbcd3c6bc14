"""Checks of client-supplied ObjectMeta, and updates of the status conditions that the apiserver writes itself."""

import orjson

from apimachinery import Obj, errors, revisions, timestamps
from apimachinery.conditions import condition
from apimachinery.resources import ResourceInfo

_SAME_OWNERS = (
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
    kept: dict[bytes, Obj] = {}
    repeated = []
    for one in owners:
        text = orjson.dumps(one, option=orjson.OPT_SORT_KEYS)
        if text in kept:
            repeated.append(one.get("uid") or "")
        else:
            kept[text] = one
    if repeated:
        obj["metadata"]["ownerReferences"] = list(kept.values())
        when = " after mutating admission happens" if admitted else ""
        warnings.append(_SAME_OWNERS.format(when, ", ".join(repeated)))


def check_preconditions(
    info: ResourceInfo, before: Obj, uid: str | None, revision: str | None = None, by_kind: bool = False
) -> None:
    """Raises StatusError 409 unless the present object has this uid and resourceVersion; None means any. `by_kind`: its
    details name the kind, as upstream's deletions do.
    """
    known = before.get("uid", ""), before.get("resourceVersion", "")
    what, group = info.plural, info.group
    if by_kind:
        what, group = info.kind, group if info.strategy.group_in_errors is None else info.strategy.group_in_errors
    for name, wanted, found in zip(("UID", "ResourceVersion"), (uid, revision), known, strict=True):
        if wanted is not None and wanted != found:
            cause = f"Precondition failed: {name} in precondition: {wanted}, {name} in object meta: {found}"
            raise errors.conflict(what, group, before["name"], cause)


def sent_revision(metadata: Obj) -> int:
    """Parses metadata.resourceVersion; 0 if unset. Raises StatusError 400 unless it is a 64-bit integer."""
    try:
        return revisions.parse(metadata.get("resourceVersion") or "0")
    except ValueError as error:
        raise errors.bad_request(str(error)) from None


def put_condition(obj: Obj, new: Obj, now: str) -> None:
    """Replaces the condition of the same type, or adds one; only another status makes a new transition time."""
    present, since = condition(obj, new["type"]), now
    if present.get("status") == new["status"]:
        since = present.get("lastTransitionTime") or now
    new = {**new, "lastTransitionTime": since}
    status = obj.setdefault("status", {})
    listed = [new if one is present else one for one in status.get("conditions") or ()]
    status["conditions"] = listed if present else [*listed, new]


def with_changed_condition(obj: Obj, new: Obj, now: float) -> Obj | None:
    """A copy of the object with the condition; None if it has it already."""
    status = dict(obj.get("status") or {})
    present = condition(obj, new["type"])
    if all(present.get(key) == value for key, value in new.items()):
        return None
    changed = {**obj, "status": status}
    put_condition(changed, new, timestamps.format(now))
    return changed
