"""Counts the usage of each ResourceQuota again: admission adds to it, and this controller corrects it and subtracts
what is free again (upstream's pkg/controller/resourcequota).

- A count follows at once when an object of a limited kind is deleted; when a pod ends, is resized or leaves a scope;
  when a Service's type changes, or a claim's size or class; and when the limits in a quota's status are not those that
  it wants. New objects cause no count: admission has charged them.
- New limits get a second count, for what was let in during the first. It only adds, so that it undoes no charge.
- All are counted again at intervals.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any
from weakref import WeakSet

from apimachinery import Obj
from apimachinery.errors import StatusError
from apimachinery.quantity import canonical
from apimachinery.resources import ResourceInfo
from controller_manager.views import Pod, ResourceQuota, Service
from kinds.core import quota
from kinds.podspec.resources import Amounts, add, amounts
from kubeclient import discovery
from kubeclient.agreements.devices import DEVICE_CLASSES
from kubeclient.agreements.volumes import CLAIMS, Claim
from kubeclient.discovery import Resource
from kubeclient.informer import Informer, Informers
from kubeclient.rest import RestClient
from kubeclient.runner import Syncer

RECOUNT_SECONDS = 30.0
RECOUNT_PODS_SECONDS = 300.0


class ResourceQuotaController(Syncer):
    name = "resourcequota"

    def __init__(self, informers: Informers, client: RestClient) -> None:
        self._client = client
        self._quotas = informers.of("/api/v1/resourcequotas", ResourceQuota)
        self._pods = informers.of("/api/v1/pods", Pod)
        self._claims = informers.of(CLAIMS, Claim)
        self._services = informers.of("/api/v1/services", Service)
        self._informers = informers
        #: Those whose deletions cause a count. They end with their kind.
        self._followed = WeakSet[Informer[Any]]()
        #: The uids of pods whose containers have changed. Each later change may tell that they use less now.
        self._changed: set[str] = set()
        self._enqueue: Callable[[str], None] = lambda key: None

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def on_quota(old: ResourceQuota | None, new: ResourceQuota | None) -> None:
            # Admission charges a quota before it stores the object: a count just then would undo the charge.
            if old is not None and new is not None and new.status.hard == new.spec.hard:
                return
            enqueue((new or old).metadata.key)  # type: ignore[union-attr]

        def size(claim: Claim) -> tuple[object, ...]:
            return claim.spec.resources, claim.status.capacity, claim.attributes_classes

        self._enqueue = enqueue
        self._quotas.add_handler(on_quota)
        self._follow(self._pods, self._pod_uses_less)
        self._follow(self._claims, lambda old, new: size(old) != size(new))
        self._follow(self._services, lambda old, new: old.spec.type != new.spec.type)

    def _follow(self, informer: Informer[Any], uses_less: Callable[[Any, Any], bool] = lambda old, new: False) -> None:
        """Counts after a deletion, and after a change for which `uses_less` is true."""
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

    async def sync(self, key: str, now: float, only_adds: bool = False) -> float | None:
        if (found := self._quotas.get(key)) is None:
            return None
        namespace, path = found.metadata.namespace, found.metadata.path(self._quotas.path)
        stored = await self._client.get(path)
        hard = (stored.get("spec") or {}).get("hard") or {}
        kinds = limited_kinds(hard)
        if custom := uncounted(hard, kinds):
            listed = [one for one in await discovery.resources(self._client) if _count_name(one) in custom]
            kinds += [ResourceInfo(r.group, r.version, r.kind, r.plural, namespaced=r.namespaced) for r in listed]
        used: Amounts = {name: quota.ZERO for name in hard}
        refusals: dict[str, StatusError] = {}
        for info in kinds:
            if (informer := self._informers.collected.get(info.path(), self._informers.at(info.path()))) is not None:
                self._follow(informer)
            try:
                items, around = await self._items(info.path(namespace)), quota.ALONE
            except StatusError as error:  # as without a conversion webhook; the other kinds are still counted
                refusals |= {name: error for name in hard if quota.concerns(info.group, info.plural, name)}
                continue
            if (info.group, info.plural) == quota.DEVICE_CLAIMS:
                needs_pods = any(map(quota.served_pod, items))
                pods = await self._items(f"/api/v1/namespaces/{namespace}/pods") if needs_pods else ()
                pod = {one["metadata"]["name"]: one for one in pods}.get
                around = quota.Around(await self._items(DEVICE_CLASSES), pod, partial(tuple, items))
            count(stored, info, items, used, now, around)
        limits = {name: canonical(amount) for name, amount in hard.items()}
        before = (stored.get("status") or {}).get("used") or {}
        least = amounts(before) if only_adds else {}
        told = {name: str(max(one, least.get(name, one))) for name, one in used.items() if name not in refusals}
        status = {"hard": limits, "used": told | {name: before[name] for name in refusals if name in before}}
        if stored.get("status") != status:
            # Written with the resourceVersion that was read, so that a charge by admission in between is not lost.
            await self._client.replace(f"{path}/status", {**stored, "status": status})
        if refusals:
            raise next(iter(refusals.values()))
        if not only_adds and ((stored.get("status") or {}).get("hard") or {}) != limits:
            return await self.sync(key, now, only_adds=True)
        return RECOUNT_PODS_SECONDS if all(info.plural == "pods" for info in kinds) else RECOUNT_SECONDS

    async def _items(self, path: str) -> Sequence[Obj]:
        """None if the apiserver does not serve the kind: --runtime-config may switch it off."""
        return (await self._client.find(path) or {}).get("items") or ()


def limited_kinds(hard: Iterable[str]) -> list[ResourceInfo]:
    """The kinds to which a name in `hard` applies, each in one version."""
    from kinds.resources import RESOURCES  # 2 MB, which clusters without quotas save

    found: dict[tuple[str, str], ResourceInfo] = {}
    for info in RESOURCES:
        key = (info.group, info.plural)
        if info.namespaced and info.is_stored and any(quota.concerns(*key, name) for name in hard):
            found.setdefault(key, info)
    return list(found.values())


def uncounted(hard: Iterable[str], kinds: Iterable[ResourceInfo]) -> set[str]:
    """The names `count/<plural>.<group>` of none of these kinds: they are about custom kinds, or about nothing."""
    known = {_count_name(info) for info in kinds}
    return {name for name in hard if name.startswith("count/") and "." in name} - known


def _count_name(one: ResourceInfo | Resource) -> str:
    return f"count/{one.plural}.{one.group}"


def count(
    stored: Obj, info: ResourceInfo, items: Iterable[Obj], used: Amounts, now: float, around: quota.Around
) -> None:
    """Adds the usage of the objects to `used`, as far as the quota limits it."""
    hard = (stored.get("spec") or {}).get("hard") or {}
    for item in items:
        if quota.covers(stored, hard, info.group, info.plural, item):
            counted = quota.usage(info.group, info.plural, item, now, around)
            add(used, {name: amount for name, amount in counted.items() if name in used})
