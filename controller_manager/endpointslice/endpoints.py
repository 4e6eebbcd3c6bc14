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
from controller_manager.endpointslice.controller import (
    COLLECTION,
    enqueue_services_on_pod_change,
    enqueue_services_on_withdrawal,
    selected_pods,
)
from controller_manager.endpointslice.mirroring import MAX_ADDRESSES, SKIP_MIRROR_LABEL
from controller_manager.endpointslice.slices import HEADLESS
from controller_manager.endpointslice.subsets import AddressEntry, repack_subsets
from kubeclient.controller_runner import Controller
from kubeclient.informer import Informer, InformerFactory
from kubeclient.reconcile_plan import EMPTY_PLAN, Create, Delete, Plan, Replace
from kubeclient.views import TRIGGER_TIME

ENDPOINTS = "/api/v1/endpoints"
MANAGED_BY = "endpoints.kubernetes.io/managed-by"
MANAGER = "endpoint-controller"
OVER_CAPACITY = "endpoints.kubernetes.io/over-capacity"
_host_slice_service = partial(slices.service_keys, manager=host_endpoints.MANAGER)


class EndpointsController(Controller):
    """Maintains the legacy Endpoints object of each Service."""

    name = "endpoints"

    def __init__(self, informers: InformerFactory) -> None:
        self._services = informers.informer_for("/api/v1/services", views.Service)
        self._pods = informers.informer_for("/api/v1/pods", views.Pod)
        self._pods.add_index("node", views.index_pod_by_node)
        self._nodes = informers.informer_for("/api/v1/nodes", views.Node)
        self._endpoints = informers.informer_for(ENDPOINTS, views.Endpoints)
        self._slices = informers.informer_for(COLLECTION, views.EndpointSlice)
        self._slices.add_index(host_endpoints.MANAGER, _host_slice_service)
        #: Keys of deleted Services. Their Endpoints are deleted too, whoever created them.
        self._deleted_services: set[str] = set()

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._services.add_handler(
            lambda old, new: self._deleted_services.add(old.metadata.key) if old and not new else None
        )
        self._services.add_key_handler(enqueue)
        # External edits of an Endpoints object are not reverted until the Service or its pods change.
        self._endpoints.add_key_handler(enqueue, lambda endpoints: [endpoints.metadata.key], lambda endpoints: None)
        enqueue_services_on_pod_change(self._pods, self._services, enqueue)
        enqueue_services_on_withdrawal(self._nodes, self._pods, self._services, enqueue)
        self._slices.add_key_handler(enqueue, _host_slice_service)

    def reconcile(self, key: str, now: float) -> Plan:
        service = self._services.get(key)
        existing = self._endpoints.get(key)
        if service is not None or existing is None:
            self._deleted_services.discard(key)
        if service is None:
            if existing is not None and (
                key in self._deleted_services or existing.metadata.labels.get(MANAGED_BY) == MANAGER
            ):
                return Plan([[Delete(existing.metadata.path(ENDPOINTS), existing.metadata.uid)]])
            return EMPTY_PLAN
        host_slices = self._slices.by_index(host_endpoints.MANAGER, key)
        if service.spec.type == "ExternalName" or not (service.spec.selector or host_slices):
            return EMPTY_PLAN
        labels = {k: v for k, v in service.metadata.labels.items() if k != HEADLESS} | {MANAGED_BY: MANAGER}
        family = membership.ip_families(service)[0]
        if service.spec.selector:
            entries = list(_pod_addresses(service, selected_pods(service, self._pods), self._nodes, family))
        else:  # backed by host processes
            labels[SKIP_MIRROR_LABEL] = "true"  # derived from EndpointSlices, so not mirrored
            entries = [
                (
                    views.EndpointAddress(endpoint.addresses[0], nodeName=endpoint.nodeName),
                    bool(endpoint.conditions.ready),
                    ports,
                )
                for ports, endpoints in ((s.ports or (), s.endpoints) for s in host_slices if s.addressType == family)
                for endpoint in endpoints or ()
            ]
        entries.sort(key=lambda entry: (not entry[1], entry[0].ip))  # if there are too many, ready ones stay
        subsets = repack_subsets(entries[:MAX_ADDRESSES])
        if service.spec.clusterIP in ("None", ""):
            labels[HEADLESS] = ""
        if existing is not None and (existing.subsets or []) == subsets and existing.metadata.labels == labels:
            return EMPTY_PLAN
        new_annotations = {
            k: v for k, v in (existing.metadata.annotations if existing else {}).items() if k != OVER_CAPACITY
        }
        new_annotations[TRIGGER_TIME] = timestamps.format(now)
        if len(entries) > MAX_ADDRESSES:
            new_annotations[OVER_CAPACITY] = "truncated"
        meta: Obj = {"name": service.metadata.name, "namespace": service.metadata.namespace}
        meta |= {"labels": labels, "annotations": new_annotations}
        content = [{k: v for k, v in msgspec.to_builtins(s).items() if v is not None} for s in subsets]
        for subset in content:
            subset["ports"] = [
                {k: v for k, v in port.items() if v not in (None, "")} for port in subset.get("ports", ())
            ]
        body = {"apiVersion": "v1", "kind": "Endpoints", "metadata": meta, "subsets": content}
        if existing is None:
            return Plan([[Create(f"/api/v1/namespaces/{service.metadata.namespace}/endpoints", body)]])
        old = existing.metadata
        meta |= {"uid": old.uid, "resourceVersion": old.resourceVersion, "finalizers": old.finalizers}
        meta["ownerReferences"] = msgspec.to_builtins(old.ownerReferences)
        return Plan([[Replace(old.path(ENDPOINTS), body)]])


def _pod_addresses(
    service: views.Service, pods: Iterable[views.Pod], nodes: Informer[views.Node], family: str
) -> Iterator[AddressEntry]:
    publish_not_ready = service.spec.publishNotReadyAddresses
    backends = list(membership.iter_backends(service, pods))
    last_resorts = membership.last_resorts(backends, nodes.get)
    for backend in backends:
        if backend.family != family or (service.spec.ports and not backend.ports):
            continue
        is_terminating = membership.is_terminating(backend.pod, nodes.get(backend.pod.spec.nodeName))
        if publish_not_ready or not is_terminating or backend.pod.metadata.name in last_resorts:
            meta = backend.pod.metadata
            node = backend.pod.spec.nodeName or None
            reference = views.ObjectReference("Pod", meta.namespace, meta.name, meta.uid)
            address = views.EndpointAddress(
                backend.address, membership.endpoint_hostname(service, backend.pod), node, reference
            )
            yield address, publish_not_ready or backend.pod.is_ready, backend.ports
