"""Chooses which UDP queries are dropped when they arrive faster than the server responds.

All clients share one socket queue, so one pod's flood would delay or displace everybody's queries. Dropping a query is
far cheaper than responding, so the server keeps the queue short by dropping those of the busiest clients.
"""

import fcntl
import math
import socket
import struct
from collections.abc import Callable

from component_base.clock import Clock

MAX_QUEUE_FILL = 0.5
MAX_QUEUE_SECONDS = 0.25
#: How long waits must stay above that. After a stall of this process, the queue usually drains without help.
GRACE_SECONDS = 0.1
CHECK_INTERVAL_SECONDS = 0.001
#: The clients' query counts are halved when their sum reaches `_WINDOW`. Up to `_BURST`, nothing is dropped.
_WINDOW, _BURST = 5000, 50
_SO_MEMINFO, _SIOCGSTAMP = 55, 0x8906
_TIMEVAL = struct.Struct("lL")


class QueueMonitor:
    """Observes the receive queue of a UDP socket; see sock_diag(7) and socket(7)."""

    def __init__(self, listener: socket.socket, clock: Clock) -> None:
        self._listener = listener
        self._clock = clock
        self._slow_since = math.inf

    def is_backlogged(self) -> bool:
        """Returns whether the buffer is filling up, or datagrams keep waiting long in it; False if that is unknown.

        Expensive queries cause long waits well before the buffer is full.
        """
        try:
            used, size = struct.unpack("II", self._listener.getsockopt(socket.SOL_SOCKET, _SO_MEMINFO, 8))
            if used > size * MAX_QUEUE_FILL:
                return True
            seconds, microseconds = _TIMEVAL.unpack(fcntl.ioctl(self._listener, _SIOCGSTAMP, bytes(_TIMEVAL.size)))
        except OSError:
            return False
        now = self._clock.now()
        is_slow = used and now - seconds - microseconds / 1e6 > MAX_QUEUE_SECONDS
        self._slow_since = min(self._slow_since, now) if is_slow else math.inf
        return now - self._slow_since > GRACE_SECONDS


class LoadShedder:
    """Drops the busiest clients' queries while `is_overloaded` returns True."""

    def __init__(self, is_overloaded: Callable[[], bool], clock: Clock) -> None:
        self._is_overloaded = is_overloaded
        self._monotonic = clock.monotonic
        self._queries: dict[str, int] = {}
        self._total = 0
        self._is_shedding = False
        self._next_check = 0.0

    def should_drop(self, client: str) -> bool:
        """Records a DNS query from a client IP, and returns whether to drop it because the server is overloaded."""
        if self._total == _WINDOW:
            self._queries = {ip: count // 2 for ip, count in self._queries.items() if count > 1}
            self._total = sum(self._queries.values())
        self._total += 1
        count = self._queries[client] = self._queries.get(client, 0) + 1
        if count <= _BURST:
            return False
        if (now := self._monotonic()) >= self._next_check:
            self._next_check = now + CHECK_INTERVAL_SECONDS
            self._is_shedding = self._is_overloaded()
        # Half of the average, so that several floods of different rates are all shed.
        return self._is_shedding and 2 * count * len(self._queries) > self._total
