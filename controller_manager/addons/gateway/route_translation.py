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
from contracts import routes
from contracts.ingress_traffic import route_name
from contracts.nginx import UNENFORCEABLE
from contracts.third_party_ingress_annotations import restricts_access
from controller_manager.addons.gateway.kinds import GatewayRouteRule, ObjectRef, Route
from controller_manager.addons.gateway.references import (
    ConditionFailure,
    ReferenceResolver,
    Referrer,
    UnresolvedRefError,
)

#: The backend protocol for Service ports without `appProtocol`.
DEFAULT_PROTOCOLS = {"HTTPRoute": "http", "GRPCRoute": "h2c"}
#: Any other filter may be meant to deny requests, such as ExternalAuth, so its rule fails.
_SUPPORTED_FILTERS = {
    "RequestHeaderModifier",
    "ResponseHeaderModifier",
    "RequestRedirect",
    "URLRewrite",
    "RequestMirror",
    "CORS",
}
_PATH_TYPE_RANKS = {"exact": 0, "regex": 1, "prefix": 2}
#: (precedence, rule) among the rules of one host. The smallest comes first: the most specific match, then the oldest
#: route.
RankedRule = tuple[tuple[Any, ...], routes.RouteRule]


@dataclass(slots=True)
class RouteTranslator:
    """Translates one Gateway's routes into proxy rules. `client_cert` is the client certificate for backends."""

    references: ReferenceResolver
    gateway: str
    client_cert: str = ""

    def translate(self, route: Route, kind: str) -> tuple[list[RankedRule], ConditionFailure | None]:
        """Returns a route's proxy rules with their precedence, and its first unresolved reference, if any."""
        ranked: list[RankedRule] = []
        errors: list[ConditionFailure] = []
        referrer = Referrer(kind, route.metadata.namespace)
        age = route.metadata.creationTimestamp or "", route.metadata.key
        unenforceable = [key for key, value in route.metadata.annotations.items() if restricts_access(key, value)]
        if unenforceable:
            message = (
                f"annotation {min(unenforceable)} may restrict access in a way that skiff cannot enforce on a route"
            )
            errors.append((UNENFORCEABLE, f"{message}; until it is removed, all requests get status 500"))
        for rule_index, rule in enumerate(route.spec.rules):
            translated = routes.RouteRule() if unenforceable else self._translate_rule(rule, referrer, errors)
            translated = replace(translated, source=route_name(kind, route.metadata.key))
            for match_index, match in enumerate(rule.matches or ({},)):
                proxy_rule = _apply_match(match, translated)
                specificity = (not proxy_rule.method, -len(proxy_rule.headers), -len(proxy_rule.query))
                by_path = _PATH_TYPE_RANKS["prefix" if proxy_rule.any_service else proxy_rule.kind], proxy_rule.rank
                ranked.append(((by_path, specificity, age, (rule_index, match_index)), proxy_rule))
        return ranked, errors[0] if errors else None

    def _translate_rule(
        self, rule: GatewayRouteRule, referrer: Referrer, errors: list[ConditionFailure]
    ) -> routes.RouteRule:
        filters = [*rule.filters, *(f for ref in rule.backendRefs for f in ref.filters)]
        if unknown := {f["type"] for f in filters} - _SUPPORTED_FILTERS:
            errors.append(("InvalidKind", f"unsupported filter type {min(unknown)}"))
            return routes.RouteRule()
        backends = []
        retry = rule.retry
        for ref in rule.backendRefs:
            if ref.weight:
                backend = self._resolve_backend(ref, referrer, errors)
                backends.append(
                    routes.WeightedBackend(backend, ref.weight, self._translate_filters(ref.filters, referrer, errors))
                )
        return routes.RouteRule(
            filters=self._translate_filters(rule.filters, referrer, errors),
            shares=tuple(backends),
            request_timeout=parse_duration(rule.timeouts.get("request", "0s")),
            backend_timeout=parse_duration(rule.timeouts.get("backendRequest", "0s")),
            retry=None
            if retry is None
            else routes.RetryPolicy(tuple(retry.get("codes", ())), retry.get("attempts", 1)),
        )

    def _resolve_backend(
        self, ref: ObjectRef, referrer: Referrer, errors: list[ConditionFailure]
    ) -> routes.RouteBackend:
        try:
            default_protocol = DEFAULT_PROTOCOLS.get(referrer.kind, "tcp")
            return self.references.resolve_backend(ref, referrer, default_protocol, self.gateway, self.client_cert)
        except UnresolvedRefError as error:
            errors.append(error.problem)
            return routes.INVALID_BACKEND

    def _translate_filters(
        self, filters: Sequence[Obj], referrer: Referrer, errors: list[ConditionFailure]
    ) -> routes.RouteFilters | None:
        fields: Obj = {}
        for route_filter in filters:
            match route_filter["type"]:
                case "RequestHeaderModifier":
                    fields["request"] = _header_changes(route_filter["requestHeaderModifier"])
                case "ResponseHeaderModifier":
                    fields["response"] = _header_changes(route_filter["responseHeaderModifier"])
                case "RequestRedirect":
                    config = route_filter["requestRedirect"]
                    location = config.get("scheme", ""), config.get("hostname", ""), config.get("port", 0)
                    fields["redirect"] = routes.Redirect(
                        config.get("statusCode", 302), *location, _path_rewrite(config)
                    )
                case "URLRewrite":
                    fields |= {
                        "host": route_filter["urlRewrite"].get("hostname", ""),
                        "path": _path_rewrite(route_filter["urlRewrite"]),
                    }
                case "RequestMirror":
                    mirrored = self._translate_mirror(route_filter["requestMirror"], referrer, errors)
                    fields["mirrors"] = (*fields.get("mirrors", ()), *mirrored)
                case "CORS":
                    config = route_filter["cors"]
                    names = ("allowOrigins", "allowMethods", "allowHeaders", "exposeHeaders")
                    origins, methods, headers, exposed = (tuple(config.get(name, ())) for name in names)
                    allow_credentials = config.get("allowCredentials", False)
                    max_age = config.get("maxAge", 5)
                    fields["cors"] = routes.Cors(origins, methods, headers, exposed, allow_credentials, max_age)
        return routes.RouteFilters(**fields) if fields else None

    def _translate_mirror(
        self, config: Obj, referrer: Referrer, errors: list[ConditionFailure]
    ) -> Iterable[routes.RequestMirror]:
        ref = ObjectRef(**{key: value for key, value in config["backendRef"].items() if value is not None})
        backend = self._resolve_backend(ref, referrer, errors)
        fraction = config.get("fraction") or {"numerator": config.get("percent", 100)}
        rate = 100_000 * fraction["numerator"] // fraction.get("denominator", 100)
        return [routes.RequestMirror(backend, rate)] if backend != routes.INVALID_BACKEND and rate else []


def _header_changes(config: Obj) -> routes.HeaderChanges:
    to_set, to_add = (
        tuple((header["name"], header["value"]) for header in config.get(name, ())) for name in ("set", "add")
    )
    return routes.HeaderChanges(to_set, to_add, tuple(config.get("remove", ())))


def _path_rewrite(config: Obj) -> routes.PathRewrite | None:
    path = config.get("path")
    if path is None:
        return None
    if path["type"] == "ReplaceFullPath":
        return routes.PathRewrite("full", path["replaceFullPath"])
    return routes.PathRewrite("prefix", path["replacePrefixMatch"])


def _apply_match(match: Obj, rule: routes.RouteRule) -> routes.RouteRule:
    """Returns the rule with the conditions of an HTTPRouteMatch or GRPCRouteMatch."""
    method = match.get("method") or ""
    path = match.get("path") or {"type": "PathPrefix", "value": "/"}
    kind = path["type"]
    value = unquote(path["value"])
    if isinstance(method, dict):  # a GRPCMethodMatch
        rule = replace(rule, any_service=not method.get("service"))
        method, kind, value = "", *_grpc_path(method.get("type", "Exact"), method)
    kind = {"Exact": "exact", "RegularExpression": "regex"}.get(kind, "prefix")
    return replace(
        rule,
        path=value.rstrip("/") if kind == "prefix" else value,
        kind=kind,
        method=method,
        headers=_value_matches((header["name"].lower(), header) for header in match.get("headers") or ()),
        query=_value_matches((param["name"], param) for param in match.get("queryParams") or ()),
    )


def _grpc_path(match_type: str, method_match: Obj) -> tuple[str, str]:
    """gRPC sends a request for METHOD of SERVICE to the path /SERVICE/METHOD."""
    service = method_match.get("service", "")
    method = method_match.get("method", "")
    if match_type == "Exact" and service:
        return ("Exact" if method else "PathPrefix"), f"/{service}/{method}"
    quote = re.escape if match_type == "Exact" else "(?:{})".format
    return "RegularExpression", "".join(f"/{quote(part) if part else '[^/]+'}" for part in (service, method))


def _value_matches(matches: Iterable[tuple[str, Obj]]) -> tuple[routes.ValueMatch, ...]:
    """Converts header or query parameter matches. Of several with the same name, only the first is used."""
    by_name: dict[str, routes.ValueMatch] = {}
    for name, match in matches:
        by_name.setdefault(name, routes.ValueMatch(name, match["value"], match.get("type") == "RegularExpression"))
    return tuple(by_name.values())
