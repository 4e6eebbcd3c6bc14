"""`wait_until_idle` waits for operators to start, and notices those that have died."""

import os
import subprocess
import sys
import time
from pathlib import Path

import pytest

from skiff.ctl.kubectl_wrapper import find_kubectl
from skiff.testing import Cluster, ClusterError

WATCH = "exec kubectl get configmaps --watch"
#: kopf chooses another login if it can import one of these clients.
WITHOUT_CLIENTS = """
import sys, pytest
sys.modules.update(kubernetes=None, kubernetes_asyncio=None, pykube=None)
sys.exit(pytest.main(["-p", "skiff.testing.plugin"]))
"""
KOPF_TEST = """
import kopf

@kopf.on.create("configmaps")
def created(patch, **_):
    patch.metadata.labels["seen"] = "yes"

def test_operator(cluster):
    with cluster.run_operator(kopf.operator):
        cluster.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "w"}})
        cluster.wait("configmap/w", lambda obj: obj["metadata"].get("labels"))
"""


@pytest.mark.slow
def test_each_operator_must_have_started_its_watch(cluster: Cluster) -> None:
    slow = f"kubectl get pods; sleep 2; kubectl create configmap started; {WATCH}"
    with cluster.run_operator(["sh", "-c", slow]), cluster.run_operator(["sh", "-c", WATCH]):
        cluster.wait_until_idle()
        assert cluster.get("configmap/started")


@pytest.mark.parametrize(("code", "message"), [(1, "exited with code 1"), (0, "exited without a request")])
def test_an_operator_that_dies_while_it_starts_fails_the_test(cluster: Cluster, code: int, message: str) -> None:
    operator = ["sh", "-c", f"sleep 0.5; exit {code}"]
    with pytest.raises((RuntimeError, ClusterError), match=message), cluster.run_operator(operator):
        cluster.wait_until_idle()


def test_an_operator_that_never_connects_times_out(cluster: Cluster) -> None:
    with pytest.raises(ClusterError, match="no watch"), cluster.run_operator(time.sleep, 600):
        cluster.wait_until_idle(timeout=0.2)


@pytest.mark.slow
def test_an_operator_may_use_the_tests_kubeconfig(cluster: Cluster) -> None:
    with cluster.run_operator(["sh", "-c", f"{WATCH} --kubeconfig={cluster.kubeconfig}"]):
        cluster.wait_until_idle()
        assert "watch" in [request.verb for request in cluster.recorded_requests()]


@pytest.mark.skipif(not find_kubectl(), reason="needs kubectl")
def test_an_operator_may_poll(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("skiff.testing.operators.READY_SECONDS", 0.1)
    with cluster.run_operator(["sh", "-c", "kubectl get --raw /api/v1/pods; exec sleep 600"]):
        cluster.wait_until_idle()


@pytest.mark.long
def test_kopf_logs_in_on_a_machine_without_a_kubeconfig(tmp_path: Path) -> None:
    (tmp_path / "test_first.py").write_text(KOPF_TEST)
    environment = os.environ | {"HOME": str(tmp_path), "KUBECONFIG": "", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    subprocess.run([sys.executable, "-c", WITHOUT_CLIENTS], cwd=tmp_path, env=environment, check=True)
