"""Stopping a node follows the kubelet's rules, and a second cluster on the host does not harm the first."""

from __future__ import annotations

import json
import os
import shutil
import signal
from pathlib import Path
from typing import Any

from component_base.durability import final_name
from skiff.node.config import settings
from skiff.node.host.standard_files import KUBELET_ENTRIES
from tests.e2e.cluster import Cluster, Kubectl, eventually
from tests.support.hosts.host import SKIFF


def container(name: str, on_term: str = "", init: tuple[str, ...] = (), **more: Any) -> dict[str, Any]:
    script = f"trap '{on_term}echo {name} >> /out/stopped; exit 0' TERM; echo {name} >> /out/started; sleep 1d & wait"
    image = {"image": "skiff.local/toolbox:latest", "imagePullPolicy": "IfNotPresent"}
    mounts = [{"name": "out", "mountPath": "/out"}]
    return {"name": name, **image, "command": [*init, "sh", "-c", script], "volumeMounts": mounts, **more}


def test_down_stops_pods_gracefully_even_without_api_and_runtime(
    cluster: Cluster, newest: Kubectl, namespace: str
) -> None:
    out = cluster.directory.parent / "out"
    out.mkdir()
    shutil.copy(shutil.which("catatonit") or "catatonit", out / "init")  # blocks SIGTERM and waits for it, like tini
    hook = {"preStop": {"exec": {"command": ["sh", "-c", "echo hook >> /out/stopped"]}}}
    specs: dict[str, dict[str, Any]] = {
        "db": {
            "initContainers": [container("sidecar", restartPolicy="Always")],
            "containers": [container("db", "sleep 1; ", ("/out/init", "--"), lifecycle=hook)],
        },
        "job": {"containers": [container("job")], "restartPolicy": "OnFailure"},
        "driver": {"containers": [container("driver")], "priorityClassName": "system-node-critical"},
    }
    volumes = [{"name": "out", "hostPath": {"path": str(out)}}]
    for name, spec in specs.items():
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": {**spec, "volumes": volumes}}
        newest("create", "-n", namespace, "-f", "-", input=json.dumps(pod))
    eventually(lambda: len(lines(out / "started")) == 4, "all containers run")
    # A process runs before containerd has answered the request to start it.
    newest("wait", "-n", namespace, "--for=condition=Ready", "pods", "--all", "--timeout=60s")
    pids = cluster.pids()
    supervisor = int((cluster.directory / "run" / "supervisor.pid").read_text())
    for pid in (supervisor, pids["apiserver"], pids["containerd"]):
        os.kill(pid, signal.SIGKILL)
    try:
        assert "pods are stopped" in cluster.skiff("down", "--grace-period=10").stdout
    finally:
        cluster.up()
    stopped = lines(out / "stopped")
    stopped.remove("job")
    assert stopped == ["hook", "db", "sidecar", "driver"]
    eventually(lambda: len(lines(out / "started")) == 8, "all run again, also the job that exited with 0")


def lines(path: Path) -> list[str]:
    return path.read_text().split()


def test_a_second_cluster_is_rejected_and_deleting_it_leaves_the_first_alone(cluster: Cluster) -> None:
    second = cluster.directory.with_name("b")
    before = set(cluster.run("ip", "-brief", "link", "show", "type", "bridge").stdout.split()[:1])
    rejected = cluster.run(SKIFF, "up", f"--state-dir={second}", "--apiserver-port=7443", check=False)
    assert "one cluster per host" in rejected.stderr
    assert not second.exists()
    settings.save(second / "cluster.json", settings.ClusterSettings(node_name="b", node_ip="127.0.0.1"))
    (second / "kubelet" / "pods").mkdir(parents=True)  # as if it had run before the first
    cluster.run(SKIFF, "delete", "--yes", f"--state-dir={second}")
    assert not second.exists()
    # The bridge appears with the cluster's first pod, which may be now.
    assert before <= set(cluster.run("ip", "-brief", "link", "show", "type", "bridge").stdout.split()[:1])
    assert "kube-proxy" in cluster.run("nft", "list", "tables").stdout


def test_delete_would_recognize_all_that_the_kubelet_has_written(cluster: Cluster) -> None:
    """In /var/lib/kubelet, and on a disk of its own, `skiff delete` leaves every other name alone."""
    layout = settings.Layout.of(cluster.directory)
    names = {final_name(entry.name) for entry in layout.kubelet_root.iterdir()}
    assert names - {*KUBELET_ENTRIES, "pki", layout.default_volumes.name} == set()
