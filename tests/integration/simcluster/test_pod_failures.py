"""Pod failures that a test simulates: they follow the kubelet's rules."""

from __future__ import annotations

from typing import Any

import pytest
from kubernetes import client, config

from skiff.testing import Cluster
from tests.integration.simcluster.test_clusters import deployment

Obj = dict[str, Any]


def pod(name: str, policy: str = "Always", **notes: str) -> Obj:
    annotations = {f"testing.skiff.dev/{key.replace('_', '-')}": value for key, value in notes.items()}
    meta = {"name": name, "labels": {"app": name}, "annotations": annotations}
    spec = {"restartPolicy": policy, "containers": [{"name": "main", "image": "example.org/db"}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": meta, "spec": spec}


def container(found: Obj | None) -> Any:
    assert found is not None
    return found["status"]["containerStatuses"][0]


@pytest.mark.slow
def test_containers_crash_loop_until_fixed(cluster: Cluster) -> None:
    cluster.apply(deployment("db", 1))
    cluster.wait("deployment/db", "Available")
    cluster.simulate_pods("app=db", crash_after=5, exit_code=3, logs="no disk\n")
    cluster.advance_clock(minutes=2)
    (found,) = cluster.list("pods")
    assert found["status"]["phase"] == "Running"
    status = container(found)
    assert status["state"]["waiting"]["reason"] == "CrashLoopBackOff"
    assert "back-off 1m20s restarting failed container=main pod=db-" in status["state"]["waiting"]["message"]
    assert (status["restartCount"], status["lastState"]["terminated"]["exitCode"]) == (4, 3)
    config.load_kube_config()  # type: ignore[no-untyped-call]
    log = client.CoreV1Api().read_namespaced_pod_log(found["metadata"]["name"], "default", previous=True)
    assert log == "no disk\n"
    (event,) = [event for event in cluster.list("events") if event["reason"] == "BackOff"]
    text = f"Back-off restarting failed container main in pod {found['metadata']['name']}_default("
    assert event["message"].startswith(text)
    assert (event["type"], event["count"], event["source"]) == (
        "Warning",
        4,
        {"component": "kubelet", "host": "node-1"},
    )
    cluster.simulate_pods("app=db", state="Running")
    cluster.advance_clock(minutes=1)  # the present back-off ends first
    mended = cluster.wait("deployment/db", "Available")
    assert mended is not None
    assert container(cluster.list("pods")[0])["restartCount"] == 5


@pytest.mark.parametrize(("policy", "phase"), [("Never", "Failed"), ("OnFailure", "Running")])
def test_restart_policy_determines_crash_handling(cluster: Cluster, policy: str, phase: str) -> None:
    cluster.simulate_pods(crash_after=1)
    cluster.create(pod("db", policy))
    cluster.wait("pod/db", "Ready")
    cluster.advance_clock(seconds=10)
    current_pod = cluster.get("pod/db")
    assert current_pod is not None
    assert current_pod["status"]["phase"] == phase


@pytest.mark.slow
def test_pods_declare_simulated_failures(cluster: Cluster) -> None:
    cluster.create(pod("hungry", state="OOMKilled", exit_after="2"))
    cluster.create(pod("unknown", state="ImagePullBackOff"))
    cluster.create(pod("slow", ready_after="60", shutdown_delay="90"))
    cluster.create(pod("evicted", state="Evicted"))
    cluster.advance_clock(seconds=8)
    cluster.wait_until_idle()
    reported = {
        (event["involvedObject"]["name"], event["reason"], event["message"]) for event in cluster.list("events")
    }
    assert ("unknown", "Failed", "Error: ImagePullBackOff") in reported
    assert ("slow", "Unhealthy", "Readiness probe failed: simulated by the test") in reported
    assert ("evicted", "Evicted", "The node was low on resource: memory. ") in reported
    evicted = cluster.wait("pod/evicted", "DisruptionTarget", timeout=0)
    assert evicted
    assert (evicted["status"]["phase"], evicted["status"]["reason"]) == ("Failed", "Evicted")
    hungry, unknown, slow = (cluster.get(f"pod/{name}") for name in ("hungry", "unknown", "slow"))
    ended = container(hungry)["lastState"]["terminated"]
    assert (ended["exitCode"], ended["reason"]) == (137, "OOMKilled")
    assert container(unknown)["state"]["waiting"]["reason"] == "ImagePullBackOff"
    assert (container(slow)["started"], container(slow)["ready"]) == (True, False)
    cluster.advance_clock(seconds=60)
    cluster.wait("pod/slow", "Ready", timeout=0)
    cluster.delete("pod/slow")
    cluster.advance_clock(seconds=80)
    assert cluster.get("pod/slow")
    cluster.advance_clock(seconds=20)
    assert not cluster.get("pod/slow")
