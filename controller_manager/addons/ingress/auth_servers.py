"""Finds the Service behind an `auth-url` with a host name. Pure.

Only a Service that a trusted namespace has declared as an authentication server responds to such a URL.

The proxy's routing is deliberately not followed. Any 2xx response admits a request, and routing falls back to the
application when the server's Ingress is missing, or to whichever tenant has taken the name.
"""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence

from contracts.hostname_ownership import EVERY_NAMESPACE, listed_namespaces
from contracts.routes import RouteFilters, RouteRule
from controller_manager.views import Service

#: Annotation of a Service: it authenticates for the Ingresses of these namespaces.
ALLOW_AUTH_FROM = "skiff.dev/allow-auth-from"
#: Label of a Namespace, which its tenants cannot edit: all namespaces trust its authentication servers.
AUTH_SERVER_LABEL = "skiff.dev/auth-server"
#: The paths of common servers, and the `app.kubernetes.io/name` of their Services.
_KNOWN_SERVERS = {
    "/oauth2": "oauth2-proxy",
    "/outpost.goauthentik.io": "authentik",
    "/api/authz": "authelia",
    "/api/verify": "authelia",
}
#: A path that every application reads as it is written: without variables, escapes, empty or dot segments.
_LITERAL_PATH = re.compile(r"(/\.?[\w~-][\w.~-]*)*/?")


def find_auth_server(
    rules: Mapping[str, Sequence[RouteRule]],
    port: str,
    path: str,
    namespace: str,
    is_trusted: Callable[[str], bool],
    get_service: Callable[[str], Service | None],
) -> RouteRule | str:
    """Returns the rule that serves an `auth-url` of `namespace`, or the reason for having none.

    `rules` are the Ingress rules for exactly the URL's host, by their namespace.
    """
    if port not in ("80", "443") or not _LITERAL_PATH.fullmatch(path):
        return "a host name needs port 80 or 443, and a path without variables, escapes or dot segments"
    matches = {name: rule for name in rules if (rule := _longest_match(rules[name], path))}
    trusted = sorted(filter(is_trusted, matches), key=lambda name: (name != namespace, name))
    rule = _longest_match((matches[name] for name in trusted), path)
    reason = "no Ingress of a trusted namespace serves this host and path to everybody, without rewrites"
    if rule is not None and _is_plain(rule):
        backend = rule.shares[0].backend
        service = get_service(key := f"{backend.namespace}/{backend.service}")
        if service is not None and _is_declared(service, rule, path, namespace):
            return rule
        reason = f"Service {key} is not known to authenticate; if it does, give it the annotation "
        reason += f"{ALLOW_AUTH_FROM}={namespace}"
    if untrusted := matches.keys() - trusted:
        reason += f"; if everybody can trust namespace {min(untrusted)}, label it with {AUTH_SERVER_LABEL}=true"
    return reason


def allows_auth_from(annotations: Mapping[str, str], namespace: str) -> bool:
    """Returns whether a Service with these annotations offers authentication to a namespace."""
    return not {namespace, EVERY_NAMESPACE}.isdisjoint(listed_namespaces(annotations, ALLOW_AUTH_FROM))


def _is_declared(service: Service, rule: RouteRule, path: str, namespace: str) -> bool:
    """Returns whether a rule's Service is meant to authenticate at a path, and not merely covers it."""
    if allows_auth_from(service.metadata.annotations, namespace) or rule.path.rstrip("/") == path.rstrip("/") != "":
        return True
    application = service.metadata.labels.get("app.kubernetes.io/name")
    return any(
        _is_within(path, prefix) and (_is_within(rule.path, prefix) or application == name)
        for prefix, name in _KNOWN_SERVERS.items()
    )


def _longest_match(rules: Iterable[RouteRule], path: str) -> RouteRule | None:
    """Returns the most specific rule for a path. Regular expressions are read as literal text."""
    matching = (rule for rule in rules if (path == rule.path if rule.kind == "exact" else _is_within(path, rule.path)))
    # Rules with header matches belong to canaries.
    return min((rule for rule in matching if not rule.headers), key=lambda rule: rule.rank, default=None)


def _is_within(path: str, prefix: str) -> bool:
    return f"{path}/".startswith(f"{prefix.rstrip('/')}/")


def _is_plain(rule: RouteRule) -> bool:
    """Returns whether a rule forwards everybody's requests with their own path."""
    filters = rule.filters or RouteFilters()
    redirects = filters.redirect is not None and not filters.redirect.only_plain
    return not (rule.restricts_access or rule.is_shadowed or filters.path or redirects)
