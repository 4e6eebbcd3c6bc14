"""Creating, replacing and deleting objects of every kind, valid and broken, with dry runs and strict decoding."""

import random
from urllib.parse import urlencode

from apimachinery.resources import ResourceInfo
from tools.compare import bodies
from tools.compare.bodies import KINDS, NAMESPACE, SERVER_CONFIG_GROUPS, SERVER_MANAGED_KINDS
from tools.compare.cases import Case
from tools.compare.exchange import ComparedRequest

ACCEPTS = (
    "application/json;as=Table;v=v1;g=meta.k8s.io",
    "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io",
    "application/json",
)
_OPTIONS = (
    ("fieldValidation", ("Strict", "Warn", "Ignore", "x")),
    ("fieldManager", ("me", "x" * 129)),
    ("dryRun", ("All", "x")),
)
_DELETIONS = (
    {"propagationPolicy": "Background"}, {"propagationPolicy": "Foreground"}, {"propagationPolicy": "Orphan"},
    {"gracePeriodSeconds": 0}, {"propagationPolicy": "x"}, {"preconditions": {"uid": "x"}}, {"dryRun": ["All"]},
    {"preconditions": {"uid": "@made.uid@"}}, {"preconditions": {"resourceVersion": "1"}}, {"orphanDependents": True},
)  # fmt: skip


def random_write_query(rng: random.Random, info: ResourceInfo, chance: float = 0.2, status: bool = False) -> str:
    """The query of a write, or of one to the status."""
    chosen = {name: rng.choice(values) for name, values in _OPTIONS if rng.random() < chance}
    # The server's controllers would react to a changed status, at a time of their own.
    if info.group in SERVER_CONFIG_GROUPS or (status and info.kind in SERVER_MANAGED_KINDS):
        chosen["dryRun"] = "All"
    return f"?{urlencode(chosen)}" if chosen else ""


def make(rng: random.Random, number: int) -> Case:
    info = KINDS[number % len(KINDS)]
    name = bodies.object_name(info, number)
    list_path = info.path(NAMESPACE)
    item_path = info.path(NAMESPACE, name)
    steps = []
    for _ in range(3):
        body = bodies.mutate_object(rng, info, bodies.valid_object(rng, info, name), rng.choice((1, 1, 2, 4)))
        strictness = rng.choice(("Warn", "Strict"))
        steps.append(ComparedRequest("POST", f"{list_path}?dryRun=All&fieldValidation={strictness}", body))
    obj = bodies.valid_object(rng, info, name)
    steps.append(ComparedRequest("POST", list_path, obj, save_as="made"))
    if rng.random() < 0.2:
        steps.append(ComparedRequest("POST", list_path, obj))
    for _ in range(3):
        changed = bodies.mutate_object(rng, info, obj, rng.choice((1, 1, 2)))
        # The server itself updates the status of objects that configure it, so nobody knows their present revision.
        if info.group not in SERVER_CONFIG_GROUPS and rng.random() < 0.5 and isinstance(changed.get("metadata"), dict):
            changed["metadata"]["resourceVersion"] = "@made.resourceVersion@"
        steps.append(ComparedRequest("PUT", item_path + random_write_query(rng, info), changed, save_as="made"))
    if info.subresource("status"):
        changed = bodies.mutate_object(rng, info, obj | {"status": {}}, 1)
        changed["status"] = bodies.random_value(rng, bodies.schema(info).fields["status"].node)
        steps.append(ComparedRequest("PUT", f"{item_path}/status{random_write_query(rng, info, status=True)}", changed))
    steps.append(ComparedRequest("GET", item_path, accept=rng.choice(ACCEPTS)))
    if rng.random() < 0.5:
        steps.append(ComparedRequest("DELETE", item_path, rng.choice(_DELETIONS)))
    return Case(info.kind, [*steps, *cleanup_requests(item_path)])


def cleanup_requests(path: str) -> list[ComparedRequest]:
    """Deletes a case's object, even if the case has left finalizers in it."""
    no_finalizers = {"metadata": {"finalizers": None}}
    steps = [
        ComparedRequest("PATCH", path, no_finalizers, "application/merge-patch+json", is_cleanup=True),
        ComparedRequest("DELETE", path, {"gracePeriodSeconds": 0, "propagationPolicy": "Background"}),
    ]
    parent, _, name = path.rpartition("/")
    if parent == "/api/v1/namespaces":  # a controller would do this once the namespace is empty
        body = {"metadata": {"name": name}, "spec": {"finalizers": []}}
        steps.append(ComparedRequest("PUT", f"{path}/finalize", body, is_cleanup=True))
    return steps
