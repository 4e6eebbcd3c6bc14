"""Changes the MTU of running pods.

The CNI plugin sets it only for new pods, and a bridge silently drops frames that are too large for a port.
"""

import json
import logging

from component_base import links
from component_base.async_subprocesses import run_subprocess
from kubelet.entry import BRIDGE

log = logging.getLogger(__name__)


async def reconcile_pod_mtu(mtu: int) -> None:
    """Sets the MTU of the bridge and of both ends of its veth pairs. Logs errors; the next call retries."""
    if not links.index_of(BRIDGE):
        return
    try:
        outdated = [link for link in await links.run_ip_async("link") if link["mtu"] != mtu]
        ports = [link for link in outdated if link.get("master") == BRIDGE and "link_netnsid" in link]
        namespaces = await _namespaces() if ports else {}
        for port in ports:
            if path := namespaces.get(str(port["link_netnsid"])):
                await _set_pair(port["ifname"], path, mtu)
        if ports or any(link["ifname"] == BRIDGE for link in outdated):
            await links.run_ip_async("link", "set", BRIDGE, "mtu", str(mtu))
    except (OSError, ValueError) as error:
        log.warning("cannot set the pods' MTU to %d: %s", mtu, error)


async def _namespaces() -> dict[str, str]:
    """Returns the path of each network namespace that has a process, by its netnsid."""
    result = await run_subprocess(["lsns", "--type=net", "--list", "--json", "--output=NETNSID,PATH"], timeout=30)
    if result.code != 0:
        raise OSError(f"lsns: {result.stderr.decode(errors='replace').strip()}")
    listed = json.loads(result.stdout or b"null")
    return {str(entry["netnsid"]): entry["path"] for entry in listed["namespaces"]} if listed else {}


async def _set_pair(port: str, namespace: str, mtu: int) -> None:
    try:
        await links.run_ip_async("link", "set", "eth0", "mtu", str(mtu), namespace=namespace)
        await links.run_ip_async("link", "set", port, "mtu", str(mtu))  # last, since it marks the pair as done
    except OSError as error:
        log.info("cannot set the MTU of %s, whose pod may have exited: %s", port, error)
