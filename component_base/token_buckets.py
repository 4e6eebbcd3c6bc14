"""Rate limiting with a token bucket per key."""

from collections import OrderedDict


class TokenBuckets:
    """A per-key rate limiter: `rate` tokens per second, up to `burst`.

    Beyond `max_keys` keys, the least recently used bucket is dropped, and starts full again.
    """

    def __init__(self, rate: float, burst: int, max_keys: int) -> None:
        self._rate = rate
        self._burst = burst
        self._max_keys = max_keys
        #: By key: (tokens, time of the last update).
        self.buckets: OrderedDict[object, tuple[float, float]] = OrderedDict()

    def _tokens(self, key: object, now: float) -> float:
        tokens, updated_at = self.buckets.get(key, (self._burst, now))
        return min(self._burst, tokens + max(0.0, now - updated_at) * self._rate)

    def take(self, key: object, now: float) -> bool:
        """Takes a token for the key; returns False if none is available."""
        tokens = self._tokens(key, now)
        self.buckets[key] = (tokens - 1 if tokens >= 1 else tokens, now)
        self.buckets.move_to_end(key)
        if len(self.buckets) > self._max_keys:
            self.buckets.popitem(last=False)
        return tokens >= 1

    def prune(self, now: float) -> bool:
        """Drops the least recently used token buckets that have refilled completely.

        Returns whether any bucket remains.
        """
        while self.buckets and self._tokens(next(iter(self.buckets)), now) >= self._burst:
            self.buckets.popitem(last=False)
        return bool(self.buckets)
