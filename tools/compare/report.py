"""Groups differences: those that only differ in names and numbers count as one."""

import json
import re
from collections import Counter
from dataclasses import dataclass, field
from typing import Any, TextIO

from tools.compare.accepted import AcceptedDifference, find_accepted
from tools.compare.differences import Difference
from tools.compare.exchange import ComparedRequest

_QUOTED = re.compile(r'\\?"(?:[^"\\]|\\[^"])*\\?"')
_NUMBER = re.compile(r"\d+")
WIDTH = 400


@dataclass
class DifferenceGroup:
    kinds: Counter[str] = field(default_factory=Counter)
    example: str = ""


@dataclass
class Report:
    """Collects differences and prints them in groups."""

    #: The release that our apiserver emulates, if any.
    emulated: str = ""
    groups: dict[tuple[str, str, str], DifferenceGroup] = field(default_factory=dict)
    accepted: Counter[AcceptedDifference] = field(default_factory=Counter)

    def add(self, case: str, kind: str, request: ComparedRequest | str, difference: Difference) -> None:
        accepted = find_accepted(difference, kind, str(request), self.emulated)
        if accepted:
            self.accepted[accepted] += 1
            return
        key = (difference.field, mask_literals(difference.ours), mask_literals(difference.upstream))
        group = self.groups.setdefault(key, DifferenceGroup())
        group.kinds[kind] += 1
        if not group.example:
            ours, upstream = _differing_excerpts(_text(difference.ours), _text(difference.upstream))
            group.example = (
                f"    case {case}: {_truncate(str(request), 3 * WIDTH)}\n    ours:     {ours}\n    upstream: {upstream}"
            )

    def write(self, out: TextIO) -> None:
        for (field_path, _, _), group in sorted(
            self.groups.items(), key=lambda item: (item[0][0], -item[1].kinds.total())
        ):
            kinds = ", ".join(f"{kind} {count}" for kind, count in group.kinds.most_common(6))
            print(f"\n{group.kinds.total()} x {field_path} ({kinds})\n{group.example}", file=out)
        print(file=out)
        for accepted, count in self.accepted.most_common():
            print(f"accepted {count} x {accepted.field}: {accepted.reason}", file=out)


def _text(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)


def mask_literals(value: Any) -> str:
    return _NUMBER.sub("0", _QUOTED.sub('"…"', _text(value)))[:300]


def _differing_excerpts(left: str, right: str) -> list[str]:
    """For long texts, only the part where they begin to differ."""
    common_length = next((index for index, (a, b) in enumerate(zip(left, right, strict=False)) if a != b), 0)
    begin = common_length - 60 if common_length > WIDTH // 2 else 0
    return [("…" if begin else "") + _truncate(text[begin:]) for text in (left, right)]


def _truncate(text: str, width: int = WIDTH) -> str:
    return text if len(text) <= width else f"{text[:width]}… ({len(text)} characters)"
