"""Applies an HPA's stabilization windows and scaling rate limits. Pure except for its history.

Without `behavior` in the autoscaler: it grows at most to twice its size or to 4, and shrinks only to the highest size
that was demanded within the stabilization window. With `behavior`, its own windows and policies apply (KEP-853).
"""

import math
from dataclasses import dataclass, field

from controller_manager.horizontalpodautoscaler.views import ScalingBehavior, ScalingRules

SCALE_UP_LIMIT_FACTOR, SCALE_UP_LIMIT_MINIMUM = 2, 4
#: The maximum stabilization window and policy period that validation allows, in seconds.
MAX_WINDOW, MAX_PERIOD = 3600.0, 1800.0

#: A time, and a number of replicas.
TimestampedReplicas = tuple[float, int]


@dataclass(slots=True)
class ScalingHistory:
    """An HPA's recent recommendations and scale events; a scale-down is a negative change."""

    recommendations: list[TimestampedReplicas] = field(default_factory=list)
    scale_events: list[TimestampedReplicas] = field(default_factory=list)

    def record_recommendation(self, replicas: int, now: float) -> None:
        self.recommendations = [entry for entry in self.recommendations if entry[0] >= now - MAX_WINDOW] + [
            (now, replicas)
        ]

    def record_scale_event(self, before: int, after: int, now: float) -> None:
        self.scale_events = [entry for entry in self.scale_events if entry[0] > now - MAX_PERIOD] + [
            (now, after - before)
        ]


@dataclass(frozen=True, slots=True)
class ReplicaBounds:
    minimum: int
    maximum: int


@dataclass(frozen=True, slots=True)
class ScalingStep:
    """The next replica count, with the (reason, message) of the AbleToScale and ScalingLimited conditions."""

    replicas: int
    able_to_scale: tuple[str, str]
    is_limited: bool
    scaling_limited: tuple[str, str]


READY_FOR_NEW_SCALE = ("ReadyForNewScale", "recommended size matches current size")
_STABILIZED_MESSAGE = "recent recommendations were {} than current one, applying the {} recent recommendation"
SCALE_UP_STABILIZED = ("ScaleUpStabilized", _STABILIZED_MESSAGE.format("lower", "lowest"))
SCALE_DOWN_STABILIZED = ("ScaleDownStabilized", _STABILIZED_MESSAGE.format("higher", "highest"))
TOO_MANY_REPLICAS = ("TooManyReplicas", "the desired replica count is more than the maximum replica count")
TOO_FEW_REPLICAS = ("TooFewReplicas", "the desired replica count is less than the minimum replica count")
SCALE_UP_LIMIT = ("ScaleUpLimit", "the desired replica count is increasing faster than the maximum scale rate")
SCALE_DOWN_LIMIT = ("ScaleDownLimit", "the desired replica count is decreasing faster than the maximum scale rate")
DESIRED_WITHIN_RANGE = ("DesiredWithinRange", "the desired count is within the acceptable range")


def normalize_desired_replicas(
    current: int,
    desired: int,
    bounds: ReplicaBounds,
    behavior: ScalingBehavior | None,
    window: float,
    history: ScalingHistory,
    now: float,
) -> ScalingStep:
    """Returns the next replica count after stabilization and rate limits.

    `window`: seconds of stabilization before scaling down, for autoscalers that do not set it.
    """
    if behavior is None:
        stabilized = max(
            [desired, *(replicas for timestamp, replicas in history.recommendations if timestamp >= now - window)]
        )
        stabilized_reason = SCALE_DOWN_STABILIZED
        replicas, reason = _clamp(
            stabilized, bounds, max(SCALE_UP_LIMIT_FACTOR * current, SCALE_UP_LIMIT_MINIMUM), None
        )
    else:
        configured = behavior.scaleDown.stabilizationWindowSeconds
        down_window = window if configured is None else configured
        up_window = behavior.scaleUp.stabilizationWindowSeconds or 0
        # Changes the size only as far as all sizes that were demanded within the windows allow.
        lowest = min(
            [desired, *(replicas for timestamp, replicas in history.recommendations if timestamp > now - up_window)]
        )
        highest = max(
            [desired, *(replicas for timestamp, replicas in history.recommendations if timestamp > now - down_window)]
        )
        stabilized = min(max(current, lowest), highest)
        stabilized_reason = SCALE_UP_STABILIZED if desired >= current else SCALE_DOWN_STABILIZED
        replicas, reason = _apply_policies(current, stabilized, bounds, behavior, history, now)
    history.record_recommendation(desired, now)
    return ScalingStep(
        replicas, READY_FOR_NEW_SCALE if stabilized == desired else stabilized_reason, replicas != stabilized, reason
    )


def _clamp(desired: int, bounds: ReplicaBounds, up_limit: int, down_limit: int | None) -> tuple[int, tuple[str, str]]:
    """Clamps the replica count to `bounds` and the rate limits. Also returns ScalingLimited's (reason, message)."""
    maximum, too_many = (up_limit, SCALE_UP_LIMIT) if up_limit < bounds.maximum else (bounds.maximum, TOO_MANY_REPLICAS)
    minimum, too_few = (
        (down_limit, SCALE_DOWN_LIMIT)
        if down_limit is not None and down_limit > bounds.minimum
        else (bounds.minimum, TOO_FEW_REPLICAS)
    )
    if desired < minimum:
        return minimum, too_few
    return (maximum, too_many) if desired > maximum else (desired, DESIRED_WITHIN_RANGE)


def _apply_policies(
    current: int, desired: int, bounds: ReplicaBounds, behavior: ScalingBehavior, history: ScalingHistory, now: float
) -> tuple[int, tuple[str, str]]:
    if desired > current:
        up = max(current, _scale_limit(current, behavior.scaleUp, 1, history, now))
        return _clamp(desired, ReplicaBounds(0, bounds.maximum), up, None)
    if desired < current:
        down = min(current, _scale_limit(current, behavior.scaleDown, -1, history, now))
        return _clamp(desired, ReplicaBounds(bounds.minimum, current), current, down)
    return desired, DESIRED_WITHIN_RANGE


def _scale_limit(current: int, rules: ScalingRules, direction: int, history: ScalingHistory, now: float) -> int:
    """The farthest size that the policies allow, up (1) or down (-1)."""
    if rules.selectPolicy == "Disabled" or not rules.policies:
        return current
    sizes = []
    for policy in rules.policies:
        start = current - sum(
            change for timestamp, change in history.scale_events if timestamp > now - policy.periodSeconds
        )
        if policy.type == "Pods":
            sizes.append(start + direction * policy.value)
        elif direction > 0:
            sizes.append(math.ceil(start * (1 + policy.value / 100)))
        else:
            sizes.append(int(start * (1 - policy.value / 100)))
    # The largest change means the largest size when growing, and the smallest when shrinking.
    return max(sizes) if (rules.selectPolicy == "Min") == (direction < 0) else min(sizes)
