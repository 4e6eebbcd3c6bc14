"""The scheduler's DRA cache: ResourceClaims, DeviceClasses, ResourceSlices and allocated devices."""

import asyncio
from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import chain

from msgspec import convert, structs

from apimachinery import Obj
from kubeclient.contracts import devices
from kubeclient.informer import InformerFactory
from scheduler.arrays import Mask
from scheduler.devices.allocator import SelectedDevice
from scheduler.devices.extended import ExtendedClaim
from scheduler.devices.pools import AllocatedDevices, Pool, current_pools
from scheduler.queue import DEVICE_CLASS_CHANGED, DEVICES_CHANGED


@dataclass(frozen=True)
class Reservation:
    """A ResourceClaim update due before binding: the pod as a consumer, and the allocation if it has none yet."""

    claim: devices.ResourceClaim
    allocation: Obj | None = None
    #: The claim is to be created first.
    extended: ExtendedClaim | None = None

    @cached_property
    def results(self) -> Sequence[devices.DeviceResult]:
        return convert(self.allocation["devices"]["results"], list[devices.DeviceResult]) if self.allocation else ()


@dataclass(slots=True)
class CachedAllocations:
    """Cached allocator results for pods with identical ResourceClaims; only `stale` nodes are searched again."""

    stale: list[str]
    found: dict[str, list[list[SelectedDevice]]] = field(default_factory=dict)
    refused: dict[str, Mask] = field(default_factory=dict)
    #: (driver, pool) -> the nodes on which its devices were candidates.
    reached: dict[tuple[str, str], set[str]] = field(default_factory=dict)


class DeviceState:
    def __init__(self, informers: InformerFactory) -> None:
        self.claims = informers.of(devices.CLAIMS, devices.ResourceClaim)
        self._classes = informers.of(devices.DEVICE_CLASSES, devices.DeviceClass)
        self._slices = informers.of(devices.SLICES, devices.ResourceSlice)
        self._rules = informers.of(devices.TAINT_RULES, devices.DeviceTaintRule)
        #: By claim UID: assumed allocations that are not written yet, and allocations observed in the API.
        self._pending: dict[str, Reservation] = {}
        self._held: dict[str, Sequence[devices.DeviceResult]] = {}
        #: The present pools by the name of their only node, "" for the others; None if they have changed.
        self._current: dict[str, list[Pool]] | None = None
        self.used = AllocatedDevices()
        self.searched: dict[Hashable, CachedAllocations] = {}
        self.claims.add_index("extended", _pods_with_extended)
        self.claims.add_handler(self._claim_changed)
        for informer in (self._classes, self._slices, self._rules):
            informer.add_handler(self._offers_changed)

    def on_change(self, callback: Callable[[frozenset[str]], None]) -> None:
        """Registers a callback for DRA changes. It receives the names of the plugins whose result may change."""
        self._classes.add_key_handler(lambda key: callback(DEVICE_CLASS_CHANGED))
        for informer in (self.claims, self._slices, self._rules):
            informer.add_key_handler(lambda key: callback(DEVICES_CHANGED))

    def _claim_changed(self, old: devices.ResourceClaim | None, new: devices.ResourceClaim | None) -> None:
        if allocation := new and new.status.allocation:  # first: only this can fail, and the call is then repeated
            self._count(allocation.devices.results, 1)
        if old is not None:
            self._count(self._held.pop(old.metadata.uid, ()), -1)
            if new is None or new.metadata.uid != old.metadata.uid:
                self._end_pending(old.metadata.uid)
        if new is not None and allocation:
            for uid in (new.metadata.uid, *_pods_with_extended(new)):
                self._end_pending(uid)
            self._held[new.metadata.uid] = allocation.devices.results

    def _end_pending(self, key: str) -> None:
        if key in self._pending:
            self._count(self._pending.pop(key).results, -1)

    def _count(self, results: Sequence[devices.DeviceResult], step: int) -> None:
        self.used.count(results, step)
        for one in results:
            for known in self.searched.values():
                known.stale += known.reached.pop((one.driver, one.pool), ())

    def _offers_changed(self, old: object, new: object) -> None:
        self._current = None
        self.searched.clear()

    @property
    def classes(self) -> Mapping[str, devices.DeviceClass]:
        return {one.metadata.name: one for one in self._classes.values()}

    @property
    def resources(self) -> Mapping[str, str]:
        """DeviceClass names by the extended resource they provide; the newest class wins."""
        found = {}
        by_name = sorted(self._classes.values(), key=lambda one: one.metadata.name, reverse=True)
        for one in sorted(by_name, key=lambda one: one.metadata.creationTimestamp or ""):
            name = one.metadata.name
            found[devices.CLASS_RESOURCE + name] = found[one.spec.extendedResourceName or ""] = name
        return found

    def made_for(self, pod: str) -> devices.ResourceClaim | None:
        """Returns the extended-resource ResourceClaim of the pod with this UID, or None."""
        return next(iter(self.claims.indexed("extended", pod)), None)

    def pools(self, node: str) -> Sequence[Pool]:
        """Returns the resource pools that may have devices for the node."""
        if self._current is None:
            self._current = {}
            for pool in current_pools(map(self._tainted, self._slices.values())):
                nodes = {part.nodeName for part in pool.slices}
                self._current.setdefault(nodes.pop() if len(nodes) == 1 else "", []).append(pool)
        own, shared = self._current.get(node, ()), self._current.get("", ())
        return sorted([*own, *shared], key=lambda pool: (pool.driver, pool.name)) if own and shared else own or shared

    def _tainted(self, one: devices.ResourceSlice) -> devices.ResourceSlice:
        """Returns the slice with the taints of matching DeviceTaintRules added to its devices."""
        rules, spec = self._rules.values(), one.spec
        if not rules:
            return one

        def tainted(device: devices.Device) -> devices.Device:
            more = [rule.spec.taint for rule in rules if rule.spec.selects((spec.driver, spec.pool.name, device.name))]
            return structs.replace(device, taints=[*device.taints, *more])

        return structs.replace(one, spec=structs.replace(spec, devices=list(map(tainted, spec.devices))))

    def has_conditions(self, claim: devices.ResourceClaim) -> bool:
        """Returns whether any device of the ResourceClaim has binding conditions."""
        keys = claim.metadata.uid, *_pods_with_extended(claim)
        known = (self._pending[key].results if key in self._pending else self._held.get(key, ()) for key in keys)
        return any(one.bindingConditions for one in chain(*known))

    async def until_usable(self, claims: Sequence[devices.ResourceClaim], timeout: float) -> None:
        """Waits for the devices' binding conditions. Raises ValueError on failure or after `timeout` seconds."""

        def usable() -> bool:
            present = (self.claims.get(claim.metadata.key) for claim in claims)
            return all(one is not None and one.is_usable for one in present)

        try:
            async with asyncio.timeout(timeout):
                await self.claims.wait_for(usable, {claim.metadata.key for claim in claims})
        except TimeoutError:
            raise ValueError("device binding timeout") from None

    def is_pending(self, claim: devices.ResourceClaim) -> bool:
        return claim.metadata.uid in self._pending

    def assume(self, reservations: Sequence[Reservation]) -> None:
        for one in reservations:
            if one.allocation is not None:
                self._end_pending(_key(one))
                self._count(one.results, 1)
                self._pending[_key(one)] = one

    async def forget(self, reservations: Sequence[Reservation], written: Sequence[int]) -> bool:
        """Drops assumed allocations once the informer has passed the `written` revisions, even if it skipped them.

        Returns whether that frees devices.
        """
        await self.claims.wait_for(lambda: self.claims.revision >= max(written, default=0))
        own = [_key(one) for one in reservations if self._pending.get(_key(one)) is one]
        for key in own:
            self._end_pending(key)
        return bool(own)


def _key(reservation: Reservation) -> str:
    """The claim's uid; that of the pod for a claim that does not exist yet."""
    meta = reservation.claim.metadata
    return meta.uid or meta.ownerReferences[0].uid


def _pods_with_extended(claim: devices.ResourceClaim) -> list[str]:
    owner = claim.metadata.controller
    return [owner.uid] if owner is not None and devices.EXTENDED in claim.metadata.annotations else []
