"""Changes the MTU of running pods.

The CNI plugin sets it only for new pods, and a bridge silently drops frames that are too large for a port.
"""

import json
import logging
import socket
from typing import Any

from component_base.async_subprocesses import run_subprocess
from kubelet.entry import BRIDGE

log = logging.getLogger(__name__)


async def reconcile_pod_mtu(mtu: int) -> None:
    """Sets the MTU of the bridge and of both ends of its veth pairs. Logs errors; the next call retries."""
    try:
        socket.if_nametoindex(BRIDGE)
    except OSError:
        return
    try:
        links = [link for link in await _run("ip", "-json", "link") if link["mtu"] != mtu]
        ports = [link for link in links if link.get("master") == BRIDGE and "link_netnsid" in link]
        namespaces = await _namespaces() if ports else {}
        for port in ports:
            if path := namespaces.get(str(port["link_netnsid"])):
                await _set_pair(port["ifname"], path, mtu)
        if ports or any(link["ifname"] == BRIDGE for link in links):
            await _run("ip", "link", "set", BRIDGE, "mtu", str(mtu))
    except (OSError, ValueError) as error:
        log.warning("cannot set the pods' MTU to %d: %s", mtu, error)


async def _namespaces() -> dict[str, str]:
    """Returns the path of each network namespace that has a process, by its netnsid."""
    listed = await _run("lsns", "--type=net", "--list", "--json", "--output=NETNSID,PATH")
    return {str(entry["netnsid"]): entry["path"] for entry in listed["namespaces"]} if listed else {}


async def _set_pair(port: str, namespace: str, mtu: int) -> None:
    try:
        await _run("nsenter", f"--net={namespace}", "ip", "link", "set", "eth0", "mtu", str(mtu))
        await _run("ip", "link", "set", port, "mtu", str(mtu))  # last, since it marks the pair as done
    except OSError as error:
        log.info("cannot set the MTU of %s, whose pod may have exited: %s", port, error)


async def _run(*command: str) -> Any:
    result = await run_subprocess(command, timeout=30)
    if result.code != 0:
        raise OSError(f"{command[0]}: {result.stderr.decode(errors='replace').strip()}")
    return json.loads(result.stdout or b"null")
