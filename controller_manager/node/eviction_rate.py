"""Limits how fast pods are evicted from nodes that are not ready, by zone. The rules and numbers are upstream's.

If many nodes fail together, the cause is probably the network between them and the apiserver, and their pods still
work. If no node is ready, nothing is evicted, since the pods could not run anywhere else.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

REGION = ("topology.kubernetes.io/region", "failure-domain.beta.kubernetes.io/region")
ZONE = ("topology.kubernetes.io/zone", "failure-domain.beta.kubernetes.io/zone")
#: Nodes with this label do not count for the state of their zone.
EXCLUDED = "node.kubernetes.io/exclude-disruption"


@dataclass(frozen=True, slots=True)
class EvictionRates:
    """The node eviction rates, in nodes per second, and the zone thresholds that select between them."""

    normal: float = 0.1
    #: For a large zone with many nodes that are not ready; in a small zone eviction stops.
    secondary: float = 0.01
    #: If at least this share of a zone's nodes is not ready, `normal` no longer applies.
    unhealthy: float = 0.55
    large: int = 50


@dataclass(slots=True)
class _Zone:
    #: Node name -> whether it is ready.
    nodes: dict[str, bool] = field(default_factory=dict)
    ready: int = 0
    rate: float = 0.0
    last: float = float("-inf")
    #: When eviction may start on each queued node.
    turns: dict[str, float] = field(default_factory=dict)


def zone_of(labels: dict[str, str]) -> str:
    region, zone = (next((labels[key] for key in keys if key in labels), "") for keys in (REGION, ZONE))
    return f"{region}/{zone}"


class ZoneEvictionLimiter:
    """Rate-limits evictions from unready nodes, by zone."""

    def __init__(self, rates: EvictionRates) -> None:
        self._rates = rates
        self._zones: dict[str, _Zone] = {}
        self._where: dict[str, str] = {}
        #: No node of the cluster is ready.
        self.suspended = False

    def observe(self, node: str, labels: dict[str, str], ready: bool, now: float) -> Iterable[str]:
        """Records a node's zone and readiness. Returns the nodes to requeue because their rate limit changed."""
        name = zone_of(labels)
        moved = self.forget(node, now) if self._where.get(node, name) != name else ()
        zone = self._zones.setdefault(name, _Zone(rate=self._rates.normal))
        self._where[node] = name
        if ready:
            zone.turns.pop(node, None)
        zone.ready -= zone.nodes.pop(node, False)
        if EXCLUDED not in labels:
            zone.ready += ready
            zone.nodes[node] = ready
        return [*moved, *self._judge(zone, now)]

    def forget(self, node: str, now: float) -> Iterable[str]:
        """Removes a deleted node. Returns the nodes to requeue."""
        zone = self._zones.get(self._where.pop(node, ""))
        if zone is None:
            return ()
        zone.turns.pop(node, None)
        zone.ready -= zone.nodes.pop(node, False)
        return self._judge(zone, now)

    def wait(self, node: str, now: float) -> float | None:
        """Seconds until the node's pods may be evicted; None: not before `observe` returns the node again."""
        zone = self._zones.get(self._where.get(node, ""))
        if zone is None or self.suspended or not zone.rate:
            return None
        turn = zone.turns.get(node)
        if turn is None:
            turn = zone.turns[node] = zone.last = max(now, zone.last + 1 / zone.rate)
        return max(0.0, turn - now)

    def _judge(self, zone: _Zone, now: float) -> Iterable[str]:
        """Recomputes the zone's eviction rate and the cluster-wide suspension. Returns the nodes to requeue."""
        known = [each for each in self._zones.values() if each.nodes]
        suspended = bool(known) and not any(each.ready for each in known)
        silent, rate = len(zone.nodes) - zone.ready, self._rates.normal
        if zone.ready and silent > 2 and silent / len(zone.nodes) >= self._rates.unhealthy:
            rate = self._rates.secondary if len(zone.nodes) > self._rates.large else 0.0
        if (suspended, rate) == (self.suspended, zone.rate):
            return ()
        changed = known if suspended != self.suspended else [zone]
        self.suspended, zone.rate = suspended, rate
        for each in changed:
            each.turns.clear()
            each.last = min(each.last, now)
        return [node for each in changed for node, ready in each.nodes.items() if not ready]
