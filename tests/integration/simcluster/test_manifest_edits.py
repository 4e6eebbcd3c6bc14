"""Edits of manifests and charts: removed fields go, and the result is that of `kubectl apply`."""

import json
import shutil
import subprocess
from typing import Any

import pytest

from apimachinery import Obj
from apimachinery.patch.last_applied import ANNOTATION
from kubeclient.rest import APPLY_PATCH, MERGE_PATCH
from skiff.manifests import inventory
from skiff.manifests.report import Report
from tests.e2e.cluster import all_kubectls, need
from tests.integration.simcluster import test_manifests_directory
from tests.integration.simcluster.test_manifests_directory import CRD, MAP, Node, manifest

node = test_manifests_directory.node

DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
APP = f"{DEPLOYMENTS}/app"
PRIVILEGED = {"privileged": True}
FROM_FIELD = {"name": "A", "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.name"}}}


def resource(kind: str, api_version: str = "v1", **fields: Any) -> Obj:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": "app"}} | fields


def deployment(spec: Obj | None = None, pod: Obj | None = None, **container: Any) -> Obj:
    pod = {"containers": [{"name": "a", "image": "a"} | container]} | (pod or {})
    template = {"metadata": {"labels": {"a": "a"}}, "spec": pod}
    common = {"paused": True, "selector": {"matchLabels": {"a": "a"}}, "template": template}
    return resource("Deployment", "apps/v1", spec=common | (spec or {}))


def env(*entries: str) -> list[Obj]:
    return [dict(zip(("name", "value"), entry.split("="), strict=True)) for entry in entries]


async def apply(node: Node, obj: Obj) -> None:
    node.write("app.json", json.dumps(obj))
    assert await node.apply() == []


async def live_container(node: Node) -> Any:
    return (await node.client.get(APP))["spec"]["template"]["spec"]["containers"][0]


@pytest.mark.parametrize("origin", ["create", "server-side apply", "earlier skiff"])
async def test_fields_removed_from_the_file_leave_an_adopted_object(node: Node, origin: str) -> None:
    existing = deployment(securityContext=PRIVILEGED, env=env("A=1", "B=1", "OTHER=1"), workingDir="/other")
    existing["metadata"]["labels"] = {"own": "a", "other": "a"}
    if origin == "server-side apply":
        node.cluster.apply(existing)
    else:
        await node.client.create(DEPLOYMENTS, existing)
    first = deployment(securityContext=PRIVILEGED, env=env("A=1", "B=1"))
    first["metadata"]["labels"] = {"own": "a"}
    if origin == "earlier skiff":
        await node.client.patch(APP, first, APPLY_PATCH, {"fieldManager": "skiff-manifests"})
    else:
        await apply(node, first)
    assert (await node.client.get(APP))["metadata"]["generation"] == 1
    node.write("app.json", json.dumps(deployment(image="")))
    assert "image: Required" in (await node.apply())[0]
    await apply(node, deployment(env=[FROM_FIELD]))
    container = await live_container(node)
    assert "securityContext" not in container
    assert (container["env"], container["workingDir"]) == ([FROM_FIELD, *env("OTHER=1")], "/other")
    assert (await node.client.get(APP))["metadata"]["labels"] == {"other": "a"}


async def test_adoption_removes_only_the_fields_of_last_applied_and_only_once(node: Node) -> None:
    strategy = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 7, "maxUnavailable": 0}}
    existing = deployment({"strategy": strategy}, env=env("A=1", "B=1", "OTHER=1"))
    existing["metadata"]["annotations"] = {ANNOTATION: json.dumps(deployment(env=env("A=1", "B=1")))}
    await node.client.create(DEPLOYMENTS, existing)
    await apply(node, deployment({"strategy": {"type": "RollingUpdate"}}, env=env("A=1")))
    assert (await live_container(node))["env"] == env("A=1", "OTHER=1")
    assert (await node.client.get(APP))["spec"]["strategy"] == strategy
    await node.client.patch(APP, deployment(env=env("B=2")))
    await apply(node, deployment(env=env("A=2")))
    assert env("B=2")[0] in (await live_container(node))["env"]


async def test_a_removed_field_goes_after_an_edit_but_an_autoscaler_keeps_replicas(node: Node) -> None:
    await apply(node, deployment({"replicas": 2}, workingDir="/private"))
    assert "/private" not in str(await inventory.update(node.client))
    await node.client.patch(APP, deployment(workingDir="/edited"))
    await node.client.patch(f"{APP}/scale", {"spec": {"replicas": 5}}, MERGE_PATCH, {"fieldManager": "autoscaler"})
    await apply(node, deployment())
    assert "workingDir" not in await live_container(node)
    assert (await node.client.get(APP))["spec"]["replicas"] == 5


async def test_a_custom_resource_keeps_the_metadata_of_others(node: Node) -> None:
    node.cluster.apply(CRD)
    boats = "/apis/example.com/v1/namespaces/default/boats"
    boat = resource("Boat", "example.com/v1")
    metadata = {"name": "app", "finalizers": ["a.io/own", "a.io/other"], "labels": {"own": "a", "other": "a"}}
    await node.client.create(boats, boat | {"metadata": metadata})
    await apply(node, boat | {"metadata": {"name": "app", "finalizers": ["a.io/own"], "labels": {"own": "a"}}})
    await apply(node, boat)
    metadata = (await node.client.get(f"{boats}/app"))["metadata"]
    assert (metadata["finalizers"], metadata["labels"]) == (["a.io/other"], {"other": "a"})


def is_helm_3() -> bool:
    return subprocess.check_output(["helm", "version", "--short"]).startswith(b"v3.")


def service(*ports: Obj, **spec: Any) -> Obj:
    return resource("Service", spec={"ports": list(ports)} | spec)


TCP = {"name": "tcp", "port": 53}
UDP = {"name": "udp", "port": 53, "protocol": "UDP"}
RECREATE = {"strategy": {"type": "Recreate"}}
EDITS = {
    "deployment": [
        deployment(env=env("A=1", "A=2"), securityContext=PRIVILEGED),
        deployment(RECREATE, env=env("A=1", "A=2"), image="b"),
        deployment(pod={"volumes": [{"name": "v"}]}, livenessProbe={"httpGet": {"port": 80}}),
        deployment(RECREATE, {"volumes": [{"name": "v", "secret": {"secretName": "a"}}]}, env=env("A=1", "B=1")),
        deployment({"replicas": 3}, {"nodeSelector": {"a": "a", "b": "b"}}, env=[*env("B=1"), FROM_FIELD]),
        deployment(pod={"nodeSelector": {"a": "a"}}, env=None, resources={"limits": {"cpu": 0.5}}),
        deployment(ports=[{"containerPort": 80, "name": name} for name in "ab"], args=["a", "b"]),
        deployment(args=["b"]),
    ],
    "service": [
        service(TCP | {"nodePort": 30053}, type="NodePort", externalTrafficPolicy="Local", sessionAffinity="ClientIP"),
        service(TCP, {"name": "web", "port": 80}, selector={"a": "a"}),
        service(UDP),
        service(UDP, type="ExternalName", externalName="a.example"),
    ],
    "configmap": [
        resource("ConfigMap", data={"a": "1", "b": "1"}, metadata={"name": "app", "finalizers": ["a.io/a", "a.io/b"]}),
        resource("ConfigMap", binaryData={"a": "YQ=="}, metadata={"name": "app", "finalizers": ["a.io/b"]}),
        resource("ConfigMap", metadata={"name": "app", "labels": None}),
    ],
    "boat": [
        resource("Boat", "example.com/v1", spec=spec)
        for spec in ({"a": {"b": 1, "c": 1}, "d": [{"e": 1}, 2]}, {"a": {"b": 2}, "d": [{}]}, {"a": "text"}, {})
    ],
}


@pytest.mark.long
@pytest.mark.parametrize("is_adopted", [False, True])
@pytest.mark.parametrize("kind", EDITS)
async def test_edits_give_the_same_objects_as_kubectl_apply(node: Node, kind: str, is_adopted: bool) -> None:
    need(bool(all_kubectls()), "this host has no kubectl")

    def kubectl(verb: str, obj: Obj) -> Any:
        command = [str(all_kubectls()[-1]), verb, "--filename=-", "--output=json", "--validate=false"]
        environment = node.environment | {"HOME": str(node.directory.parent)}
        return json.loads(subprocess.check_output(command, input=json.dumps(obj).encode(), env=environment))

    def content(obj: Any) -> Obj:
        spec = {key: value for key, value in obj.get("spec", {}).items() if not key.startswith("clusterIP")}
        metadata = {key: obj["metadata"].get(key) for key in ("labels", "finalizers")}
        return {**obj, "metadata": metadata, "spec": spec, "status": None}

    if kind == "boat":
        node.cluster.apply(CRD.replace("type: object", "type: object, x-kubernetes-preserve-unknown-fields: true"))
    expected = [content(kubectl("apply", obj)) for obj in EDITS[kind]]
    node.cluster.delete(f"{kind}/app")
    node.cluster.wait(f"{kind}/app", "deleted")
    if is_adopted:
        kubectl("create", EDITS[kind][0])
    uids = set()
    for obj, result in zip(EDITS[kind], expected, strict=True):
        generations = set()
        for _ in range(2):
            node.report = Report()
            await apply(node, obj)
            live: Any = node.cluster.get(f"{kind}/app")
            assert content(live) == result
            uids.add(live["metadata"]["uid"])
            generations.add(live["metadata"].get("generation"))
        assert len(generations) == 1
    assert len(uids) == 1


async def test_lists_with_duplicate_keys_follow_the_file(node: Node) -> None:
    """kubectl is no reference here: its patches merge or delete all entries with the same key."""
    for entries in (["A=1"], ["A=1", "B=1", "A=2"], ["A=1", "A=3"], ["A=3"]):
        await apply(node, deployment(env=env(*entries)))
        assert (await live_container(node))["env"] == env(*entries)
    node.write("app.json", json.dumps(deployment(env=env("A=1", "A=2"), imge="a")))
    assert "imge" in (await node.apply())[0]


async def test_errors_do_not_quote_a_secret(node: Node) -> None:
    await apply(node, resource("Secret", data={"a": "b2xk"}))
    for field in ("tpye", "immutable"):
        node.write("app.json", json.dumps(resource("Secret", data={"a": "b2xk", "b": "bmV3"}) | {field: "a"}))
        (problem,) = await node.apply()
        assert [text for text in (field, "b2xk", "bmV3") if text in problem] == [field]


async def test_adoption_changes_the_strategy(node: Node) -> None:
    await node.client.create(DEPLOYMENTS, deployment())
    await apply(node, deployment(RECREATE))
    assert (await node.client.get(APP))["spec"]["strategy"] == {"type": "Recreate"}


@pytest.mark.long
@pytest.mark.skipif(shutil.which("helm") is None, reason="this host has no helm")
class TestCharts:
    @pytest.fixture(autouse=True)
    def chart(self, node: Node) -> None:
        node.write("chart/Chart.yaml", "{apiVersion: v2, name: app, version: 1.0.0}")
        node.write("app.yaml", manifest("spec: {chart: ./chart}", "HelmChart"))

    async def deploy(self, node: Node, *objects: Obj) -> list[str]:
        node.write("chart/templates/app.yaml", "\n---\n".join(json.dumps(obj, indent=1) for obj in objects))
        return await node.apply()

    async def test_what_server_side_apply_rejects(self, node: Node) -> None:
        node.write("chart/templates/app.yaml", json.dumps(deployment(), indent=1))
        node.helm("install", "app", "./chart")
        uid = (await node.client.get(APP))["metadata"]["uid"]
        assert await self.deploy(node, deployment(RECREATE, env=env("A=1", "A=2"), unknown="a")) == []
        assert node.revisions() == ["superseded", "deployed"]
        for manager, image in (("kubectl-edit", "a"), ("an-operator", "edited")):
            await node.client.patch(APP, deployment(image="edited"), params={"fieldManager": manager})
            assert await node.apply() == []
            assert (await live_container(node))["image"] == image
        assert (await node.client.get(APP))["metadata"]["uid"] == uid
        await node.client.delete(APP)
        assert await node.apply() == []
        assert (await live_container(node))["env"] == env("A=1", "A=2")

    async def test_lists_with_duplicate_keys_follow_the_chart(self, node: Node) -> None:
        # Helm's patch removes both ports 53, and only Helm 4 has another way if that leaves none.
        last = [UDP, {"name": "other", "port": 54, "targetPort": 54}] if is_helm_3() else [UDP]
        for entries, ports in ((["A=1"], [TCP]), (["A=1", "B=1", "A=2"], [TCP, UDP]), (["A=2"], last)):
            assert await self.deploy(node, deployment(env=env(*entries))) == []
            assert (await live_container(node))["env"] == env(*entries)
            node.write("chart/templates/service.yaml", json.dumps(service(*ports), indent=1))
            assert await node.apply() == []
            live = await node.client.get(MAP.replace("configmaps", "services"))
            assert live["spec"]["ports"] == [{"protocol": "TCP", "targetPort": 53} | port for port in ports]

    async def test_fields_of_failed_revisions_go(self, node: Node) -> None:
        annotations = {"helm.sh/hook": "post-install,post-upgrade"}
        hook = resource("ConfigMap", metadata={"name": "not_valid", "annotations": annotations})
        for variables in ([FROM_FIELD], env("A=2")):  # an installation, then an upgrade
            assert await self.deploy(node, deployment(securityContext=PRIVILEGED, env=env("A=1")), hook)
            assert "securityContext" in await live_container(node)
            assert await self.deploy(node, deployment(env=variables)) == []
            container = await live_container(node)
            assert (container.get("securityContext"), container["env"]) == (None, variables)

    async def test_an_invalid_change_runs_helm_once(self, node: Node) -> None:
        assert await self.deploy(node, resource("ConfigMap", immutable=True, data={"a": "1"})) == []
        assert "immutable" in (await self.deploy(node, resource("ConfigMap", immutable=True, data={"a": "2"})))[0]
        assert node.revisions() == ["deployed", "failed"]

    async def test_hidden_files_and_the_fields_of_k3s(self, node: Node) -> None:
        secrets = "valuesSecrets: [{name: app, keys: [v], ignoreUpdates: true}]"
        spec = f"spec: {{chart: ./chart, serverSide: 'false', forceConflicts: true, driver: secret, {secrets}}}"
        node.write("app.yaml", manifest(spec, "HelmChart"))
        template = '{{ .Files.Get "files/.env" }}{{ .Files.Get ".config/a" }}{{ .Values.v }}'
        node.write("chart/templates/map.yaml", manifest(f"data: {{a: '{template}' }}"))
        node.write("chart/files/.env", "a")
        node.write("chart/.config/a", "b")
        node.write("chart/.helmignore", ".cache/")
        assert await node.apply() == []
        node.cluster.apply(manifest("stringData: {v: 'v: c'}", "Secret"))
        for ignored in (".git/index", ".cache/a", "templates/.new.yaml", ".values.yaml.swp"):
            node.write(f"chart/{ignored}", "a")
        assert await node.apply() == []
        assert await node.data() == {"a": "ab"}
        node.write("config.yaml", manifest("spec: {serverSide: 'true'}", "HelmChartConfig"))
        assert await node.apply() == []
        assert await node.data() == {"a": "abc"}
        assert (await node.edit_revision(2)).get("apply_method", "ssa") == "ssa"  # Helm 3 has no such field
