"""Builds gratuitous ARP frames, which announce the owner of an IP address."""

import socket
import struct

BROADCAST_MAC = b"\xff" * 6
ETHERNET, IPV4, ARP, REQUEST = 1, 0x0800, 0x0806, 1


def build_gratuitous_arp(mac: bytes, address: str) -> bytes:
    """Builds an Ethernet frame with an ARP request of `address` for itself (RFC 5227, section 3)."""
    packed = socket.inet_aton(address)
    header = struct.pack("!HHHBBH", ARP, ETHERNET, IPV4, len(mac), len(packed), REQUEST)
    return BROADCAST_MAC + mac + header + mac + packed + bytes(6) + packed
