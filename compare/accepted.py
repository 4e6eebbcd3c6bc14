"""Finds the entry of `accepted.yaml` that covers a difference."""

import re
from dataclasses import dataclass
from pathlib import Path

import yaml

from compare.differences import Difference

#: Where an object is in the responses to get, list and watch, as JSON and as a table.
_FORMS = re.compile(r"^body(?:\[\]\.object)?(?:\.items\[\]|\.rows\[\]\.object)?\.")


@dataclass(frozen=True)
class Accepted:
    """One field of an entry in `accepted.yaml`, which explains the others."""

    field: str
    reason: str
    upstream: str | None = None
    ours: str = ""
    theirs: str = ""
    kind: str = ""
    sent: str = ""
    parts: bool = False


ACCEPTED = tuple(
    Accepted(field=field, reason=entry["reason"], **{name: value for name, value in one.items() if name != "fields"})
    for entry in yaml.safe_load(Path(__file__).with_suffix(".yaml").read_text())
    for one in entry["where"]
    for field in one["fields"]
)

#: The fields of all kinds that hold amounts, or maps or lists of them; `cells` are those of printed columns.
_AMOUNT_FIELDS = re.compile(
    r"\b(allocatable|allocatedResources|allocationMultiplier|averageValue|capacity|cells|consumedCapacity|default|"
    r"defaultRequest|divisor|hard|limits|max|maxLimitRequestRatio|maximumVolumeSize|min|overhead|podFixed|requests|"
    r"resources|sizeLimit|step|tolerance|used|validValues|value)\b"
)
_LARGE_AMOUNTS = Accepted("amounts of 1000E and more", "1.36 takes their zeros away, and 1000E reads back as 1")


def reason_for(difference: Difference, kind: str = "", request: str = "") -> Accepted | None:
    """Returns the entry of `accepted.yaml` that covers a difference, or None."""
    grown = rf"{re.escape(str(difference.upstream))}(?:(?:000)+E|e\+\d\d)"
    if re.fullmatch(grown, str(difference.ours)) and _AMOUNT_FIELDS.search(difference.field):
        return _LARGE_AMOUNTS
    fields = (difference.field, _FORMS.sub("object.", difference.field))
    theirs = {"None": "null", "[]": "[]"}.get(str(difference.upstream), difference.upstream)
    for one in ACCEPTED:
        if one.field not in fields or one.kind not in ("", kind) or not re.search(one.sent, request):
            continue
        if one.ours not in str(difference.ours) or one.theirs not in str(difference.upstream):
            continue
        if one.ours.startswith("20") and " is invalid: [" in str(difference.upstream):
            continue  # upstream reports several errors, and we none
        if one.upstream is None or theirs == one.upstream:
            return one
        if one.upstream and isinstance(theirs, str) and theirs.startswith(one.upstream) and _alike(difference):
            return one
    return None


def _alike(difference: Difference) -> bool:
    """If upstream responds with a 500 that should be a 4xx, checks that ours is a 4xx with the same message."""
    if difference.field != "status" or not difference.upstream.startswith("500 "):
        return True
    ours, theirs = str(difference.ours), difference.upstream[4:].removeprefix("Internal error occurred: ")
    return ours.startswith("4") and ours[4:24] == theirs[:20]
