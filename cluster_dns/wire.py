"""Answers a query's bytes with a response's bytes: dnspython parses and writes the format, and the zone has the data.

`respond` is pure. `rotation` changes the order of addresses, so that clients that always use the first one are spread
over all endpoints. For names outside of the cluster it returns None, and the query is forwarded.
"""

import struct
from functools import lru_cache

import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.rcode
import dns.rdata
import dns.rdataclass
import dns.rdatatype
import dns.rrset

from cluster_dns.zone import TTL_SECONDS, DnsRecord, Zone, ZoneOutcome

UDP_SIZE = 1232  # safe from fragmentation (DNS flag day 2020)
MIN_UDP_SIZE = 512
MAX_SIZE = 65535  # over TCP, where the size that the client allows for datagrams means nothing (RFC 6891, 6.2.5)
#: Real queries have one question and a few records or EDNS options. Each takes time to parse, and memory afterwards.
MAX_QUERY_BYTES = UDP_SIZE
MAX_QUERY_RECORDS = 8
MAX_QUERY_OPTIONS = 16
_HEADER = struct.Struct(">4x4H")


class MalformedQueryError(Exception):
    """The bytes are not a DNS query that could be answered."""


def parse(data: bytes) -> dns.message.Message:
    """Parses a query. Raises MalformedQueryError, also for one that is over the limits."""
    if not _HEADER.size <= len(data) <= MAX_QUERY_BYTES or sum(_HEADER.unpack_from(data)) > MAX_QUERY_RECORDS:
        raise MalformedQueryError("the query is too short, too long or has too many records")
    try:
        query = dns.message.from_wire(data, ignore_trailing=True)
    except (dns.exception.DNSException, ValueError, IndexError) as error:
        raise MalformedQueryError(str(error)) from error
    if query.flags & dns.flags.QR:
        raise MalformedQueryError("a response was sent to a server")
    if len(query.options) > MAX_QUERY_OPTIONS:
        raise MalformedQueryError("the query has too many EDNS options")
    # The query stays in memory while it is forwarded, and responses use none of these.
    query.answer, query.authority, query.additional, query.index = [], [], [], {}
    return query


def respond(query: dns.message.Message, zone: Zone, rotation: int) -> dns.message.Message | None:
    """The authoritative answer; None for a name outside of the cluster's zones."""
    if query.opcode() != 0 or len(query.question) != 1:
        return empty_response(query, dns.rcode.NOTIMP if query.opcode() else dns.rcode.FORMERR)
    question = query.question[0]
    name = question.name.to_text().lower()
    answer = zone.lookup(name, dns.rdatatype.to_text(question.rdtype))
    if answer.verdict is ZoneOutcome.NOT_OURS:
        return None
    if not answer.records and not zone.is_complete:
        return empty_response(query, dns.rcode.SERVFAIL)
    code = dns.rcode.NXDOMAIN if answer.verdict is ZoneOutcome.NXDOMAIN else dns.rcode.NOERROR
    response = empty_response(query, code)
    response.flags |= dns.flags.AA
    turn = rotation % len(answer.records) if answer.records else 0
    add(response.answer, answer.records[turn:] + answer.records[:turn])
    add(response.additional, answer.extra)
    if not answer.records:
        add(response.authority, (zone.authority(),))  # resolvers cache the negative answer for its TTL
    return response


def next_name(response: dns.message.Message) -> dns.name.Name | None:
    """The name to which a CNAME answer leads, if the client asked for another type and would have to follow it."""
    if not response.answer or response.question[0].rdtype == dns.rdatatype.CNAME:
        return None
    last = response.answer[-1]
    return last[0].target if last.rdtype == dns.rdatatype.CNAME else None


def follow(query: dns.message.Message, target: dns.name.Name) -> dns.message.Message:
    """Returns a query of the same record type for a CNAME's target."""
    return dns.message.make_query(target, query.question[0].rdtype)


def add(section: list[dns.rrset.RRset], records: tuple[DnsRecord, ...]) -> None:
    """Appends records to a message section, one RRset each, so that they keep their order and truncation drops single
    records.
    """
    section += map(_record_set, records)


@lru_cache(1000)  # most answers are negative, with the same SOA
def _record_set(record: DnsRecord) -> dns.rrset.RRset:
    return dns.rrset.from_text(f"{record.name}.", TTL_SECONDS, dns.rdataclass.IN, record.type, record.data)


def empty_response(query: dns.message.Message, code: int) -> dns.message.Message:
    """Returns a response with an rcode and no records. It is never padded: that hides nothing without encryption, and
    would make a full datagram too long.
    """
    response = dns.message.make_response(query, recursion_available=True, pad=0)
    response.set_rcode(dns.rcode.Rcode(code))
    return response


def to_datagram(response: dns.message.Message, query: dns.message.Message) -> bytes:
    """Encodes a response for UDP, with as many records as the client's buffer holds. The TC flag tells the client to
    retry over TCP, which many never do.
    """
    size = max(MIN_UDP_SIZE, min(query.payload, UDP_SIZE)) if query.edns >= 0 else MIN_UDP_SIZE
    return response.to_wire(max_size=size, prefer_truncation=True)
