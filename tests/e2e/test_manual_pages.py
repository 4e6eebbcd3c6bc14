"""Types pages as a reader would: in CI the tutorial and NetworkPolicies, in the suite `tutorial` also the introduction.
That installs charts of Helm, too.
"""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.cluster import ROOT, Cluster, Kubectl, eventually, need
from tests.e2e.manual_reader import BLOCK, Reader, commands, steps


@pytest.mark.timeout(600)
def test_the_tutorial(cluster: Cluster, newest: Kubectl, namespace: str, tmp_path: Path) -> None:
    page_steps = steps("tutorial")
    assert len(page_steps) > 5
    Reader(cluster, newest.program, tmp_path, namespace).walk(page_steps)


def test_network_policies(cluster: Cluster, newest: Kubectl, namespace: str, tmp_path: Path) -> None:
    block = BLOCK.findall((ROOT / "docs" / "network-policies.md").read_text())[0]
    Reader(cluster, newest.program, tmp_path, namespace).walk({"NetworkPolicies": [*commands(block)]})


@pytest.mark.opt_in
@pytest.mark.timeout(900)
def test_the_introduction(cluster: Cluster, newest: Kubectl, tmp_path: Path) -> None:
    page_steps = steps("introduction")
    assert len(page_steps) > 5
    Reader(cluster, newest.program, tmp_path).walk(page_steps)


#: What `helm create` writes, with the image that is there.
VALUES: dict[str, Any] = {
    "image": {"repository": "skiff.local/toolbox", "tag": "latest"},
    "service": {"port": 8080},
    "resources": {"requests": {"cpu": "10m", "memory": "8Mi"}},
}
CHARTS: dict[str, dict[str, Any]] = {
    "plain": {"replicaCount": 2},
    "site": {
        "ingress": {"enabled": True, "hosts": [{"host": "site.local", "paths": [{"path": "/", "pathType": "Prefix"}]}]}
    },
    "scaled": {"autoscaling": {"enabled": True, "minReplicas": 2, "maxReplicas": 4}},
    "stored": {
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "stored"}}],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    },
    "guarded": {"service": {"port": 8080, "type": "LoadBalancer"}, "securityContext": {"runAsUser": 82}},
}
#: Templates that people add to theirs.
ADDED = {
    "stored": {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "stored"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Mi"}}},
    },
    "guarded": {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": "guarded"},
        "spec": {
            "podSelector": {"matchLabels": {"app.kubernetes.io/name": "guarded"}},
            "ingress": [{"ports": [{"port": 8080}]}],
        },
    },
}


@pytest.mark.opt_in
@pytest.mark.timeout(900)
def test_charts_are_installed_upgraded_and_uninstalled(newest: Kubectl, namespace: str, tmp_path: Path) -> None:
    need(shutil.which("helm") is not None, "helm is missing")

    def helm(*words: str | Path) -> str:
        return newest.cluster.run("helm", *words, "-n", namespace, timeout=200).stdout

    for name, values in CHARTS.items():
        chart = tmp_path / name
        helm("create", chart)
        (chart / "templates" / "tests" / "test-connection.yaml").unlink()  # it needs an image from the network
        if name in ADDED:
            (chart / "templates" / "added.yaml").write_text(json.dumps(ADDED[name]))
        (chart / "chosen.yaml").write_text(json.dumps({**VALUES, **values}))
        helm("install", name, chart, "-f", chart / "chosen.yaml", "--wait", "--timeout=120s")
    for name in CHARTS:
        chart = tmp_path / name
        helm("upgrade", name, chart, "-f", chart / "chosen.yaml", "--set=podLabels.new=yes", "--wait", "--timeout=120s")
        helm("uninstall", name, "--wait")

    def left() -> list[Any]:
        kinds = "deployments,services,ingresses,hpa,persistentvolumeclaims,networkpolicies,pods"
        items: list[Any] = newest.json("get", kinds, "-n", namespace)["items"]
        return items

    eventually(lambda: not left(), "nothing of them is left")
