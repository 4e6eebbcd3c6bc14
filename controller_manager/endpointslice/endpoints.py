"""Endpoints, the older form: one object per Service, with ready and unready addresses grouped by their ports
(upstream's pkg/controller/endpoint).
"""

from collections.abc import Callable, Iterable, Iterator
from functools import partial

import msgspec

from apimachinery import Obj, timestamps
from controller_manager import views
from controller_manager.endpointslice import backend_pods as membership
from controller_manager.endpointslice import host_endpoints, slices
from controller_manager.endpointslice.controller import COLLECTION, enqueue_services_of, selected
from controller_manager.endpointslice.mirroring import MAX_ADDRESSES, SKIP
from controller_manager.endpointslice.slices import HEADLESS
from controller_manager.endpointslice.subsets import Offer, packed
from kubeclient.informer import InformerFactory
from kubeclient.plan import NOTHING, Create, Delete, Plan, Replace
from kubeclient.runner import Controller
from kubeclient.views import TRIGGER_TIME

ENDPOINTS = "/api/v1/endpoints"
MANAGED_BY = "endpoints.kubernetes.io/managed-by"
MANAGER = "endpoint-controller"
OVER_CAPACITY = "endpoints.kubernetes.io/over-capacity"
_service_on_nodes = partial(slices.service_of, manager=host_endpoints.MANAGER)


class EndpointsController(Controller):
    """Maintains the legacy Endpoints object of each Service."""

    name = "endpoints"

    def __init__(self, informers: InformerFactory) -> None:
        self._services = informers.of("/api/v1/services", views.Service)
        self._pods = informers.of("/api/v1/pods", views.Pod)
        self._endpoints = informers.of(ENDPOINTS, views.Endpoints)
        self._slices = informers.of(COLLECTION, views.EndpointSlice)
        self._slices.add_index(host_endpoints.MANAGER, _service_on_nodes)
        #: Keys of deleted Services. Their Endpoints are deleted too, whoever created them.
        self._gone: set[str] = set()

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._services.add_handler(lambda old, new: self._gone.add(old.metadata.key) if old and not new else None)
        self._services.add_key_handler(enqueue)
        # External edits of an Endpoints object are not reverted until the Service or its pods change.
        self._endpoints.add_key_handler(enqueue, lambda one: [one.metadata.key], lambda one: None)
        enqueue_services_of(self._pods, self._services, enqueue)
        self._slices.add_key_handler(enqueue, _service_on_nodes)

    def reconcile(self, key: str, now: float) -> Plan:
        service = self._services.get(key)
        found = self._endpoints.get(key)
        if service is not None or found is None:
            self._gone.discard(key)
        if service is None:
            if found is not None and (key in self._gone or found.metadata.labels.get(MANAGED_BY) == MANAGER):
                return Plan([[Delete(found.metadata.path(ENDPOINTS), found.metadata.uid)]])
            return NOTHING
        on_nodes = self._slices.indexed(host_endpoints.MANAGER, key)
        if service.spec.type == "ExternalName" or not (service.spec.selector or on_nodes):
            return NOTHING
        labels = {k: v for k, v in service.metadata.labels.items() if k != HEADLESS} | {MANAGED_BY: MANAGER}
        family = membership.families(service)[0]
        if service.spec.selector:
            offers = list(_of_pods(service, selected(service, self._pods), family))
        else:  # backed by host processes
            labels[SKIP] = "true"  # derived from EndpointSlices, so not mirrored
            offers = [
                (views.EndpointAddress(one.addresses[0], nodeName=one.nodeName), bool(one.conditions.ready), ports)
                for ports, listed in ((s.ports or (), s.endpoints) for s in on_nodes if s.addressType == family)
                for one in listed or ()
            ]
        offers.sort(key=lambda offer: (not offer[1], offer[0].ip))  # if there are too many, ready ones stay
        subsets = packed(offers[:MAX_ADDRESSES])
        if service.spec.clusterIP in ("None", ""):
            labels[HEADLESS] = ""
        if found is not None and (found.subsets or []) == subsets and found.metadata.labels == labels:
            return NOTHING
        notes = {k: v for k, v in (found.metadata.annotations if found else {}).items() if k != OVER_CAPACITY}
        notes[TRIGGER_TIME] = timestamps.format(now)
        if len(offers) > MAX_ADDRESSES:
            notes[OVER_CAPACITY] = "truncated"
        meta: Obj = {"name": service.metadata.name, "namespace": service.metadata.namespace}
        meta |= {"labels": labels, "annotations": notes}
        content = [{k: v for k, v in msgspec.to_builtins(s).items() if v is not None} for s in subsets]
        for one in content:
            one["ports"] = [{k: v for k, v in port.items() if v not in (None, "")} for port in one.get("ports", ())]
        body = {"apiVersion": "v1", "kind": "Endpoints", "metadata": meta, "subsets": content}
        if found is None:
            return Plan([[Create(f"/api/v1/namespaces/{service.metadata.namespace}/endpoints", body)]])
        old = found.metadata
        meta |= {"uid": old.uid, "resourceVersion": old.resourceVersion, "finalizers": old.finalizers}
        meta["ownerReferences"] = msgspec.to_builtins(old.ownerReferences)
        return Plan([[Replace(old.path(ENDPOINTS), body)]])


def _of_pods(service: views.Service, pods: Iterable[views.Pod], family: str) -> Iterator[Offer]:
    publish = service.spec.publishNotReadyAddresses
    for member in membership.members(service, pods):
        if member.family != family or (service.spec.ports and not member.ports):
            continue
        if member.pod.metadata.deletionTimestamp is None or publish:
            meta, node = member.pod.metadata, member.pod.spec.nodeName or None
            reference = views.ObjectReference("Pod", meta.namespace, meta.name, meta.uid)
            address = views.EndpointAddress(member.address, membership.hostname(service, member.pod), node, reference)
            yield address, publish or member.pod.is_ready, member.ports
