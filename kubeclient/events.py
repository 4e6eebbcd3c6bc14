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
from component_base.clock import Clock
from component_base.error_isolation import ErrorIsolator
from component_base.rng import uuid4
from component_base.token_buckets import TokenBuckets
from kubeclient.failures import failures
from kubeclient.rest import STRATEGIC, RestClient

log = logging.getLogger(__name__)

MAX_QUEUED = 1000
#: How many events are written at the same time.
WRITERS = 16
#: How often an event is tried, with pauses of at most ten seconds: for two minutes, as upstream.
TRIES, MAX_PAUSE = 15, 10.0
MAX_REMEMBERED = 4096
BURST = 25
REFILL_SECONDS = 300.0
SIMILAR_LIMIT = 10
SIMILAR_SECONDS = 600.0
#: The cache cleanup interval while there are entries, and while idle.
FORGET_SECONDS, REST_SECONDS = 60.0, 300.0
MAX_MESSAGE = 1024
COMBINED = "(combined from similar events): "


class ObservedEvent(msgspec.Struct, array_like=True):
    name: str
    namespace: str
    first: float
    count: int
    stored: bool = False


_unpacked = msgspec.msgpack.Decoder(dict[bytes, ObservedEvent]).decode


@dataclass(slots=True)
class _Similar:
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
        self._seen: OrderedDict[bytes, ObservedEvent] = OrderedDict()
        self._packed = b""
        self._told_at = 0.0
        self._similar: OrderedDict[tuple[str, ...], _Similar] = OrderedDict()
        self._buckets = TokenBuckets(1 / REFILL_SECONDS, BURST, MAX_REMEMBERED)

    def correlate(
        self, reference: Obj, kind: str, reason: str, message: str, now: float
    ) -> tuple[Obj, ObservedEvent] | None:
        """The event to create, or the earlier one with a higher count; None if there are too many."""
        who = tuple(str(reference.get(k, "")) for k in ("apiVersion", "kind", "namespace", "name", "uid", "fieldPath"))
        if not self._buckets.take((*who[:5], kind), now):
            return None
        alike, message = (*who, kind, reason), message[:MAX_MESSAGE]
        combined = self._is_one_too_many(alike, message, now)
        key = digest(alike if combined else (*alike, message))
        self._told_at = now
        if self._packed:
            self._seen, self._packed = OrderedDict(_unpacked(self._packed)), b""
        message = COMBINED + message if combined else message
        seen = self._seen.get(key)
        if seen is None:
            namespace = sys.intern(who[2] or "default")
            seen = self._seen[key] = ObservedEvent(event_name(who[3], now), namespace, now, 0)
            if len(self._seen) > MAX_REMEMBERED:
                self._seen.popitem(last=False)
        self._seen.move_to_end(key)
        seen.count += 1
        reporter = ("", "") if combined else (self._component, self._host)  # combined events may have several
        body = event_body(seen, reference, kind, reason, message, *reporter)
        body |= {"source": {"component": self._component, **({"host": self._host} if self._host else {})}}
        body |= {"firstTimestamp": timestamps.format(seen.first), "lastTimestamp": timestamps.format(now)}
        return body | {"count": seen.count, "eventTime": None}, seen

    def forget(self, now: float) -> bool:
        """Evicts expired cache entries and returns whether more remain to clean up. Event counts stay, as upstream, but
        are packed after a minute without events.
        """
        while self._similar and now - next(iter(self._similar.values())).last > SIMILAR_SECONDS:
            self._similar.popitem(last=False)
        if self._seen and now - self._told_at >= FORGET_SECONDS:
            # Thousands of small objects would fragment the heap and pin megabytes.
            self._packed = msgspec.msgpack.encode(self._seen)
            self._seen = OrderedDict()
        return self._buckets.forget(now) or bool(self._similar or self._seen)

    def _is_one_too_many(self, alike: tuple[str, ...], message: str, now: float) -> bool:
        similar = self._similar.get(alike)
        if similar is None or now - similar.last > SIMILAR_SECONDS:
            similar = self._similar[alike] = _Similar(now)
            if len(self._similar) > MAX_REMEMBERED:
                self._similar.popitem(last=False)
        self._similar.move_to_end(alike)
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
        self._component, self._host = component, host
        self._clock = clock
        self._correlator = EventCorrelator(component, host)
        self._queue: asyncio.Queue[tuple[Obj, ObservedEvent]] = asyncio.Queue(MAX_QUEUED)
        self._troubles = ErrorIsolator(f"events of {component}")

    def event(self, reference: Obj, type: str, reason: str, message: str) -> None:
        """Queues an Event about `reference`, an ObjectReference (kind, namespace, name, uid, apiVersion, fieldPath)."""
        found = self._correlator.correlate(reference, type, reason, message, self._clock.now())
        if found is not None:
            self._put(*found)

    def _put(self, body: Obj, seen: ObservedEvent) -> None:
        try:
            self._queue.put_nowait((body, seen))
        except asyncio.QueueFull:
            about = body["involvedObject"].get("name")
            log.warning("dropping event %s of %s: queue is full (%d)", body["reason"], about, MAX_QUEUED)

    async def run(self) -> None:
        """Writes queued Events until cancelled; run it as a background task."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._write_all())
            group.create_task(self._forget())

    async def _forget(self) -> None:
        seconds = REST_SECONDS
        while True:
            await self._clock.sleep(seconds)
            seconds = FORGET_SECONDS if self._correlator.forget(self._clock.now()) else REST_SECONDS

    async def _write_all(self) -> None:
        """Writes events concurrently, but those about the same object in order."""
        held: tuple[Obj, ObservedEvent] | None = None
        while True:
            event, held = held or await self._queue.get(), None
            batch = {_about(event[0]): event}
            while held is None and len(batch) < WRITERS and not self._queue.empty():
                event = self._queue.get_nowait()
                if _about(event[0]) in batch:
                    held = event
                else:
                    batch[_about(event[0])] = event
            await asyncio.gather(*(self._deliver(body, seen) for body, seen in batch.values()))

    async def _deliver(self, body: Obj, seen: ObservedEvent) -> None:
        for attempt in range(TRIES):
            try:
                await self._write(body, seen)
                return
            except StatusError as error:
                log.debug("event %s was rejected: %s", body["reason"], error)
                return
            except failures() as error:
                log.debug("event %s, try %d: %s", body["reason"], attempt, error)
                await self._clock.sleep(min(2.0**attempt, MAX_PAUSE))
            except Exception:  # noqa: BLE001 - one odd event must not stop those about others
                self._troubles.note(body["involvedObject"].get("name", ""))
                return

    async def _write(self, body: Obj, seen: ObservedEvent) -> None:
        collection = f"/api/v1/namespaces/{seen.namespace}/events"
        if seen.stored:
            with tolerate(404):  # the Event has expired after its hour: create a new one
                await self._client.patch(f"{collection}/{seen.name}", self._change(body), STRATEGIC)
                return
        try:
            await self._client.create(collection, body)
        except StatusError as error:
            if error.reason != "AlreadyExists":
                raise
            # An earlier attempt succeeded, but its response was lost.
            await self._client.patch(f"{collection}/{seen.name}", self._change(body), STRATEGIC)
        seen.stored = True

    @staticmethod
    def _change(body: Obj) -> Obj:
        """The part of an event that repetitions change."""
        return {k: body[k] for k in ("count", "lastTimestamp", "message")}


def event_body(
    seen: ObservedEvent, reference: Obj, type: str, reason: str, message: str, component: str, instance: str
) -> Obj:
    """Returns the Event fields common to both recorders. `component` and `instance` identify the reporter."""
    return {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {"name": seen.name, "namespace": seen.namespace},
        "involvedObject": {key: value for key, value in reference.items() if value},
        "reason": reason,
        "message": message,
        "type": type,
        "reportingComponent": component,
        "reportingInstance": instance,
    }


def digest(words: tuple[str, ...]) -> bytes:
    return hashlib.blake2b(repr(words).encode("utf-8", "surrogatepass"), digest_size=16).digest()


def _about(event: Obj) -> tuple[str, str]:
    """Identifies the object of an event."""
    about = event["involvedObject"]
    return about.get("uid", ""), about.get("name", "")


def reference_to(api_version: str, kind: str, metadata: object) -> Obj:
    """An ObjectReference from a typed view's metadata; not all views have all of its fields."""
    known = {name: getattr(metadata, name, "") for name in ("namespace", "name", "uid", "resourceVersion")}
    return {"apiVersion": api_version, "kind": kind, **known}


def event_name(about: str, now: float) -> str:
    """Generates an Event name from the involved object's name and the time. As upstream, falls back to a UUID if that
    is too long or has invalid characters, such as IPv6 colons.
    """
    name = f"{about}.{int(now * 1e9):x}"
    return uuid4() if names.dns1123_subdomain(name) else name
