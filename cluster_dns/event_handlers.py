"""Informer event handlers that update the zone and the client ACL; nothing else writes to them."""

from apimachinery.selectable import NO_HEARTBEATS
from cluster_dns.client_acl import ClientACL
from cluster_dns.views import EndpointSlice, Node, Service
from cluster_dns.zone import Zone
from kubeclient.informer import InformerFactory
from kubeclient.views import Namespace


def add_event_handlers(informers: InformerFactory, zone: Zone, audience: ClientACL) -> None:
    """Registers the handlers. Call it before `informers.run()`; zone and ACL are complete once the informers have
    synced.
    """
    namespaces, services = (
        informers.informer_for("/api/v1/namespaces", Namespace),
        informers.informer_for("/api/v1/services", Service),
    )

    def on_slice(old: EndpointSlice | None, new: EndpointSlice | None) -> None:
        before, after = (one.service if one is not None else "" for one in (old, new))
        if old is not None and before and before != after:
            zone.set_slice(before, old.metadata.name, None)
        if new is not None and after:
            zone.set_slice(after, new.metadata.name, new)

    namespaces.add_key_handler(lambda name: zone.set_namespace(name, namespaces.get(name) is not None))
    services.add_key_handler(lambda key: zone.set_service(key, services.get(key)))
    informers.informer_for("/apis/discovery.k8s.io/v1/endpointslices", EndpointSlice).add_handler(on_slice)
    informers.informer_for("/api/v1/nodes", Node, params=NO_HEARTBEATS).add_handler(audience.on_node)
