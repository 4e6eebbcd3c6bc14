"""A lab in network namespaces, as a user runs it: `make test SUITE=namespace-lab LAB=…`. tests/lab has Docker's."""

from __future__ import annotations

import itertools
import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.e2e.cluster import ROOT, eventually, kubectls, need
from tests.support.hosts.host import Host
from tools.lab import machine

pytestmark = [pytest.mark.opt_in, pytest.mark.timeout(1500)]
SCRIPT = [sys.executable, "-m", "tools.lab"]
LAB = os.environ.get("SKIFF_TEST_LAB", "workers")
NODES = ("control-plane", "worker-1", "worker-2")
#: Pods of the sample leave a lost node after seconds instead of the default five minutes.
HASTE = {
    "tolerations": [
        {"key": f"node.kubernetes.io/{what}", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 2}
        for what in ("not-ready", "unreachable")
    ],
    "terminationGracePeriodSeconds": 1,
}


@dataclass(frozen=True)
class Lab:
    kubeconfig: Path

    def kubectl(self, *arguments: str) -> str:
        environment = {**os.environ, "KUBECONFIG": str(self.kubeconfig)}
        command = [str(kubectls()[-1]), *arguments]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=180, check=False)
        if done.returncode:
            raise AssertionError(f"{' '.join(command)}\n{done.stdout}\n{done.stderr}")
        return done.stdout

    def pods(self) -> dict[str, tuple[str, str]]:
        """Ready pods of the sample: name -> (node, address)."""
        items = json.loads(self.kubectl("get", "pods", "-l", "app=hello", "-o", "json"))["items"]
        return {
            pod["metadata"]["name"]: (pod["spec"]["nodeName"], pod["status"]["podIP"])
            for pod in items
            if "deletionTimestamp" not in pod["metadata"]
            and any(c["type"] == "Ready" and c["status"] == "True" for c in pod["status"].get("conditions", ()))
        }

    def ready_nodes(self) -> set[str]:
        lines = self.kubectl("get", "nodes", "--no-headers").splitlines()
        return {line.split()[0] for line in lines if line.split()[1] == "Ready"}


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    need(os.geteuid() == 0, "the lab needs root")
    need(bool(kubectls()), "there is no kubectl on this machine")
    try:
        subprocess.run([*SCRIPT, "up", LAB], check=True, timeout=1200, cwd=ROOT)
        yield Lab(ROOT / "build" / "lab" / "kubeconfig")
    finally:
        subprocess.run([*SCRIPT, "down", LAB], check=True, timeout=300, cwd=ROOT)


def host(node: str) -> Host:
    return next(host for host in machine.require_lab().hosts if host.name == node)


@pytest.mark.skipif(LAB != "full", reason="needs LAB=full")
def test_writes_survive_loss_of_control_plane_node_and_etcd_member(lab: Lab) -> None:
    assert lab.ready_nodes() == {"worker-1", "worker-2"}
    written: list[str] = []
    numbers = itertools.count()  # After a write without a clear response, continue with another name.

    def write() -> bool:
        name = f"config-{next(numbers)}"
        lab.kubectl("create", "configmap", name)
        written.append(name)
        return True

    for number in range(20):
        if number == 10:
            host("cp-1").lose_power()
            host("store-1").lose_power()
        eventually(write, "a write", 60)
    listed_names = lab.kubectl("get", "configmaps", "-o=name").split()
    assert {f"configmap/{name}" for name in written} <= set(listed_names)
    assert lab.ready_nodes() == {"worker-1", "worker-2"}


@pytest.mark.skipif(LAB != "workers", reason="needs LAB=workers")
def test_three_nodes_traffic_everywhere_and_a_lost_worker(lab: Lab) -> None:
    assert lab.ready_nodes() == set(NODES)
    lab.kubectl("apply", "-f", str(ROOT / "deploy" / "samples" / "hello.yaml"))
    change = {"spec": {"replicas": 6, "template": {"spec": HASTE}}}
    lab.kubectl("patch", "deployment", "hello", "--type=merge", "-p", json.dumps(change))
    lab.kubectl("rollout", "status", "deployment/hello", "--timeout=120s")
    pods = eventually(lambda: p if len(p := lab.pods()) == 6 else None, "six ready pods")
    assert {node for node, _ in pods.values()} == set(NODES)

    for node in NODES:
        source = next(name for name, (on, _) in pods.items() if on == node)
        for target, (_, address) in pods.items():
            assert lab.kubectl("exec", source, "--", "wget", "-qO-", f"http://{address}:8080/").split()[-1] == target
        script = "for i in $(seq 40); do wget -qO- http://hello.default.svc.cluster.local; done"
        responses = lab.kubectl("exec", source, "--", "sh", "-c", script)
        assert {line.split()[-1] for line in responses.splitlines()} == set(pods)

    began = time.monotonic()
    host("worker-2").skiff("down")
    left = {"control-plane", "worker-1"}

    def moved() -> bool:
        now = lab.pods()
        return len(now) == 6 and {node for node, _ in now.values()} <= left

    eventually(moved, "six ready pods on the nodes that are left", 120, pause=1)
    assert time.monotonic() - began < 150
    host("worker-2").skiff("up", "--no-kubeconfig")
    eventually(lambda: lab.ready_nodes() == set(NODES), "the return of the worker", 90, pause=1)


def test_cluster_recovers_after_all_ips_change(lab: Lab) -> None:
    nodes = lab.ready_nodes()
    lab.kubectl("create", "configmap", "kept")
    subprocess.run([*SCRIPT, "stop"], check=True, timeout=600, cwd=ROOT)
    elsewhere = {**os.environ, "LAB_NET": "10.92.1"}
    subprocess.run([*SCRIPT, "up", LAB], check=True, timeout=1200, cwd=ROOT, env=elsewhere)
    assert lab.kubectl("get", "configmap", "kept", "-o=name") == "configmap/kept\n"
    eventually(lambda: lab.ready_nodes() == nodes, "the return of all nodes")
    lab.kubectl("apply", "-f", str(ROOT / "deploy" / "samples" / "hello.yaml"))
    lab.kubectl("rollout", "status", "deployment/hello", "--timeout=300s")
    addresses = lab.kubectl("get", "nodes", "-o=jsonpath={.items[*].status.addresses[?(@.type=='InternalIP')].address}")
    assert {address.rpartition(".")[0] for address in addresses.split()} == {"10.92.1"}
    url = f"http://{addresses.split()[0]}:30080"
    eventually(lambda: subprocess.run(["curl", "-fsm5", url], capture_output=True, check=True).stdout, "an answer")
