"""After a kill, everything recovers: pods, containers, every service, the whole cluster. Nothing is lost."""

from __future__ import annotations

import os
import re
import shutil
import signal
from pathlib import Path

import pytest
import yaml

from skiff.node.config.settings import Layout
from skiff.node.host import mounts as host_mounts
from skiff.node.host import systemd
from tests.e2e.applications import ready_pods, web
from tests.e2e.cluster import SERVICES, Cluster, Kubectl, eventually, is_ready


def database() -> str:
    """A StatefulSet with one pod, whose claim names no storage class."""
    mounts = [{"name": "rows", "mountPath": "/rows"}]
    image = {"image": "skiff.local/toolbox:latest", "imagePullPolicy": "IfNotPresent"}
    container = {"name": "db", **image, "command": ["sleep", "3600"], "volumeMounts": mounts}
    pod = {"containers": [container], "terminationGracePeriodSeconds": 0, "securityContext": {"runAsUser": 1000}}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    spec = {
        "selector": {"matchLabels": {"app": "db"}},
        "template": {"metadata": {"labels": {"app": "db"}}, "spec": pod},
        "volumeClaimTemplates": [{"metadata": {"name": "rows"}, "spec": claim}],
    }
    return yaml.safe_dump({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"}, "spec": spec})


@pytest.fixture
def application(newest: Kubectl, namespace: str) -> str:
    newest("apply", "-n", namespace, "-f", "-", input=web(2))
    newest("rollout", "status", "-n", namespace, "deployment/web", "--timeout=90s")
    return namespace


def addresses(kubectl: Kubectl, namespace: str) -> set[str]:
    subsets = kubectl.json("get", "endpoints", "web", "-n", namespace).get("subsets") or []
    return {address["ip"] for subset in subsets for address in subset.get("addresses") or []}


def test_a_deleted_pod_is_replaced_and_endpoints_follow(newest: Kubectl, application: str) -> None:
    pod = newest.pods(application, "app=web")[0]
    newest("delete", "pod", "-n", application, pod["metadata"]["name"])

    def replaced() -> bool:
        pods = ready_pods(newest, application)
        names = {p["metadata"]["name"] for p in pods}
        ips = {p["status"]["podIP"] for p in pods}
        return len(pods) == 2 and pod["metadata"]["name"] not in names and addresses(newest, application) == ips

    assert eventually(replaced, "a new pod takes over")


def test_a_killed_container_is_started_again_in_its_pod(newest: Kubectl, application: str) -> None:
    pod = newest.pods(application, "app=web")[0]["metadata"]["name"]
    newest("exec", "-n", application, pod, "--", "sh", "-c", "kill -9 -1; kill 1", check=False)

    def restarted() -> bool:
        current_pod = newest.json("get", "pod", pod, "-n", application)
        status = current_pod["status"]["containerStatuses"][0]
        return status["restartCount"] == 1 and is_ready(current_pod) and "terminated" in status["lastState"]

    assert eventually(restarted, "the container runs again")
    assert len(eventually(lambda: len(addresses(newest, application)) == 2 and [1], "both are endpoints")) == 1


@pytest.mark.parametrize("service", SERVICES)
def test_a_killed_service_comes_back_and_nothing_is_lost(
    cluster: Cluster, newest: Kubectl, application: str, service: str
) -> None:
    before = {pod["metadata"]["uid"]: pod["status"] for pod in ready_pods(newest, application)}
    newest("create", "configmap", "kept", "-n", application, "--from-literal=by=" + service)
    old = cluster.pids()[service]
    os.kill(old, signal.SIGKILL)
    eventually(lambda: cluster.pids().get(service, old) != old, f"{service} is started again")
    eventually(lambda: newest.json("get", "configmap", "kept", "-n", application)["data"]["by"] == service, "reading")
    newest("scale", "-n", application, "deployment/web", "--replicas=3")
    eventually(lambda: len(ready_pods(newest, application)) == 3, "the cluster works: a third pod is ready")
    eventually(lambda: len(addresses(newest, application)) == 3, "and stands behind the Service")
    after = {pod["metadata"]["uid"]: pod["status"] for pod in ready_pods(newest, application)}
    for uid, status in before.items():
        assert uid in after, "pods that ran go on running"
        assert after[uid]["containerStatuses"][0]["restartCount"] == status["containerStatuses"][0]["restartCount"]
        assert after[uid]["podIP"] == status["podIP"]


def test_an_upgrade_in_place_restarts_components_but_no_container(
    cluster: Cluster, newest: Kubectl, application: str
) -> None:
    """`make test SUITE=upgrade` starts from earlier versions."""

    def containers() -> set[str]:
        return {pod["status"]["containerStatuses"][0]["containerID"] for pod in ready_pods(newest, application)}

    old_containers, old_pids = containers(), cluster.pids()
    assert len(old_containers) == 2
    cluster.skiff("upgrade")
    new_pids = cluster.pids()
    assert [name for name, pid in old_pids.items() if new_pids[name] == pid] == ["containerd"]
    newest("scale", "-n", application, "deployment/web", "--replicas=3")
    newest("rollout", "status", "-n", application, "deployment/web", "--timeout=90s")
    assert containers() > old_containers


def test_one_start_brings_everything_back_after_a_loss_of_power(
    cluster: Cluster, newest: Kubectl, application: str
) -> None:
    """Processes, mounts, sockets, network devices and firewall rules are gone; then systemd runs the unit's line."""
    before = {pod["metadata"]["name"] for pod in ready_pods(newest, application)}
    cluster.lose_power()
    host_mounts.unmount(Layout.of(cluster.directory))
    shutil.rmtree(cluster.directory / "run")
    cluster.create()
    start = re.search("^ExecStart=(.*)", systemd.render_unit(Layout.of(cluster.directory)), re.MULTILINE)
    assert start is not None
    with (cluster.directory / "log" / "supervisor.log").open("a") as log:
        cluster.popen(*start[1].split(), stdout=log, stderr=log)
    eventually(lambda: cluster.skiff("status"), "all services are ready", 120)
    eventually(lambda: len(ready_pods(newest, application)) == 2, "the application is back", 120)
    eventually(lambda: len(addresses(newest, application)) == 2, "and reachable")
    assert {pod["metadata"]["name"] for pod in newest.pods(application, "app=web")} == before


def test_stateful_set_keeps_data_until_pvc_deletion(cluster: Cluster, newest: Kubectl, namespace: str) -> None:
    newest("apply", "-n", namespace, "-f", "-", input=database())
    newest("rollout", "status", "-n", namespace, "statefulset/db", "--timeout=90s")
    newest("exec", "-n", namespace, "db-0", "--", "sh", "-c", "echo one >> /rows/table")
    more = '{"spec": {"resources": {"requests": {"storage": "2Gi"}}}}'
    newest("patch", "-n", namespace, "pvc/rows-db-0", "-p", more)
    newest("wait", "-n", namespace, "pvc/rows-db-0", "--for=jsonpath={.status.capacity.storage}=2Gi", "--timeout=90s")
    newest("scale", "-n", namespace, "statefulset/db", "--replicas=0")
    eventually(lambda: not newest.pods(namespace, "app=db"), "no pod is left")
    newest("scale", "-n", namespace, "statefulset/db", "--replicas=1")
    cluster.skiff("down", "--grace-period=2")
    cluster.up()

    def rows() -> str:
        return newest("exec", "-n", namespace, "db-0", "--", "cat", "/rows/table").stdout

    assert eventually(rows, "the database is back", 120) == "one\n"
    volume = newest.json("get", "pvc", "rows-db-0", "-n", namespace)["spec"]["volumeName"]
    directory = Path(newest.json("get", "pv", volume)["spec"]["local"]["path"])
    cluster.skiff("volumes", "purge", "--yes")  # which must spare a volume in use
    assert (directory / "table").read_text() == "one\n"
    newest("delete", "-n", namespace, "statefulset/db", "pvc/rows-db-0", "--timeout=90s")
    newest("wait", "--for=delete", f"pv/{volume}", "--timeout=90s")
    assert not directory.exists()
    node = newest.json("get", "node", "e2e")
    assert not [key for key in node["metadata"]["annotations"] if volume in key]
    listed = next(line for line in cluster.skiff("volumes", "local").stdout.splitlines() if namespace in line)
    trashed = Path(listed.split()[-1])
    assert (trashed / "table").read_text() == "one\n"
    cluster.skiff("volumes", "purge", "--yes")
    assert not trashed.exists()
