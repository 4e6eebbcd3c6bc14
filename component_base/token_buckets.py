"""Rate limiting with a token bucket per key."""

from collections import OrderedDict


class TokenBuckets:
    """A per-key rate limiter: `rate` tokens per second, up to `burst`.

    Beyond `max_keys` keys, the least recently used bucket is dropped, and starts full again.
    """

    def __init__(self, rate: float, burst: int, most: int) -> None:
        self._rate, self._burst, self._most = rate, burst, most
        #: By key: (tokens, time of the last update).
        self.known: OrderedDict[object, tuple[float, float]] = OrderedDict()

    def _tokens(self, key: object, now: float) -> float:
        tokens, at = self.known.get(key, (self._burst, now))
        return min(self._burst, tokens + max(0.0, now - at) * self._rate)

    def take(self, key: object, now: float) -> bool:
        """Takes a token for the key; returns False if none is available."""
        tokens = self._tokens(key, now)
        self.known[key] = (tokens - 1 if tokens >= 1 else tokens, now)
        self.known.move_to_end(key)
        if len(self.known) > self._most:
            self.known.popitem(last=False)
        return tokens >= 1

    def forget(self, now: float) -> bool:
        """Drops full buckets. Returns whether there are others."""
        while self.known and self._tokens(next(iter(self.known)), now) >= self._burst:
            self.known.popitem(last=False)
        return bool(self.known)
