"""The DNS message format (RFC 1035, section 4) with EDNS (RFC 6891).

Queries are parsed and responses encoded here, because dnspython's messages are too slow for that (decision 43).
dnspython reads compressed names and record data.
"""

import struct

import dns.exception
import dns.name
import dns.rdata
import dns.rdataclass
import dns.wire
from dns.rdatatype import RdataType
from msgspec import Struct

from cluster_dns import records
from cluster_dns.records import AD, CD, LITERAL_DOT, OPT, QR, RA, RD, TC, Answer, Question, Record, join_labels

#: The largest datagram that is safe from fragmentation (DNS flag day 2020).
UDP_SIZE = 1232
MIN_UDP_SIZE = 512
#: The limit over TCP, where a client's UDP payload size does not apply (RFC 6891, 6.2.5).
TCP_SIZE = 65535
MAX_QUERY_BYTES = UDP_SIZE
#: Bounds the CPU time for one upstream response. Records beyond it are dropped, and TC is set.
MAX_RESPONSE_RECORDS = 1000

_HEADER, _HEADER_SIZE = struct.Struct(">6H"), 12
_TYPE_AND_CLASS = struct.Struct(">HH")
_RECORD = struct.Struct(">HHIH")
#: Owner, type, UDP payload size, extended rcode, version, flags, length of the options.
_OPT = struct.Struct(">BHHBBHH")
_IN, _DO, _OPCODE, _RCODE = 1, 0x8000, 0x7800, 0xF
_POINTER, _MAX_POINTER_OFFSET = 0xC000, 0x3FFF
_ECHOED_FLAGS = _OPCODE | RD | CD
_DOT = ord(".")
_TRANSFERS = frozenset((RdataType.AXFR, RdataType.IXFR))

#: Types whose RDATA ends with a name, and the number of bytes before it.
_TARGET_OFFSETS: dict[int, int] = {
    **dict.fromkeys((RdataType.NS, RdataType.CNAME, RdataType.PTR, RdataType.DNAME), 0),
    **dict.fromkeys((RdataType.MD, RdataType.MF, RdataType.MB, RdataType.MG, RdataType.MR), 0),
    **dict.fromkeys((RdataType.MX, RdataType.AFSDB, RdataType.RT, RdataType.KX), 2),
    RdataType.SRV: 6,
}
#: Other types that can arrive with compressed names. The RDATA of all remaining types is opaque (RFC 3597, 4).
_WITH_NAMES = frozenset((RdataType.SOA, RdataType.RP, RdataType.PX, RdataType.NAPTR))
_COMPRESSIBLE = frozenset((records.NS, records.CNAME, records.PTR, records.MX))


class MalformedMessageError(Exception):
    """The bytes are not a DNS message of the expected kind."""


class Query(Struct, gc=False):
    """A client's query. EDNS options are ignored."""

    id: int
    flags: int
    #: The question section as it was received. Responses repeat it, since some clients check the letters' case.
    raw_question: bytes = b""
    #: In lower case.
    name: str = ""
    type: int = 0
    has_edns: bool = False
    dnssec_ok: bool = False
    udp_size: int = MIN_UDP_SIZE
    #: The rcode with which the query must be rejected, or 0.
    error: int = 0


def parse_query(data: bytes) -> Query:
    """Parses a query. Raises MalformedMessageError if it should get no response at all."""
    try:
        query_id, flags, questions, answers, authorities, additionals = _HEADER.unpack_from(data)
        if flags & QR or len(data) > MAX_QUERY_BYTES:
            raise MalformedMessageError("the message is a response, or too long")
        if questions != 1:
            return Query(query_id, flags, error=records.NOTIMP if flags & _OPCODE else records.FORMERR)
        name, offset = _parse_question_name(data)
        record_type, record_class = _TYPE_AND_CLASS.unpack_from(data, offset)
        offset += 4
        query = Query(query_id, flags, data[_HEADER_SIZE:offset], name, record_type)
        if answers or authorities or additionals > 1:
            query.error = records.FORMERR
        elif additionals:
            _parse_edns(query, data, offset)
    except (struct.error, IndexError) as error:
        raise MalformedMessageError("the query is incomplete") from error
    if flags & _OPCODE:
        query.error = records.NOTIMP
    elif record_class != _IN or record_type in _TRANSFERS:
        query.error = records.REFUSED
    return query


def _parse_question_name(data: bytes) -> tuple[str, int]:
    """Returns the first name of a message in lower case, and the offset after it. It cannot be compressed."""
    # Replacing each length byte with a dot is the fastest way, but only right if no label contains a dot.
    text, offset, count = bytearray(data), _HEADER_SIZE, 0
    while length := data[offset]:
        if length > records.MAX_LABEL_LENGTH:
            raise MalformedMessageError("a label is too long")
        text[offset] = _DOT
        offset += length + 1
        count += 1
    name = text[_HEADER_SIZE + 1 : offset].lower().decode("latin-1")
    if len(name) > records.MAX_NAME_LENGTH:
        raise MalformedMessageError("the name is too long")
    if name.count(".") >= count:
        name = join_labels(label.lower() for label in _parse_labels(dns.wire.Parser(data, _HEADER_SIZE)))
    return name, offset + 1


def _parse_edns(query: Query, data: bytes, offset: int) -> None:
    owner, record_type, udp_size, _, version, flags, length = _OPT.unpack_from(data, offset)
    if owner or record_type != OPT or offset + _OPT.size + length > len(data):
        query.error = records.FORMERR
        return
    query.has_edns = True
    query.dnssec_ok = bool(flags & _DO)
    query.udp_size = max(MIN_UDP_SIZE, min(udp_size, UDP_SIZE))
    if version:
        query.error = records.BADVERS


def encode_response(query: Query, answer: Answer, max_size: int) -> bytes:
    """Encodes a response of at most `max_size` bytes.

    A truncated response keeps the records that fit, because many clients never retry over TCP.
    """
    flags = QR | RA | query.flags & _ECHOED_FLAGS | answer.flags | answer.rcode & _RCODE
    if flags & AD and not (query.dnssec_ok or query.flags & AD):  # RFC 6840, 5.8
        flags ^= AD
    opt = _encode_opt(query.dnssec_ok, answer.rcode) if query.has_edns else b""
    message = bytearray(_HEADER_SIZE) + query.raw_question
    offsets: dict[str, int] = {}
    count, max_size = 0, max_size - len(opt)
    for record in answer.records + answer.authority + answer.additional:
        start = len(message)
        message += _encode_name(record.name, query.name, offsets, start)
        data = record.data
        if record.target is not None:
            position = len(message) + _RECORD.size + len(data)
            data += _encode_name(record.target, query.name, offsets, position, record.type in _COMPRESSIBLE)
        message += _RECORD.pack(record.type, _IN, record.ttl, len(data)) + data
        if len(message) > max_size:
            del message[start:]
            break
        count += 1
    answers, authorities = len(answer.records), len(answer.authority)
    if count < answers + authorities:
        if count < answers or not answers or query.dnssec_ok:  # otherwise nothing is missing that the client needs
            flags |= TC
        answers = min(answers, count)
        authorities = count - answers
    additionals = count - answers - authorities + query.has_edns
    _HEADER.pack_into(message, 0, query.id, flags, bool(query.raw_question), answers, authorities, additionals)
    return bytes(message) + opt


def _encode_name(name: str, question: str, offsets: dict[str, int], position: int, compress: bool = True) -> bytes:
    """Encodes a valid name that will be at `position`, and adds its suffixes to the compression table `offsets`."""
    encoded = b""
    while name:
        if compress:
            if name == question or question.endswith("." + name):
                return encoded + (_POINTER + _HEADER_SIZE + len(question) - len(name)).to_bytes(2)
            if name in offsets:
                return encoded + (_POINTER + offsets[name]).to_bytes(2)
        if position + len(encoded) <= _MAX_POINTER_OFFSET:
            offsets[name] = position + len(encoded)
        label, _, name = name.partition(".")
        encoded += len(label).to_bytes() + label.replace(LITERAL_DOT, ".").encode("latin-1")
    return encoded + b"\0"


def _encode_opt(dnssec_ok: bool, rcode: int = 0) -> bytes:
    return _OPT.pack(0, OPT, UDP_SIZE, rcode >> 4, 0, _DO if dnssec_ok else 0, 0)


def encode_query(question: Question, query_id: int, use_edns: bool) -> bytes:
    """Encodes a recursive query for an upstream resolver."""
    flags = RD | (AD if use_edns else 0) | (CD if question.checking_disabled else 0)
    header = _HEADER.pack(query_id, flags, 1, 0, 0, use_edns)
    name = _encode_name(question.name, "", {}, _HEADER_SIZE, compress=False)
    opt = _encode_opt(question.dnssec_ok) if use_edns else b""
    return header + name + _TYPE_AND_CLASS.pack(question.type, _IN) + opt


def parse_response(data: bytes, question: Question, query_id: int) -> Answer:
    """Parses an upstream response. Raises MalformedMessageError, also if it is for another query (RFC 5452, 9.1)."""
    try:
        response_id, flags, questions, *counts = _HEADER.unpack_from(data)
        if response_id != query_id or flags & (QR | _OPCODE) != QR:
            raise MalformedMessageError("the message is not a response to this query")
        if not questions and (rejection := Answer(flags & _RCODE)).is_error:
            return rejection
        name, offset = _parse_question_name(data)
        if (questions, name, *_TYPE_AND_CLASS.unpack_from(data, offset)) != (1, question.name, question.type, _IN):
            raise MalformedMessageError("the response is for another question")
        return _parse_sections(dns.wire.Parser(data, offset + 4), flags, counts)
    except (dns.exception.DNSException, struct.error, IndexError, ValueError) as error:
        raise MalformedMessageError(f"the response is malformed: {error}") from error


def _parse_sections(parser: dns.wire.Parser, flags: int, counts: list[int]) -> Answer:
    sections: list[list[Record]] = [[], [], []]
    rcode, budget = flags & _RCODE, MAX_RESPONSE_RECORDS
    if sum(counts) > budget:
        flags |= TC
    try:
        for section, count in zip(sections, counts, strict=True):
            for _ in range(min(count, budget)):
                budget -= 1
                name = join_labels(label.lower() for label in _parse_labels(parser))
                record_type, record_class, ttl, length = parser.get_struct(_RECORD.format)
                with parser.restrict_to(length):
                    record = _parse_rdata(parser, name, record_type, 0 if ttl >> 31 else ttl)  # RFC 2181, 8
                if record_type == OPT:
                    rcode = records.SERVFAIL if ttl >> 24 else rcode  # extended rcodes concern only that hop
                elif record_class == _IN:
                    section.append(record)
    except dns.exception.FormError:
        if not flags & TC:  # some servers truncate in the middle of a record
            raise
    return Answer(rcode, flags & (TC | AD), *map(tuple, sections))


def _parse_labels(parser: dns.wire.Parser) -> tuple[bytes, ...]:
    # Whether `parser.get_name()` follows compression pointers depends on the version of dnspython.
    name, size = dns.name.from_wire(parser.wire, parser.current)
    parser.get_bytes(size)
    return name.labels


def _parse_rdata(parser: dns.wire.Parser, name: str, record_type: int, ttl: int) -> Record:
    if record_type in _TARGET_OFFSETS:
        data = parser.get_bytes(_TARGET_OFFSETS[record_type])
        return Record(name, record_type, ttl, data, join_labels(_parse_labels(parser)))
    if record_type in _WITH_NAMES:
        rdata = dns.rdata.from_wire_parser(dns.rdataclass.IN, RdataType(record_type), parser)
        return Record(name, record_type, ttl, rdata.to_wire() or b"")
    return Record(name, record_type, ttl, parser.get_remaining())


def record_from_text(name: str, record_type: str, ttl: int, text: str) -> Record:
    """Converts RDATA in presentation format. Raises DNSException if it is invalid."""
    rdata = dns.rdata.from_text(dns.rdataclass.IN, record_type, text)
    return _parse_rdata(dns.wire.Parser(rdata.to_wire() or b""), name, int(rdata.rdtype), ttl)
