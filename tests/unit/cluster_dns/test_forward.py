"""Questions about outside names are forwarded, and refused at once while no resolver answers."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import cast

import dns.message
import pytest

from cluster_dns.forward import BACKOFF_SECONDS, Forwarder, NoResponseError
from component_base.rng import system_rng
from tests.manual_clock import ManualClock


def query_for(name: str, record_type: str = "A") -> bytes:
    return dns.message.make_query(name, record_type, id=0x1234).to_wire()


def response_to(query: bytes) -> bytes:
    return dns.message.make_response(dns.message.from_wire(query)).to_wire()


QUERY = query_for("example.com")


class Resolver(asyncio.DatagramProtocol):
    """A resolver on a free port of 127.0.0.1; `asked` counts the questions."""

    def __init__(self) -> None:
        self.asked = 0
        self.speaks = True
        #: Datagrams to send, with the ID of the query, before the response.
        self.strays: list[bytes] = []

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.DatagramTransport, transport)

    @property
    def port(self) -> int:
        return int(self.transport.get_extra_info("sockname")[1])

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        self.asked += 1
        if self.speaks and b"dead" not in data:
            for stray in self.strays:
                self.transport.sendto(data[:2] + stray[2:], addr)
            self.transport.sendto(response_to(data), addr)


@pytest.fixture
async def resolver() -> AsyncIterator[Resolver]:
    loop = asyncio.get_running_loop()
    transport, created = await loop.create_datagram_endpoint(Resolver, local_addr=("127.0.0.1", 0))
    yield created
    transport.close()


async def test_the_answer_carries_the_id_of_the_question(resolver: Resolver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cluster_dns.forward.TIMEOUT_SECONDS", 5)
    forwarder = Forwarder(lambda: ["127.0.0.1"], system_rng(), ManualClock(), resolver.port)
    assert await forwarder.ask(QUERY, over_tcp=False) == response_to(QUERY)


async def test_a_silent_resolver_rests_and_is_asked_again_later(
    resolver: Resolver, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = ManualClock()
    monkeypatch.setattr("cluster_dns.forward.TIMEOUT_SECONDS", 0.1)
    forwarder = Forwarder(lambda: ["127.0.0.1"], system_rng(), clock, resolver.port)
    resolver.speaks = False
    for _ in range(9):
        with pytest.raises(NoResponseError):
            await forwarder.ask(QUERY, over_tcp=False)
    assert resolver.asked <= 4  # on a slow machine, time may be up before the question is sent
    resolver.speaks = True
    for _ in range(50):  # on a busy machine, an answer may miss the short time limit
        clock.advance(BACKOFF_SECONDS + 1)
        await asyncio.sleep(0)
        with contextlib.suppress(NoResponseError):
            assert await forwarder.ask(QUERY, over_tcp=False) == response_to(QUERY)
            return
    raise AssertionError("the resolver was not asked again")


async def test_a_name_whose_servers_are_silent_keeps_no_other_from_an_answer(
    resolver: Resolver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("cluster_dns.forward.TIMEOUT_SECONDS", 1)
    forwarder = Forwarder(lambda: ["127.0.0.1"], system_rng(), ManualClock(), resolver.port)
    questions = [forwarder.ask(query_for("dead.example", kind), over_tcp=False) for kind in ("A", "AAAA")]
    assert [type(one) for one in await asyncio.gather(*questions, return_exceptions=True)] == [NoResponseError] * 2
    assert await forwarder.ask(QUERY, over_tcp=False) == response_to(QUERY)


async def test_only_a_response_to_the_question_is_accepted(resolver: Resolver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cluster_dns.forward.TIMEOUT_SECONDS", 5)
    resolver.strays = [response_to(query_for("other.example")), QUERY]
    forwarder = Forwarder(lambda: ["127.0.0.1"], system_rng(), ManualClock(), resolver.port)
    assert await forwarder.ask(QUERY, over_tcp=False) == response_to(QUERY)


async def test_without_resolvers_there_is_no_answer() -> None:
    with pytest.raises(NoResponseError, match="no resolver"):
        await Forwarder(list, system_rng(), ManualClock()).ask(QUERY, over_tcp=False)
