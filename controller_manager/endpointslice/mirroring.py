"""Mirrors user-managed Endpoints of Services without a selector to EndpointSlices.

Upstream: pkg/controller/endpointslicemirroring.
"""

import ipaddress
from collections.abc import Callable
from functools import partial

from controller_manager.endpointslice import slices
from controller_manager.endpointslice.controller import COLLECTION
from controller_manager.endpointslice.subsets import repack_subsets
from controller_manager.ownership import ControllerOwner
from controller_manager.views import Endpoint, Endpoints, EndpointSlice, Service
from kubeclient.controller_runner import Controller
from kubeclient.informer import InformerFactory
from kubeclient.reconcile_plan import EMPTY_PLAN, Action, Delete, Event, Plan
from kubeclient.views import TRIGGER_TIME, EndpointConditions

MANAGER = "endpointslicemirroring-controller.k8s.io"
SKIP_MIRROR_LABEL = "endpointslice.kubernetes.io/skip-mirror"
LEADER_ANNOTATION = "control-plane.alpha.kubernetes.io/leader"
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
MAX_ADDRESSES = 1000
_service_of = partial(slices.service_keys, manager=MANAGER)


class EndpointSliceMirroringController(Controller):
    name = "endpointslicemirroring"

    def __init__(self, informers: InformerFactory) -> None:
        self._services = informers.informer_for("/api/v1/services", Service)
        self._endpoints = informers.informer_for("/api/v1/endpoints", Endpoints)
        self._slices = informers.informer_for(COLLECTION, EndpointSlice)
        self._slices.add_index(self.name, _service_of)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._services.add_key_handler(enqueue)
        self._endpoints.add_key_handler(enqueue)
        self._slices.add_key_handler(enqueue, _service_of)

    def reconcile(self, key: str, now: float) -> Plan:
        namespace = key.partition("/")[0]
        existing = self._slices.by_index(self.name, key)
        endpoints = self._endpoints.get(key)
        service = self._services.get(key)
        path = f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices"
        if endpoints is None or service is None or not should_mirror(endpoints, service):
            return Plan([[Delete(f"{path}/{s.metadata.name}", s.metadata.uid) for s in existing]])
        desired, invalid, skipped = desired_endpoints(endpoints)
        meta = endpoints.metadata
        labels = {**meta.labels, slices.SERVICE_NAME: meta.name, slices.MANAGED_BY: MANAGER}
        slice_annotations = {k: v for k, v in meta.annotations.items() if k not in (TRIGGER_TIME, LAST_APPLIED)}
        current = [(s.metadata.labels, s.metadata.annotations, slices.owner_uid(s)) for s in existing]
        stale = [
            s for s, actual in zip(existing, current, strict=True) if actual != (labels, slice_annotations, meta.uid)
        ]
        build = partial(slices.build_slice, ControllerOwner("v1", "Endpoints", meta), labels, slice_annotations)
        batch = slices.plan_writes(slices.distribute_endpoints(desired, existing, MAX_ADDRESSES), stale, build, path)
        return Plan([batch, _warning_events(endpoints, invalid, skipped)]) if batch else EMPTY_PLAN


def should_mirror(endpoints: Endpoints, service: Service) -> bool:
    """Returns whether an Endpoints object should be mirrored to EndpointSlices.

    It is not if its Service has a selector, or if it is being deleted, has the skip-mirror label or is a leader
    election lock.
    """
    meta = endpoints.metadata
    is_eligible = meta.deletionTimestamp is None and not service.spec.selector
    return is_eligible and meta.labels.get(SKIP_MIRROR_LABEL) != "true" and LEADER_ANNOTATION not in meta.annotations


def desired_endpoints(endpoints: Endpoints) -> tuple[dict[slices.SliceGroupKey, list[Endpoint]], int, int]:
    """Returns the endpoints to mirror by (family, ports), and the counts of invalid and of over-limit addresses."""
    desired: dict[slices.SliceGroupKey, list[Endpoint]] = {}
    invalid = skipped = 0
    entries = [
        (address, is_ready, source.ports or ())
        for source in endpoints.subsets or ()
        for is_ready, addresses in ((True, source.addresses), (False, source.notReadyAddresses))
        for address in addresses or ()
    ]
    for subset in repack_subsets(entries):
        candidates = [(ready, True) for ready in subset.addresses or ()]
        candidates += [(not_ready, False) for not_ready in subset.notReadyAddresses or ()]
        skipped += max(len(candidates) - MAX_ADDRESSES, 0)
        for address, is_ready in candidates[:MAX_ADDRESSES]:
            try:
                family = f"IPv{ipaddress.ip_address(address.ip).version}"
            except ValueError:
                invalid += 1
                continue
            conditions = EndpointConditions(is_ready)
            host = address.hostname or None
            entry = Endpoint([address.ip], conditions, host, address.nodeName, address.targetRef)
            desired.setdefault((family, tuple(subset.ports or ())), []).append(entry)
    return desired, invalid, skipped


def _warning_events(endpoints: Endpoints, invalid: int, skipped: int) -> list[Action]:
    reference = ControllerOwner("v1", "Endpoints", endpoints.metadata).event_reference()
    limit_message = f"A max of {MAX_ADDRESSES} addresses can be mirrored to EndpointSlices per Endpoints subset."
    warnings = (
        (invalid, "InvalidIPAddress", f"Skipped {invalid} invalid IP addresses when mirroring to EndpointSlices"),
        (skipped, "TooManyAddressesToMirror", f"{limit_message} {skipped} addresses were skipped"),
    )
    return [Event(reference, "Warning", reason, message) for count, reason, message in warnings if count]
