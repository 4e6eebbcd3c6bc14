"""DynamicResources: selects nodes that have the devices for a pod's ResourceClaims (KEP-4381)."""

from collections.abc import Callable, Mapping, Sequence
from functools import cache, partial
from typing import TYPE_CHECKING

from msgspec import json

from component_base.lazy import lazy_import
from contracts import devices
from scheduler.arrays import Mask, Scores, np
from scheduler.devices.allocator import (
    MAX_TRIES,
    AllocationError,
    Allocator,
    DeviceSearchLimitError,
    SelectedDevice,
    build_allocation,
)
from scheduler.devices.extended_resource_claims import ExtendedResourceClaim, build_extended_claim
from scheduler.devices.pools import CandidateDevice, candidate_devices, free_counters
from scheduler.devices.state import CachedAllocations, DraCache, ResourceClaimReservation
from scheduler.node_table import NodeTable
from scheduler.plugins import FilterResult, normalize_scores
from scheduler.pod_info import PodInfo
from scheduler.selectors import selects_node

if TYPE_CHECKING:
    from apimachinery.cel import environment, errors
else:
    # Only needed in clusters with devices.
    environment, errors = lazy_import("apimachinery.cel.environment"), lazy_import("apimachinery.cel.errors")

CLAIM_NOT_AVAILABLE = "resourceclaim not available on the node"
CANNOT_ALLOCATE = "cannot allocate all claims"
SEARCH_LIMIT_REACHED = "too many combinations of devices to try"
INVALID_POOLS = "invalid resource pools were encountered"
#: The score of the first firstAvailable subrequest; each later one scores one less.
MAX_SUBREQUEST_SCORE = 8
#: The cost of all selectors that are compiled and evaluated for a pod, on all nodes together: about half a second.
MAX_CEL_COST = 2_500_000
#: Size of the LRU cache of allocation results, in distinct sets of claims.
MAX_CACHED_ALLOCATIONS = 8


class UnusableClaimError(Exception):
    """The pod's ResourceClaims cannot be used on any node at present."""


class DynamicResources:
    name = "DynamicResources"

    def __init__(self, state: DraCache) -> None:
        self._state = state
        #: What the last filtered pod would get, by node.
        self._last_allocations: tuple[str, dict[str, list[list[SelectedDevice]]]] = ("", {})
        #: And the claim for its extended resources there.
        self._extended_claim_for: Callable[[str], ExtendedResourceClaim | None] = lambda node: None

    def is_dra_resource(self, resource: str) -> bool:
        """Returns whether a DRA DeviceClass provides the extended resource `resource` on nodes that have no device
        plugin for it.
        """
        return "/" in resource and resource in self._state.extended_resources

    def filter(self, pod: PodInfo, table: NodeTable) -> FilterResult:
        self._last_allocations = ("", {})
        resources = tuple(
            resource for resource, amount in pod.requests.items() if amount and self.is_dra_resource(resource)
        )
        if not pod.pod.spec.resourceClaims and not resources:
            return FilterResult()
        try:
            if resources and self._state.extended_claim_of(pod.uid) is not None:
                raise UnusableClaimError(
                    "cannot schedule extended resource claim"
                )  # left over from a failed binding: see `claim_to_deallocate`
            claims = self._get_pod_claims(pod)
            for claim in claims:
                if claim.status.allocation is not None:
                    if not claim.can_be_reserved and not claim.is_reserved_for(pod.uid):
                        raise UnusableClaimError("resourceclaim in use")
                    continue
                if self._state.is_pending(claim):
                    raise UnusableClaimError(
                        f"resource claim {claim.metadata.key} is in the process of being allocated"
                    )
                for request in claim.spec.devices.requests or ():
                    for name, sub_request in request.choices:
                        if sub_request.deviceClassName not in self._state.classes:
                            raise UnusableClaimError(
                                f"request {name}: device class {sub_request.deviceClassName} does not exist"
                            )
        except (UnusableClaimError, devices.ClaimNotCreatedError) as reason:
            return FilterResult(prefilter_reason=str(reason))
        return self._allocate_on_nodes(pod, table, claims, resources)

    def _allocate_on_nodes(
        self, pod: PodInfo, table: NodeTable, claims: Sequence[devices.ResourceClaim], resources: Sequence[str]
    ) -> FilterResult:
        claim_for = cache(
            lambda names: build_extended_claim(pod.pod, {name: self._state.extended_resources[name] for name in names})
        )

        def extended_claim_on(node: str) -> ExtendedResourceClaim | None:
            names = tuple(
                name for name in resources if not table.column(table.allocatable, name).item(table.rows[node])
            )
            return claim_for(names) if names else None

        missing = [claim for claim in claims if claim.status.allocation is None]
        specs = (
            [c.status.allocation or c.spec for c in claims],
            {x: claim_for((x,)).body["spec"] for x in resources},
        )
        cache_key = (table, table.generation, json.encode(specs))
        allocation_cache = self._state.allocation_cache
        cached = allocation_cache.pop(cache_key, None) or CachedAllocations(list(table.rows))
        classes = self._state.classes
        used = self._state.allocated
        tries_left = MAX_TRIES
        get_free_counters = cache(partial(free_counters, allocated=used))
        budget = environment.Budget(MAX_CEL_COST)
        for node in dict.fromkeys(cached.stale):
            row = table.rows[node]
            cached.allocations.pop(node, None)
            rejection = CLAIM_NOT_AVAILABLE if any(not _is_available_on(claim, table, node) for claim in claims) else ""
            unallocated = [*missing, extra.claim] if (extra := extended_claim_on(node)) else missing
            if not rejection and unallocated:
                candidates, pool_error = candidate_devices(self._state.pools(node), node, table.labels_of(row))
                for candidate in candidates:
                    cached.nodes_by_pool.setdefault(candidate.id[:2], set()).add(node)
                matcher = partial(_device_matches, classes, {}, budget)
                allocator = Allocator(unallocated, candidates, pool_error, used, matcher, get_free_counters, tries_left)
                try:
                    if chosen := allocator.run():
                        cached.allocations[node] = chosen
                    else:
                        rejection = INVALID_POOLS if allocator.pool_error.endswith("invalid") else CANNOT_ALLOCATE
                except DeviceSearchLimitError:
                    rejection = SEARCH_LIMIT_REACHED
                except errors.OutOfBudgetError:
                    return FilterResult(prefilter_reason="device selectors exceed the CEL cost limit")
                except (errors.CelError, AllocationError) as error:
                    # Report the error to the user, even if other nodes have devices.
                    return FilterResult(prefilter_reason=str(error))
                tries_left = max(0, min(tries_left, allocator.tries_left))
            if rejection and rejection not in cached.rejected:
                cached.rejected[rejection] = table.mask(())
            for reason, mask in cached.rejected.items():
                mask[row] = reason == rejection
        if SEARCH_LIMIT_REACHED not in cached.rejected:  # that also depends on the tries that other nodes took
            allocation_cache[cache_key] = cached
            cached.stale = []
        if len(allocation_cache) > MAX_CACHED_ALLOCATIONS:
            del allocation_cache[next(iter(allocation_cache))]
        self._last_allocations = (pod.uid, cached.allocations)
        self._extended_claim_for = extended_claim_on
        return FilterResult({reason: mask.copy() for reason, mask in cached.rejected.items() if mask.any()})

    def score(self, pod: PodInfo, table: NodeTable, feasible: Mask) -> Scores | None:
        """Scores nodes higher if they satisfy earlier entries of a request's firstAvailable list."""
        uid, by_node = self._last_allocations
        if uid != pod.uid or not any(
            "/" in device.request for selected in next(iter(by_node.values()), ()) for device in selected
        ):
            return None
        scores = np.zeros(table.size)
        unallocated = [claim for claim in self._get_pod_claims(pod) if claim.status.allocation is None]
        for node, chosen in by_node.items():
            scores[table.rows[node]] = sum(map(_subrequest_score, unallocated, chosen))
        return normalize_scores(scores, feasible)

    def reservations(self, pod: PodInfo, node: str) -> list[ResourceClaimReservation]:
        """Returns the ResourceClaim updates needed to bind the pod to `node`, which just passed the filter."""
        if self._last_allocations[0] != pod.uid:
            return []
        chosen = iter(self._last_allocations[1].get(node, ()))
        result = []
        for claim in self._get_pod_claims(pod):
            if claim.status.allocation is None:
                result.append(
                    ResourceClaimReservation(claim, build_allocation(claim, next(chosen), self._state.classes, node))
                )
            elif not claim.is_reserved_for(pod.uid):
                result.append(ResourceClaimReservation(claim))
        if (extended := self._extended_claim_for(node)) is not None:
            allocated = build_allocation(extended.claim, next(chosen), self._state.classes, node)
            result.append(ResourceClaimReservation(extended.claim, allocated, extended))
        return result

    def claims_with_binding_conditions(
        self, pod: PodInfo, new: Sequence[devices.ResourceClaim]
    ) -> list[devices.ResourceClaim]:
        """Returns the pod's ResourceClaims with binding conditions. `new` are the claims just allocated."""
        claims = {claim.metadata.key: claim for claim in (*self._get_pod_claims(pod), *new)}
        return [claim for claim in claims.values() if self._state.has_binding_conditions(claim)]

    def claim_to_deallocate(self, pod: PodInfo, table: NodeTable, message: str) -> devices.ResourceClaim | None:
        """Returns a ResourceClaim to deallocate so that the pod may become schedulable, or None.

        That is a claim used only by this pod whose devices, according to `message`, keep it from a node that fits. Or
        it is the extended-resource claim left by a failed binding, since another node may need a different claim.
        """
        if (leftover := self._state.extended_claim_of(pod.uid)) is not None or CLAIM_NOT_AVAILABLE not in message:
            return leftover
        try:
            claims = self._get_pod_claims(pod)
        except (UnusableClaimError, devices.ClaimNotCreatedError):
            return None
        exclusive = (claim for claim in claims if not claim.has_other_consumers(pod.uid))
        return next(
            (claim for claim in exclusive if not all(_is_available_on(claim, table, node) for node in table.rows)), None
        )

    def _get_pod_claims(self, pod: PodInfo) -> list[devices.ResourceClaim]:
        """Returns the pod's ResourceClaims. Raises `UnusableClaimError` and `ClaimNotCreatedError`."""
        meta = pod.pod.metadata
        claims = []
        for pod_claim in pod.pod.spec.resourceClaims:
            name = devices.claim_name(pod_claim, pod.pod.status.resourceClaimStatuses)
            if name is None:
                continue
            claim = self._state.claims.get(f"{meta.namespace}/{name}")
            if claim is None:
                raise UnusableClaimError(f'resourceclaim "{name}" not found')
            if claim.metadata.deletionTimestamp is not None:
                raise UnusableClaimError(f'resourceclaim "{name}" is being deleted')
            owner = claim.metadata.controller
            if pod_claim.resourceClaimName is None and (owner is None or owner.uid != meta.uid):
                subject = f"ResourceClaim {claim.metadata.key}"
                raise UnusableClaimError(f"{subject} was not created for Pod {pod.key} (Pod is not owner)")
            claims.append(claim)
        return claims


def _device_matches(
    classes: Mapping[str, devices.DeviceClass],
    memo: dict[tuple[int, int], bool],
    budget: environment.Budget | None,
    claim: devices.ResourceClaim,
    sub_request: devices.DeviceSubRequest,
    candidate: CandidateDevice,
) -> bool:
    from kinds.resource.selectors import device_matches  # late, since it imports CEL

    memo_key = (id(sub_request), id(candidate))
    if memo_key not in memo:
        device = candidate.device
        device_fields = candidate.id[0], device.attributes, device.capacity, device.allowMultipleAllocations

        def matches_all(selectors: Sequence[devices.DeviceSelector], source: str) -> bool:
            for index, selector in enumerate(selectors):
                try:
                    if not device_matches(selector.cel.expression, *device_fields, budget):
                        return False
                except errors.OutOfBudgetError:
                    raise
                except (errors.CelError, errors.CelCompileError) as error:  # newer apiservers know more expressions
                    phase = "compile" if isinstance(error, errors.CelCompileError) else "runtime"
                    raise errors.CelError(f"{source}: selector #{index}: CEL {phase} error: {error}") from error
            return True

        device_class = classes[sub_request.deviceClassName]
        matches_class = matches_all(device_class.spec.selectors, f"class {device_class.metadata.name}")
        memo[memo_key] = matches_class and matches_all(sub_request.selectors, f"claim {claim.metadata.key}")
    return memo[memo_key]


def _is_available_on(claim: devices.ResourceClaim, table: NodeTable, node: str) -> bool:
    allocated = claim.status.allocation
    return allocated is None or selects_node(allocated.nodeSelector, table, node)


def _subrequest_score(claim: devices.ResourceClaim, chosen: Sequence[SelectedDevice]) -> int:
    used = {device.request for device in chosen}
    prioritized = (request.choices for request in claim.spec.devices.requests or () if request.exactly is None)
    return sum(
        MAX_SUBREQUEST_SCORE - index
        for choices in prioritized
        for index, (name, _) in enumerate(choices)
        if name in used
    )
