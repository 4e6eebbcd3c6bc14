"""Informer event handlers that update the zone, the client ACL and the custom configuration."""

import logging
from collections.abc import Callable

from apimachinery import Obj
from apimachinery.selectable import NO_HEARTBEATS
from cluster_dns.client_acl import ClientACL
from cluster_dns.config import CustomDnsConfig
from cluster_dns.corefile import ConfigError, parse_config, parse_valid_keys
from cluster_dns.resolver import Resolver
from cluster_dns.views import ConfigMap, EndpointSlice, Node, Service
from cluster_dns.zone import Zone
from kubeclient.events import build_object_reference
from kubeclient.informer import InformerFactory
from kubeclient.views import Namespace

CUSTOM_CONFIG_MAP = "coredns-custom"

log = logging.getLogger(__name__)


def add_event_handlers(informers: InformerFactory, zone: Zone, acl: ClientACL) -> None:
    """Registers the handlers for the zone and the ACL. Call it before `informers.run()`."""
    namespaces = informers.informer_for("/api/v1/namespaces", Namespace)
    services = informers.informer_for("/api/v1/services", Service)

    def on_slice(old: EndpointSlice | None, new: EndpointSlice | None) -> None:
        old_service = old.service if old is not None else ""
        new_service = new.service if new is not None else ""
        if old is not None and old_service and old_service != new_service:
            zone.set_slice(old_service, old.metadata.name, None)
        if new is not None and new_service:
            zone.set_slice(new_service, new.metadata.name, new)

    namespaces.add_key_handler(lambda name: zone.set_namespace(name, namespaces.get(name) is not None))
    services.add_key_handler(lambda key: zone.set_service(key, services.get(key)))
    informers.informer_for("/apis/discovery.k8s.io/v1/endpointslices", EndpointSlice).add_handler(on_slice)
    nodes = informers.informer_for("/api/v1/nodes", Node, params=NO_HEARTBEATS)
    nodes.add_handler(acl.on_node)
    nodes.add_key_handler(lambda name: zone.set_node(name, nodes.get(name)))


class ConfigReloader:
    """Applies the ConfigMap `coredns-custom`. `record_event` is `EventRecorder.event`."""

    def __init__(self, resolver: Resolver, record_event: Callable[[Obj, str, str, str], None]) -> None:
        self._resolver = resolver
        self._record_event = record_event
        self._has_valid_config = False

    def watch(self, informers: InformerFactory) -> None:
        informer = informers.informer_for("/api/v1/namespaces/kube-system/configmaps", ConfigMap, CUSTOM_CONFIG_MAP)
        informer.add_handler(self.on_config_map)

    def on_config_map(self, old: ConfigMap | None, new: ConfigMap | None) -> None:
        if new is None:
            self._resolver.configure(CustomDnsConfig())
            self._has_valid_config = False
            return
        if old is not None and old.data == new.data:
            return
        reference = build_object_reference("v1", "ConfigMap", new.metadata)
        try:
            self._resolver.configure(parse_config(new.data or {}))
        except ConfigError as error:
            if self._has_valid_config:
                message = f"{error}. The last valid configuration stays in effect"
            else:  # as after a restart, when one typo should not remove all custom names
                self._resolver.configure(parse_valid_keys(new.data or {}))
                message = f"{error}. Only the valid keys are in effect"
            log.warning("ConfigMap kube-system/%s: %s", CUSTOM_CONFIG_MAP, message)
            self._record_event(reference, "Warning", "InvalidDNSConfig", message)
        else:
            self._has_valid_config = True
            self._record_event(reference, "Normal", "DNSConfigApplied", "The custom DNS configuration is in effect")
