"""Connects test hosts: a `Switch` for any topology, and `lan_hosts` for the usual one."""

import hashlib
import os
import shutil
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

from tests.support.hosts.guest import Guest, GuestSpec
from tests.support.hosts.host import NO_DIRECTORY, Host
from tests.support.hosts.packages import derive_package


class Switch(Host):
    """A host with one bridge for each network segment."""

    def __init__(self, namespace: str) -> None:
        super().__init__(NO_DIRECTORY, "switch", namespace=namespace)

    def connect(self, host: Host, addresses: str, device: str = "eth0", segment: str = "lan") -> None:
        """Plugs a new device of the host into a segment. It has the same MAC address at each boot.

        `addresses` looks like "192.168.1.10/24 fd00:1::10/64".
        """
        mac = _mac(host, device)
        self.disconnect(host, device)  # the kernel removes the devices of a deleted namespace only later
        self.ip(f"link add name {segment} up type bridge", check=False)
        peer = f"name {device} address {mac.hex(':')} netns {host.namespace}"
        self.ip(f"link add p{mac.hex()} master {segment} up type veth peer {peer}")
        lines = [f"address add {ip} dev {device} {'nodad' if ':' in ip else ''}" for ip in addresses.split()]
        host.ip(*lines, f"link set dev {device} up")

    def disconnect(self, host: Host, device: str = "eth0") -> None:
        """Deletes the host's device, if it exists."""
        self.ip(f"link delete p{_mac(host, device).hex()}", check=False)

    def set_port(self, host: Host, *, up: bool) -> None:
        """Pulls the cable of the host's eth0, or plugs it in again."""
        self.ip(f"link set p{_mac(host, 'eth0').hex()} {'up' if up else 'down'}")

    def filter(self, rule: str) -> None:
        """Applies an nftables rule to all frames between hosts."""
        self.nft(f"table bridge filter {{\nchain frames {{ type filter hook forward priority 0; {rule}; }}\n}}")


def _mac(host: Host, device: str) -> bytes:
    return b"\x02" + hashlib.sha256(f"{host.namespace}/{device}".encode()).digest()[:5]


class Lan:
    """One /24, whose first three octets are `net`. Namespaces start with `name`, by which any process finds them."""

    def __init__(self, name: str, net: str) -> None:
        self.name = name
        self.net = net
        self.switch = Switch(f"{name}-lan")

    def host(self, name: str, last_octet: int, directory: Path = NO_DIRECTORY) -> Host:
        """Describes a host for `create`."""
        address = f"{self.net}.{last_octet}"
        return Host(directory, name, namespace=f"{self.name}-{name}", address=address, own_identity=True)

    def create(self, hosts: Sequence[Host], gateway: str = "") -> None:
        self.switch.create()
        for host in hosts:
            self.add(host, gateway)

    def add(self, host: Host, gateway: str = "") -> None:
        """Creates and connects a host. Without a gateway, its default route leads nowhere."""
        if isinstance(host, Guest):
            self.switch.connect(host.create(gateway).outside, "")
            host.outside.ip("link set eth0 master cable")
            host.boot()
            return
        host.create().sh("echo 1 > /proc/sys/net/ipv4/conf/all/arp_notify")  # announces addresses, as DHCP clients do
        self.switch.connect(host, f"{host.address}/24")
        host.ip(f"route add default via {gateway}" if gateway else "route add default dev eth0")

    def close(self, hosts: Sequence[Host]) -> None:
        with ExitStack() as stack:  # closes the others too if a guest reports a crash
            for host in (self.switch, *reversed(hosts)):
                stack.callback(host.close)


@contextmanager
def state_directories() -> Iterator[Path]:
    """Yields a temporary parent for state directories. It is short, since socket paths are limited to 108 bytes."""
    directory = Path(tempfile.mkdtemp(prefix="skiff-", dir="/var/lib"))
    directory.chmod(0o711)  # pods with users of their own pass through it
    try:
        yield directory
    finally:
        shutil.rmtree(directory, ignore_errors=True)


@contextmanager
def lan_hosts(net: str, *names: str, guests: Mapping[str, GuestSpec] | None = None) -> Iterator[list[Host]]:
    """Yields hosts with the addresses `net`.1, `net`.2 and so on. Afterwards, removes those then in the list.

    The hosts named in `guests` have their own kernel. The default is SKIFF_TEST_GUESTS: names with commas, or "all".
    """
    if guests is None:
        chosen = os.environ.get("SKIFF_TEST_GUESTS", "").split(",")
        guests = {name: GuestSpec() for name in names if name in chosen or chosen == ["all"]}
    with state_directories() as directory:
        lan = Lan(directory.name, net)
        hosts = [lan.host(name, number, directory / name) for number, name in enumerate(names, 1)]
        try:
            default_package = None if all(spec.package for spec in guests.values()) else derive_package(directory)
            for name, spec in guests.items():
                index = names.index(name)
                hosts[index] = Guest(hosts[index], replace(spec, package=spec.package or default_package))
            lan.create(hosts)
            yield hosts
        finally:
            for host in hosts:
                host.lose_power()
            for host in hosts:
                if (host.directory / "kubelet").exists():  # containers leave mounts
                    host.delete_node()
            lan.close(hosts)


@contextmanager
def single_guest(spec: GuestSpec | None = None, net: str = "10.89.79") -> Iterator[Guest]:
    """Yields one host with its own kernel, at the address `net`.1."""
    with lan_hosts(net, "guest", guests={"guest": spec or GuestSpec()}) as [guest]:
        assert isinstance(guest, Guest)
        yield guest
