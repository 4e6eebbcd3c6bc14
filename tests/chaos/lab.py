"""Three members, each in its own network namespace on one bridge; the test and the clients use the bridge, too.

Messages between members can be blocked in either direction, while clients still reach all members. Needs root.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.integration.etcd_raft.processes import Credentials, MemberProcess
from tests.support.hosts.host import Host, unique_name
from tests.support.hosts.network import Lan

NETWORK = "10.197.3"


def drop_inbound(node: Host, *sources: Host) -> None:
    node.sh(f"iptables -w -A INPUT -s {','.join(source.address for source in sources)} -j DROP")


def drop_outbound(node: Host, *targets: Host) -> None:
    node.sh(f"iptables -w -A OUTPUT -d {','.join(target.address for target in targets)} -j DROP")


class Lab:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.lan = Lan(unique_name("chaos"), NETWORK)
        self.client = self.lan.host("client", 254)
        self.nodes = [self.lan.host(f"m{number}", number) for number in (1, 2, 3, 4)]
        self.credentials = Credentials(directory, [self.client.address, *(node.address for node in self.nodes)])
        self.members: list[MemberProcess] = []

    def member(self, number: int, directory: Path | None = None, flags: Sequence[str] = ()) -> MemberProcess:
        node = self.nodes[number - 1]
        form = "--peer-thread=off" if number == 3 else "--peer-thread=on"  # both, whatever cores the machine has
        created = MemberProcess.make(f"m{number}", directory or self.directory, self.credentials, form, *flags)
        created.host, created.prefix = node.address, tuple(node.prefix)
        return created

    def node(self, member: MemberProcess) -> Host:
        return next(node for node in self.nodes if node.address == member.host)

    def others(self, member: MemberProcess) -> list[Host]:
        return [node for node in self.nodes if node.address != member.host]

    def heal(self) -> None:
        for node in self.nodes:
            node.sh("iptables -w -F")
            self.lan.switch.set_port(node, up=True)

    @property
    def cluster(self) -> str:
        return ",".join(f"{member.name}={member.peer_url}" for member in self.members)


@contextmanager
def laboratory(directory: Path) -> Iterator[Lab]:
    """Creates the hosts, and runs the test on that of the clients."""
    lab = Lab(directory)
    hosts = [lab.client, *lab.nodes]
    try:
        lab.lan.create(hosts)
        with lab.client.entered():
            yield lab
    finally:
        for member in lab.members:
            member.end()
        lab.lan.close(hosts)
