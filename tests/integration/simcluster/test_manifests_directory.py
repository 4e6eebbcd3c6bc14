"""The manifests directory against a real apiserver. `make test SUITE=charts` also runs the tests that need helm."""

import asyncio
import base64
import gzip
import json
import os
import shutil
import subprocess
from collections.abc import AsyncIterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Any

import pytest

from apimachinery.errors import StatusError, tolerate
from component_base.clock import SystemClock
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import MERGE_PATCH, RestClient
from skiff.manifests import sync
from skiff.manifests.helm_release import Helm
from skiff.manifests.report import Report
from skiff.testing import Cluster

MAP = "/api/v1/namespaces/default/configmaps/app"
CRD = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: boats.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Boat, plural: boats}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
"""
PVC = "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}"
TENANT = """
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: tenant, namespace: a}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: default, namespace: a}]
"""
#: It never completes.
HOOK = """
apiVersion: batch/v1
kind: Job
metadata: {name: hook, annotations: {helm.sh/hook: "post-install,post-upgrade"}}
spec:
  template:
    spec: {restartPolicy: Never, nodeSelector: {none: none}, containers: [{name: a, image: a}]}
"""


def manifest(body: str = "", kind: str = "ConfigMap", name: str = "app") -> str:
    version = "helm.cattle.io/v1" if kind.startswith("Helm") else "example.com/v1" if kind == "Boat" else "v1"
    return f"---\napiVersion: {version}\nkind: {kind}\nmetadata: {{name: {name}}}\n{body}\n"


class Node:
    def __init__(self, cluster: Cluster, client: RestClient, directory: Path) -> None:
        self.cluster = cluster
        self.client = client
        self.directory = directory
        self.report = Report()
        self.environment = {"PATH": os.environ["PATH"], "KUBECONFIG": str(cluster.kubeconfig)}

    def peer(self) -> "Node":
        return Node(self.cluster, self.client, self.directory.with_name("two"))

    def write(self, name: str, text: str) -> None:
        (self.directory / name).parent.mkdir(parents=True, exist_ok=True)
        (self.directory / name).write_text(text)

    async def apply(self, force: bool = False) -> list[str]:
        """Returns `STATE FILE: OBJECT: MESSAGE` for what is not applied."""
        options = sync.SyncOptions(self.directory, self.directory.name, True, force)
        helm = Helm(self.environment, self.directory.with_name("scratch"))
        await sync.run(self.client, helm, options, self.report, SystemClock(), lambda _: None)
        return [f"{result.state} {result.describe()}" for result in self.report.results if result.state != "Applied"]

    async def data(self) -> Any:
        return (await self.client.get(MAP))["data"]

    async def edit(self, manager: str, **data: str) -> None:
        await self.client.patch(MAP, {"data": data}, MERGE_PATCH, {"fieldManager": manager})

    async def edit_revision(self, number: int, **fields: str) -> Any:
        """Replaces fields of a stored release, and returns it as it was."""
        path = f"/api/v1/namespaces/default/secrets/sh.helm.release.v1.app.v{number}"
        stored = (await self.client.get(path))["data"]["release"]
        release = json.loads(gzip.decompress(base64.b64decode(base64.b64decode(stored))))
        edited = base64.b64encode(gzip.compress(json.dumps(release | fields).encode())).decode()
        await self.client.patch(path, {"stringData": {"release": edited}}, MERGE_PATCH)
        return release

    def helm(self, *arguments: str) -> None:
        subprocess.run(["helm", *arguments], env=os.environ | self.environment, cwd=self.directory, check=True)

    def revisions(self) -> list[str]:
        return [item["metadata"]["labels"]["status"] for item in self.cluster.list("secrets", "owner=helm", "default")]


@pytest.fixture
async def node(cluster: Cluster, tmp_path: Path) -> AsyncIterator[Node]:
    async with RestClient(KubeConfig.load(cluster.kubeconfig)) as client:
        yield Node(cluster, client, tmp_path / "one")


async def test_new_workloads_wait_for_the_restrictions_of_their_namespace(node: Node) -> None:
    pods = (manifest("spec: {containers: [{name: a, image: a}]}", "Pod", name) for name in "ab")
    node.write("a.yaml", "".join(pods) + manifest(kind="Endpoints", name="other, namespace: kube-public"))
    node.write("z.yaml", manifest("spec: {hrd: {pods: '1'}}", "ResourceQuota"))
    assert ["until resourcequota" in problem for problem in await node.apply()] == [True, True, False]
    assert not node.cluster.list("pods", "", "default")
    node.write("z.yaml", manifest("spec: {hard: {pods: '1', requests.storage: 0.5Gi}}", "ResourceQuota"))
    assert ["exceeded quota" in problem for problem in await node.apply()] == [True]


async def test_definitions_go_first_and_each_failure_stays_its_own(node: Node) -> None:
    node.write(
        "a.yaml", manifest(kind="Boat", name="a, namespace: sea") + manifest("dta: {}", name="typo") + manifest()
    )
    node.write("b.yaml", manifest(name="half") + "---\na: b: c")
    node.write("c.yaml", manifest(name="unsafe"))
    (node.directory / "c.yaml").chmod(0o666)
    node.write("d.yaml", manifest("data: {a: b}"))
    node.write("e.yaml", manifest("spec: {chrt: a}", "HelmChart"))
    os.mkfifo(node.directory / "f.yaml")
    for ignored in (".hidden.yaml", "off.yaml", "off.yaml.skip", "notes.txt"):
        node.write(ignored, "[")
    node.write("z/z.yml", CRD + manifest(kind="Namespace", name="sea") * 2)
    expected = "dta", "b.yaml: line 7", "chmod go-w", "a.yaml defines it too", "did you mean chart?", "not a regular"
    for problem, part in zip(await node.apply(), expected, strict=True):
        assert part in problem
    assert await node.client.find("/apis/example.com/v1/namespaces/sea/boats/a")
    assert await node.client.find(MAP)
    await node.apply()
    query = {"fieldSelector": "involvedObject.kind=Manifest,type=Warning"}
    assert len((await node.client.get("/api/v1/events", query))["items"]) == len(expected)


async def test_drift_is_reverted_and_nothing_is_deleted(node: Node) -> None:
    node.write("a.yaml", manifest("data: {a: one, b: one}") + manifest("stringData: {a: a, b: b}", "Secret"))
    assert await node.apply() == []
    await node.edit("anybody", a="edited", c="added")
    await node.apply()
    assert await node.data() == {"a": "one", "b": "one", "c": "added"}
    await node.client.delete(MAP)
    await node.apply()
    assert await node.data() == {"a": "one", "b": "one"}
    node.write("a.yaml", manifest("data: {a: two}") + manifest("stringData: {a: a}", "Secret"))
    await node.apply()
    assert list((await node.client.get(MAP.replace("configmaps", "secrets")))["data"]) == ["a"]
    shutil.rmtree(node.directory)
    assert "no such directory" in (await node.apply())[0]
    node.directory.mkdir()
    assert [line.split()[0] for line in await node.apply()] == ["Removed", "Removed"]
    assert await node.data() == {"a": "two"}
    await node.client.delete(MAP)
    assert len(await node.apply()) == 1


async def test_nodes_with_different_files_do_not_fight(node: Node) -> None:
    other = node.peer()
    node.write("a.yaml", manifest("data: {a: current}"))
    other.write("b.yaml", manifest("data: {a: stale}"))
    await node.apply()
    assert "version from one is active" in (await other.apply())[0]
    assert await node.data() == {"a": "current"}
    other.write("b.yaml", manifest("data: {a: edited}"))
    assert await other.apply() == []
    assert "version from two is active" in (await node.apply())[0]
    assert await node.data() == {"a": "edited"}
    await node.apply(force=True)
    assert await node.data() == {"a": "current"}


@pytest.mark.long
async def test_fields_that_only_k3s_applied_are_removed_once(node: Node) -> None:
    last = gzip.compress(json.dumps({"metadata": {"name": "app"}, "data": {"a": "1", "old": "1"}}).encode())
    annotations = {
        "objectset.rio.cattle.io/applied": base64.b64encode(last).decode().rstrip("="),
        "objectset.rio.cattle.io/owner-gvk": "k3s.cattle.io/v1, Kind=Addon",
    }
    body = {"metadata": {"name": "app", "annotations": annotations}, "data": {"a": "1", "old": "1", "other": "1"}}
    await node.client.create(MAP.removesuffix("/app"), body)
    node.write("app.yaml", manifest("data: {a: '1'}"))
    assert await node.apply() == []
    assert await node.data() == {"a": "1", "other": "1"}
    await node.edit("an-operator", old="2")
    assert await node.apply() == []
    assert (await node.data())["old"] == "2"


@pytest.mark.skipif(shutil.which("helm") is None, reason="this host has no helm")
class TestCharts:
    @pytest.fixture(autouse=True)
    def chart(self, node: Node) -> None:
        node.write("chart/Chart.yaml", "{apiVersion: v2, name: app, version: 1.0.0}")
        node.write("chart/templates/map.yaml", manifest("data: {a: {{ .Values | toJson | quote }} }"))
        node.write("chart/templates/pvc.yaml", manifest(PVC, "PersistentVolumeClaim"))
        node.write("app.yaml", manifest("spec: {chart: ./chart}", "HelmChart"))

    async def test_values_drift_and_removed_files(self, node: Node) -> None:
        spec = "{chart: ./chart, valuesContent: '{a: 1, b: 1}', jobImage: x, set: {c.d: 'x,y', e: true, f: '1'}}"
        node.write("app.yaml", manifest(f"spec: {spec}", "HelmChart"))
        node.write("config.yaml", manifest("spec: {valuesSecrets: [{name: app, keys: [v]}]}", "HelmChartConfig"))
        node.write("secret.yaml", manifest("stringData: {v: 'b: 2'}", "Secret"))
        node.write("chart/crds/crd.yaml", CRD)
        node.write("a-boat.yaml", manifest(kind="Boat"))
        assert await node.apply() == []
        expected = {"a": '{"a":1,"b":2,"c":{"d":"x,y"},"e":true,"f":"1"}'}
        for drift in (partial(node.client.delete, MAP), partial(node.edit, "kubectl-edit", a="edited")):
            await drift()
            assert await node.apply() == []
            assert await node.data() == expected
        await node.edit("an-operator", a="managed")
        await node.apply()
        assert await node.data() == {"a": "managed"}
        assert node.revisions() == ["deployed"]

        (node.directory / "chart/templates/pvc.yaml").unlink()
        (node.directory / "config.yaml").unlink()
        assert "HelmChartConfig in config.yaml is missing" in (await node.apply())[0]
        assert await node.apply(force=True) == []
        claim = await node.client.get(MAP.replace("configmaps", "persistentvolumeclaims"))
        assert "deletionTimestamp" not in claim["metadata"]
        node.helm("upgrade", "app", "./chart", "--set=b=3")
        assert await node.apply() == []
        assert '"b":1' in (await node.data())["a"]
        (node.directory / "app.yaml").unlink()
        assert "until `helm uninstall`" in (await node.apply())[0]
        node.helm("uninstall", "app")
        assert await node.apply() == []

    async def test_failed_and_interrupted_releases_recover_in_place(self, node: Node) -> None:
        node.write("chart/templates/hook.yaml", HOOK)
        node.write("app.yaml", manifest("spec: {chart: ./chart, timeout: 1s}", "HelmChart"))
        for _ in range(2):  # the second is within the backoff
            assert "post-install" in (await node.apply())[0]
        uid = (await node.client.get(MAP))["metadata"]["uid"]
        node.write("app.yaml", manifest("spec: {chart: ./chart}", "HelmChart"))
        for pending in ("pending-install", "pending-upgrade"):
            node.write("chart/templates/hook.yaml", HOOK)
            running = asyncio.ensure_future(node.apply())
            while pending not in node.revisions():
                assert not (await asyncio.wait([running], timeout=0.1))[0], running.result()
            running.cancel()
            await asyncio.wait([running])
            assert node.revisions()[-1] == pending
            node.write("chart/templates/hook.yaml", "")
            assert await node.apply() == []
        assert node.revisions() == ["failed", "failed", "superseded", "failed", "deployed"]
        assert (await node.client.get(MAP))["metadata"]["uid"] == uid

    async def test_an_edited_release_secret_is_not_applied(self, node: Node) -> None:
        await node.apply()
        await node.edit_revision(1, manifest=manifest(name="app-added"))
        assert await node.apply() == []
        assert await node.client.find(f"{MAP}-added") is None

    async def test_adoption_touches_only_the_objects_of_the_release(self, node: Node) -> None:
        foreign = manifest(name="other, namespace: kube-public")
        node.cluster.apply(foreign)
        node.write("chart/templates/old.yaml", manifest('data: {a: "x\\Ny"}', name="own, namespace: kube-public"))
        for _ in range(3):
            node.helm("upgrade", "--install", "app", "./chart")
        stored = (await node.edit_revision(1, manifest=foreign))["manifest"]
        await node.edit_revision(3, manifest=stored + foreign, namespace="kube-public")
        node.write("chart/templates/old.yaml", "")
        assert "names another release or namespace" in (await node.apply())[0]
        await node.edit_revision(3, namespace="default")
        node.report = Report()
        assert await node.apply() == []
        assert node.cluster.get("configmap/other", "kube-public")
        assert not node.cluster.get("configmap/own", "kube-public")
        assert (await node.edit_revision(1))["manifest"] == ""
        node.helm("rollback", "app", "2")
        assert (await node.client.get("/api/v1/namespaces/kube-public/configmaps/own"))["data"] == {"a": "x\x85y"}

    async def test_only_administrators_write_revisions(self, node: Node) -> None:
        node.write(
            "app.yaml", manifest("spec: {chart: ./chart, targetNamespace: a, createNamespace: true}", "HelmChart")
        )
        assert await node.apply() == []
        node.cluster.apply(TENANT)
        secrets = "/api/v1/namespaces/a/secrets"
        revision = f"{secrets}/sh.helm.release.v1.app.v1"
        async with RestClient(KubeConfig.load(node.cluster.service_account_kubeconfig("a/default"))) as tenant:
            await tenant.create(secrets, {"metadata": {"name": "b", "labels": {"owner": "helm", "name": "b"}}})
            await tenant.patch(revision, {"metadata": {"annotations": {"a": "b"}}})
            for write in (
                partial(tenant.patch, revision, {"stringData": {"release": "a"}}),
                partial(tenant.patch, revision, {"metadata": {"labels": None}}),
                partial(tenant.patch, f"{secrets}/b", {"metadata": {"labels": {"name": "app"}}}),
                partial(
                    tenant.create, secrets, {"metadata": {"name": "c", "labels": {"owner": "helm", "name": "app"}}}
                ),
            ):
                with pytest.raises(StatusError, match="only cluster administrators"):
                    await write()
        node.helm("status", "app", "--namespace=a")
        node.cluster.delete("namespace/a")
        node.cluster.wait("namespace/a", "deleted")
        (node.directory / "app.yaml").unlink()
        assert await node.apply() == []
        assert not node.cluster.get("validatingadmissionpolicybinding/skiff-helm.a.app")

    async def test_revisions_in_config_maps(self, node: Node) -> None:
        node.environment["HELM_DRIVER"] = "configmap"
        node.helm("install", "app", "./chart", "--namespace=a", "--create-namespace")
        spec = "spec: {chart: ./chart, targetNamespace: a, driver: configmap, set: {b: 1}}"
        node.write("app.yaml", manifest(spec, "HelmChart"))
        del node.environment["HELM_DRIVER"]
        assert await node.apply() == []
        assert node.report.results[0].message == "revision 2 is deployed"
        node.cluster.apply(TENANT)
        async with RestClient(KubeConfig.load(node.cluster.service_account_kubeconfig("a/default"))) as tenant:
            with pytest.raises(StatusError, match="only cluster administrators"):
                await tenant.patch("/api/v1/namespaces/a/configmaps/sh.helm.release.v1.app.v2", {"data": None})

    async def test_two_nodes_install_once(self, node: Node) -> None:
        node.helm("package", "chart")
        archive = base64.b64encode((node.directory / "app-1.0.0.tgz").read_bytes()).decode()
        nodes = node, node.peer()
        for each in nodes:
            each.write("app.yaml", manifest(f"spec: {{chartContent: {archive}}}", "HelmChart"))
        assert await asyncio.gather(*(each.apply() for each in nodes)) == [[], []]
        assert node.revisions() == ["deployed"]

    async def test_a_repository_with_a_password(self, node: Node) -> None:
        class Repository(SimpleHTTPRequestHandler):
            def do_GET(self) -> None:
                if self.headers["Authorization"] == "Basic " + base64.b64encode(b"ada:secret").decode():
                    super().do_GET()
                else:
                    self.send_error(401)

        node.helm("package", "chart", "--destination=.repo")
        node.helm("repo", "index", ".repo")
        node.write("login.yaml", manifest("stringData: {username: ada, password: secret}", "Secret"))
        with ThreadingHTTPServer(("127.0.0.1", 0), partial(Repository, directory=node.directory / ".repo")) as server:
            Thread(target=server.serve_forever, daemon=True).start()
            source = f"chart: app, version: 1.0.0, repo: 'http://127.0.0.1:{server.server_port}'"
            try:
                node.write("app.yaml", manifest(f"spec: {{{source}}}", "HelmChart"))
                assert "401" in (await node.apply())[0]
                node.write("app.yaml", manifest(f"spec: {{{source}, authSecret: {{name: app}}}}", "HelmChart"))
                assert await node.apply() == []
            finally:
                server.shutdown()

    async def test_crds_are_only_created_unless_they_are_templates(self, node: Node) -> None:
        def crd(name: str, field: str) -> str:
            schema = f"type: object, properties: {{{field}: {{type: string}} }} "
            return "---" + CRD.replace("boat", name).replace("Boat", name.title()).replace("type: object", schema)

        def fields() -> dict[str, str]:
            specs = [item["spec"] for item in node.cluster.list("customresourcedefinitions")]
            return {
                spec["names"]["singular"]: "".join(spec["versions"][0]["schema"]["openAPIV3Schema"]["properties"])
                for spec in specs
            }

        node.cluster.apply(crd("boat", "new") + crd("raft", "new"))
        dependencies = "[{name: used, version: 1.0.0}, {name: unused, version: 1.0.0, condition: unused.enabled}]"
        node.write("chart/Chart.yaml", f"{{apiVersion: v2, name: app, version: 1.0.0, dependencies: {dependencies}}}")
        node.write("chart/values.yaml", "unused: {enabled: false}")
        node.write("chart/crds/a.yaml", crd("boat", "old") + crd("ship", "old"))
        for name, crds in (("used", crd("raft", "old") + crd("yawl", "old")), ("unused", crd("punt", "old"))):
            node.write(f"chart/charts/{name}/Chart.yaml", f"{{apiVersion: v2, name: {name}, version: 1.0.0}}")
            node.write(f"chart/charts/{name}/crds/a.yaml", crds)
        node.write("chart/templates/crd.yaml", crd("tug", "old"))
        node.write("chart/templates/invalid.yaml", manifest(name="not_valid"))
        assert "not_valid" in (await node.apply())[0]
        expected = {"boat": "new", "raft": "new", "ship": "old", "yawl": "old", "tug": "old"}
        assert fields() == expected

        node.write("chart/templates/invalid.yaml", "")
        node.write("chart/crds/a.yaml", crd("boat", "old") + crd("ship", "older") + crd("ark", "old"))
        for version in ("installed", "upgraded"):
            node.write("chart/templates/crd.yaml", crd("tug", version))
            assert await node.apply() == []
            assert fields() == expected | {"ark": "old", "tug": version}
        node.helm("uninstall", "app", "--keep-history")
        for name in ("arks", "tugs"):
            with tolerate(404):
                await node.client.delete(f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{name}.example.com")
            node.cluster.wait(f"customresourcedefinition/{name}.example.com", "deleted")
        assert await node.apply() == []
        assert fields() == expected | {"ark": "old", "tug": "upgraded"}
