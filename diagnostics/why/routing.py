"""Finds requests that an accepted Ingress or HTTPRoute with healthy backends still does not serve."""

import re
from collections.abc import Sequence

from apimachinery import Obj
from apimachinery.jsonpath import find
from diagnostics.trace import routes
from diagnostics.trace.routes import NGINX, Route
from diagnostics.why.evidence import Evidence
from diagnostics.why.model import Finding, likely
from diagnostics.why.objects import created_at, field, name_of, namespace_of, reference
from diagnostics.why.text import join

MAX_RULES = 20


def _attached(route: Obj, evidence: Evidence) -> list[Route]:
    rules: list[Route] = []
    for parent in find(".spec.parentRefs[?(@.kind=='Gateway')]", route):
        if gateway := evidence.get("Gateway", parent.get("namespace") or namespace_of(route), parent["name"]):
            rules += routes.http_routes(route, parent, gateway)
    return rules


def check_http_route(route: Obj, evidence: Evidence) -> Finding | None:
    """Reports redirect loops, rules that an older route overrides, and listeners that no route serves."""
    rules = _attached(route, evidence)
    _note_narrow_matches(route, rules, evidence)
    for redirect in find(".spec.rules[*].filters[*].requestRedirect", route):
        keeps_url = redirect.get("scheme") == "https" and not redirect.keys() & {"hostname", "path"}
        for rule in rules if keeps_url and all(rule.redirects for rule in rules) else ():
            if rule.scheme == "https" and rule.port == redirect.get("port", 443):
                cause = f"{reference(route)} redirects to HTTPS on the HTTPS listener {rule.listener}, too: a loop"
                return likely(cause, "attach it only to the HTTP listener with sectionName")
    return _overridden(route, rules[:MAX_RULES], evidence) or _unused_listener(route, rules, evidence)


def _overridden(route: Obj, rules: Sequence[Route], evidence: Evidence) -> Finding | None:
    for other in evidence.objects("HTTPRoute", namespace_of(route)) or ():
        if (created_at(other), name_of(other)) >= (created_at(route), name_of(route)):
            continue
        if find(".spec.rules[*].matches[*].method", route) or find(".spec.rules[*].matches[*].method", other):
            continue
        taken = [
            (item.gateway, item.url, item.path_type) for item in _attached(other, evidence) if not item.is_conditional
        ]
        for rule in rules:
            if not rule.is_conditional and (rule.gateway, rule.url, rule.path_type) in taken:
                cause = f"{reference(other)} also matches {rule.url}, and takes precedence over {reference(route)}"
                return likely(cause, "give them different hostnames, paths or listeners (sectionName)")
    return None


def _unused_listener(route: Obj, rules: Sequence[Route], evidence: Evidence) -> Finding | None:
    for gateway in {name_of(rule.gateway): rule.gateway for rule in rules if rule.gateway}.values():
        unused = [item["name"] for item in field(gateway, "status.listeners", ()) if not item.get("attachedRoutes")]
        used = [rule.listener for rule in rules if rule.gateway == gateway]
        for rule in routes.http_routes(route, {}, gateway):
            if rule.listener not in unused or rule.listener in used:
                continue
            cause = f"{reference(route)} attaches only to listener {join(used)} of {reference(gateway)}"
            cause += f", and listener {rule.listener} has no route, so {rule.url} returns 404"
            if rule.scheme == "https":
                finding = likely(cause, "remove sectionName and port from parentRefs, or add a parentRef for it")
                return finding.observing(f"listener {rule.listener} has attachedRoutes: 0")
            evidence.note(cause)  # serving only HTTPS is common
    return None


def _note_narrow_matches(obj: Obj, rules: Sequence[Route], evidence: Evidence) -> None:
    if rules and all(rule.is_conditional for rule in rules):
        evidence.not_checked(f"{reference(obj)} matches only requests with certain headers, parameters or methods")
    elif rules and all(rule.path_type == "Exact" for rule in rules):
        paths = join(rule.path for rule in rules)
        evidence.anomaly(f"{reference(obj)} matches {paths} with the type Exact, and no path below that", only_for=obj)


def check_ingress_rules(ingress: Obj, evidence: Evidence) -> Finding | None:
    """Compares an Ingress's TLS hosts and annotations with its rules and backends."""
    rules = list(routes.ingress_routes(ingress))
    _note_narrow_matches(ingress, rules, evidence)
    hosts = find(".spec.tls[*].hosts[*]", ingress)
    if rules and hosts and find(".spec.tls[*].secretName", ingress) and not any(rule.secrets for rule in rules):
        cause = f"spec.tls of {reference(ingress)} names {join(hosts)}, but its rules are for"
        return likely(f"{cause} {join(rule.host for rule in rules)}", "make the hosts match")
    for rule in [rule for rule in rules if rule.scheme == "http"][:MAX_RULES]:
        if finding := _wrong_rewrite(rule, evidence) or _wrong_protocol(rule, evidence):
            return finding
    return None


def _annotation(rule: Route, name: str) -> str:
    return str(field(rule.obj, "metadata.annotations", {}).get(NGINX + name, ""))


def _wrong_rewrite(rule: Route, evidence: Evidence) -> Finding | None:
    target = _annotation(rule, "rewrite-target")
    if not target or rule.path_type != "RegularExpression" or target == rule.path:
        return None
    subject = f"the rewrite-target {target} of {reference(rule.obj)}"
    group = max(map(int, re.findall(r"\$(\d)", target)), default=0)
    if group > len(re.findall(r"\((?!\?)", rule.path)):
        cause = f"{subject} uses the capture group ${group}, which the path {rule.path} does not have"
        return likely(cause, "use a path such as /app(/|$)(.*) with the target /$2")
    if "$" not in target:
        evidence.anomaly(
            f"{subject} has no capture group, so every path below {rule.path} becomes {target}", only_for=rule.obj
        )
    return None


def _wrong_protocol(rule: Route, evidence: Evidence) -> Finding | None:
    backend = rule.backends[0]
    uses_tls = _annotation(rule, "backend-protocol").upper() in ("HTTPS", "GRPCS")
    if not backend.service or _annotation(rule, "ssl-passthrough"):
        return None
    if not (uses_tls or backend.port in (443, 8443, "https")):
        return None
    service = evidence.get("Service", backend.namespace, backend.service)
    response = evidence.http(service, backend.port, "/") if service else None
    if not response or response.dial_error:
        return None
    port = f"port {backend.port} of Service {backend.service}"
    fix = f"correct the annotation {NGINX}backend-protocol, or the port"
    if uses_tls and response.status == 200:
        return likely(f"the backend-protocol of {reference(rule.obj)} uses TLS, but {port} serves plain HTTP", fix)
    if not _annotation(rule, "backend-protocol") and response.status in (0, 400):
        return likely(f"{reference(rule.obj)} sends plain HTTP to {port}, which expects TLS", fix)
    return None
