"""What nodes can use of the pools of devices that drivers publish in ResourceSlices. Pure."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from apimachinery.quantity import ZERO, Quantity
from kubeclient.agreements.devices import Device, DeviceId, DeviceResult, ResourceSlice, SliceSpec

#: By the names of a set and of a counter in it.
Counters = Mapping[tuple[str, str], Quantity]
#: By the names of capacities.
Amounts = Mapping[str, Quantity]


@dataclass(frozen=True, slots=True, eq=False)
class Pool:
    """The newest generation of a pool; its slices by name, in which order drivers want devices to be used."""

    driver: str
    name: str
    slices: Sequence[SliceSpec]

    def complaint(self, here: Sequence[SliceSpec]) -> str:
        """Why no device of the pool can be used now; `here` are the slices that a node reaches."""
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
class Offer:
    id: DeviceId
    device: Device
    slice: SliceSpec
    pool: Pool


@dataclass(frozen=True, slots=True)
class InUse:
    """What claims have. Devices of which several may have shares are in `shares`, with what is taken of them."""

    devices: Counter[DeviceId] = field(default_factory=Counter)
    shares: dict[DeviceId, dict[str, Quantity]] = field(default_factory=dict)
    _sharing: Counter[DeviceId] = field(default_factory=Counter)

    def count(self, results: Sequence[DeviceResult], step: int) -> None:
        """`step` is 1 when a claim gets them, and -1 when it gives them back. After an error, none is counted."""
        held = [one for one in results if not one.adminAccess]  # which leaves a device free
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


def newest(slices: Iterable[ResourceSlice]) -> list[Pool]:
    """By driver and name, in which order they are used."""
    parts: dict[tuple[str, str], list[ResourceSlice]] = defaultdict(list)
    for one in slices:
        parts[one.spec.driver, one.spec.pool.name].append(one)
    found = []
    for key, given in sorted(parts.items()):
        generation = max(one.spec.pool.generation for one in given)
        current = [one for one in given if one.spec.pool.generation == generation]
        found.append(Pool(*key, [one.spec for one in sorted(current, key=lambda one: one.metadata.name)]))
    return found


def offers(pools: Iterable[Pool], node: str, labels: Mapping[str, str]) -> tuple[list[Offer], str]:
    """The devices that a node can use, those with binding conditions last, as they may prove to be unusable.

    Also a sentence about a pool that has devices for the node, but cannot be used now; "" if there is none.
    """
    usual: list[Offer] = []
    late: list[Offer] = []
    trouble = ""
    for pool in pools:
        here = [
            part
            for part in pool.slices
            if part.sharedCounters
            or any(_reaches(x, node, labels) for x in (part.devices if part.perDeviceNodeSelection else [part]))
        ]
        if here and (complaint := pool.complaint(here)):
            trouble = trouble or f"resource pool {pool.driver}/{pool.name} is currently {complaint}"
            continue
        own = [
            Offer((pool.driver, pool.name, device.name), device, part, pool)
            for part in here
            for device in part.devices
            if not part.perDeviceNodeSelection or _reaches(device, node, labels)
        ]
        (late if any(one.device.bindingConditions for one in own) else usual).extend(own)
    return usual + late, trouble


def _reaches(place: SliceSpec | Device, node: str, labels: Mapping[str, str]) -> bool:
    if place.nodeSelector is not None:
        return place.nodeSelector.selects(node, labels)
    return place.allNodes or place.nodeName == node


def free_counters(pool: Pool, used: InUse) -> Counters:
    """What the claimed devices have left of the pool's shared counters (KEP-4815)."""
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


def consumed_capacity(wanted: Mapping[str, str], offer: Offer) -> Amounts | None:
    """What a request takes of each capacity, in the steps that the device gives; None if it cannot (KEP-5075).

    Names may have the driver as their domain, or none.
    """
    driver = f"{offer.id[0]}/"
    asked = {name.removeprefix(driver): Quantity.parse(amount) for name, amount in wanted.items()}
    found = {}
    for name, capacity in offer.device.capacity.items():
        least, policy = asked.pop(name.removeprefix(driver), None), capacity.get("requestPolicy") or {}
        if least is None and "default" in policy:
            found[name] = Quantity.parse(policy["default"])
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
        found[name] = amount
    return None if asked else found


def _in_steps(amount: Quantity, limits: Mapping[str, Quantity]) -> Quantity | None:
    """The amount rounded up to `min` and so many times `step`; None beyond `max`."""
    least = limits["min"]
    if amount <= least:
        amount = least
    elif step := limits.get("step"):
        amount = least + step * -((least - amount).nano_value() // step.nano_value())
    return amount if "max" not in limits or amount <= limits["max"] else None
