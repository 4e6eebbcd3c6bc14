"""Measures exec, logs and port-forward with kubectl, on two clusters that differ only in their CRI runtime."""

import subprocess
import tempfile
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from tests.e2e.cluster import NODE_IP, Cluster, eventually
from tools.bench.node.table import compare

LINE = "x" * 99
URL = "127.0.0.1:18080"


def _start(stack: ExitStack, runtime: str, kubectl: str, size: int, lines: int) -> Cluster:
    directory = Path(tempfile.mkdtemp(prefix="skiff-", dir="/var/lib"))
    cluster = Cluster(directory / "s", f"bench-{runtime}", {"KUBECTL": kubectl})
    stack.callback(cluster.remove)
    cluster.create()
    flags = f"--container-runtime={runtime}", cluster.cgroup_flag
    cluster.skiff("up", f"--node-ip={NODE_IP}", "--node-name=bench", "--no-kubeconfig", *flags)
    eventually(lambda: cluster.run(kubectl, "get", "serviceaccount", "default"), "the default ServiceAccount")
    scripts = {
        "files": f"mkdir /w; head -c {size} /dev/zero > /w/big; echo hi > /w/small; httpd -f -p 8080 -h /w",
        "wrote": f"yes {LINE} | head -n {lines}; sleep 9999",
        "writer": "sleep 9999",
    }
    for name, script in scripts.items():
        image = "--image=skiff.local/toolbox:latest", "--image-pull-policy=Never"
        cluster.run(kubectl, "run", name, *image, "--command", "--", "sh", "-c", script)
    cluster.run(kubectl, "wait", "--for=condition=Ready", "pods", "--all", "--timeout=100s")
    eventually(lambda: cluster.run(kubectl, "exec", "files", "--", "ls", "/w/small"), "the files")
    eventually(lambda: cluster.run(kubectl, "logs", "wrote").stdout.count("\n") == lines, "the log")
    forward = stack.enter_context(
        cluster.popen(kubectl, "port-forward", "files", "18080:8080", stdout=subprocess.DEVNULL)
    )
    stack.callback(forward.terminate)
    eventually(lambda: cluster.run("curl", "-sf", f"{URL}/small"), "the forwarded port")
    return cluster


def _run(cluster: Cluster, command: str, expected: object) -> dict[str, float]:
    start = time.monotonic()
    output = cluster.run("bash", "-o", "pipefail", "-c", command, timeout=600).stdout.strip()
    assert output == str(expected), f"{command} in {cluster.namespace} printed {output}"
    return {"wall": time.monotonic() - start}


def measure(kubectl: str, scale: float, rounds: int) -> None:
    size, read, written = (int(count * scale) for count in (300_000_000, 60_000, 1_000_000))
    megabytes = f"{size / 1e6:.0f} MB"
    write_log = f"yes {LINE} | head -n {written} > /proc/1/fd/1"
    rows = (
        ("exec true", '"$KUBECTL" exec files -- true', ""),
        (f"exec, {megabytes} out", '"$KUBECTL" exec files -- cat /w/big | wc -c', size),
        (f"exec, {megabytes} in", f'head -c {size} /dev/zero | "$KUBECTL" exec -i files -- wc -c', size),
        (f"read {read:,} log lines", '"$KUBECTL" logs wrote | wc -l', read),
        (f"port-forward, {megabytes}", f"curl -s {URL}/big | wc -c", size),
        ("port-forward, 200 connections", f"curl -s '{URL}/small?[1-200]' | wc -l", 200),
        (f"write {written:,} log lines", f'"$KUBECTL" exec writer -- sh -c "{write_log}"', ""),
    )
    with ExitStack() as stack:
        runtimes = {"skiff": "shim", "CRI plugin": "containerd"}
        clusters = {name: _start(stack, runtime, kubectl, size, read) for name, runtime in runtimes.items()}
        for title, command, expected in rows:
            compare(title, {name: partial(_run, each, command, expected) for name, each in clusters.items()}, rounds)
