"""Exponential delay between restarts of the same container, or pulls of the same image: 10 s doubling to 5 min.

Pure: the caller passes the clock. An entry expires after ten minutes without another failure.
"""

INITIAL, MAXIMUM = 10.0, 300.0


class Backoff:
    """Exponential back-off by key, for container restarts and image pulls."""

    def __init__(self, initial: float = INITIAL, maximum: float = MAXIMUM) -> None:
        self._initial, self._maximum = initial, maximum
        #: (delay in seconds, time of the last attempt) by key.
        self._known: dict[str, tuple[float, float]] = {}

    def delay(self, key: str, event_at: float) -> float:
        """Returns the back-off in seconds from `event_at` (the container exit or failed pull); 0 if there is none."""
        delay, since = self._known.get(key, (0.0, event_at))
        return 0.0 if event_at - since > 2 * MAXIMUM else delay

    def until(self, key: str, event_at: float, now: float) -> float:
        """Returns the time at which the back-off expires.

        If the runtime's clock is ahead of ours, it counts from the last attempt. If that is in the future too, the
        clock was set back, and the back-off has expired.
        """
        delay, since = self.delay(key, min(event_at, now)), self._known.get(key, (0.0, now))[1]
        return next((begin + delay for begin in (event_at, since) if begin <= now), now)

    def next(self, key: str, event_at: float, now: float) -> None:
        """Increases the back-off for the next failure. Call it on each retry."""
        self._known[key] = (min(2 * self.delay(key, min(event_at, now)), self._maximum) or self._initial, now)

    def forget(self, key: str) -> None:
        self._known.pop(key, None)
