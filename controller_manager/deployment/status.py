"""A Deployment's status: counts, and the conditions Available, Progressing and ReplicaFailure.

`kubectl rollout status` and `kubectl wait` depend on them; reasons and messages are upstream's.
"""

from collections.abc import Sequence
from typing import Any

import msgspec
from msgspec.structs import replace

from apimachinery import timestamps
from controller_manager import conditions
from controller_manager.deployment.rollout import bounds
from controller_manager.views import Condition, Deployment, DeploymentStatus, ReplicaSet, condition

AVAILABLE = Condition("Available", "True", "MinimumReplicasAvailable", "Deployment has minimum availability.")
UNAVAILABLE = Condition(
    "Available", "False", "MinimumReplicasUnavailable", "Deployment does not have minimum availability."
)
NEW_AVAILABLE = "NewReplicaSetAvailable"
TIMED_OUT = "ProgressDeadlineExceeded"


def counts(deployment: Deployment, current: ReplicaSet | None, sets: Sequence[ReplicaSet]) -> DeploymentStatus:
    """Returns the Deployment's status with replica counts only, without conditions."""
    total = sum(rs.status.replicas for rs in sets)
    available = sum(rs.status.availableReplicas for rs in sets)
    wanted = sum(rs.spec.replicas for rs in sets)
    return DeploymentStatus(
        observedGeneration=deployment.metadata.generation,
        replicas=total,
        updatedReplicas=current.status.replicas if current else 0,
        readyReplicas=sum(rs.status.readyReplicas for rs in sets),
        availableReplicas=available,
        unavailableReplicas=max(0, wanted - available),
        terminatingReplicas=sum(rs.status.terminatingReplicas or 0 for rs in sets),
        collisionCount=deployment.status.collisionCount,
    )


def is_complete(deployment: Deployment, status: DeploymentStatus) -> bool:
    return status.updatedReplicas == status.replicas == status.availableReplicas == deployment.spec.replicas


def has_deadline(deployment: Deployment) -> bool:
    return deployment.spec.progressDeadlineSeconds not in (None, 2**31 - 1)


def deadline_left(deployment: Deployment, now: float) -> float | None:
    """Seconds until the roll-out counts as stuck; None when it is done, paused or has no deadline."""
    progressing = condition(deployment.status.conditions, "Progressing")
    if progressing is None or not has_deadline(deployment) or deployment.spec.paused:
        return None
    if progressing.reason in (NEW_AVAILABLE, TIMED_OUT):
        return None
    since = timestamps.parse_or(progressing.lastUpdateTime, now)
    return since + (deployment.spec.progressDeadlineSeconds or 0) - now


def with_conditions(
    deployment: Deployment, current: ReplicaSet | None, sets: Sequence[ReplicaSet], now: float, in_progress: bool
) -> DeploymentStatus:
    """Returns the Deployment's full status. With `in_progress`, also updates Progressing and ReplicaFailure."""
    new = counts(deployment, current, sets)
    least, _ = bounds(deployment)
    available = AVAILABLE if new.availableReplicas >= least else UNAVAILABLE
    result = _updated(deployment.status.conditions, available, now)
    if not in_progress:
        return replace(new, conditions=result)
    if has_deadline(deployment):
        result = _with_progress(deployment, current, new, result, now)
    else:
        result = conditions.without(result, "Progressing")
    ordered = [current, *sets] if current is not None else sets
    failure = next((f for rs in ordered if (f := condition(rs.status.conditions, "ReplicaFailure"))), None)
    result = conditions.without(result, "ReplicaFailure") if failure is None else _updated(result, failure, now)
    return replace(new, conditions=result)


def _with_progress(
    deployment: Deployment, current: ReplicaSet | None, new: DeploymentStatus, known: list[Condition], now: float
) -> list[Condition]:
    shown = condition(known, "Progressing")
    if new.replicas == new.updatedReplicas and shown is not None and shown.reason == NEW_AVAILABLE:
        return known
    subject = f'ReplicaSet "{current.metadata.name}"' if current else f'Deployment "{deployment.metadata.name}"'
    if is_complete(deployment, new):
        text = f"{subject} has successfully progressed."
        return _updated(known, Condition("Progressing", "True", NEW_AVAILABLE, text), now)
    old = deployment.status
    if (  # more updated, ready or available pods, or fewer old ones
        new.updatedReplicas > old.updatedReplicas
        or new.replicas - new.updatedReplicas < old.replicas - old.updatedReplicas
        or new.readyReplicas > old.readyReplicas
        or new.availableReplicas > old.availableReplicas
    ):
        text = f"{subject} is progressing."
        return _updated(known, Condition("Progressing", "True", "ReplicaSetUpdated", text), now, touch=True)
    left = deadline_left(deployment, now)
    if left is not None and left <= 0:
        text = f"{subject} has timed out progressing."
        return _updated(known, Condition("Progressing", "False", TIMED_OUT, text), now)
    return known


def _updated(known: Sequence[Condition], new: Condition, now: float, touch: bool = False) -> list[Condition]:
    """Returns `existing` with the condition of that type removed and `new` appended.

    Nothing changes if status and reason are the same, unless `force` is set.
    """
    when = timestamps.format(now)
    old = condition(known, new.type)
    if old is not None and (old.status, old.reason) == (new.status, new.reason) and not touch:
        return list(known)
    moved = when if old is None or old.status != new.status else old.lastTransitionTime
    new = replace(new, lastUpdateTime=when, lastTransitionTime=moved)
    return [*conditions.without(known, new.type), new]


def progress_note(deployment: Deployment, reason: str, message: str, now: float) -> list[Condition]:
    """Returns the Deployment's conditions with Progressing set to this reason and message."""
    known = {"DeploymentPaused": "Unknown", "DeploymentResumed": "Unknown", "ReplicaSetCreateError": "False"}
    status = known.get(reason, "True")
    return _updated(deployment.status.conditions, Condition("Progressing", status, reason, message), now)


def to_json(status: DeploymentStatus) -> dict[str, Any]:
    """Converts the status to a merge patch. Zero counts become null, since upstream's objects omit them.

    `terminatingReplicas` keeps its zero, since a missing field means that it was not counted.
    """
    body = {k: v or None for k, v in msgspec.to_builtins(status).items()}
    body["terminatingReplicas"] = status.terminatingReplicas
    body["conditions"] = conditions.to_json(status.conditions) or None
    return body
