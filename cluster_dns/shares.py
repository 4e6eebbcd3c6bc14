"""Shares a limit among clients, so that one pod cannot use it up for the others of its node."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager


class NoShare(Exception):
    """The client has enough places."""


class Shares:
    """A client gets another place only while it has fewer than are free. So one alone can have half of them, and
    the next one half of the rest. Those that keep taking and leaving places end up with equal shares.
    """

    def __init__(self, places: int) -> None:
        self._free = places
        self._held: Counter[str] = Counter()

    @contextmanager
    def place(self, client: str) -> Iterator[None]:
        """`client` is an address. Raises NoShare at once; nobody waits."""
        if self._held[client] >= self._free:
            raise NoShare(f"{client} has {self._held[client]} under way")
        self._free -= 1
        self._held[client] += 1
        try:
            yield
        finally:
            self._free += 1
            self._held[client] -= 1
            if not self._held[client]:
                del self._held[client]
