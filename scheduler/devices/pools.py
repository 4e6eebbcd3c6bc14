"""DRA resource pools: the devices in ResourceSlices that a node can use, and their capacity. No I/O."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from apimachinery.quantity import ZERO, Quantity
from kubeclient.contracts.devices import Device, DeviceId, DeviceResult, ResourceSlice, SliceSpec

#: By the names of a set and of a counter in it.
Counters = Mapping[tuple[str, str], Quantity]
#: By the names of capacities.
Amounts = Mapping[str, Quantity]


@dataclass(frozen=True, slots=True, eq=False)
class Pool:
    """The newest generation of a resource pool. Slices are sorted by name, the order in which drivers
    want them used.
    """

    driver: str
    name: str
    slices: Sequence[SliceSpec]

    def complaint(self, here: Sequence[SliceSpec]) -> str:
        """Returns why the pool is unusable now, or "". `accessible` are the slices that the node can use."""
        if len(self.slices) != self.slices[0].pool.resourceSliceCount:
            return "being updated"  # by its driver, which has not published all of it yet
        devices = [device.name for part in here for device in part.devices]
        sets = [shared for part in self.slices for shared in part.sharedCounters]
        known = {one.name: one.counters.keys() for one in sets}
        used = (use for part in self.slices for device in part.devices for use in device.consumesCounters)
        twice = len(set(devices)) < len(devices) or len(known) < len(sets)
        if twice or any(use.counterSet not in known or use.counters.keys() - known[use.counterSet] for use in used):
            return "invalid"
        return ""


@dataclass(frozen=True, slots=True)
class CandidateDevice:
    """A device accessible from a node, with its ResourceSlice and pool."""

    id: DeviceId
    device: Device
    slice: SliceSpec
    pool: Pool


@dataclass(frozen=True, slots=True)
class AllocatedDevices:
    """The devices allocated to ResourceClaims. `shares` holds the consumed capacity of shared devices."""

    devices: Counter[DeviceId] = field(default_factory=Counter)
    shares: dict[DeviceId, dict[str, Quantity]] = field(default_factory=dict)
    _sharing: Counter[DeviceId] = field(default_factory=Counter)

    def count(self, results: Sequence[DeviceResult], step: int) -> None:
        """Adds (`step` 1) or removes (-1) allocation results. Changes nothing if it raises."""
        held = [one for one in results if not one.adminAccess]  # admin access leaves a device free
        read = [{name: Quantity.parse(text) * step for name, text in one.consumedCapacity.items()} for one in held]
        for one, amounts in zip(held, read, strict=True):
            users = self._sharing if one.shareID else self.devices
            users[one.id] += step
            if one.shareID:
                taken = self.shares.setdefault(one.id, {})
                taken |= {name: taken.get(name, ZERO) + amount for name, amount in amounts.items()}
                if not users[one.id]:
                    del self.shares[one.id]
            if not users[one.id]:
                del users[one.id]


def current_pools(slices: Iterable[ResourceSlice]) -> list[Pool]:
    """Groups ResourceSlices into pools of the newest generation, in allocation order: by driver and name."""
    parts: dict[tuple[str, str], list[ResourceSlice]] = defaultdict(list)
    for one in slices:
        parts[one.spec.driver, one.spec.pool.name].append(one)
    found = []
    for key, given in sorted(parts.items()):
        generation = max(one.spec.pool.generation for one in given)
        current = [one for one in given if one.spec.pool.generation == generation]
        found.append(Pool(*key, [one.spec for one in sorted(current, key=lambda one: one.metadata.name)]))
    return found


def offers(pools: Iterable[Pool], node: str, labels: Mapping[str, str]) -> tuple[list[CandidateDevice], str]:
    """Returns the devices that a node can use, and a message about a currently unusable pool of the node, or "".

    Devices with binding conditions come last, as they may prove unusable.
    """
    usual: list[CandidateDevice] = []
    late: list[CandidateDevice] = []
    pool_error = ""
    for pool in pools:
        here = [
            part
            for part in pool.slices
            if part.sharedCounters
            or any(_reaches(x, node, labels) for x in (part.devices if part.perDeviceNodeSelection else [part]))
        ]
        if here and (reason := pool.complaint(here)):
            pool_error = pool_error or f"resource pool {pool.driver}/{pool.name} is currently {reason}"
            continue
        own = [
            CandidateDevice((pool.driver, pool.name, device.name), device, part, pool)
            for part in here
            for device in part.devices
            if not part.perDeviceNodeSelection or _reaches(device, node, labels)
        ]
        (late if any(one.device.bindingConditions for one in own) else usual).extend(own)
    return usual + late, pool_error


def _reaches(place: SliceSpec | Device, node: str, labels: Mapping[str, str]) -> bool:
    if place.nodeSelector is not None:
        return place.nodeSelector.selects(node, labels)
    return place.allNodes or place.nodeName == node


def free_counters(pool: Pool, used: AllocatedDevices) -> Counters:
    """Returns the pool's shared counters minus the consumption of allocated devices (KEP-4815)."""
    left = {
        (shared.name, name): Quantity.parse(counter["value"])
        for part in pool.slices
        for shared in part.sharedCounters
        for name, counter in shared.counters.items()
    }
    for part in pool.slices:
        for device in part.devices:
            place = (pool.driver, pool.name, device.name)
            if device.consumesCounters and (place in used.devices or place in used.shares):
                for key, amount in consumed_counters([device]).items():
                    left[key] -= amount
    return left


def consumed_counters(devices: Iterable[Device]) -> Counters:
    total: dict[tuple[str, str], Quantity] = {}
    for device in devices:
        for use in device.consumesCounters:
            for name, counter in use.counters.items():
                key = (use.counterSet, name)
                total[key] = total.get(key, ZERO) + Quantity.parse(counter["value"])
    return total


def consumed_capacity(wanted: Mapping[str, str], offer: CandidateDevice) -> Amounts | None:
    """Returns the device capacity that a request consumes, rounded up by the requestPolicy (KEP-5075).

    Returns None if the device cannot satisfy the request. Capacity names may have the driver as their domain, or none.
    """
    driver = f"{offer.id[0]}/"
    requested = {name.removeprefix(driver): Quantity.parse(amount) for name, amount in wanted.items()}
    consumed = {}
    for name, capacity in offer.device.capacity.items():
        least, policy = requested.pop(name.removeprefix(driver), None), capacity.get("requestPolicy") or {}
        if least is None and "default" in policy:
            consumed[name] = Quantity.parse(policy["default"])
            continue
        whole = Quantity.parse(capacity["value"])
        least = least or whole
        amount: Quantity | None = least
        if values := policy.get("validValues"):
            amount = next((value for value in map(Quantity.parse, values) if value >= least), None)
        elif limits := policy.get("validRange"):
            amount = _in_steps(least, {key: Quantity.parse(value) for key, value in limits.items()})
        if amount is None or amount > whole:
            return None
        consumed[name] = amount
    return None if requested else consumed


def _in_steps(amount: Quantity, limits: Mapping[str, Quantity]) -> Quantity | None:
    """Rounds the amount up to `min` plus a multiple of `step`. Returns None above `max`."""
    least = limits["min"]
    if amount <= least:
        amount = least
    elif step := limits.get("step"):
        amount = least + step * -((least - amount).nano_value() // step.nano_value())
    return amount if "max" not in limits or amount <= limits["max"] else None
