"""A Deployment's status: counts, and the conditions Available, Progressing and ReplicaFailure.

`kubectl rollout status` and `kubectl wait` depend on them; reasons and messages are upstream's.
"""

from collections.abc import Sequence
from typing import Any

import msgspec
from msgspec.structs import replace

from apimachinery import timestamps
from controller_manager import conditions
from controller_manager.deployment.rollout import replica_bounds
from controller_manager.views import Condition, Deployment, DeploymentStatus, ReplicaSet, find_condition

AVAILABLE = Condition("Available", "True", "MinimumReplicasAvailable", "Deployment has minimum availability.")
UNAVAILABLE = Condition(
    "Available", "False", "MinimumReplicasUnavailable", "Deployment does not have minimum availability."
)
NEW_RS_AVAILABLE_REASON = "NewReplicaSetAvailable"
TIMED_OUT_REASON = "ProgressDeadlineExceeded"


def count_replicas(
    deployment: Deployment, current: ReplicaSet | None, replica_sets: Sequence[ReplicaSet]
) -> DeploymentStatus:
    """Returns the Deployment's status with replica counts only, without conditions."""
    total = sum(rs.status.replicas for rs in replica_sets)
    available = sum(rs.status.availableReplicas for rs in replica_sets)
    desired = sum(rs.spec.replicas for rs in replica_sets)
    return DeploymentStatus(
        observedGeneration=deployment.metadata.generation,
        replicas=total,
        updatedReplicas=current.status.replicas if current else 0,
        readyReplicas=sum(rs.status.readyReplicas for rs in replica_sets),
        availableReplicas=available,
        unavailableReplicas=max(0, desired - available),
        terminatingReplicas=sum(rs.status.terminatingReplicas or 0 for rs in replica_sets),
        collisionCount=deployment.status.collisionCount,
    )


def is_complete(deployment: Deployment, status: DeploymentStatus) -> bool:
    return status.updatedReplicas == status.replicas == status.availableReplicas == deployment.spec.replicas


def has_progress_deadline(deployment: Deployment) -> bool:
    return deployment.spec.progressDeadlineSeconds not in (None, 2**31 - 1)


def seconds_until_deadline(deployment: Deployment, now: float) -> float | None:
    """Returns the seconds until a Deployment exceeds its progressDeadlineSeconds.

    Returns None if the rollout is complete, paused, already timed out or has no deadline.
    """
    progressing = find_condition(deployment.status.conditions, "Progressing")
    if progressing is None or not has_progress_deadline(deployment) or deployment.spec.paused:
        return None
    if progressing.reason in (NEW_RS_AVAILABLE_REASON, TIMED_OUT_REASON):
        return None
    since = timestamps.parse_or(progressing.lastUpdateTime, now)
    return since + (deployment.spec.progressDeadlineSeconds or 0) - now


def calculate_status(
    deployment: Deployment,
    current: ReplicaSet | None,
    replica_sets: Sequence[ReplicaSet],
    now: float,
    in_progress: bool,
) -> DeploymentStatus:
    """Returns the Deployment's full status. With `in_progress`, also updates Progressing and ReplicaFailure."""
    new = count_replicas(deployment, current, replica_sets)
    min_available, _ = replica_bounds(deployment)
    available = AVAILABLE if new.availableReplicas >= min_available else UNAVAILABLE
    result = _set_condition(deployment.status.conditions, available, now)
    if not in_progress:
        return replace(new, conditions=result)
    if has_progress_deadline(deployment):
        result = _update_progressing(deployment, current, new, result, now)
    else:
        result = conditions.remove_condition(result, "Progressing")
    ordered = [current, *replica_sets] if current is not None else replica_sets
    failure = next((f for rs in ordered if (f := find_condition(rs.status.conditions, "ReplicaFailure"))), None)
    result = (
        conditions.remove_condition(result, "ReplicaFailure")
        if failure is None
        else _set_condition(result, failure, now)
    )
    return replace(new, conditions=result)


def _update_progressing(
    deployment: Deployment, current: ReplicaSet | None, new: DeploymentStatus, existing: list[Condition], now: float
) -> list[Condition]:
    progressing = find_condition(existing, "Progressing")
    if (
        new.replicas == new.updatedReplicas
        and progressing is not None
        and progressing.reason == NEW_RS_AVAILABLE_REASON
    ):
        return existing
    subject = f'ReplicaSet "{current.metadata.name}"' if current else f'Deployment "{deployment.metadata.name}"'
    if is_complete(deployment, new):
        message = f"{subject} has successfully progressed."
        return _set_condition(existing, Condition("Progressing", "True", NEW_RS_AVAILABLE_REASON, message), now)
    old = deployment.status
    if (  # more updated, ready or available pods, or fewer old ones
        new.updatedReplicas > old.updatedReplicas
        or new.replicas - new.updatedReplicas < old.replicas - old.updatedReplicas
        or new.readyReplicas > old.readyReplicas
        or new.availableReplicas > old.availableReplicas
    ):
        message = f"{subject} is progressing."
        return _set_condition(existing, Condition("Progressing", "True", "ReplicaSetUpdated", message), now, force=True)
    remaining = seconds_until_deadline(deployment, now)
    if remaining is not None and remaining <= 0:
        message = f"{subject} has timed out progressing."
        return _set_condition(existing, Condition("Progressing", "False", TIMED_OUT_REASON, message), now)
    return existing


def _set_condition(existing: Sequence[Condition], new: Condition, now: float, force: bool = False) -> list[Condition]:
    """Returns `existing` with the condition of that type removed and `new` appended.

    Nothing changes if status and reason are the same, unless `force` is set.
    """
    timestamp = timestamps.format(now)
    old = find_condition(existing, new.type)
    if old is not None and (old.status, old.reason) == (new.status, new.reason) and not force:
        return list(existing)
    transition_time = timestamp if old is None or old.status != new.status else old.lastTransitionTime
    new = replace(new, lastUpdateTime=timestamp, lastTransitionTime=transition_time)
    return [*conditions.remove_condition(existing, new.type), new]


def set_progressing(deployment: Deployment, reason: str, message: str, now: float) -> list[Condition]:
    """Returns the Deployment's conditions with Progressing set to this reason and message."""
    status_by_reason = {"DeploymentPaused": "Unknown", "DeploymentResumed": "Unknown", "ReplicaSetCreateError": "False"}
    status = status_by_reason.get(reason, "True")
    return _set_condition(deployment.status.conditions, Condition("Progressing", status, reason, message), now)


def to_json(status: DeploymentStatus) -> dict[str, Any]:
    """Converts the status to a merge patch. Zero counts become null, since upstream's objects omit them.

    `terminatingReplicas` keeps its zero, since a missing field means that it was not counted.
    """
    body = {k: v or None for k, v in msgspec.to_builtins(status).items()}
    body["terminatingReplicas"] = status.terminatingReplicas
    body["conditions"] = conditions.to_json(status.conditions) or None
    return body
