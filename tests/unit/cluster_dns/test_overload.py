"""Load shedding when UDP queries arrive faster than the server responds."""

import socket
import time
from collections import Counter

from cluster_dns.overload import CHECK_INTERVAL_SECONDS, LoadShedder, is_backlogged
from tests.manual_clock import ManualClock


def test_only_flooding_clients_lose_queries_and_only_during_overload() -> None:
    clock, is_overloaded = ManualClock(), False
    shedder = LoadShedder(lambda: is_overloaded, clock)
    traffic = 1000 * (12 * ["flood"] + 7 * ["slower flood"] + ["busy application"])
    assert not any(map(shedder.should_drop, traffic))
    is_overloaded = True
    clock.advance(CHECK_INTERVAL_SECONDS)
    served = Counter(client for client in traffic if not shedder.should_drop(client))
    assert served == {"flood": 200, "slower flood": 200, "busy application": 1000}


def test_a_full_or_slow_queue_is_a_backlog() -> None:
    before, later = ManualClock(time.time()), ManualClock(time.time() + 3600)
    with socket.socket(type=socket.SOCK_DGRAM) as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 20_000)
        listener.bind(("127.0.0.1", 0))
        assert not is_backlogged(listener, later)
        for _ in range(2):
            listener.sendto(bytes(100), listener.getsockname())
        listener.recv(100)
        assert not is_backlogged(listener, before)
        assert is_backlogged(listener, later)
        for _ in range(500):
            listener.sendto(bytes(100), listener.getsockname())
        assert is_backlogged(listener, before)
