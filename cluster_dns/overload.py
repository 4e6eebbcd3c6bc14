"""Chooses which UDP queries are dropped when they arrive faster than the server responds.

The kernel drops whatever finds the socket's queue full, so one pod's flood would cost all pods their queries. Dropping
a query is far cheaper than responding, so the server keeps room in the queue by dropping those of the busiest clients.
"""

import socket
import struct
from collections import Counter
from collections.abc import Callable

#: Queries are counted in windows of this many. A client is busy once it has sent `_BUSY` of them.
_WINDOW, _BUSY = 5000, 50
_NEARLY_FULL = 0.75
_SO_MEMINFO = 55


def queue_fill(listener: socket.socket) -> float:
    """Returns the used part of a socket's receive buffer, from 0 to 1; see sock_diag(7). 0 if it is unknown."""
    try:
        used, size = struct.unpack("II", listener.getsockopt(socket.SOL_SOCKET, _SO_MEMINFO, 8))
    except OSError:
        return 0.0
    return float(used / size)


class LoadShedder:
    """Drops the busiest clients' queries while the receive buffer is nearly full. `fill` returns the `queue_fill` of
    the server's socket.
    """

    def __init__(self, fill: Callable[[], float]) -> None:
        self._fill = fill
        self._queries: Counter[str] = Counter()
        self._total = 0

    def should_drop(self, client: str) -> bool:
        """Counts a query from this address, and returns whether to drop it."""
        self._total += 1
        if self._total % _WINDOW == 0:
            self._queries.clear()
        self._queries[client] += 1
        return self._queries[client] > _BUSY and self._fill() > _NEARLY_FULL
