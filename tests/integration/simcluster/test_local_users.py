"""What other processes on the machine can get from a test cluster without its credentials."""

import re
import subprocess
import sys

import httpx
import pytest

from skiff.testing import Cluster

POD = """
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec: {containers: [{name: web, image: web}]}
"""


def test_the_kubeconfig_is_private(cluster: Cluster) -> None:
    assert cluster.kubeconfig.stat().st_mode & 0o777 == 0o600


@pytest.mark.slow
def test_only_the_apiserver_gets_logs_from_the_simulated_kubelets(cluster: Cluster) -> None:
    cluster.simulate_pods("app=web", logs="private\n")
    cluster.apply(POD)
    cluster.wait("pod/web", "Ready")
    assert subprocess.check_output([sys.executable, "-m", "skiff.ctl", "logs", "web"]) == b"private\n"
    [apiserver] = re.findall(r"https://(127\.0\.0\.1:\d+)", cluster.kubeconfig.read_text())
    pids = dict(re.findall(r"(127\.0\.0\.1:\d+) .*?pid=(\d+)", subprocess.check_output(["ss", "-Hltnp"], text=True)))
    statuses = []
    for address in [one for one, pid in pids.items() if pid == pids[apiserver] and one != apiserver]:
        if httpx.get(f"http://{address}/", timeout=60).status_code == 400:  # the streaming server has no TLS
            url = f"https://{address}/containerLogs/default/web/web"
            statuses.append(httpx.get(url, verify=False, timeout=60).status_code)
    assert statuses == [401]
