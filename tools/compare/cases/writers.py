"""Several clients write one object in turn, in each version of its kind.

Covers apply with changes of ownership, updates with stale and current resourceVersions, status, finalizers and pending
deletions. A final watch compares the whole history.
"""

import copy
import random
from typing import Any

from apimachinery.resources import ResourceInfo
from apimachinery.schema import ListNode, ObjectNode
from kubeclient.rest import APPLY_PATCH, JSON_PATCH, MERGE_PATCH, STRATEGIC_MERGE_PATCH
from tools.compare import bodies
from tools.compare.bodies import KINDS, NAMESPACE, SERVER_CONFIG_GROUPS, SERVER_MANAGED_KINDS
from tools.compare.cases import Case
from tools.compare.cases.objects import cleanup_requests
from tools.compare.cases.patches import random_patch
from tools.compare.exchange import ComparedRequest

_KINDS = tuple(
    info
    for info in KINDS
    if info.group not in SERVER_CONFIG_GROUPS and info.kind not in SERVER_MANAGED_KINDS | {"Namespace"}
)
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
    name = bodies.object_name(info, 700_000 + number)
    item_path = info.path(NAMESPACE, name)
    versions = [other for other in _KINDS if other.kind == info.kind]
    drafts: dict[ResourceInfo, list[Any]] = {}
    for version in versions:
        good = [bodies.valid_object(rng, version, name) for _ in range(2)]
        drafts[version] = good + [bodies.mutate_object(rng, version, rng.choice(good)) for _ in range(3)]
    steps = [
        ComparedRequest("POST", info.path(NAMESPACE), drafts[info][0], save_as="made"),
        ComparedRequest("GET", item_path, save_as="last"),
    ]
    for _ in range(_STEPS):
        version = rng.choice(versions)
        steps.append(_random_request(rng, version, name, rng.choice(drafts[version])))
        if rng.random() < 0.5:
            steps.append(ComparedRequest("GET", rng.choice(versions).path(NAMESPACE, name), save_as="last"))
    query = f"watch=1&timeoutSeconds=2&resourceVersion=@made.resourceVersion@&fieldSelector=metadata.name%3D{name}"
    watch = ComparedRequest("GET", f"{info.path(NAMESPACE)}?{query}", until=name, stepwise=bodies.is_stepwise(info))
    return Case(info.kind, [*steps, *cleanup_requests(item_path), watch])


def _random_request(rng: random.Random, info: ResourceInfo, name: str, draft: Any) -> ComparedRequest:
    list_path = info.path(NAMESPACE)
    item_path = info.path(NAMESPACE, name)
    dry = "&dryRun=All" if rng.random() < 0.1 else ""
    query = f"?fieldManager={rng.choice('abc')}{dry}"
    roll = rng.random()
    if roll < 0.35:
        force = "&force=true" if rng.random() < 0.5 else ""
        return ComparedRequest(
            "PATCH", f"{item_path}{query}{force}", _random_apply_config(rng, draft, bodies.schema(info)), APPLY_PATCH
        )
    if roll < 0.5:
        body = copy.deepcopy(draft)
        if isinstance(body.get("metadata"), dict) and (saved := rng.choice(("", "made", "last", "last"))):
            body["metadata"]["resourceVersion"] = f"@{saved}.resourceVersion@"
        return ComparedRequest("PUT", item_path + query, body)
    if roll < 0.65:
        return random_patch(rng, info, draft, item_path, rng.choice((JSON_PATCH, MERGE_PATCH, STRATEGIC_MERGE_PATCH)))
    if roll < 0.75 and info.subresource("status"):
        value = bodies.random_value(rng, bodies.schema(info).fields["status"].node)
        body = {"apiVersion": info.api_version, "kind": info.kind, "metadata": {}, "status": value}
        return ComparedRequest("PATCH", f"{item_path}/status{query}", body, rng.choice((MERGE_PATCH, APPLY_PATCH)))
    if roll < 0.85:
        return ComparedRequest(
            "PATCH", item_path + query, {"metadata": {"finalizers": rng.choice(_FINALIZERS)}}, MERGE_PATCH
        )
    if roll < 0.95:
        return ComparedRequest("DELETE", item_path, rng.choice(_DELETIONS))
    return ComparedRequest("POST", list_path + query, draft)


def _random_apply_config(rng: random.Random, current: Any, node: Any) -> Any:
    """Returns a random subset of the fields that keeps the keys of list items."""
    if isinstance(node, ListNode) and isinstance(current, list):
        return [_random_apply_config(rng, item, node.element) for item in current if rng.random() < 0.8]
    if not isinstance(node, ObjectNode) or not isinstance(current, dict):
        return copy.deepcopy(current)
    key_fields = {"apiVersion", "kind", "metadata", "name", "containerPort", "port", "type", "key", "ip", "mountPath"}
    return {
        name: _random_apply_config(rng, item, node.fields[name].node)
        if name in node.fields and name != "metadata"
        else item
        for name, item in current.items()
        if name in key_fields or rng.random() < 0.7
    }
