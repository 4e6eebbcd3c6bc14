"""Keeps a deleted ServiceCIDR while Services have addresses that no other ServiceCIDR contains (KEP-1880, upstream's
pkg/controller/servicecidrs).

The apiserver stops allocating from a range when its deletion begins. The IPAddresses are watched only while a
ServiceCIDR is being deleted, since a cluster may have very many.
"""

import ipaddress
from collections.abc import Callable

from msgspec import Struct

from apimachinery import timestamps
from component_base.clock import Clock
from component_base.tasks import spawn
from controller_manager.views import AnyObject, Condition, ConditionsOnly
from kinds.networking.service_ranges import contains, has_address, networks
from kubeclient.informer import Informer, InformerFactory
from kubeclient.plan import NOTHING, Patch, Plan
from kubeclient.rest import RestClient
from kubeclient.runner import Controller
from kubeclient.views import Meta, ServiceCIDRSpec

SERVICE_CIDRS = "/apis/networking.k8s.io/v1/servicecidrs"
ADDRESSES = "/apis/networking.k8s.io/v1/ipaddresses"
FINALIZER = "networking.k8s.io/service-cidr-finalizer"
#: How long after the deletion began an apiserver may not know of it, and still allocate an address.
GRACE_SECONDS = 10.0
_OF_SERVICES = {"labelSelector": "ipaddress.kubernetes.io/managed-by=ipallocator.k8s.io"}
_READY = Condition("Ready", "True", message="Kubernetes Service CIDR is ready")
_WHY = "There are still IPAddresses referencing the ServiceCIDR, please remove them or create a new ServiceCIDR"
_IN_USE = Condition("Ready", "False", "Terminating", _WHY)


class ServiceCIDR(Struct, frozen=True):
    metadata: Meta
    spec: ServiceCIDRSpec = ServiceCIDRSpec()
    status: ConditionsOnly = ConditionsOnly()

    @property
    def is_leaving(self) -> bool:
        return self.metadata.deletionTimestamp is not None


class ServiceCidrController(Controller):
    """Maintains the finalizer and Ready condition of ServiceCIDRs.

    Run it with one worker: `prepare` begins and ends the watch of IPAddresses.
    """

    name = "service-cidr-controller"

    def __init__(self, informers: InformerFactory, client: RestClient, clock: Clock) -> None:
        self._client = client
        self._clock = clock
        self._ranges = informers.of(SERVICE_CIDRS, ServiceCIDR)
        self._addresses: Informer[AnyObject] | None = None
        self._enqueue: Callable[[str], None] = lambda key: None

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._enqueue = enqueue
        self._ranges.add_key_handler(enqueue)
        self._ranges.add_key_handler(lambda key: self._look_at_leaving(), shown=lambda one: one.is_leaving)

    def _look_at_leaving(self) -> None:
        for one in self._ranges.values():
            if one.is_leaving:
                self._enqueue(one.metadata.name)

    async def prepare(self, key: str) -> None:
        if not any(one.is_leaving for one in self._ranges.values()):
            for task in self.running.values():
                task.cancel()
            self._addresses, self.running = None, {}
            return
        if self._addresses is None:
            addresses = Informer(self._client, ADDRESSES, AnyObject, self._clock, _OF_SERVICES, metadata_only=True)
            self.running = {ADDRESSES: spawn(addresses.run(), "watch Service IPAddresses")}
            addresses.add_handler(lambda old, new: self._look_at_leaving() if new is None else None)
            self._addresses = addresses
        await self._addresses.synced.wait()

    def reconcile(self, key: str, now: float) -> Plan:
        found = self._ranges.get(key)
        if found is None:
            return NOTHING
        meta = found.metadata
        if meta.deletionTimestamp is None:
            return Plan([readiness_patches(meta, found.status.conditions, now)])
        if FINALIZER not in meta.finalizers:
            return NOTHING
        if self._is_needed(found):
            return Plan([_condition(meta, found.status.conditions, _IN_USE, now)])
        left = timestamps.parse(meta.deletionTimestamp) + GRACE_SECONDS - now
        if left > 0:
            return Plan(requeue_after=left)
        body = {"metadata": {"uid": meta.uid, "$deleteFromPrimitiveList/finalizers": [FINALIZER]}}
        return Plan([[Patch(f"{SERVICE_CIDRS}/{key}", body)]])

    def _is_needed(self, leaving: ServiceCIDR) -> bool:
        """Whether a Service has an address in this range only.

        Upstream also counts other ranges that are being deleted, and so lets two equal ones go together.
        """
        staying = [n for one in self._ranges.values() if not one.is_leaving for n in networks(one.spec.cidrs)]
        alone = [n for n in networks(leaving.spec.cidrs) if not any(contains(one, n) for one in staying)]
        if not alone or self._addresses is None:
            return False
        addresses = (ipaddress.ip_address(name) for name, _ in self._addresses.items())
        orphans = (one for one in addresses if not any(has_address(network, one) for network in staying))
        return any(has_address(network, one) for one in orphans for network in alone)


def readiness_patches(meta: Meta, conditions: list[Condition], now: float) -> list[Patch]:
    """Returns the patches that give a ServiceCIDR its finalizer and Ready condition, if missing."""
    found = _condition(meta, conditions, _READY, now)
    if FINALIZER in meta.finalizers:
        return found
    return [Patch(f"{SERVICE_CIDRS}/{meta.name}", {"metadata": {"uid": meta.uid, "finalizers": [FINALIZER]}}), *found]


def _condition(meta: Meta, present: list[Condition], wanted: Condition, now: float) -> list[Patch]:
    fields = {part: getattr(wanted, part) for part in ("type", "status", "reason", "message")}
    if any(all(getattr(one, part) == text for part, text in fields.items()) for one in present):
        return []
    condition = {**fields, "lastTransitionTime": timestamps.format(now)}
    body = {"metadata": {"uid": meta.uid}, "status": {"conditions": [condition]}}
    return [Patch(f"{SERVICE_CIDRS}/{meta.name}/status", body)]
