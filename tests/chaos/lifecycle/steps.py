"""Steps, their text form, and seeded sequences of them. Every sequence is valid: a step sets up its preconditions."""

import re
from dataclasses import dataclass
from itertools import permutations

from component_base.rng import Rng, seeded

#: One round, in groups of steps that run on the same node. STOP is `down` or `power-loss`.
ROUND = (
    *["backup"] * 4,
    *["load-image", "up"] * 2,
    "backup-volumes",
    "upgrade",
    "restore",
    "restore-copy",
    "rotate-ca",
    *["revoke"] * 2,
    "down up",
    "power-loss up",
    "STOP up",
    "STOP restore-volumes",
    *(f"STOP {verb}-{directory}" for verb in ("empty", "unmount") for directory in ("etcd", "volumes", "state")),
)
#: What a round also has with several control-plane nodes, with several hosts, and on a worker.
HA_GROUPS = ("STOP node-remove join", "STOP node-remove up", "STOP join")
MULTI_HOST_GROUPS = ("blackout", *["permute-addresses"] * 2)
WORKER_GROUPS = ("down up", "power-loss up", "upgrade", "adopt", "unmount-volumes")
#: With two workers: the phases in which a fault can hit each kind of step; see `breakpoints.py`.
PHASES = {
    "migrate": ("copy", "final", "prepared", "switching", "switched"),
    "replicate": ("copy", "final", "prepared"),
    "failover": ("prepared", "switching", "switched"),
    "failover-cut-off": ("prepared", "switching", "switched"),
    "cluster-backup": ("upload",),
}
STORAGE_KINDS = (
    *PHASES,
    "restore-before-migration",
    "restore-before-failover",
    "restore-pvc",
    "restore-namespace",
    "undelete-namespace",
    "damage-repository",
    "lose-nas",
    "rehearse",
)
_ENDS = ("source", "destination")
#: A round has one of each class in each phase.
DISRUPTIONS = {
    "kill": ("kill-coordinator", *(f"kill-{process}-{end}" for process in ("agent", "kubelet") for end in _ENDS)),
    "power": tuple(f"power-{role}" for role in (*_ENDS, "coordinator")),
    "partition": tuple(f"partition-{role}" for role in (*_ENDS, "coordinator")),
    "full": tuple(f"full-{end}" for end in _ENDS),
}
#: The backup that a step restores from, if it has to.
NEEDS = {
    "restore": "backup",
    "empty-etcd": "backup",
    "restore-volumes": "backup-volumes",
    "empty-volumes": "backup-volumes",
    "empty-state": "backup-volumes",
}
_SYNTAX = re.compile(r"([a-z-]+)(?::([1-9]))?(?:/(kill|power)=(\d+(?:\.\d+)?)|/from=([1-9]+)|/([a-z]+)=([a-z-]+))?")


@dataclass(frozen=True)
class Step:
    kind: str
    node: int = 1
    #: What interrupts the step's command: "kill" (SIGKILL), "power" (a power loss) or nothing.
    fault: str = ""
    #: When, as a fraction of the command's usual duration. From 1 on: right after it has returned.
    at: float = 0.0
    #: For permute-addresses: whose address each host gets. With "213", the first two swap theirs.
    sources: str = ""
    #: One of the kind's PHASES, and which of the DISRUPTIONS happens in it.
    phase: str = ""
    disruption: str = ""

    def __str__(self) -> str:
        if self.phase:
            return f"{self.kind}:{self.node}/{self.phase}={self.disruption}"
        if self.sources:
            return f"{self.kind}/from={self.sources}"
        return f"{self.kind}:{self.node}" + (f"/{self.fault}={self.at:g}" if self.fault else "")


def _round(nodes: int, workers: int) -> list[tuple[str, range]]:
    """Returns the groups of one round, each with the hosts that can run it. Workers have the highest numbers."""
    groups = (*ROUND, *(HA_GROUPS if nodes > 1 else ()), *(MULTI_HOST_GROUPS if nodes + workers > 1 else ()))
    if workers > 1:
        disrupted = (f"{kind}/{phase}/{fault}" for kind in PHASES for phase in PHASES[kind] for fault in DISRUPTIONS)
        groups = (*groups, *STORAGE_KINDS, *disrupted)
    on_workers = [(group, range(nodes + 1, nodes + workers + 1)) for group in WORKER_GROUPS if workers]
    return [(group, range(1, nodes + 1)) for group in groups] + on_workers


def kinds(nodes: int, workers: int = 0, host: int = 1) -> list[str]:
    """Returns the kinds of steps that a host can run."""
    groups = [group for group, hosts in _round(nodes, workers) if host in hosts and "/" not in group]
    return sorted({kind for group in groups for kind in group.split()} - {"STOP"})


def _disruptions(kind: str, fault: str) -> list[str]:
    """A failover has no source any more, and a backup has no destination node."""
    absent = {"failover": "source", "failover-cut-off": "source", "cluster-backup": "destination"}.get(kind)
    return [name for name in DISRUPTIONS[fault] if name.rpartition("-")[2] != absent]


def parse(text: str, nodes: int, workers: int = 0) -> Step:
    """Reads KIND[:NODE][/kill=FRACTION|/power=FRACTION|/PHASE=FAULT], or permute-addresses/from=NODES.

    Raises ValueError.
    """
    match = _SYNTAX.fullmatch(text)
    if match is None or int(match[2] or 1) > nodes + workers:
        raise ValueError(f"{text!r} is not like down:{nodes}/kill=0.5")
    step = Step(match[1], int(match[2] or 1), match[3] or "", float(match[4] or 0), *match.groups("")[4:])
    if step.kind not in (possible := kinds(nodes, workers, step.node)):
        raise ValueError(f"{text!r}: the steps of node {step.node} are {', '.join(possible)}")
    if step.phase and step.phase not in PHASES.get(step.kind, ()):
        raise ValueError(f"{text!r}: the phases of {step.kind} are: {', '.join(PHASES.get(step.kind, ['none']))}")
    faults = [name for fault in DISRUPTIONS for name in _disruptions(step.kind, fault)]
    if (step.phase and step.disruption not in faults) or (step.fault and step.kind in STORAGE_KINDS):
        raise ValueError(f"{text!r} is not like migrate/copy=FAULT, with one of {', '.join(faults)}")
    numbers = _numbers(nodes + workers)
    if "".join(sorted(step.sources)) != (numbers if step.kind == "permute-addresses" else ""):
        raise ValueError(f"{text!r} is not like permute-addresses/from={numbers[::-1]}")
    return step


def _numbers(hosts: int) -> str:
    return "123456789"[:hosts]


def generate(seed: int, count: int, nodes: int, workers: int = 0) -> list[Step]:
    """Returns shuffled rounds that each contain every kind. A shorter sequence is a prefix of a longer one."""
    rng = seeded(seed)
    steps: list[Step] = []
    _, *moves = permutations(_numbers(nodes + workers))  # the first one changes nothing
    while len(steps) < count:
        for group, hosts in sorted(_round(nodes, workers), key=lambda _: rng.random()):
            if group == "permute-addresses":
                steps.append(Step(group, sources="".join(moves[rng.randrange(len(moves))])))
                continue
            node = hosts[rng.randrange(len(hosts))]
            if "/" in group:
                kind, phase, fault = group.split("/")
                choices = _disruptions(kind, fault)
                steps.append(Step(kind, node, phase=phase, disruption=choices[rng.randrange(len(choices))]))
                continue
            names = group.replace("STOP", "down" if rng.random() < 0.5 else "power-loss").split()
            if (backup := NEEDS.get(names[-1])) and Step(backup, node) not in steps:
                steps.append(Step(backup, node))
            steps += [_draw_fault(kind, node, rng) for kind in names]
    return steps[:count]


def _draw_fault(kind: str, node: int, rng: Rng) -> Step:
    draw, at = rng.random(), round(0.2 + 0.75 * rng.random(), 2)
    has_own_faults = kind in ("power-loss", "blackout", "restore-copy", "adopt", *STORAGE_KINDS)
    if has_own_faults or kind.startswith("unmount") or draw < 0.55:
        return Step(kind, node)
    if draw < 0.9:
        return Step(kind, node, "kill", at)
    return Step(kind, node, "power", at if draw < 0.95 else 1)
