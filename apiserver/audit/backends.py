"""Audit backends: log file and webhook, with optional batching in the background.

Events are serialized immediately, so buffered events keep no request in memory.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from dataclasses import dataclass

import orjson
from msgspec import Struct

from apimachinery import Obj
from apiserver.audit.log_file import RotatedFile, StandardOutput
from apiserver.audit.policy import VERSION
from apiserver.webhooks.client import WebhookError
from apiserver.webhooks.kubeconfig_client import KubeconfigWebhook
from component_base.clock import Clock
from component_base.metric_types import Counter
from component_base.tasks import spawn, wait_at_most
from component_base.token_buckets import TokenBuckets

log = logging.getLogger(__name__)

#: Webhook request timeout, attempts per batch, and backoff multiplier.
TIMEOUT_SECONDS, TRIES, BACKOFF_FACTOR = 30.0, 5, 1.5
#: High enough that a slow webhook, or a one-minute outage, loses no events.
MAX_BATCHES_IN_FLIGHT = 100
#: When the apiserver stops, waiting Events have this long to be written.
FLUSH_TIMEOUT_SECONDS = 5.0


class Truncation(Struct, frozen=True):
    """Size limits for audit events. As in upstream, an oversized event loses its bodies; if still too big, it is
    dropped.
    """

    max_event: int
    max_batch: int

    def encode(self, event: Obj) -> bytes | None:
        data = orjson.dumps(event)
        if len(data) > self.max_event and ("requestObject" in event or "responseObject" in event):
            bare = {name: value for name, value in event.items() if name not in ("requestObject", "responseObject")}
            bare["annotations"] = {**event.get("annotations", {}), "audit.k8s.io/truncated": "true"}
            data = orjson.dumps(bare)
        return data if len(data) <= self.max_event else None


class LogBackend:
    """The blocking audit log backend. With `is_strict`, a request is rejected if its event cannot be written."""

    name = "log"

    def __init__(self, file: RotatedFile | StandardOutput, truncation: Truncation | None, is_strict: bool) -> None:
        self._file = file
        self._truncation = truncation
        self._is_strict = is_strict
        self._tidying: asyncio.Task[None] | None = None

    def take(self, event: Obj) -> bool:
        """Writes an audit event. Returns False if it is lost in strict mode, which rejects a request not
        yet started.
        """
        data = encoded(event, self._truncation, self.name)
        return (data is not None and self._write([data])) or not self._is_strict

    def _write(self, events: Sequence[bytes]) -> bool:
        before = self._file.full
        try:
            self._file.write(b"".join(event + b"\n" for event in events))
        except OSError as error:
            ERRORS.add(self.name)
            log.error("audit log: failed to write event: %s", error)
            return False
        if self._file.full is not before and (self._tidying is None or self._tidying.done()):
            self._tidying = spawn(asyncio.to_thread(self._file.tidy), "tidy the audit log")
        return True

    async def send(self, batch: Sequence[bytes]) -> None:
        self._write(batch)

    async def close(self) -> None:
        if self._tidying is not None:
            await asyncio.wait([self._tidying])
        self._file.close()


class BatchOptions(Struct, frozen=True):
    """Audit batching settings. `per_second` and `burst` throttle batches; 0 means no limit."""

    buffer: int
    most: int
    wait: float
    per_second: float = 0.0
    burst: int = 0


@dataclass(eq=False)
class BufferedBackend:
    """Buffers events until a batch is full or times out. Drops events when the buffer is full."""

    name: str
    send: Callable[[Sequence[bytes]], Coroutine[None, None, None]]
    end: Callable[[], Awaitable[None]]
    truncation: Truncation | None
    options: BatchOptions
    clock: Clock

    def __post_init__(self) -> None:
        self._waiting: deque[bytes] = deque()
        self._news = asyncio.Event()
        self._full = asyncio.Event()
        self._pace = TokenBuckets(self.options.per_second, self.options.burst, 1)
        self._running: asyncio.Task[None] | None = None
        self._sending: set[asyncio.Task[None]] = set()

    def take(self, event: Obj) -> bool:
        data = encoded(event, self.truncation, self.name)
        if data is None:
            return True
        if len(self._waiting) >= self.options.buffer:
            ERRORS.add(self.name)
            log.error("audit %s: dropping event, buffer is full (%d events)", self.name, len(self._waiting))
            return True
        self._waiting.append(data)
        self._news.set()
        if len(self._waiting) >= self.options.most:
            self._full.set()
        if self._running is None:
            self._running = spawn(self._run(), f"audit {self.name}")
        return True

    async def _run(self) -> None:
        while True:
            await self._news.wait()
            if len(self._waiting) < self.options.most:
                self._full.clear()
                await wait_at_most(self.options.wait, self._full, self.clock)
            while self.options.per_second and not self._pace.take("", self.clock.monotonic()):
                await self.clock.sleep(1 / self.options.per_second)
            if len(self._sending) >= MAX_BATCHES_IN_FLIGHT:
                await asyncio.wait(self._sending, return_when=asyncio.FIRST_COMPLETED)
            self._send()

    def _send(self) -> None:
        task = spawn(self.send(self._batch()), f"send audit {self.name}")
        self._sending.add(task)
        task.add_done_callback(self._sending.discard)

    def _batch(self) -> list[bytes]:
        """The next batch: at least one Event, then as many as fit."""
        found: list[bytes] = []
        size, most = 0, self.truncation.max_batch if self.truncation else 0
        while self._waiting and len(found) < self.options.most:
            size += len(self._waiting[0])
            if found and most and size > most:
                break
            found.append(self._waiting.popleft())
        if not self._waiting:
            self._news.clear()
        return found

    async def close(self) -> None:
        """Flushes buffered events and closes the backend. Call it after the last event."""
        if self._running is not None:
            self._running.cancel()
            await asyncio.wait([self._running])
        while self._waiting:
            self._send()
        late = (await asyncio.wait(self._sending, timeout=FLUSH_TIMEOUT_SECONDS))[1] if self._sending else ()
        for one in late:
            one.cancel()
        if late:
            log.error("audit %s: %d batches of events were lost at shutdown", self.name, len(late))
        await self.end()


class WebhookBackend:
    """Sends EventLists to the server that a kubeconfig names; retries a rejected batch, then drops it."""

    name = "webhook"

    def __init__(self, path: str, first_pause: float, clock: Clock) -> None:
        """Raises ValueError naming the file and what is wrong in it."""
        self._server = KubeconfigWebhook(path, clock, TIMEOUT_SECONDS)
        self._first_pause = first_pause
        self._clock = clock
        self.close = self._server.close

    async def send(self, batch: Sequence[bytes]) -> None:
        body = b'{"kind":"EventList","apiVersion":"%b","metadata":{},"items":[%b]}' % (
            VERSION.encode(),
            b",".join(batch),
        )
        for attempt in range(TRIES):
            try:
                response = await self._server.post(body)
                if response.is_success:
                    return
                problem = f"{response.url} returned HTTP {response.status_code}"
            except WebhookError as error:
                problem = str(error)
            if attempt + 1 < TRIES:
                await self._clock.sleep(self._first_pause * BACKOFF_FACTOR**attempt)
        ERRORS.add(self.name, by=len(batch))
        log.error("audit webhook: %d events are lost: %s", len(batch), problem)


def encoded(event: Obj, truncation: Truncation | None, plugin: str) -> bytes | None:
    """The Event as JSON; None if it is too big without its bodies, or cannot be encoded: that is counted."""
    try:
        data = truncation.encode(event) if truncation else orjson.dumps(event)
        problem = "it is too large even after truncating"
    except orjson.JSONEncodeError as error:
        data, problem = None, str(error)
    if data is None:
        ERRORS.add(plugin)
        log.error("audit %s: the event of request %s is lost: %s", plugin, event["auditID"], problem)
    return data


EVENTS = Counter("apiserver_audit_event_total", "Audit events generated and sent to the backends")
LEVELS = Counter("apiserver_audit_level_total", "Requests by the level that the policy chose for them", ("level",))
ERRORS = Counter("apiserver_audit_error_total", "Audit events that a backend failed to store", ("plugin",))
REJECTED = Counter("apiserver_audit_requests_rejected_total", "Requests rejected because of an audit backend error")
