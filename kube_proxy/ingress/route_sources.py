"""Names the Ingress, HTTPRoute or GRPCRoute that each rule comes from, for the access log. Pure."""

from collections.abc import Iterable

from msgspec.structs import replace

from contracts.ingress_traffic import route_name
from contracts.routes import RoutesDocument, VirtualHost


def with_ingress_source(document: RoutesDocument, key: str) -> RoutesDocument:
    """Marks all rules as those of the Ingress `namespace/name`. In the Secret, that would count for its size limit."""
    source = route_name("Ingress", key)

    def marked(sites: Iterable[VirtualHost]) -> tuple[VirtualHost, ...]:
        return tuple(replace(site, rules=tuple(replace(rule, source=source) for rule in site.rules)) for site in sites)

    listeners = tuple(replace(listener, sites=marked(listener.sites)) for listener in document.listeners)
    return replace(document, listeners=listeners, isolated_sites=marked(document.isolated_sites))


def route_sources(documents: Iterable[RoutesDocument]) -> set[str]:
    sites = (site for document in documents for listener in document.listeners for site in listener.sites)
    return {rule.source for site in sites for rule in site.rules if rule.source}
