"""Mirrors user-managed Endpoints of Services without a selector to EndpointSlices.

Upstream: pkg/controller/endpointslicemirroring.
"""

import ipaddress
from collections.abc import Callable
from functools import partial

from controller_manager.endpointslice import slices
from controller_manager.endpointslice.controller import COLLECTION
from controller_manager.endpointslice.subsets import packed
from controller_manager.ownership import ControllerOwner
from controller_manager.views import Endpoint, Endpoints, EndpointSlice, Service
from kubeclient.informer import InformerFactory
from kubeclient.plan import NOTHING, Action, Delete, Event, Plan
from kubeclient.runner import Controller
from kubeclient.views import TRIGGER_TIME, EndpointConditions

MANAGER = "endpointslicemirroring-controller.k8s.io"
SKIP = "endpointslice.kubernetes.io/skip-mirror"
LEADER = "control-plane.alpha.kubernetes.io/leader"
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
MAX_ADDRESSES = 1000
_service_of = partial(slices.service_of, manager=MANAGER)


class EndpointSliceMirroringController(Controller):
    name = "endpointslicemirroring"

    def __init__(self, informers: InformerFactory) -> None:
        self._services = informers.of("/api/v1/services", Service)
        self._endpoints = informers.of("/api/v1/endpoints", Endpoints)
        self._slices = informers.of(COLLECTION, EndpointSlice)
        self._slices.add_index(self.name, _service_of)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._services.add_key_handler(enqueue)
        self._endpoints.add_key_handler(enqueue)
        self._slices.add_key_handler(enqueue, _service_of)

    def reconcile(self, key: str, now: float) -> Plan:
        namespace = key.partition("/")[0]
        existing = self._slices.indexed(self.name, key)
        found, service = self._endpoints.get(key), self._services.get(key)
        path = f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices"
        if found is None or service is None or not is_mirrored(found, service):
            return Plan([[Delete(f"{path}/{one.metadata.name}", one.metadata.uid) for one in existing]])
        desired, invalid, left_out = desired_endpoints(found)
        meta = found.metadata
        labels = {**meta.labels, slices.SERVICE_NAME: meta.name, slices.MANAGED_BY: MANAGER}
        notes = {k: v for k, v in meta.annotations.items() if k not in (TRIGGER_TIME, LAST_APPLIED)}
        shown = [(one.metadata.labels, one.metadata.annotations, slices.owner_of(one)) for one in existing]
        stale = [one for one, actual in zip(existing, shown, strict=True) if actual != (labels, notes, meta.uid)]
        build = partial(slices.body, ControllerOwner("v1", "Endpoints", meta), labels, notes)
        batch = slices.writes(slices.lay_out(desired, existing, MAX_ADDRESSES), stale, build, path)
        return Plan([batch, _events(found, invalid, left_out)]) if batch else NOTHING


def is_mirrored(found: Endpoints, service: Service) -> bool:
    """Returns whether to mirror an Endpoints object: not if another controller owns its slices, nor a leader lock."""
    meta = found.metadata
    is_wanted = meta.deletionTimestamp is None and not service.spec.selector
    return is_wanted and meta.labels.get(SKIP) != "true" and LEADER not in meta.annotations


def desired_endpoints(found: Endpoints) -> tuple[dict[slices.Group, list[Endpoint]], int, int]:
    """Returns the endpoints to mirror by (family, ports), and the counts of invalid and of over-limit addresses."""
    wanted: dict[slices.Group, list[Endpoint]] = {}
    invalid = left_out = 0
    offers = [
        (address, is_ready, one.ports or ())
        for one in found.subsets or ()
        for is_ready, addresses in ((True, one.addresses), (False, one.notReadyAddresses))
        for address in addresses or ()
    ]
    for subset in packed(offers):
        listed = [(one, True) for one in subset.addresses or ()]
        listed += [(one, False) for one in subset.notReadyAddresses or ()]
        left_out += max(len(listed) - MAX_ADDRESSES, 0)
        for address, is_ready in listed[:MAX_ADDRESSES]:
            try:
                family = f"IPv{ipaddress.ip_address(address.ip).version}"
            except ValueError:
                invalid += 1
                continue
            conditions, host = EndpointConditions(is_ready), address.hostname or None
            entry = Endpoint([address.ip], conditions, host, address.nodeName, address.targetRef)
            wanted.setdefault((family, tuple(subset.ports or ())), []).append(entry)
    return wanted, invalid, left_out


def _events(found: Endpoints, invalid: int, left_out: int) -> list[Action]:
    reference = ControllerOwner("v1", "Endpoints", found.metadata).event_reference()
    many = f"A max of {MAX_ADDRESSES} addresses can be mirrored to EndpointSlices per Endpoints subset."
    warnings = (
        (invalid, "InvalidIPAddress", f"Skipped {invalid} invalid IP addresses when mirroring to EndpointSlices"),
        (left_out, "TooManyAddressesToMirror", f"{many} {left_out} addresses were skipped"),
    )
    return [Event(reference, "Warning", reason, message) for count, reason, message in warnings if count]
