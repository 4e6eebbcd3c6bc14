"""Sends the responses of one event-loop iteration together, at its end.

The datastore often completes many requests at once. Each write wakes its reader, which may preempt the server before
the next response; writes in quick succession wake readers only once. If no other request is in flight, a response is
sent at once.
"""

import asyncio


class ResponseBatcher:
    """Batches response writes across a server's connections. `in_flight` counts requests without a response yet."""

    __slots__ = ("_pending", "in_flight")

    def __init__(self) -> None:
        self._pending: list[tuple[asyncio.Transport, bytes]] = []
        self.in_flight = 0

    def send(self, transport: asyncio.Transport, response: bytes) -> None:
        if self._pending:
            self._pending.append((transport, response))
        elif self.in_flight:
            self._pending.append((transport, response))
            asyncio.get_running_loop().call_soon(self.flush)
        else:
            transport.write(response)

    def flush(self) -> None:
        """Writes all buffered HTTP responses to their connections.

        Call it before closing a connection, or before writing to it other than in response to its next request.
        """
        pending = self._pending
        self._pending = []
        for transport, response in pending:
            if not transport.is_closing():
                transport.write(response)
