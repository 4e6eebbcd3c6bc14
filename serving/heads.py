"""Caches parsed request heads of a connection.

Clients that renew, report or create send the same head each time. The result of parsing depends only on the bytes, so a
later request with equal bytes reuses the first result, and also what the application has derived from it (`notes`).
"""

from typing import Any

#: Per connection.
MOST_HEADS = 16
MOST_BYTES = 4096
_END = b"\r\n\r\n"


class Head:
    """`scope` is ASGI's without the parts of a single request: copy it. `notes` belong to the application."""

    __slots__ = ("body_bytes", "notes", "scope")

    def __init__(self, scope: dict[str, Any]) -> None:
        self.scope = scope
        self.notes: dict[str, Any] = {}
        self.body_bytes = 0


class Heads:
    """Caches heads that come a second time: each takes some KB, and most name an object that is not asked for again."""

    __slots__ = ("_known", "_seen")

    def __init__(self) -> None:
        self._known: dict[bytes, Head] = {}
        self._seen: list[int] = []

    def find(self, data: bytes) -> tuple[Head | None, int]:
        """The cached head with which `data` begins, if the whole request has arrived; and the index of the body.

        The index is 0 if `data` does not contain the end of a head.
        """
        end = data.find(_END, 1, MOST_BYTES) + 4
        if end < 5:
            return None, 0
        found = self._known.get(data[:end])
        return (found if found is not None and found.body_bytes == len(data) - end else None), end

    def keep(self, data: bytes, end: int, head: Head) -> None:
        """`data` must be exactly one whole request, which keeps the connection open."""
        if (mark := hash(data[:end])) not in self._seen:
            self._seen = [mark, *self._seen][:MOST_HEADS]
            return
        if len(self._known) >= MOST_HEADS:
            self._known.clear()
        head.body_bytes = len(data) - end
        self._known[data[:end]] = head
