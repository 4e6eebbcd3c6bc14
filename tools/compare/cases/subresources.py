"""Subresources besides `status`, which `patches` has: scale, binding, eviction, token, resize and others.

Most requests are dry runs, so that the object is there for the next one.
"""

import random
from dataclasses import replace

from apimachinery import Obj
from apimachinery.resources import ResourceInfo, SubresourceInfo
from kubeclient.rest import APPLY_PATCH, JSON_PATCH, MERGE_PATCH, STRATEGIC_MERGE_PATCH
from tests.integration.apiserver import random_objects
from tools.compare import bodies
from tools.compare.bodies import NAMESPACE, SERVED
from tools.compare.cases import Case
from tools.compare.cases.objects import ACCEPTS, cleanup_requests
from tools.compare.cases.patches import random_patch
from tools.compare.exchange import ComparedRequest

_VERBS = {"create", "update", "patch"}
_SUBRESOURCES = tuple(
    (info, sub)
    for info in SERVED
    if info.is_stored
    for sub in info.subresources
    if sub.name != "status" and _VERBS.intersection(sub.verbs) and not {"delete", "connect"}.intersection(sub.verbs)
    if sub.name not in ("attach", "exec", "portforward", "proxy")
)
_VALID_BODIES: dict[str, Obj] = {
    "Eviction": {"deleteOptions": {"gracePeriodSeconds": 5, "propagationPolicy": "Background"}},
    "TokenRequest": {"spec": {"audiences": ["a"], "expirationSeconds": 3600, "boundObjectRef": None}},
    "Scale": {"spec": {"replicas": 2}},
    "Binding": random_objects.GOOD["Binding"],
}
_MUTATION_COUNTS = (0, 1, 1, 2, 2, 4)


def make(rng: random.Random, number: int) -> Case:
    info, sub = _SUBRESOURCES[number % len(_SUBRESOURCES)]
    name = bodies.object_name(info, 500_000 + number)
    obj = bodies.valid_object(rng, info, name)
    list_path = info.path(NAMESPACE)
    path = info.path(NAMESPACE, name)
    steps = [ComparedRequest("POST", list_path, obj, save_as="made")]
    if "get" in sub.verbs:
        steps += [ComparedRequest("GET", f"{path}/{sub.name}", accept=accept) for accept in ACCEPTS]
    if "create" in sub.verbs:
        steps += _create_requests(rng, sub, path, name)
    else:
        steps += _update_requests(rng, info, sub, path, obj)
    steps += [ComparedRequest("GET", path), ComparedRequest("DELETE", f"{path}/{sub.name}")]
    return Case(f"{info.kind}/{sub.name}", [*steps, *cleanup_requests(path)])


def _kind(sub: SubresourceInfo) -> ResourceInfo:
    """The kind of the bodies as if it were a resource."""
    return ResourceInfo(sub.group, sub.version, sub.kind, plural=f"{sub.kind.lower()}s")


def _body(sub: SubresourceInfo, name: str) -> Obj:
    kind = _kind(sub)
    return {
        "apiVersion": kind.api_version,
        "kind": sub.kind,
        "metadata": {"name": name},
        **_VALID_BODIES.get(sub.kind, {}),
    }


def _create_requests(rng: random.Random, sub: SubresourceInfo, path: str, name: str) -> list[ComparedRequest]:
    kind = _kind(sub)
    body = _body(sub, name)
    sub_path = f"{path}/{sub.name}"
    steps = [
        ComparedRequest("POST", f"{sub_path}?dryRun=All", bodies.mutate_object(rng, kind, body, times))
        for times in _MUTATION_COUNTS
    ]
    steps += [ComparedRequest("POST", f"{path}-none/{sub.name}", {**body, "metadata": {"name": f"{name}-none"}})]
    return [
        *steps,
        *(ComparedRequest("POST", sub_path, bodies.mutate_object(rng, kind, body, times)) for times in (1, 0, 0)),
    ]


def _update_requests(
    rng: random.Random, info: ResourceInfo, sub: SubresourceInfo, path: str, obj: Obj
) -> list[ComparedRequest]:
    same_kind = sub.kind == info.kind
    kind, body = (
        (replace(info, subresources=()), obj) if same_kind else (_kind(sub), _body(sub, obj["metadata"]["name"]))
    )
    sub_path = f"{path}/{sub.name}"
    steps = [
        ComparedRequest("PUT", f"{sub_path}?dryRun=All", bodies.mutate_object(rng, kind, body, times))
        for times in _MUTATION_COUNTS
    ]
    steps += [ComparedRequest("PUT", sub_path, bodies.mutate_object(rng, kind, body, times)) for times in (0, 1)]
    for media in (JSON_PATCH, MERGE_PATCH, STRATEGIC_MERGE_PATCH, APPLY_PATCH):
        steps += [random_patch(rng, kind, body, sub_path, media) for _ in range(3)]
    return steps
