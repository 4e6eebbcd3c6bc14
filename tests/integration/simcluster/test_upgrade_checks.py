"""The search for old Compose containers, with an apiserver that evaluates its selectors."""

import asyncio

import pytest

from apimachinery import Obj
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from skiff.compose.documents import PROJECT_LABEL, SERVICE_LABEL
from skiff.compose.storage import IMAGE_VOLUMES_ANNOTATION
from skiff.maintenance import upgrade_checks
from skiff.node.addons.bootstrap_manifests import CLUSTER_SETTINGS, config_map
from skiff.testing import Cluster

pytestmark = pytest.mark.slow


def deployment(namespace: str, name: str, labels: Obj, annotations: Obj) -> Obj:
    template = {
        "metadata": {"labels": {SERVICE_LABEL: name}, "annotations": annotations},
        "spec": {"containers": [{"name": name, "image": name}]},
    }
    metadata = {"namespace": namespace, "name": name, "labels": labels}
    spec = {"selector": {"matchLabels": {SERVICE_LABEL: name}}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec}


def test_only_old_containers_of_a_compose_project_stop_an_upgrade(cluster: Cluster) -> None:
    project = {PROJECT_LABEL: "shop"}
    cluster.apply(config_map(CLUSTER_SETTINGS, {}))
    for name, labels in (("shop", project), ("tenant", {})):
        cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}})
    for manifest in (
        deployment("shop", "old", project, {}),
        deployment("shop", "new", project, {IMAGE_VOLUMES_ANNOTATION: "true"}),
        deployment("shop", "chart", {}, {}),
        deployment("tenant", "imitation", project, {}),
    ):
        cluster.apply(manifest)
        metadata = manifest["metadata"]
        cluster.wait(f"deployment/{metadata['name']}", "Available", namespace=metadata["namespace"])

    async def read() -> list[str]:
        async with RestClient(KubeConfig.load(cluster.kubeconfig), "test") as client:
            return await upgrade_checks.cluster_obstacles(client, "a")

    [obstacle] = [text for text in asyncio.run(read()) if "Compose" in text]
    assert "project shop," in obstacle
    assert "volumes: old;" in obstacle
