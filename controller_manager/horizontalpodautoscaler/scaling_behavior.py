"""Applies an HPA's stabilization windows and scaling rate limits. Pure except for its history.

Without `behavior` in the autoscaler: it grows at most to twice its size or to 4, and shrinks only to the highest size
that was demanded within the stabilization window. With `behavior`, its own windows and policies apply (KEP-853).
"""

import math
from dataclasses import dataclass, field

from controller_manager.horizontalpodautoscaler.views import Behavior, Rules

UP_FACTOR, UP_MINIMUM = 2, 4
#: The maximum stabilization window and policy period that validation allows, in seconds.
LONGEST_WINDOW, LONGEST_PERIOD = 3600.0, 1800.0

#: A time, and a number of replicas.
Entry = tuple[float, int]


@dataclass(slots=True)
class ScalingHistory:
    """An HPA's recent recommendations and scale events; a scale-down is a negative change."""

    wanted: list[Entry] = field(default_factory=list)
    changes: list[Entry] = field(default_factory=list)

    def note(self, replicas: int, now: float) -> None:
        self.wanted = [one for one in self.wanted if one[0] >= now - LONGEST_WINDOW] + [(now, replicas)]

    def scaled(self, before: int, after: int, now: float) -> None:
        self.changes = [one for one in self.changes if one[0] > now - LONGEST_PERIOD] + [(now, after - before)]


@dataclass(frozen=True, slots=True)
class ReplicaBounds:
    least: int
    most: int


@dataclass(frozen=True, slots=True)
class ScalingStep:
    """The next replica count, with the (reason, message) of the AbleToScale and ScalingLimited conditions."""

    replicas: int
    able: tuple[str, str]
    is_limited: bool
    limit: tuple[str, str]


READY = ("ReadyForNewScale", "recommended size matches current size")
_HELD = "recent recommendations were {} than current one, applying the {} recent recommendation"
HELD_UP = ("ScaleUpStabilized", _HELD.format("lower", "lowest"))
HELD_DOWN = ("ScaleDownStabilized", _HELD.format("higher", "highest"))
TOO_MANY = ("TooManyReplicas", "the desired replica count is more than the maximum replica count")
TOO_FEW = ("TooFewReplicas", "the desired replica count is less than the minimum replica count")
TOO_FAST_UP = ("ScaleUpLimit", "the desired replica count is increasing faster than the maximum scale rate")
TOO_FAST_DOWN = ("ScaleDownLimit", "the desired replica count is decreasing faster than the maximum scale rate")
WITHIN = ("DesiredWithinRange", "the desired count is within the acceptable range")


def next_step(
    current: int,
    wanted: int,
    allowed: ReplicaBounds,
    behavior: Behavior | None,
    window: float,
    history: ScalingHistory,
    now: float,
) -> ScalingStep:
    """Returns the next replica count after stabilization and rate limits.

    `window`: seconds of stabilization before scaling down, for autoscalers that do not set it.
    """
    if behavior is None:
        stable = max([wanted, *(replicas for at, replicas in history.wanted if at >= now - window)])
        held = HELD_DOWN
        replicas, reason = _bounded(stable, allowed, max(UP_FACTOR * current, UP_MINIMUM), None)
    else:
        own = behavior.scaleDown.stabilizationWindowSeconds
        down_window = window if own is None else own
        up_window = behavior.scaleUp.stabilizationWindowSeconds or 0
        # Changes the size only as far as all sizes that were demanded within the windows allow.
        lowest = min([wanted, *(replicas for at, replicas in history.wanted if at > now - up_window)])
        highest = max([wanted, *(replicas for at, replicas in history.wanted if at > now - down_window)])
        stable = min(max(current, lowest), highest)
        held = HELD_UP if wanted >= current else HELD_DOWN
        replicas, reason = _by_policies(current, stable, allowed, behavior, history, now)
    history.note(wanted, now)
    return ScalingStep(replicas, READY if stable == wanted else held, replicas != stable, reason)


def _bounded(wanted: int, allowed: ReplicaBounds, up: int, down: int | None) -> tuple[int, tuple[str, str]]:
    """Clamps the replica count to `bounds` and the rate limits. Also returns ScalingLimited's (reason, message)."""
    most, too_many = (up, TOO_FAST_UP) if up < allowed.most else (allowed.most, TOO_MANY)
    least, too_few = (down, TOO_FAST_DOWN) if down is not None and down > allowed.least else (allowed.least, TOO_FEW)
    if wanted < least:
        return least, too_few
    return (most, too_many) if wanted > most else (wanted, WITHIN)


def _by_policies(
    current: int, wanted: int, allowed: ReplicaBounds, behavior: Behavior, history: ScalingHistory, now: float
) -> tuple[int, tuple[str, str]]:
    if wanted > current:
        up = max(current, _limit(current, behavior.scaleUp, 1, history, now))
        return _bounded(wanted, ReplicaBounds(0, allowed.most), up, None)
    if wanted < current:
        down = min(current, _limit(current, behavior.scaleDown, -1, history, now))
        return _bounded(wanted, ReplicaBounds(allowed.least, current), current, down)
    return wanted, WITHIN


def _limit(current: int, rules: Rules, direction: int, history: ScalingHistory, now: float) -> int:
    """The farthest size that the policies allow, up (1) or down (-1)."""
    if rules.selectPolicy == "Disabled" or not rules.policies:
        return current
    sizes = []
    for policy in rules.policies:
        start = current - sum(change for at, change in history.changes if at > now - policy.periodSeconds)
        if policy.type == "Pods":
            sizes.append(start + direction * policy.value)
        elif direction > 0:
            sizes.append(math.ceil(start * (1 + policy.value / 100)))
        else:
            sizes.append(int(start * (1 - policy.value / 100)))
    # The largest change means the largest size when growing, and the smallest when shrinking.
    return max(sizes) if (rules.selectPolicy == "Min") == (direction < 0) else min(sizes)
