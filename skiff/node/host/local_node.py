"""Recognizes this host among a cluster's nodes."""

import socket
from contextlib import suppress
from pathlib import Path
from typing import Any


def is_this_host(node: dict[str, Any]) -> bool:
    """Returns whether a Node reports this host's boot ID and one of its addresses."""
    status = node.get("status", {})
    if status.get("nodeInfo", {}).get("bootID") != Path("/proc/sys/kernel/random/boot_id").read_text().strip():
        return False
    # Nodes in containers and network namespaces share the boot ID.
    for address in (entry["address"] for entry in status.get("addresses", []) if entry["type"] == "InternalIP"):
        with suppress(OSError), socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as probe:
            probe.bind((address, 0))
            return True
    return False
