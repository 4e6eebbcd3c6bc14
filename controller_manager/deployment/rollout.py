"""Computes the next size of each ReplicaSet of a Deployment. Pure; called again after each change.

Invariants of a rolling update: never more than replicas + maxSurge pods in all, never fewer than replicas -
maxUnavailable available. Old sets lose unavailable pods first, since that does not reduce availability.
"""

from collections.abc import Sequence

from component_base.rounding import half_away_from_zero
from controller_manager.deployment.revisions import DESIRED, MAXIMUM
from controller_manager.views import Deployment, ReplicaSet, RollingUpdate, number_in, scaled


def bounds(deployment: Deployment) -> tuple[int, int]:
    """Returns the minimum available and the maximum total pods of a rollout, from maxUnavailable and maxSurge."""
    strategy, replicas = deployment.spec.strategy, deployment.spec.replicas
    if strategy.type != "RollingUpdate":
        return replicas, replicas
    rolling = strategy.rollingUpdate or RollingUpdate()
    surge = scaled(rolling.maxSurge, replicas, round_up=True)
    unavailable = scaled(rolling.maxUnavailable, replicas, round_up=False)
    if surge == 0 and unavailable == 0:
        unavailable = 1  # with both at zero, the rollout could not start
    return max(replicas - unavailable, 0), replicas + surge


def scale_up_target(deployment: Deployment, size: int, old: Sequence[ReplicaSet]) -> int:
    """Returns the next replica count of the new ReplicaSet, which now has `size`, within maxSurge."""
    _, most = bounds(deployment)
    return min(deployment.spec.replicas, max(size, most - sum(rs.spec.replicas for rs in old)))


def scale_down_targets(
    deployment: Deployment, current: ReplicaSet, old: Sequence[ReplicaSet]
) -> tuple[dict[str, int], ...]:
    """Returns new replica counts for old ReplicaSets in two stages: unavailable pods go first, then replaced pods."""
    least, _ = bounds(deployment)
    sizes = {rs.metadata.name: rs.spec.replicas for rs in old}
    unavailable = {rs.metadata.name: rs.spec.replicas - rs.status.availableReplicas for rs in old}
    spare = sum(sizes.values()) + current.status.availableReplicas - least
    if spare <= 0:
        return ()
    first = _less(sizes, unavailable, spare)
    left = sizes | first
    return first, _less(left, left, spare - sum(unavailable.values()))


def _less(sizes: dict[str, int], most: dict[str, int], room: int) -> dict[str, int]:
    """Removes `count` pods, at most `limits[name]` per ReplicaSet. Returns the sizes that change."""
    found = {}
    for name, size in sizes.items():
        if (cut := min(most[name], room)) > 0:
            found[name] = size - cut
            room -= cut
    return found


def is_scaling(deployment: Deployment, sets: Sequence[ReplicaSet]) -> bool:
    """Returns whether spec.replicas differs from the desired-replicas annotation of an active ReplicaSet."""
    noted = {rs.metadata.annotations.get(DESIRED) for rs in sets if rs.spec.replicas > 0}
    return bool(noted - {None, str(deployment.spec.replicas)})


def proportional(deployment: Deployment, sets: Sequence[ReplicaSet]) -> dict[str, int]:
    """Divides a change of `replicas` in a roll-out among the ReplicaSets with pods, in proportion to their sizes."""
    active = [rs for rs in sets if rs.spec.replicas > 0]
    _, most = bounds(deployment)
    allowed = most if deployment.spec.replicas else 0
    total = sum(rs.spec.replicas for rs in active)
    to_add = allowed - total
    # When growing, the newest among equals comes first.
    ordered = sorted(active, key=lambda rs: rs.metadata.creationTimestamp or "", reverse=to_add > 0)
    ordered.sort(key=lambda rs: -rs.spec.replicas)
    sizes: dict[str, int] = {}
    left = to_add
    for rs in ordered:
        share = fair_share(deployment, rs, allowed, to_add, left) if to_add else 0
        sizes[rs.metadata.name] = max(0, rs.spec.replicas + share)
        left -= share
    if ordered and to_add:
        largest = ordered[0].metadata.name
        sizes[largest] = max(0, sizes[largest] + left)
    return sizes


def fair_share(deployment: Deployment, rs: ReplicaSet, allowed: int, to_add: int, left: int) -> int:
    """Returns a ReplicaSet's share of a scale change of `to_add` replicas, of which `remaining` are unassigned."""
    if deployment.spec.replicas == 0:
        return -rs.spec.replicas
    # If the annotation with the last size is missing, use the present number of replicas.
    noted = number_in(rs.metadata.annotations, MAXIMUM) or deployment.status.replicas
    if noted == 0 or left == 0:
        return 0
    share = half_away_from_zero(rs.spec.replicas * allowed / noted) - rs.spec.replicas
    return min(share, left) if to_add > 0 else max(share, left)


def is_saturated(deployment: Deployment, current: ReplicaSet | None) -> bool:
    """Whether the current ReplicaSet has all replicas of the Deployment, and all are available."""
    if current is None or current.metadata.annotations.get(DESIRED) != str(deployment.spec.replicas):
        return False
    return current.spec.replicas == current.status.availableReplicas == deployment.spec.replicas
