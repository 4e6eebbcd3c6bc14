"""Creating, replacing and deleting objects of every kind, valid and broken, with dry runs and strict decoding."""

import random
from urllib.parse import urlencode

from apimachinery.resources import ResourceInfo
from compare import bodies
from compare.bodies import KINDS, NAMESPACE, STEERING, WATCHED_OVER
from compare.cases import Case
from compare.exchange import ComparedRequest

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


def options(rng: random.Random, info: ResourceInfo, chance: float = 0.2, status: bool = False) -> str:
    """The query of a write, or of one to the status."""
    chosen = {name: rng.choice(values) for name, values in _OPTIONS if rng.random() < chance}
    # The server's controllers would react to a changed status, at a time of their own.
    if info.group in STEERING or (status and info.kind in WATCHED_OVER):
        chosen["dryRun"] = "All"
    return f"?{urlencode(chosen)}" if chosen else ""


def make(rng: random.Random, number: int) -> Case:
    info = KINDS[number % len(KINDS)]
    name = bodies.named(info, number)
    many, one = info.path(NAMESPACE), info.path(NAMESPACE, name)
    steps = []
    for _ in range(3):
        body = bodies.changed(rng, info, bodies.good(rng, info, name), rng.choice((1, 1, 2, 4)))
        strictness = rng.choice(("Warn", "Strict"))
        steps.append(ComparedRequest("POST", f"{many}?dryRun=All&fieldValidation={strictness}", body))
    obj = bodies.good(rng, info, name)
    steps.append(ComparedRequest("POST", many, obj, keep="made"))
    if rng.random() < 0.2:
        steps.append(ComparedRequest("POST", many, obj))
    for _ in range(3):
        changed = bodies.changed(rng, info, obj, rng.choice((1, 1, 2)))
        # The server itself updates the status of objects that configure it, so nobody knows their present revision.
        if info.group not in STEERING and rng.random() < 0.5 and isinstance(changed.get("metadata"), dict):
            changed["metadata"]["resourceVersion"] = "@made.resourceVersion@"
        steps.append(ComparedRequest("PUT", one + options(rng, info), changed, keep="made"))
    if info.subresource("status"):
        changed = bodies.changed(rng, info, obj | {"status": {}}, 1)
        changed["status"] = bodies.value(rng, bodies.schema(info).fields["status"].node)
        steps.append(ComparedRequest("PUT", f"{one}/status{options(rng, info, status=True)}", changed))
    steps.append(ComparedRequest("GET", one, accept=rng.choice(ACCEPTS)))
    if rng.random() < 0.5:
        steps.append(ComparedRequest("DELETE", one, rng.choice(_DELETIONS)))
    return Case(info.kind, [*steps, *removal(one)])


def removal(path: str) -> list[ComparedRequest]:
    """Deletes a case's object, even if the case has left finalizers in it."""
    free = {"metadata": {"finalizers": None}}
    steps = [
        ComparedRequest("PATCH", path, free, "application/merge-patch+json", cleans=True),
        ComparedRequest("DELETE", path, {"gracePeriodSeconds": 0, "propagationPolicy": "Background"}),
    ]
    above, _, name = path.rpartition("/")
    if above == "/api/v1/namespaces":  # a controller would do this once the namespace is empty
        body = {"metadata": {"name": name}, "spec": {"finalizers": []}}
        steps.append(ComparedRequest("PUT", f"{path}/finalize", body, cleans=True))
    return steps
