"""The Ingress controller: publishes routes, and writes addresses and warning Events. Upstream leaves this to others.

An Ingress is ours if its class names our controller. The nodes' proxies are behind a Service of type LoadBalancer,
which gets its addresses as all others do; it exists only while there are Ingresses, or Gateways that share it.
"""

import hashlib
from collections.abc import Callable, Mapping, Sequence

import msgspec

from apimachinery import Obj
from apimachinery.integers import parse_unsigned
from component_base.error_isolation import ErrorIsolator
from contracts import class_aliases, nginx
from contracts.ingress_settings import ACME_NAMESPACE
from contracts.routes import (
    HTTP_PORT,
    HTTPS_PORT,
    INGRESS_CONTROLLER,
    INGRESS_SOURCE,
    NAMESPACE,
    SECRET_TYPE,
    SERVICE,
    encode_routes_secret,
)
from controller_manager.addons.ingress import routing
from controller_manager.addons.ingress.automatic_certificates import AcmeSettingsWatch, AutomaticCertificates
from controller_manager.addons.ingress.certificates import CertificateExpiryCheck, KeyPairCache
from controller_manager.addons.ingress.external_names import ExternalNames
from controller_manager.addons.ingress.host_owners import PublishedRoutes
from controller_manager.addons.ingress.published_route_cache import (
    SHARES_PORTS_ANNOTATION,
    PublishedRouteCache,
)
from controller_manager.addons.ingress.routing import IngressReferenceLookups, IngressRouting
from controller_manager.addons.ingress.translation import translate_ingresses
from controller_manager.addons.ingress.views import (
    CLASSES,
    INGRESSES,
    Ingress,
    IngressClass,
    ingress_class_name,
)
from controller_manager.addons.load_balancer.controller import load_balancer_failure_message
from controller_manager.views import Namespace, Secret, Service
from kubeclient.controller_runner import Controller
from kubeclient.events import build_object_reference
from kubeclient.informer import InformerFactory
from kubeclient.reconcile_plan import Action, Batches, Create, Delete, Event, Patch, Plan, merge_status, min_delay
from kubeclient.rest import MERGE_PATCH
from kubeclient.views import LoadBalancerIngress

#: The only key: Ingresses compete for hosts and paths.
SYNC_KEY = "ingresses"
#: On a published Secret: the resourceVersion of its Ingress when it was first published.
SINCE_ANNOTATION = "skiff.dev/since"
#: The Service in front of the nodes' proxies.
PROXY_SERVICE_KEY = f"{NAMESPACE}/{SERVICE}"
SECRETS = f"/api/v1/namespaces/{NAMESPACE}/secrets"
SERVICES = f"/api/v1/namespaces/{NAMESPACE}/services"
#: The most addresses that a Gateway's status allows. Listing all nodes would rewrite every Ingress on each node change.
MAX_ADDRESSES = 16


class IngressController(Controller):
    name = "ingress"

    def __init__(self, informers: InformerFactory) -> None:
        self._ingresses = informers.informer_for(INGRESSES, Ingress)
        self._classes = informers.informer_for(CLASSES, IngressClass)
        self._services = informers.informer_for("/api/v1/services", Service)
        self._secrets = informers.informer_for("/api/v1/secrets", Secret)
        self._namespaces = informers.informer_for("/api/v1/namespaces", Namespace)
        self._ingresses.add_index("secret", _referenced_secrets)
        self._secrets.add_index("published", _published_index)
        self._acme_settings = AcmeSettingsWatch(informers)
        self._external_names = ExternalNames(informers)
        self._key_pairs = KeyPairCache()
        self._documents = PublishedRouteCache()
        self._errors = ErrorIsolator(self.name)
        #: The Services and Namespaces that the last routes looked up, found or not. No others can change them.
        self._referenced = {PROXY_SERVICE_KEY}
        #: Ingress key -> the warnings already reported as events.
        self._reported_warnings: dict[str, list[routing.WarningEvent]] = {}

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def on_secret(secret: Secret) -> list[str]:
            if secret.metadata.namespace == ACME_NAMESPACE:
                return [SYNC_KEY]
            return (
                [SYNC_KEY]
                if _published_index(secret) or self._ingresses.by_index("secret", secret.metadata.key)
                else []
            )

        self._ingresses.add_key_handler(enqueue, lambda obj: [SYNC_KEY])
        self._classes.add_key_handler(enqueue, lambda obj: [SYNC_KEY])
        self._services.add_key_handler(enqueue, lambda obj: [SYNC_KEY] if obj.metadata.key in self._referenced else [])
        self._namespaces.add_key_handler(
            enqueue, lambda obj: [SYNC_KEY] if obj.metadata.name in self._referenced else []
        )
        self._secrets.add_key_handler(enqueue, on_secret)
        self._external_names.watch(lambda: enqueue(SYNC_KEY))
        self._acme_settings.on_change(lambda: enqueue(SYNC_KEY))

    async def prepare(self, key: str) -> None:
        managed = self._managed_ingresses().values()
        await self._key_pairs.prevalidate(
            [self._secrets.get(name) for obj in managed for name in _referenced_secrets(obj)]
        )

    def _own_classes(self) -> dict[str, IngressClass]:
        return {name: obj for name, obj in self._classes.items() if obj.spec.controller == INGRESS_CONTROLLER}

    def _managed_ingresses(self) -> dict[str, Ingress]:
        class_names: set[str] = set()
        for name, own in self._own_classes().items():
            aliases = nginx.CLASS, *class_aliases.aliases(own.metadata.annotations)
            class_names |= {name, *(alias for alias in aliases if self._classes.get(alias) is None)}
        return {name: obj for name, obj in self._ingresses.items() if ingress_class_name(obj) in class_names}

    def _get_service(self, key: str) -> Service | None:
        self._referenced.add(key)
        return self._services.get(key)

    def _get_namespace_labels(self, name: str) -> Mapping[str, str]:
        self._referenced.add(name)
        namespace = self._namespaces.get(name)
        return namespace.metadata.labels if namespace is not None else {}

    def reconcile(self, key: str, now: float) -> Plan:
        managed = self._managed_ingresses()
        self._referenced = {PROXY_SERVICE_KEY}
        ingresses, gateways = self._documents.read(self._secrets.by_index("published", SYNC_KEY))
        published = PublishedRoutes(ingresses, {name: doc for name, doc in gateways.items() if not doc.has_own_address})
        acme = self._acme_settings
        automatic = AutomaticCertificates(
            self._secrets.get, self._key_pairs.chain_and_key, acme.zones, acme.has_cert_manager
        )
        objects = IngressReferenceLookups(
            self._get_service,
            self._secrets.get,
            self._key_pairs.chain_and_key,
            self._get_namespace_labels,
            published,
            automatic if self._acme_settings.get() is not None else None,
            self._external_names.addresses,
            self._external_names.cluster_domain,
        )
        self._external_names.begin(now, ingresses.values())
        expiry = CertificateExpiryCheck(now)
        routings = translate_ingresses(managed.values(), objects, self._first_published_version)
        self._key_pairs.evict_unused()
        proxy_service = self._services.get(PROXY_SERVICE_KEY)
        events = self._warn_of_missing_classes(managed)
        assigned = load_balancer_addresses(proxy_service) if proxy_service is not None else {}
        addresses = [msgspec.structs.replace(assigned[ip], ipMode=None) for ip in truncate_addresses(list(assigned))]
        reason = load_balancer_failure_message(proxy_service) if proxy_service is not None else ""
        no_address = [("AddressNotAvailable", reason)] if reason else []
        used_by_gateways = any(
            secret.metadata.annotations.get(SHARES_PORTS_ANNOTATION) == "true"
            for secret in self._secrets.by_index("published", SYNC_KEY)
        )
        independent: list[Batches] = [[_sync_proxy_service(bool(managed) or used_by_gateways, proxy_service)]]
        for name, result in routings.items():
            with self._errors.isolate(name):
                is_current = addresses == managed[name].status.loadBalancer.ingress
                status_patch = [] if is_current else [_status_patch(managed[name], msgspec.to_builtins(addresses))]
                independent.append([self._publish(managed[name], result), status_patch])
                expired = expiry.warnings(result.certificates)
                events += self._new_warning_events(managed[name], [*result.warnings, *expired, *no_address])
        independent += self._unpublish_stale(
            routings
        )  # last, so that a renamed Ingress does not release its hosts in between
        self._reported_warnings = {
            name: warnings
            for name, warnings in self._reported_warnings.items()
            if self._ingresses.get(name) is not None
        }
        # The events come first, since they are not planned again if a write fails.
        return Plan(
            [events], min_delay(self._errors.retry_delay, expiry.requeue_after, self._external_names.end()), independent
        )

    def _first_published_version(self, ingress: Ingress) -> int:
        """Returns the resourceVersion at first publication, which orders Ingresses created in the same second."""
        published = self._secrets.get(f"{NAMESPACE}/{routes_secret_name(ingress.metadata.key)}")
        annotated = published.metadata.annotations.get(SINCE_ANNOTATION, "") if published is not None else ""
        return parse_unsigned(annotated) or int(ingress.metadata.resourceVersion or 0)

    def _publish(self, ingress: Ingress, result: IngressRouting) -> list[Action]:
        """Creates or updates the Secret from which the nodes read an Ingress's routes."""
        key = ingress.metadata.key
        name = routes_secret_name(key)
        data = encode_routes_secret(result.document)
        existing = self._secrets.get(f"{NAMESPACE}/{name}")
        if existing is None:
            secret_annotations = {INGRESS_SOURCE: key, SINCE_ANNOTATION: ingress.metadata.resourceVersion}
            meta = {"name": name, "namespace": NAMESPACE, "annotations": secret_annotations}
            return [Create(SECRETS, {"metadata": meta, "type": SECRET_TYPE, "data": data})]
        skip_patch = existing.data == data or existing.type != SECRET_TYPE  # one of another type is deleted first
        return [] if skip_patch else [Patch(f"{SECRETS}/{name}", {"data": data}, MERGE_PATCH)]

    def _unpublish_stale(self, routings: dict[str, IngressRouting]) -> list[Batches]:
        """Deletes Secrets of earlier versions and of Ingresses that are not ours, and the addresses of the latter."""
        desired = {routes_secret_name(key) for key in routings}
        plans: list[Batches] = []
        for secret in self._secrets.by_index("published", SYNC_KEY):
            is_desired = secret.metadata.name in desired
            if secret.type == SECRET_TYPE and (is_desired or SHARES_PORTS_ANNOTATION in secret.metadata.annotations):
                continue
            actions: list[Action] = [Delete(f"{SECRETS}/{secret.metadata.name}", secret.metadata.uid)]
            ingress = self._ingresses.get(secret.metadata.annotations.get(INGRESS_SOURCE, ""))
            if not is_desired and ingress is not None and ingress.status.loadBalancer.ingress:
                actions.append(_status_patch(ingress, None))
            plans.append([actions])
        return plans

    def _warn_of_missing_classes(self, managed: Mapping[str, Ingress]) -> list[Action]:
        """Returns warning events for Ingresses whose IngressClass does not exist, as in manifests from other
        clusters.
        """
        available = ", ".join(sorted(name for name, _ in self._classes.items())) or "none"
        actions: list[Action] = []
        for name, ingress in self._ingresses.items():
            class_name = ingress_class_name(ingress)
            is_served = bool(ingress.status.loadBalancer.ingress)  # some controllers need no IngressClass
            if name not in managed and self._classes.get(class_name) is None and not is_served:
                cause = f'IngressClass "{class_name}" not found' if class_name else "no ingressClassName is set"
                message = f"{cause}, so no controller serves this Ingress; available classes: {available}"
                message += class_aliases.hint("IngressClass", class_name, self._own_classes())
                actions += self._new_warning_events(ingress, [("ClassNotFound", message)])
        return actions

    def _new_warning_events(self, ingress: Ingress, warnings: list[routing.WarningEvent]) -> list[Action]:
        """Returns events for the warnings that were not reported yet."""
        reported = self._reported_warnings.get(ingress.metadata.key, [])
        reference = build_object_reference("networking.k8s.io/v1", "Ingress", ingress.metadata)
        self._reported_warnings[ingress.metadata.key] = warnings
        return [
            Event(reference, "Warning", reason, message)
            for reason, message in warnings
            if (reason, message) not in reported
        ]


def _referenced_secrets(ingress: Ingress) -> list[str]:
    auth_secret = ingress.metadata.annotations.get(f"{nginx.PREFIX}auth-secret", "").rpartition("/")[2]
    secret_names = *(tls.secretName for tls in ingress.spec.tls), auth_secret
    return [f"{ingress.metadata.namespace}/{name}" for name in secret_names if name]


def _published_index(secret: Secret) -> list[str]:
    """Indexes published route Secrets.

    Only the proxy namespace counts, since users can create such Secrets in theirs.
    """
    return [SYNC_KEY] if secret.type.startswith("skiff.dev/") and secret.metadata.namespace == NAMESPACE else []


def routes_secret_name(key: str) -> str:
    """Returns the name of the Secret that holds an Ingress's published routes.

    `namespace.name`: unique, since a namespace has no dots. Names that would be too long are hashed.
    """
    name = key.replace("/", ".", 1)
    return name if len(name) <= 253 else f"long.{hashlib.sha256(name.encode()).hexdigest()}"


def _status_patch(ingress: Ingress, addresses: list[Obj] | None) -> Patch:
    return merge_status(ingress.metadata.path(INGRESSES), {"loadBalancer": {"ingress": addresses or None}})


def load_balancer_addresses(service: Service) -> dict[str, LoadBalancerIngress]:
    return {entry.ip or entry.hostname: entry for entry in service.status.loadBalancer.ingress}


def truncate_addresses(addresses: list[str]) -> list[str]:
    """Truncates load balancer addresses to the maximum that an object's status holds, keeping both IPv4 and IPv6
    addresses.
    """
    ordered = sorted(addresses, key=lambda address: ":" in address)
    half = MAX_ADDRESSES // 2
    return ordered[:half] + ordered[-half:] if len(addresses) > MAX_ADDRESSES else addresses


def proxy_service_spec(ports: Sequence[Obj], policy: str = "Local") -> Obj:
    """Returns the spec of a LoadBalancer Service for the node proxies.

    With the policy `Local`, each proxy serves the traffic that reaches its node, which preserves client IPs.
    """
    base = {"type": "LoadBalancer", "ipFamilyPolicy": "PreferDualStack", "allocateLoadBalancerNodePorts": False}
    return {**base, "externalTrafficPolicy": policy, "ports": ports}


def _sync_proxy_service(is_needed: bool, existing: Service | None) -> list[Action]:
    """Creates or deletes the LoadBalancer Service of the node proxies."""
    if not is_needed:
        return [] if existing is None else [Delete(f"{SERVICES}/{SERVICE}", existing.metadata.uid)]
    if existing is not None:
        return []
    ports = (("http", 80, HTTP_PORT), ("https", 443, HTTPS_PORT))
    spec = proxy_service_spec([{"name": name, "port": port, "targetPort": target} for name, port, target in ports])
    body = {"metadata": {"name": SERVICE, "namespace": NAMESPACE}, "spec": spec}
    return [Create(SERVICES, body, ignore_exists=True)]
