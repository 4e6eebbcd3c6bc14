"""Translates the rules of HTTPRoutes, GRPCRoutes and the others into the proxies' rules, with their precedence. Pure.

Requests whose rule cannot be followed, for example since its Service does not exist, fail with status 500.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any
from urllib.parse import unquote

from msgspec.structs import replace

from apimachinery import Obj
from component_base.durations import parse_duration
from controller_manager.gateway.kinds import ObjectRef, Route, Rule
from controller_manager.gateway.references import Problem, ReferenceResolver, Referrer, UnresolvedRefError
from kubeclient.contracts import routes
from kubeclient.contracts.foreign_annotations import restricts_access
from kubeclient.contracts.nginx import UNENFORCEABLE

#: The backend protocol for Service ports without `appProtocol`.
DEFAULT_PROTOCOLS = {"HTTPRoute": "http", "GRPCRoute": "h2c"}
#: Any other filter may be meant to deny requests, such as ExternalAuth, so its rule fails.
_FILTERS = {"RequestHeaderModifier", "ResponseHeaderModifier", "RequestRedirect", "URLRewrite", "RequestMirror", "CORS"}
_RANKS = {"exact": 0, "regex": 1, "prefix": 2}
#: (precedence, rule) among the rules of one host. The smallest comes first: the most specific match, then the oldest
#: route.
Ranked = tuple[tuple[Any, ...], routes.RouteRule]


@dataclass(slots=True)
class RouteTranslator:
    """Translates one Gateway's routes into proxy rules. `client_cert` is the client certificate for backends."""

    references: ReferenceResolver
    gateway: str
    client: str = ""

    def rules(self, route: Route, kind: str) -> tuple[list[Ranked], Problem | None]:
        """Returns a route's proxy rules with their precedence, and its first unresolved reference, if any."""
        found: list[Ranked] = []
        problems: list[Problem] = []
        origin = Referrer(kind, route.metadata.namespace)
        age = route.metadata.creationTimestamp or "", route.metadata.key
        foreign = [key for key, value in route.metadata.annotations.items() if restricts_access(key, value)]
        if foreign:
            text = f"annotation {min(foreign)} may restrict access in a way that skiff cannot enforce on a route"
            problems.append((UNENFORCEABLE, f"{text}; until it is removed, all requests get status 500"))
        for number, rule in enumerate(route.spec.rules):
            translated = routes.RouteRule() if foreign else self._rule(rule, origin, problems)
            for place, match in enumerate(rule.matches or ({},)):
                one = _matching(match, translated)
                specific = (not one.method, -len(one.headers), -len(one.query))
                by_path = _RANKS["prefix" if one.any_service else one.kind], one.rank
                found.append(((by_path, specific, age, (number, place)), one))
        return found, problems[0] if problems else None

    def _rule(self, rule: Rule, origin: Referrer, problems: list[Problem]) -> routes.RouteRule:
        filters = [*rule.filters, *(one for ref in rule.backendRefs for one in ref.filters)]
        if unknown := {one["type"] for one in filters} - _FILTERS:
            problems.append(("InvalidKind", f"unsupported filter type {min(unknown)}"))
            return routes.RouteRule()
        shares, again = [], rule.retry
        for ref in rule.backendRefs:
            if ref.weight:
                backend = self._backend(ref, origin, problems)
                shares.append(routes.WeightedBackend(backend, ref.weight, self._filters(ref.filters, origin, problems)))
        return routes.RouteRule(
            filters=self._filters(rule.filters, origin, problems),
            shares=tuple(shares),
            request_timeout=parse_duration(rule.timeouts.get("request", "0s")),
            backend_timeout=parse_duration(rule.timeouts.get("backendRequest", "0s")),
            retry=None if again is None else routes.Retry(tuple(again.get("codes", ())), again.get("attempts", 1)),
        )

    def _backend(self, ref: ObjectRef, origin: Referrer, problems: list[Problem]) -> routes.RouteBackend:
        try:
            default = DEFAULT_PROTOCOLS.get(origin.kind, "tcp")
            return self.references.backend(ref, origin, default, self.gateway, self.client)
        except UnresolvedRefError as error:
            problems.append(error.problem)
            return routes.INVALID_BACKEND

    def _filters(self, filters: Sequence[Obj], origin: Referrer, problems: list[Problem]) -> routes.RouteFilters | None:
        found: Obj = {}
        for one in filters:
            match one["type"]:
                case "RequestHeaderModifier":
                    found["request"] = _headers(one["requestHeaderModifier"])
                case "ResponseHeaderModifier":
                    found["response"] = _headers(one["responseHeaderModifier"])
                case "RequestRedirect":
                    wanted = one["requestRedirect"]
                    place = wanted.get("scheme", ""), wanted.get("hostname", ""), wanted.get("port", 0)
                    found["redirect"] = routes.Redirect(wanted.get("statusCode", 302), *place, _path(wanted))
                case "URLRewrite":
                    found |= {"host": one["urlRewrite"].get("hostname", ""), "path": _path(one["urlRewrite"])}
                case "RequestMirror":
                    mirrored = self._mirror(one["requestMirror"], origin, problems)
                    found["mirrors"] = (*found.get("mirrors", ()), *mirrored)
                case "CORS":
                    wanted = one["cors"]
                    names = ("allowOrigins", "allowMethods", "allowHeaders", "exposeHeaders")
                    origins, methods, headers, exposed = (tuple(wanted.get(name, ())) for name in names)
                    is_trusted, age = wanted.get("allowCredentials", False), wanted.get("maxAge", 5)
                    found["cors"] = routes.Cors(origins, methods, headers, exposed, is_trusted, age)
        return routes.RouteFilters(**found) if found else None

    def _mirror(self, wanted: Obj, origin: Referrer, problems: list[Problem]) -> Iterable[routes.Mirror]:
        ref = ObjectRef(**{key: value for key, value in wanted["backendRef"].items() if value is not None})
        backend = self._backend(ref, origin, problems)
        fraction = wanted.get("fraction") or {"numerator": wanted.get("percent", 100)}
        share = 100_000 * fraction["numerator"] // fraction.get("denominator", 100)
        return [routes.Mirror(backend, share)] if backend != routes.INVALID_BACKEND and share else []


def _headers(wanted: Obj) -> routes.HeaderChanges:
    new, added = (tuple((one["name"], one["value"]) for one in wanted.get(name, ())) for name in ("set", "add"))
    return routes.HeaderChanges(new, added, tuple(wanted.get("remove", ())))


def _path(wanted: Obj) -> routes.PathRewrite | None:
    path = wanted.get("path")
    if path is None:
        return None
    if path["type"] == "ReplaceFullPath":
        return routes.PathRewrite("full", path["replaceFullPath"])
    return routes.PathRewrite("prefix", path["replacePrefixMatch"])


def _matching(match: Obj, rule: routes.RouteRule) -> routes.RouteRule:
    """Returns the rule with the conditions of an HTTPRouteMatch or GRPCRouteMatch."""
    method = match.get("method") or ""
    path = match.get("path") or {"type": "PathPrefix", "value": "/"}
    kind, value = path["type"], unquote(path["value"])
    if isinstance(method, dict):  # a GRPCMethodMatch
        rule = replace(rule, any_service=not method.get("service"))
        method, kind, value = "", *_grpc_path(method.get("type", "Exact"), method)
    kind = {"Exact": "exact", "RegularExpression": "regex"}.get(kind, "prefix")
    return replace(
        rule,
        path=value.rstrip("/") if kind == "prefix" else value,
        kind=kind,
        method=method,
        headers=_values((one["name"].lower(), one) for one in match.get("headers") or ()),
        query=_values((one["name"], one) for one in match.get("queryParams") or ()),
    )


def _grpc_path(kind: str, wanted: Obj) -> tuple[str, str]:
    """gRPC sends a request for METHOD of SERVICE to the path /SERVICE/METHOD."""
    service, method = wanted.get("service", ""), wanted.get("method", "")
    if kind == "Exact" and service:
        return ("Exact" if method else "PathPrefix"), f"/{service}/{method}"
    quote = re.escape if kind == "Exact" else "(?:{})".format
    return "RegularExpression", "".join(f"/{quote(part) if part else '[^/]+'}" for part in (service, method))


def _values(wanted: Iterable[tuple[str, Obj]]) -> tuple[routes.ValueMatch, ...]:
    """Converts header or query parameter matches. Of several with the same name, only the first is used."""
    found: dict[str, routes.ValueMatch] = {}
    for name, one in wanted:
        found.setdefault(name, routes.ValueMatch(name, one["value"], one.get("type") == "RegularExpression"))
    return tuple(found.values())
