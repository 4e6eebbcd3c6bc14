"""Subresources besides `status`, which `patches` has: scale, binding, eviction, token, resize and others.

Most requests are dry runs, so that the object is there for the next one.
"""

import random
from dataclasses import replace

from apimachinery import Obj
from apimachinery.resources import ResourceInfo, SubresourceInfo
from compare import bodies
from compare.bodies import NAMESPACE, SERVED
from compare.cases import Case
from compare.cases.objects import ACCEPTS, removal
from compare.cases.patches import patch
from compare.exchange import ComparedRequest
from kubeclient.rest import APPLY, JSON_PATCH, MERGE, STRATEGIC
from tests.integration.apiserver import random_objects

_VERBS = {"create", "update", "patch"}
_ASKED = tuple(
    (info, one)
    for info in SERVED
    if info.is_stored
    for one in info.subresources
    if one.name != "status" and _VERBS.intersection(one.verbs) and not {"delete", "connect"}.intersection(one.verbs)
    if one.name not in ("attach", "exec", "portforward", "proxy")
)
_GOOD: dict[str, Obj] = {
    "Eviction": {"deleteOptions": {"gracePeriodSeconds": 5, "propagationPolicy": "Background"}},
    "TokenRequest": {"spec": {"audiences": ["a"], "expirationSeconds": 3600, "boundObjectRef": None}},
    "Scale": {"spec": {"replicas": 2}},
    "Binding": random_objects.GOOD["Binding"],
}
_TIMES = (0, 1, 1, 2, 2, 4)


def make(rng: random.Random, number: int) -> Case:
    info, one = _ASKED[number % len(_ASKED)]
    name = bodies.named(info, 500_000 + number)
    obj = bodies.good(rng, info, name)
    many, path = info.path(NAMESPACE), info.path(NAMESPACE, name)
    steps = [ComparedRequest("POST", many, obj, keep="made")]
    if "get" in one.verbs:
        steps += [ComparedRequest("GET", f"{path}/{one.name}", accept=accept) for accept in ACCEPTS]
    if "create" in one.verbs:
        steps += _creations(rng, one, path, name)
    else:
        steps += _changes(rng, info, one, path, obj)
    steps += [ComparedRequest("GET", path), ComparedRequest("DELETE", f"{path}/{one.name}")]
    return Case(f"{info.kind}/{one.name}", [*steps, *removal(path)])


def _kind(one: SubresourceInfo) -> ResourceInfo:
    """The kind of the bodies as if it were a resource."""
    return ResourceInfo(one.group, one.version, one.kind, plural=f"{one.kind.lower()}s")


def _body(one: SubresourceInfo, name: str) -> Obj:
    kind = _kind(one)
    return {"apiVersion": kind.api_version, "kind": one.kind, "metadata": {"name": name}, **_GOOD.get(one.kind, {})}


def _creations(rng: random.Random, one: SubresourceInfo, path: str, name: str) -> list[ComparedRequest]:
    kind, body, at = _kind(one), _body(one, name), f"{path}/{one.name}"
    steps = [ComparedRequest("POST", f"{at}?dryRun=All", bodies.changed(rng, kind, body, times)) for times in _TIMES]
    steps += [ComparedRequest("POST", f"{path}-none/{one.name}", {**body, "metadata": {"name": f"{name}-none"}})]
    return [*steps, *(ComparedRequest("POST", at, bodies.changed(rng, kind, body, times)) for times in (1, 0, 0))]


def _changes(
    rng: random.Random, info: ResourceInfo, one: SubresourceInfo, path: str, obj: Obj
) -> list[ComparedRequest]:
    whole = one.kind == info.kind
    kind, body = (replace(info, subresources=()), obj) if whole else (_kind(one), _body(one, obj["metadata"]["name"]))
    at = f"{path}/{one.name}"
    steps = [ComparedRequest("PUT", f"{at}?dryRun=All", bodies.changed(rng, kind, body, times)) for times in _TIMES]
    steps += [ComparedRequest("PUT", at, bodies.changed(rng, kind, body, times)) for times in (0, 1)]
    for media in (JSON_PATCH, MERGE, STRATEGIC, APPLY):
        steps += [patch(rng, kind, body, at, media) for _ in range(3)]
    return steps
