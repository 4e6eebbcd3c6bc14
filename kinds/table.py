"""Converts objects to rows of a Table (`kubectl get`), with cells of all priorities; clients choose which to show.

A line of `Kind.columns` is `name|type|format|priority|description|cell`. The description is a field of the API schema
(`PodStatus.podIP`, looked up there), or a text of our own. A column without a cell takes the next one that `Kind.row`
returns. A cell is a path:

| cell | what it shows |
|---|---|
| `spec.nodeName`, `spec.nodeName=<none>` | the value, or the text that stands for an absent one |
| `spec.containers.image` | those of all items of a list, with commas |
| `#spec.drivers` | how many there are |
| `~status.startTime` | how long ago |
| `?spec.selector` | a label selector |
| `'spec.minAvailable` | a number or truth value, as text |
"""

import json
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cache
from typing import TYPE_CHECKING, Any

from apimachinery import Obj, jsonpath, timestamps
from apimachinery.schema.definitions import load
from kinds.catalogue import KINDS
from kinds.parts import ages, table_cells
from kinds.parts.table_cells import AGE, DEFAULT_COLUMNS, NAME

if TYPE_CHECKING:
    from apimachinery.resources import ResourceInfo

_FIELDS = {line.split("|")[4] for lines in (DEFAULT_COLUMNS, *(kind.columns or () for kind in KINDS)) for line in lines}
#: what an absent value counts as, by the column's type
_ABSENT = {"integer": 0, "boolean": False}
#: The columns, besides the name, of a CRD version that defines none.
DEFAULT_CRD_COLUMNS: tuple[Obj, ...] = ({"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"},)


def columns(info: "ResourceInfo") -> list[Obj]:
    """The `columnDefinitions` of a kind; shared, so do not change them."""
    if info.custom is not None:
        return custom_columns(info.custom.columns)
    return [_column_definition(line) for line in info.strategy.columns or DEFAULT_COLUMNS]


def row(info: "ResourceInfo", obj: Obj, now: float) -> list[Any]:
    """Returns the cells of an object's row in the Table that `kubectl get` prints, in column order."""
    if info.custom is not None:
        return custom_row(info.custom.columns, obj, now)
    computed = iter(info.strategy.row(obj, now) if info.strategy.row is not None else ())
    getters = [_cell_getter(line) for line in info.strategy.columns or DEFAULT_COLUMNS]
    return [*(next(computed) if cell is None else cell(obj, now) for cell in getters), *computed]


@cache
def _column_definition(line: str) -> Obj:
    name, kind, column_format, priority, source, *_ = line.split("|")
    text = source if " " in source else _descriptions().get(source, "")
    return {"name": name, "type": kind, "format": column_format, "description": text, "priority": int(priority)}


@cache
def _descriptions() -> dict[str, str]:
    """Only the descriptions that the tables need: all of them take megabytes."""
    descriptions: dict[str, str] = {}
    # If several groups have a definition of this name, the core group's counts, otherwise the newest version.
    for full, schema in sorted(load().items(), key=lambda item: (".core.v1." in item[0], item[0].split(".")[-2])):
        # `io.k8s.api.apps.v1.DeploymentSpec` -> `DeploymentSpec`.
        short = full.rpartition(".")[2]
        for field, details in (schema.get("properties") or {}).items():
            if f"{short}.{field}" in _FIELDS and details.get("description"):
                descriptions[f"{short}.{field}"] = details["description"]
    return descriptions


@cache
def _cell_getter(line: str) -> Callable[[Obj, float], Any] | None:
    _, kind, _, _, _, *cell_spec = line.split("|")
    if not cell_spec:
        return None
    path, _, text = cell_spec[0].partition("=")
    names, absent = path.lstrip("#~?'").split("."), text or _ABSENT.get(kind, "")
    with suppress(ValueError):  # a text without quotes is no JSON
        absent = json.loads(text)

    def read(obj: Obj, now: float) -> Any:
        value = _value_at(obj, names)
        if path[0] == "#":
            return len(value or ())
        if path[0] == "~":
            return ages.format_age(value, now) if value else absent
        if path[0] == "?":
            return table_cells.format_selector(value, empty=text)
        if isinstance(value, list):
            return ",".join(value) if value else absent
        value = table_cells.format_labels(value) if isinstance(value, dict) else value
        if value in (None, ""):
            return absent
        return str(value) if path[0] == "'" else value

    return read


def _value_at(value: Any, names: Sequence[str]) -> Any:
    for depth, name in enumerate(names):
        if isinstance(value, list):
            return [_value_at(item, names[depth:]) or "" for item in value]
        value = value.get(name) if value else None
    return value


def custom_columns(additional: Sequence[Obj] | None) -> list[Obj]:
    """Returns the `columnDefinitions` of a custom resource, from its CRD's `additionalPrinterColumns`."""
    definitions = [_column_definition(NAME)]
    for column in additional or DEFAULT_CRD_COLUMNS:
        path = column.get("jsonPath") or ""
        default_description = f"Custom resource definition column (in JSONPath format): {path}"
        if path == ".metadata.creationTimestamp":
            default_description = _column_definition(AGE)["description"]
        texts = {field: column.get(field) or "" for field in ("name", "type", "format")}
        text = column.get("description") or default_description
        definitions.append({**texts, "description": text, "priority": column.get("priority") or 0})
    return definitions


def custom_row(additional: Sequence[Obj] | None, obj: Obj, now: float) -> list[Any]:
    """Returns the table cells of a custom resource; null where a JSONPath finds nothing or the wrong type."""
    return [
        table_cells.object_name(obj),
        *(_custom_cell(column, obj, now) for column in additional or DEFAULT_CRD_COLUMNS),
    ]


def _custom_cell(column: Obj, obj: Obj, now: float) -> Any:
    try:
        value = next(iter(jsonpath.find(column.get("jsonPath") or "", obj)), None)
    except ValueError:
        return None
    match column.get("type"), value:
        case "string", str():
            return value
        case "string", _ if value is not None:
            return json.dumps(value, separators=(",", ":"), ensure_ascii=False)
        case "boolean", bool():
            return value
        case "integer" | "number" as kind, int() | float() if not isinstance(value, bool):
            return float(value) if kind == "number" else int(value) if -(2**63) <= value < 2**63 else None
        case "date", "":
            return ages.UNKNOWN
        case "date", str():
            return ages.human_duration(now - timestamps.parse_or(value, now + 60))  # unparsable: shown as <invalid>
    return None
