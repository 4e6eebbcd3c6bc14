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
from controller_manager.ingress import routing
from controller_manager.ingress.certificates import ExpiryCheck, KeyPairCache
from controller_manager.ingress.host_owners import Published
from controller_manager.ingress.published import INGRESS_SOURCE, SHARED, PublishedDocuments
from controller_manager.ingress.routing import (
    CLASSES,
    INGRESSES,
    Ingress,
    IngressClass,
    IngressRouting,
    Objects,
    class_of,
)
from controller_manager.load_balancer.controller import failure_message
from controller_manager.views import Namespace, Secret, Service
from kubeclient.contracts import nginx
from kubeclient.contracts.routes import HTTP_PORT, HTTPS_PORT, INGRESS_CONTROLLER, NAMESPACE, SERVICE, TYPE, pack
from kubeclient.events import reference_to
from kubeclient.informer import InformerFactory
from kubeclient.plan import Action, Batches, Create, Delete, Event, Patch, Plan, merge_status, soonest
from kubeclient.rest import MERGE
from kubeclient.runner import Controller
from kubeclient.views import LoadBalancerIngress

#: The only key: Ingresses compete for hosts and paths.
ALL = "ingresses"
#: On a published Secret: the resourceVersion of its Ingress when it was first published.
SINCE = "skiff.dev/since"
#: The Service in front of the nodes' proxies.
PROXIES = f"{NAMESPACE}/{SERVICE}"
SECRETS = f"/api/v1/namespaces/{NAMESPACE}/secrets"
SERVICES = f"/api/v1/namespaces/{NAMESPACE}/services"
#: The most addresses that a Gateway's status allows. Listing all nodes would rewrite every Ingress on each node change.
MAX_ADDRESSES = 16


class IngressController(Controller):
    name = "ingress"

    def __init__(self, informers: InformerFactory) -> None:
        self._ingresses = informers.of(INGRESSES, Ingress)
        self._classes = informers.of(CLASSES, IngressClass)
        self._services = informers.of("/api/v1/services", Service)
        self._secrets = informers.of("/api/v1/secrets", Secret)
        self._namespaces = informers.of("/api/v1/namespaces", Namespace)
        self._ingresses.add_index("secret", _secrets_of)
        self._secrets.add_index("published", _published)
        self._pairs = KeyPairCache()
        self._documents = PublishedDocuments()
        self._troubles = ErrorIsolator(self.name)
        #: The Services and Namespaces that the last routes looked up, found or not. No others can change them.
        self._asked = {PROXIES}
        #: Ingress key -> the warnings already reported as events.
        self._said: dict[str, list[routing.WarningEvent]] = {}

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def on_secret(secret: Secret) -> list[str]:
            return [ALL] if _published(secret) or self._ingresses.indexed("secret", secret.metadata.key) else []

        self._ingresses.add_key_handler(enqueue, lambda one: [ALL])
        self._classes.add_key_handler(enqueue, lambda one: [ALL])
        self._services.add_key_handler(enqueue, lambda one: [ALL] if one.metadata.key in self._asked else [])
        self._namespaces.add_key_handler(enqueue, lambda one: [ALL] if one.metadata.name in self._asked else [])
        self._secrets.add_key_handler(enqueue, on_secret)

    async def prepare(self, key: str) -> None:
        served = self._served().values()
        await self._pairs.check([self._secrets.get(name) for one in served for name in _secrets_of(one)])

    def _served(self) -> dict[str, Ingress]:
        ours = {name for name, one in self._classes.items() if one.spec.controller == INGRESS_CONTROLLER}
        if ours and self._classes.get(nginx.CLASS) is None:  # nobody else claims it
            ours.add(nginx.CLASS)
        return {name: one for name, one in self._ingresses.items() if class_of(one) in ours}

    def _service(self, key: str) -> Service | None:
        self._asked.add(key)
        return self._services.get(key)

    def _labels(self, name: str) -> Mapping[str, str]:
        self._asked.add(name)
        namespace = self._namespaces.get(name)
        return namespace.metadata.labels if namespace is not None else {}

    def reconcile(self, key: str, now: float) -> Plan:
        served, self._asked = self._served(), {PROXIES}
        ingresses, gateways = self._documents.read(self._secrets.indexed("published", ALL))
        published = Published(ingresses, {name: one for name, one in gateways.items() if not one.has_own_address})
        objects = Objects(self._service, self._secrets.get, self._pairs.chain_and_key, self._labels, published)
        expiry = ExpiryCheck(now)
        outcomes = routing.route(served.values(), objects, self._since)
        self._pairs.forget_others()
        front = self._services.get(PROXIES)
        events = self._warn_of_missing_classes(served)
        given = addresses_of(front) if front is not None else {}
        addresses = [msgspec.structs.replace(given[one], ipMode=None) for one in truncate_addresses(list(given))]
        reason = failure_message(front) if front is not None else ""
        no_address = [("AddressNotAvailable", reason)] if reason else []
        others = any(one.metadata.annotations.get(SHARED) == "true" for one in self._secrets.indexed("published", ALL))
        apart: list[Batches] = [[_sync_proxy_service(bool(served) or others, front)]]
        for name, outcome in outcomes.items():
            with self._troubles.of(name):
                is_current = addresses == served[name].status.loadBalancer.ingress
                status_patch = [] if is_current else [_status(served[name], msgspec.to_builtins(addresses))]
                apart.append([self._publish(served[name], outcome), status_patch])
                expired = expiry.warnings(outcome.certificates)
                events += self._complain(served[name], [*outcome.complaints, *expired, *no_address])
        apart += self._withdraw(outcomes)  # last, so that a renamed Ingress does not release its hosts in between
        self._said = {name: said for name, said in self._said.items() if self._ingresses.get(name) is not None}
        # The events come first, since they are not planned again if a write fails.
        return Plan([events], soonest(self._troubles.look_again, expiry.requeue_after), apart)

    def _since(self, ingress: Ingress) -> int:
        """Returns the resourceVersion at first publication, which orders Ingresses created in the same second."""
        published = self._secrets.get(f"{NAMESPACE}/{secret_name(ingress.metadata.key)}")
        noted = published.metadata.annotations.get(SINCE, "") if published is not None else ""
        return parse_unsigned(noted) or int(ingress.metadata.resourceVersion or 0)

    def _publish(self, ingress: Ingress, outcome: IngressRouting) -> list[Action]:
        """Creates or updates the Secret from which the nodes read an Ingress's routes."""
        key = ingress.metadata.key
        name, data = secret_name(key), pack(outcome.document)
        found = self._secrets.get(f"{NAMESPACE}/{name}")
        if found is None:
            notes = {INGRESS_SOURCE: key, SINCE: ingress.metadata.resourceVersion}
            meta = {"name": name, "namespace": NAMESPACE, "annotations": notes}
            return [Create(SECRETS, {"metadata": meta, "type": TYPE, "data": data})]
        is_new = found.data == data or found.type != TYPE  # one of another type is deleted first
        return [] if is_new else [Patch(f"{SECRETS}/{name}", {"data": data}, MERGE)]

    def _withdraw(self, outcomes: dict[str, IngressRouting]) -> list[Batches]:
        """Deletes Secrets of earlier versions and of Ingresses that are not ours, and the addresses of the latter."""
        wanted = {secret_name(key) for key in outcomes}
        found: list[Batches] = []
        for left in self._secrets.indexed("published", ALL):
            is_wanted = left.metadata.name in wanted
            if left.type == TYPE and (is_wanted or SHARED in left.metadata.annotations):
                continue
            actions: list[Action] = [Delete(f"{SECRETS}/{left.metadata.name}", left.metadata.uid)]
            abandoned = self._ingresses.get(left.metadata.annotations.get(INGRESS_SOURCE, ""))
            if not is_wanted and abandoned is not None and abandoned.status.loadBalancer.ingress:
                actions.append(_status(abandoned, None))
            found.append([actions])
        return found

    def _warn_of_missing_classes(self, served: Mapping[str, Ingress]) -> list[Action]:
        """Returns warning events for Ingresses whose IngressClass does not exist, as in manifests from other
        clusters.
        """
        there = ", ".join(sorted(name for name, _ in self._classes.items())) or "none"
        actions: list[Action] = []
        for name, ingress in self._ingresses.items():
            wanted = class_of(ingress)
            is_served = bool(ingress.status.loadBalancer.ingress)  # some controllers need no IngressClass
            if name not in served and self._classes.get(wanted) is None and not is_served:
                what = f'IngressClass "{wanted}" not found' if wanted else "no ingressClassName is set"
                text = f"{what}, so no controller serves this Ingress; available classes: {there}"
                actions += self._complain(ingress, [("ClassNotFound", text)])
        return actions

    def _complain(self, ingress: Ingress, complaints: list[routing.WarningEvent]) -> list[Action]:
        """Returns events for the warnings that were not reported yet."""
        reported = self._said.get(ingress.metadata.key, [])
        reference = reference_to("networking.k8s.io/v1", "Ingress", ingress.metadata)
        self._said[ingress.metadata.key] = complaints
        return [
            Event(reference, "Warning", reason, text) for reason, text in complaints if (reason, text) not in reported
        ]


def _secrets_of(ingress: Ingress) -> list[str]:
    users = ingress.metadata.annotations.get(f"{nginx.PREFIX}auth-secret", "").rpartition("/")[2]
    found = *(tls.secretName for tls in ingress.spec.tls), users
    return [f"{ingress.metadata.namespace}/{name}" for name in found if name]


def _published(secret: Secret) -> list[str]:
    """Indexes published route Secrets.

    Only the proxy namespace counts, since users can create such Secrets in theirs.
    """
    return [ALL] if secret.type.startswith("skiff.dev/") and secret.metadata.namespace == NAMESPACE else []


def secret_name(key: str) -> str:
    """Returns the name of the Secret that holds an Ingress's published routes.

    `namespace.name`: unique, since a namespace has no dots. Names that would be too long are hashed.
    """
    name = key.replace("/", ".", 1)
    return name if len(name) <= 253 else f"long.{hashlib.sha256(name.encode()).hexdigest()}"


def _status(ingress: Ingress, addresses: list[Obj] | None) -> Patch:
    return merge_status(ingress.metadata.path(INGRESSES), {"loadBalancer": {"ingress": addresses or None}})


def addresses_of(front: Service) -> dict[str, LoadBalancerIngress]:
    return {one.ip or one.hostname: one for one in front.status.loadBalancer.ingress}


def truncate_addresses(addresses: list[str]) -> list[str]:
    """Limits addresses to the number that a status holds, taking from both ends to keep both IP families."""
    ordered, half = sorted(addresses, key=lambda one: ":" in one), MAX_ADDRESSES // 2
    return ordered[:half] + ordered[-half:] if len(addresses) > MAX_ADDRESSES else addresses


def proxy_service_spec(ports: Sequence[Obj], policy: str = "Local") -> Obj:
    """Returns the spec of a LoadBalancer Service for the node proxies.

    With the policy `Local`, each proxy serves the traffic that reaches its node, which preserves client IPs.
    """
    kind = {"type": "LoadBalancer", "ipFamilyPolicy": "PreferDualStack", "allocateLoadBalancerNodePorts": False}
    return {**kind, "externalTrafficPolicy": policy, "ports": ports}


def _sync_proxy_service(is_needed: bool, present: Service | None) -> list[Action]:
    """Creates or deletes the LoadBalancer Service of the node proxies."""
    if not is_needed:
        return [] if present is None else [Delete(f"{SERVICES}/{SERVICE}", present.metadata.uid)]
    if present is not None:
        return []
    ports = (("http", 80, HTTP_PORT), ("https", 443, HTTPS_PORT))
    spec = proxy_service_spec([{"name": name, "port": port, "targetPort": target} for name, port, target in ports])
    body = {"metadata": {"name": SERVICE, "namespace": NAMESPACE}, "spec": spec}
    return [Create(SERVICES, body, exists_is_fine=True)]
