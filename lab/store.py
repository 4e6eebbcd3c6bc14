"""An external etcd cluster: members on their own hosts, with certificates from `skiff certs store`."""

import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from lab.hosts import SKIFF, Host


def make_certificates(folder: Path, hosts: Sequence[Host]) -> None:
    """Issues certificates for the hosts' current IPs; existing certificates and the CA are kept."""
    addresses = [host.address for host in hosts]
    subprocess.run([SKIFF, "certs", "store", folder, *addresses], check=True, capture_output=True)


def urls(members: Sequence[Host]) -> str:
    """Returns the value for --etcd-servers."""
    return ",".join(f"https://{host.address}:2379" for host in members)


def start(
    host: Host, certificates: Path, members: Sequence[Host], program: str = "skiff", have_moved: bool = False
) -> None:
    """Starts an etcd member on the host, with its existing data if any.

    `binary` is `skiff` for our own datastore, or `etcd`, which cannot find members that `have_moved` while all were
    stopped.
    """
    own, ca = certificates / host.address, certificates / "ca.crt"
    client, peer = f"https://{host.address}:2379", f"https://{host.address}:2380"
    tls = f"cert-file={own}/server.crt", f"key-file={own}/server.key", f"trusted-ca-file={ca}", "client-cert-auth"
    flags = [
        f"--name={host.name}",
        f"--data-dir={host.folder / 'etcd'}",
        f"--listen-client-urls={client}",
        f"--advertise-client-urls={client}",
        f"--listen-peer-urls={peer}",
        f"--initial-advertise-peer-urls={peer}",
        "--initial-cluster=" + ",".join(f"{one.name}=https://{one.address}:2380" for one in members),
        *(f"--{prefix}{flag}" for prefix in ("", "peer-") for flag in tls),
    ]
    if program == "skiff" and have_moved:
        addresses = host.folder / "members"
        addresses.write_text("".join(f"https://{one.address}:2380\n" for one in members))
        flags.append(f"--peer-hosts-file={addresses}")
    own_program = (sys.executable, "-m", "etcd_raft")
    host.start("etcd", *(own_program if program == "skiff" else (program,)), *flags)


def etcdctl(certificates: Path, members: Sequence[Host], *words: str) -> str:
    """Runs etcdctl on the first member's host. Returns what it prints."""
    pair = (f"--cert={certificates / 'client.crt'}", f"--key={certificates / 'client.key'}")
    flags = (f"--cacert={certificates / 'ca.crt'}", *pair, f"--endpoints={urls(members)}")
    return members[0].run("env", "ETCDCTL_API=3", "etcdctl", *flags, *words)
