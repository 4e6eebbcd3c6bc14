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


class LevelSettings:
    """A parsed PriorityLevelConfiguration. An `exempt` level is never limited, but its seats are taken from
    the others.
    """

    def __init__(self, obj: Obj) -> None:
        metadata, spec = obj["metadata"], obj["spec"]
        self.name: str = metadata["name"]
        self.uid: str = metadata.get("uid") or ""
        self.exempt: bool = spec.get("type") == "Exempt"
        part = spec.get("exempt" if self.exempt else "limited") or {}
        shares = part.get("nominalConcurrencyShares")
        self.shares = (0 if self.exempt else DEFAULT_SHARES) if shares is None else int(shares)
        self.lendable_percent = int(part.get("lendablePercent") or 0)
        self.borrowing_percent: int | None = part.get("borrowingLimitPercent")
        self.shape = QueuingConfig()
        response = part.get("limitResponse") or {}
        if not self.exempt and response.get("type") == "Queue":
            queuing = response.get("queuing") or {}
            self.shape = QueuingConfig(
                queuing.get("queues") or 64, queuing.get("handSize") or 8, queuing.get("queueLengthLimit") or 50
            )


class SeatLimits(Struct, frozen=True):
    """A level's share of the server's seats: nominal, minimum and maximum."""

    nominal: int
    least: int
    most: int


def nominal(server: int, levels: Sequence[LevelSettings]) -> dict[str, SeatLimits]:
    total = sum(one.shares for one in levels) or 1
    found = {}
    for one in levels:
        seats = math.ceil(server * one.shares / total)
        lendable = half_away_from_zero(seats * one.lendable_percent / 100)
        borrowing = (
            server if one.borrowing_percent is None else half_away_from_zero(seats * one.borrowing_percent / 100)
        )
        found[one.name] = SeatLimits(seats, seats - lendable, seats + borrowing)
    return found


class SeatDemand(Struct):
    """The seats a level could use: its recent peak, and its smoothed demand, which remembers higher peaks."""

    highest: int = 0
    smoothed: float = 0.0

    def update(self, highest: int, mean: float, deviation: float) -> None:
        envelope = mean + deviation
        self.highest = highest
        self.smoothed = max(envelope, SMOOTHING * self.smoothed + (1 - SMOOTHING) * envelope)


def current(
    server: int, levels: Sequence[LevelSettings], seats: Mapping[str, SeatLimits], demands: Mapping[str, SeatDemand]
) -> dict[str, int]:
    """The seat limits of all levels that have one, until the next adjustment."""
    left = server
    lower: dict[str, int] = {}
    for one in levels:
        held, demand = seats[one.name], demands[one.name]
        if one.exempt:
            left -= max(held.least, demand.highest)
        else:
            lower[one.name] = max(held.least, min(held.nominal, demand.highest))
    least = sum(seats[name].least for name in lower)
    wanted = sum(lower.values())
    if left <= least:
        return {name: seats[name].least for name in lower}
    if left <= wanted:
        part = (left - least) / (wanted - least)
        return {
            name: seats[name].least + half_away_from_zero((floor - seats[name].least) * part)
            for name, floor in lower.items()
        }
    targets = {name: max(float(floor), demands[name].smoothed) for name, floor in lower.items()}
    return _fair(float(left), {name: (float(lower[name]), float(seats[name].most), targets[name]) for name in lower})


def _fair(server: float, items: Mapping[str, tuple[float, float, float]]) -> dict[str, int]:
    """Gives each item the same fraction of its target, within its bounds (lower, upper), and so all seats."""

    def given(fraction: float) -> dict[str, float]:
        return {name: min(high, max(low, fraction * target)) for name, (low, high, target) in items.items()}

    low, high = 0.0, 1.0
    while sum(given(high).values()) < min(server, sum(one[1] for one in items.values())) - 1e-9 and high < 1e12:
        high *= 2
    for _ in range(64):
        middle = (low + high) / 2
        if sum(given(middle).values()) < server:
            low = middle
        else:
            high = middle
    return {name: half_away_from_zero(value) for name, value in given(high).items()}


def most_seats(seats: SeatLimits, shape: QueuingConfig) -> int:
    """Returns the maximum seats for one request: a small share of the priority level that one flow's
    queues can carry.
    """
    limit = math.ceil(0.15 * seats.nominal)
    return max(1, min(limit, seats.nominal // shape.hand) if shape.hand else limit)
