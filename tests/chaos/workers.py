"""A worker loses its services, then its network, and gets it back when its pods have been replaced elsewhere. At last
all hosts get other addresses while they are off.

Meanwhile clients query Services and names, and a StatefulSet's pod notes when it runs. Part of `make chaos-lab`.
"""

from __future__ import annotations

import itertools
import json
import os
import signal
import subprocess
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from cri_shim.images.builtin_images import TOOLBOX_IMAGE
from tests.chaos.request_probes import FEW, client, failing, longest_gap, read_results, successes_since
from tests.e2e.cluster import kubectls
from tests.integration.high_availability.clients import SKIFFCTL, get
from tests.support.hosts.host import Host
from tests.support.waiting import eventually
from tools.lab.cluster import Lab

SERVICES = ("kubelet", "cri_shim", "containerd", "kube_proxy", "cluster_dns")
DNS = "10.96.0.10"
SERVE = "mkdir -p /www && hostname > /www/index.html && exec httpd -f -p 8080 -h /www"
#: Notes every tenth of a second that this instance of the pod runs, by the clock that all processes share.
NOTE = (
    "id=$(cat /proc/sys/kernel/random/uuid); "
    "while sleep 0.1; do echo $id $(cat /proc/uptime) >> /notes/$(hostname); done"
)
PROBE = {"httpGet": {"port": 8080}, "periodSeconds": 1}


def workload(kind: str, name: str, script: str, node: Host, notes: Path, **more: Any) -> dict[str, Any]:
    """One pod, which prefers `node`, and leaves a lost node after two seconds."""
    own = {"app": name}
    labels = own if kind == "StatefulSet" else {**own, "group": "all"}
    lost = [
        {"key": f"node.kubernetes.io/{what}", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 2}
        for what in ("not-ready", "unreachable")
    ]
    there = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node.name]}]}
    container = {
        "name": "main",
        "image": TOOLBOX_IMAGE,
        "command": ["sh", "-c", script],
        "volumeMounts": [{"name": "notes", "mountPath": "/notes"}],
        # Without a request, a pod gets what all others leave: on a busy machine that is nothing for seconds.
        "resources": {"requests": {"cpu": "200m"}},
        **more,
    }
    preferred = {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "preference": there}]}
    spec = {
        "tolerations": lost,
        "terminationGracePeriodSeconds": 1,
        "containers": [container],
        "volumes": [{"name": "notes", "hostPath": {"path": str(notes)}}],
        "affinity": {"nodeAffinity": preferred},
    }
    template = {"metadata": {"labels": labels}, "spec": spec}
    created = {"replicas": 1, "selector": {"matchLabels": own}, "template": template}
    if kind == "StatefulSet":
        created["serviceName"] = name
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": created}


def service(name: str, selector: dict[str, str]) -> dict[str, Any]:
    ports = [{"port": 80, "targetPort": 8080}]
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name},
        "spec": {"selector": selector, "ports": ports},
    }


def break_all(lab: Lab) -> None:
    notes = lab.directory / "notes"
    notes.mkdir()
    deploy(lab, notes)
    kill_services(lab)
    if len(lab.workers) > 1:
        lose_a_worker(lab, notes / "db-0")
    move_all(lab)


def parted(lab: Lab) -> tuple[Host, Host]:
    """The worker that is struck, and a host that is not, where the clients are."""
    return lab.workers[0], (*lab.workers, *lab.control_planes)[1]


def deploy(lab: Lab, notes: Path) -> None:
    lost, left = parted(lab)
    expected = {
        "far": workload("Deployment", "far", SERVE, lost, notes, readinessProbe=PROBE, livenessProbe=PROBE),
        "db": workload("StatefulSet", "db", NOTE, lost, notes),
    }
    services = [service("far", {"app": "far"}), service("all", {"group": "all"})]
    if left in lab.workers:
        expected["near"] = workload("Deployment", "near", SERVE, left, notes)
        services.append(service("near", {"app": "near"}))
    file = lab.directory / "objects.json"
    file.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": [*expected.values(), *services]}))
    control_plane = lab.control_planes[0]
    control_plane.run(SKIFFCTL, "apply", f"--kubeconfig={control_plane.kubeconfigs / 'admin.conf'}", "-f", file)
    for app in expected:
        node = left.name if app == "near" else lost.name
        eventually(lambda app=app, node=node: nodes_of(lab, app) == [node], f"pod of {app}")  # type: ignore[misc]


def nodes_of(lab: Lab, app: str) -> list[str]:
    """The node of each ready pod that is not being deleted."""
    return [
        pod["spec"]["nodeName"]
        for pod in pods(lab, app)
        if "deletionTimestamp" not in pod["metadata"] and _readiness(pod).get("status") == "True"
    ]


def pods(lab: Lab, app: str) -> list[dict[str, Any]]:
    items: list[dict[str, Any]] = json.loads(get(lab.control_planes[0], "pods", f"--selector=app={app}", "-o=json"))[
        "items"
    ]
    return items


def _readiness(pod: dict[str, Any]) -> dict[str, Any]:
    return next((entry for entry in pod["status"].get("conditions", ()) if entry["type"] == "Ready"), {})


def address(lab: Lab, service: str) -> str:
    cluster_ip: str = json.loads(get(lab.control_planes[0], "service", service, "-o=json"))["spec"]["clusterIP"]
    return cluster_ip


def kill_services(lab: Lab) -> None:
    """One after the other, while clients use a pod of this worker."""
    struck, elsewhere = parted(lab)
    print(
        "\n| killed on a worker | its pod does not answer a Service's clients for | its pods find no names for ", end=""
    )
    print("| a new `kubectl exec` waits | an open one | probes of its pods |\n|---|---|---|---|---|---|", flush=True)
    lab.write_kubeconfig(kubeconfig := lab.directory / "admin.conf")
    program = kubectls()[-1] if kubectls() else SKIFFCTL
    for killed in ("", *SERVICES):
        (pod,) = pods(lab, "far")
        execute = (program, f"--kubeconfig={kubeconfig}", "exec", pod["metadata"]["name"], "--")
        with ExitStack() as clients:
            logs = [
                clients.enter_context(client(elsewhere, "far", "http", address(lab, "far"))),
                clients.enter_context(client(struck, "names", "name", DNS, "far.default.svc.cluster.local")),
                clients.enter_context(client(elsewhere, "exec", "command", *execute, "true")),
            ]
            opened = subprocess.Popen(elsewhere.command(*execute, "sleep", "600"), stderr=subprocess.DEVNULL)
            time.sleep(5)
            began = time.monotonic()
            if killed:
                os.kill(struck.pids()[killed], signal.SIGKILL)
            time.sleep(5)
            eventually(lambda: struck.skiff("status", check=False).returncode == 0, f"the return of {killed}")
            ended = time.monotonic()
            eventually(lambda: all(successes_since(log, ended) >= FEW for log in logs), f"answers after {killed}")  # noqa: B023
            session = "goes on" if opened.poll() is None else "ends"
            opened.kill()
            opened.wait()
        waits = " | ".join(f"{longest_gap(read_results(log), began):.1f} s" for log in logs)
        what = f"`{killed}`" if killed else "nothing"
        print(f"| {what} | {waits} | {session} | {_probed(pod, pods(lab, 'far'))} |", flush=True)


def _probed(before: dict[str, Any], after: Sequence[dict[str, Any]]) -> str:
    if [pod["metadata"]["uid"] for pod in after] != [before["metadata"]["uid"]]:
        return "the pod was replaced"
    old, new = (pod["status"]["containerStatuses"][0]["restartCount"] for pod in (before, after[0]))
    if old != new:
        return "its container was started again"
    return "pass" if _readiness(before) == _readiness(after[0]) else "it was not ready for a while"


def instances(notes: Path) -> dict[str, tuple[float, float]]:
    """When each instance of the pod ran: its first and its last note."""
    times: dict[str, list[float]] = {}
    for line in notes.read_text().splitlines():
        instance, seconds, _ = line.split()
        times.setdefault(instance, []).append(float(seconds))
    return {instance: (found[0], found[-1]) for instance, found in times.items()}


def overlap_seconds(ran: Sequence[tuple[float, float]]) -> float:
    """For how many seconds two of them ran at once."""
    ordered = sorted(ran)
    return sum(max(0.0, min(one[1], next_[1]) - next_[0]) for one, next_ in itertools.pairwise(ordered))


def lose_a_worker(lab: Lab, notes: Path) -> None:
    lost, left = parted(lab)
    near, everywhere = (("http", address(lab, name)) for name in ("near", "all"))
    with client(left, "near", *near) as asking_near, client(left, "all", *everywhere) as asking_all:
        before = len(instances(notes))
        cut = time.monotonic()
        lab.lan.switch.set_port(lost, up=False)
        eventually(lambda: lost.name not in (nodes_of(lab, "far") or [lost.name]), "a pod in the lost one's place", 180)
        time.sleep(10)  # A StatefulSet that replaced its pod, too, would be noticed.
        healed = time.monotonic()
        lab.lan.switch.set_port(lost, up=True)
        eventually(
            lambda: len(instances(notes)) == before + 1 and bool(nodes_of(lab, "db")), "the replacement of db-0", 180
        )
        time.sleep(5)
    last_failure = max(failing(read_results(asking_all)), default=cut)
    ran = sorted(instances(notes).values())
    print("\n| a worker loses its network, and gets it back after a minute | |\n|---|---|")
    print(f"| a Service's pods on other nodes do not answer for | {longest_gap(read_results(asking_near)):.1f} s |")
    print(f"| the last request goes to a lost pod after | {last_failure - cut:.0f} s |")
    print(f"| a StatefulSet's pod runs twice for | {overlap_seconds(ran):.1f} s |")
    print(f"| it runs again, after the network is back, in | {ran[-1][0] - healed:.0f} s |", flush=True)


def move_all(lab: Lab) -> None:
    lab.stop()
    lab.set_network("10.89.95")
    lab.connect()
    began = time.monotonic()
    lab.restart()
    _, elsewhere = parted(lab)
    with client(elsewhere, "far", "http", address(lab, "far")), client(elsewhere, "all", "http", address(lab, "all")):
        took = time.monotonic() - began
    print(f"\nAfter all hosts got other addresses while off, Services answer in {took:.0f} s.", flush=True)
