"""Events: validation, conversion between the two API groups, field selectors and table columns."""

from dataclasses import replace
from typing import Any

from msgspec import Struct

from apimachinery import Obj, names
from apimachinery.fields import Errors, Path, invalid, required
from apimachinery.kind import Kind, Rules
from apimachinery.selectable import Metadata, Selectable
from kinds.core.namespace import standard_finalizers
from kinds.parts import ages
from kinds.parts.metadata import immutable, object_meta
from kinds.parts.table_cells import Cells

_SHORT = 128
_NOTE = 1024
_UNSET = "needs to be unset"
_MISMATCH = "does not match event.namespace"
#: field in `v1` -> in `events.k8s.io/v1`
_NEW_NAMES = {
    "involvedObject": "regarding",
    "message": "note",
    "source": "deprecatedSource",
    "firstTimestamp": "deprecatedFirstTimestamp",
    "lastTimestamp": "deprecatedLastTimestamp",
    "count": "deprecatedCount",
    "reportingComponent": "reportingController",
}
_OLD_NAMES = {new: old for old, new in _NEW_NAMES.items()}
#: Immutable fields, by their `v1` names; upstream reports a changed reason twice.
_FROZEN = (
    "involvedObject", "reason", "message", "source", "firstTimestamp", "lastTimestamp", "count", "reason", "type",
    "eventTime", "action", "related", "reportingController", "reportingInstance",
)  # fmt: skip
_ABOUT = ("kind", "namespace", "name", "uid", "apiVersion", "resourceVersion", "fieldPath")


class Event(Struct, gc=False):
    metadata: Metadata
    involvedObject: dict[str, Any] | None = None
    reason: str | None = None
    reportingComponent: str | None = None
    source: dict[str, Any] | None = None
    type: str | None = None


def _read(event: Event) -> dict[str, str]:
    about = event.involvedObject or {}
    return {
        **{f"involvedObject.{name}": about.get(name) or "" for name in _ABOUT},
        "reason": event.reason or "",
        "reportingComponent": event.reportingComponent or "",
        "source": (event.source or {}).get("component") or event.reportingComponent or "",
        "type": event.type or "",
    }


SELECTABLE = Selectable(Event, _read, is_read_when_asked=True)
SELECTABLE_IN_EVENTS_GROUP = replace(
    SELECTABLE,
    only_aliases=True,
    aliases={
        **{f"regarding.{name}": f"involvedObject.{name}" for name in _ABOUT},
        **{name: name for name in ("reason", "type", "metadata.name", "metadata.namespace")},
        "reportingController": "reportingComponent",
    },
)


def validate(event: Obj, controller: str = "reportingComponent") -> Errors:
    """Validates a new or updated Event in its core `v1` form; metadata is validated elsewhere."""
    involved = (event.get("involvedObject") or {}).get("namespace") or ""
    namespace = (event.get("metadata") or {}).get("namespace") or ""
    place = Path("involvedObject", "namespace")
    if not event.get("eventTime"):
        allowed = {involved} if involved else {"", "default"}
        if namespace not in allowed:
            yield invalid(place, involved, _MISMATCH)
    else:
        if not involved and namespace not in {"default", "kube-system"}:
            yield invalid(place, involved, _MISMATCH)
        name, place = event.get("reportingComponent") or "", Path(controller)
        if not name:
            yield required(place)
        yield from [invalid(place, name, text) for text in names.qualified_name(name)]
        yield from _short(event.get("reportingInstance") or "", Path("reportingInstance"))
        for field in ("action", "reason"):
            yield from _short(event.get(field) or "", Path(field))
        if len((event.get("message") or "").encode()) > _NOTE:
            yield invalid(Path("message"), "", f"can have at most {_NOTE} characters")
    yield from [invalid(Path("namespace"), namespace, text) for text in names.dns1123_subdomain(namespace)]


def _short(text: str, place: Path) -> Errors:
    if not text:
        return [required(place)]
    return [invalid(place, "", f"can have at most {_SHORT} characters")] if len(text.encode()) > _SHORT else []


def validate_strictly(event: Obj) -> Errors:
    yield from validate(to_core(event), "reportingController")
    yield from object_meta(event.get("metadata") or {}, True, names.dns1123_subdomain)
    yield from standard_finalizers(event.get("metadata") or {})
    kind = event.get("type") or ""
    if kind not in {"Normal", "Warning"}:
        yield invalid(Path("type"), "", f"has invalid value: {kind}")
    for name in ("firstTimestamp", "lastTimestamp", "count"):
        if event.get(_NEW_NAMES[name]):
            yield invalid(Path(name), "", _UNSET)
    source = event.get("deprecatedSource") or {}
    if source.get("component") or source.get("host"):
        yield invalid(Path("source"), "", _UNSET)


def validate_update(new: Obj, old: Obj) -> Errors:
    yield from validate(to_core(new), "reportingController")
    yield from standard_finalizers(new.get("metadata") or {})
    for name in _FROZEN:
        field, absent = _NEW_NAMES.get(name, name), {"count": 0, "related": None}.get(name, "")
        yield from immutable(new.get(field, absent), old.get(field, absent), Path(name))


def to_events(obj: dict[str, Any]) -> dict[str, Any]:
    """Converts an Event from `v1` to `events.k8s.io/v1`, which omits empty strings."""
    return {_NEW_NAMES.get(name, name): value for name, value in obj.items() if value != ""}


def to_core(obj: dict[str, Any]) -> dict[str, Any]:
    """Converts an Event from `events.k8s.io/v1` to `v1`, which always has reportingComponent and reportingInstance."""
    return {"reportingComponent": "", "reportingInstance": ""} | {
        _OLD_NAMES.get(name, name): value for name, value in obj.items()
    }


def row(obj: Obj, now: float) -> Cells:
    """Returns the table cells of an Event in its stored `v1` form."""
    subject, series, source = obj.get("involvedObject") or {}, obj.get("series"), obj.get("source") or {}
    first_seen = ages.since(obj.get("firstTimestamp") or obj.get("eventTime"), now)
    last_seen, count = first_seen, obj.get("count") or 1
    if obj.get("lastTimestamp"):
        last_seen = ages.since(obj["lastTimestamp"], now)
    if series is not None:
        last_seen, count = ages.since(series.get("lastObservedTime"), now), series.get("count") or 0
    kind = (subject.get("kind") or "").lower()
    component = source.get("component") or obj.get("reportingComponent") or ""
    host = source.get("host") or obj.get("reportingInstance") or ""
    return [
        last_seen,
        f"{kind}/{subject['name']}" if subject.get("name") else kind,
        f"{component}, {host}" if host else component,
        (obj.get("message") or "").strip(),
        first_seen,
        count,
    ]


_COLUMNS = (
    "Last Seen|string||0|Event.lastTimestamp", "Type|string||0|Event.type|type",
    "Reason|string||0|Event.reason|reason", "Object|string||0|Event.involvedObject",
    "Subobject|string||1|ObjectReference.fieldPath|involvedObject.fieldPath", "Source|string||1|Event.source",
    "Message|string||0|Event.message", "First Seen|string||1|Event.firstTimestamp", "Count|string||1|Event.count",
    "Name|string|name|1|ObjectMeta.name|metadata.name",
)  # fmt: skip

EVENT = Kind(
    "v1 events Event n all short=ev",
    rules=Rules(create=validate, metadata=False),
    columns=_COLUMNS,
    row=row,
    created_by_put=True,
    conversions={"v1": to_core, "events.k8s.io/v1": to_events},
    selectable=SELECTABLE,
    expires=True,
    group_in_errors="",
)

EVENT_OF_EVENTS = replace(
    EVENT,
    resources="events.k8s.io/v1 events Event n all short=ev stored=v1",
    rules=Rules(create=validate_strictly, update=validate_update, create_on_update=False, metadata=False),
    selectable=SELECTABLE_IN_EVENTS_GROUP,
)
