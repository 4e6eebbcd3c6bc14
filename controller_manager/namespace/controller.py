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
from component_base.tasks import for_each_concurrently
from controller_manager.views import MetadataOnlyObject, Namespace, ObjectList
from kubeclient import discovery
from kubeclient.controller_runner import ImperativeController
from kubeclient.discovery import Resource
from kubeclient.informer import METADATA_LIST, InformerFactory
from kubeclient.rest import MERGE_PATCH, RestClient
from kubeclient.views import Meta

NAMESPACES, FINALIZER = "/api/v1/namespaces", "kubernetes"
MAX_CONCURRENCY = 8
#: For this long after a deletion, another apiserver may still admit new objects into the namespace.
PROPAGATION_SECONDS = 5.0
DISCOVERY_FAILED_MESSAGE = (
    "Discovery failed for some groups, {} failing: unable to retrieve the complete list of server APIs: {}"
)


@dataclass(slots=True)
class RemainingContent:
    """The objects, finalizers and errors left in a terminating namespace after one deletion pass."""

    counts: dict[str, int] = field(default_factory=dict)  # "pods." -> how many
    finalizers: dict[str, int] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)
    #: Messages about remaining objects without finalizers. They count as failures after the grace period.
    unexpected_items: list[str] = field(default_factory=list)
    discovery_error: str = ""
    max_grace_period: int = 0
    #: The kinds to look at again.
    retry_resources: list[Resource] = field(default_factory=list)

    @property
    def is_empty(self) -> bool:
        return not (self.counts or self.failures or self.discovery_error)


class NamespaceController(ImperativeController):
    """Deletes the contents of terminating namespaces, then finalizes them."""

    name = "namespace"

    def __init__(self, informers: InformerFactory, client: RestClient) -> None:
        self._namespaces = informers.informer_for(NAMESPACES, Namespace)
        self._client = client
        self._retry_resources: dict[str, list[Resource]] = {}

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def relevant_fields(namespace: Namespace) -> tuple[object, ...]:
            # Ignore failure messages: they may differ each time, and each sync would immediately trigger the next.
            messages = [
                condition.message for condition in namespace.status.conditions if not condition.type.endswith("Failure")
            ]
            return namespace.metadata.uid, namespace.metadata.deletionTimestamp, namespace.spec, messages

        self._namespaces.add_key_handler(enqueue, change_key=relevant_fields)

    async def sync(self, key: str, now: float) -> float | None:
        namespace = self._namespaces.get(key)
        if namespace is None or not namespace.metadata.deletionTimestamp or FINALIZER not in namespace.spec.finalizers:
            self._retry_resources.pop(key, None)
            return None
        elapsed = now - timestamps.parse_or(namespace.metadata.deletionTimestamp, now)
        # The watch may be late: the name may belong to a new namespace by now.
        current = await self._client.find(f"{NAMESPACES}/{key}")
        if current is None or current["metadata"].get("uid", "") != namespace.metadata.uid:
            return None
        remaining = await self._delete_resources(key, self._retry_resources.pop(key, []), RemainingContent())
        if remaining.is_empty:
            remaining = await self._delete_all_content(key)
        if remaining.is_empty:
            if namespace.spec.finalizers != [FINALIZER] or namespace.metadata.finalizers:
                current = (
                    await self._update_conditions(namespace, remaining, now) or current
                )  # explain why it is still terminating
            return await self._finalize(current, elapsed)
        self._retry_resources[key] = remaining.retry_resources
        await self._update_conditions(namespace, remaining, now)
        # An extension apiserver or webhook may recover at once or after days, so the delay doubles with each attempt.
        wait = elapsed if remaining.discovery_error or remaining.failures else remaining.max_grace_period / 2 + 1
        return max(1.0, min(wait, 15.0))

    async def _finalize(self, current: Obj, elapsed: float) -> float | None:
        if elapsed < PROPAGATION_SECONDS:
            apiservers = await self._client.find(f"{NAMESPACES}/default/endpoints/kubernetes") or {}
            if sum(len(subset.get("addresses") or ()) for subset in apiservers.get("subsets") or ()) > 1:
                return PROPAGATION_SECONDS - elapsed  # then all resources are checked again
        spec = {"finalizers": [f for f in (current.get("spec") or {}).get("finalizers") or () if f != FINALIZER]}
        await self._client.replace(f"{NAMESPACES}/{current['metadata']['name']}/finalize", {**current, "spec": spec})
        return None

    async def _delete_all_content(self, key: str) -> RemainingContent:
        """Deletes all objects in a namespace.

        An unavailable aggregated API blocks completion, since it may hold objects.
        """
        stale: set[str] = set()
        try:
            resources = await discovery.discover_resources(self._client, stale)
        except StatusError as error:
            return RemainingContent(discovery_error=str(error))
        resources = [r for r in resources if r.base not in stale]
        deletable = [
            r for r in resources if r.namespaced and {"delete", "list"} <= set(r.verbs) and r.plural != "events"
        ]
        deletable += [r for r in resources if r.plural == "events" and not r.group]
        # Pods first: stopping them takes longest, and other objects should not disappear while they run (KEP-5080).
        pods = [r for r in deletable if r.plural == "pods" and not r.group]
        remaining = await self._delete_resources(key, pods, RemainingContent())
        if not remaining.counts:
            await self._delete_resources(key, [r for r in deletable if r not in pods], remaining)
        if unavailable := sorted(path.removeprefix("/apis/") for path in stale):
            detail = ", ".join(f"{gv}: stale GroupVersion discovery: {gv}" for gv in unavailable)
            remaining.discovery_error = DISCOVERY_FAILED_MESSAGE.format(len(unavailable), detail)
        return remaining

    async def _delete_resources(
        self, key: str, resources: Sequence[Resource], remaining: RemainingContent
    ) -> RemainingContent:
        await for_each_concurrently(
            resources, lambda resource: self._delete_resource(key, resource, remaining), MAX_CONCURRENCY
        )
        return remaining

    async def _delete_resource(self, key: str, resource: Resource, remaining: RemainingContent) -> None:
        try:
            items = await self._list(key, resource)
            if not items:
                return
            await self._delete(key, resource, items)
            items = await self._list(key, resource)
        except StatusError as error:
            if error.code not in (404, 405):
                remaining.failures.append(str(error))
                remaining.retry_resources.append(resource)
            return
        if items:
            remaining.retry_resources.append(resource)
            name = f"{resource.plural}.{resource.group}"
            remaining.counts[name] = len(items)
            if not any(item.finalizers for item in items):
                gvr = f"{resource.group}/{resource.version}, Resource={resource.plural}"
                remaining.unexpected_items.append(f"unexpected items still remain in namespace: {key} for gvr: {gvr}")
            for item in items:
                remaining.max_grace_period = max(remaining.max_grace_period, item.deletionGracePeriodSeconds or 0)
                for finalizer in item.finalizers:
                    remaining.finalizers[finalizer] = remaining.finalizers.get(finalizer, 0) + 1

    async def _list(self, key: str, resource: Resource) -> list[Meta]:
        response = await self._client.get_bytes(resource.path(key), accept=METADATA_LIST)
        return [
            item.metadata for item in msgspec.json.decode(response, type=ObjectList[MetadataOnlyObject]).items or ()
        ]

    async def _delete(self, key: str, resource: Resource, items: list[Meta]) -> None:
        options = {"apiVersion": "v1", "kind": "DeleteOptions", "propagationPolicy": "Background"}
        if "deletecollection" in resource.verbs:
            # The response lists all deleted objects. Decoding thousands would block the other controllers for seconds.
            body = msgspec.json.encode(options)
            headers = {"Content-Type": "application/json"}
            await self._client.request("DELETE", resource.path(key), content=body, headers=headers)
            return
        for item in items:
            with tolerate(404):
                await self._client.delete(resource.path(key, item.name), options)

    async def _update_conditions(self, namespace: Namespace, remaining: RemainingContent, now: float) -> Obj | None:
        """Patches the namespace's deletion conditions. Returns the updated object, or None if nothing changed."""
        deleted_at = timestamps.parse_or(namespace.metadata.deletionTimestamp, now)
        desired = deletion_conditions(remaining, grace_expired=now >= deleted_at + remaining.max_grace_period)
        current = {c.type: (c.status, c.reason, c.message) for c in namespace.status.conditions}
        if all(current.get(c["type"]) == (c["status"], c["reason"], c["message"]) for c in desired):
            return None
        status = {"conditions": [{**c, "lastTransitionTime": timestamps.format(now)} for c in desired]}
        body = {"metadata": {"uid": namespace.metadata.uid}, "status": status}
        return await self._client.patch(f"{NAMESPACES}/{namespace.metadata.name}/status", body, MERGE_PATCH)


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


def deletion_conditions(remaining: RemainingContent, grace_expired: bool = True) -> list[Obj]:
    failures = sorted(remaining.failures + (remaining.unexpected_items if grace_expired else []))
    failed = f"{len(failures)} remaining: {', '.join(failures)}" if failures else ""
    content = ", ".join(f"{name} has {n} resource instances" for name, n in sorted(remaining.counts.items()))
    finalizers = ", ".join(f"{name} in {n} resource instances" for name, n in sorted(remaining.finalizers.items()))
    details = remaining.discovery_error, "", failed, content, finalizers
    conditions = []
    for (condition_type, (on_success, on_failure)), detail in zip(CONDITION_TEXTS.items(), details, strict=True):
        reason, prefix = on_failure if detail else on_success
        conditions.append(
            {"type": condition_type, "status": str(bool(detail)), "reason": reason, "message": prefix + detail}
        )
    return conditions
