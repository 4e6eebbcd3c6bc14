"""Extended resources backed by a DeviceClass (KEP-5004). No I/O.

A container requests `example.com/gpu: 1`, as with a device plugin. On a node without such a plugin, the scheduler
creates a ResourceClaim for devices of the class.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from msgspec import convert

from apimachinery import Obj
from kubeclient.contracts.devices import EXTENDED, FINALIZER, ResourceClaim
from scheduler.requests import counted
from scheduler.views import Container, Pod


@dataclass(frozen=True, slots=True)
class ExtendedClaim:
    #: The ResourceClaim to create.
    body: Obj
    #: For the pod's status: which request of the claim serves which container.
    mappings: Sequence[Obj]

    @property
    def claim(self) -> ResourceClaim:
        return convert(self.body, ResourceClaim)


def extended_claim(pod: Pod, classes: Mapping[str, str]) -> ExtendedClaim:
    """Builds the ResourceClaim for a pod's extended resources. `classes` maps resource to DeviceClass name."""
    requests: list[Obj] = []
    mappings: list[Obj] = []
    for resource, name in sorted(classes.items()):
        for request, count in _requests(pod, resource, mappings):
            wanted = {"deviceClassName": name, "allocationMode": "ExactCount", "count": count}
            requests.append({"name": request, "exactly": wanted})
    meta = pod.metadata
    owner = {"apiVersion": "v1", "kind": "Pod", "name": meta.name, "uid": meta.uid, "controller": True}
    head: Obj = {"namespace": meta.namespace, "generateName": f"{meta.name}-extended-resources-"}
    head |= {"annotations": {EXTENDED: "true"}, "ownerReferences": [owner], "finalizers": [FINALIZER]}
    spec = {"devices": {"requests": sorted(requests, key=lambda request: request["name"])}}
    body = {"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim", "metadata": head, "spec": spec}
    return ExtendedClaim(body, mappings)


def _requests(pod: Pod, resource: str, mappings: list[Obj]) -> list[tuple[str, int]]:
    """The requests for one resource with their counts. Adds to `mappings`.

    A non-sidecar init container reuses the devices of later containers, and only requests what it lacks.
    """
    first = len(pod.spec.initContainers)
    steps = list(enumerate((*pod.spec.initContainers, *pod.spec.containers)))
    ending = [place for place, one in steps if place < first and one.restartPolicy != "Always"]
    lasting = {place: _amount(one, resource) for place, one in steps if place not in ending and _amount(one, resource)}

    def note(container: Container, request: str) -> None:
        mappings.append({"containerName": container.name, "resourceName": resource, "requestName": request})

    def named(place: int) -> str:
        return f"container-{place}-request-{sorted(steps[place][1].resources.requests).index(resource)}"

    for place in lasting:
        note(steps[place][1], named(place))
    more: dict[int, int] = {}
    for place in ending:
        missing = _amount(steps[place][1], resource)
        for later, count in lasting.items():
            if later > place and missing > 0:
                note(steps[place][1], named(later))
                missing -= count
        if missing > 0:
            more[place] = missing
    if not more:
        return [(named(place), count) for place, count in lasting.items()]
    most = max(more, key=lambda place: more[place])
    for place in more:
        note(steps[place][1], named(most))
    return [(named(most), more[most]), *((named(place), count) for place, count in lasting.items())]


def _amount(container: Container, resource: str) -> int:
    return counted(container.resources.requests).get(resource, 0)
