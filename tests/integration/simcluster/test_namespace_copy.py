"""The copy of a namespace leaves its original alone, against a real apiserver, controllers, kubectl and helm."""

import asyncio
import json
import re
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from apimachinery import Obj
from component_base.clock import SystemClock
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from skiff.repository.saved_objects import SavedObject
from skiff.restore.namespace import copy_report, namespace_copy, namespace_restore, namespace_restore_plan
from skiff.testing import Cluster
from tests.integration.simcluster import test_workload_restore
from tests.integration.simcluster.test_workload_restore import create, restore, template

RESOURCES = (
    *test_workload_restore.RESOURCES, "namespaces", "serviceaccounts", "secrets", "configmaps",
    "replicationcontrollers", "horizontalpodautoscalers.autoscaling",
)  # fmt: skip
Shell = Callable[[str], str]


@pytest.fixture
def sh(cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Shell:
    monkeypatch.setenv("KUBECONFIG", str(cluster.kubeconfig))
    cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}})
    return lambda script: subprocess.check_output(["sh", "-ec", script], cwd=tmp_path, text=True)


def back_up(cluster: Cluster) -> list[SavedObject]:
    cluster.wait_until_idle()
    objects = [SavedObject(name, body) for name in RESOURCES for body in cluster.list(name, namespace="shop")]
    return namespace_restore_plan.select(objects, "shop")


def copy(cluster: Cluster, objects: list[SavedObject]) -> str:
    """Returns the explanations and problems."""
    plan = namespace_copy.plan(objects, "shop", "staging")
    lines: list[str] = []

    async def run() -> None:
        async with RestClient(KubeConfig.load(cluster.kubeconfig)) as client:
            assert await namespace_restore.create(plan.objects, SystemClock(), print, client) == []
            lines.extend(await copy_report.explain(plan, lines.append, client))

    asyncio.run(run())
    cluster.wait_until_idle()
    return "\n".join(lines)


def commands(output: str) -> list[str]:
    return re.findall("`(.*?)`", output)


def writer(name: str, path: str = "/srv/photos", **spec: object) -> Obj:
    pod = template(name, "good", volumes=[{"name": "data", "hostPath": {"path": path}}], **spec)
    pod["spec"]["containers"][0]["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
    return pod


def scheduled(cluster: Cluster) -> set[str]:
    pods = cluster.list("pods", namespace="staging")
    return {pod["metadata"]["name"].partition("-")[0] for pod in pods if pod["spec"].get("nodeName")}


@pytest.mark.slow
def test_each_kind_stays_stopped_until_its_printed_command_runs(cluster: Cluster, sh: Shell) -> None:
    kinds = {kind.lower(): kind for kind in ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet")}
    for name, kind in kinds.items():
        create(cluster, f"apps/v1/{kind}", name, selector={"matchLabels": {"app": name}}, template=writer(name))
    create(cluster, "v1/ReplicationController", "rc", template=writer("rc"))
    create(cluster, "v1/Pod", "pod", **writer("pod")["spec"])
    job = writer("job", restartPolicy="Never")
    job["metadata"]["annotations"] = {"testing.skiff.dev/exit-after": "3600"}
    create(cluster, "batch/v1/Job", "job", template=job)
    create(cluster, "batch/v1/CronJob", "cron", schedule="* * * * *", jobTemplate={"spec": {"template": job}})
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "deployment"}
    create(cluster, "autoscaling/v2/HorizontalPodAutoscaler", "hpa", scaleTargetRef=target, maxReplicas=2)
    exposure = {"type": "LoadBalancer", "loadBalancerSourceRanges": ["10.0.0.0/8"], "externalTrafficPolicy": "Local"}
    create(cluster, "v1/Service", "public", "shop", ports=[{"port": 8080}], **exposure)
    test_workload_restore.workload(cluster, "Deployment", "harmless")
    cluster.advance_clock(seconds=61)
    objects = back_up(cluster)
    (service,) = (saved.body for saved in objects if saved.resource == "services")
    service["status"]["loadBalancer"]["ingress"][0]["ports"] = [{"port": 8080}]  # as in a cluster without a pool

    output = copy(cluster, objects)
    cluster.advance_clock(seconds=61)
    assert copy(cluster, objects) == output
    assert scheduled(cluster) == {"harmless"}
    assert cluster.list("services", namespace="staging")[0]["spec"]["type"] == "ClusterIP"

    sh("\n".join(commands(output)))
    cluster.advance_clock(seconds=61)
    again = copy(cluster, objects)
    assert scheduled(cluster) == {*kinds, "rc", "pod", "job", "cron", "harmless"}
    assert exposure.items() <= cluster.list("services", namespace="staging")[0]["spec"].items()
    assert (again.count("is not stopped"), commands(again)) == (9, [])


@pytest.mark.slow
def test_kubectl_prunes_and_deletes_only_in_the_copy(cluster: Cluster, sh: Shell, tmp_path: Path) -> None:
    for name in "ab":
        (tmp_path / name).write_text(json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}))
    apply = "KUBECTL_APPLYSET=true kubectl apply --prune --applyset=set -f a"
    sh(f"{apply} -f b -n shop")
    copy(cluster, back_up(cluster))
    assert (
        json.loads(sh("kubectl apply view-last-applied -n staging cm/a -o json"))["metadata"]["namespace"] == "staging"
    )
    sh(f"{apply} -n staging")
    assert [bool(cluster.get("configmap/b", namespace)) for namespace in ("shop", "staging")] == [True, False]


@pytest.mark.skipif(shutil.which("helm") is None, reason="this host has no helm")
@pytest.mark.parametrize("driver", ["secret", "configmap"])
def test_helm_in_the_copy(cluster: Cluster, sh: Shell, tmp_path: Path, driver: str) -> None:
    def paths() -> list[str]:
        found = [item for name in ("shop", "staging") for item in cluster.list("deployments", namespace=name)]
        return [item["spec"]["template"]["spec"]["volumes"][0]["hostPath"]["path"] for item in found]

    (tmp_path / "CHART/templates").mkdir(parents=True)
    (tmp_path / "CHART/Chart.yaml").write_text("{apiVersion: v2, name: web, version: 1.0.0}")
    spec = {"replicas": 1, "selector": {"matchLabels": {"app": "web"}}, "template": writer("web", "{{ .Values.path }}")}
    metadata = {"name": "web", "namespace": "{{ .Release.Namespace }}"}
    deployment = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec}
    (tmp_path / "CHART/templates/web.yaml").write_text(json.dumps(deployment))
    helm = f"HELM_DRIVER={driver} helm"
    sh(f"{helm} install web CHART -n shop --set path=/old; {helm} upgrade web CHART -n shop --set path=/shop")
    objects = back_up(cluster)
    _, get_values, install = commands(copy(cluster, objects))
    for command in ("rollback web", "upgrade web CHART --set path=/new", "uninstall web"):
        sh(f"! {helm} {command} -n staging")
    assert (paths(), scheduled(cluster)) == (["/shop", "/shop"], set())

    if not sh("helm version --short").startswith("v3."):
        install += " --server-side=false"
    sh(f"{get_values} | sed s/shop/staging/ > VALUES; {install}")
    assert "Helm" not in copy(cluster, objects)
    assert (paths(), scheduled(cluster)) == (["/shop", "/staging"], {"web"})
    sh(f"{helm} upgrade web CHART -n staging --set path=/new")
    assert paths() == ["/shop", "/new"]
    sh(f"{helm} rollback web -n staging")
    assert paths() == ["/shop", "/staging"]
    sh(f"{helm} uninstall web -n staging")
    assert paths() == ["/shop"]

    # Earlier versions copied the records.
    restore(cluster, [namespace_restore_plan.renamed(saved, "shop", "staging") for saved in objects])
    assert json.loads(sh(f"{helm} list -n staging -o json"))[0]["namespace"] == "shop"
    sh(commands(copy(cluster, objects))[-1])
    assert [sh(f"{helm} list -q -n {namespace}") for namespace in ("shop", "staging")] == ["web\n", ""]
