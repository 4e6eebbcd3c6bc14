"""`make chaos-node`: pods of many shapes come and go, while one service after the other is killed, ended or held up.

Bystanders must feel nothing, no Job may do its work twice, workloads must reach their goals, and nothing may be left.
N says for how many seconds; SEED draws the same steps again, though not at the same moments.
"""

from __future__ import annotations

import contextlib
import json
import os
import random
import signal
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.applications import web
from tests.e2e.cluster import SERVICES, Cluster, Kubectl, eventually, is_ready

pytestmark = pytest.mark.opt_in
SECONDS = int(os.environ.get("N") or 300)
SEED = int(os.environ.get("SEED") or random.randrange(10**6))
TOOLBOX = "skiff.local/toolbox:latest"
IMAGE = {"image": TOOLBOX, "imagePullPolicy": "IfNotPresent"}
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
#: By address, since cluster DNS is one of those that are killed.
ASKING = 'while sleep 0.2; do wget -T 20 -qO /dev/null "http://$WEB_SERVICE_HOST" && echo answered || echo failed; done'


def pod_spec(rng: random.Random) -> dict[str, Any]:
    mounts = [
        {"name": "scratch", "mountPath": "/scratch", **rng.choice([{}, {"subPath": "a/b"}])},
        {"name": "settings", "mountPath": "/settings"},
    ]
    volumes: list[dict[str, Any]] = [
        {"name": "scratch", "emptyDir": rng.choice([{}, {"medium": "Memory"}])},
        {"name": "settings", "configMap": {"name": "settings"}},
    ]
    if rng.random() < 0.25:
        volumes.append({"name": "own", "ephemeral": {"volumeClaimTemplate": {"spec": CLAIM}}})
        mounts.append({"name": "own", "mountPath": "/own"})
    steps = (
        {"name": "first", **IMAGE, "command": ["sleep", "1"]},
        {"name": "sidecar", **IMAGE, "command": ["web", "9090"], "restartPolicy": "Always"},
    )
    return {
        "containers": [{"name": "main", **IMAGE, "volumeMounts": mounts, "resources": {"limits": {"memory": "64Mi"}}}],
        "initContainers": [step for step in steps if rng.random() < 0.3],
        "volumes": volumes,
        "shareProcessNamespace": rng.random() < 0.2,
        "terminationGracePeriodSeconds": rng.choice([2, 5]),
    }


def workload(rng: random.Random) -> dict[str, Any]:
    kind, pod = rng.choice(["Deployment", "StatefulSet"]), pod_spec(rng)
    probe = rng.choice([{"httpGet": {"port": 8080}}, {"tcpSocket": {"port": 8080}}, {"exec": {"command": ["true"]}}])
    hooks = {"postStart": {"exec": {"command": ["sleep", "1"]}}, "preStop": {"sleep": {"seconds": 1}}}
    pod["containers"][0] |= {"readinessProbe": probe, **rng.choice([{}, {"lifecycle": hooks}])}
    labels = {"app": kind.lower(), "troubled": "yes"}
    template = {"metadata": {"labels": labels}, "spec": pod}
    spec = {"replicas": rng.randint(0, 3), "selector": {"matchLabels": labels}, "template": template}
    if kind == "StatefulSet":
        spec["volumeClaimTemplates"] = [{"metadata": {"name": "rows"}, "spec": CLAIM}]
        spec["persistentVolumeClaimRetentionPolicy"] = {"whenScaled": "Delete"}
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": kind.lower()}, "spec": spec}


def job(rng: random.Random, name: str, done: Path) -> dict[str, Any]:
    """Its last deed is a file in `done`, named after its pod."""
    pod = pod_spec(rng) | {"restartPolicy": "Never"}
    pod["volumes"].append({"name": "done", "hostPath": {"path": str(done)}})
    pod["containers"][0]["volumeMounts"].append({"name": "done", "mountPath": "/done"})
    pod["containers"][0]["command"] = ["sh", "-c", f'sleep {rng.choice([1, 2, 4])}; echo >> "/done/$HOSTNAME"']
    return {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": name}, "spec": {"template": {"spec": pod}}}


def inject_faults(cluster: Cluster, rng: random.Random, end: float) -> None:
    while time.monotonic() < end:
        time.sleep(rng.uniform(1, 4))
        name = rng.choice([*SERVICES, "kubelet", "cri_shim", "cri_shim", "containerd"])
        pids = eventually(lambda: len(found := cluster.pids()) == len(SERVICES) and found, "all services run", 120)
        how = rng.choice([signal.SIGKILL, signal.SIGKILL, signal.SIGTERM, signal.SIGSTOP])
        print(time.strftime("%T"), how.name, name, flush=True)
        os.kill(pids[name], how)
        if how == signal.SIGSTOP:
            time.sleep(rng.uniform(1, 6))
            os.kill(pids[name], signal.SIGCONT)


def work(kubectl: Kubectl, namespace: str, rng: random.Random, end: float, done: Path) -> None:
    """Commands may fail, as services are away."""

    def run(*words: str, **more: Any) -> str:
        return kubectl("-n", namespace, *words, check=False, **more).stdout

    while time.monotonic() < end:
        time.sleep(rng.uniform(0, 1))
        settings = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}}
        settings["data"] = {"number": str(number := rng.randrange(10**6))}
        if body := rng.choice([None, None, settings, workload(rng), job(rng, f"job{number}", done)]):
            run("apply", "--server-side", "--force-conflicts", "--validate=false", "-f", "-", input=json.dumps(body))
        elif pods := run("get", "pods", "-l", "troubled", "-o", "name").split():
            pod = rng.choice(pods)
            larger = {"spec": {"containers": [{"name": "main", "resources": {"limits": {"memory": "96Mi"}}}]}}
            deeds = (
                ("delete", pod, "--wait=false"),
                ("delete", pod, "--wait=false", "--force"),
                ("exec", pod, "-c", "main", "--", "kill", "1"),
                ("debug", pod, f"--image={TOOLBOX}", "--image-pull-policy=IfNotPresent", "--", "sleep", "3"),
                ("patch", pod, "--subresource=resize", "-p", json.dumps(larger)),
            )
            run(*rng.choice(deeds))


def leftovers(cluster: Cluster) -> list[str]:
    mounts = [line.split()[1] for line in Path("/proc/mounts").read_text().splitlines()]
    places = ("kubelet/pods/*", "kubelet/node-folders/pvc-*", "kubelet/cni/*/*:*", "kubelet/cni/*/10.*", "cri-shim/*/*")
    leftovers = [
        str(path) for place in (*places, "run/cri-shim/*/*", "log/pods/*") for path in cluster.directory.glob(place)
    ]
    return leftovers + [
        mount for mount in mounts if mount.startswith((f"{cluster.directory}/kubelet/", f"{cluster.directory}/run/"))
    ]


@pytest.mark.timeout(SECONDS + 1200)
def test_workloads_survive_random_component_faults(
    cluster: Cluster, newest: Kubectl, namespace: str, tmp_path: Path
) -> None:
    print(f"SEED={SEED}")
    newest("create", "-n", namespace, "configmap", "settings")
    newest("apply", "-n", namespace, "-f", "-", input=web(2))
    newest("rollout", "status", "-n", namespace, "deployment/web", "--timeout=90s")
    eventually(lambda: len(newest.json("get", "-n", namespace, "endpoints/web")["subsets"]), "the Service has pods")
    asker = ("asker", "--labels=asks=yes", f"--image={TOOLBOX}", "--image-pull-policy=IfNotPresent")
    newest("run", "-n", namespace, *asker, "--", "sh", "-c", f"trap exit TERM; sleep 2; {ASKING}")
    newest("wait", "-n", namespace, "pod/asker", "--for=condition=Ready", "--timeout=90s")

    def bystanders() -> list[Any]:
        pods = (*newest.pods(namespace, "app=web"), *newest.pods(namespace, "asks"))
        return [(pod["status"]["podIP"], pod["status"]["containerStatuses"][0]["state"], is_ready(pod)) for pod in pods]

    before, end = bystanders(), time.monotonic() + SECONDS
    with ThreadPoolExecutor() as pool:
        troubling = pool.submit(inject_faults, cluster, random.Random(SEED), end)
        work(newest, namespace, random.Random(SEED + 1), end, tmp_path)
        troubling.result()

    def is_settled() -> bool:
        for workload in newest.json("get", "-n", namespace, "deployments,statefulsets,jobs")["items"]:
            status, expected = workload["status"], workload["spec"].get("replicas")
            counts = {status.get(name, 0) for name in ("replicas", "updatedReplicas", "readyReplicas")}
            assert status.get("succeeded") if workload["kind"] == "Job" else counts == {expected}, (
                workload["metadata"],
                status,
            )
        return True

    eventually(is_settled, "all workloads have reached their goals", 420)  # a container's back-off takes up to 300 s
    deeds = Counter(path.name.partition("-")[0] for path in tmp_path.iterdir() for _ in path.read_text())
    responses = Counter(newest("logs", "-n", namespace, "asker").stdout.splitlines())
    print(f"{len(deeds)} Jobs; requests beside them: {dict(responses)}")
    jobs = [job["metadata"]["name"] for job in newest.json("get", "-n", namespace, "jobs")["items"]]
    for name in deeds - Counter(jobs):
        for pod in newest.pods(namespace, f"job-name={name}"):
            print(pod["metadata"]["name"], pod["metadata"]["creationTimestamp"], pod["status"]["containerStatuses"])
        print(
            *(line for line in newest("get", "events", "-n", namespace).stdout.splitlines() if name in line), sep="\n"
        )
    assert deeds == Counter(jobs)
    assert bystanders() == before
    assert list(responses) == ["answered"]
    newest("delete", "namespace", namespace, "--timeout=180s", timeout=200)
    with contextlib.suppress(AssertionError):
        eventually(lambda: not leftovers(cluster), "nothing is left", 180)
    assert not leftovers(cluster)
    newest("create", "namespace", namespace)  # for the fixture
    assert not [log.name for log in cluster.directory.glob("log/*.log") if b"Traceback" in log.read_bytes()]
