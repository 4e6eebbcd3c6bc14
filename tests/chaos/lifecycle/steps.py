"""Steps, their text form, and seeded sequences of them. Every sequence is valid: a step sets up its preconditions."""

import re
from dataclasses import dataclass

from component_base.rng import Rng, seeded

#: One round, in groups of steps that run on the same node. STOP is `down` or `power-loss`.
ROUND = (
    *["backup"] * 4,
    *["load-image", "up"] * 2,
    "backup-volumes",
    "upgrade",
    "restore",
    "down up",
    "power-loss up",
    "STOP up",
    "STOP restore-volumes",
    *(f"STOP {verb}-{directory}" for verb in ("empty", "unmount") for directory in ("etcd", "volumes", "state")),
)
HA_ROUND = (*ROUND, "STOP node-remove join", "STOP node-remove up", "STOP join", "blackout")
#: The backup that a step restores from, if it has to.
NEEDS = {
    "restore": "backup",
    "empty-etcd": "backup",
    "restore-volumes": "backup-volumes",
    "empty-volumes": "backup-volumes",
    "empty-state": "backup-volumes",
}
_SYNTAX = re.compile(r"([a-z-]+)(?::([1-9]))?(?:/(kill|power)=(\d+(?:\.\d+)?))?")


@dataclass(frozen=True)
class Step:
    kind: str
    node: int = 1
    #: What interrupts the step's command: "kill" (SIGKILL), "power" (a power loss) or nothing.
    fault: str = ""
    #: When, as a fraction of the command's usual duration. From 1 on: right after it has returned.
    at: float = 0.0

    def __str__(self) -> str:
        return f"{self.kind}:{self.node}" + (f"/{self.fault}={self.at:g}" if self.fault else "")


def kinds(nodes: int) -> list[str]:
    return sorted({kind for group in (HA_ROUND if nodes > 1 else ROUND) for kind in group.split()} - {"STOP"})


def parse(text: str, nodes: int) -> Step:
    """Reads KIND[:NODE][/kill=FRACTION|/power=FRACTION]. Raises ValueError."""
    match = _SYNTAX.fullmatch(text)
    if match is None or match[1] not in kinds(nodes) or int(match[2] or 1) > nodes:
        raise ValueError(f"{text!r} is not like down:{nodes}/kill=0.5; the steps are {', '.join(kinds(nodes))}")
    return Step(match[1], int(match[2] or 1), match[3] or "", float(match[4] or 0))


def generate(seed: int, count: int, nodes: int) -> list[Step]:
    """Returns shuffled rounds that each contain every kind. A shorter sequence is a prefix of a longer one."""
    rng = seeded(seed)
    steps: list[Step] = []
    while len(steps) < count:
        for group in sorted(HA_ROUND if nodes > 1 else ROUND, key=lambda _: rng.random()):
            node = 1 + rng.randrange(nodes)
            names = group.replace("STOP", "down" if rng.random() < 0.5 else "power-loss").split()
            if (backup := NEEDS.get(names[-1])) and Step(backup, node) not in steps:
                steps.append(Step(backup, node))
            steps += [_draw_fault(kind, node, rng) for kind in names]
    return steps[:count]


def _draw_fault(kind: str, node: int, rng: Rng) -> Step:
    draw, at = rng.random(), round(0.2 + 0.75 * rng.random(), 2)
    if kind in ("power-loss", "blackout") or kind.startswith("unmount") or draw < 0.55:
        return Step(kind, node)
    if draw < 0.9:
        return Step(kind, node, "kill", at)
    return Step(kind, node, "power", at if draw < 0.95 else 1)
