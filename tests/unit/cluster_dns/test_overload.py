"""Queries that are too large, or too many."""

import socket

import dns.edns
import dns.message
import dns.rrset
import pytest

from cluster_dns import wire
from cluster_dns.overload import LoadShedder, queue_fill


def test_queries_over_the_limits_are_not_parsed() -> None:
    usual = dns.message.make_query("example.org", "A", use_edns=0, pad=468)
    assert wire.parse(usual.to_wire()).edns == 0
    options = dns.message.make_query(
        "example.org", "A", options=[dns.edns.GenericOption(dns.edns.OptionType.make(65001), b"")] * 20
    )
    records = dns.message.make_query("example.org", "A")
    records.additional = [dns.rrset.from_text("a.", 1, "IN", "A", "192.0.2.1")] * 10
    for data in (options.to_wire(), records.to_wire(), usual.to_wire() + bytes(2000)):
        with pytest.raises(wire.MalformedQueryError):
            wire.parse(data)


def test_only_the_busy_client_loses_queries_and_only_when_the_queue_is_nearly_full() -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 20_000)
        listener.bind(("127.0.0.1", 0))
        shedder = LoadShedder(lambda: queue_fill(listener))
        assert not any(shedder.should_drop("busy") for _ in range(200))
        for _ in range(500):
            listener.sendto(bytes(100), listener.getsockname())
        assert shedder.should_drop("busy")
        assert not shedder.should_drop("quiet")
