"""Records Events about objects without waiting, counts repeated ones, and writes them in one background task.

The rules are upstream's (client-go tools/record). A repeated event increases its count. From the tenth on, similar
events within ten minutes are combined into one. One object may cause 25 events of each
type at once, then one every five minutes.
"""

import asyncio
import hashlib
import logging
import sys
from collections import OrderedDict
from dataclasses import dataclass, field

import msgspec

from apimachinery import Obj, names, timestamps
from apimachinery.errors import StatusError, tolerate
from component_base.backoff import exponential_delay
from component_base.clock import Clock
from component_base.error_isolation import ErrorIsolator
from component_base.rng import uuid4
from component_base.token_buckets import TokenBuckets
from kubeclient.request_errors import failures
from kubeclient.rest import STRATEGIC_MERGE_PATCH, RestClient

log = logging.getLogger(__name__)

MAX_QUEUED = 1000
#: How many events are written at the same time.
MAX_CONCURRENT_WRITES = 16
#: How often an event is tried, with pauses of at most ten seconds: for two minutes, as upstream.
MAX_ATTEMPTS, MAX_RETRY_DELAY = 15, 10.0
MAX_CACHE_ENTRIES = 4096
BURST = 25
REFILL_SECONDS = 300.0
SIMILAR_LIMIT = 10
SIMILAR_SECONDS = 600.0
#: The cache cleanup interval while there are entries, and while idle.
PRUNE_SECONDS, IDLE_PRUNE_SECONDS = 60.0, 300.0
MAX_MESSAGE = 1024
COMBINED_PREFIX = "(combined from similar events): "


class ObservedEvent(msgspec.Struct, array_like=True):
    name: str
    namespace: str
    first: float
    count: int
    stored: bool = False


_decode_observed = msgspec.msgpack.Decoder(dict[bytes, ObservedEvent]).decode


@dataclass(slots=True)
class _AggregateRecord:
    last: float
    messages: set[str] = field(default_factory=set)


class EventCorrelator:
    """Decides whether an event is created, counted or dropped. Pure; `now` is wall time.

    Call `prune` periodically to drop the cache entries of deleted objects.
    """

    def __init__(self, component: str, host: str) -> None:
        self._component = component
        self._host = host
        #: By a digest of everything that makes two events equal, which itself would take ten times the memory.
        self._observed: OrderedDict[bytes, ObservedEvent] = OrderedDict()
        self._packed = b""
        self._last_event_at = 0.0
        self._similar: OrderedDict[tuple[str, ...], _AggregateRecord] = OrderedDict()
        self._buckets = TokenBuckets(1 / REFILL_SECONDS, BURST, MAX_CACHE_ENTRIES)

    def correlate(
        self, reference: Obj, event_type: str, reason: str, message: str, now: float
    ) -> tuple[Obj, ObservedEvent] | None:
        """Deduplicates and rate-limits a Kubernetes Event.

        Returns the Event to write, which is new or an earlier one with a higher count, and its cache entry. Returns
        None if the rate limit drops it.
        """
        object_key = tuple(
            str(reference.get(k, "")) for k in ("apiVersion", "kind", "namespace", "name", "uid", "fieldPath")
        )
        if not self._buckets.take((*object_key[:5], event_type), now):
            return None
        aggregate_key = (*object_key, event_type, reason)
        message = message[:MAX_MESSAGE]
        combined = self._should_aggregate(aggregate_key, message, now)
        key = event_key_digest(aggregate_key if combined else (*aggregate_key, message))
        self._last_event_at = now
        if self._packed:
            self._observed = OrderedDict(_decode_observed(self._packed))
            self._packed = b""
        message = COMBINED_PREFIX + message if combined else message
        observed = self._observed.get(key)
        if observed is None:
            namespace = sys.intern(object_key[2] or "default")
            observed = self._observed[key] = ObservedEvent(event_name(object_key[3], now), namespace, now, 0)
            if len(self._observed) > MAX_CACHE_ENTRIES:
                self._observed.popitem(last=False)
        self._observed.move_to_end(key)
        observed.count += 1
        reporter = ("", "") if combined else (self._component, self._host)  # combined events may have several
        body = event_body(observed, reference, event_type, reason, message, *reporter)
        body |= {"source": {"component": self._component, **({"host": self._host} if self._host else {})}}
        body |= {"firstTimestamp": timestamps.format(observed.first), "lastTimestamp": timestamps.format(now)}
        return body | {"count": observed.count, "eventTime": None}, observed

    def prune(self, now: float) -> bool:
        """Evicts expired cache entries and returns whether more remain to clean up. Event counts stay, as upstream, but
        are packed after a minute without events.
        """
        while self._similar and now - next(iter(self._similar.values())).last > SIMILAR_SECONDS:
            self._similar.popitem(last=False)
        if self._observed and now - self._last_event_at >= PRUNE_SECONDS:
            # Thousands of small objects would fragment the heap and pin megabytes.
            self._packed = msgspec.msgpack.encode(self._observed)
            self._observed = OrderedDict()
        return self._buckets.prune(now) or bool(self._similar or self._observed)

    def _should_aggregate(self, aggregate_key: tuple[str, ...], message: str, now: float) -> bool:
        similar = self._similar.get(aggregate_key)
        if similar is None or now - similar.last > SIMILAR_SECONDS:
            similar = self._similar[aggregate_key] = _AggregateRecord(now)
            if len(self._similar) > MAX_CACHE_ENTRIES:
                self._similar.popitem(last=False)
        self._similar.move_to_end(aggregate_key)
        similar.last = now
        similar.messages.add(message)
        if len(similar.messages) < SIMILAR_LIMIT:
            return False
        similar.messages.discard(message)
        return True


class EventRecorder:
    """Records Events asynchronously: `event` never blocks or raises. An Event that cannot be written within two minutes
    is dropped.
    """

    def __init__(self, client: RestClient, component: str, host: str, clock: Clock) -> None:
        self._client = client
        self._component = component
        self._host = host
        self._clock = clock
        self._correlator = EventCorrelator(component, host)
        self._queue: asyncio.Queue[tuple[Obj, ObservedEvent]] = asyncio.Queue(MAX_QUEUED)
        self._errors = ErrorIsolator(f"events of {component}")

    def event(self, reference: Obj, type: str, reason: str, message: str) -> None:
        """Queues an Event about `reference`, an ObjectReference (kind, namespace, name, uid, apiVersion, fieldPath)."""
        correlated = self._correlator.correlate(reference, type, reason, message, self._clock.now())
        if correlated is not None:
            self._enqueue(*correlated)

    def _enqueue(self, body: Obj, observed: ObservedEvent) -> None:
        try:
            self._queue.put_nowait((body, observed))
        except asyncio.QueueFull:
            object_name = body["involvedObject"].get("name")
            log.warning("dropping event %s of %s: queue is full (%d)", body["reason"], object_name, MAX_QUEUED)

    async def run(self) -> None:
        """Writes queued Events until cancelled; run it as a background task."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._write_loop())
            group.create_task(self._prune_loop())

    async def _prune_loop(self) -> None:
        interval = IDLE_PRUNE_SECONDS
        while True:
            await self._clock.sleep(interval)
            interval = PRUNE_SECONDS if self._correlator.prune(self._clock.now()) else IDLE_PRUNE_SECONDS

    async def _write_loop(self) -> None:
        """Writes events concurrently, but those about the same object in order."""
        deferred: tuple[Obj, ObservedEvent] | None = None
        while True:
            event, deferred = deferred or await self._queue.get(), None
            batch = {_involved_object_key(event[0]): event}
            while deferred is None and len(batch) < MAX_CONCURRENT_WRITES and not self._queue.empty():
                event = self._queue.get_nowait()
                if _involved_object_key(event[0]) in batch:
                    deferred = event
                else:
                    batch[_involved_object_key(event[0])] = event
            await asyncio.gather(*(self._write_with_retries(body, observed) for body, observed in batch.values()))

    async def _write_with_retries(self, body: Obj, observed: ObservedEvent) -> None:
        for attempt in range(MAX_ATTEMPTS):
            try:
                await self._write(body, observed)
                return
            except StatusError as error:
                log.debug("event %s was rejected: %s", body["reason"], error)
                return
            except failures() as error:
                log.debug("event %s, try %d: %s", body["reason"], attempt, error)
                await self._clock.sleep(exponential_delay(attempt, 1.0, MAX_RETRY_DELAY))
            except Exception:  # noqa: BLE001 - one odd event must not stop those about others
                self._errors.record_error(body["involvedObject"].get("name", ""))
                return

    async def _write(self, body: Obj, observed: ObservedEvent) -> None:
        collection = f"/api/v1/namespaces/{observed.namespace}/events"
        if observed.stored:
            with tolerate(404):  # the Event has expired after its hour: create a new one
                await self._client.patch(
                    f"{collection}/{observed.name}", self._repeat_patch(body), STRATEGIC_MERGE_PATCH
                )
                return
        try:
            await self._client.create(collection, body)
        except StatusError as error:
            if error.reason != "AlreadyExists":
                raise
            # An earlier attempt succeeded, but its response was lost.
            await self._client.patch(f"{collection}/{observed.name}", self._repeat_patch(body), STRATEGIC_MERGE_PATCH)
        observed.stored = True

    @staticmethod
    def _repeat_patch(body: Obj) -> Obj:
        """The part of an event that repetitions change."""
        return {k: body[k] for k in ("count", "lastTimestamp", "message")}


def event_body(
    observed: ObservedEvent, reference: Obj, type: str, reason: str, message: str, component: str, instance: str
) -> Obj:
    """Builds the Event fields that `EventRecorder` and `EventSeriesRecorder` both write.

    `component` and `instance` identify the reporter.
    """
    return {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {"name": observed.name, "namespace": observed.namespace},
        "involvedObject": {key: value for key, value in reference.items() if value},
        "reason": reason,
        "message": message,
        "type": type,
        "reportingComponent": component,
        "reportingInstance": instance,
    }


def event_key_digest(parts: tuple[str, ...]) -> bytes:
    return hashlib.blake2b(repr(parts).encode("utf-8", "surrogatepass"), digest_size=16).digest()


def _involved_object_key(event: Obj) -> tuple[str, str]:
    """Identifies the object of an event."""
    involved = event["involvedObject"]
    return involved.get("uid", ""), involved.get("name", "")


def build_object_reference(api_version: str, kind: str, metadata: object) -> Obj:
    """Builds an ObjectReference from an object's decoded metadata. Fields that `metadata` lacks are empty strings."""
    fields = {name: getattr(metadata, name, "") for name in ("namespace", "name", "uid", "resourceVersion")}
    return {"apiVersion": api_version, "kind": kind, **fields}


def event_name(object_name: str, now: float) -> str:
    """Generates an Event name from the involved object's name and the time. As upstream, falls back to a UUID if that
    is too long or has invalid characters, such as IPv6 colons.
    """
    name = f"{object_name}.{int(now * 1e9):x}"
    return uuid4() if names.dns1123_subdomain(name) else name
