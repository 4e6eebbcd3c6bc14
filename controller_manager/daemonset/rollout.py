"""Computes a DaemonSet's next step: creates missing pods, deletes excess pods and replaces outdated ones."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from apimachinery import timestamps
from controller_manager.daemonset.placement import HASH_LABEL, DaemonSet, DaemonSetStatus, RollingUpdateDaemonSet
from controller_manager.views import Pod, is_available, scaled


@dataclass(slots=True)
class PodChanges:
    """Nodes that need a pod, pods to delete, and finished pods that must be removed before new ones can be created."""

    create_on: list[str] = field(default_factory=list)
    delete: list[Pod] = field(default_factory=list)
    ended: list[Pod] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class NodePods:
    """A node and the DaemonSet's pods on it."""

    node: str
    wanted: bool
    may_stay: bool
    pods: Sequence[Pod]


@dataclass(frozen=True, slots=True)
class DaemonRollout:
    """A DaemonSet with its current revision hash and the time of this reconciliation."""

    found: DaemonSet
    hash: str
    now: float

    def available(self, pod: Pod) -> bool:
        return is_available(pod, self.found.spec.minReadySeconds, self.now)

    def is_new(self, pod: Pod) -> bool:
        return pod.metadata.labels.get(HASH_LABEL) == self.hash

    def order(self, pod: Pod) -> tuple[bool, float, str]:
        """Returns the sort key that picks the pod to keep on a node: bound pods first, then the oldest."""
        return not pod.spec.nodeName, timestamps.parse_or(pod.metadata.creationTimestamp, self.now), pod.metadata.name

    @property
    def bounds(self) -> RollingUpdateDaemonSet:
        return self.found.spec.updateStrategy.rollingUpdate or RollingUpdateDaemonSet()

    def surge(self, desired: int) -> int:
        return scaled(self.bounds.maxSurge, desired, round_up=True) if self.rolling else 0

    @property
    def rolling(self) -> bool:
        return self.found.spec.updateStrategy.type == "RollingUpdate"


def moves(view: DaemonRollout, nodes: Sequence[NodePods]) -> PodChanges:
    """Returns the creations and deletions that lead to one pod on every eligible node."""
    surges = view.surge(1) > 0
    result = PodChanges()
    for node in nodes:
        alive = [pod for pod in node.pods if pod.metadata.deletionTimestamp is None]
        if node.wanted and not node.pods:
            result.create_on.append(node.node)
        elif node.may_stay:
            result.ended += [pod for pod in alive if pod.is_terminal]
            running = sorted((pod for pod in alive if not pod.is_terminal), key=view.order)
            result.delete += _too_many(view, running, surges)
            if surges and node.wanted and not alive:
                result.create_on.append(node.node)  # alongside the terminating pod
        else:
            result.delete += alive
    return result


def _too_many(view: DaemonRollout, running: Sequence[Pod], surges: bool) -> list[Pod]:
    old = [pod for pod in running if not view.is_new(pod)]
    new = [pod for pod in running if view.is_new(pod)]
    if not surges or not new or not old:
        return list(running[1:])
    # The old pod stays until the new one is available, or until it is not ready itself.
    finished = view.available(new[0]) or not old[0].is_ready
    return [*new[1:], *(old if finished else old[1:])]


def roll(view: DaemonRollout, nodes: Sequence[NodePods]) -> PodChanges:
    """Returns the next rolling-update step: old pods to delete or surge pods to create, within the
    strategy's limits.
    """
    desired = sum(node.wanted for node in nodes)
    relevant = [node for node in nodes if node.pods or node.wanted]
    if surge := view.surge(desired):
        return _roll_with_surge(view, relevant, surge, desired)
    unavailable = 0
    broken: list[Pod] = []
    serving: list[Pod] = []
    for node in relevant:
        pods = [pod for pod in node.pods if not pod.is_terminal]
        if len(pods) != 1:
            unavailable += 1  # `compute_pod_changes` handles this node
            continue
        pod = pods[0]
        gone = pod.metadata.deletionTimestamp is not None
        if gone or not view.available(pod):
            unavailable += 1
            if not gone and not view.is_new(pod):
                broken.append(pod)
        elif not view.is_new(pod):
            serving.append(pod)
    limit = scaled(view.bounds.maxUnavailable, desired, round_up=True) or 1  # 0 would block the rollout
    room = max(limit - unavailable, 0)
    return PodChanges(delete=[*broken, *serving[:room]])


def _roll_with_surge(view: DaemonRollout, nodes: Sequence[NodePods], surge: int, desired: int) -> PodChanges:
    result = PodChanges()
    serving: list[str] = []
    leaving: list[Pod] = []
    surging = available = 0
    for node in nodes:
        alive = [pod for pod in node.pods if pod.metadata.deletionTimestamp is None]
        old = [pod for pod in alive if not view.is_new(pod)]
        new = [pod for pod in alive if view.is_new(pod)]
        if len(old) > 1 or len(new) > 1:
            surging += 1  # `compute_pod_changes` deletes the duplicate
            continue
        available += any(view.available(pod) for pod in old or new)
        if not old:
            continue
        is_serving = view.available(old[0])
        if new:
            if view.available(new[0]):
                result.delete.append(old[0])
            else:
                surging += 1
        elif node.wanted:
            (serving if is_serving else result.create_on).append(node.node)
        else:  # the node no longer fits, but the pod may stay
            (leaving if is_serving else result.delete).append(old[0])
    result.create_on += serving[: max(surge - surging, 0)]
    # Misscheduled pods are deleted only when enough other pods are available.
    result.delete += leaving[: max(available - desired, 0)]
    return result


def status(view: DaemonRollout, places: Sequence[NodePods], collisions: int) -> DaemonSetStatus:
    wanted = [place.pods for place in places if place.wanted]
    first = [min(pods, key=view.order) for pods in wanted if pods]
    available = sum(map(view.available, first))
    return DaemonSetStatus(
        observedGeneration=view.found.metadata.generation,
        desiredNumberScheduled=len(wanted),
        currentNumberScheduled=len(first),
        numberMisscheduled=sum(bool(place.pods) for place in places if not place.wanted),
        numberReady=sum(pod.is_ready for pod in first),
        updatedNumberScheduled=sum(map(view.is_new, first)),
        numberAvailable=available,
        numberUnavailable=len(wanted) - available,
        collisionCount=collisions or view.found.status.collisionCount,
        conditions=view.found.status.conditions,
    )
