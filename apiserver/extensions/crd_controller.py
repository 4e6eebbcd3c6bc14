"""The CRD controller: accepts names, sets conditions, and deletes the custom resources of a terminating CRD."""

import asyncio
import logging
from collections.abc import Callable

from apimachinery import Obj
from apimachinery.conditions import is_true
from apimachinery.errors import StatusError, tolerate
from apiserver.extensions import conditions
from apiserver.extensions.crd_registry import CRDS, CRDRegistry
from apiserver.registry import deletion
from apiserver.registry.objects import StoredObjects
from apiserver.registry.writer import WriteContext, Writer
from apiserver.storage.reflector import Reflector
from apiserver.storage.watch_cache import DELETED, Change
from component_base.clock import Clock
from component_base.rpc import RpcError
from component_base.tasks import spawn

log = logging.getLogger(__name__)

RETRY_SECONDS = 1.0
#: How long to wait for custom resources to disappear before reporting it in the status, and the polling interval.
DELETION_TIMEOUT_SECONDS, POLL_SECONDS = 60.0, 0.05
WORKERS = 16


def _needs_finalizing(definition: Obj) -> bool:
    metadata = definition["metadata"]
    return bool(metadata.get("deletionTimestamp")) and deletion.CLEANUP in (metadata.get("finalizers") or ())


class CRDController:
    """Reconciles CRD status and finalizers. Runs in every apiserver; all compute the same, and one wins each write."""

    def __init__(
        self, feed: Reflector, objects: StoredObjects, writer: Writer, kinds: CRDRegistry, clock: Clock
    ) -> None:
        self._feed = feed
        self._objects = objects
        self._writer = writer
        self._kinds = kinds
        self._clock = clock
        #: Group -> CRD name -> accepted names.
        self._names: dict[str, dict[str, Obj]] = {}
        self._dirty: dict[str, None] = {}
        self._bell = asyncio.Event()
        self._emptying: dict[str, asyncio.Task[None]] = {}
        feed.cache(CRDS).listen(self._hear)

    def _hear(self, change: Change) -> None:
        obj = change.entry.peek()
        name, group = obj["metadata"]["name"], obj["spec"]["group"]
        granted = self._names.setdefault(group, {})
        before = granted.get(name)
        if name in self._emptying and (change.type == DELETED or not _needs_finalizing(obj)):
            self._emptying.pop(name).cancel()  # it would otherwise act on a recreated CRD
        if change.type == DELETED:
            granted.pop(name, None)
        else:
            granted[name] = (obj.get("status") or {}).get("acceptedNames") or {}
            self._mark(name)
        if before and granted.get(name) != before:  # another CRD may be waiting for these names
            for other in granted:
                self._mark(other)

    def _mark(self, name: str) -> None:
        self._dirty[name] = None
        self._bell.set()

    async def run(self) -> None:
        """Processes the queue of changed CRDs forever."""
        while True:
            await self._bell.wait()
            self._bell.clear()
            await self._feed.ready.wait()
            while self._dirty:
                name = next(iter(self._dirty))
                del self._dirty[name]
                try:
                    await self._sync(name)
                except (StatusError, RpcError) as error:
                    log.warning("failed to sync CustomResourceDefinition %s: %s; retrying", name, error)
                    self._mark(name)
                    await self._clock.sleep(RETRY_SECONDS)

    async def _sync(self, name: str) -> None:
        obj = self._read(name)
        if obj is None:
            return
        if obj["metadata"].get("deletionTimestamp"):
            if _needs_finalizing(obj) and (name not in self._emptying or self._emptying[name].done()):
                self._emptying[name] = spawn(self._empty(name), f"delete the instances of {name}")
            return

        def change(current: Obj) -> Obj | None:
            group = self._names.get(current["spec"]["group"], {})
            used = conditions.UsedNames(names for other, names in group.items() if other != name)
            return current if conditions.update_status(current, used, self._clock.now()) else None

        await self._write(name, change)

    def _read(self, name: str) -> Obj | None:
        """Decodes a CRD from the cache. The result is not kept, since schemas may be large."""
        entry = self._feed.cache(CRDS).get("", name)
        return entry.peek() if entry is not None else None

    async def _write(self, name: str, change: Callable[[Obj], Obj | None]) -> None:
        with tolerate(404):
            written = await self._objects.update_raw(CRDS, "", name, change)
            if self._read(name) is not None:  # otherwise it was deleted meanwhile: its names stay free
                names = (written.get("status") or {}).get("acceptedNames") or {}
                self._names.setdefault(written["spec"]["group"], {})[name] = names

    # -- Deletion

    async def _empty(self, name: str) -> None:
        """Deletes all custom resources of a terminating CRD and removes its finalizer, retrying until done."""
        while True:
            try:
                await self._say(name, "InstanceDeletionInProgress", "CustomResource deletion is in progress")
                if not is_true(self._read(name) or {}, "Established"):
                    return await self._say(name, "NeverEstablished", "resource was never established", is_over=True)
                problem = await self._delete_instances(name)
                if problem is None:
                    return await self._say(name, "InstanceDeletionCompleted", "removed all instances", is_over=True)
                await self._say(name, *problem)
            except (StatusError, RpcError, TimeoutError) as error:
                log.warning("deleting the instances of %s: %s; trying again", name, error)
            await self._clock.sleep(RETRY_SECONDS)

    async def _say(self, name: str, reason: str, message: str, is_over: bool = False) -> None:
        """Sets the Terminating condition. If `finished`, also removes the finalizer."""

        def change(current: Obj) -> Obj | None:
            if not _needs_finalizing(current):  # etcd has a newer CRD than the cache
                return None
            before = [dict(one) for one in current["status"].get("conditions") or ()]
            conditions.put(current, "Terminating", not is_over, reason, message, self._clock.now())
            if is_over:
                metadata = current["metadata"]
                metadata["finalizers"] = [one for one in metadata["finalizers"] if one != deletion.CLEANUP]
            return current if is_over or current["status"]["conditions"] != before else None

        await self._write(name, change)

    async def _delete_instances(self, name: str) -> tuple[str, str] | None:
        """None if no instance is left; otherwise reason and message for the condition."""
        await self._feed.fresh()
        definition = self._kinds.get(name)
        if definition is None:
            return None
        info = definition.resources[definition.storage]
        try:
            await self._feed.prepared(info)
        except StatusError as error:
            return "InstanceDeletionFailed", f"could not list instances: {error.message}"
        cache = self._feed.cache(info)
        room = asyncio.Semaphore(WORKERS)

        async def remove(namespace: str, one: str) -> None:
            async with room:
                with tolerate(404):
                    await self._writer.delete(info, namespace, one, deletion.Options(), WriteContext(admit=False))

        results = await asyncio.gather(
            *(remove(entry.namespace, entry.name) for entry in list(cache.entries.values())), return_exceptions=True
        )
        failed = [one for one in results if isinstance(one, StatusError)]
        if failed:
            return "InstanceDeletionFailed", f"could not issue all deletes: {failed[0].message}"
        end = self._clock.monotonic() + DELETION_TIMEOUT_SECONDS
        while (cache := self._feed.cache(info)).entries or not cache.loaded:  # a changed CRD gets a new cache
            if self._clock.monotonic() > end:
                detail = "context deadline exceeded"
                return "InstanceDeletionCheck", f"could not confirm zero CustomResources remaining: {detail}"
            await self._clock.sleep(POLL_SECONDS)
        return None
