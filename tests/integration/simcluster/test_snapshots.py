"""Copies of a snapshot have all of its state, and share nothing with each other or with the original."""

import queue

import pytest

from skiff.testing import Cluster, ClusterFactory, Container, Snapshot
from tests.integration.simcluster.test_pod_dependencies import MOUNT, pod

#: Large enough for the apiserver to handle it in a thread, which a fork does not inherit.
LARGE = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"generateName": "large"}, "data": {"x": "x" * 600_000}}


def use_ports_and_threads(cluster: Cluster, text: str, cpu: str) -> None:
    cluster.simulate_pods(logs=text, ports={80: "page"}, cpu=cpu)
    assert cluster.read_subresource("pod/web", "log") == f"{text}\n"
    assert cluster.read_subresource("pod/web:80", "proxy/") == "page"
    assert cluster.list("pods.metrics.k8s.io")[0]["containers"][0]["usage"]["cpu"] in (cpu, cpu[:-1] + "000000n")
    cluster.create(LARGE)


@pytest.fixture(scope="module")
def cluster_snapshot(cluster_factory: ClusterFactory) -> Snapshot:
    with cluster_factory() as cluster:
        cluster.create(pod("web"))
        cluster.wait("pod/web", "Ready")
        use_ports_and_threads(cluster, "original", "1m")
        snapshot = cluster.snapshot()
        use_ports_and_threads(cluster, "after the snapshot", "2m")
        return snapshot


@pytest.mark.slow
def test_copies_are_independent(cluster: Cluster, cluster_snapshot: Snapshot, cluster_factory: ClusterFactory) -> None:
    use_ports_and_threads(cluster, "first", "3m")
    with cluster_factory(cluster_snapshot) as other:
        assert other.read_subresource("pod/web", "log") == "original\n"
        assert len(other.list("configmaps")) == len(cluster.list("configmaps")) - 1
        other.delete("pod/web")
        other.wait("pod/web", "deleted")
    assert cluster.get("pod/web")


def test_local_containers_restart_with_copied_volumes(cluster: Cluster, cluster_factory: ClusterFactory) -> None:
    starts: queue.Queue[str] = queue.Queue()

    def count_starts(container: Container) -> None:
        with container.path("/etc/db/starts").open("a") as file:
            file.write("x")
        starts.put(container.path("/etc/db/starts").read_text())
        container.stopped.wait()

    cluster.register_image("counter", count_starts)
    cluster.create(pod("counter", {"image": "counter", **MOUNT}, volumes=[{"name": "v", "emptyDir": {}}]))
    assert starts.get(timeout=30) == "x"
    snapshot = cluster.snapshot()
    for _ in range(2):
        with cluster_factory(snapshot):
            assert starts.get(timeout=30) == "xx"
