"""Collects the rules that each namespace would have if no other one had Ingresses. Pure.

`routes.lua` routes by them alone on a host that the namespace owns and has not shared. Elsewhere, a request that is
routed to a namespace must also pass their checks. So no Ingress can lift another namespace's access control.
"""

from collections.abc import Iterable

from contracts import routes
from contracts.hostname_ownership import host_pattern

#: Stands for the namespace of rules that count for all: those of Gateways and ACME solvers for a host name.
COMMON = ""
PublishedListener = tuple[routes.RoutesDocument, routes.ProxyListener]


def hostless_listeners(documents: Iterable[routes.RoutesDocument]) -> dict[int, list[PublishedListener]]:
    """Returns by port the listeners of Ingresses, and those that are merged with them."""
    by_port: dict[int, list[PublishedListener]] = {}
    for document in documents:
        for listener in document.listeners:
            if not listener.host and listener.protocol == "http":
                for port in filter(None, (listener.port, listener.tls_port)):
                    by_port.setdefault(port, []).append((document, listener))
    return by_port


class TenantRules:
    """The rules of one merged listener, by host pattern and namespace."""

    def __init__(self, listeners: Iterable[PublishedListener], merged: routes.ProxyListener) -> None:
        self._rules: dict[str, dict[str, list[tuple[int, routes.RouteRule]]]] = {}
        self._aliased: set[str] = set()
        #: The hosts on which another namespace has displaced or changed rules, without any rules.
        self.contested: dict[str, routes.VirtualHost] = {}
        if merged.host or merged.protocol != "http":
            return  # Ingresses have no such listener
        for age, (document, listener) in enumerate(listeners):
            tls = listener.tls if listener.port == merged.port else "terminate"
            if tls == merged.tls and listener.clients in (None, merged.clients):
                self._add(age, document, listener)

    @property
    def is_contested(self) -> bool:
        """Whether a namespace has changed another's rules, or has paths on a host for which there is an alias."""
        return bool(self.contested) or any(len(self._rules.get(key, ())) > 1 for key in self._aliased)

    def _add(self, age: int, document: routes.RoutesDocument, listener: routes.ProxyListener) -> None:
        sites = {host_pattern(site.host, site.one_label): site for site in listener.sites}
        for site in document.isolated_sites:
            sites[key := host_pattern(site.host, site.one_label)] = site
            self.contested[key] = routes.VirtualHost(site.host, (), site.one_label)
        for key, site in sites.items():
            by_namespace = self._rules.setdefault(key, {})
            for rule in site.rules:
                by_namespace.setdefault(document.namespace or rule.namespace, []).append((age, rule))
                if rule.nginx and rule.nginx.host != site.host:
                    self._aliased.add(host_pattern(rule.nginx.host, one_label=True))

    def namespaces(self, key: str) -> list[str]:
        return sorted(self._rules.get(key, ()))

    def rules(self, key: str, namespace: str) -> tuple[routes.RouteRule, ...]:
        """Returns a namespace's rules and the common ones, ordered as in a merged listener."""
        entries = [entry for name in {namespace, COMMON} for entry in self._rules.get(key, {}).get(name, ())]
        if len({age for age, _ in entries}) > 1:
            entries.sort(key=lambda entry: (entry[1].rank, entry[0]))
        return tuple(rule for _, rule in entries)
