"""Every verb and type of patch of one kind, each in five different requests, of which two or more are invalid."""

import random
from urllib.parse import urlencode

from apimachinery.resources import ResourceInfo
from kubeclient.rest import APPLY_PATCH, JSON_PATCH, MERGE_PATCH, STRATEGIC_MERGE_PATCH
from tools.compare import bodies
from tools.compare.bodies import NAMESPACE, SERVED, SERVER_CONFIG_GROUPS
from tools.compare.cases import Case
from tools.compare.cases.objects import ACCEPTS, cleanup_requests
from tools.compare.cases.patches import random_patch
from tools.compare.exchange import ComparedRequest

#: Reviews and the like are only created; of the rest, those whose lists are the same on both servers.
KINDS = tuple(info for info in SERVED if {"create", "list"} & {*info.verbs})
_BROKEN_DELETIONS = ({"propagationPolicy": "Never"}, {"dryRun": ["Some"]}, {"preconditions": {"uid": "other"}})
_MERGES = {"metadata": {"annotations": {"example.org/n": "1"}}}
#: Options of a list that are rejected, whatever objects there are.
_INVALID_LIST_OPTIONS = (
    {"labelSelector": "a in (b"}, {"fieldSelector": "nothing=here"}, {"limit": "x"}, {"resourceVersion": "x"},
    {"resourceVersionMatch": "Exact"}, {"continue": "x"}, {"resourceVersionMatch": "Never", "resourceVersion": "1"},
)  # fmt: skip
_INVALID_WATCH_OPTIONS = (
    {"sendInitialEvents": "true"}, {"labelSelector": "a in (b"}, {"fieldSelector": "nothing=here"},
    {"resourceVersion": "x"}, {"resourceVersionMatch": "NotOlderThan"}, {"continue": "x"},
)  # fmt: skip


def make(rng: random.Random, number: int) -> Case:
    info = KINDS[number % len(KINDS)]
    if not info.is_stored:
        return Case(info.kind, _reviews(rng, info, number) if "create" in info.verbs else _reads(rng, info, number))
    name = bodies.object_name(info, 200_000 + number)
    list_path = info.path(NAMESPACE)
    item_path = info.path(NAMESPACE, name)
    obj = bodies.valid_object(rng, info, name)
    obj["metadata"]["labels"] = {"case": f"v{number}", "app": "web"}
    drafts = [bodies.mutate_object(rng, info, obj, times) for times in (1, 2, 4)]
    steps = [ComparedRequest("POST", f"{list_path}?dryRun=All&fieldValidation=Strict", draft) for draft in drafts]
    steps += [
        ComparedRequest("POST", list_path, {**obj, "kind": "Nothing"}),
        ComparedRequest("POST", list_path, obj, save_as="first"),
    ]
    dry = "?dryRun=All" if info.group in SERVER_CONFIG_GROUPS else ""
    steps += [
        ComparedRequest("PUT", item_path + dry, bodies.mutate_object(rng, info, obj, times)) for times in (1, 1, 2)
    ]
    steps += [
        ComparedRequest("PUT", f"{item_path}-other", obj),
        ComparedRequest("PUT", item_path, {**obj, "apiVersion": "example.org/v1"}),
    ]
    for media in (JSON_PATCH, MERGE_PATCH, STRATEGIC_MERGE_PATCH, APPLY_PATCH):
        steps += [random_patch(rng, info, obj, item_path, media) for _ in range(4)]
        steps.append(_failing_patch(info, media, item_path, number))
    steps += [ComparedRequest("GET", item_path, accept=accept) for accept in ACCEPTS]
    steps += [
        ComparedRequest("GET", f"{item_path}-none"),
        ComparedRequest("GET", f"{item_path}?resourceVersion=x{number}"),
    ]
    steps += _reads(rng, info, number)
    steps += [ComparedRequest("DELETE", item_path, body) for body in _BROKEN_DELETIONS]
    steps += [ComparedRequest("DELETE", f"{item_path}-none"), *cleanup_requests(item_path)]
    return Case(info.kind, [*steps, *_watches(rng, info, name, number), *_delete_collection_requests(info, number)])


def _failing_patch(info: ResourceInfo, media: str, item_path: str, number: int) -> ComparedRequest:
    """A patch that fails, since the object is absent. Apply would create it, so its body has another name."""
    if media == JSON_PATCH:
        return ComparedRequest(
            "PATCH", f"{item_path}-none", [{"op": "remove", "path": f"/metadata/labels/n{number}"}], media
        )
    if media == APPLY_PATCH:
        body = {"apiVersion": info.api_version, "kind": info.kind, "metadata": {"name": f"other{number}"}}
        return ComparedRequest("PATCH", f"{item_path}?fieldManager=a", body, media)
    return ComparedRequest("PATCH", f"{item_path}-none", _MERGES, media)


def _reads(rng: random.Random, info: ResourceInfo, number: int) -> list[ComparedRequest]:
    list_path = info.path(NAMESPACE)
    label = {"labelSelector": f"case=v{number}"}
    steps = [ComparedRequest("GET", f"{list_path}?{urlencode(label)}", accept=accept) for accept in ACCEPTS]
    invalid_queries = [{"labelSelector": f"case=v{number}", **query} for query in rng.sample(_INVALID_LIST_OPTIONS, 2)]
    steps += [ComparedRequest("GET", f"{list_path}?{urlencode(query)}") for query in invalid_queries]
    if info.is_stored:
        return steps
    names = ("etcd-0", "scheduler", "controller-manager", "none", "x")
    return [*steps, *(ComparedRequest("GET", f"{list_path}/{name}?n={number}") for name in names)]


def _watches(rng: random.Random, info: ResourceInfo, name: str, number: int) -> list[ComparedRequest]:
    """Watches of the case's object in three forms, and two watches that are rejected."""
    list_path = info.path(NAMESPACE)
    query = f"watch=1&timeoutSeconds=2&resourceVersion=@first.resourceVersion@&fieldSelector=metadata.name%3D{name}"
    url = f"{list_path}?{query}"
    stepwise = bodies.is_stepwise(info)
    steps = [ComparedRequest("GET", url, accept=accept, until=name, stepwise=stepwise) for accept in ACCEPTS]
    invalid_queries = [
        {"watch": "1", "timeoutSeconds": "1", "n": str(number), **options}
        for options in rng.sample(_INVALID_WATCH_OPTIONS, 2)
    ]
    return steps + [ComparedRequest("GET", f"{list_path}?{urlencode(query)}") for query in invalid_queries]


def _delete_collection_requests(info: ResourceInfo, number: int) -> list[ComparedRequest]:
    if "deletecollection" not in info.verbs:
        return []
    list_path = f"{info.path(NAMESPACE)}?labelSelector=case%3Dv{number}"
    return [
        *(ComparedRequest("DELETE", list_path, body) for body in _BROKEN_DELETIONS),
        ComparedRequest("DELETE", f"{list_path}&fieldSelector=nothing%3Dhere"),
        ComparedRequest("DELETE", list_path),
    ]


def _reviews(rng: random.Random, info: ResourceInfo, number: int) -> list[ComparedRequest]:
    list_path = info.path(NAMESPACE)
    good = bodies.valid_object(rng, info, f"r{number}")
    steps = [
        ComparedRequest("POST", list_path, bodies.mutate_object(rng, info, good, times)) for times in (1, 1, 2, 2, 4)
    ]
    return [*steps, ComparedRequest("POST", list_path, {**good, "kind": "Nothing", "metadata": {"name": f"r{number}"}})]
