"""Simulated nodes report what real ones do, and say so where they cannot. tests/e2e/rootless compares both."""

import json
import subprocess

import pytest

from component_base.subprocesses import python_command
from skiff.ctl.kubectl_wrapper import find_kubectl
from skiff.testing import Cluster, ClusterError

POD = "{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: 'ngnix:typo'}]}}"


@pytest.mark.slow
def test_the_life_of_a_pod(cluster: Cluster) -> None:
    version = cluster.create(POD)["metadata"]["resourceVersion"]
    cluster.wait("pod/p", "Ready")
    assert "simulated" in cluster.why("pod/p")["summary"]
    cluster.delete("pod/p")
    cluster.wait_until_idle()
    events = [event["reason"] for event in cluster.list("events") if event["involvedObject"]["name"] == "p"]
    assert sorted(events) == ["Created", "Killing", "Pulled", "Scheduled", "Started"]
    path = f"/api/v1/pods?watch=1&timeoutSeconds=1&resourceVersion={version}"
    last = json.loads(subprocess.check_output(python_command("skiff.ctl", "get", "--raw", path)).splitlines()[-1])
    assert (last["type"], last["object"]["status"]["phase"]) == ("DELETED", "Succeeded")


@pytest.mark.slow
@pytest.mark.skipif(not find_kubectl(), reason="there is no kubectl on this machine")
def test_an_interactive_pod_fails_instead_of_hanging(cluster: Cluster) -> None:
    command = ["kubectl", "run", "b", "--image=busybox", "--restart=Never", "--rm", "-i", "--", "echo", "hi"]
    result = subprocess.run(command, input="", capture_output=True, text=True, timeout=100)
    assert result.returncode == 1
    assert "skiff dev --containers" in result.stderr
    assert cluster.get("pod/b") is None


def test_building_an_image_names_the_marker(cluster: Cluster) -> None:
    with pytest.raises(ClusterError, match="skiff_containers"):
        cluster.build_image("app:1")
