"""Events: validation, conversion between the two API groups, field selectors and table columns."""

from dataclasses import replace
from typing import Any

from msgspec import Struct

from apimachinery import Obj, names
from apimachinery.fields import Errors, Path, invalid, required
from apimachinery.kind import Kind, ValidationRules
from apimachinery.selectable import Metadata, SelectableFields
from kinds.core.namespace import validate_kube_finalizers
from kinds.parts import ages
from kinds.parts.metadata import validate_immutable, validate_object_meta
from kinds.parts.table_cells import Cells

_MAX_FIELD_BYTES = 128
_MAX_NOTE_BYTES = 1024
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
_IMMUTABLE_FIELDS = (
    "involvedObject", "reason", "message", "source", "firstTimestamp", "lastTimestamp", "count", "reason", "type",
    "eventTime", "action", "related", "reportingController", "reportingInstance",
)  # fmt: skip
_REFERENCE_FIELDS = ("kind", "namespace", "name", "uid", "apiVersion", "resourceVersion", "fieldPath")


class Event(Struct, gc=False):
    metadata: Metadata
    involvedObject: dict[str, Any] | None = None
    reason: str | None = None
    reportingComponent: str | None = None
    source: dict[str, Any] | None = None
    type: str | None = None


def _selectable_fields(event: Event) -> dict[str, str]:
    involved = event.involvedObject or {}
    return {
        **{f"involvedObject.{name}": involved.get(name) or "" for name in _REFERENCE_FIELDS},
        "reason": event.reason or "",
        "reportingComponent": event.reportingComponent or "",
        "source": (event.source or {}).get("component") or event.reportingComponent or "",
        "type": event.type or "",
    }


SELECTABLE = SelectableFields(Event, _selectable_fields, is_lazy=True)
SELECTABLE_IN_EVENTS_GROUP = replace(
    SELECTABLE,
    only_aliases=True,
    aliases={
        **{f"regarding.{name}": f"involvedObject.{name}" for name in _REFERENCE_FIELDS},
        **{name: name for name in ("reason", "type", "metadata.name", "metadata.namespace")},
        "reportingController": "reportingComponent",
    },
)


def validate(event: Obj, controller: str = "reportingComponent") -> Errors:
    """Validates a new or updated Event in its core `v1` form; metadata is validated elsewhere."""
    involved = (event.get("involvedObject") or {}).get("namespace") or ""
    namespace = (event.get("metadata") or {}).get("namespace") or ""
    field_path = Path("involvedObject", "namespace")
    if not event.get("eventTime"):
        allowed = {involved} if involved else {"", "default"}
        if namespace not in allowed:
            yield invalid(field_path, involved, _MISMATCH)
    else:
        if not involved and namespace not in {"default", "kube-system"}:
            yield invalid(field_path, involved, _MISMATCH)
        name = event.get("reportingComponent") or ""
        field_path = Path(controller)
        if not name:
            yield required(field_path)
        yield from [invalid(field_path, name, text) for text in names.qualified_name(name)]
        yield from _validate_short_field(event.get("reportingInstance") or "", Path("reportingInstance"))
        for field in ("action", "reason"):
            yield from _validate_short_field(event.get(field) or "", Path(field))
        if len((event.get("message") or "").encode()) > _MAX_NOTE_BYTES:
            yield invalid(Path("message"), "", f"can have at most {_MAX_NOTE_BYTES} characters")
    yield from [invalid(Path("namespace"), namespace, text) for text in names.dns1123_subdomain(namespace)]


def _validate_short_field(text: str, field_path: Path) -> Errors:
    if not text:
        return [required(field_path)]
    return (
        [invalid(field_path, "", f"can have at most {_MAX_FIELD_BYTES} characters")]
        if len(text.encode()) > _MAX_FIELD_BYTES
        else []
    )


def validate_events_v1_event(event: Obj) -> Errors:
    yield from validate(to_core_v1(event), "reportingController")
    yield from validate_object_meta(event.get("metadata") or {}, True, names.dns1123_subdomain)
    yield from validate_kube_finalizers(event.get("metadata") or {})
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
    yield from validate(to_core_v1(new), "reportingController")
    yield from validate_kube_finalizers(new.get("metadata") or {})
    for name in _IMMUTABLE_FIELDS:
        field = _NEW_NAMES.get(name, name)
        absent = {"count": 0, "related": None}.get(name, "")
        yield from validate_immutable(new.get(field, absent), old.get(field, absent), Path(name))


def to_events_v1(obj: dict[str, Any]) -> dict[str, Any]:
    """Converts an Event from `v1` to `events.k8s.io/v1`, which omits empty strings."""
    return {_NEW_NAMES.get(name, name): value for name, value in obj.items() if value != ""}


def to_core_v1(obj: dict[str, Any]) -> dict[str, Any]:
    """Converts an Event from `events.k8s.io/v1` to `v1`, which always has reportingComponent and reportingInstance."""
    return {"reportingComponent": "", "reportingInstance": ""} | {
        _OLD_NAMES.get(name, name): value for name, value in obj.items()
    }


def table_row(obj: Obj, now: float) -> Cells:
    """Returns the table cells of an Event in its stored `v1` form."""
    subject = obj.get("involvedObject") or {}
    series = obj.get("series")
    source = obj.get("source") or {}
    first_seen = ages.format_age(obj.get("firstTimestamp") or obj.get("eventTime"), now)
    last_seen = first_seen
    count = obj.get("count") or 1
    if obj.get("lastTimestamp"):
        last_seen = ages.format_age(obj["lastTimestamp"], now)
    if series is not None:
        last_seen = ages.format_age(series.get("lastObservedTime"), now)
        count = series.get("count") or 0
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
    rules=ValidationRules(create=validate, metadata=False),
    columns=_COLUMNS,
    row=table_row,
    allow_create_on_update=True,
    conversions={"v1": to_core_v1, "events.k8s.io/v1": to_events_v1},
    selectable=SELECTABLE,
    expires=True,
    group_in_errors="",
)

EVENTS_V1_EVENT = replace(
    EVENT,
    resources="events.k8s.io/v1 events Event n all short=ev stored=v1",
    rules=ValidationRules(
        create=validate_events_v1_event, update=validate_update, create_on_update=False, metadata=False
    ),
    selectable=SELECTABLE_IN_EVENTS_GROUP,
)
