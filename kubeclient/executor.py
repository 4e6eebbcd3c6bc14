"""Executes reconcile plans and tracks their writes, so that a key's next reconcile waits until the caches show them.

resourceVersions increase with every write, so comparing them tells whether a cache has seen a write (KEP-5504). It has
seen a deletion when the object is gone or terminating. A create whose response was lost may have succeeded: with
generateName, a retry would create a duplicate.
"""

import asyncio
import logging
from collections.abc import Callable, Hashable, Iterator, Sequence
from functools import partial
from itertools import islice
from typing import Any, TypeVar

import msgspec

from apimachinery import Obj
from apimachinery.errors import StatusError, tolerate
from component_base.clock import Clock
from component_base.tasks import first_of, for_each
from kubeclient.events import EventRecorder
from kubeclient.failures import failures
from kubeclient.informer import METADATA_LIST, Informer, InformerFactory
from kubeclient.plan import Action, Batches, Create, Delete, Event, Patch, Plan, Replace, collection_and_key
from kubeclient.rest import RestClient

log = logging.getLogger(__name__)
T = TypeVar("T")

#: How long a plan waits for a cache to show a write; then it continues, as upstream's expectations do.
EXPECTATIONS_TIMEOUT_SECONDS = 30.0
#: How long a create without a response may still be in flight; upstream's Jobs wait as long.
UNCONFIRMED_CREATE_SECONDS = 1.0
#: The maximum number of concurrent actions, per batch and over all plans. Each needs a connection.
MAX_SLICE, MAX_ACTIONS = 32, 160


class PlanExecutor:
    def __init__(self, client: RestClient, informers: InformerFactory, recorder: EventRecorder, clock: Clock) -> None:
        self._client = client
        self.informers = informers
        self._recorder = recorder
        self._clock = clock
        self._places = asyncio.Semaphore(MAX_ACTIONS)
        self._unseen: dict[Hashable, list[tuple[Informer[Any], Callable[[], bool]]]] = {}
        #: By key: when to check creates whose response was lost, and the (path, label selector) pairs to list.
        self._doubts: dict[Hashable, tuple[float, set[tuple[str, str]]]] = {}

    def too_early(self, key: Hashable) -> float:
        """Returns the seconds until `wait_for_caches` can tell whether a create with a lost response succeeded."""
        return max(self._doubts[key][0] - self._clock.monotonic(), 0.0) if key in self._doubts else 0.0

    async def caught_up(self, key: Hashable) -> None:
        """Waits until the informer caches show all writes for this key, at most `EXPECTATIONS_TIMEOUT_SECONDS`. Raises
        `failures()`.
        """
        if key in self._doubts:
            for path, labels in self._doubts[key][1]:
                with tolerate(400, 403, 404):  # retrying would block this key forever
                    listed = await self._client.get_bytes(path, {"labelSelector": labels}, METADATA_LIST)
                    for one in msgspec.json.decode(listed)["items"] or ():
                        self._expect_version(key, path, one)
            del self._doubts[key]
        waits = [(informer, seen) for informer, seen in self._unseen.pop(key, ()) if not seen()]
        if not waits:
            return
        everything = asyncio.gather(*(informer.wait_for(seen) for informer, seen in waits))
        await first_of(everything, self._clock.sleep(EXPECTATIONS_TIMEOUT_SECONDS))
        if behind := [informer.path for informer, seen in waits if not seen()]:
            log.warning("timed out waiting for informer caches %s to observe the writes of %s", behind, key)

    async def execute(self, key: Hashable, plan: Plan) -> None:
        """Sends the API writes of a reconcile plan.

        Raises the first StatusError; for objects in `plan.independent`, after the others were tried. Completed writes
        stay, and the next reconcile waits until the caches show them.
        """
        # Prune keys that are never reconciled again. Each plan adds at most one, so checking two is enough.
        for other in list(islice(self._unseen, 2)):
            waits = self._unseen.pop(other)
            if not all(seen() for _, seen in waits):
                self._unseen[other] = waits
        await self._in_order(key, plan.batches)
        rejections: list[StatusError] = []
        for part in _slow_start_batches(plan.apart):
            results = await asyncio.gather(*(self._in_order(key, one) for one in part), return_exceptions=True)
            for result in results:
                if isinstance(result, StatusError):
                    rejections.append(result)
                elif result is not None:  # the connection has failed, so the others would fail, too
                    raise result
            if rejections and plan.stops:
                break
        if rejections:
            # The runner gives up a key whose namespace is being deleted, but here that is only one object of many.
            raise next((one for one in rejections if not is_namespace_terminating(one)), rejections[0])

    async def _in_order(self, key: Hashable, batches: Batches) -> None:
        for batch in batches:
            # Quotas only deny creations. For other actions, the first one shows whether they are allowed.
            creates = any(isinstance(action, Create) for action in batch)
            for part in _slow_start_batches(batch) if creates else (batch[:1], batch[1:]):
                await for_each(part, partial(self._act, key), MAX_SLICE)

    async def _act(self, key: Hashable, action: Action) -> None:
        announce = action.announce if isinstance(action, Create | Delete) else None
        try:
            async with self._places:
                name = await self._perform(key, action)
        except StatusError as error:
            # Expected, so not reported: the namespace is being deleted, or an earlier object of the name is.
            if announce is not None and not is_namespace_terminating(error) and error.reason != "AlreadyExists":
                for reason, message in filter(None, (announce.failed, announce.prevented)):
                    self._recorder.event(announce.reference, "Warning", reason, message.format(error=error))
            raise
        if name and announce is not None and announce.done is not None:  # no name: it was there already
            reason, message = announce.done
            self._recorder.event(announce.reference, "Normal", reason, message.format(name=name))

    async def _perform(self, key: Hashable, action: Action) -> str:
        """Returns the name of the written object."""
        match action:
            case Event():
                self._recorder.event(action.reference, action.type, action.reason, action.message)
            case Create():
                with tolerate(*(["AlreadyExists"] if action.exists_is_fine else [])):
                    return await self._create(key, action)
            case Replace():
                self._expect_version(key, action.path, await self._client.replace(action.path, action.body))
            case Patch():
                if action.under is not None:
                    above = (await self._client.find(action.under[0]) or {}).get("metadata") or {}
                    if above.get("uid") != action.under[1] or above.get("deletionTimestamp"):
                        return ""
                with tolerate(*(["NotFound"] if action.gone_is_fine else [])):
                    response = await self._client.patch(action.path, action.body, action.content_type)
                    self._expect_version(key, action.path, response)
            case Delete():
                options: Obj = {"kind": "DeleteOptions", "apiVersion": "v1", "propagationPolicy": action.propagation}
                conditions = {"uid": action.uid, "resourceVersion": action.resource_version}
                if any(conditions.values()):
                    options["preconditions"] = {name: value for name, value in conditions.items() if value}
                if action.grace_seconds is not None:
                    options["gracePeriodSeconds"] = action.grace_seconds
                with tolerate("NotFound"):
                    await self._client.delete(action.path, options)
                self._expect_deletion(key, action.path, action.uid)
                return collection_and_key(action.path)[1].rpartition("/")[2]
        return ""

    async def _create(self, key: Hashable, action: Create) -> str:
        try:
            created = await self._client.create(action.path, action.body)
        except failures() as error:
            metadata = action.body["metadata"]
            if not metadata.get("name") and not (isinstance(error, StatusError) and error.code < 500):
                labels = ",".join(f"{name}={value}" for name, value in (metadata.get("labels") or {}).items())
                _, places = self._doubts.get(key, (0.0, set()))
                self._doubts[key] = (
                    self._clock.monotonic() + UNCONFIRMED_CREATE_SECONDS,
                    places | {(action.path, labels)},
                )
            raise
        self._expect_version(key, action.path, created)
        return str(created["metadata"]["name"])

    def _expect_version(self, key: Hashable, path: str, answer: dict[str, Any]) -> None:
        metadata = answer.get("metadata") or {}
        name = metadata.get("name", "")
        informer = self.informers.at(collection_and_key(path, name)[0], name)
        version = str(metadata.get("resourceVersion") or "")
        if informer is not None and version.isdigit():
            self._unseen.setdefault(key, []).append((informer, lambda: informer.revision >= int(version)))

    def _expect_deletion(self, key: Hashable, path: str, uid: str) -> None:
        collection, name = collection_and_key(path)
        if (informer := self.informers.at(collection, name.rpartition("/")[2])) is None:
            return

        def seen() -> bool:
            if (found := informer.get(name)) is None or getattr(found.metadata, "deletionTimestamp", None):
                return True
            return uid not in ("", getattr(found.metadata, "uid", uid))  # a StatefulSet's next pod has the same name

        self._unseen.setdefault(key, []).append((informer, seen))


def _slow_start_batches(items: Sequence[T]) -> Iterator[Sequence[T]]:
    """Yields batches of 1, 2, 4, ... items, so that few requests fail on an exceeded quota."""
    size, start = 1, 0
    while start < len(items):
        yield items[start : start + size]
        start, size = start + size, min(size * 2, MAX_SLICE)


def is_namespace_terminating(error: StatusError) -> bool:
    """Whether the request was denied because the namespace is being deleted."""
    return any(cause.get("reason") == "NamespaceTerminating" for cause in error.causes)
