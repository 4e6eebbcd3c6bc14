"""Topology-aware routing hints for Services annotated `topology-mode: Auto`.

Each zone gets ready endpoints in proportion to its share of node CPUs. Upstream: endpointslice/topologycache.

Hints that still fit stay as they are, so that few slices change.
"""

import math
from collections import Counter
from collections.abc import Iterable, Mapping

from msgspec.structs import replace

from apimachinery.quantity import Quantity
from controller_manager.endpointslice.backend_pods import ZONE
from controller_manager.endpointslice.slices import SliceChanges
from controller_manager.views import Endpoint, EndpointSlice, Node, Service, is_true
from kubeclient.views import ForName, Hints

#: The first annotation takes precedence if a Service has both.
ANNOTATIONS = ("service.kubernetes.io/topology-aware-hints", "service.kubernetes.io/topology-mode")
CONTROL_PLANE = {"node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master"}
#: The maximum load of an endpoint, relative to the average.
OVERLOAD = 1.2


def is_automatic(service: Service) -> bool:
    notes = service.metadata.annotations
    return next((notes[name] for name in ANNOTATIONS if name in notes), "") in ("Auto", "auto")


def shares(nodes: Iterable[Node]) -> dict[str, float]:
    """Each zone's share of the CPUs of all ready workers; empty for one zone, or if a worker lacks zone or CPUs."""
    found: Counter[str] = Counter()
    for node in nodes:
        if CONTROL_PLANE & node.metadata.labels.keys() or not is_true(node.status.conditions, "Ready"):
            continue
        zone, cpu = node.metadata.labels.get(ZONE), node.status.allocatable.get("cpu", "0")
        if not zone or not Quantity.parse(cpu):
            return {}
        found[zone] += Quantity.parse(cpu).milli_value()
    return {zone: cpu / found.total() for zone, cpu in found.items()} if len(found) > 1 else {}


def is_overloaded(slices: Iterable[EndpointSlice], by_zone: Mapping[str, float]) -> bool:
    """Whether a zone has fewer endpoints than it needs."""
    hinted = sum((_hinted(found.endpoints or ()) or Counter() for found in slices), Counter[str]())
    if not hinted:
        return False
    return not by_zone or any(hinted[zone] < _least(share, hinted.total()) for zone, share in by_zone.items())


def add_hints(
    layout: SliceChanges, existing: Iterable[EndpointSlice], family: str, by_zone: Mapping[str, float]
) -> str:
    """Adds hints to the endpoints of one address family, in place.

    Slices with outdated hints are added to `changes`. Returns why hints are disabled, or "".
    """
    open_ones = [endpoints for group, endpoints in layout.created if group[0] == family]
    open_ones += [endpoints for found, endpoints in layout.changed if found.addressType == family]
    touched = {found.metadata.uid for found in (*layout.deleted, *(found for found, _ in layout.changed))}
    resting = [one for one in existing if one.addressType == family and one.metadata.uid not in touched]
    everywhere = [*open_ones, *(found.endpoints or () for found in resting)]
    ready = [endpoint for endpoints in everywhere for endpoint in endpoints if endpoint.conditions.ready]
    total = len(ready)
    least = {zone: _least(share, total) for zone, share in by_zone.items()}
    spare = total - sum(least.values())
    why, numbers = "", f" ({total} endpoints, {len(by_zone)} zones)"
    if not by_zone:
        why = "Insufficient Node information: allocatable CPU or zone not specified on one or more nodes"
    elif len(by_zone) > total:
        why = f"Insufficient number of endpoints{numbers}"
    elif spare < 0:
        why = (
            f"Unable to allocate minimum required endpoints to each zone without exceeding overload threshold{numbers}"
        )
    elif not all(endpoint.zone for endpoint in ready):
        why = "One or more endpoints do not have a zone specified"
    given: Counter[str] = Counter()
    for found in resting:
        endpoints = list(found.endpoints or ())
        zones = _hinted(endpoints)
        if why:
            fits = not any(endpoint.hints for endpoint in endpoints)
        else:
            fits = zones is not None and all(z in least and given[z] + n <= least[z] + spare for z, n in zones.items())
        if fits:
            given += zones or Counter()
        else:
            layout.changed.append((found, endpoints))
            open_ones.append(endpoints)
    given.update(e.zone for endpoints in open_ones for e in endpoints if e.conditions.ready and e.zone)
    wanted = {zone: max(share * total, least[zone]) for zone, share in by_zone.items()}
    giving, receiving = _exchange({zone: given[zone] - number for zone, number in wanted.items()})
    for endpoints in open_ones:
        for place, endpoint in enumerate(endpoints):
            zone = None if why or not endpoint.conditions.ready else endpoint.zone
            if zone and giving[zone] and (taker := next(iter(+receiving), None)):
                giving[zone] -= 1
                receiving[taker] -= 1
                zone = taker
            endpoints[place] = replace(endpoint, hints=Hints([ForName(zone)]) if zone else None)
    return why


def _least(share: float, total: int) -> int:
    return math.ceil(share * total / OVERLOAD)


def _hinted(endpoints: Iterable[Endpoint]) -> Counter[str] | None:
    """Counts the hinted endpoints per zone. Returns None if a ready endpoint has no hint."""
    ready = [endpoint.hints.forZones if endpoint.hints else [] for endpoint in endpoints if endpoint.conditions.ready]
    return Counter(zone.name for zones in ready for zone in zones) if all(ready) else None


def _exchange(surplus: dict[str, float]) -> tuple[Counter[str], Counter[str]]:
    """Returns how many endpoints each zone gives to other zones, and how many each receives."""
    giving: Counter[str] = Counter()
    receiving: Counter[str] = Counter()
    while surplus:
        most, fewest = max(surplus, key=surplus.__getitem__), min(surplus, key=surplus.__getitem__)
        more, less = surplus[most], -surplus[fewest]
        if min(more, less) < 0.5 or max(more, less) < 1:
            break
        giving[most] += 1
        receiving[fewest] += 1
        surplus[most] -= 1
        surplus[fewest] += 1
    return giving, receiving
