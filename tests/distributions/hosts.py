"""Test hosts with the root file system of another distribution, on which skiff is installed from its tarball."""

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from skiff.node.config.settings import DEFAULT_STATE
from tests.support.hosts.build_cache import build
from tests.support.hosts.host import COMMAND_TIMEOUT, Host
from tests.support.hosts.network import Lan, state_directories
from tests.support.hosts.system import ForeignSystem

INSTALLATION = "/opt/skiff-cluster/current"


def install(host: Host, release: Path) -> None:
    """Installs the tarball as the manual says."""
    archive = subprocess.check_output(["tar", "-c", "-C", release.parent, release.name])
    script = "tar -x -C /root && /root/skiff/setup install && rm -r /root/skiff"
    subprocess.run(host.command("sh", "-c", script), input=archive, check=True)


class DistributionLan(Lan):
    def __init__(self, directory: Path, net: str) -> None:
        super().__init__(directory.name, net)
        self.hosts: list[Host] = []
        self.directory = directory

    def add_host(self, name: str, release: Path, *, old: bool = False) -> Host:
        """Boots a host of tests/vm/minimal.sh, and installs skiff. Afterwards, its /usr is read-only."""
        system = ForeignSystem(self.directory / name, build("minimal", "old") if old else build("minimal"))
        path = {"PATH": "/usr/local/bin:/usr/sbin:/usr/bin"}
        address = f"{self.net}.{10 + len(self.hosts)}"
        host = Host(DEFAULT_STATE, name, path, namespace=f"{self.name}-{name}", address=address, system=system)
        self.hosts.append(host)
        self.add(host)
        if old and (nft := os.environ.get("OLD_NFT")):  # no distribution that we can download has this version
            subprocess.run(["cp", "-a", f"{nft}/.", host.path("/usr/local")], check=True)
            host.sh("ldconfig && ln -s /usr/local/sbin/nft /usr/sbin/nft")
        install(host, release)
        host.sh("mount --bind /usr /usr && mount -o remount,bind,ro /usr")
        return host

    def add_client(self) -> Host:
        """Adds a host with this machine's programs, such as curl."""
        client = self.host("client", 100)
        client.own_identity = False
        self.hosts.append(client)
        self.add(client)
        return client


@contextmanager
def distribution_lan(net: str) -> Iterator[DistributionLan]:
    with state_directories() as directory:
        lan = DistributionLan(directory, net)
        try:
            lan.create([])
            yield lan
        finally:
            try:
                print(*(host.logs() for host in lan.hosts), sep="\n")
            finally:  # a guest whose kernel has crashed raises an error instead
                lan.close(lan.hosts)


def skiff(host: Host, *words: str, check: bool = True) -> subprocess.CompletedProcess[str]:
    result = host.run("skiff", *words, check=False, timeout=COMMAND_TIMEOUT)
    if "--output=json" not in words:
        print(f"{host.name}# skiff {' '.join(words)[:100]}\n{result.stdout}{result.stderr}", flush=True)
    assert not (check and result.returncode), result.stdout + result.stderr
    return result


def skiffctl(host: Host, *words: str, stdin: str = "") -> str:
    return host.run("skiffctl", f"--kubeconfig={DEFAULT_STATE}/kubeconfig/admin.conf", *words, input=stdin).stdout


def doctor(host: Host, *flags: str) -> dict[str, Any]:
    """Returns the findings of `skiff doctor` by their subjects."""
    result = skiff(host, "doctor", "--output=json", "--timeout=300s", *flags, check=False)
    assert result.stdout, result.stderr
    report = json.loads(result.stdout)
    return {finding["subject"]: finding for finding in report["findings"]}
