"""Decides a StatefulSet's next steps, and computes its status. With Parallel, only updates wait for other pods."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from controller_manager.statefulset.identity import NAME_LABEL, StatefulSet, StatefulSetStatus, ordinal, revision_of
from controller_manager.views import Pod, is_available, scaled

#: The most pods that one sync creates, which limits requests against an exhausted quota. New pods trigger another sync.
MAX_NEW = 32


@dataclass(slots=True)
class PodChanges:
    #: The ordinals of the pods to create.
    create: list[int] = field(default_factory=list)
    #: The ordinals of Pending pods, whose PVCs may be missing.
    claim: list[int] = field(default_factory=list)
    delete: list[Pod] = field(default_factory=list)
    #: Pods whose identifying labels were removed.
    identify: list[Pod] = field(default_factory=list)
    #: Pods whose PVCs get the owner that the retention policy requires. The PVCs of other pods wait, like those pods.
    retain: list[Pod] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class StatefulRollout:
    found: StatefulSet
    current: str
    #: Like `current_revision`, the name of a ControllerRevision.
    update: str
    now: float

    def available(self, pod: Pod | None) -> bool:
        if pod is None or pod.metadata.deletionTimestamp is not None or pod.status.phase != "Running":
            return False
        return is_available(pod, self.found.spec.minReadySeconds, self.now)

    @property
    def in_order(self) -> bool:
        return self.found.spec.podManagementPolicy != "Parallel"

    def revision_for(self, number: int, old_pods: int) -> str:
        """Returns the revision in which to create the pod with this ordinal.

        Pods below the partition keep the old revision. Without a partition, the number of old pods takes its place,
        except with Parallel, where an unready old pod would be deleted again at once.
        """
        strategy = self.found.spec.updateStrategy
        if strategy.type != "RollingUpdate":
            return self.update
        below = self.found.partition if strategy.rollingUpdate or not self.in_order else old_pods
        return self.current if number < self.found.start + below else self.update


def moves(view: StatefulRollout, pods: Sequence[Pod]) -> PodChanges:
    found = view.found
    result = PodChanges()
    replicas, condemned = split_by_ordinal(found, pods)
    if not _replicas(view, replicas, result) or not _condemned(view, replicas, condemned, result):
        return result
    if not result.delete and found.spec.updateStrategy.type != "OnDelete" and len(replicas) >= found.spec.replicas:
        _update(view, replicas, result)
    return result


def split_by_ordinal(found: StatefulSet, pods: Sequence[Pod]) -> tuple[list[Pod | None], list[Pod]]:
    """Returns the pods by ordinal, None where missing, and the pods to scale down, highest ordinal first.

    spec.replicas may be two billion, so only as many ordinals are considered as can be filled now.
    """
    replicas: list[Pod | None] = [None] * min(found.spec.replicas, len(pods) + MAX_NEW)
    condemned: list[tuple[int, Pod]] = []
    for pod in pods:
        number = ordinal(found, pod.metadata)
        if number is None:
            continue
        if found.start <= number < found.start + len(replicas):
            replicas[number - found.start] = pod
        elif not found.start <= number < found.start + found.spec.replicas:
            condemned.append((number, pod))
    return replicas, [pod for _, pod in sorted(condemned, key=lambda each: -each[0])]


def _replicas(view: StatefulRollout, replicas: Sequence[Pod | None], result: PodChanges) -> bool:
    """Adds the changes for the desired ordinals. Returns False if later steps must wait."""
    for index, pod in enumerate(replicas):
        number = view.found.start + index
        if pod is None or pod.is_terminal:
            if pod is None:
                result.create.append(number)
            elif pod.metadata.deletionTimestamp is None:
                result.delete.append(pod)
            if view.in_order:
                return False
            continue
        if pod.status.phase == "Pending":
            result.claim.append(number)
            result.retain.append(pod)
        if view.in_order and not view.available(pod):
            return False
        if pod.status.phase != "Pending":
            result.retain.append(pod)
        if pod.metadata.labels.get(NAME_LABEL) != pod.metadata.name:
            result.identify.append(pod)
    return True


def _condemned(
    view: StatefulRollout, replicas: Sequence[Pod | None], condemned: Sequence[Pod], result: PodChanges
) -> bool:
    result.retain += condemned
    if not view.in_order:
        if not result.create:  # create first: if that is rejected, the condemned pods stay
            result.delete += [pod for pod in condemned if pod.metadata.deletionTimestamp is None]
        return True
    unavailable = [pod for pod in [*replicas, *reversed(condemned)] if not view.available(pod)]
    for pod in condemned[:1]:
        if pod.metadata.deletionTimestamp is None and (view.available(pod) or pod is unavailable[0]):
            result.delete.append(pod)
    return not condemned


def _update(view: StatefulRollout, replicas: Sequence[Pod | None], result: PodChanges) -> None:
    found = view.found
    strategy = found.spec.updateStrategy.rollingUpdate
    # Upstream's controller rounds down, although the field's description says up.
    limit = max(scaled(strategy.maxUnavailable if strategy else 1, found.spec.replicas, round_up=False), 1)
    room = max(limit - sum(not view.available(pod) for pod in replicas), 0)
    staying = [pod for pod in reversed(replicas[found.partition :]) if pod and pod.metadata.deletionTimestamp is None]
    outdated = [pod for pod in staying if revision_of(pod) != view.update]
    if not view.in_order:  # unavailable pods use no budget (upstream PR 137666, after 1.36)
        result.delete += [pod for pod in outdated if not view.available(pod)]
        outdated = [pod for pod in outdated if view.available(pod)]
    result.delete += outdated[:room]


def status(view: StatefulRollout, pods: Sequence[Pod], collisions: int) -> StatefulSetStatus:
    found = view.found
    alive = [pod for pod in pods if pod.metadata.deletionTimestamp is None]
    ready = [pod for pod in pods if pod.status.phase == "Running" and pod.is_ready]
    current, updated = (sum(revision_of(pod) == revision for pod in alive) for revision in (view.current, view.update))
    name = view.current
    rolls = found.spec.updateStrategy.type == "RollingUpdate"  # OnDelete never completes a rollout
    if rolls and updated == len(ready) == len(pods) == found.spec.replicas:
        name, current = view.update, updated
    return StatefulSetStatus(
        observedGeneration=found.metadata.generation,
        replicas=len(pods),
        readyReplicas=len(ready),
        currentReplicas=current,
        updatedReplicas=updated,
        availableReplicas=sum(is_available(pod, found.spec.minReadySeconds, view.now) for pod in ready),
        currentRevision=name,
        updateRevision=view.update,
        collisionCount=collisions,
        conditions=found.status.conditions,
    )
