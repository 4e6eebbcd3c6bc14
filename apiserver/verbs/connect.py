"""Delegates requests for virtual resources (reviews, tokens) and CONNECT subresources (exec, proxy) to
their handlers.
"""

from collections.abc import Sequence
from typing import Any

from apimachinery import errors
from apimachinery.integers import parse_unsigned
from apimachinery.resources import ResourceInfo
from apiserver.interfaces import Admission, AdmissionRequest, Operation, SubresourceRequest
from apiserver.registry.writer import SYSTEM_FIELDS, admission_request
from apiserver.request.exchange import HttpExchange
from apiserver.request.request_info import is_true
from apiserver.verbs import decode, managed_fields
from apiserver.verbs.handler_context import HandlerContext, require_permission, write_of
from kinds import write_strategy

#: Subresources that open connections, and what their kinds of options are named after.
_CONNECTIONS = {"exec": "Exec", "attach": "Attach", "portforward": "PortForward", "proxy": "Proxy"}
_BY_CREATORS = frozenset(("exec", "attach", "portforward"))
_FLAGS = frozenset(("stdin", "stdout", "stderr", "tty"))
#: The responses to these do not repeat what the client sent.
_SELF_REVIEWS = frozenset(("SelfSubjectReview", "SelfSubjectRulesReview"))


def call_of(exchange: HttpExchange, info: ResourceInfo) -> SubresourceRequest:
    target = exchange.target
    return SubresourceRequest(
        info,
        target.subresource,
        target.namespace,
        target.name,
        target.verb,
        exchange.user,
        exchange.pairs,
        exchange.headers,
        exchange.warnings,
        exchange.annotations,
    )


async def create_virtual_resource(core: HandlerContext, exchange: HttpExchange, info: ResourceInfo) -> None:
    exchange.choose(tables=False)
    write, kind, subresource = write_of(exchange), info, exchange.target.subresource
    if known := info.subresource(subresource):
        kind = decode.as_resource(core.catalog, known.api_version, known.kind)
    body = await decode.read_object(exchange, kind)
    if not subresource:  # a TokenRequest's UID identifies its ServiceAccount
        for field in SYSTEM_FIELDS:
            body["metadata"].pop(field, None)
    decode.match_url_names(exchange, info, body)
    write_strategy.apply_defaults(kind, body)
    if not subresource:  # the TokenRequest handler runs admission itself
        request = admission_request(Operation.CREATE, info, "", body, None, write)
        await core.writer.admission.mutate(request)
        await core.writer.admission.validate(request)
    if kind.kind not in _SELF_REVIEWS:
        managed_fields.recorder(exchange, core.clock)(kind, body, None, subresource)
    result = await core.answerers[info.plural, subresource](call_of(exchange, info), body)
    exchange.check_single()
    await exchange.answer_object(201, result)


async def _admit(admission: Admission, exchange: HttpExchange, info: ResourceInfo) -> None:
    """Passes the query of a connection to admission as an object of its own kind."""
    target = exchange.target
    kind = f"{info.kind}{_CONNECTIONS[target.subresource]}Options"
    obj = {"kind": kind, "apiVersion": "v1", **options_of(kind, exchange.pairs, target.rest)}
    request = AdmissionRequest(
        Operation.CONNECT, info, target.subresource, target.namespace, target.name, obj, None, exchange.user
    )
    request.kind, request.warnings, request.annotations = ("", "v1", kind), exchange.warnings, exchange.annotations
    await admission.mutate(request)
    await admission.validate(request)


def options_of(kind: str, pairs: Sequence[tuple[str, str]], rest: str) -> dict[str, Any]:
    """Builds the fields of PodExecOptions or a similar CONNECT options kind from the query parameters."""
    if kind.endswith("ProxyOptions"):
        return {"path": f"/{rest}"} if rest else {}
    found: dict[str, Any] = {}
    for name, value in pairs:
        if name in _FLAGS:
            found[name] = is_true(value)
        elif name == "container":
            found[name] = value
        elif name == "command" and kind == "PodExecOptions":
            found.setdefault(name, []).append(value)
        elif name == "ports" and kind == "PodPortForwardOptions":
            ports = [parse_unsigned(one) for one in value.split(",")]
            if any(one is None or one > 65535 for one in ports):
                raise errors.bad_request("ports must be numbers up to 65535, with commas between them")
            found.setdefault(name, []).extend(ports)
    return found


async def connect(core: HandlerContext, exchange: HttpExchange, info: ResourceInfo) -> None:
    """Authorizes and admits a log, streaming or proxy request, then calls its connector.

    The connector sends the whole response, and raises errors only before it has started.
    """
    connector = core.connectors.get((info.plural, exchange.target.subresource))
    if connector is None:
        raise errors.path_not_found()
    if exchange.target.subresource in _BY_CREATORS and exchange.target.verb != "create":
        # WebSockets begin with GET, but a user who may only `get` must not run commands.
        await require_permission(core, exchange, "create")
    if exchange.target.subresource in _CONNECTIONS:
        await _admit(core.writer.admission, exchange, info)
    exchange.started = True
    try:
        await connector(call_of(exchange, info), exchange.scope, exchange.receive, exchange.send)
    except errors.StatusError:
        exchange.started = False
        raise
