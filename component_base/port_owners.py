"""Finds the local process that listens on a port, using the socket tables in /proc/net."""

import contextlib
import ipaddress
import os
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

#: The state of a socket that accepts: LISTEN for TCP; UDP sockets without a peer have 7 (TCP_CLOSE).
_LISTEN_STATES = {"tcp": "0A", "udp": "07"}
#: Sockets with one of these accept on all addresses.
WILDCARD_ADDRESSES = ("0.0.0.0", "::")


class ListeningSocket(NamedTuple):
    address: str
    port: int
    inode: str
    #: The user who has created it.
    uid: int


def find_listening_process(protocol: str, port: int, addresses: Iterable[str], proc: Path = Path("/proc")) -> str:
    """Returns `NAME (pid N)` of the process that listens on the port at any of the addresses, or "". Blocks."""
    candidates = {*addresses, *WILDCARD_ADDRESSES}
    for address, local_port, inode, _ in listening_sockets(protocol, proc):
        if local_port == port and address in candidates:
            for directory in proc.iterdir():
                if not directory.name.isdigit():
                    continue
                with contextlib.suppress(OSError):  # the process has exited
                    if any(os.readlink(entry) == f"socket:[{inode}]" for entry in (directory / "fd").iterdir()):
                        return f"{(directory / 'comm').read_text().strip()} (pid {directory.name})"
            return "a host process"
    return ""


def listening_sockets(protocol: str, proc: Path = Path("/proc")) -> Iterator[ListeningSocket]:
    """Yields each listening TCP or unconnected UDP socket. Blocks."""
    if protocol not in _LISTEN_STATES:
        return
    for table in (protocol, f"{protocol}6"):
        with contextlib.suppress(FileNotFoundError):  # a kernel without IPv6
            for line in (proc / "net" / table).read_text().splitlines()[1:]:
                fields = line.split()
                if fields[3] == _LISTEN_STATES[protocol]:
                    address, _, port = fields[1].partition(":")
                    yield ListeningSocket(_parse_hex_address(address), int(port, 16), fields[9], int(fields[7]))


def _parse_hex_address(text: str) -> str:
    """The kernel prints each 32-bit word in the machine's byte order."""
    words = [int(text[start : start + 8], 16) for start in range(0, len(text), 8)]
    packed = b"".join(word.to_bytes(4, sys.byteorder) for word in words)
    address = ipaddress.ip_address(packed)
    mapped = address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None
    return str(mapped or address)
