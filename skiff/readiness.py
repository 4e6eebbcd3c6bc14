"""The rule by which failovers, migrations, restores, rollbacks and maintenance accept pods as Ready. Pure."""

from collections.abc import Iterable

from apimachinery import Obj

#: How long pods must stay Ready. A container without a readiness probe is Ready until it crashes.
MIN_READY_SECONDS = 10.0


def has_lasted(ready_since: float, now: float) -> bool:
    return now - ready_since >= MIN_READY_SECONDS


class LastingReadiness:
    """Follows the samples of one wait. Times are in seconds of a monotonic clock."""

    def __init__(self, deadline: float) -> None:
        self._deadline = deadline
        self._ready_since: float | None = None
        self._restarts: dict[str, int] = {}
        #: Whether all has been Ready for MIN_READY_SECONDS, without a restart of a container.
        self.has_lasted = False
        #: Whether the wait ends. Pods that became Ready before the deadline get the time to show that it lasts.
        self.is_over = False

    def observe(self, now: float, is_ready: bool, pods: Iterable[Obj]) -> None:
        """Takes a sample. The restarts of `pods` count too, since no sample may show a quick one as not Ready."""
        previous, self._restarts = self._restarts, {pod["metadata"]["uid"]: _count_restarts(pod) for pod in pods}
        has_restarted = any(self._restarts.get(uid, count) > count for uid, count in previous.items())
        if has_restarted or not is_ready:
            self._ready_since = None
        elif self._ready_since is None:
            self._ready_since = now
        self.has_lasted = self._ready_since is not None and has_lasted(self._ready_since, now)
        self.is_over = self.has_lasted or (now >= self._deadline and self._ready_since is None)


def describe_instability() -> str:
    return f"have not stayed ready for {MIN_READY_SECONDS:g}s"


def _count_restarts(pod: Obj) -> int:
    status = pod.get("status") or {}
    containers = [*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ())]
    return sum(container.get("restartCount", 0) for container in containers)
