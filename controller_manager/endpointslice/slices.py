"""Distributes endpoints over slices and changes as few slices as possible, since every node receives each change."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

import msgspec

from apimachinery import Obj
from controller_manager.endpointslice.backend_pods import Ports
from controller_manager.ownership import ControllerOwner
from controller_manager.views import Endpoint, EndpointSlice, Service
from kubeclient.plan import Action, Create, Delete, OutcomeEvents, Replace

SERVICE_NAME = "kubernetes.io/service-name"
MANAGED_BY = "endpointslice.kubernetes.io/managed-by"
MANAGER = "endpointslice-controller.k8s.io"
HEADLESS = "service.kubernetes.io/headless"
MAX_ENDPOINTS = 100

#: Address family and ports, which are the same for all endpoints of a slice.
Group = tuple[str, Ports]


@dataclass(slots=True)
class SliceChanges:
    """The EndpointSlices to create, update and delete.

    `changed`: existing slices with their final ports and new endpoints; `created`: the endpoints of new slices.
    """

    created: list[tuple[Group, list[Endpoint]]] = field(default_factory=list)
    changed: list[tuple[EndpointSlice, list[Endpoint]]] = field(default_factory=list)
    deleted: list[EndpointSlice] = field(default_factory=list)


def group_of(found: EndpointSlice) -> Group:
    return found.addressType, tuple(found.ports or ())


def lay_out(
    wanted: Mapping[Group, Sequence[Endpoint]], existing: Iterable[EndpointSlice], limit: int = MAX_ENDPOINTS
) -> SliceChanges:
    """Assigns the desired endpoints to EndpointSlices.

    Existing endpoints stay in their slice. New endpoints go to slices that change anyway, then to slices with room,
    then to new slices.
    """
    layout = SliceChanges()
    by_group: dict[Group, list[EndpointSlice]] = {}
    for found in existing:
        by_group.setdefault(group_of(found), []).append(found)
    for group, endpoints in wanted.items():
        _lay_out_group(group, endpoints, by_group.pop(group, []), limit, layout)
    for left in by_group.values():
        layout.deleted += left
    # Reuse a slice instead of deleting one and creating another: a reader in between would see both, or neither.
    for found in list(layout.deleted):
        heir = next((new for new in layout.created if new[0][0] == found.addressType), None)
        if heir is not None:
            (_, ports), taken = heir
            layout.created.remove(heir)
            layout.deleted.remove(found)
            layout.changed.append((msgspec.structs.replace(found, ports=list(ports), endpoints=None), taken))
    return layout


def _lay_out_group(
    group: Group, endpoints: Sequence[Endpoint], slices: list[EndpointSlice], limit: int, layout: SliceChanges
) -> None:
    unplaced = {identity(e): e for e in endpoints}
    kept: list[tuple[EndpointSlice, list[Endpoint], bool]] = []
    for found in slices:
        stay = [unplaced.pop(i) for e in found.endpoints or () if (i := identity(e)) in unplaced]
        kept.append((found, stay, stay != list(found.endpoints or ())))
    queue = list(unplaced.values())
    # New endpoints go first to slices that are rewritten anyway, then to the fullest one with enough room.
    kept.sort(key=lambda entry: (not entry[2], -len(entry[1])))
    for found, stay, dirty in kept:
        room = limit - len(stay)
        take = queue[:room] if dirty or 0 < len(queue) <= room else []
        queue = queue[len(take) :]
        stay += take
        if not stay and (queue or len(kept) > 1 or endpoints):
            layout.deleted.append(found)
        elif dirty or take:
            layout.changed.append((found, stay))
    layout.created += [(group, queue[start : start + limit]) for start in range(0, len(queue), limit)]
    if not endpoints and not kept:
        layout.created.append((group, []))


def service_of(found: EndpointSlice, manager: str = "") -> list[str]:
    """Returns the slice's Service key as an index, if `manager` manages it; without `manager`, for any
    non-FQDN slice.
    """
    meta, name = found.metadata, found.metadata.labels.get(SERVICE_NAME)
    counts = meta.labels.get(MANAGED_BY) == manager if manager else found.addressType != "FQDN"
    return [f"{meta.namespace}/{name}"] if name and counts else []


def owner_of(found: EndpointSlice) -> str:
    """Returns the UID of the slice's controller, or "". A stale owner of the same name would get the slice deleted."""
    return next((one.uid for one in found.metadata.ownerReferences if one.controller), "")


def identity(endpoint: Endpoint) -> tuple[str, str]:
    return (endpoint.targetRef.uid if endpoint.targetRef else "", endpoint.addresses[0])


def labels_for(service: Service) -> dict[str, str]:
    """Returns the labels for a Service's slices: the controller's, and the Service's so that its
    selectors find them.
    """
    labels = {k: v for k, v in service.metadata.labels.items() if k not in (SERVICE_NAME, MANAGED_BY, HEADLESS)}
    if service.spec.clusterIP in ("None", ""):
        labels[HEADLESS] = ""
    return {**labels, SERVICE_NAME: service.metadata.name, MANAGED_BY: MANAGER}


def body(
    owner: ControllerOwner,
    labels: Obj,
    notes: Obj,
    found: EndpointSlice | None,
    group: Group,
    endpoints: Sequence[Endpoint],
) -> Obj:
    """Builds an EndpointSlice object. `existing` is the slice that it replaces, if any."""
    family, ports = group
    meta: Obj = {"namespace": owner.meta.namespace, "generateName": f"{owner.meta.name}-", "labels": labels}
    meta |= {"annotations": notes, "ownerReferences": [owner.reference()]}
    if found is not None:
        old = found.metadata
        meta |= {"name": old.name, "uid": old.uid, "resourceVersion": old.resourceVersion, "finalizers": old.finalizers}
        if owner.kind == "Service":  # a mirrored slice has only what its Endpoints have
            others = [msgspec.to_builtins(one) for one in old.ownerReferences if not one.controller]
            meta |= {"annotations": old.annotations | notes, "ownerReferences": [*others, owner.reference()]}
        else:
            del meta["generateName"]
    listed = [{k: v for k, v in msgspec.to_builtins(port).items() if v is not None} for port in ports]
    content = {"addressType": family, "endpoints": msgspec.to_builtins(endpoints), "ports": listed}
    return {"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": meta, **content}


def writes(
    layout: SliceChanges,
    stale: Iterable[EndpointSlice],
    made: Callable[..., Obj],
    path: str,
    announce: OutcomeEvents | None = None,
) -> list[Action]:
    """Returns the API writes that apply `changes`.

    `build` is `build_slice` with its first arguments bound. `stale` slices have outdated labels or annotations.
    """
    touched = {one.metadata.uid for one in (*layout.deleted, *(one for one, _ in layout.changed))}
    others = [(one, one.endpoints or []) for one in stale if one.metadata.uid not in touched]
    batch: list[Action] = [Create(path, made(None, *new), announce=announce) for new in layout.created]
    for one, endpoints in (*layout.changed, *others):
        batch.append(Replace(f"{path}/{one.metadata.name}", made(one, group_of(one), endpoints)))
    return [*batch, *(Delete(f"{path}/{one.metadata.name}", one.metadata.uid) for one in layout.deleted)]
