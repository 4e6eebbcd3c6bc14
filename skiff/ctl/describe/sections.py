"""Parts that all descriptions share: maps, names, ages, events, conditions."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from email.utils import format_datetime
from typing import Any

from apimachinery import Obj, timestamps
from apimachinery.quantity import Quantity
from kinds.parts import ages
from skiff.ctl.owner_references import controller_of

NONE = "<none>"
_HIDDEN = frozenset({"kubectl.kubernetes.io/last-applied-configuration"})
_MAX_ANNOTATION_LENGTH = 140


@dataclass
class RelatedObjects:
    """The other objects that `describe` shows along with an object, such as its events and pods, as of the time `now`.

    A list is None if it was not requested or the user may not read it.
    """

    now: float = 0.0
    events: list[Obj] | None = None
    pods: list[Obj] | None = None
    replica_sets: list[Obj] | None = None
    endpoint_slices: list[Obj] | None = None
    quotas: list[Obj] | None = None
    limit_ranges: list[Obj] | None = None
    leases: list[Obj] | None = None


def header_lines(obj: dict[str, Any], namespaced: bool = True) -> list[str]:
    metadata = obj.get("metadata") or {}
    lines = [f"Name:\t{metadata.get('name', '')}"]
    if namespaced:
        lines.append(f"Namespace:\t{metadata.get('namespace', '')}")
    return lines + map_lines("Labels:", metadata.get("labels")) + annotation_lines(metadata)


def annotation_lines(metadata: Mapping[str, Any]) -> list[str]:
    items = {key: value for key, value in (metadata.get("annotations") or {}).items() if key not in _HIDDEN}
    lines = {key: value.replace("\n", " ").rstrip() for key, value in items.items()}
    short = {
        key: text if len(text) <= _MAX_ANNOTATION_LENGTH else text[: _MAX_ANNOTATION_LENGTH - 3] + "..."
        for key, text in lines.items()
    }
    return map_lines("Annotations:", short, ": ")


def map_lines(title: str, mapping: Mapping[str, Any] | None, separator: str = "=", indent: str = "") -> list[str]:
    return list_lines(title, [f"{key}{separator}{value}" for key, value in sorted((mapping or {}).items())], indent)


def list_lines(title: str, texts: Sequence[str], indent: str = "") -> list[str]:
    """Formats a titled list: the first value on the title's line, the rest below it."""
    first, *others = texts or (NONE,)
    return [f"{indent}{title}\t{first}", *(f"{indent}\t{text}" for text in others)]


def format_time(text: Any) -> str:
    """Formats an API timestamp like `Mon, 02 Jan 2006 15:04:05 +0000`."""
    if not text:
        return "<unset>"
    moment = datetime.fromtimestamp(timestamps.parse(str(text)), UTC)
    return format_datetime(moment.replace(microsecond=0))


def join_or_none(items: Iterable[Any] | None) -> str:
    return ", ".join(str(item) for item in items or ()) or NONE


def field_lines(obj: Mapping[str, Any], titles: Mapping[str, str], indent: str = "") -> list[str]:
    """Returns a `Title: value` line of `describe` output for each field of `obj` that is set.

    `titles` maps the fields to show to their titles.
    """
    items = ((title, obj.get(key)) for key, title in titles.items())
    return [f"{indent}{title}:\t{','.join(v) if isinstance(v, list) else v}" for title, v in items if v]


def field_name_to_title(key: str) -> str:
    """Converts a field name to a title, such as `storageClassName` to `Storage Class Name`.

    Names with dots or dashes stay unchanged.
    """
    if not key.isalnum():
        return key
    spaced = "".join(f" {c}" if c.isupper() and i and not key[i - 1].isupper() else c for i, c in enumerate(key))
    title = spaced[:1].upper() + spaced[1:]
    return {"Uid": "UID", "Api Version": "API Version", "Os Image": "OS Image"}.get(title, title)


def owner_lines(obj: Obj) -> list[str]:
    return [f"Controlled By:\t{ref['kind']}/{ref['name']}"] if (ref := controller_of(obj)) else []


def quantity_lines(title: str, quantities: Mapping[str, Any] | None, indent: str) -> list[str]:
    if not quantities:
        return []
    return [
        f"{indent}{title}:",
        *(f"{indent}  {key}:\t{Quantity.parse(str(quantities[key]))}" for key in sorted(quantities)),
    ]


def event_lines(items: Sequence[dict[str, Any]] | None, now: float) -> list[str]:
    """Returns the lines of the Events table in `describe` output, or no lines if the events could not be read (`items`
    is None).
    """
    if items is None:
        return []
    if not items:
        return [f"Events:\t{NONE}"]
    lines = ["Events:", "  Type\tReason\tAge\tFrom\tMessage", "  ----\t------\t----\t----\t-------"]
    for event in sorted(items, key=last_seen):
        age = event_age(event, now)
        origin = (event.get("source") or {}).get("component") or event.get("reportingComponent") or ""
        part = (event.get("involvedObject") or {}).get("fieldPath")
        message = f"{part}: " * bool(part) + str(event.get("message") or "").strip()
        lines.append(f"  {event.get('type', '')}\t{event.get('reason', '')}\t{age}\t{origin}\t{message}")
    return lines


def last_seen(event: Mapping[str, Any]) -> float:
    """Returns the Unix time at which an Event last occurred, from `series.lastObservedTime`, `lastTimestamp` or
    `eventTime`.
    """
    series = event.get("series") or {}
    for text in (series.get("lastObservedTime"), event.get("lastTimestamp"), event.get("eventTime")):
        if text:
            return timestamps.parse_or(text, 0.0)
    return timestamps.parse_or((event.get("metadata") or {}).get("creationTimestamp"), 0.0)


def event_age(event: Mapping[str, Any], now: float) -> str:
    count = (event.get("series") or {}).get("count") or event.get("count") or 1
    last = ages.human_duration(now - last_seen(event))
    first = event.get("firstTimestamp") or event.get("eventTime")
    if count > 1 and first:
        return f"{last} (x{count} over {ages.format_age(first, now)})"
    return last


def condition_lines(
    items: Sequence[Mapping[str, Any]] | None, fields: Sequence[str] = ("Status", "Reason")
) -> list[str]:
    """Returns the lines of the Conditions table in `describe` output, with a column for the type and for each of
    `fields`.
    """
    if not items:
        return []
    headers = ["Type", *fields]
    lines = ["Conditions:", "  " + "\t".join(headers), "  " + "\t".join("-" * len(item) for item in headers)]
    for item in items:
        cells = [str(item.get("type", ""))]
        for name in fields:
            value = item.get(name[0].lower() + name[1:])
            cells.append(format_time(value) if name.endswith("Time") else str(value or ""))
        lines.append("  " + "\t".join(cells))
    return lines
