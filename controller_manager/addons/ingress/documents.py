"""Builds and measures the routes document of one Ingress. Pure."""

from itertools import accumulate

from contracts import routes
from contracts.hostname_ownership import HostClaim
from contracts.routes import MAX_BYTES, RouteRule, RoutesDocument

RulesByHost = dict[str, list[RouteRule]]


def remaining_bytes(rules: RulesByHost, claims: tuple[HostClaim, ...]) -> int:
    """Returns the bytes that a document has left for certificates; negative if it is too large."""
    # Rules are measured one by one first: an annotation's long list is in each of them.
    sizes = accumulate(routes.encoded_size(rule) for host_rules in rules.values() for rule in host_rules)
    return (
        -1
        if any(total > MAX_BYTES for total in sizes)
        else MAX_BYTES - routes.encoded_size(new_document(rules, claims))
    )


def new_document(rules: RulesByHost, claims: tuple[HostClaim, ...]) -> RoutesDocument:
    virtual_hosts = tuple(
        routes.VirtualHost(host, tuple(sorted(host_rules, key=lambda rule: rule.rank)), one_label=host.startswith("*"))
        for host, host_rules in sorted(rules.items())
    )
    listener = routes.ProxyListener(routes.HTTP_PORT, sites=virtual_hosts, tls_port=routes.HTTPS_PORT)
    return RoutesDocument((listener,), claims)
