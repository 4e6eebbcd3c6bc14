"""TLS passthrough for Ingresses: connections are routed by SNI, and the application terminates TLS. Pure."""

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from contracts.routes import (
    HTTPS_PORT,
    MISSING_BACKEND,
    Protection,
    ProxyListener,
    RouteRule,
    VirtualHost,
    WeightedBackend,
)
from controller_manager.addons.ingress.host_owners import is_acme_solver


def passthrough_listener(host: str, rules_by_host: Mapping[str, Sequence[RouteRule]]) -> ProxyListener:
    """Returns the listener for a host, given the rules of all Ingresses.

    The proxy cannot see the requests. Raises ValueError with the reason if that would bypass a rule.
    """
    if host[:1] in ("", "*"):
        raise ValueError("passthrough needs an exact host name")
    rules = [rule for rule in rules_by_host[host] if not is_acme_solver([rule.path])]
    for original in sorted({rule.nginx.host for rule in rules if rule.nginx} - {host}):
        if any(rule.nginx and rule.protection == Protection.ACCESS_CONTROL for rule in rules_by_host.get(original, ())):
            raise ValueError(f"passthrough would bypass the protected paths of {original}, whose alias it is")
    policies = (rule.filters.admission for rule in rules if rule.filters is not None)
    if any(policy is not None and policy.restricts_clients for policy in policies):
        raise ValueError("passthrough would bypass its authentication or allow-list")
    backends = {weighted.backend for rule in rules for weighted in rule.shares}
    if len(backends) != 1 or not any(rule.kind != "exact" and rule.path in ("", "/") for rule in rules):
        raise ValueError("passthrough needs one backend for all paths, including the prefix /")
    (backend,) = backends
    if backend == MISSING_BACKEND or backend.external_name:  # a forwarding loop could not be detected
        raise ValueError("its backend is unavailable or an ExternalName")
    rule = RouteRule(shares=(WeightedBackend(replace(backend, protocol="tcp")),))
    return ProxyListener(HTTPS_PORT, "tcp", "pass", host, (VirtualHost(host, (rule,)),), outside_port=443)
