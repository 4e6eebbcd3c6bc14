"""Both control planes, each an apiserver with its datastore, with equal flags and one set of certificates."""

import os
import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from component_base.processes import child_pids
from tests.integration.components import MASTERS, Certificates
from tools.bench.control_plane import ControlPlane
from tools.compare.exchange import Peer

NAMESPACE = "compare"
#: On in 1.37 and here, but not by default in 1.36.
GATES = "--feature-gates=MaxUnavailableStatefulSet=true,ClusterTrustBundle=true,ClusterTrustBundleProjection=true"
BINARIES = ("kube-apiserver", "etcd")
SCENARIO_BINARIES = (*BINARIES, "kube-controller-manager", "kube-scheduler")


def apiserver_flags(upstream: Path | None, emulated_version: str) -> tuple[str, ...]:
    """Returns the flags that bring upstream's apiserver, or ours if `upstream` is None, close to the other one."""
    if not emulated_version:
        return (GATES,)
    return () if upstream else (f"--emulated-version={emulated_version}",)


@contextmanager
def start_both(directory: Path, upstream: Path | None, emulated_version: str = "") -> Iterator[tuple[Peer, Peer]]:
    """Starts both control planes and yields (ours, upstream's).

    Without a directory of upstream binaries, both are ours.
    """
    certificates = Certificates.create(directory / "pki", MASTERS)
    with ExitStack() as stack:
        peers = []
        for name, binaries in (("ours", None), ("upstream", upstream)):
            flags = apiserver_flags(binaries, emulated_version)
            plane = ControlPlane(
                directory / name, binaries, "--allow-privileged=true", *flags, certificates=certificates
            )
            stack.enter_context(plane).make_namespace(NAMESPACE)
            peers.append(Peer(name, int(plane.server.url.rpartition(":")[2]), plane.server.tls()))
        yield peers[0], peers[1]


def stop_all() -> None:
    """Kills all child processes, so that no thread keeps waiting for a response."""
    for child in child_pids(os.getpid()):
        with suppress(ProcessLookupError):
            os.kill(child, signal.SIGKILL)  # upstream's apiserver exits slowly without etcd
