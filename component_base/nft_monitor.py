"""Receives the kernel's nftables notifications, so that components restore their rules as soon as they are removed.

Reloading a firewall usually runs `nft flush ruleset`. Changes by iptables-nft are reported, too; those by
iptables-legacy are not. `nft monitor` is not used, because it keeps a copy of the whole ruleset in memory.
The constants are from linux/netfilter/nf_tables.h and nfnetlink.h.
"""

import asyncio
import errno
import logging
import socket
import struct
from collections.abc import Callable, Iterator

log = logging.getLogger(__name__)

NETLINK_NETFILTER, NFNLGRP_NFTABLES = 12, 7
NFT_MSG_DELTABLE, NFT_MSG_NEWCHAIN, NFT_MSG_DELRULE = 0xA02, 0xA03, 0xA08
_TABLE_ATTRIBUTE = 1
#: The attribute with the chain's name, by message type. NEWCHAIN also reports a changed policy.
_CHAIN_ATTRIBUTE = {NFT_MSG_NEWCHAIN: 3, NFT_MSG_DELRULE: 2}
_NFGENMSG_BYTES = 4


async def watch_chain(table: str, chain: str, callback: Callable[[], object]) -> None:
    """Calls `callback` whenever a chain, in any family, may have lost rules or changed its policy, until cancelled.

    The caller's own changes and lost notifications cause calls, too, so it must check before it writes.
    If the kernel sends no notifications to this process, logs a warning and never calls.
    """
    loop = asyncio.get_running_loop()
    try:
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, NETLINK_NETFILTER) as kernel:
            kernel.bind((0, 1 << (NFNLGRP_NFTABLES - 1)))
            while True:
                # The reader is added each time, because uvloop drops it when the socket reports an overflow.
                readable = asyncio.Event()
                loop.add_reader(kernel.fileno(), readable.set)
                try:
                    await readable.wait()
                finally:
                    loop.remove_reader(kernel.fileno())
                if _drain(kernel, table, chain):
                    callback()
    except OSError as error:
        log.warning("cannot watch nftables table %s for changes: %s", table, error)
    await loop.create_future()


def _drain(kernel: socket.socket, table: str, chain: str) -> bool:
    """Reads all queued notifications, and returns whether one affects the chain or some were lost."""
    affected = False
    while True:
        try:
            data = kernel.recv(1 << 16)
        except BlockingIOError:
            return affected
        except OSError as error:
            if error.errno != errno.ENOBUFS:
                raise
            affected = True
        else:
            affected = affected or _affects(data, f"{table}\0".encode(), f"{chain}\0".encode())


def _affects(data: bytes, table: bytes, chain: bytes) -> bool:
    if table not in data:
        return False
    for kind, message in _split(data, "IH10x"):
        if kind == NFT_MSG_DELTABLE or kind in _CHAIN_ATTRIBUTE:
            attributes = dict(_split(message[_NFGENMSG_BYTES:], "HH"))
            is_chain = kind == NFT_MSG_DELTABLE or attributes.get(_CHAIN_ATTRIBUTE[kind]) == chain
            if is_chain and attributes.get(_TABLE_ATTRIBUTE) == table:
                return True
    return False


def _split(data: bytes, header: str) -> Iterator[tuple[int, bytes]]:
    """Yields the type and payload of netlink messages or attributes, whose header begins with length and type."""
    offset = 0
    while offset < len(data):
        length, kind = struct.unpack_from(header, data, offset)
        yield kind, data[offset + struct.calcsize(header) : offset + length]
        offset += (length + 3) & ~3
