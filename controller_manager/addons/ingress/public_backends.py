"""Finds the backend behind an `auth-url` that names a host of this cluster's Ingresses. Pure."""

import re
from collections.abc import Mapping, Sequence

from contracts.nginx_locations import has_alternatives
from contracts.routes import MISSING_BACKEND, RouteBackend, RouteFilters, RouteRule

#: Matches the part of a regular expression after its literal prefix.
_NON_LITERAL_SUFFIX = re.compile(r"([^\w/-]|.[?*{|]).*")
#: Matches the part of a URL's path that expanding variables, decoding or normalizing may change.
_UNCERTAIN_SUFFIX = re.compile(r"^.*/\.\.(/.*)?$|([$%]|(?<=/)\.?/).*")


def find_public_backend(
    all_rules: Mapping[str, Sequence[RouteRule]], name: str, path: str, namespace: str
) -> RouteBackend:
    """Returns the backend that serves a host and path to everybody, or MISSING_BACKEND.

    A protected rule is never its own authentication server, and neither is a catch-all for several hosts.
    """
    known = _UNCERTAIN_SUFFIX.sub("", path)
    for host in (name, f"*.{name.partition('.')[2]}", ""):
        if not host and name not in all_rules:
            break  # no Ingress names this server, so it may be outside the cluster
        own = all_rules.get(host, ())
        rules = list(own)
        for original in sorted({rule.nginx.host for rule in rules if rule.nginx} - {host}):  # of a `server-alias`
            rules += [rule for rule in all_rules.get(original, ()) if rule.nginx]
        has_regex = any(rule.nginx.is_regex for rule in rules if rule.nginx)
        # An exact path that could only match as an expression ranks by its length.
        rules.sort(key=lambda rule: (rule.kind != "exact" or rule.path != path, -len(rule.path)))
        # Rules with header matches belong to canaries.
        for rule in (r for r in rules if not r.headers):
            if (not rule.path or rule.path == path == "/") and host[:1] in ("", "*"):
                return MISSING_BACKEND  # it matches URLs that were not meant for it, and might allow every request
            filters = rule.filters or RouteFilters()
            if path == rule.path or (rule.kind == "prefix" and path.startswith(f"{rule.path}/")):
                is_public = filters.admission is None and filters.path is None
                is_public &= filters.redirect is None or filters.redirect.only_plain
                backend = rule.shares[0].backend if is_public and rule.shares else MISSING_BACKEND
                # Anybody can make an alias of a host, which publishes none of that host's other rules.
                is_published = host != "" and host == name and rule in own
                # Another namespace's rule can lead to a Service of this one, through an ExternalName.
                is_own = backend.namespace == namespace and rule.namespace in ("", namespace)
                return backend if is_published or is_own else MISSING_BACKEND
            if _may_match(rule, path, has_regex) or (known != path and rule.path.lower().startswith(known.lower())):
                return MISSING_BACKEND  # the host's fallback backend might allow every request
    return MISSING_BACKEND


def may_divert(rule: RouteRule, path: str, catch_all: RouteBackend) -> bool:
    """Returns whether a Gateway's rule may send a path to another backend than its host's catch-all."""
    if rule.path in ("", "/") or all(share.backend == catch_all for share in rule.shares):
        return False
    prefix = _NON_LITERAL_SUFFIX.sub("", rule.path) if rule.kind == "regex" else rule.path.rstrip("/")
    known = _UNCERTAIN_SUFFIX.sub("", path)
    return path.startswith(prefix) or (known != path and prefix.startswith(known)) or has_alternatives(rule.path)


def _may_match(rule: RouteRule, path: str, has_regex: bool) -> bool:
    """Returns whether a rule may match as a regular expression or a string prefix, without evaluating expressions."""
    if rule.kind == "start" or (rule.nginx and has_regex):
        return has_alternatives(rule.path) or path.lower().startswith(_NON_LITERAL_SUFFIX.sub("", rule.path.lower()))
    return rule.nginx is not None and rule.nginx.is_string_prefix and path.startswith(rule.nginx.path)
