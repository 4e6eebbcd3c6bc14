"""Delays the replacement of pods that keep failing, which would otherwise be recreated several times a second.

A failed pod keeps its place until the backoff has passed, so scaling and the replacement of other pods do not wait.
Upstream does this only for DaemonSets (`failedPodsBackoff` in pkg/controller/daemon).
"""

import math
from collections.abc import Hashable, Sequence
from dataclasses import dataclass

from component_base.backoff import next_delay
from controller_manager.ownership import ControllerOwner
from controller_manager.views import Pod
from kubeclient.reconcile_plan import Event

#: In seconds.
INITIAL_BACKOFF, MAX_BACKOFF = 1.0, 900.0
#: Failures are forgotten if none follows within so many seconds of the end of their backoff.
EXPIRY_SECONDS = 2 * MAX_BACKOFF


def is_rejected(pod: Pod) -> bool:
    """Returns whether the kubelet has failed a pod before it had a container, as for a forbidden sysctl."""
    if pod.status.phase != "Failed" or pod.metadata.deletionTimestamp is not None:
        return False
    return bool(pod.status.reason) and not pod.status.containerStatuses


@dataclass(frozen=True, slots=True)
class Delay:
    """The failed pods that must not be replaced yet."""

    pods: Sequence[Pod] = ()
    #: The remaining time; None without pods.
    seconds: float | None = None
    #: False if an earlier reconcile has seen the same delay.
    is_new: bool = False

    def rejection_events(self, owner: ControllerOwner) -> list[Event]:
        """Returns a warning that explains a new delay, and otherwise nothing."""
        if not self.is_new or self.seconds is None:
            return []
        pod = self.pods[0]
        message = (
            f"Back-off {math.ceil(self.seconds)}s replacing pod {pod.metadata.name}, which the kubelet rejected "
            f"({pod.status.reason}); change the template or delete that pod to try again now"
        )
        return [Event(owner.event_reference(), "Warning", "BackOff", message)]


@dataclass(slots=True)
class _Attempt:
    """The last replacement of failed pods."""

    template: Hashable
    backoff: float
    next_at: float
    #: The UIDs of the failed pods at that time. A ReplicaSet does not delete them.
    replaced: frozenset[str]
    has_delayed: bool = False


class FailedPodBackoff:
    """An exponential backoff for each key, such as a workload's UID. It starts over with the controller manager."""

    def __init__(self) -> None:
        self._attempts: dict[Hashable, _Attempt] = {}

    def delay(self, key: Hashable, template: Hashable, failed: Sequence[Pod], now: float) -> Delay:
        """Returns those `failed` pods that have to wait. The caller replaces the others, which doubles the backoff.

        The first failure does not wait. Nor does the first with another `template`, which identifies the pod template.
        """
        last = self._attempts.get(key)
        if last is None or last.template != template or not _is_recent(last, now):
            last = _Attempt(template, 0.0, now, frozenset())
        waiting = [pod for pod in failed if pod.metadata.uid not in last.replaced]
        if not waiting:
            return Delay()
        if now < last.next_at:
            is_new = not last.has_delayed
            last.has_delayed = True
            return Delay(waiting, last.next_at - now, is_new)
        self._attempts = {other: attempt for other, attempt in self._attempts.items() if _is_recent(attempt, now)}
        backoff = next_delay(last.backoff, INITIAL_BACKOFF, MAX_BACKOFF)
        self._attempts[key] = _Attempt(template, backoff, now + backoff, frozenset(pod.metadata.uid for pod in failed))
        return Delay()

    def reset(self, key: Hashable) -> None:
        """Forgets earlier failures, once their cause is gone."""
        self._attempts.pop(key, None)


def _is_recent(attempt: _Attempt, now: float) -> bool:
    # An attempt far in the future means that the clock was set back.
    return abs(now - attempt.next_at) <= EXPIRY_SECONDS
