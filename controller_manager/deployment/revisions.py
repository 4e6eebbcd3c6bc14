"""Revisions of a Deployment: one ReplicaSet for each pod template that it has had, known by a hash of the template."""

import hashlib
from collections.abc import Iterable, Sequence

import msgspec

from apimachinery import Obj
from component_base.rng import spelled
from controller_manager.ownership import ControllerOwner
from controller_manager.views import Deployment, ReplicaSet, decoded, number_in

HASH_LABEL = "pod-template-hash"
REVISION = "deployment.kubernetes.io/revision"
HISTORY = "deployment.kubernetes.io/revision-history"
DESIRED = "deployment.kubernetes.io/desired-replicas"
MAXIMUM = "deployment.kubernetes.io/max-replicas"
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
#: Annotations that are never copied between a Deployment and its ReplicaSets.
OWN_ANNOTATIONS = frozenset({LAST_APPLIED, REVISION, HISTORY, DESIRED, MAXIMUM, "deprecated.deployment.rollback.to"})


def canonical(template: msgspec.Raw) -> bytes:
    """The template as sorted JSON without the hash label, so that equal templates give equal bytes."""
    content = decoded(template)
    labels = dict(content.get("metadata", {}).get("labels") or {})
    labels.pop(HASH_LABEL, None)
    metadata = {**content.get("metadata", {}), "labels": labels}
    metadata.pop("creationTimestamp", None)
    return msgspec.json.encode({**content, "metadata": metadata}, order="deterministic")


def revision_of(annotations: dict[str, str]) -> int:
    return number_in(annotations, REVISION)


def split(deployment: Deployment, sets: Sequence[ReplicaSet]) -> tuple[ReplicaSet | None, list[ReplicaSet]]:
    """Returns the (oldest) ReplicaSet with the current template, and all others, oldest first."""
    wanted = canonical(deployment.spec.template)
    ordered = sorted(sets, key=lambda rs: (rs.metadata.creationTimestamp or "", rs.metadata.name))
    current = next((rs for rs in ordered if canonical(rs.spec.template) == wanted), None)
    return current, [rs for rs in ordered if rs is not current]


def next_revision(old: Iterable[ReplicaSet]) -> int:
    return max((revision_of(rs.metadata.annotations) for rs in old), default=0) + 1


def annotations_for(deployment: Deployment, existing: dict[str, str], revision: int, maximum: int) -> dict[str, str]:
    """Returns the current ReplicaSet's annotations. After a rollback, its old revision moves to revision-history."""
    result = dict(existing)
    result.update({k: v for k, v in deployment.metadata.annotations.items() if k not in OWN_ANNOTATIONS})
    before = revision_of(existing)
    if before < revision:
        if before:
            history = [entry for entry in existing.get(HISTORY, "").split(",") if entry]
            result[HISTORY] = ",".join([*history, str(before)])
        result[REVISION] = str(revision)
    # These annotations change together with new sizes; a change of them alone would look like a resize.
    result.setdefault(DESIRED, str(deployment.spec.replicas))
    result.setdefault(MAXIMUM, str(maximum))
    return result


def new_replica_set(deployment: Deployment, revision: int, replicas: int, maximum: int) -> Obj:
    """Builds the ReplicaSet for the Deployment's current template."""
    template = decoded(deployment.spec.template)
    # The collision count is part of the hash, so that a new name can be found after a collision.
    count = deployment.status.collisionCount
    hashed = hashlib.sha256(canonical(deployment.spec.template) + (str(count).encode() if count else b"")).digest()
    digest = spelled(int.from_bytes(hashed[:8], "big"), 10)
    metadata = dict(template.get("metadata") or {})
    metadata["labels"] = {**(metadata.get("labels") or {}), HASH_LABEL: digest}
    selector = {key: value for key, value in msgspec.to_builtins(deployment.spec.selector).items() if value}
    selector["matchLabels"] = {**deployment.spec.selector.matchLabels, HASH_LABEL: digest}
    spec = {"replicas": replicas, "selector": selector, "template": {**template, "metadata": metadata}}
    if deployment.spec.minReadySeconds:
        spec["minReadySeconds"] = deployment.spec.minReadySeconds
    meta = deployment.metadata
    own: Obj = {"name": f"{meta.name}-{digest}", "namespace": meta.namespace, "labels": metadata["labels"]}
    own["annotations"] = annotations_for(deployment, {}, revision, maximum)
    own["ownerReferences"] = [ControllerOwner("apps/v1", "Deployment", meta).reference()]
    return {"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": own, "spec": spec}


def surplus_history(old: Sequence[ReplicaSet], limit: int | None) -> list[ReplicaSet]:
    """Returns the old, empty ReplicaSets beyond `revisionHistoryLimit`, oldest revision first."""
    old = [rs for rs in old if rs.metadata.deletionTimestamp is None]
    if limit is None or len(old) <= limit:
        return []
    excess = len(old) - limit
    oldest = sorted(old, key=lambda rs: (revision_of(rs.metadata.annotations), rs.metadata.creationTimestamp or ""))
    settled = [rs for rs in oldest[:excess] if rs.metadata.generation <= rs.status.observedGeneration]
    return [rs for rs in settled if rs.status.replicas == rs.spec.replicas == 0]
