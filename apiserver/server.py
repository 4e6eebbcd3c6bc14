"""The handler chain of every request: timeout, authentication, flow control, authorization, dispatch and logging.

This is a plain ASGI application. Non-resource requests (health, version, metrics, discovery) go to `non_resource.py`.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from msgspec import Struct

from apimachinery import errors, fields
from apiserver.authn import cache
from apiserver.authn.impersonation import impersonate
from apiserver.authn.revocation import Revocations
from apiserver.authz.denial import forbidden
from apiserver.flowcontrol.limiter import ApfLimiter, InFlightRequests, TooManyRequestsError
from apiserver.interfaces import (
    ANONYMOUS,
    AccessDecision,
    Authenticator,
    Authorizer,
    AuthorizerError,
    Receive,
    Scope,
    Send,
    User,
)
from apiserver.request import body, query_parameters
from apiserver.request import metrics as request_metrics
from apiserver.request.exchange import TEXT, HttpExchange
from apiserver.request.request_info import uri_of
from apiserver.verbs import dispatch
from apiserver.verbs.handler_context import HandlerContext, attributes_of
from component_base.deadlines import Deadlines
from serving.protocol import mark_authenticated

log = logging.getLogger(__name__)

MASTERS = "system:masters"
_READS = frozenset(("get", "list"))
_WITH_BODY = frozenset(("create", "update", "patch", "delete", "deletecollection"))
#: Slow requests are logged at a limited rate, since all are slow under overload.
SLOW_SECONDS, LOG_PAUSE_SECONDS = 1.0, 0.1
BUSY_TEXT = b"Too many requests, please try again later.\n"
#: Allowed without authorization. With anonymous requests turned off they need credentials, as upstream.
_ALWAYS_OPEN = frozenset(("/healthz", "/livez", "/readyz"))


#: Returns the proxy handler if an extension API server serves the request, otherwise None.
AggregationRouter = Callable[[HttpExchange], Callable[[HttpExchange], Awaitable[None]] | None]


class RequestLimits(Struct, frozen=True):
    reads: int = 400
    writes: int = 200
    seconds: float = 60.0


@dataclass(eq=False)
class ApiServer:
    """The apiserver's ASGI application. Without `limiter` (APF), only the max-in-flight limits apply."""

    core: HandlerContext
    authenticator: Authenticator
    authorizer: Authorizer
    shell: Callable[[HttpExchange], Awaitable[None]]
    limits: RequestLimits
    elsewhere: AggregationRouter | None = None
    gate: ApfLimiter | None = None
    revocations: Revocations = field(default_factory=Revocations)

    def __post_init__(self) -> None:
        self.in_flight = InFlightRequests(self.limits.reads, self.limits.writes)
        self._deadlines = Deadlines(self.limits.seconds, self._stop_late)
        self._late: set[asyncio.Task[Any]] = set()
        self._silent_until = 0.0

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        return self.answer(HttpExchange(scope, receive, send))

    async def answer(self, exchange: HttpExchange) -> None:
        """Handles one request within its timeout, turns any error into a response, and records metrics."""
        started = self.core.clock.monotonic()
        task = None if exchange.target.is_long else asyncio.current_task()
        timer: asyncio.TimerHandle | None = None
        try:
            try:
                if task is not None:
                    seconds = query_parameters.time_limit(exchange) if "timeout" in exchange.query else 0
                    if 0 < seconds < self.limits.seconds:  # the client's own limit is shorter than the server's
                        timer = asyncio.get_running_loop().call_later(seconds, self._stop_late, task)
                    else:
                        self._deadlines.begin(task)
                await self._handle(exchange)
            finally:
                if timer is not None:
                    timer.cancel()
                elif task is not None:
                    self._deadlines.end(task)
                else:
                    self.revocations.streams.pop(asyncio.current_task(), None)
        except asyncio.CancelledError:
            if task not in self._late:
                raise
            self._late.remove(task)
            if task.uncancel():
                raise
            request_metrics.terminated(exchange, 504)
            await self._fail(exchange, TimeoutError())
        except TooManyRequestsError as busy:
            request_metrics.terminated(exchange, 429)
            headers = [(b"retry-after", b"%d" % busy.retry_after), (b"x-content-type-options", b"nosniff")]
            await exchange.answer(429, BUSY_TEXT, TEXT, headers)
        except AuthorizerError as failed:
            text = f"Internal Server Error: {fields.quote(uri_of(exchange.scope))}: {failed.message}\n"
            await exchange.answer(500, text.encode(), TEXT, [(b"x-content-type-options", b"nosniff")])
        except Exception as error:  # noqa: BLE001 - last resort: any error becomes a response and a log line
            await self._fail(exchange, error)
        self._record(exchange, self.core.clock.monotonic() - started)

    def _stop_late(self, task: asyncio.Task[Any]) -> None:
        self._late.add(task)
        task.cancel()

    async def _handle(self, exchange: HttpExchange) -> None:
        exchange.user = await self._who(exchange)
        target, gate, in_flight, sink = exchange.target, self.gate, self.in_flight, exchange.sink

        has_permission = sink is not None and sink.more_body and target.verb in _WITH_BODY and not target.is_long
        if has_permission:
            # Buffer the body first, so that a slow client holds no seat; but only if the body is going to be read.
            await self._permit(exchange)
            if not body.is_too_long(exchange):
                await sink.gathered(body.MAX_BODY_BYTES)

        # Acquire a seat. A watch holds it until its response starts; other long-running requests need none.
        is_write, ticket = target.verb not in _READS and target.resource != "", None
        if gate is not None and (target.verb == "watch" or not target.is_long):
            flow = gate.flow(exchange)
            ticket = gate.enter(flow, exchange)
            if ticket.state == ticket.WAITING:
                await gate.wait(flow, ticket)
            if target.is_long:
                exchange.on_begin = partial(gate.leave, flow, ticket)
        elif not target.is_long:
            in_flight.admit(is_write, MASTERS in exchange.user.groups)
        if not target.is_long:
            in_flight.enter(is_write, self.core.clock.monotonic())

        try:
            if not has_permission:
                await self._permit(exchange)
            if self.elsewhere is not None and (handler := self.elsewhere(exchange)) is not None:
                await handler(exchange)
            elif target.resource:
                await dispatch.dispatch(self.core, exchange)
            else:
                await self.shell(exchange)
        finally:
            if not target.is_long:
                in_flight.leave(is_write)
            if gate is not None and ticket is not None:
                gate.leave(flow, ticket)

    async def _permit(self, exchange: HttpExchange) -> None:
        """Raises StatusError 403 if the user may not make the request."""
        target = exchange.target
        if not target.resource:
            if target.version:  # an empty segment: no rule can allow such a path
                raise errors.path_not_found()
            if target.path.rstrip("/") in _ALWAYS_OPEN:
                return
        verdict, reason = await self._verdict(exchange.user, exchange)
        if verdict is not AccessDecision.ALLOW:
            cache.verdicts.add("denied" if verdict is AccessDecision.DENY else "no-opinion")
            raise forbidden(attributes_of(exchange.user, exchange), reason)
        cache.verdicts.add("allowed")
        # By default, anonymous clients may only get cluster-info. Where they were granted more, it has to work.
        if exchange.user is ANONYMOUS and target.resource and (target.verb != "get" or target.is_long):
            mark_authenticated(exchange.scope)

    async def _who(self, exchange: HttpExchange) -> User:
        """The user as whom the request is carried out, after impersonation."""
        user = await self._proven(exchange)
        if exchange.request_head.impersonates:
            attributes = attributes_of(user, exchange)
            user, exchange.constraint = await impersonate(attributes, exchange.headers, self.authorizer)
        return user

    async def _proven(self, exchange: HttpExchange) -> User:
        """The authenticated user who sent the request. Raises StatusError 401."""
        user = await self.authenticator.authenticate(exchange.request_head.credentials)
        if user is None:
            raise errors.unauthorized()
        self.revocations.check(user)
        if exchange.target.is_long:
            self.revocations.streams[asyncio.current_task()] = user
        if user is not ANONYMOUS:
            mark_authenticated(exchange.scope)
        cache.count_authenticated(user.name)
        return user

    async def _verdict(self, user: User, exchange: HttpExchange) -> tuple[AccessDecision, str]:
        if MASTERS in user.groups:
            return AccessDecision.ALLOW, ""
        return await self.authorizer.authorize(attributes_of(user, exchange))

    async def _fail(self, exchange: HttpExchange, error: Exception) -> None:
        status = dispatch.to_status_error(error, f"{exchange.method} {exchange.path}")
        if exchange.started:
            log.debug("%s %s failed after the response started: %s", exchange.method, exchange.path, status.message)
            return
        try:
            await exchange.refuse(status)
        except (OSError, RuntimeError):  # the client has disconnected
            log.debug("%s %s: client disconnected before the response", exchange.method, exchange.path)

    def _record(self, exchange: HttpExchange, seconds: float) -> None:
        target = exchange.target
        request_metrics.record(exchange, seconds)
        if self.core.traffic.is_on:
            self.core.traffic.asked(exchange, seconds)
        level = logging.DEBUG
        if seconds >= SLOW_SECONDS and not target.is_long and self.core.clock.monotonic() >= self._silent_until:
            level, self._silent_until = logging.INFO, self.core.clock.monotonic() + LOG_PAUSE_SECONDS
        if exchange.status >= 500 and (exchange.status > 500 or exchange.path not in _ALWAYS_OPEN):  # checks log why
            level = logging.WARNING
        if log.isEnabledFor(level):
            what = exchange.method, exchange.path, exchange.status, seconds * 1000, exchange.user.name
            log.log(level, "%s %s %d %.1f ms by %s (%s)", *what, exchange.headers.get("user-agent", "")[:60])
