"""The keys of automatic HTTPS go only into a namespace that skiff has created."""

from pathlib import Path

import pytest

from apimachinery.errors import tolerate
from contracts.ingress_settings import ACME_EMAIL_KEY, ACME_NAMESPACE, CONFIG_MAP, CONFIG_MAPS
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from skiff.errors import CommandError
from skiff.node.addons import bootstrap_manifests, ingress_settings
from skiff.node.config import settings
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.testing import Cluster

pytestmark = pytest.mark.slow


async def test_a_foreign_namespace_is_rejected(cluster: Cluster, tmp_path: Path) -> None:
    node = ClusterSettings(node_name="a", acme_email="a@example.com")
    layout = Layout.of(tmp_path)
    settings.save(layout.settings, node)
    async with RestClient(KubeConfig.load(cluster.kubeconfig)) as client:
        with tolerate("AlreadyExists"):
            await client.create(CONFIG_MAPS, {"metadata": {"name": CONFIG_MAP}, "data": {"a": "b"}})
        for was_enabled in (False, True):
            await client.create(*bootstrap_manifests.load_section("acme")[0])  # even with skiff's labels
            with pytest.raises(CommandError, match="no record of creating"):
                await ingress_settings.publish(client, node, layout, print)
            assert (ACME_EMAIL_KEY in (await client.get(f"{CONFIG_MAPS}/{CONFIG_MAP}"))["data"]) == was_enabled
            assert not cluster.list("rolebindings", namespace=ACME_NAMESPACE)
            delete_namespace(cluster)
            for _ in range(2):
                await ingress_settings.publish(client, node, layout, print)
            assert cluster.list("rolebindings", namespace=ACME_NAMESPACE)
            delete_namespace(cluster)


def delete_namespace(cluster: Cluster) -> None:
    cluster.delete(f"namespace/{ACME_NAMESPACE}")
    cluster.wait(f"namespace/{ACME_NAMESPACE}", "deleted")
