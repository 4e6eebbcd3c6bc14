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
from component_base.tasks import for_each_concurrently, wait_for_first
from kubeclient.events import EventRecorder
from kubeclient.informer import METADATA_LIST, Informer, InformerFactory
from kubeclient.reconcile_plan import Action, Batches, Create, Delete, Event, Patch, Plan, Replace, collection_and_key
from kubeclient.request_errors import failures
from kubeclient.rest import RestClient

log = logging.getLogger(__name__)
T = TypeVar("T")

#: How long a plan waits for a cache to show a write; then it continues, as upstream's expectations do.
EXPECTATIONS_TIMEOUT_SECONDS = 30.0
#: How long a create without a response may still be in flight; upstream's Jobs wait as long.
UNCONFIRMED_CREATE_SECONDS = 1.0
#: The maximum number of concurrent actions, per batch and over all plans. Each needs a connection.
MAX_BATCH_CONCURRENCY, MAX_ACTIONS = 32, 160


class PlanExecutor:
    def __init__(self, client: RestClient, informers: InformerFactory, recorder: EventRecorder, clock: Clock) -> None:
        self._client = client
        self.informers = informers
        self._recorder = recorder
        self._clock = clock
        self._action_slots = asyncio.Semaphore(MAX_ACTIONS)
        self._expectations: dict[Hashable, list[tuple[Informer[Any], Callable[[], bool]]]] = {}
        #: By key: when to check creates whose response was lost, and the (path, label selector) pairs to list.
        self._unconfirmed_creates: dict[Hashable, tuple[float, set[tuple[str, str]]]] = {}

    def unconfirmed_create_delay(self, key: Hashable) -> float:
        """Returns the seconds to wait before reconciling `key` again after a create request whose response was lost; 0
        if there was none.

        After that delay, `wait_for_caches` can tell whether the object was created.
        """
        return (
            max(self._unconfirmed_creates[key][0] - self._clock.monotonic(), 0.0)
            if key in self._unconfirmed_creates
            else 0.0
        )

    async def wait_for_caches(self, key: Hashable) -> None:
        """Waits until the informer caches show all writes for this key, at most `EXPECTATIONS_TIMEOUT_SECONDS`. Raises
        `failures()`.
        """
        if key in self._unconfirmed_creates:
            for path, labels in self._unconfirmed_creates[key][1]:
                with tolerate(400, 403, 404):  # retrying would block this key forever
                    response = await self._client.get_bytes(path, {"labelSelector": labels}, METADATA_LIST)
                    for item in msgspec.json.decode(response)["items"] or ():
                        self._expect_version(key, path, item)
            del self._unconfirmed_creates[key]
        expectations = [
            (informer, is_observed) for informer, is_observed in self._expectations.pop(key, ()) if not is_observed()
        ]
        if not expectations:
            return
        all_observed = asyncio.gather(*(informer.wait_for(is_observed) for informer, is_observed in expectations))
        await wait_for_first(all_observed, self._clock.sleep(EXPECTATIONS_TIMEOUT_SECONDS))
        if stale_paths := [informer.path for informer, is_observed in expectations if not is_observed()]:
            log.warning("timed out waiting for informer caches %s to observe the writes of %s", stale_paths, key)

    async def execute(self, key: Hashable, plan: Plan) -> None:
        """Sends the API writes of a reconcile plan.

        Raises the first StatusError; for objects in `plan.independent`, after the others were tried. Completed writes
        stay, and the next reconcile waits until the caches show them.
        """
        # Prune keys that are never reconciled again. Each plan adds at most one, so checking two is enough.
        for other in list(islice(self._expectations, 2)):
            expectations = self._expectations.pop(other)
            if not all(is_observed() for _, is_observed in expectations):
                self._expectations[other] = expectations
        await self._execute_batches(key, plan.batches)
        rejections: list[StatusError] = []
        for part in _slow_start_batches(plan.independent):
            results = await asyncio.gather(
                *(self._execute_batches(key, batches) for batches in part), return_exceptions=True
            )
            for result in results:
                if isinstance(result, StatusError):
                    rejections.append(result)
                elif result is not None:  # the connection has failed, so the others would fail, too
                    raise result
            if rejections and plan.stop_on_error:
                break
        if rejections:
            # The runner gives up a key whose namespace is being deleted, but here that is only one object of many.
            raise next((error for error in rejections if not is_namespace_terminating(error)), rejections[0])

    async def _execute_batches(self, key: Hashable, batches: Batches) -> None:
        for batch in batches:
            # Quotas only deny creations. For other actions, the first one shows whether they are allowed.
            creates = any(isinstance(action, Create) for action in batch)
            for part in _slow_start_batches(batch) if creates else (batch[:1], batch[1:]):
                await for_each_concurrently(part, partial(self._execute_action, key), MAX_BATCH_CONCURRENCY)

    async def _execute_action(self, key: Hashable, action: Action) -> None:
        announce = action.events if isinstance(action, Create | Patch | Delete) else None
        try:
            async with self._action_slots:
                name = await self._send_action(key, action)
        except StatusError as error:
            # Expected, so not reported: the namespace is being deleted, or an earlier object of the name is.
            is_expected = error.reason == ("Conflict" if isinstance(action, Patch) else "AlreadyExists")
            if announce is not None and not is_namespace_terminating(error) and not is_expected:
                for reason, message in filter(None, (announce.failed, announce.prevented)):
                    self._recorder.event(announce.reference, "Warning", reason, message.format(error=error))
            raise
        if name and announce is not None and announce.succeeded is not None:  # no name: it was there already
            reason, message = announce.succeeded
            self._recorder.event(announce.reference, "Normal", reason, message.format(name=name))

    async def _send_action(self, key: Hashable, action: Action) -> str:
        """Returns the name of the written object."""
        match action:
            case Event():
                self._recorder.event(action.reference, action.type, action.reason, action.message)
            case Create():
                with tolerate(*(["AlreadyExists"] if action.ignore_exists else [])):
                    return await self._create(key, action)
            case Replace():
                self._expect_version(key, action.path, await self._client.replace(action.path, action.body))
            case Patch():
                if action.required_owner is not None:
                    owner_metadata = (await self._client.find(action.required_owner[0]) or {}).get("metadata") or {}
                    if owner_metadata.get("uid") != action.required_owner[1] or owner_metadata.get("deletionTimestamp"):
                        return ""
                with tolerate(*(["NotFound"] if action.ignore_not_found else [])):
                    response = await self._client.patch(action.path, action.body, action.content_type)
                    self._expect_version(key, action.path, response)
            case Delete():
                options: Obj = {"kind": "DeleteOptions", "apiVersion": "v1", "propagationPolicy": action.propagation}
                preconditions = {"uid": action.uid, "resourceVersion": action.resource_version}
                if any(preconditions.values()):
                    options["preconditions"] = {name: value for name, value in preconditions.items() if value}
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
                _, queries = self._unconfirmed_creates.get(key, (0.0, set()))
                self._unconfirmed_creates[key] = (
                    self._clock.monotonic() + UNCONFIRMED_CREATE_SECONDS,
                    queries | {(action.path, labels)},
                )
            raise
        self._expect_version(key, action.path, created)
        return str(created["metadata"]["name"])

    def _expect_version(self, key: Hashable, path: str, response: dict[str, Any]) -> None:
        metadata = response.get("metadata") or {}
        name = metadata.get("name", "")
        informer = self.informers.find(collection_and_key(path, name)[0], name)
        version = str(metadata.get("resourceVersion") or "")
        if informer is not None and version.isdigit():
            self._expectations.setdefault(key, []).append((informer, lambda: informer.revision >= int(version)))

    def _expect_deletion(self, key: Hashable, path: str, uid: str) -> None:
        collection, name = collection_and_key(path)
        if (informer := self.informers.find(collection, name.rpartition("/")[2])) is None:
            return

        def is_observed() -> bool:
            if (cached := informer.get(name)) is None or getattr(cached.metadata, "deletionTimestamp", None):
                return True
            return uid not in ("", getattr(cached.metadata, "uid", uid))  # a StatefulSet's next pod has the same name

        self._expectations.setdefault(key, []).append((informer, is_observed))


def _slow_start_batches(items: Sequence[T]) -> Iterator[Sequence[T]]:
    """Yields batches of 1, 2, 4, ... items, so that few requests fail on an exceeded quota."""
    size = 1
    start = 0
    while start < len(items):
        yield items[start : start + size]
        start = start + size
        size = min(size * 2, MAX_BATCH_CONCURRENCY)


def is_namespace_terminating(error: StatusError) -> bool:
    """Whether the request was denied because the namespace is being deleted."""
    return any(cause.get("reason") == "NamespaceTerminating" for cause in error.causes)
