"""Simulated pods fail as real ones do, and registered images really run."""

import os
import shutil
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import pytest

from apimachinery import Obj
from skiff.testing import Cluster, Container

SECRET = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "stringData": {"password": "swordfish"}}
MOUNT = {"volumeMounts": [{"name": "v", "mountPath": "/etc/db"}]}
PASSWORD = {"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": "db", "key": "password"}}}


def pod(name: str, container: Obj | None = None, **spec: Any) -> Obj:
    containers = [{"name": "main", "image": "example.org:5000/app:1", **(container or {})}]
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": {"containers": containers, **spec}}


def status(cluster: Cluster, name: str) -> Obj:
    cluster.wait_until_idle()
    return (cluster.get(f"pod/{name}") or {})["status"]


@pytest.mark.slow
def test_missing_objects_block_any_image_until_they_exist(cluster: Cluster) -> None:
    item = {"secret": {"name": "db", "items": [{"key": "password", "path": "p"}]}}
    claim = [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]
    cluster.apply(
        {**SECRET, "stringData": {"user": "anna"}},
        pod("key", {"env": [PASSWORD]}),
        pod("item", MOUNT, volumes=[{"name": "v", "projected": {"sources": [item]}}]),
        pod("map", MOUNT, volumes=[{"name": "v", "configMap": {"name": "settings"}}]),
        pod("claim", MOUNT, volumes=claim, nodeName="node-1"),
        pod("optional", {"envFrom": [{"configMapRef": {"name": "settings", "optional": True}}]}),
        pod("unused", volumes=[{"name": "v", "secret": {"secretName": "none"}}]),
    )
    phases = {name: status(cluster, name)["phase"] for name in ("key", "item", "map", "claim", "optional", "unused")}
    assert [name for name, phase in phases.items() if phase != "Pending"] == ["optional", "unused"]
    assert status(cluster, "key")["containerStatuses"][0]["state"]["waiting"] == {
        "reason": "CreateContainerConfigError",
        "message": "couldn't find key password in Secret default/db",
    }
    assert 'MountVolume.SetUp failed for volume "v" : configmap "settings" not found' in cluster.diagnostics()
    cluster.apply(SECRET, {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}})
    for name in ("key", "item", "map"):
        cluster.wait(f"pod/{name}", "Ready")


def test_command_gets_environment_and_files(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LEAK", "leaked")
    cluster.register_image("example.org:5000/app")
    container = {
        **MOUNT,
        "env": [PASSWORD],
        "command": ["sh", "-c", "echo $PASSWORD$LEAK; cat /etc/db/password; exit 3"],
    }
    cluster.apply(
        SECRET, pod("p", container, volumes=[{"name": "v", "secret": {"secretName": "db"}}], restartPolicy="Never")
    )
    cluster.create(pod("missing", {"command": ["no-such-command"]}, restartPolicy="Never"))
    assert status(cluster, "p")["containerStatuses"][0]["state"]["terminated"]["exitCode"] == 3
    assert cluster.read_subresource("pod/p", "log") == "swordfish\nswordfish\n"
    assert status(cluster, "missing")["phase"] == "Failed"
    assert "no-such-command" in cluster.diagnostics()


@pytest.mark.slow
def test_init_container_is_retried_and_shares_a_volume(cluster: Cluster) -> None:
    def init(container: Container) -> None:
        if cluster.get("secret/db") is None:  # while the test's thread is in a call, too
            sys.exit("no database")
        container.path("/etc/db/schema").write_text("v2")

    cluster.register_image("init", init)
    cluster.register_image("*/app", lambda container: print(container.path("/etc/db/schema").read_text()))
    spec = {"initContainers": [{"name": "init", "image": "init", **MOUNT}], "volumes": [{"name": "v", "emptyDir": {}}]}
    cluster.create(pod("p", MOUNT, restartPolicy="OnFailure", **spec))
    blocked = status(cluster, "p")
    assert blocked["phase"] == "Pending"
    assert blocked["initContainerStatuses"][0]["state"]["waiting"]["reason"] == "CrashLoopBackOff"
    assert cluster.read_subresource("pod/p", "log?container=init") == "no database\n"
    cluster.apply(SECRET)
    cluster.advance_clock(seconds=15)
    assert status(cluster, "p")["phase"] == "Succeeded"
    assert cluster.read_subresource("pod/p", "log") == "v2\n"


@pytest.mark.slow
def test_failing_function_exhausts_the_backoff_limit(cluster: Cluster) -> None:
    cluster.register_image("*", lambda container: container.env["MISSING"])
    spec = {"backoffLimit": 2, "template": {"spec": pod("", restartPolicy="Never")["spec"]}}
    cluster.create({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "j"}, "spec": spec})
    cluster.advance_clock(minutes=1)
    assert (cluster.wait("job/j", "Failed", timeout=0) or {})["status"]["failed"] == 3
    assert "KeyError: 'MISSING'" in cluster.diagnostics()


def test_containers_stop_with_their_pod_or_cluster(cluster: Cluster, tmp_path: Path) -> None:
    started, stopped = threading.Event(), threading.Event()

    def serve(container: Container) -> None:
        started.set()
        container.stopped.wait()
        stopped.set()

    cluster.register_image("*/app", serve)
    os.mkfifo(tmp_path / "alive")
    cluster.register_image("shell", ["sh", "-c", f"sleep 300 >{tmp_path}/alive & wait"])
    cluster.apply(pod("function"), pod("command", {"image": "shell"}))
    assert started.wait(30)
    cluster.delete("pod/function")
    assert stopped.wait(30)
    with (tmp_path / "alive").open() as alive:
        cluster.close()
        assert alive.read() == "", "returns once the command's child has exited"


@pytest.mark.skipif(not shutil.which("helm"), reason="this host has no helm")
def test_helm_test_of_a_new_chart_ends(cluster: Cluster, tmp_path: Path) -> None:
    for arguments in (
        "create site",
        "install site ./site --wait --set=service.type=LoadBalancer",
        "test site --timeout=30s",
    ):
        subprocess.run(["helm", *arguments.split()], cwd=tmp_path, check=True, timeout=120)


def test_load_balancers_and_ingresses_get_addresses(cluster: Cluster) -> None:
    spec = {"type": "LoadBalancer", "ports": [{"port": 80}]}
    backend = {"defaultBackend": {"service": {"name": "a", "port": {"number": 80}}}}
    cluster.apply(*({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec} for name in "ab"))
    cluster.create(
        {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "c"}, "spec": backend}
    )
    objects = [cluster.wait(name, lambda obj: obj["status"]["loadBalancer"]) for name in ("svc/a", "svc/b", "ing/c")]
    assert len({obj["status"]["loadBalancer"]["ingress"][0]["ip"] for obj in objects if obj}) == 3
