"""An ApiServer subclass that audits every request that the audit policy selects.

The base class processes the request; the overrides record the user, the authorization decision and the response.
"""

from collections.abc import Iterable, Iterator, MutableMapping
from typing import Any

import orjson

from apimachinery import Obj, errors, protobuf
from apimachinery.errors import StatusError
from apiserver.audit import backends
from apiserver.audit.options import AuditPipeline
from apiserver.audit.policy import COMPLETE, LEVEL_NAMES, PANIC, RECEIVED, STARTED, AuditLevel
from apiserver.audit.record import NO_STATUS, AuditRecord, base_event_fields
from apiserver.interfaces import ANONYMOUS, AccessDecision, Receive, Scope, Send, User
from apiserver.request.exchange import Header, HttpExchange
from apiserver.request.request_info import JSON, PROTOBUF, raw_request_uri
from apiserver.server import ApiServer
from apiserver.verbs.handler_context import authorization_attributes
from component_base.rng import uuid4
from component_base.rpc import RpcError

DECISION, REASON = "authorization.k8s.io/decision", "authorization.k8s.io/reason"
_NOT_STORED = "failed to store audit event"


class AuditedExchange(HttpExchange):
    """An `HttpExchange` that records its response for auditing.

    `record` is None before authentication, and stays None if the policy does not audit the request.
    """

    def __init__(self, scope: Scope, receive: Receive, send: Send) -> None:
        super().__init__(scope, receive, send)
        self.record: AuditRecord | None = None
        self.sink = None  # makes every response go through `send`, which sees its status

        async def send_and_record(message: MutableMapping[str, Any]) -> None:
            if message["type"] == "http.response.start":
                self.record_status_code(message["status"])
            await send(message)

        self.send = send_and_record
        extensions = scope.get("extensions") or {}
        if "skiff.upgrade" in extensions:
            upgrade = _Upgrade(extensions["skiff.upgrade"], self)
            self.scope = {**scope, "extensions": {**extensions, "skiff.upgrade": upgrade}}

    def record_status_code(self, code: int) -> None:
        record = self.record
        if record is None or record.response_started:
            return
        record.response_started = True
        if record.status is None:
            record.status = {"metadata": {}}
        record.status["code"] = code
        if self.target.is_long_running or record.user is None:
            record.write(STARTED)

    # -- Called by the base class during a request

    @property
    def annotations(self) -> dict[str, str]:
        return {} if self.record is None else self.record.annotations

    def audit_object(self, obj: Obj) -> None:
        if self.record is not None:
            self.record.record_request_object(obj)

    def audit_patch(self, body: bytes) -> None:
        if self.record is not None:
            self.record.record_request_patch(body)

    async def respond_object(self, status: int, obj: Any, extra: Iterable[Header] = ()) -> None:
        if self.record is not None and obj.get("kind") == "Status" and obj.get("apiVersion") == "v1":
            status_fields = {
                name: obj[name] for name in ("status", "message", "reason", "details", "code") if obj.get(name)
            }
            self.record.status = {"metadata": {}, **status_fields}
        await super().respond_object(status, obj, extra)

    async def respond_json(self, status: int, data: bytes, extra: Iterable[Header] = ()) -> None:
        if self.record is not None:
            self.record.record_response_object(data)
        await super().respond_json(status, data, extra)

    @property
    def audits_response_body(self) -> bool:
        return self.record is not None and self.record.needs_response_body

    async def respond_chunks(
        self,
        status: int,
        pieces: Iterator[bytes],
        size: int | None = None,
        content_type: str = JSON,
        compress: bool = True,
    ) -> None:
        if not self.audits_response_body:
            await super().respond_chunks(status, pieces, size, content_type, compress)
        elif content_type == JSON:
            await self.respond_json(status, b"".join(pieces))
        else:
            await self.respond(status, b"".join(pieces), content_type, compress=compress)

    async def respond(
        self, status: int, body: bytes, content_type: str = JSON, extra: Iterable[Header] = (), compress: bool = True
    ) -> None:
        record = self.record
        if (
            record is not None and content_type == PROTOBUF and record.needs_response_body
        ):  # lists are never made from JSON
            record.record_response_object(orjson.dumps(protobuf.decode(body)))
        await super().respond(status, body, content_type, extra, compress)


class _Upgrade:
    """Records status 101 for auditing when a connection is upgraded."""

    def __init__(self, upgrade: Any, exchange: AuditedExchange) -> None:
        self._upgrade = upgrade
        self._exchange = exchange
        self.protocol = upgrade.protocol

    async def hijack(self) -> Any:
        self._exchange.record_status_code(101)
        return await self._upgrade.hijack()


class AuditedServer(ApiServer):
    def __init__(self, auditing: AuditPipeline, *rest: Any) -> None:
        """`rest` are the arguments of ApiServer."""
        super().__init__(*rest)
        self._auditing = auditing

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        exchange = AuditedExchange(scope, receive, send)
        try:
            await self.serve(exchange)
        finally:
            _finish_record(exchange)

    async def _authenticate(self, exchange: HttpExchange) -> User:
        assert isinstance(exchange, AuditedExchange)
        try:
            user = await super()._authenticate(exchange)
        except StatusError:
            self._start_record(exchange, None)
            raise
        self._start_record(exchange, user)
        if exchange.record is not None and not exchange.record.write(RECEIVED):
            backends.REJECTED.add()
            raise errors.internal(_NOT_STORED)
        return user

    def _start_record(self, exchange: AuditedExchange, user: User | None) -> None:
        attributes = authorization_attributes(user or ANONYMOUS, exchange)
        decision = self._auditing.policy.decide(user, attributes)
        backends.LEVELS.add(LEVEL_NAMES[decision.level])
        if decision.level is AuditLevel.NONE:
            return
        exchange.audit_id = exchange.audit_id or exchange.headers.get("audit-id", "") or uuid4()
        client = exchange.scope.get("client")
        peer = str(client[0]) if client else None
        base_fields = base_event_fields(
            exchange.audit_id, raw_request_uri(exchange.scope), attributes.verb, exchange.headers, peer
        )
        exchange.record = AuditRecord(decision, user, base_fields, attributes, self.context.clock.now, self._emit)

    def _emit(self, event: Obj) -> bool:
        backends.EVENTS.add()
        results = [backend.process_event(event) for backend in self._auditing.backends]
        return all(results)

    async def _effective_user(self, exchange: HttpExchange) -> User:
        assert isinstance(exchange, AuditedExchange)
        user = await super()._effective_user(exchange)
        if (record := exchange.record) is not None and user is not record.user:
            record.impersonated = user
            record.constraint = exchange.impersonation_constraint
        return user

    async def _authorization_decision(self, user: User, exchange: HttpExchange) -> tuple[AccessDecision, str]:
        annotations = exchange.annotations
        annotations[REASON] = "internal error"
        decision, annotations[REASON] = await super()._authorization_decision(user, exchange)
        annotations[DECISION] = "allow" if decision is AccessDecision.ALLOW else "forbid"
        return decision, annotations[REASON]

    async def _fail(self, exchange: HttpExchange, error: Exception) -> None:
        await super()._fail(exchange, error)
        assert isinstance(exchange, AuditedExchange)
        # Other exceptions are bugs of ours.
        if exchange.record is not None and not isinstance(error, (StatusError, RpcError, TimeoutError)):
            exchange.record.write(PANIC)
            exchange.record = None


def _finish_record(exchange: AuditedExchange) -> None:
    record = exchange.record
    if record is None or record.user is None:  # an unknown user's request gets one Event, with the response
        return
    if record.status is None:
        record.status = dict(NO_STATUS)
        if exchange.target.is_long_running:
            record.write(STARTED)
    record.write(COMPLETE)
