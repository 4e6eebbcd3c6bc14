"""DRA resource pools: the devices in ResourceSlices that a node can use, and their capacity. No I/O."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from apimachinery.quantity import ZERO, Quantity
from contracts.devices import Device, DeviceId, DeviceResult, ResourceSlice, SliceSpec

#: By the names of a set and of a counter in it.
Counters = Mapping[tuple[str, str], Quantity]
#: By the names of capacities.
CapacityAmounts = Mapping[str, Quantity]


@dataclass(frozen=True, slots=True, eq=False)
class ResourcePool:
    """The newest generation of a resource pool. Slices are sorted by name, the order in which drivers
    want them used.
    """

    driver: str
    name: str
    slices: Sequence[SliceSpec]

    def unusable_reason(self, accessible: Sequence[SliceSpec]) -> str:
        """Returns why no devices can be allocated from this DRA resource pool now, or "" if they can.

        `accessible` are the pool's ResourceSlices that the candidate node can use.
        """
        if len(self.slices) != self.slices[0].pool.resourceSliceCount:
            return "being updated"  # by its driver, which has not published all of it yet
        devices = [device.name for spec in accessible for device in spec.devices]
        counter_sets = [shared for spec in self.slices for shared in spec.sharedCounters]
        counter_names = {counter_set.name: counter_set.counters.keys() for counter_set in counter_sets}
        consumptions = (
            consumption for spec in self.slices for device in spec.devices for consumption in device.consumesCounters
        )
        has_duplicates = len(set(devices)) < len(devices) or len(counter_names) < len(counter_sets)
        if has_duplicates or any(
            consumption.counterSet not in counter_names
            or consumption.counters.keys() - counter_names[consumption.counterSet]
            for consumption in consumptions
        ):
            return "invalid"
        return ""


@dataclass(frozen=True, slots=True)
class CandidateDevice:
    """A device accessible from a node, with its ResourceSlice and pool."""

    id: DeviceId
    device: Device
    slice: SliceSpec
    pool: ResourcePool


@dataclass(frozen=True, slots=True)
class AllocatedDevices:
    """The devices allocated to ResourceClaims. `shares` holds the consumed capacity of shared devices."""

    devices: Counter[DeviceId] = field(default_factory=Counter)
    shares: dict[DeviceId, dict[str, Quantity]] = field(default_factory=dict)
    _share_counts: Counter[DeviceId] = field(default_factory=Counter)

    def count(self, results: Sequence[DeviceResult], step: int) -> None:
        """Marks the devices in a ResourceClaim's allocation `results` as allocated (`step` is 1) or as released (`step`
        is -1).

        Nothing changes if it raises.
        """
        counted = [result for result in results if not result.adminAccess]  # admin access leaves a device free
        deltas = [
            {name: Quantity.parse(text) * step for name, text in result.consumedCapacity.items()} for result in counted
        ]
        for result, amounts in zip(counted, deltas, strict=True):
            ref_counts = self._share_counts if result.shareID else self.devices
            ref_counts[result.id] += step
            if result.shareID:
                consumed = self.shares.setdefault(result.id, {})
                consumed |= {name: consumed.get(name, ZERO) + amount for name, amount in amounts.items()}
                if not ref_counts[result.id]:
                    del self.shares[result.id]
            if not ref_counts[result.id]:
                del ref_counts[result.id]


def current_pools(slices: Iterable[ResourceSlice]) -> list[ResourcePool]:
    """Groups ResourceSlices into pools of the newest generation, in allocation order: by driver and name."""
    by_pool: dict[tuple[str, str], list[ResourceSlice]] = defaultdict(list)
    for s in slices:
        by_pool[s.spec.driver, s.spec.pool.name].append(s)
    pools = []
    for key, pool_slices in sorted(by_pool.items()):
        generation = max(s.spec.pool.generation for s in pool_slices)
        current = [s for s in pool_slices if s.spec.pool.generation == generation]
        pools.append(ResourcePool(*key, [s.spec for s in sorted(current, key=lambda s: s.metadata.name)]))
    return pools


def candidate_devices(
    pools: Iterable[ResourcePool], node: str, labels: Mapping[str, str]
) -> tuple[list[CandidateDevice], str]:
    """Returns the devices that a node can use, and a message about a currently unusable pool of the node, or "".

    Devices with binding conditions come last, as they may prove unusable.
    """
    immediate: list[CandidateDevice] = []
    conditional: list[CandidateDevice] = []
    pool_error = ""
    for pool in pools:
        accessible = [
            spec
            for spec in pool.slices
            if spec.sharedCounters
            or any(_is_accessible(x, node, labels) for x in (spec.devices if spec.perDeviceNodeSelection else [spec]))
        ]
        if accessible and (reason := pool.unusable_reason(accessible)):
            pool_error = pool_error or f"resource pool {pool.driver}/{pool.name} is currently {reason}"
            continue
        candidates = [
            CandidateDevice((pool.driver, pool.name, device.name), device, spec, pool)
            for spec in accessible
            for device in spec.devices
            if not spec.perDeviceNodeSelection or _is_accessible(device, node, labels)
        ]
        (conditional if any(candidate.device.bindingConditions for candidate in candidates) else immediate).extend(
            candidates
        )
    return immediate + conditional, pool_error


def _is_accessible(source: SliceSpec | Device, node: str, labels: Mapping[str, str]) -> bool:
    if source.nodeSelector is not None:
        return source.nodeSelector.selects(node, labels)
    return source.allNodes or source.nodeName == node


def free_counters(pool: ResourcePool, allocated: AllocatedDevices) -> Counters:
    """Returns the pool's shared counters minus the consumption of allocated devices (KEP-4815)."""
    remaining = {
        (shared.name, name): Quantity.parse(counter["value"])
        for spec in pool.slices
        for shared in spec.sharedCounters
        for name, counter in shared.counters.items()
    }
    for spec in pool.slices:
        for device in spec.devices:
            device_id = (pool.driver, pool.name, device.name)
            if device.consumesCounters and (device_id in allocated.devices or device_id in allocated.shares):
                for key, amount in consumed_counters([device]).items():
                    remaining[key] -= amount
    return remaining


def consumed_counters(devices: Iterable[Device]) -> Counters:
    total: dict[tuple[str, str], Quantity] = {}
    for device in devices:
        for consumption in device.consumesCounters:
            for name, counter in consumption.counters.items():
                key = (consumption.counterSet, name)
                total[key] = total.get(key, ZERO) + Quantity.parse(counter["value"])
    return total


def consumed_capacity(requests: Mapping[str, str], candidate: CandidateDevice) -> CapacityAmounts | None:
    """Returns the device capacity that a request consumes, rounded up by the requestPolicy (KEP-5075).

    Returns None if the device cannot satisfy the request. Capacity names may have the driver as their domain, or none.
    """
    driver = f"{candidate.id[0]}/"
    requested = {name.removeprefix(driver): Quantity.parse(amount) for name, amount in requests.items()}
    consumed = {}
    for name, capacity in candidate.device.capacity.items():
        minimum = requested.pop(name.removeprefix(driver), None)
        policy = capacity.get("requestPolicy") or {}
        if minimum is None and "default" in policy:
            consumed[name] = Quantity.parse(policy["default"])
            continue
        total = Quantity.parse(capacity["value"])
        minimum = minimum or total
        amount: Quantity | None = minimum
        if values := policy.get("validValues"):
            amount = next((value for value in map(Quantity.parse, values) if value >= minimum), None)
        elif limits := policy.get("validRange"):
            amount = _round_up_to_range(minimum, {key: Quantity.parse(value) for key, value in limits.items()})
        if amount is None or amount > total:
            return None
        consumed[name] = amount
    return None if requested else consumed


def _round_up_to_range(amount: Quantity, limits: Mapping[str, Quantity]) -> Quantity | None:
    """Rounds the amount up to `min` plus a multiple of `step`. Returns None above `max`."""
    minimum = limits["min"]
    if amount <= minimum:
        amount = minimum
    elif step := limits.get("step"):
        amount = minimum + step * -((minimum - amount).nano_value() // step.nano_value())
    return amount if "max" not in limits or amount <= limits["max"] else None
