"""Test clusters of older Kubernetes versions. The expectations for 1.34 are the responses of kube-apiserver 1.34.3."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from apimachinery import RELEASES, Obj
from kubeclient.kubeconfig import KubeConfig
from skiff.testing import Cluster, ClusterError
from skiff.testing.releases import supported_versions

PODS = "/api/v1/namespaces/default/pods"
CONTAINER = {"name": "c", "image": "i"}
on_1_34 = pytest.mark.kubernetes_version("1.34")


def pod(container: Obj | None = None, **spec: object) -> Obj:
    containers = [CONTAINER | (container or {})]
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": {"containers": containers, **spec}}


@pytest.fixture
def api(cluster: Cluster) -> Iterator[httpx.Client]:
    tls = KubeConfig.load(cluster.kubeconfig).ssl_context()
    with httpx.Client(base_url=cluster.server, verify=tls, timeout=60, trust_env=False) as client:
        yield client


@pytest.mark.slow
@on_1_34
def test_version_discovery_and_openapi(api: httpx.Client) -> None:
    version = api.get("/version").json()
    assert (version["minor"], version["gitVersion"]) == ("34", "v1.34.0+skiff")
    assert api.get("/apis/admissionregistration.k8s.io/v1/mutatingadmissionpolicies").status_code == 404
    assert "storagemigration" not in api.get("/apis").text
    schemas = api.get("/openapi/v3/apis/storage.k8s.io/v1").json()["components"]["schemas"]
    assert "serviceAccountTokenInSecrets" not in schemas["io.k8s.api.storage.v1.CSIDriverSpec"]["properties"]


@on_1_34
def test_newer_fields_are_unknown(api: httpx.Client) -> None:
    response = api.post(f"{PODS}?fieldValidation=Strict", json=pod(schedulingGroup={"podGroupName": "g"}))
    assert 'unknown field "spec.schedulingGroup"' in response.json()["message"]


@pytest.mark.kubernetes_version("1.34", RELEASES[-1])
def test_fields_and_validation_follow_the_default_gates(api: httpx.Client, kubernetes_version: str) -> None:
    is_enabled = kubernetes_version != "1.34"
    container = {"restartPolicy": "Never", "volumeMounts": [{"name": "v", "mountPath": "/v"}]}
    volumes = [{"name": "v", "image": {"reference": "i"}}]
    sent = pod(container, hostnameOverride="h", volumes=volumes, automountServiceAccountToken=False)
    spec = api.post(PODS, json=sent).raise_for_status().json()["spec"]
    assert {"hostnameOverride" in spec, "volumes" in spec} == {is_enabled}
    assert {field in spec["containers"][0] for field in container} == {is_enabled}
    service = {"metadata": {"name": "1st"}, "spec": {"ports": [{"port": 80}]}}
    assert api.post("/api/v1/namespaces/default/services", json=service).is_success == is_enabled
    policy = {"metadata": {"name": "p"}, "spec": {"ingress": [{"from": [{"ipBlock": {"cidr": "10.0.0.1/24"}}]}]}}
    path = "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies"
    assert api.post(path, json=policy).is_success != is_enabled


@pytest.mark.slow
@on_1_34
def test_controllers_work_and_become_idle(cluster: Cluster) -> None:
    for kind in ("Deployment", "StatefulSet", "DaemonSet"):
        labels = {"app": kind}
        template = {"metadata": {"labels": labels}, "spec": {"containers": [CONTAINER]}}
        spec = {"selector": {"matchLabels": labels}, "template": template}
        cluster.create({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "web"}, "spec": spec})
    cluster.wait("deployment/web", "Available")
    cluster.advance_clock(minutes=10)
    assert [item["status"]["phase"] for item in cluster.list("pods")] == ["Running"] * 3
    assert "terminatingReplicas" not in cluster.list("deployments")[0]["status"]
    assert "failed" not in cluster.diagnostics()


@pytest.mark.slow
def test_a_standalone_cluster_with_a_feature_gate() -> None:
    with Cluster(kubernetes_version="v1.34.3", feature_gates="HostnameOverride=true") as cluster:
        assert cluster.create(pod(hostnameOverride="h"))["spec"]["hostnameOverride"] == "h"


@pytest.mark.slow
def test_unknown_versions_and_gates_are_errors() -> None:
    assert tuple(supported_versions()) == RELEASES
    with pytest.raises(ValueError, match=r"unsupported Kubernetes version '1\.20'; choose one of 1\.34"):
        Cluster(kubernetes_version="1.20")
    with pytest.raises(ClusterError, match=r"unrecognized feature gate: GenericWorkload.*Kubernetes 1\.34"):
        Cluster(kubernetes_version="1.34", feature_gates="GenericWorkload=true")


@pytest.mark.slow
def test_the_option_repeats_only_tests_that_use_a_cluster(tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text("def test_a(cluster): pass\ndef test_b(): pass\n")
    options = ["--collect-only", "-q", "--kubernetes-version=1.34", "--kubernetes-version=1.36"]
    output = subprocess.check_output([sys.executable, "-m", "pytest", *options], cwd=tmp_path, text=True)
    names = {line.partition("::")[2] for line in output.splitlines() if "::" in line}
    assert names == {"test_a[1.34]", "test_a[1.36]", "test_b"}
