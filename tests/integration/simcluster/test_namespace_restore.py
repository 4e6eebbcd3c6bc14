"""A restored namespace gets its restrictions before its workloads, against a real apiserver and controllers."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from apimachinery import Obj
from component_base.clock import SystemClock
from contracts import stored_volumes
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from skiff.commands import volumes
from skiff.errors import CommandError
from skiff.node.config import settings
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.repository.saved_objects import SavedObject
from skiff.restore.namespace import namespace_restore, namespace_restore_plan
from skiff.testing import Cluster

ENFORCE = "pod-security.kubernetes.io/enforce"
LABELS = {ENFORCE: "baseline", "team": "a", "kubernetes.io/metadata.name": "shop"}
SHOP = "/api/v1/namespaces/shop"


def saved(resource: str, kind: str, name: str, **fields: Any) -> SavedObject:
    version = f"{resource.partition('.')[2]}/v1".lstrip("/")
    metadata = {"name": name, "uid": name} | ({"labels": LABELS} if kind == "Namespace" else {"namespace": "shop"})
    return SavedObject(resource, {"apiVersion": version, "kind": kind, "metadata": metadata, **fields})


def pod(name: str, **spec: Any) -> SavedObject:
    return saved("pods", "Pod", name, spec={"containers": [{"name": "a", "image": "a"}], **spec})


NAMESPACE = saved("namespaces", "Namespace", "shop")


@pytest.fixture
async def client(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[RestClient]:
    monkeypatch.setattr(namespace_restore, "RETRY_DELAYS", (0.0, 0.0))
    async with RestClient(KubeConfig.load(cluster.kubeconfig)) as client:
        yield client


async def restore(client: RestClient, *objects: SavedObject, **options: Any) -> tuple[str, list[str]]:
    """Returns the problems, and the pods that exist afterwards."""
    account = saved("serviceaccounts", "ServiceAccount", "default")
    ordered = namespace_restore_plan.select([*objects, account, NAMESPACE], "shop")
    problems = await namespace_restore.create(ordered, SystemClock(), print, client, **options)
    return "\n".join(problems), [item["metadata"]["name"] for item in (await client.get(f"{SHOP}/pods"))["items"]]


async def test_the_namespace_of_an_undeleted_volume_gets_its_labels_back(
    client: RestClient, cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    layout = Layout.of(tmp_path)
    volume = layout.default_volumes / "pvc-11111111-1111-4111-8111-111111111111"
    volume.mkdir(parents=True)
    settings.save(layout.settings, ClusterSettings(node_name="a", node_ip="192.0.2.1"))
    monkeypatch.setattr(Layout, "own_kubeconfig", lambda *_: cluster.kubeconfig)
    arguments = [volume.name, "--as=shop/data", f"--state-dir={tmp_path}"]
    result = await asyncio.to_thread(CliRunner().invoke, volumes.undelete, arguments)
    assert result.exit_code == 0, result.output
    assert (await client.get(SHOP))["metadata"]["labels"].get(ENFORCE) == "restricted"
    await namespace_restore.check_conflicts([NAMESPACE], client)
    assert (await restore(client, pod("host", hostPID=True), pod("plain")))[1] == ["plain"]
    metadata = (await client.get(SHOP))["metadata"]
    assert (metadata["labels"], metadata.get("annotations")) == (LABELS, None)


@pytest.mark.parametrize("labels", [{"team": "a"}, {ENFORCE: "baseline"}, LABELS | {f"{ENFORCE}-version": "v1.0"}])
async def test_a_namespace_with_weaker_labels_gets_no_workloads(client: RestClient, labels: Obj) -> None:
    await client.create("/api/v1/namespaces", {"metadata": {"name": "shop", "labels": labels}})
    with pytest.raises(CommandError, match="kubectl label --overwrite namespace shop"):
        await namespace_restore.check_conflicts([NAMESPACE], client)
    assert (await restore(client, pod("a")))[1] == []
    assert await restore(client, pod("a"), accept_labels=True) == ("", ["a"])


async def test_a_stricter_namespace_stays_strict(client: RestClient) -> None:
    metadata = {
        "name": "shop",
        "labels": LABELS | {ENFORCE: "restricted"},
        "annotations": {"backup.skiff.dev/placeholder": ""},
    }
    await client.create("/api/v1/namespaces", {"metadata": metadata})
    assert "violates PodSecurity" in (await restore(client, pod("a")))[0]


async def test_a_quota_limits_pods_but_keeps_no_data_out(client: RestClient) -> None:
    quota = saved("resourcequotas", "ResourceQuota", "quota", spec={"hard": {"pods": "1", "secrets": "0"}})
    problems, pods = await restore(client, pod("a"), pod("b"), quota, saved("secrets", "Secret", "data"))
    assert pods == ["a"]
    assert "exceeded quota" in problems
    assert await client.find(f"{SHOP}/secrets/data")


@pytest.mark.parametrize("resource", ["networkpolicies.networking.k8s.io", "limitranges", "ournetworkpolicies.a.org"])
async def test_a_failed_restriction_holds_workloads_back(client: RestClient, resource: str) -> None:
    problems, pods = await restore(client, pod("a"), saved(resource, "Wrong", "policy"))
    assert pods == []
    assert "1 more objects" in problems


async def test_an_object_is_not_mistaken_for_one_with_a_shorter_name(client: RestClient) -> None:
    await restore(client, *(saved("roles.rbac.authorization.k8s.io", "Role", name) for name in ("a", "a?b")))
    assert len((await client.get("/apis/rbac.authorization.k8s.io/v1/namespaces/shop/roles"))["items"]) == 2


def test_the_level_of_the_hardened_profile_follows_a_namespace_to_another_cluster() -> None:
    namespace = SavedObject("namespaces", {"metadata": {"name": "shop", "labels": {}}})
    hardened = ClusterSettings(node_name="a", profile="hardened")
    for target, labels in ((hardened, {}), (ClusterSettings(node_name="a"), {ENFORCE: "baseline"})):
        namespace_restore.keep_default_pod_security(namespace, hardened, target)
        assert namespace.body["metadata"]["labels"] == labels


@pytest.mark.parametrize(("kind", "restored"), [("Ingress", ["admin", "public"]), ("Wrong", [])])
async def test_an_open_ingress_waits_for_the_protected_ones(client: RestClient, kind: str, restored: list[str]) -> None:
    spec = {"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}}
    public = saved("ingresses.networking.k8s.io", "Ingress", "public", spec=spec)
    admin = saved("ingresses.networking.k8s.io", kind, "admin", spec=spec)
    admin.body["metadata"]["annotations"] = {"nginx.ingress.kubernetes.io/auth-type": "basic"}
    assert (await restore(client, public, admin, pod("a")))[1] == ["a"]
    assert [item["metadata"]["name"] for item in (await client.get(public.collection))["items"]] == restored


@pytest.mark.slow
def test_a_waiting_pvc_gets_its_orphaned_volume(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def run(*words: str) -> str:
        result = CliRunner().invoke(volumes.volumes, [*words, f"--state-dir={tmp_path}"], catch_exceptions=False)
        assert result.exit_code == 0, result.output
        return result.output

    layout, key = Layout.of(tmp_path), f"{cluster.namespace}/data"
    (layout.default_volumes / "pvc-1").mkdir(parents=True)
    settings.save(layout.settings, ClusterSettings(node_name="node-2"))
    monkeypatch.setattr(Layout, "own_kubeconfig", lambda *_: cluster.kubeconfig)
    cluster.add_nodes(1)
    annotations = {stored_volumes.ANNOTATION: stored_volumes.encode({"pvc-1": key})}
    cluster.patch("node/node-2", {"metadata": {"annotations": annotations}})
    spec = {"accessModes": ["ReadWriteOncePod"], "resources": {"requests": {"storage": "5Gi"}}}
    cluster.create({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"}, "spec": spec})
    app = pod("app", volumes=[{"name": "a", "persistentVolumeClaim": {"claimName": "data"}}])
    cluster.patch("node/node-2", {"spec": {"taints": [{"key": "a", "effect": "PreferNoSchedule"}]}})
    cluster.create(app.body | {"metadata": {"name": "app"}})
    cluster.wait("pvc/data", lambda claim: "node-1" in claim["metadata"].get("annotations", {}).values())
    cluster.wait_until_idle()
    assert " orphaned " in run("local")
    run("undelete", "pvc-1", f"--as={key}")
    cluster.wait("pod/app", lambda app: app["spec"].get("nodeName") == "node-2")
    assert " bound " in run("local")
    assert len(cluster.list("persistentvolumes")) == 1
