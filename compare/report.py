"""Groups differences: those that only differ in names and numbers count as one."""

import json
import re
from collections import Counter
from dataclasses import dataclass, field
from typing import Any, TextIO

from compare.accepted import Accepted, reason_for
from compare.differences import Difference
from compare.exchange import ComparedRequest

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

    groups: dict[tuple[str, str, str], DifferenceGroup] = field(default_factory=dict)
    accepted: Counter[Accepted] = field(default_factory=Counter)

    def add(self, case: str, kind: str, request: ComparedRequest | str, difference: Difference) -> None:
        accepted = reason_for(difference, kind, str(request))
        if accepted:
            self.accepted[accepted] += 1
            return
        key = (difference.field, shape(difference.ours), shape(difference.upstream))
        group = self.groups.setdefault(key, DifferenceGroup())
        group.kinds[kind] += 1
        if not group.example:
            ours, upstream = _apart(_text(difference.ours), _text(difference.upstream))
            group.example = (
                f"    case {case}: {_short(str(request), 3 * WIDTH)}\n    ours:     {ours}\n    upstream: {upstream}"
            )

    def write(self, out: TextIO) -> None:
        for (where, _, _), group in sorted(self.groups.items(), key=lambda item: (item[0][0], -item[1].kinds.total())):
            kinds = ", ".join(f"{kind} {count}" for kind, count in group.kinds.most_common(6))
            print(f"\n{group.kinds.total()} x {where} ({kinds})\n{group.example}", file=out)
        print(file=out)
        for accepted, count in self.accepted.most_common():
            print(f"accepted {count} x {accepted.field}: {accepted.reason}", file=out)


def _text(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)


def shape(value: Any) -> str:
    return _NUMBER.sub("0", _QUOTED.sub('"…"', _text(value)))[:300]


def _apart(one: str, other: str) -> list[str]:
    """For long texts, only the part where they begin to differ."""
    same = next((at for at, (a, b) in enumerate(zip(one, other, strict=False)) if a != b), 0)
    begin = same - 60 if same > WIDTH // 2 else 0
    return [("…" if begin else "") + _short(text[begin:]) for text in (one, other)]


def _short(text: str, width: int = WIDTH) -> str:
    return text if len(text) <= width else f"{text[:width]}… ({len(text)} characters)"
