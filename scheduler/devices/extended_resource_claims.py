"""Extended resources backed by a DeviceClass (KEP-5004). No I/O.

A container requests `example.com/gpu: 1`, as with a device plugin. On a node without such a plugin, the scheduler
creates a ResourceClaim for devices of the class.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from msgspec import convert

from apimachinery import Obj
from contracts.devices import EXTENDED_RESOURCE_ANNOTATION, FINALIZER, ResourceClaim
from scheduler.resource_requests import to_int_resources
from scheduler.views import Container, Pod


@dataclass(frozen=True, slots=True)
class ExtendedResourceClaim:
    #: The ResourceClaim to create.
    body: Obj
    #: For the pod's status: which request of the claim serves which container.
    mappings: Sequence[Obj]

    @property
    def claim(self) -> ResourceClaim:
        return convert(self.body, ResourceClaim)


def build_extended_claim(pod: Pod, classes: Mapping[str, str]) -> ExtendedResourceClaim:
    """Builds the ResourceClaim for a pod's extended resources. `classes` maps resource to DeviceClass name."""
    requests: list[Obj] = []
    mappings: list[Obj] = []
    for resource, name in sorted(classes.items()):
        for request, count in _device_requests(pod, resource, mappings):
            exact = {"deviceClassName": name, "allocationMode": "ExactCount", "count": count}
            requests.append({"name": request, "exactly": exact})
    meta = pod.metadata
    owner = {"apiVersion": "v1", "kind": "Pod", "name": meta.name, "uid": meta.uid, "controller": True}
    metadata: Obj = {"namespace": meta.namespace, "generateName": f"{meta.name}-extended-resources-"}
    metadata |= {
        "annotations": {EXTENDED_RESOURCE_ANNOTATION: "true"},
        "ownerReferences": [owner],
        "finalizers": [FINALIZER],
    }
    spec = {"devices": {"requests": sorted(requests, key=lambda request: request["name"])}}
    body = {"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim", "metadata": metadata, "spec": spec}
    return ExtendedResourceClaim(body, mappings)


def _device_requests(pod: Pod, resource: str, mappings: list[Obj]) -> list[tuple[str, int]]:
    """The requests for one resource with their counts. Adds to `mappings`.

    A non-sidecar init container reuses the devices of later containers, and only requests what it lacks.
    """
    init_count = len(pod.spec.initContainers)
    containers = list(enumerate((*pod.spec.initContainers, *pod.spec.containers)))
    short_lived = [index for index, c in containers if index < init_count and c.restartPolicy != "Always"]
    long_lived = {
        index: _requested_count(c, resource)
        for index, c in containers
        if index not in short_lived and _requested_count(c, resource)
    }

    def add_mapping(container: Container, request: str) -> None:
        mappings.append({"containerName": container.name, "resourceName": resource, "requestName": request})

    def request_name(index: int) -> str:
        return f"container-{index}-request-{sorted(containers[index][1].resources.requests).index(resource)}"

    for index in long_lived:
        add_mapping(containers[index][1], request_name(index))
    extra: dict[int, int] = {}
    for index in short_lived:
        missing = _requested_count(containers[index][1], resource)
        for later, count in long_lived.items():
            if later > index and missing > 0:
                add_mapping(containers[index][1], request_name(later))
                missing -= count
        if missing > 0:
            extra[index] = missing
    if not extra:
        return [(request_name(index), count) for index, count in long_lived.items()]
    largest = max(extra, key=lambda index: extra[index])
    for index in extra:
        add_mapping(containers[index][1], request_name(largest))
    return [
        (request_name(largest), extra[largest]),
        *((request_name(index), count) for index, count in long_lived.items()),
    ]


def _requested_count(container: Container, resource: str) -> int:
    return to_int_resources(container.resources.requests).get(resource, 0)
