"""Load shedding when UDP queries arrive faster than the server responds."""

import socket
import time
from collections import Counter

from cluster_dns.overload import CHECK_INTERVAL_SECONDS, LoadShedder, QueueMonitor
from tests.support.manual_clock import ManualClock


def test_only_flooding_clients_lose_queries_and_only_during_overload() -> None:
    clock, is_overloaded = ManualClock(), False
    shedder = LoadShedder(lambda: is_overloaded, clock)
    traffic = 1000 * (12 * ["flood"] + 7 * ["slower flood"] + ["busy application"])
    assert not any(map(shedder.should_drop, traffic))
    is_overloaded = True
    clock.advance(CHECK_INTERVAL_SECONDS)
    served = Counter(client for client in traffic if not shedder.should_drop(client))
    assert served == {"busy application": 1000}


def test_a_full_or_slow_queue_is_a_backlog() -> None:
    clock = ManualClock(start := time.time())
    with socket.socket(type=socket.SOCK_DGRAM) as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 20_000)
        listener.bind(("127.0.0.1", 0))
        monitor = QueueMonitor(listener, clock)
        assert not monitor.is_backlogged()
        for _ in range(2):
            listener.sendto(bytes(100), listener.getsockname())
        listener.recv(100)
        assert not monitor.is_backlogged()
        clock.advance(3600)
        assert not monitor.is_backlogged(), "one stall is not an overload"
        clock.advance(1)
        assert monitor.is_backlogged()
        clock.set(start)
        for _ in range(500):
            listener.sendto(bytes(100), listener.getsockname())
        assert monitor.is_backlogged()
