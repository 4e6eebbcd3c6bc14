"""The DRA allocator: finds devices for ResourceClaims on one node by backtracking. No I/O.

It tries the devices in the order in which their drivers list them, and the alternatives of a request in the claim's
order. If a later request finds nothing, it takes other devices for the earlier ones.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

import msgspec

from apimachinery import Obj
from apimachinery.quantity import ZERO, Quantity
from component_base.rng import uuid4
from kubeclient.contracts.devices import Constraint, DeviceClass, DeviceSubRequest, ResourceClaim
from scheduler.devices.pools import (
    AllocatedDevices,
    Amounts,
    CandidateDevice,
    Counters,
    Pool,
    consumed_capacity,
    consumed_counters,
)

MAX_RESULTS = 32
#: Each request may try each device of a node once for free. Beyond that, this is a pod's budget of attempts across all
#: nodes, since other pods wait meanwhile.
MAX_TRIES = 20_000


@dataclass(frozen=True, slots=True)
class SelectedDevice:
    #: The request, or request and alternative as `request/alternative`.
    request: str
    wanted: DeviceSubRequest
    offer: CandidateDevice
    #: What it takes of the device's capacity.
    consumed: Amounts


def matches_request(request: str, names: Sequence[str]) -> bool:
    """Returns whether `names` includes a device request or its parent request. Empty `names` match all."""
    return not names or not {request, request.partition("/")[0]}.isdisjoint(names)


class SearchLimitError(Exception):
    """The allocator gave up before it had tried all combinations of devices."""


class AllocationError(Exception):
    """A ResourceClaim cannot be allocated on any node, due to itself or a pool whose devices it requests in full."""


#: Whether a device fulfils the selectors of a request and of its class.
Selects = Callable[[ResourceClaim, DeviceSubRequest, CandidateDevice], bool]


@dataclass(slots=True)
class Allocator:
    """A backtracking search for devices that satisfy a pod's ResourceClaims on one node."""

    claims: Sequence[ResourceClaim]
    offers: Sequence[CandidateDevice]
    #: Why a pool's devices are missing from `candidates`, or "".
    trouble: str
    used: AllocatedDevices
    selects: Selects
    #: What is left of the counters that the devices of a pool share.
    free_counters: Callable[[Pool], Counters]
    #: What remains of MAX_TRIES, plus the free attempts.
    tries_left: int = MAX_TRIES
    _chosen: list[list[SelectedDevice]] = field(default_factory=list)
    #: The fewest devices that each request of a claim needs.
    _least: list[list[int]] = field(default_factory=list)
    #: By id() of the request; see `_get_match_keys`.
    _alike: dict[int, list[str | None]] = field(default_factory=dict)

    def run(self) -> list[list[SelectedDevice]] | None:
        """Returns the selected devices of each ResourceClaim, or None if the node lacks them.

        Raises `SearchLimitError`, `AllocationError`, and whatever `selects` raises.
        """
        self._chosen = [[] for _ in self.claims]
        requests = sum(len(request.choices) for claim in self.claims for request in claim.spec.devices.requests or ())
        self.tries_left += requests * len(self.offers)
        for claim in self.claims:
            counts = [
                min((self._count(claim, name, wanted) for name, wanted in request.choices), default=0)
                for request in claim.spec.devices.requests or ()
            ]
            if sum(counts) > MAX_RESULTS:
                why = f"number of requested devices {sum(counts)} exceeds the claim limit of {MAX_RESULTS}"
                raise AllocationError(f"claim {claim.metadata.key}: {why}")
            self._least.append(counts)
        return self._chosen if self._request(0, 0) else None

    def _count(self, claim: ResourceClaim, name: str, wanted: DeviceSubRequest) -> int:
        if wanted.allocationMode != "All":
            return wanted.count
        if self.trouble:
            own = name.rpartition("/")[2]
            raise AllocationError(
                f"claim {claim.metadata.key}, request {own}: asks for all devices, but {self.trouble}"
            )
        asked = wanted.capacity.requests
        fits = [self.selects(claim, wanted, x) and consumed_capacity(asked, x) is not None for x in self.offers]
        self._alike[id(wanted)] = ["" if fit else None for fit in fits]
        return sum(fits)

    def _request(self, claim: int, request: int) -> bool:
        """Allocates this request and all that follow. Returns whether that succeeded."""
        if claim == len(self.claims):
            return True
        requests = self.claims[claim].spec.devices.requests or ()
        if request == len(requests):
            return self._request(claim + 1, 0)
        room = MAX_RESULTS - len(self._chosen[claim]) - sum(self._least[claim][request + 1 :])
        for name, wanted in requests[request].choices:
            count = self._alike[id(wanted)].count("") if wanted.allocationMode == "All" else wanted.count
            if 0 < count <= room and self._some(claim, request, name, wanted, count, 0):
                return True
        return False

    def _some(self, claim: int, request: int, name: str, wanted: DeviceSubRequest, missing: int, start: int) -> bool:
        if missing == 0:
            return self._request(claim, request + 1)
        kinds = self._kinds(claim, name, wanted)
        left = Counter(kinds[start:])
        for place in range(start, len(self.offers)):
            if (kind := kinds[place]) is None or left[kind] < missing:
                continue
            left[kind] -= 1
            self.tries_left -= 1
            if self.tries_left < 0:
                raise SearchLimitError
            if self._take(claim, name, wanted, self.offers[place]):
                if self._some(claim, request, name, wanted, missing - 1, place + 1):
                    return True
                self._chosen[claim].pop()
            elif wanted.count > 1 and self._share(claim, wanted, self.offers[place], [()] * len(self.claims)) is None:
                kinds[place] = None
        return False

    def _kinds(self, claim: int, name: str, wanted: DeviceSubRequest) -> list[str | None]:
        """Returns each candidate's values of the request's matchAttribute constraints; None once it is ruled out."""
        if id(wanted) not in self._alike:
            constraints = self.claims[claim].spec.devices.constraints
            same = [
                one.matchAttribute for one in constraints if one.matchAttribute and matches_request(name, one.requests)
            ]
            self._alike[id(wanted)] = [
                str([one.device.attribute(one.id[0], attribute) for attribute in same])
                for one in (self.offers if same else ())
            ] or [""] * len(self.offers)
        return self._alike[id(wanted)]

    def _take(self, claim: int, name: str, wanted: DeviceSubRequest, offer: CandidateDevice) -> bool:
        own, consumed = self._chosen[claim], self._share(claim, wanted, offer, self._chosen)
        if consumed is None:
            return False
        own.append(SelectedDevice(name, wanted, offer, consumed))
        if all(_satisfies_constraint(constraint, own) for constraint in self.claims[claim].spec.devices.constraints):
            return True
        own.pop()
        if wanted.allocationMode == "All":
            which = f"claim {self.claims[claim].metadata.key}, request {name.rpartition('/')[2]}"
            device = "/".join(offer.id)
            raise AllocationError(
                f"{which}: cannot add device {device} because a claim constraint would not be satisfied"
            )
        return False

    def _share(
        self, claim: int, wanted: DeviceSubRequest, offer: CandidateDevice, chosen: Sequence[Sequence[SelectedDevice]]
    ) -> Amounts | None:
        """Returns the device capacity that the request consumes, or None if it does not fit alongside `chosen`."""
        if offer.id in self.used.devices and not wanted.adminAccess:  # with admin access, others may use it, too
            return None
        device, requests, several = offer.device, wanted.capacity.requests, offer.device.allowMultipleAllocations
        users = [other for each in chosen for other in each if other.offer.id == offer.id]
        is_used = any(one.offer.id == offer.id for one in chosen[claim]) if wanted.adminAccess else bool(users)
        if (is_used and not several) or not self.selects(self.claims[claim], wanted, offer):
            return None
        hard = (taint for taint in device.taints if taint.effect in ("NoSchedule", "NoExecute"))
        if not all(any(map(taint.is_tolerated, wanted.tolerations)) for taint in hard):
            return None
        amounts = consumed_capacity(requests, offer) if requests or several else {}
        others = [self.used.shares.get(offer.id, {}), *(other.consumed for other in users)]
        for name, amount in (amounts or {}).items():
            if sum((other.get(name, ZERO) for other in others), amount) > Quantity.parse(
                device.capacity[name]["value"]
            ):
                return None
        if amounts is None or not self._has_counters(offer, chosen):
            return None
        return amounts if several else {}

    def _has_counters(self, offer: CandidateDevice, chosen: Sequence[Sequence[SelectedDevice]]) -> bool:
        """Whether the device and those already chosen find what they need of their pool's counters."""
        device = offer.device
        if not device.consumesCounters:
            return True
        pool = {one.offer.id: one.offer for each in chosen for one in each if one.offer.pool is offer.pool}
        if device.allowMultipleAllocations and (offer.id in self.used.shares or offer.id in pool):
            return True  # its first user has taken them
        pool[offer.id] = offer
        needed = consumed_counters(one.device for one in pool.values() if one.id not in self.used.shares)
        return all(needed.get(key, ZERO) <= left for key, left in self.free_counters(offer.pool).items())


def _satisfies_constraint(constraint: Constraint, chosen: Sequence[SelectedDevice]) -> bool:
    """Whether the devices have the same value of an attribute, or each another, as the constraint demands."""
    attribute = constraint.matchAttribute or constraint.distinctAttribute
    if attribute is None:
        return False  # unknown constraint type
    concerned = [one.offer for one in chosen if matches_request(one.request, constraint.requests)]
    values = [offer.device.attribute(offer.id[0], attribute) for offer in concerned]
    if constraint.matchAttribute:
        return None not in values and all(value == values[0] for value in values)
    return None not in values and all(value not in values[:place] for place, value in enumerate(values))


def allocation(
    claim: ResourceClaim, chosen: Sequence[SelectedDevice], classes: Mapping[str, DeviceClass], node: str
) -> Obj:
    """Builds a ResourceClaim's status.allocation from the selected devices."""
    results: list[Obj] = []
    for selected in chosen:
        (driver, pool, name), device = selected.offer.id, selected.offer.device
        results.append({"request": selected.request, "driver": driver, "pool": pool, "device": name})
        if device.allowMultipleAllocations:
            results[-1]["shareID"] = uuid4()
            if selected.consumed:
                results[-1]["consumedCapacity"] = {name: str(amount) for name, amount in selected.consumed.items()}
        for field_name in ("bindingConditions", "bindingFailureConditions"):
            if conditions := getattr(device, field_name):
                results[-1][field_name] = conditions
        if selected.wanted.adminAccess:
            results[-1]["adminAccess"] = True
        if fields := [msgspec.to_builtins(toleration) for toleration in selected.wanted.tolerations]:
            results[-1]["tolerations"] = [{k: v for k, v in each.items() if v is not None} for each in fields]
    devices: Obj = {"results": results}
    if config := _config(claim, chosen, classes):
        devices["config"] = config
    body: Obj = {"devices": devices}
    if selector := _node_selector(chosen, node):
        body["nodeSelector"] = selector
    return body


def _config(claim: ResourceClaim, chosen: Sequence[SelectedDevice], classes: Mapping[str, DeviceClass]) -> list[Obj]:
    """Returns the allocation's config. DeviceClass entries come first, so that the claim's take precedence."""
    found: list[Obj] = []
    for name in dict.fromkeys(one.wanted.deviceClassName for one in chosen):
        used_by = list(dict.fromkeys(one.request for one in chosen if one.wanted.deviceClassName == name))
        found += [{"source": "FromClass", "requests": used_by, **config} for config in classes[name].spec.config]
    for config in claim.spec.devices.config:
        if any(matches_request(one.request, config.get("requests") or ()) for one in chosen):
            found.append({"source": "FromClaim", **config})
    # A config for all requests lists none. Upstream compares the number of names, and mistakes two subrequests for two
    # requests.
    for config in found:
        if all(matches_request(one.request, config.get("requests") or ()) for one in chosen):
            config.pop("requests", None)
    return found


def _node_selector(chosen: Sequence[SelectedDevice], node: str) -> Obj | None:
    """The nodes that can use all of the devices; None if each can."""
    term: dict[str, list[Obj]] = {"matchExpressions": [], "matchFields": []}
    for one in chosen:
        place = one.offer.device if one.offer.slice.perDeviceNodeSelection else one.offer.slice
        if place.nodeName or one.offer.device.bindsToNode:
            own = [{"key": "metadata.name", "operator": "In", "values": [node]}]
            return {"nodeSelectorTerms": [{"matchFields": own}]}
        if place.nodeSelector is not None:
            for given in place.nodeSelector.nodeSelectorTerms:
                pairs = ("matchExpressions", given.matchExpressions), ("matchFields", given.matchFields)
                for part, requirements in pairs:
                    term[part] += [r for r in msgspec.to_builtins(requirements) if r not in term[part]]
    kept = {part: requirements for part, requirements in term.items() if requirements}
    return {"nodeSelectorTerms": [kept]} if kept else None
