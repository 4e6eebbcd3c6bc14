"""Finds the entry of `accepted.yaml` that covers a difference."""

import re
from dataclasses import dataclass
from pathlib import Path

import yaml

from tools.compare.differences import Difference

#: Where an object is in the responses to get, list and watch, as JSON and as a table.
_OBJECT_PREFIX = re.compile(r"^body(?:\[\]\.object)?(?:\.items\[\]|\.rows\[\]\.object)?\.")


@dataclass(frozen=True)
class AcceptedDifference:
    """One field of an entry in `accepted.yaml`, which explains the others."""

    field: str
    reason: str
    upstream: str | None = None
    ours: str = ""
    theirs: str = ""
    kind: str = ""
    sent: str = ""
    parts: bool = False
    #: The emulated releases for which it is accepted, "" for no emulation; by default all.
    emulated: tuple[str, ...] = ()


ACCEPTED = tuple(
    AcceptedDifference(
        field=field,
        reason=entry["reason"],
        emulated=tuple(entry.get("emulated", ())),
        **{name: value for name, value in where.items() if name != "fields"},
    )
    for entry in yaml.safe_load(Path(__file__).with_suffix(".yaml").read_text())
    for where in entry["where"]
    for field in where["fields"]
)

#: The fields of all kinds that hold amounts, or maps or lists of them; `cells` are those of printed columns.
_AMOUNT_FIELDS = re.compile(
    r"\b(allocatable|allocatedResources|allocationMultiplier|averageValue|capacity|cells|consumedCapacity|default|"
    r"defaultRequest|divisor|hard|limits|max|maxLimitRequestRatio|maximumVolumeSize|min|overhead|podFixed|requests|"
    r"resources|sizeLimit|step|tolerance|used|validValues|value)\b"
)
_LARGE_AMOUNTS = AcceptedDifference(
    "amounts of 1000E and more", "1.36 takes their zeros away, and 1000E reads back as 1"
)


def find_accepted(
    difference: Difference, kind: str = "", request: str = "", emulated: str = ""
) -> AcceptedDifference | None:
    """Returns the entry of `accepted.yaml` that covers a difference, or None."""
    grown = rf"{re.escape(str(difference.upstream))}(?:(?:000)+E|e\+\d\d)"
    if re.fullmatch(grown, str(difference.ours)) and _AMOUNT_FIELDS.search(difference.field):
        return _LARGE_AMOUNTS
    fields = (difference.field, _OBJECT_PREFIX.sub("object.", difference.field))
    theirs = {"None": "null", "[]": "[]"}.get(str(difference.upstream), difference.upstream)
    for entry in ACCEPTED:
        if entry.emulated and emulated not in entry.emulated:
            continue
        if entry.field not in fields or entry.kind not in ("", kind) or not re.search(entry.sent, request):
            continue
        if entry.ours not in str(difference.ours) or entry.theirs not in str(difference.upstream):
            continue
        if entry.ours.startswith("20") and " is invalid: [" in str(difference.upstream):
            continue  # upstream reports several errors, and we none
        if entry.upstream is None or theirs == entry.upstream:
            return entry
        if (
            entry.upstream
            and isinstance(theirs, str)
            and theirs.startswith(entry.upstream)
            and _has_same_message(difference)
        ):
            return entry
    return None


def _has_same_message(difference: Difference) -> bool:
    """If upstream responds with a 500 that should be a 4xx, checks that ours is a 4xx with the same message."""
    if difference.field != "status" or not difference.upstream.startswith("500 "):
        return True
    ours = str(difference.ours)
    theirs = difference.upstream[4:].removeprefix("Internal error occurred: ")
    return ours.startswith("4") and ours[4:24] == theirs[:20]
