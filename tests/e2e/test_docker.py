"""The hello sample on a node whose pods run on Docker (`make test SUITE=docker`)."""

from __future__ import annotations

import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from tests.e2e.cluster import NODE_IP, ROOT, Cluster, Kubectl, eventually, is_ready, kubectls, need

pytestmark = pytest.mark.opt_in("SKIFF_TEST_DOCKER")


@dataclass
class Engine:
    """A Docker Engine with a directory of its own, in the network namespace of the cluster that uses it."""

    cluster: Cluster
    directory: Path
    process: subprocess.Popen[str] = field(init=False)

    def start(self) -> None:
        directory = self.directory
        directories = (f"--data-root={directory}/root", f"--exec-root={directory}/run", f"--pidfile={directory}/pid")
        flags = (f"--host=unix://{directory}/docker.sock", "--bridge=none", "--iptables=false")
        with open(directory / "log", "ab") as log:
            self.process = self.cluster.popen("dockerd", *directories, *flags, stdout=log, stderr=log)
        eventually(lambda: self.cluster.run("docker", "info"), "Docker answers")

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(40)


@pytest.fixture
def engine() -> Iterator[Engine]:
    need(shutil.which("dockerd") is not None, "there is no dockerd; Debian's package docker.io has it")
    directory = Path(tempfile.mkdtemp(prefix="skiff-", dir="/var/lib"))
    environment = {"DOCKER_HOST": f"unix://{directory}/d/docker.sock", "DOCKER_BUILDKIT": "0"}
    created = Engine(Cluster(directory / "s", "docker", environment), directory / "d")
    created.cluster.create()
    created.directory.mkdir()
    try:
        created.start()
        yield created
    finally:
        created.stop()
        created.cluster.close()
        shutil.rmtree(directory, ignore_errors=True)


@pytest.fixture
def docker(engine: Engine) -> Iterator[Cluster]:
    """A cluster whose pods run on `engine`."""
    created = engine.cluster
    try:
        created.skiff(
            "up",
            f"--node-ip={NODE_IP}",
            "--node-name=whale",
            "--no-kubeconfig",
            "--container-runtime=docker",
            engine.cluster.cgroup_flag,
        )
        yield created
    finally:
        created.skiff("down", "--purge", "--yes", "--grace-period=0", check=False)
        left = created.run("docker", "ps", "--all", "--quiet", check=False).stdout
    assert not left, "containers are left after `skiff down --purge`"


def names(cluster: Cluster) -> list[str]:
    return cluster.run("docker", "ps", "--format", "{{.Names}}").stdout.split()


def test_hello_on_docker(docker: Cluster) -> None:
    need(bool(kubectls()), "there is no kubectl on this machine")
    kubectl = Kubectl(docker, kubectls()[-1])
    assert "containerd" not in docker.pids()
    runtime = kubectl.json("get", "node", "whale")["status"]["nodeInfo"]["containerRuntimeVersion"]
    assert runtime.startswith("docker://")
    kubectl("apply", "-f", str(ROOT / "deploy/samples/hello.yaml"))
    kubectl("rollout", "status", "deployment/hello", "--timeout=120s")
    pods = kubectl.pods("default", "app=hello")
    shown = names(docker)
    for pod in pods:
        name, uid = pod["metadata"]["name"], pod["metadata"]["uid"]
        assert f"k8s_web_{name}_default_{uid}_0" in shown
        assert f"k8s_POD_{name}_default_{uid}_0" in shown
    first = pods[0]["metadata"]["name"]
    assert kubectl("exec", first, "--", "hostname").stdout == f"{first}\n"
    assert f"{first} answers on port 8080" in kubectl("logs", first).stdout
    page = f"http://{NODE_IP}:30080/"
    eventually(
        lambda: len({docker.run("curl", "-sf", page).stdout for _ in range(20)}) == 3,
        "all pods answer behind the Service",
    )


def test_an_image_of_docker_build_runs_at_once(docker: Cluster, tmp_path: Path) -> None:
    need(bool(kubectls()), "there is no kubectl on this machine")
    kubectl = Kubectl(docker, kubectls()[-1])
    (tmp_path / "Dockerfile").write_text('FROM skiff.local/toolbox\nCMD ["sh", "-c", "echo built; sleep 1000"]\n')
    docker.run("docker", "build", "--tag=mine:1", str(tmp_path))
    eventually(lambda: kubectl("get", "serviceaccount", "default"), "the default account exists")
    kubectl("run", "mine", "--image=mine:1")
    eventually(lambda: is_ready(kubectl.json("get", "pod", "mine")), "the pod is Ready")
    eventually(lambda: kubectl("logs", "mine").stdout == "built\n", "its output")


def test_pods_start_again_after_docker_has(docker: Cluster, engine: Engine) -> None:
    need(bool(kubectls()), "there is no kubectl on this machine")
    kubectl = Kubectl(docker, kubectls()[-1])
    eventually(lambda: kubectl("get", "serviceaccount", "default"), "the default account exists")
    script = "echo first; exec sleep 1000"
    kubectl("run", "steady", "--image=skiff.local/toolbox", "--command", "--", "sh", "-c", script)
    eventually(lambda: is_ready(kubectl.json("get", "pod", "steady")), "the pod is Ready")
    engine.stop()
    engine.start()

    def restarts() -> int:
        pod = kubectl.json("get", "pod", "steady")
        return int(pod["status"]["containerStatuses"][0]["restartCount"]) if is_ready(pod) else 0

    assert eventually(restarts, "the pod runs again", 180) == 1  # back-off of the runtime's checks, on a busy host
    assert kubectl("logs", "steady", "--previous").stdout == "first\n"
    assert kubectl("exec", "steady", "--", "echo", "here").stdout == "here\n"
