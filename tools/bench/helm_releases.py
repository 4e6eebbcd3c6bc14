"""Fills a control plane with Helm releases, as on a home cluster after a year, and measures what they cost."""

import base64
import gzip
import json
import os
import resource
import subprocess
from pathlib import Path

from apimachinery import Obj
from component_base.processes import anonymous_bytes
from tools.bench.control_plane import ControlPlane

RELEASES, REVISIONS = 60, 10
#: The compressed size of a release's chart and manifests. This gives 43 MB of Secrets as JSON.
RELEASE_BYTES = 40_000


def release_secret(name: str, revision: int) -> Obj:
    """Returns a revision in the format of Helm's storage driver: JSON, gzip and base64."""
    status = "deployed" if revision == REVISIONS else "superseded"
    release = {
        "name": name,
        "namespace": "bench",
        "version": revision,
        "info": {"status": status, "last_deployed": "2026-01-01T00:00:00Z"},
        "chart": {"metadata": {"name": name, "version": "1.0.0"}},
        "manifest": base64.b64encode(os.urandom(RELEASE_BYTES)).decode(),
    }
    labels = {"owner": "helm", "name": name, "status": status, "version": str(revision)}
    return {
        "metadata": {"name": f"sh.helm.release.v1.{name}.v{revision}", "labels": labels},
        "type": "helm.sh/release.v1",
        "stringData": {"release": base64.b64encode(gzip.compress(json.dumps(release).encode(), 1)).decode()},
    }


def create_releases(plane: ControlPlane) -> None:
    with plane.server.http() as client:
        for number in range(RELEASES):
            for revision in range(1, REVISIONS + 1):
                secret = release_secret(f"app-{number}", revision)
                client.post("/api/v1/namespaces/bench/secrets", json=secret).raise_for_status()


def children_cpu_seconds() -> float:
    """Returns the CPU time of all child processes that have exited."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def measure_list(plane: ControlPlane) -> tuple[float, float, float]:
    """Runs `helm list -A`. Returns the CPU seconds of Helm, of the apiserver, and their sum."""
    command = "helm", "list", "--all-namespaces", "--short", f"--kubeconfig={plane.kubeconfig()}"
    client_before, server_before = children_cpu_seconds(), plane.cpu()["apiserver"]
    listed = subprocess.check_output(command, text=True).split()
    client, server = children_cpu_seconds() - client_before, plane.cpu()["apiserver"] - server_before
    if len(listed) != RELEASES:
        raise RuntimeError(f"helm listed {len(listed)} of {RELEASES} releases")
    return client, server, client + server


def measure_controller_memory(plane: ControlPlane) -> tuple[float, float]:
    """Returns the controller manager's anonymous memory and its peak RSS, in MB."""
    pid = plane.processes["controller_manager"].process.pid
    peak = Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]
    return anonymous_bytes(pid) / 1e6, int(peak) / 1000
