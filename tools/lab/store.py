"""An external etcd cluster: members on their own hosts, with certificates from `skiff certs etcd`."""

import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from tests.support.hosts.host import SKIFF, Host


def make_certificates(directory: Path, hosts: Sequence[Host]) -> None:
    """Issues certificates for the hosts' current IPs; existing certificates and the CA are kept."""
    addresses = [host.address for host in hosts]
    subprocess.run([SKIFF, "certs", "etcd", directory, *addresses], check=True, capture_output=True)


def client_urls(members: Sequence[Host]) -> str:
    """Returns the value for --etcd-servers."""
    return ",".join(f"https://{host.address}:2379" for host in members)


def start(
    host: Host, certificates: Path, members: Sequence[Host], binary: str = "skiff", have_moved: bool = False
) -> None:
    """Starts an etcd member on the host, with its existing data if any.

    `binary` is `skiff` for our own datastore, or `etcd`, which cannot find members that `have_moved` while all were
    stopped.
    """
    host_certs = certificates / host.address
    ca = certificates / "ca.crt"
    client = f"https://{host.address}:2379"
    peer = f"https://{host.address}:2380"
    tls = (
        f"cert-file={host_certs}/server.crt",
        f"key-file={host_certs}/server.key",
        f"trusted-ca-file={ca}",
        "client-cert-auth",
    )
    flags = [
        f"--name={host.name}",
        f"--data-dir={host.directory / 'etcd'}",
        f"--listen-client-urls={client}",
        f"--advertise-client-urls={client}",
        f"--listen-peer-urls={peer}",
        f"--initial-advertise-peer-urls={peer}",
        "--initial-cluster=" + ",".join(f"{member.name}=https://{member.address}:2380" for member in members),
        *(f"--{prefix}{flag}" for prefix in ("", "peer-") for flag in tls),
    ]
    if binary == "skiff" and have_moved:
        addresses = host.directory / "members"
        addresses.write_text("".join(f"https://{member.address}:2380\n" for member in members))
        flags.append(f"--peer-hosts-file={addresses}")
    builtin_command = (sys.executable, "-m", "etcd_raft")
    host.start("etcd", *(builtin_command if binary == "skiff" else (binary,)), *flags)


def etcdctl(certificates: Path, members: Sequence[Host], *args: str) -> str:
    """Runs etcdctl on the first member's host. Returns what it prints."""
    pair = (f"--cert={certificates / 'client.crt'}", f"--key={certificates / 'client.key'}")
    flags = (f"--cacert={certificates / 'ca.crt'}", *pair, f"--endpoints={client_urls(members)}")
    return members[0].run("env", "ETCDCTL_API=3", "etcdctl", *flags, *args).stdout
