"""How the server's seats are divided among priority levels, and how levels lend unused seats to others. Pure."""

import math
from collections.abc import Mapping, Sequence

from msgspec import Struct

from apimachinery import Obj
from apiserver.flowcontrol.queues import QueuingConfig
from component_base.rounding import half_away_from_zero

DEFAULT_SHARES = 30
#: Upstream's smoothing factor: how slowly a demand peak decays.
SMOOTHING = 0.977


class PriorityLevelSettings:
    """A parsed PriorityLevelConfiguration. An `exempt` level is never limited, but its seats are taken from
    the others.
    """

    def __init__(self, obj: Obj) -> None:
        metadata = obj["metadata"]
        spec = obj["spec"]
        self.name: str = metadata["name"]
        self.uid: str = metadata.get("uid") or ""
        self.exempt: bool = spec.get("type") == "Exempt"
        config = spec.get("exempt" if self.exempt else "limited") or {}
        shares = config.get("nominalConcurrencyShares")
        self.shares = (0 if self.exempt else DEFAULT_SHARES) if shares is None else int(shares)
        self.lendable_percent = int(config.get("lendablePercent") or 0)
        self.borrowing_percent: int | None = config.get("borrowingLimitPercent")
        self.queuing = QueuingConfig()
        response = config.get("limitResponse") or {}
        if not self.exempt and response.get("type") == "Queue":
            queuing = response.get("queuing") or {}
            self.queuing = QueuingConfig(
                queuing.get("queues") or 64, queuing.get("handSize") or 8, queuing.get("queueLengthLimit") or 50
            )


class SeatLimits(Struct, frozen=True):
    """The nominal, minimum and maximum concurrency limits, in seats, of an API Priority and Fairness priority level."""

    nominal: int
    minimum: int
    maximum: int


def compute_nominal_limits(server_seats: int, levels: Sequence[PriorityLevelSettings]) -> dict[str, SeatLimits]:
    total = sum(level.shares for level in levels) or 1
    limits = {}
    for level in levels:
        seats = math.ceil(server_seats * level.shares / total)
        lendable = half_away_from_zero(seats * level.lendable_percent / 100)
        borrowing = (
            server_seats
            if level.borrowing_percent is None
            else half_away_from_zero(seats * level.borrowing_percent / 100)
        )
        limits[level.name] = SeatLimits(seats, seats - lendable, seats + borrowing)
    return limits


class SeatDemand(Struct):
    """The concurrency demand, in seats, of an API Priority and Fairness priority level.

    `highest` is the recent peak; `smoothed` also reflects earlier, higher peaks.
    """

    highest: int = 0
    smoothed: float = 0.0

    def update(self, highest: int, mean: float, deviation: float) -> None:
        envelope = mean + deviation
        self.highest = highest
        self.smoothed = max(envelope, SMOOTHING * self.smoothed + (1 - SMOOTHING) * envelope)


def compute_current_limits(
    server_seats: int,
    levels: Sequence[PriorityLevelSettings],
    seats: Mapping[str, SeatLimits],
    demands: Mapping[str, SeatDemand],
) -> dict[str, int]:
    """Divides the server's concurrency among the API Priority and Fairness levels according to their demand.

    Returns the seat limit of each limited priority level by name, valid until the next rebalancing.
    """
    remaining = server_seats
    lower: dict[str, int] = {}
    for level in levels:
        limits = seats[level.name]
        demand = demands[level.name]
        if level.exempt:
            remaining -= max(limits.minimum, demand.highest)
        else:
            lower[level.name] = max(limits.minimum, min(limits.nominal, demand.highest))
    total_minimum = sum(seats[name].minimum for name in lower)
    total_demand = sum(lower.values())
    if remaining <= total_minimum:
        return {name: seats[name].minimum for name in lower}
    if remaining <= total_demand:
        fraction = (remaining - total_minimum) / (total_demand - total_minimum)
        return {
            name: seats[name].minimum + half_away_from_zero((floor - seats[name].minimum) * fraction)
            for name, floor in lower.items()
        }
    targets = {name: max(float(floor), demands[name].smoothed) for name, floor in lower.items()}
    return _allocate_proportionally(
        float(remaining), {name: (float(lower[name]), float(seats[name].maximum), targets[name]) for name in lower}
    )


def _allocate_proportionally(server_seats: float, items: Mapping[str, tuple[float, float, float]]) -> dict[str, int]:
    """Gives each item the same fraction of its target, within its bounds (lower, upper), and so all seats."""

    def allocate(fraction: float) -> dict[str, float]:
        return {name: min(high, max(low, fraction * target)) for name, (low, high, target) in items.items()}

    low = 0.0
    high = 1.0
    while (
        sum(allocate(high).values()) < min(server_seats, sum(bounds[1] for bounds in items.values())) - 1e-9
        and high < 1e12
    ):
        high *= 2
    for _ in range(64):
        middle = (low + high) / 2
        if sum(allocate(middle).values()) < server_seats:
            low = middle
        else:
            high = middle
    return {name: half_away_from_zero(value) for name, value in allocate(high).items()}


def max_seats_per_request(seats: SeatLimits, queuing: QueuingConfig) -> int:
    """Returns the most seats (API Priority and Fairness concurrency units) that one request may occupy.

    This is 15% of the priority level's nominal limit, capped at that limit divided by the hand size, and at least 1.
    """
    limit = math.ceil(0.15 * seats.nominal)
    return max(1, min(limit, seats.nominal // queuing.hand_size) if queuing.hand_size else limit)
