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
from controller_manager.views import Condition, ConditionsOnlyStatus, MetadataOnlyObject
from kinds.networking.service_ranges import cidr_contains, is_allocatable_service_ip, parse_cidrs
from kubeclient.controller_runner import Controller
from kubeclient.informer import Informer, InformerFactory
from kubeclient.reconcile_plan import EMPTY_PLAN, Patch, Plan
from kubeclient.rest import RestClient
from kubeclient.views import Meta, ServiceCIDRSpec

SERVICE_CIDRS = "/apis/networking.k8s.io/v1/servicecidrs"
IP_ADDRESSES = "/apis/networking.k8s.io/v1/ipaddresses"
FINALIZER = "networking.k8s.io/service-cidr-finalizer"
#: How long after the deletion began an apiserver may not know of it, and still allocate an address.
GRACE_SECONDS = 10.0
_SERVICE_IP_SELECTOR = {"labelSelector": "ipaddress.kubernetes.io/managed-by=ipallocator.k8s.io"}
_READY = Condition("Ready", "True", message="Kubernetes Service CIDR is ready")
_IN_USE_MESSAGE = (
    "There are still IPAddresses referencing the ServiceCIDR, please remove them or create a new ServiceCIDR"
)
_IN_USE = Condition("Ready", "False", "Terminating", _IN_USE_MESSAGE)


class ServiceCIDR(Struct, frozen=True):
    metadata: Meta
    spec: ServiceCIDRSpec = ServiceCIDRSpec()
    status: ConditionsOnlyStatus = ConditionsOnlyStatus()

    @property
    def is_terminating(self) -> bool:
        return self.metadata.deletionTimestamp is not None


class ServiceCidrController(Controller):
    """Maintains the finalizer and Ready condition of ServiceCIDRs.

    Run it with one worker: `prepare` begins and ends the watch of IPAddresses.
    """

    name = "service-cidr-controller"

    def __init__(self, informers: InformerFactory, client: RestClient, clock: Clock) -> None:
        self._client = client
        self._clock = clock
        self._service_cidrs = informers.informer_for(SERVICE_CIDRS, ServiceCIDR)
        self._addresses: Informer[MetadataOnlyObject] | None = None
        self._enqueue: Callable[[str], None] = lambda key: None

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._enqueue = enqueue
        self._service_cidrs.add_key_handler(enqueue)
        self._service_cidrs.add_key_handler(
            lambda key: self._enqueue_terminating(), change_key=lambda cidr: cidr.is_terminating
        )

    def _enqueue_terminating(self) -> None:
        for cidr in self._service_cidrs.values():
            if cidr.is_terminating:
                self._enqueue(cidr.metadata.name)

    async def prepare(self, key: str) -> None:
        if not any(cidr.is_terminating for cidr in self._service_cidrs.values()):
            for task in self.watch_tasks.values():
                task.cancel()
            self._addresses = None
            self.watch_tasks = {}
            return
        if self._addresses is None:
            addresses = Informer(
                self._client, IP_ADDRESSES, MetadataOnlyObject, self._clock, _SERVICE_IP_SELECTOR, metadata_only=True
            )
            self.watch_tasks = {IP_ADDRESSES: spawn(addresses.run(), "watch Service IPAddresses")}
            addresses.add_handler(lambda old, new: self._enqueue_terminating() if new is None else None)
            self._addresses = addresses
        await self._addresses.synced.wait()

    def reconcile(self, key: str, now: float) -> Plan:
        service_cidr = self._service_cidrs.get(key)
        if service_cidr is None:
            return EMPTY_PLAN
        meta = service_cidr.metadata
        if meta.deletionTimestamp is None:
            return Plan([readiness_patches(meta, service_cidr.status.conditions, now)])
        if FINALIZER not in meta.finalizers:
            return EMPTY_PLAN
        if self._is_in_use(service_cidr):
            return Plan([_patch_condition(meta, service_cidr.status.conditions, _IN_USE, now)])
        remaining = timestamps.parse(meta.deletionTimestamp) + GRACE_SECONDS - now
        if remaining > 0:
            return Plan(requeue_after=remaining)
        body = {"metadata": {"uid": meta.uid, "$deleteFromPrimitiveList/finalizers": [FINALIZER]}}
        return Plan([[Patch(f"{SERVICE_CIDRS}/{key}", body)]])

    def _is_in_use(self, terminating: ServiceCIDR) -> bool:
        """Whether a Service has an address in this range only.

        Upstream also counts other ranges that are being deleted, and so lets two equal ones go together.
        """
        remaining = [
            n for cidr in self._service_cidrs.values() if not cidr.is_terminating for n in parse_cidrs(cidr.spec.cidrs)
        ]
        uncovered = [
            n for n in parse_cidrs(terminating.spec.cidrs) if not any(cidr_contains(cidr, n) for cidr in remaining)
        ]
        if not uncovered or self._addresses is None:
            return False
        addresses = (ipaddress.ip_address(name) for name, _ in self._addresses.items())
        orphans = (ip for ip in addresses if not any(is_allocatable_service_ip(network, ip) for network in remaining))
        return any(is_allocatable_service_ip(network, ip) for ip in orphans for network in uncovered)


def readiness_patches(meta: Meta, conditions: list[Condition], now: float) -> list[Patch]:
    """Returns the patches that give a ServiceCIDR its finalizer and Ready condition, if missing."""
    patches = _patch_condition(meta, conditions, _READY, now)
    if FINALIZER in meta.finalizers:
        return patches
    return [Patch(f"{SERVICE_CIDRS}/{meta.name}", {"metadata": {"uid": meta.uid, "finalizers": [FINALIZER]}}), *patches]


def _patch_condition(meta: Meta, existing: list[Condition], desired: Condition, now: float) -> list[Patch]:
    fields = {name: getattr(desired, name) for name in ("type", "status", "reason", "message")}
    if any(all(getattr(c, name) == value for name, value in fields.items()) for c in existing):
        return []
    condition = {**fields, "lastTransitionTime": timestamps.format(now)}
    body = {"metadata": {"uid": meta.uid}, "status": {"conditions": [condition]}}
    return [Patch(f"{SERVICE_CIDRS}/{meta.name}/status", body)]
