"""Chooses a node's IP addresses.

An address from --node-ip is never replaced. A detected address is replaced once the host has lost it: by the new
address of the interface through which the node joined, or else by the source address of the default route.
"""

from collections.abc import Callable, Iterable, Sequence
from ipaddress import ip_address

from msgspec.structs import replace

from component_base.clock import Clock
from component_base.hosts import default_route_ip, is_local_ip
from component_base.polling import poll
from skiff.errors import CommandError
from skiff.node.config.settings import ClusterSettings
from skiff.node.host import fallback_address, interfaces, preflight

#: The value of --node-ip that returns to detection.
AUTO = "auto"
WAIT_SECONDS = 30.0


def parse(flag: str) -> list[str]:
    """Returns the addresses of --node-ip in canonical form. Raises CommandError."""
    try:
        return [str(ip_address(part.strip())) for part in flag.split(",") if part.strip() and flag != AUTO]
    except ValueError as error:
        raise CommandError(f"--node-ip: {error}") from None


def select(node: ClusterSettings, flag: str = "", server: str = "") -> ClusterSettings:
    """Returns the settings with an address for each IP family of the cluster. Blocks. Raises CommandError.

    `flag` is the value of --node-ip. `server` is the URL at which the node joins a cluster.
    """
    flag_ips = parse(flag)
    if flag == AUTO:
        node = replace(node, node_ip="", second_ip="", explicit_node_ips=(), node_interface="")
        server = server or (node.server if node.role == "worker" else "")
    sources = interfaces.source_addresses_for_url(server) if server and not node.node_ip else []
    if sources and sources[0] != default_route_ip(ip_address(sources[0]).version):
        node = replace(node, node_interface=interfaces.interface_with_address(sources[0]))
    chosen = []
    explicit = []
    for version in node.ip_versions:
        previous = _of_version(node.node_ips, version)
        if address := _of_version([*flag_ips, *node.explicit_node_ips], version):
            explicit.append(address)
        else:
            address = _of_version(sources, version) or _detect(node, previous, version)
        # The host holds a missing IPv4 address on its loopback interface, so that the components can start.
        can_be_held = version == 4 and address in (previous, fallback_address.OFFLINE_IP)
        if not can_be_held and (address != previous or address in explicit) and not is_local_ip(address):
            raise CommandError(f"--node-ip: this host has no address {address}; `ip address` lists its addresses")
        chosen.append(address)
    if unused := [address for address in flag_ips if address not in chosen]:
        raise CommandError(f"--node-ip: {unused[0]} does not match the IP families of --pod-cidr {node.pod_cidr}")
    return replace(node, node_ip=chosen[0], second_ip="".join(chosen[1:]), explicit_node_ips=tuple(explicit))


def _of_version(addresses: Iterable[str], version: int) -> str:
    return next((address for address in addresses if address and (":" in address) == (version == 6)), "")


def replacement_node_ip(node: ClusterSettings, version: int) -> str:
    """Returns the address of IP version `version` to use if the host has lost its auto-detected node IP, or "" if there
    is none.
    """
    if node.node_interface:
        return interfaces.interface_address(node.node_interface, version)
    return preflight.primary_ip(version, preflight.VIRTUAL_INTERFACES) or ""


def _detect(node: ClusterSettings, previous: str, version: int) -> str:
    if is_local_ip(previous) and not fallback_address.is_fallback(previous):
        return previous
    if (
        address := replacement_node_ip(node, version)
        or previous
        or preflight.primary_ip(version, preflight.VIRTUAL_INTERFACES)
    ):
        return address
    if version == node.ip_versions[0] == 4:
        return fallback_address.OFFLINE_IP
    raise CommandError(f"--node-ip: {preflight.missing_address_message(version)}; assign one, then try again")


def for_restore(node: ClusterSettings, flag: str) -> ClusterSettings:
    """Returns the settings from a backup with node IPs that are valid on this host, since the backup may come from
    another one.

    `flag` is the value of --node-ip.
    """
    explicit = tuple(filter(is_local_ip, node.explicit_node_ips))
    interface = node.node_interface if is_local_ip(node.node_ip) else ""
    return select(replace(node, explicit_node_ips=explicit, node_interface=interface), flag)


def check_reachable_from_pods(flag: str, pods: bool, existing: ClusterSettings | None) -> None:
    """Raises CommandError if a node that runs pods is given a loopback address."""
    for address in set(parse(flag)) - set(existing.node_ips if existing else ()):
        if (existing.pods if existing else pods) and (
            ip_address(address).is_loopback or ip_address(address).is_unspecified
        ):
            raise CommandError(
                f"--node-ip: pods cannot reach the API or DNS at {address}; omit the flag, even without a network"
            )


async def wait_for(addresses: Sequence[str], clock: Clock, report: Callable[[str], None]) -> None:
    """Waits up to `WAIT_SECONDS` until the host has these addresses, since a VPN or second link may come up late."""
    attempts = poll(clock, 0.5, WAIT_SECONDS)
    for address in addresses:
        if not is_local_ip(address) and address != fallback_address.OFFLINE_IP:
            report(f"waiting up to {WAIT_SECONDS:.0f} s for this host to get the node IP {address}")
            async for _ in attempts:
                if is_local_ip(address):
                    break
