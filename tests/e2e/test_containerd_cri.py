"""A cluster whose kubelet uses containerd's own CRI plugin instead of the shim; one flag selects it."""

from __future__ import annotations

import shutil
from collections.abc import Iterator

import pytest

from tests.e2e.cluster import NODE_IP, Cluster, Kubectl, eventually, is_ready, kubectls, need


@pytest.fixture
def other() -> Iterator[Cluster]:
    need(shutil.which("containerd") is not None, "containerd is missing; `make setup` installs it")
    with Cluster.temporary("cri") as created:
        created.skiff(
            "up",
            f"--node-ip={NODE_IP}",
            "--node-name=own",
            "--no-kubeconfig",
            "--container-runtime=containerd",
            created.cgroup_flag,
        )
        yield created


def test_a_pod_on_containerds_own_plugin(other: Cluster) -> None:
    need(bool(kubectls()), "there is no kubectl on this machine")
    kubectl = Kubectl(other, kubectls()[-1])
    assert "cri_shim" not in other.pids()
    runtime = kubectl.json("get", "node", "own")["status"]["nodeInfo"]["containerRuntimeVersion"]
    assert runtime.startswith("containerd://")
    eventually(lambda: kubectl("get", "serviceaccount", "default"), "the default account exists")
    kubectl("run", "one", "--image=skiff.local/toolbox:latest", "--image-pull-policy=IfNotPresent", "--labels=app=one")
    eventually(lambda: is_ready(kubectl.pods("default", "app=one")[0]), "the pod is Ready")
    assert kubectl("exec", "one", "--", "hostname").stdout == "one\n"
    address = kubectl.pods("default", "app=one")[0]["status"]["podIP"]
    page = f"http://{address}:8080/cgi-bin/hostname"
    # Without a probe, a pod is ready as soon as it runs.
    eventually(lambda: "one" in other.run("curl", "-sf", page).stdout, "its page")
    kubectl("delete", "pod", "one")
