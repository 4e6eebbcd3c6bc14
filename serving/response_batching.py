"""Sends the responses of one event-loop iteration together, at its end.

The datastore often completes many requests at once. Each write wakes its reader, which may preempt the server before
the next response; writes in quick succession wake readers only once. If no other request is in flight, a response is
sent at once.
"""

import asyncio


class ResponseBatcher:
    """Batches response writes across a server's connections. `in_flight` counts requests without a response yet."""

    __slots__ = ("_held", "unanswered")

    def __init__(self) -> None:
        self._held: list[tuple[asyncio.Transport, bytes]] = []
        self.unanswered = 0

    def send(self, transport: asyncio.Transport, answer: bytes) -> None:
        if self._held:
            self._held.append((transport, answer))
        elif self.unanswered:
            self._held.append((transport, answer))
            asyncio.get_running_loop().call_soon(self.flush)
        else:
            transport.write(answer)

    def flush(self) -> None:
        """Writes the held responses. Call it before closing a connection, or writing to it outside its next request."""
        held, self._held = self._held, []
        for transport, response in held:
            if not transport.is_closing():
                transport.write(response)
