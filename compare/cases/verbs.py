"""Every verb and type of patch of one kind, each in five different requests, of which two or more are invalid."""

import random
from urllib.parse import urlencode

from apimachinery.resources import ResourceInfo
from compare import bodies
from compare.bodies import NAMESPACE, SERVED, STEERING
from compare.cases import Case
from compare.cases.objects import ACCEPTS, removal
from compare.cases.patches import patch
from compare.exchange import ComparedRequest
from kubeclient.rest import APPLY, JSON_PATCH, MERGE, STRATEGIC

#: Reviews and the like are only created; of the rest, those whose lists are the same on both servers.
KINDS = tuple(info for info in SERVED if {"create", "list"} & {*info.verbs})
_BROKEN_DELETIONS = ({"propagationPolicy": "Never"}, {"dryRun": ["Some"]}, {"preconditions": {"uid": "other"}})
_MERGES = {"metadata": {"annotations": {"example.org/n": "1"}}}
#: Options of a list that are rejected, whatever objects there are.
_WRONG_READS = (
    {"labelSelector": "a in (b"}, {"fieldSelector": "nothing=here"}, {"limit": "x"}, {"resourceVersion": "x"},
    {"resourceVersionMatch": "Exact"}, {"continue": "x"}, {"resourceVersionMatch": "Never", "resourceVersion": "1"},
)  # fmt: skip
_WRONG_WATCHES = (
    {"sendInitialEvents": "true"}, {"labelSelector": "a in (b"}, {"fieldSelector": "nothing=here"},
    {"resourceVersion": "x"}, {"resourceVersionMatch": "NotOlderThan"}, {"continue": "x"},
)  # fmt: skip


def make(rng: random.Random, number: int) -> Case:
    info = KINDS[number % len(KINDS)]
    if not info.is_stored:
        return Case(info.kind, _reviews(rng, info, number) if "create" in info.verbs else _reads(rng, info, number))
    name = bodies.named(info, 200_000 + number)
    many, one = info.path(NAMESPACE), info.path(NAMESPACE, name)
    obj = bodies.good(rng, info, name)
    obj["metadata"]["labels"] = {"case": f"v{number}", "app": "web"}
    drafts = [bodies.changed(rng, info, obj, times) for times in (1, 2, 4)]
    steps = [ComparedRequest("POST", f"{many}?dryRun=All&fieldValidation=Strict", draft) for draft in drafts]
    steps += [
        ComparedRequest("POST", many, {**obj, "kind": "Nothing"}),
        ComparedRequest("POST", many, obj, keep="first"),
    ]
    dry = "?dryRun=All" if info.group in STEERING else ""
    steps += [ComparedRequest("PUT", one + dry, bodies.changed(rng, info, obj, times)) for times in (1, 1, 2)]
    steps += [
        ComparedRequest("PUT", f"{one}-other", obj),
        ComparedRequest("PUT", one, {**obj, "apiVersion": "example.org/v1"}),
    ]
    for media in (JSON_PATCH, MERGE, STRATEGIC, APPLY):
        steps += [patch(rng, info, obj, one, media) for _ in range(4)]
        steps.append(_wrong_patch(info, media, one, number))
    steps += [ComparedRequest("GET", one, accept=accept) for accept in ACCEPTS]
    steps += [ComparedRequest("GET", f"{one}-none"), ComparedRequest("GET", f"{one}?resourceVersion=x{number}")]
    steps += _reads(rng, info, number)
    steps += [ComparedRequest("DELETE", one, body) for body in _BROKEN_DELETIONS]
    steps += [ComparedRequest("DELETE", f"{one}-none"), *removal(one)]
    return Case(info.kind, [*steps, *_watches(rng, info, name, number), *_collections(info, number)])


def _wrong_patch(info: ResourceInfo, media: str, one: str, number: int) -> ComparedRequest:
    """A patch that fails, since the object is absent. Apply would create it, so its body has another name."""
    if media == JSON_PATCH:
        return ComparedRequest("PATCH", f"{one}-none", [{"op": "remove", "path": f"/metadata/labels/n{number}"}], media)
    if media == APPLY:
        body = {"apiVersion": info.api_version, "kind": info.kind, "metadata": {"name": f"other{number}"}}
        return ComparedRequest("PATCH", f"{one}?fieldManager=a", body, media)
    return ComparedRequest("PATCH", f"{one}-none", _MERGES, media)


def _reads(rng: random.Random, info: ResourceInfo, number: int) -> list[ComparedRequest]:
    many, label = info.path(NAMESPACE), {"labelSelector": f"case=v{number}"}
    steps = [ComparedRequest("GET", f"{many}?{urlencode(label)}", accept=accept) for accept in ACCEPTS]
    wrong = [{"labelSelector": f"case=v{number}", **query} for query in rng.sample(_WRONG_READS, 2)]
    steps += [ComparedRequest("GET", f"{many}?{urlencode(query)}") for query in wrong]
    if info.is_stored:
        return steps
    names = ("etcd-0", "scheduler", "controller-manager", "none", "x")
    return [*steps, *(ComparedRequest("GET", f"{many}/{name}?n={number}") for name in names)]


def _watches(rng: random.Random, info: ResourceInfo, name: str, number: int) -> list[ComparedRequest]:
    """Watches of the case's object in three forms, and two watches that are rejected."""
    many = info.path(NAMESPACE)
    query = f"watch=1&timeoutSeconds=2&resourceVersion=@first.resourceVersion@&fieldSelector=metadata.name%3D{name}"
    url, stepwise = f"{many}?{query}", bodies.is_stepwise(info)
    steps = [ComparedRequest("GET", url, accept=accept, until=name, stepwise=stepwise) for accept in ACCEPTS]
    wrong = [{"watch": "1", "timeoutSeconds": "1", "n": str(number), **one} for one in rng.sample(_WRONG_WATCHES, 2)]
    return steps + [ComparedRequest("GET", f"{many}?{urlencode(query)}") for query in wrong]


def _collections(info: ResourceInfo, number: int) -> list[ComparedRequest]:
    if "deletecollection" not in info.verbs:
        return []
    many = f"{info.path(NAMESPACE)}?labelSelector=case%3Dv{number}"
    return [
        *(ComparedRequest("DELETE", many, body) for body in _BROKEN_DELETIONS),
        ComparedRequest("DELETE", f"{many}&fieldSelector=nothing%3Dhere"),
        ComparedRequest("DELETE", many),
    ]


def _reviews(rng: random.Random, info: ResourceInfo, number: int) -> list[ComparedRequest]:
    many = info.path(NAMESPACE)
    good = bodies.good(rng, info, f"r{number}")
    steps = [ComparedRequest("POST", many, bodies.changed(rng, info, good, times)) for times in (1, 1, 2, 2, 4)]
    return [*steps, ComparedRequest("POST", many, {**good, "kind": "Nothing", "metadata": {"name": f"r{number}"}})]
