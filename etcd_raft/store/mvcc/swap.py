"""The transaction with which apiservers write an object, upstream's as well as ours: if the key was last written at a
given revision, put a value, otherwise (this part is optional) get the key.

Nearly all writes of a cluster have this form. Read by hand, one takes a fraction of the time of a general transaction.
"""

from typing import Final

from component_base.varints import varint
from etcd_raft.store.lease.table import LeaseTable
from etcd_raft.store.mvcc.keyspace import Keyspace
from etcd_raft.store.mvcc.record import ApplyResult

#: The comparison begins so: its target is the revision of the last change; `result` is left out, which means "equal".
_BY_MOD_REVISION: Final = b"\x10\x02\x1a"
#: The lengths around a longer key may take two bytes; such transactions are read in the general way.
_MAX_KEY_BYTES: Final = 110


def parse_compare_and_swap(request: bytes) -> tuple[bytes, int, int, int, int] | None:
    """Parses the compare-and-swap etcd transaction with which apiservers write objects.

    Returns (key, expected revision, value start offset, value end offset, lease), or None for any other transaction.
    `request` is a type byte followed by the encoded TxnRequest.
    """
    try:
        return _parse(request)
    except IndexError:  # truncated, or another form
        return None


def _parse(request: bytes) -> tuple[bytes, int, int, int, int] | None:
    if request[1] != 0x0A or request[3:6] != _BY_MOD_REVISION or not 0 < request[6] <= _MAX_KEY_BYTES:
        return None
    sized_key = request[6 : 7 + request[6]]  # the key after its length, as it must be repeated below
    position = 6 + len(sized_key)
    expected, position = _read_tagged_varint(request, position, 0x30)
    if position != 3 + request[2]:
        return None
    size, position = _read_tagged_varint(request, position, 0x12)
    success_end = position + size
    size, position = _read_tagged_varint(request, position, 0x12)
    value = position + 1 + len(sized_key)
    if position + size != success_end or request[position] != 0x0A or request[position + 1 : value] != sized_key:
        return None
    size, value = _read_tagged_varint(request, value, 0x12)
    end = value + size
    lease = 0
    position = value + size
    if end < success_end:
        lease, position = _read_tagged_varint(request, end, 0x18)
    if position != success_end or (position != len(request) and request[position:] != _encode_failure_range(sized_key)):
        return None
    return sized_key[1:], expected, value, end, lease


def _read_tagged_varint(request: bytes, position: int, tag: int) -> tuple[int, int]:
    """The varint after this tag, and the position after it. Raises IndexError if there is another tag, or if the number
    is longer than it must be: protobuf rejects some of these, and every member has to read an entry of the log.
    """
    if request[position] != tag:
        raise IndexError
    value = 0
    for shift in range(0, 63, 7):
        position += 1
        byte = request[position]
        value |= (byte & 127) << shift
        if byte < 128:
            if shift and not byte:
                break
            return value, position + 1
    raise IndexError


def _encode_failure_range(sized_key: bytes) -> bytes:
    """`TxnRequest.failure` with a RangeRequest of this key."""
    size = len(sized_key)
    return bytes((0x1A, size + 3, 0x0A, size + 1, 0x0A)) + sized_key


def apply_compare_and_swap(keyspace: Keyspace, leases: LeaseTable, request: bytes) -> ApplyResult | None:
    """Applies a compare-and-swap transaction on the fast path.

    Returns None if it has another form or would write nothing; `transaction.transact` must then handle it.
    """
    parsed = parse_compare_and_swap(request)
    if parsed is None:
        return None
    key, expected, start, end, lease = parsed
    old = keyspace.live.get(key)
    if (old.mod if old is not None else 0) != expected or (lease and lease not in leases.leases):
        return None
    record, _ = keyspace.put(key, request[start:end], lease, keyspace.revision + 1)
    keyspace.commit((record,))
    old_lease = old.lease if old is not None else 0
    if old_lease != lease:
        leases.reattach(record.key, old_lease, lease)
    encoded_revision = varint(record.mod)
    size = len(encoded_revision)
    # Succeeded; a response with a PutResponse whose header has only the revision.
    return ApplyResult(
        record.mod, bytes((0x10, 1, 0x1A, size + 5, 0x12, size + 3, 0x0A, size + 1, 0x18)) + encoded_revision
    )
