"""DynamicResources: selects nodes that have the devices for a pod's ResourceClaims (KEP-4381)."""

from collections.abc import Callable, Mapping, Sequence
from functools import cache, partial
from typing import TYPE_CHECKING

from msgspec import json

from component_base.lazy import lazily
from kubeclient.contracts import devices
from scheduler.arrays import Mask, Scores, np
from scheduler.devices.allocator import (
    MAX_TRIES,
    AllocationError,
    Allocator,
    SearchLimitError,
    SelectedDevice,
    allocation,
)
from scheduler.devices.extended import ExtendedClaim, extended_claim
from scheduler.devices.pools import CandidateDevice, free_counters, offers
from scheduler.devices.state import CachedAllocations, DeviceState, Reservation
from scheduler.node_table import NodeTable
from scheduler.plugins import FilterResult, normalise
from scheduler.pod_info import PodInfo
from scheduler.selectors import selects_node

if TYPE_CHECKING:
    from apimachinery.cel import environment, errors
else:
    # Only needed in clusters with devices.
    environment, errors = lazily("apimachinery.cel.environment"), lazily("apimachinery.cel.errors")

ELSEWHERE = "resourceclaim not available on the node"
TOO_FEW = "cannot allocate all claims"
TOO_MANY = "too many combinations of devices to try"
INVALID = "invalid resource pools were encountered"
#: The score of the first firstAvailable subrequest; each later one scores one less.
BEST_ALTERNATIVE = 8
#: The cost of all selectors that are compiled and evaluated for a pod, on all nodes together: about half a second.
MAX_COST = 2_500_000
#: Size of the LRU cache of allocation results, in distinct sets of claims.
MAX_SEARCHED = 8


class UnusableClaimError(Exception):
    """The pod's ResourceClaims cannot be used on any node at present."""


class DynamicResources:
    name = "DynamicResources"

    def __init__(self, state: DeviceState) -> None:
        self._state = state
        #: What the last filtered pod would get, by node.
        self._found: tuple[str, dict[str, list[list[SelectedDevice]]]] = ("", {})
        #: And the claim for its extended resources there.
        self._extended: Callable[[str], ExtendedClaim | None] = lambda node: None

    def is_provided(self, resource: str) -> bool:
        """Whether a DeviceClass stands for an extended resource, on nodes without a device plugin for it."""
        return "/" in resource and resource in self._state.resources

    def filter(self, pod: PodInfo, table: NodeTable) -> FilterResult:
        self._found = ("", {})
        resources = tuple(one for one, amount in pod.requests.items() if amount and self.is_provided(one))
        if not pod.pod.spec.resourceClaims and not resources:
            return FilterResult()
        try:
            if resources and self._state.made_for(pod.uid) is not None:
                raise UnusableClaimError(
                    "cannot schedule extended resource claim"
                )  # left over from a failed binding: see `claim_to_deallocate`
            claims = self._claims(pod)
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
                    for name, wanted in request.choices:
                        if wanted.deviceClassName not in self._state.classes:
                            raise UnusableClaimError(
                                f"request {name}: device class {wanted.deviceClassName} does not exist"
                            )
        except (UnusableClaimError, devices.ClaimNotCreatedError) as reason:
            return FilterResult(everywhere=str(reason))
        return self._search(pod, table, claims, resources)

    def _search(
        self, pod: PodInfo, table: NodeTable, claims: Sequence[devices.ResourceClaim], resources: Sequence[str]
    ) -> FilterResult:
        claim_for = cache(lambda names: extended_claim(pod.pod, {one: self._state.resources[one] for one in names}))

        def extended(node: str) -> ExtendedClaim | None:
            names = tuple(one for one in resources if not table.column(table.allocatable, one).item(table.rows[node]))
            return claim_for(names) if names else None

        missing = [claim for claim in claims if claim.status.allocation is None]
        specs = (
            [one.status.allocation or one.spec for one in claims],
            {x: claim_for((x,)).body["spec"] for x in resources},
        )
        shape, searched = (table, table.generation, json.encode(specs)), self._state.searched
        known = searched.pop(shape, None) or CachedAllocations(list(table.rows))
        classes, used, tries_left = self._state.classes, self._state.used, MAX_TRIES
        left = cache(partial(free_counters, used=used))
        budget = environment.Budget(MAX_COST)
        for node in dict.fromkeys(known.stale):
            row = table.rows[node]
            known.found.pop(node, None)
            rejection = ELSEWHERE if any(not _reaches(claim, table, node) for claim in claims) else ""
            unallocated = [*missing, own.claim] if (own := extended(node)) else missing
            if not rejection and unallocated:
                candidates, pool_error = offers(self._state.pools(node), node, table.labels_of(row))
                for offer in candidates:
                    known.reached.setdefault(offer.id[:2], set()).add(node)
                matcher = partial(_selects, classes, {}, budget)
                search = Allocator(unallocated, candidates, pool_error, used, matcher, left, tries_left)
                try:
                    if chosen := search.run():
                        known.found[node] = chosen
                    else:
                        rejection = INVALID if search.trouble.endswith("invalid") else TOO_FEW
                except SearchLimitError:
                    rejection = TOO_MANY
                except errors.OutOfBudgetError:
                    return FilterResult(everywhere="device selectors exceed the CEL cost limit")
                except (errors.CelError, AllocationError) as error:
                    # Report the error to the user, even if other nodes have devices.
                    return FilterResult(everywhere=str(error))
                tries_left = max(0, min(tries_left, search.tries_left))
            if rejection and rejection not in known.refused:
                known.refused[rejection] = table.mask(())
            for reason, mask in known.refused.items():
                mask[row] = reason == rejection
        if TOO_MANY not in known.refused:  # that also depends on the tries that other nodes took
            searched[shape], known.stale = known, []
        if len(searched) > MAX_SEARCHED:
            del searched[next(iter(searched))]
        self._found, self._extended = (pod.uid, known.found), extended
        return FilterResult({reason: mask.copy() for reason, mask in known.refused.items() if mask.any()})

    def score(self, pod: PodInfo, table: NodeTable, feasible: Mask) -> Scores | None:
        """Scores nodes higher if they satisfy earlier entries of a request's firstAvailable list."""
        uid, found = self._found
        if uid != pod.uid or not any("/" in one.request for own in next(iter(found.values()), ()) for one in own):
            return None
        scores, missing = np.zeros(table.size), [one for one in self._claims(pod) if one.status.allocation is None]
        for node, chosen in found.items():
            scores[table.rows[node]] = sum(map(_worth, missing, chosen))
        return normalise(scores, feasible)

    def reservations(self, pod: PodInfo, node: str) -> list[Reservation]:
        """Returns the ResourceClaim updates needed to bind the pod to `node`, which just passed the filter."""
        if self._found[0] != pod.uid:
            return []
        chosen = iter(self._found[1].get(node, ()))
        wanted = []
        for claim in self._claims(pod):
            if claim.status.allocation is None:
                wanted.append(Reservation(claim, allocation(claim, next(chosen), self._state.classes, node)))
            elif not claim.is_reserved_for(pod.uid):
                wanted.append(Reservation(claim))
        if (own := self._extended(node)) is not None:
            given = allocation(own.claim, next(chosen), self._state.classes, node)
            wanted.append(Reservation(own.claim, given, own))
        return wanted

    def conditional(self, pod: PodInfo, new: Sequence[devices.ResourceClaim]) -> list[devices.ResourceClaim]:
        """Returns the pod's ResourceClaims with binding conditions. `new` are the claims just allocated."""
        claims = {claim.metadata.key: claim for claim in (*self._claims(pod), *new)}
        return [claim for claim in claims.values() if self._state.has_conditions(claim)]

    def releasable(self, pod: PodInfo, table: NodeTable, message: str) -> devices.ResourceClaim | None:
        """Returns a ResourceClaim to deallocate so that the pod may become schedulable, or None.

        That is a claim used only by this pod whose devices, according to `message`, keep it from a node that fits. Or
        it is the extended-resource claim left by a failed binding, since another node may need a different claim.
        """
        if (old := self._state.made_for(pod.uid)) is not None or ELSEWHERE not in message:
            return old
        try:
            claims = self._claims(pod)
        except (UnusableClaimError, devices.ClaimNotCreatedError):
            return None
        own = (claim for claim in claims if not claim.has_users_besides(pod.uid))
        return next((claim for claim in own if not all(_reaches(claim, table, node) for node in table.rows)), None)

    def _claims(self, pod: PodInfo) -> list[devices.ResourceClaim]:
        """Returns the pod's ResourceClaims. Raises `UnusableClaimError` and `ClaimNotCreatedError`."""
        meta, found = pod.pod.metadata, []
        for wanted in pod.pod.spec.resourceClaims:
            name = devices.claim_name(wanted, pod.pod.status.resourceClaimStatuses)
            if name is None:
                continue
            claim = self._state.claims.get(f"{meta.namespace}/{name}")
            if claim is None:
                raise UnusableClaimError(f'resourceclaim "{name}" not found')
            if claim.metadata.deletionTimestamp is not None:
                raise UnusableClaimError(f'resourceclaim "{name}" is being deleted')
            owner = claim.metadata.controller
            if wanted.resourceClaimName is None and (owner is None or owner.uid != meta.uid):
                which = f"ResourceClaim {claim.metadata.key}"
                raise UnusableClaimError(f"{which} was not created for Pod {pod.key} (Pod is not owner)")
            found.append(claim)
        return found


def _selects(
    classes: Mapping[str, devices.DeviceClass],
    known: dict[tuple[int, int], bool],
    budget: environment.Budget | None,
    claim: devices.ResourceClaim,
    wanted: devices.DeviceSubRequest,
    offer: CandidateDevice,
) -> bool:
    from kinds.resource.selectors import selects  # late, since it imports CEL

    place = (id(wanted), id(offer))
    if place not in known:
        device = offer.device
        facts = offer.id[0], device.attributes, device.capacity, device.allowMultipleAllocations

        def fulfilled(selectors: Sequence[devices.Selector], whose: str) -> bool:
            for number, selector in enumerate(selectors):
                try:
                    if not selects(selector.cel.expression, *facts, budget):
                        return False
                except errors.OutOfBudgetError:
                    raise
                except (errors.CelError, errors.CelCompileError) as error:  # newer apiservers know more expressions
                    step = "compile" if isinstance(error, errors.CelCompileError) else "runtime"
                    raise errors.CelError(f"{whose}: selector #{number}: CEL {step} error: {error}") from error
            return True

        own = classes[wanted.deviceClassName]
        is_of_class = fulfilled(own.spec.selectors, f"class {own.metadata.name}")
        known[place] = is_of_class and fulfilled(wanted.selectors, f"claim {claim.metadata.key}")
    return known[place]


def _reaches(claim: devices.ResourceClaim, table: NodeTable, node: str) -> bool:
    given = claim.status.allocation
    return given is None or selects_node(given.nodeSelector, table, node)


def _worth(claim: devices.ResourceClaim, chosen: Sequence[SelectedDevice]) -> int:
    used = {one.request for one in chosen}
    several = (request.choices for request in claim.spec.devices.requests or () if request.exactly is None)
    return sum(BEST_ALTERNATIVE - place for one in several for place, (name, _) in enumerate(one) if name in used)
