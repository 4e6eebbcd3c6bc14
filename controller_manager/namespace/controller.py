"""Deletes the contents of a terminating namespace, and removes its finalizer once nothing is left.

As in upstream, the namespace's conditions report what remains. Retries only list the resources that still had objects,
so a namespace that waits weeks for a finalizer is cheap. Before finalizing, all resources are discovered and checked
again, since new ones may have appeared.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

import msgspec

from apimachinery import Obj, timestamps
from apimachinery.errors import StatusError, tolerate
from component_base.tasks import for_each
from controller_manager.views import AnyObject, Namespace, ObjectList
from kubeclient import discovery
from kubeclient.discovery import Resource
from kubeclient.informer import METADATA_LIST, InformerFactory
from kubeclient.rest import MERGE, RestClient
from kubeclient.runner import ImperativeController
from kubeclient.views import Meta

NAMESPACES, FINALIZER = "/api/v1/namespaces", "kubernetes"
MAX_CONCURRENCY = 8
#: For this long after a deletion, another apiserver may still admit new objects into the namespace.
PROPAGATION_SECONDS = 5.0
STALE = "Discovery failed for some groups, {} failing: unable to retrieve the complete list of server APIs: {}"


@dataclass(slots=True)
class RemainingContent:
    """The objects, finalizers and errors left in a terminating namespace after one deletion pass."""

    counts: dict[str, int] = field(default_factory=dict)  # "pods." -> how many
    finalizers: dict[str, int] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)
    #: Messages about remaining objects without finalizers. They count as failures after the grace period.
    held_by_nobody: list[str] = field(default_factory=list)
    discovery: str = ""
    longest_grace: int = 0
    #: The kinds to look at again.
    kinds: list[Resource] = field(default_factory=list)

    @property
    def is_clean(self) -> bool:
        return not (self.counts or self.failures or self.discovery)


class NamespaceController(ImperativeController):
    """Deletes the contents of terminating namespaces, then finalizes them."""

    name = "namespace"

    def __init__(self, informers: InformerFactory, client: RestClient) -> None:
        self._namespaces = informers.of(NAMESPACES, Namespace)
        self._client = client
        self._left: dict[str, list[Resource]] = {}

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def shown(one: Namespace) -> tuple[object, ...]:
            # Ignore failure messages: they may differ each time, and each sync would immediately trigger the next.
            left = [condition.message for condition in one.status.conditions if not condition.type.endswith("Failure")]
            return one.metadata.uid, one.metadata.deletionTimestamp, one.spec, left

        self._namespaces.add_key_handler(enqueue, shown=shown)

    async def sync(self, key: str, now: float) -> float | None:
        namespace = self._namespaces.get(key)
        if namespace is None or not namespace.metadata.deletionTimestamp or FINALIZER not in namespace.spec.finalizers:
            self._left.pop(key, None)
            return None
        lasted = now - timestamps.parse_or(namespace.metadata.deletionTimestamp, now)
        # The watch may be late: the name may belong to a new namespace by now.
        current = await self._client.find(f"{NAMESPACES}/{key}")
        if current is None or current["metadata"].get("uid", "") != namespace.metadata.uid:
            return None
        remains = await self._empty_kinds(key, self._left.pop(key, []), RemainingContent())
        if remains.is_clean:
            remains = await self._empty(key)
        if remains.is_clean:
            if namespace.spec.finalizers != [FINALIZER] or namespace.metadata.finalizers:
                current = await self._report(namespace, remains, now) or current  # explain why it is still terminating
            return await self._finalize(current, lasted)
        self._left[key] = remains.kinds
        await self._report(namespace, remains, now)
        # An extension apiserver or webhook may recover at once or after days, so the delay doubles with each attempt.
        wait = lasted if remains.discovery or remains.failures else remains.longest_grace / 2 + 1
        return max(1.0, min(wait, 15.0))

    async def _finalize(self, current: Obj, lasted: float) -> float | None:
        if lasted < PROPAGATION_SECONDS:
            known = await self._client.find(f"{NAMESPACES}/default/endpoints/kubernetes") or {}
            if sum(len(one.get("addresses") or ()) for one in known.get("subsets") or ()) > 1:
                return PROPAGATION_SECONDS - lasted  # then all resources are checked again
        spec = {"finalizers": [f for f in (current.get("spec") or {}).get("finalizers") or () if f != FINALIZER]}
        await self._client.replace(f"{NAMESPACES}/{current['metadata']['name']}/finalize", {**current, "spec": spec})
        return None

    async def _empty(self, key: str) -> RemainingContent:
        """Deletes all objects in a namespace.

        An unavailable aggregated API blocks completion, since it may hold objects.
        """
        stale: set[str] = set()
        try:
            kinds = await discovery.resources(self._client, stale)
        except StatusError as error:
            return RemainingContent(discovery=str(error))
        kinds = [one for one in kinds if one.base not in stale]
        doomed = [r for r in kinds if r.namespaced and {"delete", "list"} <= set(r.verbs) and r.plural != "events"]
        doomed += [r for r in kinds if r.plural == "events" and not r.group]
        # Pods first: stopping them takes longest, and other objects should not disappear while they run (KEP-5080).
        pods = [r for r in doomed if r.plural == "pods" and not r.group]
        remains = await self._empty_kinds(key, pods, RemainingContent())
        if not remains.counts:
            await self._empty_kinds(key, [r for r in doomed if r not in pods], remains)
        if down := sorted(path.removeprefix("/apis/") for path in stale):
            text = ", ".join(f"{one}: stale GroupVersion discovery: {one}" for one in down)
            remains.discovery = STALE.format(len(down), text)
        return remains

    async def _empty_kinds(self, key: str, kinds: Sequence[Resource], remains: RemainingContent) -> RemainingContent:
        await for_each(kinds, lambda kind: self._empty_kind(key, kind, remains), MAX_CONCURRENCY)
        return remains

    async def _empty_kind(self, key: str, resource: Resource, remains: RemainingContent) -> None:
        try:
            items = await self._list(key, resource)
            if not items:
                return
            await self._delete(key, resource, items)
            items = await self._list(key, resource)
        except StatusError as error:
            if error.code not in (404, 405):
                remains.failures.append(str(error))
                remains.kinds.append(resource)
            return
        if items:
            remains.kinds.append(resource)
            name = f"{resource.plural}.{resource.group}"
            remains.counts[name] = len(items)
            if not any(item.finalizers for item in items):
                what = f"{resource.group}/{resource.version}, Resource={resource.plural}"
                remains.held_by_nobody.append(f"unexpected items still remain in namespace: {key} for gvr: {what}")
            for item in items:
                remains.longest_grace = max(remains.longest_grace, item.deletionGracePeriodSeconds or 0)
                for finalizer in item.finalizers:
                    remains.finalizers[finalizer] = remains.finalizers.get(finalizer, 0) + 1

    async def _list(self, key: str, resource: Resource) -> list[Meta]:
        response = await self._client.get_bytes(resource.path(key), accept=METADATA_LIST)
        return [one.metadata for one in msgspec.json.decode(response, type=ObjectList[AnyObject]).items or ()]

    async def _delete(self, key: str, resource: Resource, items: list[Meta]) -> None:
        options = {"apiVersion": "v1", "kind": "DeleteOptions", "propagationPolicy": "Background"}
        if "deletecollection" in resource.verbs:
            # The response lists all deleted objects. Decoding thousands would block the other controllers for seconds.
            body, headers = msgspec.json.encode(options), {"Content-Type": "application/json"}
            await self._client.request("DELETE", resource.path(key), content=body, headers=headers)
            return
        for item in items:
            with tolerate(404):
                await self._client.delete(resource.path(key, item.name), options)

    async def _report(self, namespace: Namespace, remains: RemainingContent, now: float) -> Obj | None:
        """Patches the namespace's deletion conditions. Returns the updated object, or None if nothing changed."""
        deleted = timestamps.parse_or(namespace.metadata.deletionTimestamp, now)
        wanted = conditions_of(remains, is_late=now >= deleted + remains.longest_grace)
        shown = {c.type: (c.status, c.reason, c.message) for c in namespace.status.conditions}
        if all(shown.get(c["type"]) == (c["status"], c["reason"], c["message"]) for c in wanted):
            return None
        status = {"conditions": [{**one, "lastTransitionTime": timestamps.format(now)} for one in wanted]}
        body = {"metadata": {"uid": namespace.metadata.uid}, "status": status}
        return await self._client.patch(f"{NAMESPACES}/{namespace.metadata.name}/status", body, MERGE)


#: Condition type -> (reason, message) on success, and (reason, message prefix) on failure.
CONDITION_TEXTS = {
    "NamespaceDeletionDiscoveryFailure": (
        ("ResourcesDiscovered", "All resources successfully discovered"),
        ("DiscoveryFailed", ""),
    ),
    "NamespaceDeletionGroupVersionParsingFailure": (
        ("ParsedGroupVersions", "All legacy kube types successfully parsed"),
        ("GroupVersionParsingFailed", ""),
    ),
    "NamespaceDeletionContentFailure": (
        ("ContentDeleted", "All content successfully deleted, may be waiting on finalization"),
        ("ContentDeletionFailed", "Failed to delete all resource types, "),
    ),
    "NamespaceContentRemaining": (
        ("ContentRemoved", "All content successfully removed"),
        ("SomeResourcesRemain", "Some resources are remaining: "),
    ),
    "NamespaceFinalizersRemaining": (
        ("ContentHasNoFinalizers", "All content-preserving finalizers finished"),
        ("SomeFinalizersRemain", "Some content in the namespace has finalizers remaining: "),
    ),
}


def conditions_of(remains: RemainingContent, is_late: bool = True) -> list[Obj]:
    failures = sorted(remains.failures + (remains.held_by_nobody if is_late else []))
    failed = f"{len(failures)} remaining: {', '.join(failures)}" if failures else ""
    content = ", ".join(f"{name} has {n} resource instances" for name, n in sorted(remains.counts.items()))
    holders = ", ".join(f"{name} in {n} resource instances" for name, n in sorted(remains.finalizers.items()))
    problems = remains.discovery, "", failed, content, holders
    found = []
    for (kind, (good, bad)), problem in zip(CONDITION_TEXTS.items(), problems, strict=True):
        reason, text = bad if problem else good
        found.append({"type": kind, "status": str(bool(problem)), "reason": reason, "message": text + problem})
    return found
