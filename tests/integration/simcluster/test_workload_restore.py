"""What ran at the backup runs again after a namespace restore, against a real apiserver and controllers."""

import asyncio
from typing import Any

import pytest

from apimachinery import Obj
from component_base.clock import SystemClock
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from skiff.repository.saved_objects import SavedObject
from skiff.restore.namespace import namespace_restore, namespace_restore_plan
from skiff.testing import Cluster

pytestmark = pytest.mark.slow
APPS = "deployments", "replicasets", "statefulsets", "daemonsets", "controllerrevisions"
RESOURCES = *(f"{name}.apps" for name in APPS), "cronjobs.batch", "jobs.batch", "pods", "services", "resourcequotas"


@pytest.fixture(autouse=True)
def shop(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(namespace_restore, "RETRY_DELAYS", (0.0, 0.0))
    cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}})
    cluster.simulate_pods("image=broken", state="ImagePullBackOff")


def create(cluster: Cluster, kind: str, name: str, namespace: str = "shop", **spec: Any) -> Obj:
    version, _, kind = kind.rpartition("/")
    metadata = {"name": name, "namespace": namespace}
    return cluster.create({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec})


def template(name: str, image: str = "good", **spec: Any) -> Obj:
    labels = {"app": name, "image": image}
    return {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "a", "image": image}], **spec}}


def workload(cluster: Cluster, kind: str, name: str, **spec: Any) -> None:
    create(cluster, f"apps/v1/{kind}", name, selector={"matchLabels": {"app": name}}, template=template(name), **spec)


def back_up(cluster: Cluster) -> list[SavedObject]:
    cluster.wait_until_idle()
    resources = "namespaces", "serviceaccounts", *RESOURCES
    objects = [SavedObject(name, body) for name in resources for body in cluster.list(name, namespace="shop")]
    return namespace_restore_plan.select(objects, "shop")


def delete_namespace(cluster: Cluster) -> None:
    cluster.delete("namespace/shop")
    cluster.wait("namespace/shop", "deleted")


def restore(cluster: Cluster, objects: list[SavedObject]) -> list[str]:
    async def run() -> list[str]:
        async with RestClient(KubeConfig.load(cluster.kubeconfig)) as client:
            return await namespace_restore.create(objects, SystemClock(), print, client)

    problems = asyncio.run(run())
    cluster.wait_until_idle()
    return problems


def pods(cluster: Cluster) -> list[tuple[str, str, str]]:
    return sorted(
        (pod["metadata"]["ownerReferences"][0]["name"], pod["spec"]["containers"][0]["image"], pod["status"]["phase"])
        for pod in cluster.list("pods", namespace="shop")
    )


def history(cluster: Cluster) -> Obj:
    revisions = [*cluster.list("replicasets", namespace="shop"), *cluster.list("controllerrevisions", namespace="shop")]
    return {item["metadata"]["name"]: item.get("revision") or item["metadata"]["annotations"] for item in revisions}


def test_unfinished_rollouts_return_with_their_pods_and_history(cluster: Cluster) -> None:
    cluster.add_nodes(1)
    specs: dict[str, Obj] = {
        "Deployment/paused": {},
        "Deployment/stuck": {},
        "StatefulSet/canary": {"replicas": 2, "updateStrategy": {"rollingUpdate": {"partition": 1}}},
        "StatefulSet/parallel": {"replicas": 2, "podManagementPolicy": "Parallel"},
        "DaemonSet/agent": {},
    }
    for reference, spec in specs.items():
        workload(cluster, *reference.split("/"), **spec)
    cluster.wait_until_idle()
    cluster.patch("deployment/paused", {"spec": {"paused": True}}, namespace="shop")
    for reference in specs:
        patch = {"spec": {"template": template(reference.split("/")[1], "broken")}}
        cluster.patch(reference.lower(), patch, namespace="shop")
    objects = back_up(cluster)
    before = pods(cluster), history(cluster)
    assert [image for _, image, phase in before[0] if phase == "Running"] == ["good"] * len(specs)
    delete_namespace(cluster)
    cluster.simulate_pods("image=good", ready_after=0.2)
    assert restore(cluster, objects) == []
    assert (pods(cluster), history(cluster)) == before

    cluster.delete("pod/canary-0", namespace="shop")
    cluster.wait_until_idle()
    assert pods(cluster) == before[0], "below the partition, a pod returns in the old revision"
    cluster.patch("statefulset/parallel", {"spec": {"replicas": 0, "revisionHistoryLimit": 0}}, namespace="shop")
    cluster.wait_until_idle()
    before = pods(cluster), history(cluster)
    assert restore(cluster, objects) == []
    assert (pods(cluster), history(cluster)) == before, "an existing workload gets nothing"


def test_a_running_job_of_a_cronjob_continues(cluster: Cluster) -> None:
    job = {"completions": 2, "completionMode": "Indexed", "template": template("work", restartPolicy="Never")}
    cluster.simulate_pods("batch.kubernetes.io/job-completion-index=1", state="Running")
    cluster.simulate_pods("batch.kubernetes.io/job-completion-index=0", state="Completed", exit_after=0)
    create(
        cluster, "batch/v1/CronJob", "work", schedule="* * * * *", concurrencyPolicy="Forbid", jobTemplate={"spec": job}
    )
    cluster.advance_clock(seconds=65)
    cluster.patch("cronjob/work", {"spec": {"suspend": True}}, namespace="shop")
    objects = back_up(cluster)
    running, _succeeded = pods(cluster)
    delete_namespace(cluster)
    assert restore(cluster, objects) == []
    cluster.patch("cronjob/work", {"spec": {"suspend": False}}, namespace="shop")
    cluster.advance_clock(seconds=65)
    assert pods(cluster) == [running]


@pytest.mark.parametrize(("hard", "count"), [({"pods": "1"}, 1), ({"count/deployments.apps": "0"}, 0)])
def test_revisions_start_no_pods_beyond_a_quota(cluster: Cluster, hard: Obj, count: int) -> None:
    workload(cluster, "Deployment", "web", replicas=3)
    create(cluster, "v1/ResourceQuota", "quota", hard=hard)
    objects = back_up(cluster)
    delete_namespace(cluster)
    restore(cluster, objects)
    assert len(pods(cluster)) == count


@pytest.mark.parametrize("taken", [30081, 30083])
def test_a_service_keeps_its_finalizers_and_free_ports(cluster: Cluster, taken: int) -> None:
    ports = [{"name": f"p{port}", "port": port, "nodePort": port} for port in (30081, 30082)]
    spec = {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "healthCheckNodePort": 30083}
    service = create(cluster, "v1/Service", "web", "shop", ports=ports, **spec)
    service["metadata"]["finalizers"] = ["example.com/cleanup"]
    cluster.delete("service/web", namespace="shop")
    cluster.wait("service/web", "deleted", namespace="shop")
    create(cluster, "v1/Service", "other", "default", type="NodePort", ports=[{"port": 80, "nodePort": taken}])
    assert restore(cluster, [SavedObject("services", service)]) == []
    (service,) = cluster.list("services", namespace="shop")
    numbers = {service["spec"]["healthCheckNodePort"], *(port["nodePort"] for port in service["spec"]["ports"])}
    assert {30081, 30082, 30083} - numbers == {taken}
    assert "example.com/cleanup" in service["metadata"]["finalizers"]
