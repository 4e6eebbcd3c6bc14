"""Detects that the host at the other end of a TCP connection is unreachable.

A busy process may not respond, but its kernel acknowledges packets within milliseconds. So a host that acknowledges
nothing has lost power or network. The check costs one system call and no packet.
"""

import socket
import struct
from typing import Any, Final

#: A lost packet is repeated after 0.2 s, and acknowledged then.
ACK_TIMEOUT_SECONDS: Final = 0.3

#: Four fields of Linux' `struct tcp_info`: unanswered probes, packets that wait to be acknowledged, milliseconds since
#: the last acknowledgement, and how many bytes the peer accepts at present.
_TCP_INFO_FIELDS: Final = struct.Struct("3xB20xI28xI168xI")
_TCP_INFO: Final[int | None] = getattr(socket, "TCP_INFO", None)


def is_peer_unreachable(connection: Any) -> bool:
    """Returns whether data was sent on this socket and no TCP ACK has arrived for `ACK_TIMEOUT_SECONDS`.

    After an idle period the last ACK is always old, so call it only that long after the first new packet.
    """
    if _TCP_INFO is None or connection is None:  # uvloop has no socket for a TLS connection that was aborted
        return False
    try:
        tcp_info = connection.getsockopt(socket.IPPROTO_TCP, _TCP_INFO, _TCP_INFO_FIELDS.size)
    except (OSError, ValueError):  # the socket is closed (ValueError: by uvloop), or is not TCP
        return False
    probes, unacked, ms_since_ack, peer_window = _TCP_INFO_FIELDS.unpack(tcp_info.ljust(_TCP_INFO_FIELDS.size, b"\0"))
    # Packets dropped by a local firewall count as unsent, and the kernel then sends probes. It also probes a peer with
    # a zero window.
    is_blocked = probes and peer_window
    return bool(unacked or is_blocked) and ms_since_ack >= 1000 * ACK_TIMEOUT_SECONDS
