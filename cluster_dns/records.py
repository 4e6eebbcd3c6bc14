"""Resource records and answers, independent of the message that carries them.

A name is a string without the final dot; the root is "". Each character stands for one byte (Latin-1), except that a
dot inside a label is `LITERAL_DOT`. So labels can be split at dots, and two different names never share a cache key.
"""

import socket
from collections.abc import Iterable, Iterator

from msgspec import Struct

LITERAL_DOT = "\u2024"
MAX_NAME_LENGTH, MAX_LABEL_LENGTH = 253, 63

# Plain integers: arithmetic on dnspython's enums would take longer than the rest of a query.
A, NS, CNAME, SOA, PTR, HINFO, MX, AAAA, SRV, OPT, ANY = 1, 2, 5, 6, 12, 13, 15, 28, 33, 41, 255
NOERROR, FORMERR, SERVFAIL, NXDOMAIN, NOTIMP, REFUSED, BADVERS = 0, 1, 2, 3, 4, 5, 16
QR, AA, TC, RD, RA, AD, CD = 0x8000, 0x400, 0x200, 0x100, 0x80, 0x20, 0x10


class Record(Struct, frozen=True, gc=False):
    """A resource record of class IN. `name` is in lower case, and `ttl` in seconds."""

    name: str
    type: int
    ttl: int
    #: Uncompressed RDATA, up to `target`.
    data: bytes
    #: The name with which the RDATA ends, for types such as CNAME, MX and SRV.
    target: str | None = None


class Answer(Struct, frozen=True, gc=False):
    """The client-independent part of a DNS response: response code, records, and the header flags AA, TC and AD."""

    rcode: int
    flags: int = 0
    records: tuple[Record, ...] = ()
    authority: tuple[Record, ...] = ()
    additional: tuple[Record, ...] = ()

    @property
    def sections(self) -> tuple[tuple[Record, ...], ...]:
        return self.records, self.authority, self.additional

    @property
    def is_error(self) -> bool:
        return self.rcode not in (NOERROR, NXDOMAIN)


class Question(Struct, frozen=True, gc=False):
    """The name, record type and flags of a DNS query: all that is sent to an upstream resolver and can affect its
    answer.
    """

    name: str
    type: int
    dnssec_ok: bool = False
    checking_disabled: bool = False


def address_record(name: str, address: str, ttl: int) -> Record:
    """Returns an A or AAAA record. Raises OSError if `address` is not an IP address."""
    if ":" in address:
        return Record(name, AAAA, ttl, socket.inet_pton(socket.AF_INET6, address))
    return Record(name, A, ttl, socket.inet_pton(socket.AF_INET, address))


def join_labels(labels: Iterable[bytes]) -> str:
    return ".".join([label.decode("latin-1").replace(".", LITERAL_DOT) for label in labels if label])


def is_valid_name(name: str) -> bool:
    """Returns whether a name and its labels have lengths that DNS allows."""
    if not name:
        return True
    return len(name) <= MAX_NAME_LENGTH and all(0 < len(label) <= MAX_LABEL_LENGTH for label in name.split("."))


def is_subdomain(name: str, zone: str) -> bool:
    """Returns whether `name` is `zone` or below it."""
    return not zone or name == zone or name.endswith("." + zone)


def suffixes(name: str) -> Iterator[str]:
    """Yields a DNS name and each of its parent domains, excluding the root."""
    while name:
        yield name
        name = name.partition(".")[2]
