"""Distributes endpoints over slices and changes as few slices as possible, since every node receives each change."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

import msgspec

from apimachinery import Obj
from controller_manager.endpointslice.backend_pods import Ports
from controller_manager.ownership import ControllerOwner
from controller_manager.views import Endpoint, EndpointSlice, Service
from kubeclient.reconcile_plan import Action, Create, Delete, OutcomeEvents, Replace

SERVICE_NAME = "kubernetes.io/service-name"
MANAGED_BY = "endpointslice.kubernetes.io/managed-by"
MANAGER = "endpointslice-controller.k8s.io"
HEADLESS = "service.kubernetes.io/headless"
MAX_ENDPOINTS = 100

#: Address family and ports, which are the same for all endpoints of a slice.
SliceGroupKey = tuple[str, Ports]


@dataclass(slots=True)
class SliceChanges:
    """The EndpointSlices to create, update and delete.

    `changed`: existing slices with their final ports and new endpoints; `created`: the endpoints of new slices.
    """

    created: list[tuple[SliceGroupKey, list[Endpoint]]] = field(default_factory=list)
    changed: list[tuple[EndpointSlice, list[Endpoint]]] = field(default_factory=list)
    deleted: list[EndpointSlice] = field(default_factory=list)


def group_key(endpoint_slice: EndpointSlice) -> SliceGroupKey:
    return endpoint_slice.addressType, tuple(endpoint_slice.ports or ())


def distribute_endpoints(
    desired: Mapping[SliceGroupKey, Sequence[Endpoint]], existing: Iterable[EndpointSlice], limit: int = MAX_ENDPOINTS
) -> SliceChanges:
    """Assigns a Service's desired endpoints to EndpointSlices, and returns the slices to create, update and delete.

    Existing endpoints stay in their slice. New endpoints go to slices that change anyway, then to slices with fewer
    than `limit` endpoints, then to new slices.
    """
    changes = SliceChanges()
    by_group: dict[SliceGroupKey, list[EndpointSlice]] = {}
    for endpoint_slice in existing:
        by_group.setdefault(group_key(endpoint_slice), []).append(endpoint_slice)
    for group, endpoints in desired.items():
        _distribute_group(group, endpoints, by_group.pop(group, []), limit, changes)
    for unused in by_group.values():
        changes.deleted += unused
    # Reuse a slice instead of deleting one and creating another: a reader in between would see both, or neither.
    for endpoint_slice in list(changes.deleted):
        replacement = next((new for new in changes.created if new[0][0] == endpoint_slice.addressType), None)
        if replacement is not None:
            (_, ports), new_endpoints = replacement
            changes.created.remove(replacement)
            changes.deleted.remove(endpoint_slice)
            changes.changed.append(
                (msgspec.structs.replace(endpoint_slice, ports=list(ports), endpoints=None), new_endpoints)
            )
    return changes


def _distribute_group(
    group: SliceGroupKey, endpoints: Sequence[Endpoint], slices: list[EndpointSlice], limit: int, changes: SliceChanges
) -> None:
    unassigned = {endpoint_key(e): e for e in endpoints}
    candidates: list[tuple[EndpointSlice, list[Endpoint], bool]] = []
    for endpoint_slice in slices:
        retained = [unassigned.pop(i) for e in endpoint_slice.endpoints or () if (i := endpoint_key(e)) in unassigned]
        candidates.append((endpoint_slice, retained, retained != list(endpoint_slice.endpoints or ())))
    queue = list(unassigned.values())
    # New endpoints go first to slices that are rewritten anyway, then to the fullest one with enough room.
    candidates.sort(key=lambda entry: (not entry[2], -len(entry[1])))
    for endpoint_slice, retained, dirty in candidates:
        free = limit - len(retained)
        added = queue[:free] if dirty or 0 < len(queue) <= free else []
        queue = queue[len(added) :]
        retained += added
        if not retained and (queue or len(candidates) > 1 or endpoints):
            changes.deleted.append(endpoint_slice)
        elif dirty or added:
            changes.changed.append((endpoint_slice, retained))
    changes.created += [(group, queue[start : start + limit]) for start in range(0, len(queue), limit)]
    if not endpoints and not candidates:
        changes.created.append((group, []))


def service_keys(endpoint_slice: EndpointSlice, manager: str = "") -> list[str]:
    """An informer index function: returns the `namespace/name` of an EndpointSlice's Service in a list.

    The list is empty unless the slice's managed-by label equals `manager`. Without `manager`, all but FQDN slices are
    indexed.
    """
    meta = endpoint_slice.metadata
    name = endpoint_slice.metadata.labels.get(SERVICE_NAME)
    matches = meta.labels.get(MANAGED_BY) == manager if manager else endpoint_slice.addressType != "FQDN"
    return [f"{meta.namespace}/{name}"] if name and matches else []


def owner_uid(endpoint_slice: EndpointSlice) -> str:
    """Returns the UID in an EndpointSlice's controller ownerReference, or "".

    A slice that references an earlier owner of the same name would be garbage-collected.
    """
    return next((ref.uid for ref in endpoint_slice.metadata.ownerReferences if ref.controller), "")


def endpoint_key(endpoint: Endpoint) -> tuple[str, str]:
    return (endpoint.targetRef.uid if endpoint.targetRef else "", endpoint.addresses[0])


def slice_labels_for_service(service: Service) -> dict[str, str]:
    """Returns the labels for a Service's EndpointSlices: the Service's own, plus service-name, managed-by and, if it
    applies, headless.
    """
    labels = {k: v for k, v in service.metadata.labels.items() if k not in (SERVICE_NAME, MANAGED_BY, HEADLESS)}
    if service.spec.clusterIP in ("None", ""):
        labels[HEADLESS] = ""
    return {**labels, SERVICE_NAME: service.metadata.name, MANAGED_BY: MANAGER}


def build_slice(
    owner: ControllerOwner,
    labels: Obj,
    slice_annotations: Obj,
    existing: EndpointSlice | None,
    group: SliceGroupKey,
    endpoints: Sequence[Endpoint],
) -> Obj:
    """Builds an EndpointSlice object. `existing` is the slice that it replaces, if any."""
    family, ports = group
    meta: Obj = {"namespace": owner.meta.namespace, "generateName": f"{owner.meta.name}-", "labels": labels}
    meta |= {"annotations": slice_annotations, "ownerReferences": [owner.controller_ref()]}
    if existing is not None:
        old = existing.metadata
        meta |= {"name": old.name, "uid": old.uid, "resourceVersion": old.resourceVersion, "finalizers": old.finalizers}
        if owner.kind == "Service":  # a mirrored slice has only what its Endpoints have
            other_owners = [msgspec.to_builtins(ref) for ref in old.ownerReferences if not ref.controller]
            meta |= {
                "annotations": old.annotations | slice_annotations,
                "ownerReferences": [*other_owners, owner.controller_ref()],
            }
        else:
            del meta["generateName"]
    port_list = [{k: v for k, v in msgspec.to_builtins(port).items() if v is not None} for port in ports]
    content = {"addressType": family, "endpoints": msgspec.to_builtins(endpoints), "ports": port_list}
    return {"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": meta, **content}


def plan_writes(
    changes: SliceChanges,
    stale: Iterable[EndpointSlice],
    build: Callable[..., Obj],
    path: str,
    events: OutcomeEvents | None = None,
) -> list[Action]:
    """Returns the API actions that create, update and delete EndpointSlices according to `changes`.

    `build` makes a slice object from the existing slice (or None), its IP family and ports, and its endpoints. `stale`
    slices are updated because their labels or annotations are outdated.
    """
    touched = {s.metadata.uid for s in (*changes.deleted, *(s for s, _ in changes.changed))}
    metadata_updates = [(s, s.endpoints or []) for s in stale if s.metadata.uid not in touched]
    batch: list[Action] = [Create(path, build(None, *new), events=events) for new in changes.created]
    for s, endpoints in (*changes.changed, *metadata_updates):
        batch.append(Replace(f"{path}/{s.metadata.name}", build(s, group_key(s), endpoints)))
    return [*batch, *(Delete(f"{path}/{s.metadata.name}", s.metadata.uid) for s in changes.deleted)]
