"""Shares a limit among clients, so that one pod cannot use it up for the others of its node."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager


class ClientConcurrencyLimitError(Exception):
    """A DNS client already uses its fair share of the server's concurrent forwarded queries or TCP connections."""


class FairShareLimiter:
    """A concurrency limit that is shared fairly among clients.

    A client gets another slot only while it holds fewer than are free. So a single client can hold half, and the next
    half of the rest. Clients that keep acquiring and releasing slots converge on equal shares.
    """

    def __init__(self, slots: int) -> None:
        self._free = slots
        self._held: Counter[str] = Counter()

    @contextmanager
    def slot(self, client: str) -> Iterator[None]:
        """Holds a slot for a client IP during the `with` block.

        Raises `ClientConcurrencyLimitError` instead of waiting.
        """
        if self._held[client] >= self._free:
            raise ClientConcurrencyLimitError(f"{client} already holds {self._held[client]} slots")
        self._free -= 1
        self._held[client] += 1
        try:
            yield
        finally:
            self._free += 1
            self._held[client] -= 1
            if not self._held[client]:
                del self._held[client]
