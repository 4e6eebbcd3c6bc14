"""Measures the time from `skiff up` to the first pods, and idle usage per component. Needs root."""

import asyncio
import json
import re
import shutil
import tempfile
import time
from pathlib import Path

import uvloop
from pyroute2 import netns

from component_base.processes import cpu_seconds
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from tests.e2e.cluster import NODE_IP, Cluster, is_ready
from tools.bench.applications import PODS
from tools.bench.simulated_nodes import make_namespace

SERVICES = ("etcd", "apiserver", "controller_manager", "scheduler", "kubelet", "cri_shim", "kube_proxy", "cluster_dns")
IDLE_SECONDS = 20.0


def proportional_memory(pid: int) -> float:
    """PSS in MB: shared pages are counted by share."""
    text = Path(f"/proc/{pid}/smaps_rollup").read_text()
    found = re.search(r"^Pss:\s+(\d+) kB", text, re.MULTILINE)
    return int(found.group(1)) / 1000 if found else 0.0


async def pod_to_ready(client: RestClient, name: str) -> float:
    start_time = time.monotonic()
    container = {"name": "c", "image": "skiff.local/toolbox:latest", "command": ["sleep", "3600"]}
    spec = {"containers": [{**container, "imagePullPolicy": "IfNotPresent"}], "terminationGracePeriodSeconds": 0}
    await client.create(PODS, {"metadata": {"name": name}, "spec": spec})
    async for event in client.watch(PODS, {"fieldSelector": f"metadata.name={name}", "timeoutSeconds": "60"}):
        if is_ready(json.loads(event.object)):
            return time.monotonic() - start_time
    raise RuntimeError(f"{name} did not become ready")


async def measure(cluster: Cluster, start_time: float) -> None:
    async with RestClient(KubeConfig.load(cluster.kubeconfig), "bench") as client:
        await make_namespace(client, "bench")
        await pod_to_ready(client, "first")
        show("skiff up until the first pod is Ready", f"{time.monotonic() - start_time:.1f} s")
        starts = sorted([await pod_to_ready(client, f"one-{n}") for n in range(5)])
        show("one pod, create to Ready (median of 5)", f"{starts[2]:.2f} s")
        await client.delete(PODS)
    await asyncio.sleep(10)
    pids = cluster.pids()
    before = {name: cpu_seconds(pids[name]) for name in SERVICES}
    await asyncio.sleep(IDLE_SECONDS)
    for name in SERVICES:
        share = (cpu_seconds(pids[name]) - before[name]) / IDLE_SECONDS * 100
        show(f"idle: {name}", f"{proportional_memory(pids[name]):.0f} MB PSS, {share:.1f} % CPU")


def show(label: str, value: str) -> None:
    print(f"{label:58} {value}", flush=True)


def main() -> None:
    """About a minute; needs root."""
    directory = Path(tempfile.mkdtemp(prefix="skb-", dir="/var/lib"))
    cluster = Cluster(directory / "s", "bench")
    cluster.create()
    try:
        start_time = time.monotonic()
        # Without the cgroup flag of the tests: checking it would add to the time.
        cluster.skiff("up", "--node-name=e2e", "--no-kubeconfig", "--metrics=pods", f"--node-ip={NODE_IP}")
        show("skiff up until the node is Ready", f"{time.monotonic() - start_time:.1f} s")
        netns.setns(cluster.namespace)  # for the rest of this process
        uvloop.run(measure(cluster, start_time))
    finally:
        cluster.skiff("down", "--purge", "--yes", check=False)
        cluster.close()
        shutil.rmtree(directory, ignore_errors=True)
