"""The order and timing of failover, with the real timeouts on virtual time."""

import asyncio
import socket

import pytest

from cluster_dns.config import ForwardRule
from cluster_dns.forward import FALLBACK_TTL_SECONDS, Forwarder
from cluster_dns.records import NOERROR, A, Answer, Question, address_record
from cluster_dns.upstream import Upstream
from component_base.rng import system_rng

pytestmark = pytest.mark.looptime
LAN, PUBLIC, THIRD = "192.0.2.1", "192.0.2.2", "192.0.2.3"
NEVER = 1000.0


class Network:
    """Resolvers that respond with their own IP, and the event loop's time as a Clock."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, delays: dict[str, float]) -> None:
        #: Seconds until the response, by queried name or else by resolver.
        self.delays = delays
        upstreams = tuple(map(Upstream, delays))
        self._forwarder = Forwarder(lambda: upstreams, system_rng(), self)
        monkeypatch.setattr("cluster_dns.forward.query_upstream", self._exchange)

    def monotonic(self) -> float:
        return asyncio.get_running_loop().time()

    now = monotonic

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def _exchange(self, upstream: Upstream, question: Question, *_: object) -> Answer:
        await asyncio.sleep(self.delays.get(question.name, self.delays[upstream.ip]))
        return Answer(NOERROR, records=(address_record(question.name, upstream.ip, 300),))

    async def resolve(self, name: str) -> tuple[str, float]:
        """Returns the resolver that responded or "SERVFAIL", and the seconds that it took."""
        start = self.monotonic()
        answer = await self._forwarder.fetch(self._forwarder.request_for(Question(name, A), ForwardRule()))
        source = "SERVFAIL" if answer.is_error else socket.inet_ntoa(answer.records[0].data)
        return source, round(self.monotonic() - start, 1)


@pytest.mark.parametrize(
    ("delays", "expected"),
    [
        ({LAN: 1.7, PUBLIC: 0}, (LAN, 1.7)),
        ({LAN: 4.5}, (LAN, 4.5)),
        ({LAN: 3, PUBLIC: NEVER}, (LAN, 3)),
        ({LAN: NEVER, PUBLIC: NEVER, THIRD: 0.1}, (THIRD, 4.1)),
        ({LAN: NEVER}, ("SERVFAIL", 4.8)),
    ],
)
async def test_slow_resolvers(
    monkeypatch: pytest.MonkeyPatch, delays: dict[str, float], expected: tuple[str, float]
) -> None:
    assert await Network(monkeypatch, delays).resolve("a") == expected


async def test_the_first_resolver_is_used_as_soon_as_it_is_back(monkeypatch: pytest.MonkeyPatch) -> None:
    network = Network(monkeypatch, {LAN: NEVER, PUBLIC: 0})
    assert await network.resolve("a") == (PUBLIC, 2)
    await asyncio.sleep(10)
    assert await network.resolve("b") == (PUBLIC, 0.2)
    network.delays[LAN] = 0.1
    assert await network.resolve("c") == (LAN, 0.1)
    await asyncio.sleep(FALLBACK_TTL_SECONDS)
    network.delays[LAN] = 1
    assert await network.resolve("b") == (LAN, 1)


async def test_without_an_uplink_queries_fail_fast_and_lan_names_resolve(monkeypatch: pytest.MonkeyPatch) -> None:
    network = Network(monkeypatch, {LAN: NEVER})
    network.delays["nas.lan"] = 0
    await network.resolve("a")
    await asyncio.sleep(10)
    assert await network.resolve("b") == ("SERVFAIL", 0.2)
    assert await network.resolve("nas.lan") == (LAN, 0)


async def test_one_dead_domain_does_not_mark_the_resolver_down(monkeypatch: pytest.MonkeyPatch) -> None:
    network = Network(monkeypatch, {LAN: 1, PUBLIC: 0})
    network.delays["dead"] = NEVER
    assert await network.resolve("dead") == ("SERVFAIL", 4.8)
    await asyncio.sleep(10)
    assert await network.resolve("a") == (LAN, 1)
