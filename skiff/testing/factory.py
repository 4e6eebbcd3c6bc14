"""Starts the clusters of a test run."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from skiff.testing.cluster import Cluster, ClusterError
from skiff.testing.fork_server import ForkServer
from skiff.testing.kubeconfig import use_kubeconfig
from skiff.testing.rbac import Permission
from skiff.testing.snapshot import Snapshot


class ClusterFactory:
    """The value of the fixture `cluster_factory`. `with cluster_factory(snapshot=None) as cluster` starts a cluster.

    It is a copy of `snapshot`, or else empty. KUBECONFIG points to it during the block, and it is shut down at the end.
    """

    def __init__(self, server: ForkServer, permissions: set[Permission] | None = None) -> None:
        """Each cluster's RBAC usage is added to `permissions`, if given."""
        self._server = server
        self._permissions = permissions
        self._clusters: list[Cluster] = []

    @contextlib.contextmanager
    def __call__(self, snapshot: Snapshot | None = None, directory: Path | None = None) -> Iterator[Cluster]:
        """Runs a cluster for a `with` block. Its kubeconfig goes to `directory`. Raises ClusterError."""
        if not isinstance(snapshot, Snapshot | None):
            raise TypeError(f"expected the result of cluster.snapshot(), not a {type(snapshot).__name__}")
        try:
            cluster = Cluster(None if snapshot else self._server.connect(), directory, snapshot=snapshot)
        except (ClusterError, OSError) as error:
            raise ClusterError(f"cannot start the cluster: {self._server.output() or repr(error)}") from None
        self._clusters.append(cluster)
        with cluster, use_kubeconfig(cluster.kubeconfig):
            try:
                yield cluster
            except Exception as error:
                error.add_note(self._diagnose(cluster))  # the cluster is gone by the time pytest makes its report
                raise
            finally:
                self._clusters.remove(cluster)
                if self._permissions is not None:
                    with contextlib.suppress(ClusterError, OSError):  # the test has closed it
                        self._permissions.update(cluster.permissions())

    def diagnostics(self) -> list[str]:
        """Returns `Cluster.diagnostics` of each running cluster."""
        return [self._diagnose(cluster) for cluster in self._clusters]

    def _diagnose(self, cluster: Cluster) -> str:
        try:
            return cluster.diagnostics()
        except (ClusterError, OSError):
            return f"The cluster has exited.\n{self._server.output()}"
