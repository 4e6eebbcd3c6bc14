"""The order and grace periods of pods in a graceful node shutdown (KEP-2000, KEP-2712). Pure."""

from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence

from kubelet.containers.resources import SYSTEM_CRITICAL_PRIORITY
from kubelet.pod import Pod

_FLAG = "--shutdown-grace-period"

#: (minimum priority, grace seconds) pairs in ascending order. Empty if graceful node shutdown is disabled.
ShutdownPeriods = Sequence[tuple[int, int]]


def shutdown_periods_from_flags(total: float, critical: float, by_priority: Mapping[str, str]) -> ShutdownPeriods:
    """Converts the --shutdown-grace-period flags to (priority, seconds) pairs. Raises ValueError that
    names the flag.
    """
    if by_priority and (total or critical):
        raise ValueError(f"{_FLAG}-by-pod-priority: cannot be given together with {_FLAG}")
    if any(seconds < 0 or 0 < seconds < 1 for seconds in (total, critical)):
        raise ValueError(f"{_FLAG}, {_FLAG}-critical-pods: must be 0 or at least 1s")
    if critical > total:
        raise ValueError(f"{_FLAG}-critical-pods: is a part of {_FLAG}, so it cannot be longer")
    if total:
        return (0, int(total - critical)), (SYSTEM_CRITICAL_PRIORITY, int(critical))
    try:
        return tuple(sorted((int(priority), int(seconds)) for priority, seconds in by_priority.items()))
    except ValueError:
        raise ValueError(f"{_FLAG}-by-pod-priority: must have whole numbers, PRIORITY=SECONDS") from None


def group_by_priority(periods: ShutdownPeriods, pods: Iterable[Pod]) -> list[tuple[int, list[Pod]]]:
    """Returns (grace seconds, pods) groups in shutdown order. Pods below the lowest priority join the first group."""
    groups: list[tuple[int, list[Pod]]] = [(seconds, []) for _, seconds in periods]
    min_priorities = [priority for priority, _ in periods]
    for pod in pods:
        groups[max(0, bisect_right(min_priorities, pod.spec.priority or 0) - 1)][1].append(pod)
    return [(seconds, group) for seconds, group in groups if group]
