"""Maintains the EndpointSlices of each Service with a selector (upstream's staging/src/k8s.io/endpointslice).

- Each selected pod with an address that has not finished is an endpoint, even if terminating or not ready; pods that
  have the same ports share slices. A pod that has none of the Service's named ports is an endpoint without ports.
- A pod on a node that does not exist is left out, unless the Service publishes addresses that are not ready. The node's
  deletion alone changes nothing; the next change of the Service or its pods does.
- `trafficDistribution` gives ready endpoints hints; for the annotation `topology-mode: Auto`, `topology.py` does so.
- Only slices whose contents or labels are wrong are written.
"""

from collections.abc import Callable, Sequence
from functools import partial

from msgspec.structs import replace

from apimachinery import Obj, timestamps
from controller_manager.endpointslice import backend_pods as membership
from controller_manager.endpointslice import slices, topology
from controller_manager.endpointslice.slices import Group, SliceChanges
from controller_manager.garbage_collector.graph import FOREGROUND
from controller_manager.ownership import ControllerOwner
from controller_manager.views import Endpoint, EndpointSlice, Node, Pod, Service, by_node
from kubeclient.informer import Informer, InformerFactory
from kubeclient.plan import NOTHING, Event, OutcomeEvents, Plan
from kubeclient.runner import Controller
from kubeclient.views import TRIGGER_TIME

COLLECTION = "/apis/discovery.k8s.io/v1/endpointslices"
_service_of = partial(slices.service_of, manager=slices.MANAGER)


def enqueue_services_of(pods: Informer[Pod], services: Informer[Service], enqueue: Callable[[str], None]) -> None:
    """Enqueues all Services for which a change of the pod may matter."""
    pods.add_key_handler(enqueue, partial(_services_of, services), _shown)


def _services_of(services: Informer[Service], pod: Pod) -> list[str]:
    return [one.metadata.key for one in services.selecting(pod.metadata.namespace, pod.metadata.labels)]


def _shown(pod: Pod) -> tuple[object, ...]:
    """Returns the pod fields that affect its endpoints or which Services select it."""
    meta, status = pod.metadata, pod.status
    where = pod.spec, status.podIPs, status.podIP
    return meta.labels, meta.uid, meta.deletionTimestamp, status.phase, pod.is_ready, *where


def selected(service: Service, pods: Informer[Pod]) -> list[Pod]:
    return pods.labelled(service.metadata.namespace, service.spec.selector or {})


def _place(node: Node) -> tuple[str | None, bool]:
    return node.metadata.labels.get(membership.ZONE), node.is_available


class EndpointSliceController(Controller):
    """Maintains the EndpointSlices of Services that have a selector."""

    name = "endpointslice"

    def __init__(self, informers: InformerFactory) -> None:
        self._services = informers.of("/api/v1/services", Service)
        self._pods = informers.of("/api/v1/pods", Pod)
        self._nodes = informers.of("/api/v1/nodes", Node)
        self._slices = informers.of(COLLECTION, EndpointSlice)
        self._pods.add_index("node", by_node)
        self._slices.add_index(self.name, _service_of)
        #: Keys of the Services whose endpoints have topology aware hints.
        self._balanced: set[str] = set()

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._services.add_key_handler(enqueue)
        self._slices.add_key_handler(enqueue, _service_of)
        enqueue_services_of(self._pods, self._services, enqueue)

        def on_node(old: Node | None, new: Node | None) -> None:
            if old is None and new is not None:  # its pods may have been observed first
                for pod in self._pods.indexed("node", new.metadata.name):
                    for key in _services_of(self._services, pod):
                        enqueue(key)
            if self._balanced and (old is None or new is None or _place(old) != _place(new)):
                by_zone = topology.shares(self._nodes.values())
                for service in filter(None, map(self._services.get, self._balanced)):
                    if topology.is_overloaded(self._existing(service), by_zone):
                        enqueue(service.metadata.key)

        self._nodes.add_handler(on_node)

    def reconcile(self, key: str, now: float) -> Plan:
        service = self._services.get(key)
        if service is None or service.spec.type == "ExternalName" or not service.spec.selector:
            self._balanced.discard(key)
            return NOTHING
        if service.metadata.deletionTimestamp and FOREGROUND in service.metadata.finalizers:  # GC deletes its slices
            return NOTHING
        existing = self._existing(service)
        desired, lost = self._wanted(service, existing)
        layout = slices.lay_out(desired, existing)
        labels, slice_annotations = slices.labels_for(service), {TRIGGER_TIME: timestamps.format(now)}
        owner = ControllerOwner("v1", "Service", service.metadata)
        path = f"/apis/discovery.k8s.io/v1/namespaces/{service.metadata.namespace}/endpointslices"
        about, reason = owner.event_reference(), "FailedToUpdateEndpointSlices"
        start = f"Error updating Endpoint Slices for Service {key}"
        why = lost[0] if len(lost) == 1 else f"[{', '.join(lost)}]"
        events = [Event(about, "Warning", reason, f"{start}: {why}")] if lost else []
        events += self._balance(service, about, layout, existing)
        message = f"{start}: failed to create EndpointSlice for Service {key}: {{error}}"
        announce = OutcomeEvents(about, failed=(reason, message))
        now_is = labels, service.metadata.uid
        stale = [found for found in existing if (found.metadata.labels, slices.owner_of(found)) != now_is]
        batch = slices.writes(layout, stale, partial(slices.body, owner, labels, slice_annotations), path, announce)
        return Plan([batch, events])

    def _balance(
        self, service: Service, about: Obj, layout: SliceChanges, existing: Sequence[EndpointSlice]
    ) -> list[Event]:
        """Adds topology aware hints if the Service enables them. Returns the events to record."""
        key, families = service.metadata.key, membership.families(service)
        events: list[Event] = []
        if not topology.is_automatic(service):
            if key in self._balanced:
                message = f"Topology Aware Hints has been disabled, addressType: {families[0]}"
                events.append(Event(about, "Warning", "TopologyAwareHintsDisabled", message))
            self._balanced.discard(key)
            families = []
        by_zone = topology.shares(self._nodes.values()) if families else {}
        for family in families:
            why = topology.add_hints(layout, existing, family, by_zone)
            if why:
                events.append(Event(about, "Warning", "TopologyAwareHintsDisabled", f"{why}, addressType: {family}"))
                self._balanced.discard(key)
            elif key not in self._balanced:
                message = f"Topology Aware Hints has been enabled, addressType: {family}"
                events.append(Event(about, "Normal", "TopologyAwareHintsEnabled", message))
                self._balanced.add(key)
        return events

    def _existing(self, service: Service) -> list[EndpointSlice]:
        present = self._slices.indexed(self.name, service.metadata.key)
        return [one for one in present if one.metadata.deletionTimestamp is None]

    def _wanted(
        self, service: Service, existing: Sequence[EndpointSlice]
    ) -> tuple[dict[Group, list[Endpoint]], list[str]]:
        """Returns the desired endpoints by (family, ports), and an error message for each skipped pod."""
        wanted: dict[Group, list[Endpoint]] = {}
        lost: list[str] = []
        kept = None
        if topology.is_automatic(service):
            kept = {slices.identity(one): one.hints for found in existing for one in found.endpoints or ()}
        for member in membership.members(service, selected(service, self._pods)):
            name = member.pod.spec.nodeName
            node = self._nodes.get(name)
            if node is None and not service.spec.publishNotReadyAddresses:
                about = f"Pod {member.pod.metadata.name} for Service {service.metadata.key}"
                lost.append(f"skipping {about}: Node {name} Not Found")
                continue
            entry = membership.endpoint(service, member, node)
            if kept is not None:
                entry = replace(entry, hints=kept.get(slices.identity(entry)))
            wanted.setdefault((member.family, member.ports), []).append(entry)
        # A Service without pods keeps one empty slice, so that watchers can tell it from an unknown Service.
        for family in membership.families(service):
            if not any(group[0] == family for group in wanted):
                wanted[(family, ())] = []
        return wanted, lost
