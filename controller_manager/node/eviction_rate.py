"""Limits how fast pods are evicted from nodes that are not ready, by zone. The rules and numbers are upstream's.

If many nodes fail together, the cause is probably the network between them and the apiserver, and their pods still
work. If no node is ready, nothing is evicted, since the pods could not run anywhere else.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

REGION_LABELS = ("topology.kubernetes.io/region", "failure-domain.beta.kubernetes.io/region")
ZONE_LABELS = ("topology.kubernetes.io/zone", "failure-domain.beta.kubernetes.io/zone")
#: Nodes with this label do not count for the state of their zone.
EXCLUDE_DISRUPTION_LABEL = "node.kubernetes.io/exclude-disruption"


@dataclass(frozen=True, slots=True)
class EvictionRates:
    """The node eviction rates, in nodes per second, and the zone thresholds that select between them."""

    normal: float = 0.1
    #: For a large zone with many nodes that are not ready; in a small zone eviction stops.
    secondary: float = 0.01
    #: If at least this share of a zone's nodes is not ready, `normal` no longer applies.
    unhealthy_threshold: float = 0.55
    large_zone_size: int = 50


@dataclass(slots=True)
class _Zone:
    #: Node name -> whether it is ready.
    nodes: dict[str, bool] = field(default_factory=dict)
    ready: int = 0
    rate: float = 0.0
    last_eviction_at: float = float("-inf")
    #: When eviction may start on each queued node.
    eviction_times: dict[str, float] = field(default_factory=dict)


def zone_from_node_labels(labels: dict[str, str]) -> str:
    region, zone = (next((labels[key] for key in keys if key in labels), "") for keys in (REGION_LABELS, ZONE_LABELS))
    return f"{region}/{zone}"


class ZoneEvictionLimiter:
    """Rate-limits evictions from unready nodes, by zone."""

    def __init__(self, rates: EvictionRates) -> None:
        self._rates = rates
        self._zones: dict[str, _Zone] = {}
        self._zone_by_node: dict[str, str] = {}
        #: No node of the cluster is ready.
        self.suspended = False

    def observe(self, node: str, labels: dict[str, str], ready: bool, now: float) -> Iterable[str]:
        """Records a node's zone and readiness. Returns the nodes to requeue because their rate limit changed."""
        zone_name = zone_from_node_labels(labels)
        requeue = self.forget(node, now) if self._zone_by_node.get(node, zone_name) != zone_name else ()
        zone = self._zones.setdefault(zone_name, _Zone(rate=self._rates.normal))
        self._zone_by_node[node] = zone_name
        if ready:
            zone.eviction_times.pop(node, None)
        zone.ready -= zone.nodes.pop(node, False)
        if EXCLUDE_DISRUPTION_LABEL not in labels:
            zone.ready += ready
            zone.nodes[node] = ready
        return [*requeue, *self._update_rate(zone, now)]

    def forget(self, node: str, now: float) -> Iterable[str]:
        """Removes a deleted node. Returns the nodes to requeue."""
        zone = self._zones.get(self._zone_by_node.pop(node, ""))
        if zone is None:
            return ()
        zone.eviction_times.pop(node, None)
        zone.ready -= zone.nodes.pop(node, False)
        return self._update_rate(zone, now)

    def eviction_delay(self, node: str, now: float) -> float | None:
        """Returns the seconds until the zone's rate limit allows evicting the node's pods.

        None means that eviction is paused until `observe` reports that the node must be requeued.
        """
        zone = self._zones.get(self._zone_by_node.get(node, ""))
        if zone is None or self.suspended or not zone.rate:
            return None
        evict_at = zone.eviction_times.get(node)
        if evict_at is None:
            evict_at = zone.eviction_times[node] = zone.last_eviction_at = max(
                now, zone.last_eviction_at + 1 / zone.rate
            )
        return max(0.0, evict_at - now)

    def _update_rate(self, zone: _Zone, now: float) -> Iterable[str]:
        """Recomputes the zone's eviction rate and the cluster-wide suspension. Returns the nodes to requeue."""
        populated = [other for other in self._zones.values() if other.nodes]
        suspended = bool(populated) and not any(other.ready for other in populated)
        not_ready = len(zone.nodes) - zone.ready
        rate = self._rates.normal
        if zone.ready and not_ready > 2 and not_ready / len(zone.nodes) >= self._rates.unhealthy_threshold:
            rate = self._rates.secondary if len(zone.nodes) > self._rates.large_zone_size else 0.0
        if (suspended, rate) == (self.suspended, zone.rate):
            return ()
        changed = populated if suspended != self.suspended else [zone]
        self.suspended = suspended
        zone.rate = rate
        for other in changed:
            other.eviction_times.clear()
            other.last_eviction_at = min(other.last_eviction_at, now)
        return [node for other in changed for node, ready in other.nodes.items() if not ready]
