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
from contracts.devices import DeviceClass, DeviceConstraint, DeviceSubRequest, ResourceClaim
from scheduler.devices.pools import (
    AllocatedDevices,
    CandidateDevice,
    CapacityAmounts,
    Counters,
    ResourcePool,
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
    sub_request: DeviceSubRequest
    candidate: CandidateDevice
    #: What it takes of the device's capacity.
    consumed: CapacityAmounts


def matches_request(request: str, names: Sequence[str]) -> bool:
    """Returns whether `names` includes a device request or its parent request. Empty `names` match all."""
    return not names or not {request, request.partition("/")[0]}.isdisjoint(names)


class DeviceSearchLimitError(Exception):
    """The allocator gave up before it had tried all combinations of devices."""


class AllocationError(Exception):
    """Raised when a ResourceClaim cannot be allocated on any node.

    The cause is the claim itself, or a resource pool from which it requests all devices.
    """


#: Whether a device fulfils the selectors of a request and of its class.
DeviceMatcher = Callable[[ResourceClaim, DeviceSubRequest, CandidateDevice], bool]


@dataclass(slots=True)
class Allocator:
    """A backtracking search for devices that satisfy a pod's ResourceClaims on one node."""

    claims: Sequence[ResourceClaim]
    candidates: Sequence[CandidateDevice]
    #: Why a pool's devices are missing from `candidates`, or "".
    pool_error: str
    allocated: AllocatedDevices
    selects: DeviceMatcher
    #: What is left of the counters that the devices of a pool share.
    free_counters: Callable[[ResourcePool], Counters]
    #: What remains of MAX_TRIES, plus the free attempts.
    tries_left: int = MAX_TRIES
    _chosen: list[list[SelectedDevice]] = field(default_factory=list)
    #: The fewest devices that each request of a claim needs.
    _min_counts: list[list[int]] = field(default_factory=list)
    #: By id() of the request; see `_get_match_keys`.
    _match_keys: dict[int, list[str | None]] = field(default_factory=dict)

    def run(self) -> list[list[SelectedDevice]] | None:
        """Returns the selected devices of each ResourceClaim, or None if the node lacks them.

        Raises `DeviceSearchLimitError`, `AllocationError`, and whatever `selects` raises.
        """
        self._chosen = [[] for _ in self.claims]
        requests = sum(len(request.choices) for claim in self.claims for request in claim.spec.devices.requests or ())
        self.tries_left += requests * len(self.candidates)
        for claim in self.claims:
            counts = [
                min((self._device_count(claim, name, sub_request) for name, sub_request in request.choices), default=0)
                for request in claim.spec.devices.requests or ()
            ]
            if sum(counts) > MAX_RESULTS:
                detail = f"number of requested devices {sum(counts)} exceeds the claim limit of {MAX_RESULTS}"
                raise AllocationError(f"claim {claim.metadata.key}: {detail}")
            self._min_counts.append(counts)
        return self._chosen if self._allocate_request(0, 0) else None

    def _device_count(self, claim: ResourceClaim, name: str, sub_request: DeviceSubRequest) -> int:
        if sub_request.allocationMode != "All":
            return sub_request.count
        if self.pool_error:
            short_name = name.rpartition("/")[2]
            raise AllocationError(
                f"claim {claim.metadata.key}, request {short_name}: asks for all devices, but {self.pool_error}"
            )
        capacity = sub_request.capacity.requests
        fits = [
            self.selects(claim, sub_request, x) and consumed_capacity(capacity, x) is not None for x in self.candidates
        ]
        self._match_keys[id(sub_request)] = ["" if fit else None for fit in fits]
        return sum(fits)

    def _allocate_request(self, claim_index: int, request_index: int) -> bool:
        """Allocates this request and all that follow. Returns whether that succeeded."""
        if claim_index == len(self.claims):
            return True
        requests = self.claims[claim_index].spec.devices.requests or ()
        if request_index == len(requests):
            return self._allocate_request(claim_index + 1, 0)
        max_count = (
            MAX_RESULTS - len(self._chosen[claim_index]) - sum(self._min_counts[claim_index][request_index + 1 :])
        )
        for name, sub_request in requests[request_index].choices:
            count = (
                self._match_keys[id(sub_request)].count("")
                if sub_request.allocationMode == "All"
                else sub_request.count
            )
            if 0 < count <= max_count and self._allocate_devices(
                claim_index, request_index, name, sub_request, count, 0
            ):
                return True
        return False

    def _allocate_devices(
        self, claim_index: int, request_index: int, name: str, sub_request: DeviceSubRequest, missing: int, start: int
    ) -> bool:
        if missing == 0:
            return self._allocate_request(claim_index, request_index + 1)
        match_keys = self._get_match_keys(claim_index, name, sub_request)
        remaining = Counter(match_keys[start:])
        for index in range(start, len(self.candidates)):
            if (key := match_keys[index]) is None or remaining[key] < missing:
                continue
            remaining[key] -= 1
            self.tries_left -= 1
            if self.tries_left < 0:
                raise DeviceSearchLimitError
            if self._try_device(claim_index, name, sub_request, self.candidates[index]):
                if self._allocate_devices(claim_index, request_index, name, sub_request, missing - 1, index + 1):
                    return True
                self._chosen[claim_index].pop()
            elif (
                sub_request.count > 1
                and self._consumption_if_available(
                    claim_index, sub_request, self.candidates[index], [()] * len(self.claims)
                )
                is None
            ):
                match_keys[index] = None
        return False

    def _get_match_keys(self, claim_index: int, name: str, sub_request: DeviceSubRequest) -> list[str | None]:
        """Returns each candidate's values of the request's matchAttribute constraints; None once it is ruled out."""
        if id(sub_request) not in self._match_keys:
            constraints = self.claims[claim_index].spec.devices.constraints
            attributes = [
                c.matchAttribute for c in constraints if c.matchAttribute and matches_request(name, c.requests)
            ]
            self._match_keys[id(sub_request)] = [
                str([candidate.device.attribute(candidate.id[0], attribute) for attribute in attributes])
                for candidate in (self.candidates if attributes else ())
            ] or [""] * len(self.candidates)
        return self._match_keys[id(sub_request)]

    def _try_device(
        self, claim_index: int, name: str, sub_request: DeviceSubRequest, candidate: CandidateDevice
    ) -> bool:
        selected = self._chosen[claim_index]
        consumed = self._consumption_if_available(claim_index, sub_request, candidate, self._chosen)
        if consumed is None:
            return False
        selected.append(SelectedDevice(name, sub_request, candidate, consumed))
        if all(
            _satisfies_constraint(constraint, selected)
            for constraint in self.claims[claim_index].spec.devices.constraints
        ):
            return True
        selected.pop()
        if sub_request.allocationMode == "All":
            prefix = f"claim {self.claims[claim_index].metadata.key}, request {name.rpartition('/')[2]}"
            device = "/".join(candidate.id)
            raise AllocationError(
                f"{prefix}: cannot add device {device} because a claim constraint would not be satisfied"
            )
        return False

    def _consumption_if_available(
        self,
        claim_index: int,
        sub_request: DeviceSubRequest,
        candidate: CandidateDevice,
        chosen: Sequence[Sequence[SelectedDevice]],
    ) -> CapacityAmounts | None:
        """Returns the device capacity that the request consumes, or None if it does not fit alongside `chosen`."""
        if (
            candidate.id in self.allocated.devices and not sub_request.adminAccess
        ):  # with admin access, others may use it, too
            return None
        device, requests, is_shareable = (
            candidate.device,
            sub_request.capacity.requests,
            candidate.device.allowMultipleAllocations,
        )
        users = [other for of_claim in chosen for other in of_claim if other.candidate.id == candidate.id]
        is_used = (
            any(selected.candidate.id == candidate.id for selected in chosen[claim_index])
            if sub_request.adminAccess
            else bool(users)
        )
        if (is_used and not is_shareable) or not self.selects(self.claims[claim_index], sub_request, candidate):
            return None
        blocking_taints = (taint for taint in device.taints if taint.effect in ("NoSchedule", "NoExecute"))
        if not all(any(map(taint.is_tolerated, sub_request.tolerations)) for taint in blocking_taints):
            return None
        amounts = consumed_capacity(requests, candidate) if requests or is_shareable else {}
        others = [self.allocated.shares.get(candidate.id, {}), *(other.consumed for other in users)]
        for name, amount in (amounts or {}).items():
            if sum((other.get(name, ZERO) for other in others), amount) > Quantity.parse(
                device.capacity[name]["value"]
            ):
                return None
        if amounts is None or not self._has_counters(candidate, chosen):
            return None
        return amounts if is_shareable else {}

    def _has_counters(self, candidate: CandidateDevice, chosen: Sequence[Sequence[SelectedDevice]]) -> bool:
        """Whether the device and those already chosen find what they need of their pool's counters."""
        device = candidate.device
        if not device.consumesCounters:
            return True
        pool = {
            selected.candidate.id: selected.candidate
            for of_claim in chosen
            for selected in of_claim
            if selected.candidate.pool is candidate.pool
        }
        if device.allowMultipleAllocations and (candidate.id in self.allocated.shares or candidate.id in pool):
            return True  # its first user has taken them
        pool[candidate.id] = candidate
        needed = consumed_counters(
            selected.device for selected in pool.values() if selected.id not in self.allocated.shares
        )
        return all(needed.get(key, ZERO) <= free for key, free in self.free_counters(candidate.pool).items())


def _satisfies_constraint(constraint: DeviceConstraint, chosen: Sequence[SelectedDevice]) -> bool:
    """Whether the devices have the same value of an attribute, or each another, as the constraint demands."""
    attribute = constraint.matchAttribute or constraint.distinctAttribute
    if attribute is None:
        return False  # unknown constraint type
    constrained = [selected.candidate for selected in chosen if matches_request(selected.request, constraint.requests)]
    values = [candidate.device.attribute(candidate.id[0], attribute) for candidate in constrained]
    if constraint.matchAttribute:
        return None not in values and all(value == values[0] for value in values)
    return None not in values and all(value not in values[:index] for index, value in enumerate(values))


def build_allocation(
    claim: ResourceClaim, chosen: Sequence[SelectedDevice], classes: Mapping[str, DeviceClass], node: str
) -> Obj:
    """Builds a ResourceClaim's status.allocation from the selected devices."""
    results: list[Obj] = []
    for selected in chosen:
        (driver, pool, name) = selected.candidate.id
        device = selected.candidate.device
        results.append({"request": selected.request, "driver": driver, "pool": pool, "device": name})
        if device.allowMultipleAllocations:
            results[-1]["shareID"] = uuid4()
            if selected.consumed:
                results[-1]["consumedCapacity"] = {name: str(amount) for name, amount in selected.consumed.items()}
        for field_name in ("bindingConditions", "bindingFailureConditions"):
            if conditions := getattr(device, field_name):
                results[-1][field_name] = conditions
        if selected.sub_request.adminAccess:
            results[-1]["adminAccess"] = True
        if fields := [msgspec.to_builtins(toleration) for toleration in selected.sub_request.tolerations]:
            results[-1]["tolerations"] = [
                {k: v for k, v in toleration_fields.items() if v is not None} for toleration_fields in fields
            ]
    devices: Obj = {"results": results}
    if config := _allocation_config(claim, chosen, classes):
        devices["config"] = config
    body: Obj = {"devices": devices}
    if selector := _node_selector(chosen, node):
        body["nodeSelector"] = selector
    return body


def _allocation_config(
    claim: ResourceClaim, chosen: Sequence[SelectedDevice], classes: Mapping[str, DeviceClass]
) -> list[Obj]:
    """Returns the allocation's config. DeviceClass entries come first, so that the claim's take precedence."""
    configs: list[Obj] = []
    for name in dict.fromkeys(selected.sub_request.deviceClassName for selected in chosen):
        used_by = list(
            dict.fromkeys(selected.request for selected in chosen if selected.sub_request.deviceClassName == name)
        )
        configs += [{"source": "FromClass", "requests": used_by, **config} for config in classes[name].spec.config]
    for config in claim.spec.devices.config:
        if any(matches_request(selected.request, config.get("requests") or ()) for selected in chosen):
            configs.append({"source": "FromClaim", **config})
    # A config for all requests lists none. Upstream compares the number of names, and mistakes two subrequests for two
    # requests.
    for config in configs:
        if all(matches_request(selected.request, config.get("requests") or ()) for selected in chosen):
            config.pop("requests", None)
    return configs


def _node_selector(chosen: Sequence[SelectedDevice], node: str) -> Obj | None:
    """The nodes that can use all of the devices; None if each can."""
    term: dict[str, list[Obj]] = {"matchExpressions": [], "matchFields": []}
    for selected in chosen:
        source = (
            selected.candidate.device if selected.candidate.slice.perDeviceNodeSelection else selected.candidate.slice
        )
        if source.nodeName or selected.candidate.device.bindsToNode:
            name_requirement = [{"key": "metadata.name", "operator": "In", "values": [node]}]
            return {"nodeSelectorTerms": [{"matchFields": name_requirement}]}
        if source.nodeSelector is not None:
            for source_term in source.nodeSelector.nodeSelectorTerms:
                pairs = ("matchExpressions", source_term.matchExpressions), ("matchFields", source_term.matchFields)
                for part, requirements in pairs:
                    term[part] += [r for r in msgspec.to_builtins(requirements) if r not in term[part]]
    merged = {part: requirements for part, requirements in term.items() if requirements}
    return {"nodeSelectorTerms": [merged]} if merged else None
