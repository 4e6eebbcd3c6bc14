"""Maintains the EndpointSlices of each Service with a selector (upstream's staging/src/k8s.io/endpointslice).

- Each selected pod with an address that has not finished is an endpoint, even if terminating or not ready; pods that
  have the same ports share slices. A pod that has none of the Service's named ports is an endpoint without ports.
- A pod on a node that does not exist is left out, unless the Service publishes addresses that are not ready. The node's
  deletion alone changes nothing; the next change of the Service or its pods does.
- Unlike upstream, the endpoints of a node in a planned stop are terminating; see `contracts.planned_stop`.
- `trafficDistribution` gives ready endpoints hints; for the annotation `topology-mode: Auto`, `topology.py` does so.
- Only slices whose contents or labels are wrong are written.
"""

from collections.abc import Callable, Sequence
from functools import partial

from msgspec.structs import replace

from apimachinery import Obj, timestamps
from controller_manager.endpointslice import backend_pods as membership
from controller_manager.endpointslice import slices, topology
from controller_manager.endpointslice.slices import SliceChanges, SliceGroupKey
from controller_manager.garbage_collector.graph import FOREGROUND
from controller_manager.ownership import ControllerOwner
from controller_manager.views import Endpoint, EndpointSlice, Node, Pod, Service, index_pod_by_node
from kubeclient.controller_runner import Controller
from kubeclient.informer import Informer, InformerFactory
from kubeclient.reconcile_plan import EMPTY_PLAN, Event, OutcomeEvents, Plan
from kubeclient.views import TRIGGER_TIME

COLLECTION = "/apis/discovery.k8s.io/v1/endpointslices"
_service_of = partial(slices.service_keys, manager=slices.MANAGER)


def enqueue_services_on_pod_change(
    pods: Informer[Pod], services: Informer[Service], enqueue: Callable[[str], None]
) -> None:
    """Registers a pod event handler that enqueues every Service whose endpoints a pod change may affect."""
    pods.add_key_handler(enqueue, partial(_services_of, services), _endpoint_fields)


def enqueue_services_on_withdrawal(
    nodes: Informer[Node], pods: Informer[Pod], services: Informer[Service], enqueue: Callable[[str], None]
) -> None:
    """Registers a node event handler that enqueues the Services of its pods when it withdraws or returns."""

    def on_node(old: Node | None, new: Node | None) -> None:
        if old is not None and new is not None and old.is_withdrawn != new.is_withdrawn:
            for pod in pods.by_index("node", new.metadata.name):
                for key in _services_of(services, pod):
                    enqueue(key)

    nodes.add_handler(on_node)


def _services_of(services: Informer[Service], pod: Pod) -> list[str]:
    return [service.metadata.key for service in services.selecting(pod.metadata.namespace, pod.metadata.labels)]


def _endpoint_fields(pod: Pod) -> tuple[object, ...]:
    """Returns the pod fields that affect its endpoints or which Services select it."""
    meta = pod.metadata
    status = pod.status
    network = pod.spec, status.podIPs, status.podIP
    return meta.labels, meta.uid, meta.deletionTimestamp, status.phase, pod.is_ready, *network


def selected_pods(service: Service, pods: Informer[Pod]) -> list[Pod]:
    return pods.with_labels(service.metadata.namespace, service.spec.selector or {})


def _topology_fields(node: Node) -> tuple[str | None, bool]:
    return node.metadata.labels.get(membership.ZONE_LABEL), node.is_available


class EndpointSliceController(Controller):
    """Maintains the EndpointSlices of Services that have a selector."""

    name = "endpointslice"

    def __init__(self, informers: InformerFactory) -> None:
        self._services = informers.informer_for("/api/v1/services", Service)
        self._pods = informers.informer_for("/api/v1/pods", Pod)
        self._nodes = informers.informer_for("/api/v1/nodes", Node)
        self._slices = informers.informer_for(COLLECTION, EndpointSlice)
        self._pods.add_index("node", index_pod_by_node)
        self._slices.add_index(self.name, _service_of)
        #: Keys of the Services whose endpoints have topology aware hints.
        self._hints_enabled: set[str] = set()

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._services.add_key_handler(enqueue)
        self._slices.add_key_handler(enqueue, _service_of)
        enqueue_services_on_pod_change(self._pods, self._services, enqueue)
        enqueue_services_on_withdrawal(self._nodes, self._pods, self._services, enqueue)

        def on_node(old: Node | None, new: Node | None) -> None:
            if old is None and new is not None:  # its pods may have been observed first
                for pod in self._pods.by_index("node", new.metadata.name):
                    for key in _services_of(self._services, pod):
                        enqueue(key)
            if self._hints_enabled and (old is None or new is None or _topology_fields(old) != _topology_fields(new)):
                cpu_ratios = topology.cpu_ratios_by_zone(self._nodes.values())
                for service in filter(None, map(self._services.get, self._hints_enabled)):
                    if topology.has_overloaded_zone(self._existing_slices(service), cpu_ratios):
                        enqueue(service.metadata.key)

        self._nodes.add_handler(on_node)

    def reconcile(self, key: str, now: float) -> Plan:
        service = self._services.get(key)
        if service is None or service.spec.type == "ExternalName" or not service.spec.selector:
            self._hints_enabled.discard(key)
            return EMPTY_PLAN
        if service.metadata.deletionTimestamp and FOREGROUND in service.metadata.finalizers:  # GC deletes its slices
            return EMPTY_PLAN
        existing = self._existing_slices(service)
        desired, errors = self._desired_endpoints(service, existing)
        changes = slices.distribute_endpoints(desired, existing)
        labels = slices.slice_labels_for_service(service)
        slice_annotations = {TRIGGER_TIME: timestamps.format(now)}
        owner = ControllerOwner("v1", "Service", service.metadata)
        path = f"/apis/discovery.k8s.io/v1/namespaces/{service.metadata.namespace}/endpointslices"
        reference = owner.event_reference()
        reason = "FailedToUpdateEndpointSlices"
        prefix = f"Error updating Endpoint Slices for Service {key}"
        detail = errors[0] if len(errors) == 1 else f"[{', '.join(errors)}]"
        events = [Event(reference, "Warning", reason, f"{prefix}: {detail}")] if errors else []
        events += self._apply_topology_hints(service, reference, changes, existing)
        message = f"{prefix}: failed to create EndpointSlice for Service {key}: {{error}}"
        outcome_events = OutcomeEvents(reference, failed=(reason, message))
        expected = labels, service.metadata.uid
        stale = [
            endpoint_slice
            for endpoint_slice in existing
            if (endpoint_slice.metadata.labels, slices.owner_uid(endpoint_slice)) != expected
        ]
        batch = slices.plan_writes(
            changes, stale, partial(slices.build_slice, owner, labels, slice_annotations), path, outcome_events
        )
        return Plan([batch, events])

    def _apply_topology_hints(
        self, service: Service, reference: Obj, changes: SliceChanges, existing: Sequence[EndpointSlice]
    ) -> list[Event]:
        """Adds topology aware hints if the Service enables them. Returns the events to record."""
        key = service.metadata.key
        families = membership.ip_families(service)
        events: list[Event] = []
        if not topology.hints_enabled(service):
            if key in self._hints_enabled:
                message = f"Topology Aware Hints has been disabled, addressType: {families[0]}"
                events.append(Event(reference, "Warning", "TopologyAwareHintsDisabled", message))
            self._hints_enabled.discard(key)
            families = []
        cpu_ratios = topology.cpu_ratios_by_zone(self._nodes.values()) if families else {}
        for family in families:
            disabled_reason = topology.add_hints(changes, existing, family, cpu_ratios)
            if disabled_reason:
                events.append(
                    Event(
                        reference, "Warning", "TopologyAwareHintsDisabled", f"{disabled_reason}, addressType: {family}"
                    )
                )
                self._hints_enabled.discard(key)
            elif key not in self._hints_enabled:
                message = f"Topology Aware Hints has been enabled, addressType: {family}"
                events.append(Event(reference, "Normal", "TopologyAwareHintsEnabled", message))
                self._hints_enabled.add(key)
        return events

    def _existing_slices(self, service: Service) -> list[EndpointSlice]:
        cached = self._slices.by_index(self.name, service.metadata.key)
        return [s for s in cached if s.metadata.deletionTimestamp is None]

    def _desired_endpoints(
        self, service: Service, existing: Sequence[EndpointSlice]
    ) -> tuple[dict[SliceGroupKey, list[Endpoint]], list[str]]:
        """Returns the desired endpoints by (family, ports), and an error message for each skipped pod."""
        desired: dict[SliceGroupKey, list[Endpoint]] = {}
        errors: list[str] = []
        existing_hints = None
        if topology.hints_enabled(service):
            existing_hints = {
                slices.endpoint_key(endpoint): endpoint.hints
                for endpoint_slice in existing
                for endpoint in endpoint_slice.endpoints or ()
            }
        backends = list(membership.iter_backends(service, selected_pods(service, self._pods)))
        last_resorts = membership.last_resorts(backends, self._nodes.get)
        for backend in backends:
            node_name = backend.pod.spec.nodeName
            node = self._nodes.get(node_name)
            if node is None and not service.spec.publishNotReadyAddresses:
                description = f"Pod {backend.pod.metadata.name} for Service {service.metadata.key}"
                errors.append(f"skipping {description}: Node {node_name} Not Found")
                continue
            entry = membership.pod_to_endpoint(service, backend, node, backend.pod.metadata.name in last_resorts)
            if existing_hints is not None:
                entry = replace(entry, hints=existing_hints.get(slices.endpoint_key(entry)))
            desired.setdefault((backend.family, backend.ports), []).append(entry)
        # A Service without pods keeps one empty slice, so that watchers can tell it from an unknown Service.
        for family in membership.ip_families(service):
            if not any(group[0] == family for group in desired):
                desired[(family, ())] = []
        return desired, errors
