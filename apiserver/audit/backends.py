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
from apiserver.audit.legacy_format import format_legacy
from apiserver.audit.log_file import StdoutAuditLog
from apiserver.audit.policy import VERSION
from apiserver.webhooks.client import WebhookError
from apiserver.webhooks.kubeconfig_client import KubeconfigWebhook
from component_base.backoff import exponential_delay
from component_base.clock import Clock
from component_base.metric_types import Counter
from component_base.rotated_file import RotatedFile
from component_base.safeguards import Safeguard
from component_base.tasks import spawn, wait_at_most
from component_base.token_buckets import TokenBuckets

log = logging.getLogger(__name__)

#: Webhook request timeout, attempts per batch, and backoff multiplier.
TIMEOUT_SECONDS, MAX_ATTEMPTS, BACKOFF_FACTOR = 30.0, 5, 1.5
#: High enough that a slow webhook, or a one-minute outage, loses no events.
MAX_BATCHES_IN_FLIGHT = 100
#: When the apiserver stops, waiting Events have this long to be written.
FLUSH_TIMEOUT_SECONDS = 5.0


class AuditTruncationLimits(Struct, frozen=True):
    """Size limits for audit events. As in upstream, an oversized event loses its bodies; if still too big, it is
    dropped.
    """

    max_event: int
    max_batch: int

    def encode(self, event: Obj) -> bytes | None:
        data = orjson.dumps(event)
        if len(data) > self.max_event and ("requestObject" in event or "responseObject" in event):
            truncated = {
                name: value for name, value in event.items() if name not in ("requestObject", "responseObject")
            }
            truncated["annotations"] = {**event.get("annotations", {}), "audit.k8s.io/truncated": "true"}
            data = orjson.dumps(truncated)
        return data if len(data) <= self.max_event else None


class LogBackend:
    """An audit backend that writes each event to the log synchronously.

    With `is_strict`, a request is rejected if its event cannot be written.
    """

    name = "log"

    def __init__(
        self,
        file: RotatedFile | StdoutAuditLog,
        truncation: AuditTruncationLimits | None,
        is_strict: bool,
        is_legacy: bool = False,
    ) -> None:
        self._is_legacy = is_legacy
        self._file = file
        self._truncation = truncation
        self._is_strict = is_strict
        self._cleanup_task: asyncio.Task[None] | None = None

    def process_event(self, event: Obj) -> bool:
        """Writes an audit event to the log.

        Returns False only if writing failed in strict mode; the caller then rejects the request unless it has already
        started.
        """
        data = encode_event(event, self._truncation, self.name)
        return (data is not None and self._write([data])) or not self._is_strict

    def _write(self, events: Sequence[bytes]) -> bool:
        if self._is_legacy:  # converted last, since truncation and batching measure the JSON, as upstream's do
            events = [format_legacy(orjson.loads(event)) for event in events]
        before = self._file.last_rotated
        try:
            self._file.write(b"".join(event + b"\n" for event in events))
        except OSError as error:
            ERRORS.add(self.name)
            log.error("audit log: failed to write event: %s", error)
            Safeguard.AUDIT.record(self.name, failed=True)
            return False
        Safeguard.AUDIT.record(self.name, failed=False)
        if self._file.last_rotated is not before and (self._cleanup_task is None or self._cleanup_task.done()):
            self._cleanup_task = spawn(asyncio.to_thread(self._file.clean_up_backups), "tidy the audit log")
        return True

    async def send(self, batch: Sequence[bytes]) -> None:
        self._write(batch)

    async def close(self) -> None:
        if self._cleanup_task is not None:
            await asyncio.wait([self._cleanup_task])
        self._file.close()


class BatchOptions(Struct, frozen=True):
    """Audit batching settings. `per_second` and `burst` throttle batches; 0 means no limit."""

    buffer_size: int
    max_size: int
    max_wait: float
    per_second: float = 0.0
    burst: int = 0


@dataclass(eq=False)
class BufferedBackend:
    """Buffers events until a batch is full or times out. Drops events when the buffer is full."""

    name: str
    send: Callable[[Sequence[bytes]], Coroutine[None, None, None]]
    close_delegate: Callable[[], Awaitable[None]]
    truncation: AuditTruncationLimits | None
    options: BatchOptions
    clock: Clock

    def __post_init__(self) -> None:
        self._buffer: deque[bytes] = deque()
        self._has_events = asyncio.Event()
        self._batch_full = asyncio.Event()
        self._throttle = TokenBuckets(self.options.per_second, self.options.burst, 1)
        self._task: asyncio.Task[None] | None = None
        self._send_tasks: set[asyncio.Task[None]] = set()

    def process_event(self, event: Obj) -> bool:
        data = encode_event(event, self.truncation, self.name)
        if data is None:
            return True
        is_full = len(self._buffer) >= self.options.buffer_size
        Safeguard.AUDIT.record(f"{self.name}-buffer", failed=is_full)
        if is_full:
            ERRORS.add(self.name)
            log.error("audit %s: dropping event, buffer is full (%d events)", self.name, len(self._buffer))
            return True
        self._buffer.append(data)
        self._has_events.set()
        if len(self._buffer) >= self.options.max_size:
            self._batch_full.set()
        if self._task is None:
            self._task = spawn(self._run(), f"audit {self.name}")
        return True

    async def _run(self) -> None:
        while True:
            await self._has_events.wait()
            if len(self._buffer) < self.options.max_size:
                self._batch_full.clear()
                await wait_at_most(self.options.max_wait, self._batch_full, self.clock)
            while self.options.per_second and not self._throttle.take("", self.clock.monotonic()):
                await self.clock.sleep(1 / self.options.per_second)
            if len(self._send_tasks) >= MAX_BATCHES_IN_FLIGHT:
                await asyncio.wait(self._send_tasks, return_when=asyncio.FIRST_COMPLETED)
            self._send()

    def _send(self) -> None:
        task = spawn(self.send(self._next_batch()), f"send audit {self.name}")
        self._send_tasks.add(task)
        task.add_done_callback(self._send_tasks.discard)

    def _next_batch(self) -> list[bytes]:
        """The next batch: at least one Event, then as many as fit."""
        batch: list[bytes] = []
        size = 0
        max_bytes = self.truncation.max_batch if self.truncation else 0
        while self._buffer and len(batch) < self.options.max_size:
            size += len(self._buffer[0])
            if batch and max_bytes and size > max_bytes:
                break
            batch.append(self._buffer.popleft())
        if not self._buffer:
            self._has_events.clear()
        return batch

    async def close(self) -> None:
        """Flushes buffered events and closes the backend. Call it after the last event."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])
        while self._buffer:
            self._send()
        unfinished = (
            (await asyncio.wait(self._send_tasks, timeout=FLUSH_TIMEOUT_SECONDS))[1] if self._send_tasks else ()
        )
        for task in unfinished:
            task.cancel()
        if unfinished:
            log.error("audit %s: %d batches of events were lost at shutdown", self.name, len(unfinished))
        await self.close_delegate()


class WebhookBackend:
    """An audit backend that POSTs EventLists to a webhook configured by a kubeconfig.

    Failed batches are retried, then dropped.
    """

    name = "webhook"

    def __init__(self, path: str, initial_backoff: float, clock: Clock) -> None:
        """Raises ValueError naming the file and what is wrong in it."""
        self._server = KubeconfigWebhook(path, clock, TIMEOUT_SECONDS)
        self._initial_backoff = initial_backoff
        self._clock = clock
        self.close = self._server.close

    async def send(self, batch: Sequence[bytes]) -> None:
        body = b'{"kind":"EventList","apiVersion":"%b","metadata":{},"items":[%b]}' % (
            VERSION.encode(),
            b",".join(batch),
        )
        for attempt in range(MAX_ATTEMPTS):
            try:
                response = await self._server.post(body)
                if response.is_success:
                    Safeguard.AUDIT.record(self.name, failed=False)
                    return
                problem = f"{response.url} returned HTTP {response.status_code}"
            except WebhookError as error:
                problem = str(error)
            if attempt + 1 < MAX_ATTEMPTS:
                await self._clock.sleep(exponential_delay(attempt, self._initial_backoff, factor=BACKOFF_FACTOR))
        ERRORS.add(self.name, by=len(batch))
        Safeguard.AUDIT.record(self.name, failed=True)
        log.error("audit webhook: %d events are lost: %s", len(batch), problem)


def encode_event(event: Obj, truncation: AuditTruncationLimits | None, plugin: str) -> bytes | None:
    """Serializes an audit event to JSON, truncating it if configured.

    Returns None, and counts the failure, if it cannot be encoded or is too large even without request and response
    bodies.
    """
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
