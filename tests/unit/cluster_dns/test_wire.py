"""Our message codec, checked against dnspython's."""

from contextlib import suppress
from typing import Any

import dns.flags
import dns.message
import dns.rcode
import pytest

from cluster_dns import wire
from cluster_dns.records import ANY, Answer, Question
from component_base.rng import seeded
from tests.support.fake_resolver import response_to

RECORDS = (
    "@ 1 CNAME cdn.example.net.",
    "cdn.example.net. 2 A 192.0.2.1",
    "cdn.example.net. 3 AAAA 2001:db8::1",
    "@ 4 MX 0 .",
    "@ 4 MX 10 mail.example.org.",
    "@ 5 SRV 1 2 3 sip.example.org.",
    r"sip.example.org. 6 PTR My\.Printer\200.example.net.",
    '@ 7 TXT "a" "b"',
    "@ 8 HTTPS 1 . alpn=h2",
    '@ 9 NAPTR 1 1 "s" "SIP" "" sip.example.org.',
    r"@ 10 TYPE65280 \# 2 c00c",
    "@ 11 RRSIG A 13 2 300 20270101000000 20260101000000 1 example.org. AAAA",
    "example.org. 12 SOA ns.example.org. admin.example.org. 1 2 3 4 5",
)


@pytest.mark.parametrize("name", ["www.example.org", ".", "ample.org", r"a\.b\000\255.org", ".".join(127 * "a")])
@pytest.mark.parametrize("padding", [0, 70], ids=["small", "beyond the reach of compression pointers"])
def test_records_survive_parsing_and_encoding(name: str, padding: int) -> None:
    message = dns.message.make_query(name, "ANY", use_edns=0)
    original = response_to(message, *(f"{number}.pad. 1 TXT {'x' * 250}" for number in range(padding)), *RECORDS)
    query = wire.parse_query(message.to_wire())
    question = Question(query.name, query.type)
    assert dns.message.from_wire(wire.encode_query(question, 1, use_edns=True)).question == message.question
    answer = wire.parse_response(original.to_wire(max_size=wire.TCP_SIZE), question, message.id)
    encoded = dns.message.from_wire(wire.encode_response(query, answer, wire.TCP_SIZE), one_rr_per_rrset=True)
    assert list(map(str, encoded.answer)) == list(map(str, original.answer))
    assert encoded.authority == original.authority


def test_truncation_at_any_size_gives_a_valid_message() -> None:
    message = dns.message.make_query("example.org", "ANY", use_edns=0)
    answer = wire.parse_response(response_to(message, *RECORDS).to_wire(), Question("example.org", ANY), message.id)
    for size in range(40, 500, 7):
        encoded = wire.encode_response(wire.parse_query(message.to_wire()), answer, size)
        response = dns.message.from_wire(encoded, one_rr_per_rrset=True)
        assert len(encoded) <= size
        assert response.edns == 0
        assert bool(response.flags & dns.flags.TC) == (len(response.answer) < len(answer.records))


@pytest.mark.parametrize(
    ("options", "rcode"),
    [
        ({"use_edns": 0, "pad": 468}, dns.rcode.NOERROR),
        ({"use_edns": 1}, dns.rcode.BADVERS),
        ({"rdclass": "CH"}, dns.rcode.REFUSED),
        ({"rdtype": "AXFR"}, dns.rcode.REFUSED),
        ({"flags": 4 << 11}, dns.rcode.NOTIMP),
    ],
)
def test_unsupported_queries_are_rejected(options: dict[str, Any], rcode: int) -> None:
    message = dns.message.make_query("example.org", **({"rdtype": "A"} | options))
    query = wire.parse_query(message.to_wire())
    response = dns.message.from_wire(wire.encode_response(query, Answer(query.error), query.udp_size))
    assert message.is_response(response)
    assert response.rcode() == rcode


def test_records_in_a_query_are_rejected_without_parsing() -> None:
    message = dns.message.make_query("example.org", "A")
    message.additional = response_to(message, *RECORDS).answer
    assert wire.parse_query(message.to_wire()).error == dns.rcode.FORMERR


def test_responses_and_incomplete_or_oversized_queries_are_dropped() -> None:
    message = dns.message.make_query("example.org", "A", use_edns=0)
    valid = message.to_wire()
    for data in (response_to(message).to_wire(), valid + bytes(2000), *(valid[:size] for size in range(len(valid)))):
        with pytest.raises(wire.MalformedMessageError):
            wire.parse_query(data)


@pytest.mark.slow
def test_corrupted_messages_raise_no_other_error() -> None:
    rng, message = seeded(1), dns.message.make_query("example.org", "ANY", use_edns=0, id=1)
    valid_query, valid_response = message.to_wire(), response_to(message, *RECORDS).to_wire()

    def corrupted(data: bytes) -> bytes:
        index = rng.randrange(len(data))
        return data[:index] + bytes([rng.getrandbits(8)]) + data[index + 1 :]

    for _ in range(500):
        with suppress(wire.MalformedMessageError):
            query = wire.parse_query(corrupted(valid_query))
            answer = wire.parse_response(corrupted(valid_response), Question("example.org", ANY), 1)
            assert len(wire.encode_response(query, answer, query.udp_size)) <= query.udp_size
