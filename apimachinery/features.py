"""The emulated Kubernetes version and the feature gates of this process.

The code implements RELEASE with its default gates, and calls `is_disabled` or `is_before` where an older release or a
gate differs. Schemas and validators are compiled once, so `configure` must run before the first request.
`make kubernetes` generates the data. Upstream: k8s.io/component-base/{featuregate,compatibility}.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

import orjson

from apimachinery import RELEASE, RELEASES

_STAGE_GATES = {"alpha": "AllAlpha", "beta": "AllBeta"}


@dataclass(slots=True)
class _Selection:
    version: str = RELEASE
    #: The value of --feature-gates, on top of the defaults of an older release.
    gates: dict[str, bool] = field(default_factory=dict)


_selection = _Selection()


@cache
def _load(name: str) -> dict[str, Any]:
    return orjson.loads((Path(__file__).with_name("schema") / name).read_bytes())


def parse_version(text: str) -> str:
    """Returns the release for `1.34`, `v1.34.3` or `kube=1.34`. Raises ValueError if it is not in RELEASES."""
    match = re.fullmatch(r"(?:kube=)?v?(1\.\d+)(?:\.(?:\d+|x))?", text.strip())
    if match is None or match[1] not in RELEASES:
        raise ValueError(f"unsupported Kubernetes version {text!r}; choose one of {', '.join(RELEASES)}")
    return match[1]


def _gate_specs(release: str) -> dict[str, list[str]]:
    """Returns the gates of an older release, each as its stage, "on" or "off", and perhaps "locked"."""
    groups = _load("releases.json")[release]["gates"]
    return {name: spec.split() for spec, names in groups.items() for name in names}


def known_gates(release: str = RELEASE) -> dict[str, bool | None]:
    """Returns the feature gates of a release, each with its locked value, or None if it can be changed."""
    if release == RELEASE:
        return _load("features.json")
    return {name: "on" in spec if "locked" in spec else None for name, spec in _gate_specs(release).items()}


def configure(release: str, gates: Mapping[str, bool]) -> None:
    """Selects the release and the feature gates of this process. Both must have been validated."""
    defaults = {}
    if release != RELEASE:
        for name, spec in _gate_specs(release).items():
            stage_gate = "" if "locked" in spec else _STAGE_GATES.get(spec[0], "")
            defaults[name] = gates.get(stage_gate, "on" in spec)
    _selection.version = release
    _selection.gates = {**defaults, **gates}


def version() -> str:
    """Returns the emulated release, such as "1.34"; RELEASE without emulation."""
    return _selection.version


def is_before(release: str) -> bool:
    """Returns whether the emulated release is older than `release`; for changes that had no feature gate."""
    return int(_selection.version[2:]) < int(release[2:])


def is_default() -> bool:
    """Returns whether this process emulates no older Kubernetes release and uses the default feature gates."""
    return not _selection.gates


def is_disabled(gate: str) -> bool:
    """Returns whether a feature gate is turned off or is unknown to the emulated Kubernetes release.

    Only for gates that are on by default in the release that skiff implements (`RELEASE`).
    """
    return not _selection.gates.get(gate, _selection.version == RELEASE)


def is_opted_in(gate: str) -> bool:
    """Returns whether a feature gate that is off by default in the implemented Kubernetes release has been enabled."""
    return _selection.gates.get(gate, False)


def newer_kinds() -> frozenset[str]:
    """Returns the stable kinds that the emulated release lacks, as "group/version Kind"."""
    return frozenset(() if _selection.version == RELEASE else _load("releases.json")[_selection.version]["newerKinds"])


def is_condition_met(condition: str) -> bool:
    """Returns whether the `when(...)` condition of a line in a rule file is true for this process.

    `Gate` requires an enabled feature gate, `!Gate` a disabled one, and `<1.36` an emulated release before 1.36.
    """
    if condition.startswith("<"):
        return is_before(condition[1:])
    return is_disabled(condition.removeprefix("!")) == condition.startswith("!")
