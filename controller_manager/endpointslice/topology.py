"""Topology-aware routing hints for Services annotated `topology-mode: Auto`.

Each zone gets ready endpoints in proportion to its share of node CPUs. Upstream: endpointslice/topologycache.

Hints that still fit stay as they are, so that few slices change.
"""

import math
from collections import Counter
from collections.abc import Iterable, Mapping

from msgspec.structs import replace

from apimachinery.quantity import Quantity
from controller_manager.endpointslice.backend_pods import ZONE_LABEL
from controller_manager.endpointslice.slices import SliceChanges
from controller_manager.views import Endpoint, EndpointSlice, Node, Service, is_condition_true
from kubeclient.views import EndpointHints, TopologyHintTarget

#: The first annotation takes precedence if a Service has both.
TOPOLOGY_ANNOTATIONS = ("service.kubernetes.io/topology-aware-hints", "service.kubernetes.io/topology-mode")
CONTROL_PLANE_LABELS = {"node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master"}
#: The maximum load of an endpoint, relative to the average.
OVERLOAD_THRESHOLD = 1.2


def hints_enabled(service: Service) -> bool:
    service_annotations = service.metadata.annotations
    return next((service_annotations[name] for name in TOPOLOGY_ANNOTATIONS if name in service_annotations), "") in (
        "Auto",
        "auto",
    )


def cpu_ratios_by_zone(nodes: Iterable[Node]) -> dict[str, float]:
    """Returns each topology zone's fraction of the CPUs of all Ready worker nodes.

    The result is empty if there is only one zone, or if a worker node reports no zone or no CPUs.
    """
    cpu_by_zone: Counter[str] = Counter()
    for node in nodes:
        if CONTROL_PLANE_LABELS & node.metadata.labels.keys() or not is_condition_true(node.status.conditions, "Ready"):
            continue
        zone = node.metadata.labels.get(ZONE_LABEL)
        cpu = node.status.allocatable.get("cpu", "0")
        if not zone or not Quantity.parse(cpu):
            return {}
        cpu_by_zone[zone] += Quantity.parse(cpu).milli_value()
    return {zone: cpu / cpu_by_zone.total() for zone, cpu in cpu_by_zone.items()} if len(cpu_by_zone) > 1 else {}


def has_overloaded_zone(slices: Iterable[EndpointSlice], cpu_ratios: Mapping[str, float]) -> bool:
    """Returns whether the slices' topology hints give some zone too few endpoints for its share of the cluster's
    CPUs.
    """
    hinted = sum(
        (_count_hints(endpoint_slice.endpoints or ()) or Counter() for endpoint_slice in slices), Counter[str]()
    )
    if not hinted:
        return False
    return not cpu_ratios or any(
        hinted[zone] < _min_endpoints(ratio, hinted.total()) for zone, ratio in cpu_ratios.items()
    )


def add_hints(
    changes: SliceChanges, existing: Iterable[EndpointSlice], family: str, cpu_ratios: Mapping[str, float]
) -> str:
    """Adds topology-aware routing hints to the endpoints of one IP family, in place.

    EndpointSlices with outdated hints are added to `changes`. Returns the reason if hints are disabled, otherwise "".
    """
    editable = [endpoints for group, endpoints in changes.created if group[0] == family]
    editable += [endpoints for endpoint_slice, endpoints in changes.changed if endpoint_slice.addressType == family]
    touched = {
        endpoint_slice.metadata.uid
        for endpoint_slice in (*changes.deleted, *(endpoint_slice for endpoint_slice, _ in changes.changed))
    }
    unchanged = [s for s in existing if s.addressType == family and s.metadata.uid not in touched]
    all_endpoints = [*editable, *(endpoint_slice.endpoints or () for endpoint_slice in unchanged)]
    ready = [endpoint for endpoints in all_endpoints for endpoint in endpoints if endpoint.conditions.ready]
    total = len(ready)
    minimum = {zone: _min_endpoints(ratio, total) for zone, ratio in cpu_ratios.items()}
    spare = total - sum(minimum.values())
    disabled_reason = ""
    counts = f" ({total} endpoints, {len(cpu_ratios)} zones)"
    if not cpu_ratios:
        disabled_reason = "Insufficient Node information: allocatable CPU or zone not specified on one or more nodes"
    elif len(cpu_ratios) > total:
        disabled_reason = f"Insufficient number of endpoints{counts}"
    elif spare < 0:
        disabled_reason = (
            f"Unable to allocate minimum required endpoints to each zone without exceeding overload threshold{counts}"
        )
    elif not all(endpoint.zone for endpoint in ready):
        disabled_reason = "One or more endpoints do not have a zone specified"
    allocated: Counter[str] = Counter()
    for endpoint_slice in unchanged:
        endpoints = list(endpoint_slice.endpoints or ())
        zones = _count_hints(endpoints)
        if disabled_reason:
            fits = not any(endpoint.hints for endpoint in endpoints)
        else:
            fits = zones is not None and all(
                z in minimum and allocated[z] + n <= minimum[z] + spare for z, n in zones.items()
            )
        if fits:
            allocated += zones or Counter()
        else:
            changes.changed.append((endpoint_slice, endpoints))
            editable.append(endpoints)
    allocated.update(e.zone for endpoints in editable for e in endpoints if e.conditions.ready and e.zone)
    desired = {zone: max(ratio * total, minimum[zone]) for zone, ratio in cpu_ratios.items()}
    giving, receiving = _giving_and_receiving_zones(
        {zone: allocated[zone] - number for zone, number in desired.items()}
    )
    for endpoints in editable:
        for index, endpoint in enumerate(endpoints):
            zone = None if disabled_reason or not endpoint.conditions.ready else endpoint.zone
            if zone and giving[zone] and (receiver := next(iter(+receiving), None)):
                giving[zone] -= 1
                receiving[receiver] -= 1
                zone = receiver
            endpoints[index] = replace(endpoint, hints=EndpointHints([TopologyHintTarget(zone)]) if zone else None)
    return disabled_reason


def _min_endpoints(ratio: float, total: int) -> int:
    return math.ceil(ratio * total / OVERLOAD_THRESHOLD)


def _count_hints(endpoints: Iterable[Endpoint]) -> Counter[str] | None:
    """Counts the hinted endpoints per zone. Returns None if a ready endpoint has no hint."""
    ready = [endpoint.hints.forZones if endpoint.hints else [] for endpoint in endpoints if endpoint.conditions.ready]
    return Counter(zone.name for zones in ready for zone in zones) if all(ready) else None


def _giving_and_receiving_zones(surplus: dict[str, float]) -> tuple[Counter[str], Counter[str]]:
    """Returns how many endpoints each zone gives to other zones, and how many each receives."""
    giving: Counter[str] = Counter()
    receiving: Counter[str] = Counter()
    while surplus:
        giver = max(surplus, key=surplus.__getitem__)
        receiver = min(surplus, key=surplus.__getitem__)
        excess = surplus[giver]
        deficit = -surplus[receiver]
        if min(excess, deficit) < 0.5 or max(excess, deficit) < 1:
            break
        giving[giver] += 1
        receiving[receiver] += 1
        surplus[giver] -= 1
        surplus[receiver] += 1
    return giving, receiving
