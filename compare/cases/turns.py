"""Several clients write one object in turn, in each version of its kind.

Covers apply with changes of ownership, updates with stale and current resourceVersions, status, finalizers and pending
deletions. A final watch compares the whole history.
"""

import copy
import random
from typing import Any

from apimachinery.resources import ResourceInfo
from apimachinery.schema import ListNode, ObjectNode
from compare import bodies
from compare.bodies import KINDS, NAMESPACE, STEERING, WATCHED_OVER
from compare.cases import Case
from compare.cases.objects import removal
from compare.cases.patches import patch
from compare.exchange import ComparedRequest
from kubeclient.rest import APPLY, JSON_PATCH, MERGE, STRATEGIC

_KINDS = tuple(info for info in KINDS if info.group not in STEERING and info.kind not in WATCHED_OVER | {"Namespace"})
_STEPS = 24
_FINALIZERS: tuple[Any, ...] = (None, [], ["example.org/a"], ["example.org/a", "example.org/b"], ["example.org/b"])
_DELETIONS: tuple[Any, ...] = (
    None, {"gracePeriodSeconds": 0}, {"propagationPolicy": "Foreground"}, {"propagationPolicy": "Orphan"},
    {"propagationPolicy": "Background"}, {"preconditions": {"uid": "@made.uid@"}}, {"dryRun": ["All"]},
    {"preconditions": {"resourceVersion": "@last.resourceVersion@"}},
    {"preconditions": {"uid": "@made.uid@", "resourceVersion": "@made.resourceVersion@"}},
)  # fmt: skip


def make(rng: random.Random, number: int) -> Case:
    info = _KINDS[number % len(_KINDS)]
    name = bodies.named(info, 700_000 + number)
    one = info.path(NAMESPACE, name)
    versions = [one for one in _KINDS if one.kind == info.kind]
    drafts: dict[ResourceInfo, list[Any]] = {}
    for version in versions:
        good = [bodies.good(rng, version, name) for _ in range(2)]
        drafts[version] = good + [bodies.changed(rng, version, rng.choice(good)) for _ in range(3)]
    steps = [
        ComparedRequest("POST", info.path(NAMESPACE), drafts[info][0], keep="made"),
        ComparedRequest("GET", one, keep="last"),
    ]
    for _ in range(_STEPS):
        version = rng.choice(versions)
        steps.append(_step(rng, version, name, rng.choice(drafts[version])))
        if rng.random() < 0.5:
            steps.append(ComparedRequest("GET", rng.choice(versions).path(NAMESPACE, name), keep="last"))
    query = f"watch=1&timeoutSeconds=2&resourceVersion=@made.resourceVersion@&fieldSelector=metadata.name%3D{name}"
    watch = ComparedRequest("GET", f"{info.path(NAMESPACE)}?{query}", until=name, stepwise=bodies.is_stepwise(info))
    return Case(info.kind, [*steps, *removal(one), watch])


def _step(rng: random.Random, info: ResourceInfo, name: str, draft: Any) -> ComparedRequest:
    many, one = info.path(NAMESPACE), info.path(NAMESPACE, name)
    dry = "&dryRun=All" if rng.random() < 0.1 else ""
    who = f"?fieldManager={rng.choice('abc')}{dry}"
    dice = rng.random()
    if dice < 0.35:
        force = "&force=true" if rng.random() < 0.5 else ""
        return ComparedRequest("PATCH", f"{one}{who}{force}", _part(rng, draft, bodies.schema(info)), APPLY)
    if dice < 0.5:
        body = copy.deepcopy(draft)
        if isinstance(body.get("metadata"), dict) and (word := rng.choice(("", "made", "last", "last"))):
            body["metadata"]["resourceVersion"] = f"@{word}.resourceVersion@"
        return ComparedRequest("PUT", one + who, body)
    if dice < 0.65:
        return patch(rng, info, draft, one, rng.choice((JSON_PATCH, MERGE, STRATEGIC)))
    if dice < 0.75 and info.subresource("status"):
        value = bodies.value(rng, bodies.schema(info).fields["status"].node)
        body = {"apiVersion": info.api_version, "kind": info.kind, "metadata": {}, "status": value}
        return ComparedRequest("PATCH", f"{one}/status{who}", body, rng.choice((MERGE, APPLY)))
    if dice < 0.85:
        return ComparedRequest("PATCH", one + who, {"metadata": {"finalizers": rng.choice(_FINALIZERS)}}, MERGE)
    if dice < 0.95:
        return ComparedRequest("DELETE", one, rng.choice(_DELETIONS))
    return ComparedRequest("POST", many + who, draft)


def _part(rng: random.Random, here: Any, node: Any) -> Any:
    """Returns a random subset of the fields that keeps the keys of list items."""
    if isinstance(node, ListNode) and isinstance(here, list):
        return [_part(rng, item, node.element) for item in here if rng.random() < 0.8]
    if not isinstance(node, ObjectNode) or not isinstance(here, dict):
        return copy.deepcopy(here)
    kept = {"apiVersion", "kind", "metadata", "name", "containerPort", "port", "type", "key", "ip", "mountPath"}
    return {
        name: _part(rng, item, node.fields[name].node) if name in node.fields and name != "metadata" else item
        for name, item in here.items()
        if name in kept or rng.random() < 0.7
    }
