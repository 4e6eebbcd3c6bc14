"""Recalculates the usage of ResourceQuotas: admission only adds usage, and this controller corrects and releases it.

- Usage is recalculated at once when an object of a limited kind is deleted; when a pod terminates, is resized or leaves
  a scope; when a Service's type or a PVC's size or class changes; and when status.hard differs from spec.hard. New
  objects trigger nothing, since admission has charged them.
- If admission charges the quota during a recalculation, the write is conservative: it only subtracts what counted
  objects have freed since. So is the second pass after new limits, which covers objects admitted during the first.
  Neither undoes a charge.
- All quotas are also resynced periodically.

Upstream: pkg/controller/resourcequota.
"""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any
from weakref import WeakSet

import msgspec

from apimachinery import Obj
from apimachinery.errors import StatusError, modified, tolerate
from apimachinery.quantity import canonical
from apimachinery.resources import ResourceInfo
from controller_manager.views import ObjectList, Pod, ResourceQuota, Service
from kinds.core import quota
from kinds.podspec.resources import ResourceList, add, amounts
from kubeclient import discovery
from kubeclient.contracts.devices import DEVICE_CLASSES
from kubeclient.contracts.volumes import CLAIMS, PersistentVolumeClaim
from kubeclient.informer import SLICE, Informer, InformerFactory
from kubeclient.rest import RestClient
from kubeclient.runner import ImperativeController

RECOUNT_SECONDS = 30.0
RECOUNT_PODS_SECONDS = 300.0
#: After counting at least this many objects, a quota's next sync is delayed per object, which batches deletions.
MANY, REST_SECONDS = 500, 0.0002
#: Attempts at a conservative write before everything is recalculated.
ATTEMPTS = 10
#: The uid and usage of objects by the hash of their JSON.
Usages = dict[int, tuple[str, ResourceList]]


class _Count(msgspec.Struct):
    """A quota's last usage calculation. Only objects that have changed since are evaluated again."""

    at: float = 0.0
    spec: Obj | None = None
    usages: Usages = {}
    #: What counted objects no longer use, and the status still includes.
    freed: ResourceList = {}


class ResourceQuotaController(ImperativeController):
    name = "resourcequota"

    def __init__(self, informers: InformerFactory, client: RestClient) -> None:
        self._client = client
        self._quotas = informers.of("/api/v1/resourcequotas", ResourceQuota)
        self._pods = informers.of("/api/v1/pods", Pod)
        self._claims = informers.of(CLAIMS, PersistentVolumeClaim)
        self._services = informers.of("/api/v1/services", Service)
        self._informers = informers
        #: The informers whose delete events trigger a recalculation. Each disappears with its kind.
        self._followed = WeakSet[Informer[Any]]()
        #: The UIDs of pods whose containers have changed. Any later update may lower their usage.
        self._changed: set[str] = set()
        self._counted: dict[str, _Count] = {}
        self._enqueue: Callable[[str], None] = lambda key: None

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def on_quota(old: ResourceQuota | None, new: ResourceQuota | None) -> None:
            # Admission charges a quota before it stores the object: a count just then would undo the charge.
            if old is not None and new is not None and new.status.hard == new.spec.hard:
                return
            enqueue((new or old).metadata.key)  # type: ignore[union-attr]

        def size(claim: PersistentVolumeClaim) -> tuple[object, ...]:
            return claim.spec.resources, claim.status.capacity, claim.attributes_classes

        self._enqueue = enqueue
        self._quotas.add_handler(on_quota)
        self._follow(self._pods, self._pod_uses_less)
        self._follow(self._claims, lambda old, new: size(old) != size(new))
        self._follow(self._services, lambda old, new: old.spec.type != new.spec.type)

    def _follow(self, informer: Informer[Any], uses_less: Callable[[Any, Any], bool] = lambda old, new: False) -> None:
        """Enqueues the namespace's quotas after a deletion, and after an update for which `may_free_quota` is true."""
        if informer in self._followed:
            return
        self._followed.add(informer)

        def on_change(old: Any, new: Any) -> None:
            if old is not None and (new is None or uses_less(old, new)):
                for one in self._quotas.in_namespace(old.metadata.namespace):
                    self._enqueue(one.metadata.key)
            if new is None:
                self._changed.discard(old.metadata.uid)

        informer.add_handler(on_change)

    def _pod_uses_less(self, old: Pod, new: Pod) -> bool:
        # Being bound and being deleted change the generation, too.
        if old.metadata.generation != new.metadata.generation and (
            (old.spec.nodeName, old.metadata.deletionTimestamp) == (new.spec.nodeName, new.metadata.deletionTimestamp)
        ):
            self._changed.add(new.metadata.uid)
        return new.is_terminal != old.is_terminal or new.metadata.uid in self._changed

    async def sync(self, key: str, now: float, is_second: bool = False) -> float | None:
        if (found := self._quotas.get(key)) is None:
            self._counted.pop(key, None)
            return None
        last = self._counted.get(key, _Count())
        may_rest = len(last.usages) >= MANY and not is_second and found.status.hard == found.spec.hard
        if may_rest and last.at <= now < (rested := last.at + len(last.usages) * REST_SECONDS):
            return rested - now
        namespace, path = found.metadata.namespace, found.metadata.path(self._quotas.path)
        stored = await self._client.get(path)
        hard = (stored.get("spec") or {}).get("hard") or {}
        kinds = limited_kinds(hard)
        if custom := uncounted(hard, kinds):
            served = {f"count/{r.group_resource}": r for r in await discovery.resources(self._client) if r.namespaced}
            named = [one for name, one in served.items() if name in custom]
            kinds += [ResourceInfo(r.group, r.version, r.kind, r.plural, namespaced=True) for r in named]
        used: ResourceList = {name: quota.ZERO for name in hard}
        last, usages = last if last.spec == stored.get("spec") else _Count(), Usages()
        list_errors: dict[str, StatusError] = {}
        for info in kinds:
            if (informer := self._informers.collected.get(info.path(), self._informers.at(info.path()))) is not None:
                self._follow(informer)
            try:
                items = await self._items(info.path(namespace))
            except StatusError as error:  # as without a conversion webhook; the other kinds are still counted
                list_errors |= {name: error for name in hard if quota.concerns(info.group, info.plural, name)}
                continue
            if (info.group, info.plural) == quota.DEVICE_CLAIMS:
                await self._count_devices(stored, info, [*map(msgspec.json.decode, items)], used, now)
                continue
            for number, raw in enumerate(items, 1):
                # The usage of a deleted pod ends with its grace period, so the time is part of its state.
                mark = hash((info.group_resource, text := bytes(raw), b'"deletionTimestamp"' in text and now))
                if (known := last.usages.get(mark)) is None:
                    item = msgspec.json.decode(text)
                    known = item["metadata"].get("uid", ""), usage_of(stored, info, item, now, quota.EMPTY_CONTEXT)
                usages[mark] = known
                add(used, known[1])
                if number % SLICE == 0:
                    await asyncio.sleep(0)
        used = {name: one for name, one in used.items() if name not in list_errors}
        # No pause after an error: it would count as a success, and the retry backoff would never grow.
        count = self._counted[key] = _Count(0.0 if list_errors else now, stored.get("spec"), usages)
        freed = _freed(last, usages, used)
        is_overtaken = not await self._write(path, stored, used, freed if is_second else None)
        if is_overtaken and not await self._give_back(path, stored, used, freed):
            count.freed = freed
        if list_errors:
            raise next(iter(list_errors.values()))
        if not is_second and amounts((stored.get("status") or {}).get("hard")) != amounts(hard):
            await self.sync(key, now, is_second=True)
        if is_overtaken:  # only a pass without a concurrent charge releases objects that no pass has seen
            raise modified("resourcequotas", "", found.metadata.name)
        return RECOUNT_PODS_SECONDS if not custom and all(info.plural == "pods" for info in kinds) else RECOUNT_SECONDS

    async def _give_back(self, path: str, counted: Obj, used: ResourceList, freed: ResourceList) -> bool:
        """Subtracts `freed` in a quick read-modify-write, which rarely conflicts with admission.

        Returns its success.
        """
        for _ in range(ATTEMPTS):
            stored = await self._client.get(path)
            if stored.get("spec") == counted.get("spec") and await self._write(path, stored, used, freed):
                return True
        return False

    async def _write(self, path: str, stored: Obj, used: ResourceList, freed: ResourceList | None) -> bool:
        """Writes the usage, and returns False on a conflict. With `freed`, usage drops by at most that."""
        hard, before = (stored.get("spec") or {}).get("hard") or {}, (stored.get("status") or {}).get("used") or {}
        least = {} if freed is None else _less(amounts(before), freed)
        reported = {name: before[name] for name in hard if name in before}  # stays if its kind could not be listed
        reported |= {name: str(max(one, least.get(name, one))) for name, one in used.items()}
        status = {"hard": {name: canonical(amount) for name, amount in hard.items()}, "used": reported}
        with tolerate(409):
            if stored.get("status") != status:
                await self._client.replace(f"{path}/status", {**stored, "status": status})
            return True
        return False

    async def _count_devices(
        self, stored: Obj, info: ResourceInfo, claims: list[Obj], used: ResourceList, now: float
    ) -> None:
        """Adds the usage of ResourceClaims to `used`. It depends on other objects too, so it is not cached."""
        path = f"/api/v1/namespaces/{stored['metadata']['namespace']}/pods"
        pods = map(msgspec.json.decode, await self._items(path) if any(map(quota.owner_pod, claims)) else ())
        classes = [*map(msgspec.json.decode, await self._items(DEVICE_CLASSES))]
        around = quota.ResourceClaimContext(
            classes, {one["metadata"]["name"]: one for one in pods}.get, partial(tuple, claims)
        )
        for claim in claims:
            add(used, usage_of(stored, info, claim, now, around))

    async def _items(self, path: str) -> Sequence[msgspec.Raw]:
        """Lists undecoded objects. The result is empty if the kind is not served, as with --runtime-config."""
        with tolerate(404):
            return msgspec.json.decode(await self._client.get_bytes(path), type=ObjectList[msgspec.Raw]).items or ()
        return ()


def _freed(last: _Count, usages: Usages, names: Iterable[str]) -> ResourceList:
    """Returns the usage still to be released, plus what the objects of the last snapshot no longer use."""
    freed, present = dict(last.freed), dict(usages.values())
    for mark in last.usages.keys() - usages.keys():
        uid, usage = last.usages[mark]
        add(freed, _less(usage, present.get(uid, {})))
    return {name: freed[name] for name in names if name in freed}


def _less(whole: ResourceList, part: ResourceList) -> ResourceList:
    return {name: max(one - part.get(name, quota.ZERO), quota.ZERO) for name, one in whole.items()}


def limited_kinds(hard: Iterable[str]) -> list[ResourceInfo]:
    """Returns the built-in kinds that a quota's spec.hard limits, each in one version."""
    from kinds.resources import RESOURCES  # 2 MB, which clusters without quotas save

    found: dict[str, ResourceInfo] = {}
    for info in RESOURCES:
        if info.namespaced and info.is_stored and any(quota.concerns(info.group, info.plural, name) for name in hard):
            found.setdefault(info.group_resource, info)
    return list(found.values())


def uncounted(hard: Iterable[str], kinds: Iterable[ResourceInfo]) -> set[str]:
    """Returns the `count/<plural>.<group>` limits that match none of `kinds`: custom resources, or unknown names."""
    known = {f"count/{info.group_resource}" for info in kinds}
    return {name for name in hard if name.startswith("count/") and "." in name} - known


def usage_of(
    stored: Obj, info: ResourceInfo, item: Obj, now: float, around: quota.ResourceClaimContext
) -> ResourceList:
    """The usage of an object, as far as the quota limits it."""
    hard = (stored.get("spec") or {}).get("hard") or {}
    if not quota.covers(stored, hard, info.group, info.plural, item):
        return {}
    return {name: one for name, one in quota.usage(info.group, info.plural, item, now, around).items() if name in hard}
