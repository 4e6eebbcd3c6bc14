"""Forwarding over real sockets: retries, validation of responses, loop detection and resolv.conf."""

import asyncio
import os
from pathlib import Path

import dns.edns
import dns.message
import dns.rcode
import pytest
from dns.message import Message

from cluster_dns.forward import PROBE_INTERVAL_SECONDS
from cluster_dns.upstream import ResolvConf, Upstream
from tests.integration.ports import free_port
from tests.support.fake_resolver import response_to
from tests.support.waiting import SECONDS, until
from tests.unit.cluster_dns.harness import KUBE_DNS, PRIMARY_IP, SECONDARY_IP, Harness


async def test_a_lost_datagram_is_sent_again_to_the_same_resolver(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("cluster_dns.upstream.RETRANSMIT_SECONDS", (0.01,))
    respond = harness.primary.handler
    harness.primary.handler = lambda query: respond(query) if len(harness.primary.queries) > 1 else []
    assert await harness.lookup("nas.lan") == [PRIMARY_IP]
    assert not harness.secondary.queries


@pytest.mark.parametrize(
    ("rcode", "expected"),
    [(dns.rcode.SERVFAIL, [SECONDARY_IP]), (dns.rcode.REFUSED, [SECONDARY_IP]), (dns.rcode.NXDOMAIN, [])],
)
async def test_errors_fail_over_but_nxdomain_does_not(harness: Harness, rcode: int, expected: list[str]) -> None:
    harness.primary.respond_with(rcode=rcode)
    assert await harness.lookup("example.org") == expected


async def test_a_closed_port_fails_over_at_once(harness: Harness) -> None:
    harness.upstreams = (Upstream("127.0.0.1", free_port()), Upstream("fe80::1%missing0"), harness.upstreams[1])
    assert await harness.lookup("example.org") == [SECONDARY_IP]


async def test_without_resolvers_the_response_is_servfail(harness: Harness) -> None:
    harness.upstreams = ()
    assert (await harness.query("example.org")).rcode() == dns.rcode.SERVFAIL


async def test_a_resolver_without_edns_gets_a_plain_query(harness: Harness) -> None:
    respond = harness.primary.handler
    harness.primary.handler = lambda query: respond(query) if query.edns < 0 else [response_to(query, rcode=1)]
    assert await harness.lookup("example.org") == [PRIMARY_IP]


async def test_only_a_response_to_the_question_is_accepted(harness: Harness) -> None:
    def respond(query: Message) -> list[Message]:
        others = [("other.org", "A", query.id), ("example.org", "MX", query.id), ("example.org", "A", query.id ^ 1)]
        strays = [dns.message.make_query(name, record_type, id=query_id) for name, record_type, query_id in others]
        return [query, *map(response_to, strays), response_to(query, f"@ 9 A {PRIMARY_IP}")]

    harness.primary.handler = respond
    assert await harness.lookup("example.org") == [PRIMARY_IP]


async def test_clients_choose_neither_id_nor_port_nor_options(harness: Harness) -> None:
    for number in range(10):
        await harness.query(f"{number}.example.org", id=7, options=[dns.edns.ECSOption("198.51.100.0", 24)])
    assert len({query.id for query in harness.primary.queries}) > 5
    assert len(set(harness.primary.source_ports)) > 5
    assert not any(query.options for query in harness.primary.queries)


async def test_a_looping_resolver_is_skipped_until_it_is_fixed(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    def forward_back(message: Message) -> list[Message]:
        harness.primary.transport.sendto(message.to_wire(), ("127.0.0.1", harness.port))
        return []

    harness.primary.handler = forward_back
    with monkeypatch.context() as patch:
        patch.setattr("cluster_dns.forward.HEAD_START_SECONDS", 0.02)
        assert await harness.lookup("first.example") == [SECONDARY_IP]
    await until(lambda: harness.loop_warnings)
    assert str(harness.upstreams[0]) in harness.loop_warnings[0]
    assert await harness.lookup("second.example") == [SECONDARY_IP]
    assert harness.primary.count("second.example") == 0

    harness.primary.respond_with(f"@ 9 A {PRIMARY_IP}")
    async with asyncio.timeout(SECONDS):
        while await harness.lookup("third.example") != [PRIMARY_IP]:
            harness.clock.advance(PROBE_INTERVAL_SECONDS)
    assert len(harness.loop_warnings) == 1


async def test_a_finished_probe_cannot_be_replayed(harness: Harness) -> None:
    harness.primary.respond_with(rcode=dns.rcode.SERVFAIL)
    await harness.query("example.org")
    await until(lambda: not any(task.get_name().startswith("probe") for task in asyncio.all_tasks()))
    _, probe = harness.primary.queries
    await harness.query(probe.question[0].name.to_text(), "HINFO")
    assert not harness.loop_warnings


async def test_the_dns_service_itself_is_skipped(harness: Harness) -> None:
    harness.upstreams = (KUBE_DNS, *harness.upstreams)
    assert await harness.lookup("example.org") == [PRIMARY_IP]
    assert len(harness.loop_warnings) == 1


def test_resolv_conf_is_reloaded_when_it_changes(tmp_path: Path) -> None:
    file = tmp_path / "resolv.conf"
    file.write_bytes(b"# \xe9\nsearch x\nnameserver\nnameserver x\nnameserver fe80::1%eth0\nnameserver 192.0.2.1#a\n")
    resolv_conf, expected = ResolvConf(file), (Upstream("fe80::1%eth0"), Upstream("192.0.2.1"))
    assert resolv_conf.upstreams() == expected
    file.unlink()
    assert resolv_conf.upstreams() == expected, "the file may be about to be replaced"
    for addresses in ([], ["198.51.100.1"]):  # truncated and written within one timestamp
        file.write_text("".join(f"nameserver {address}\n" for address in addresses))
        os.utime(file, ns=(0, 0))
        assert [upstream.ip for upstream in resolv_conf.upstreams()] == addresses
