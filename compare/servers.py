"""Both control planes, each an apiserver with its datastore, with equal flags and one set of certificates."""

import os
import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from bench.plane import Plane
from compare.exchange import Peer
from component_base.processes import children
from tests.integration.cluster_parts import MASTERS, Certificates

NAMESPACE = "compare"
#: On in 1.37 and here, but not by default in 1.36.
GATES = "--feature-gates=MaxUnavailableStatefulSet=true,ClusterTrustBundle=true,ClusterTrustBundleProjection=true"
PROGRAMS = ("kube-apiserver", "kube-controller-manager", "etcd")


@contextmanager
def pair(folder: Path, upstream: Path | None) -> Iterator[tuple[Peer, Peer]]:
    """Starts both control planes and yields (ours, upstream's).

    Without a directory of upstream binaries, both are ours.
    """
    certificates = Certificates.create(folder / "pki", MASTERS)
    with ExitStack() as stack:
        peers = []
        for name, programs in (("ours", None), ("upstream", upstream)):
            plane = Plane(folder / name, programs, "--allow-privileged=true", GATES, certificates=certificates)
            stack.enter_context(plane).make_namespace(NAMESPACE)
            peers.append(Peer(name, int(plane.server.url.rpartition(":")[2]), plane.server.tls()))
        yield peers[0], peers[1]


def stop_all() -> None:
    """Kills all child processes, so that no thread keeps waiting for a response."""
    for child in children(os.getpid()):
        with suppress(ProcessLookupError):
            os.kill(child, signal.SIGKILL)  # upstream's apiserver exits slowly without etcd
