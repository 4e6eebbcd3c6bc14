"""The fields that admission plugins fill in, and the objects that they reject."""

import asyncio
import base64
import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, ClassVar

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from apimachinery import Obj
from apimachinery.errors import StatusError
from apimachinery.resources import ResourceInfo
from apiserver.admission import options as admission
from apiserver.admission.chain import AdmissionChain, Plugin, PluginDependencies
from apiserver.authz import modes as authz
from apiserver.catalog import Catalog
from apiserver.interfaces import AdmissionRequest, Operation, User
from apiserver.webhooks.client import WebhookClient
from apiserver.webhooks.service_resolver import ServiceResolver
from component_base.flags import FlagSet
from component_base.rng import seeded
from kinds.resources import RESOURCES
from tests.support.manual_clock import ManualClock
from tests.unit.apiserver.memory_objects import START, MemoryObjects, info

JANE = User("jane", ("system:authenticated",))
NODE = User("system:node:n1", ("system:nodes", "system:authenticated"))


def parts(objects: MemoryObjects, *arguments: str, custom: Sequence[ResourceInfo] = ()) -> PluginDependencies:
    flags = FlagSet("apiserver", "")
    admission.add_flags(flags)
    authz.add_flags(flags)
    values = flags.parse_or_raise(["--authorization-mode=Node,RBAC", *arguments])
    catalog = Catalog((*RESOURCES, *custom))
    webhooks = WebhookClient(ServiceResolver(objects, seeded(1)))
    return PluginDependencies(
        values, objects, authz.build(values, objects), objects.clock, seeded(1), catalog, webhooks
    )


def build(objects: MemoryObjects, *arguments: str, custom: Sequence[ResourceInfo] = ()) -> AdmissionChain:
    created = parts(objects, *arguments, custom=custom)
    assert isinstance(created.authorizer, authz.UnionAuthorizer)
    return admission.build(created, created.authorizer.rbac)


@pytest.fixture
def objects() -> MemoryObjects:
    objects = MemoryObjects(ManualClock(START))
    objects.put("namespaces", "web", status={"phase": "Active"})
    objects.put("serviceaccounts", "default", "web")
    return objects


@pytest.fixture
def chain(objects: MemoryObjects) -> AdmissionChain:
    return build(objects)


def request(
    plural: str,
    obj: Obj | None,
    *,
    group: str = "",
    operation: Operation = Operation.CREATE,
    old: Obj | None = None,
    user: User = JANE,
    subresource: str = "",
    namespace: str = "web",
) -> AdmissionRequest:
    name = ((obj or old or {}).get("metadata") or {}).get("name", "")
    return AdmissionRequest(operation, info(plural, group), subresource, namespace, name, obj, old, user)


def pod(name: str = "p", metadata: Mapping[str, Any] | None = None, **spec: Any) -> Obj:
    spec.setdefault("containers", [{"name": "c"}])
    return {"metadata": {"name": name, "namespace": "web", **(metadata or {})}, "spec": spec}


async def admit(chain: AdmissionChain, asked: AdmissionRequest) -> Obj:
    await chain.mutate(asked)
    await chain.validate(asked)
    return asked.obj or {}


async def expect_rejection(chain: AdmissionChain, asked: AdmissionRequest) -> StatusError:
    with pytest.raises(StatusError) as caught:
        await admit(chain, asked)
    return caught.value


class TestNamespaceLifecycle:
    async def test_create_in_missing_namespace_is_denied(self, chain: AdmissionChain) -> None:
        error = await expect_rejection(chain, request("configmaps", {"metadata": {"name": "c"}}, namespace="none"))
        assert (error.code, error.message) == (404, 'namespaces "none" not found')

    async def test_create_is_denied_in_terminating_namespace(
        self, objects: MemoryObjects, chain: AdmissionChain
    ) -> None:
        objects.put("namespaces", "old", status={"phase": "Terminating"})
        error = await expect_rejection(chain, request("configmaps", {"metadata": {"name": "c"}}, namespace="old"))
        assert error.code == 403
        assert error.message == (
            'configmaps "c" is forbidden: unable to create new content in namespace old because it is being terminated'
        )
        assert error.causes == [
            {
                "reason": "NamespaceTerminating",
                "message": "namespace old is being terminated",
                "field": "metadata.namespace",
            }
        ]

    async def test_terminating_namespace_allows_update_and_delete(
        self, objects: MemoryObjects, chain: AdmissionChain
    ) -> None:
        objects.put("namespaces", "old", status={"phase": "Terminating"})
        obj = {"metadata": {"name": "c"}}
        await admit(chain, request("configmaps", obj, operation=Operation.UPDATE, old=obj, namespace="old"))
        await admit(chain, request("configmaps", None, operation=Operation.DELETE, old=obj, namespace="old"))
        await admit(chain, request("configmaps", obj, operation=Operation.UPDATE, old=obj, namespace="gone"))

    async def test_a_namespace_that_the_cache_has_not_seen(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        objects.hidden = {"web"}
        await admit(chain, request("configmaps", {"metadata": {"name": "c"}}))

    async def test_after_a_deletion_the_cache_is_not_believed(
        self, objects: MemoryObjects, chain: AdmissionChain
    ) -> None:
        namespace = {"metadata": {"name": "web"}}
        await admit(chain, request("namespaces", None, operation=Operation.DELETE, old=namespace, namespace=""))
        objects.get = lambda *_: {"metadata": {"name": "web"}, "status": {"phase": "Active"}}  # type: ignore[method-assign]
        objects.put("namespaces", "web", status={"phase": "Terminating"})
        error = await expect_rejection(chain, request("configmaps", {"metadata": {"name": "c"}}))
        assert error.code == 403

    async def test_the_deletion_of_another_costs_no_look(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        other = {"metadata": {"name": "other"}}
        await admit(chain, request("namespaces", None, operation=Operation.DELETE, old=other, namespace=""))
        objects.get = lambda *_: pytest.fail("its phase is known")  # type: ignore[method-assign]
        await admit(chain, request("configmaps", {"metadata": {"name": "c"}}))

    @pytest.mark.parametrize("name", ["default", "kube-system", "kube-public"])
    async def test_system_namespaces_cannot_be_deleted(self, chain: AdmissionChain, name: str) -> None:
        old = {"metadata": {"name": name}}
        error = await expect_rejection(
            chain, request("namespaces", None, operation=Operation.DELETE, old=old, namespace="")
        )
        assert error.message == f'namespaces "{name}" is forbidden: this namespace may not be deleted'


class TestServiceAccount:
    async def test_a_pod_gets_account_token_and_pull_secrets(
        self, objects: MemoryObjects, chain: AdmissionChain
    ) -> None:
        objects.put("serviceaccounts", "default", "web", imagePullSecrets=[{"name": "registry"}])
        created = await admit(chain, request("pods", pod(initContainers=[{"name": "i"}])))
        spec = created["spec"]
        assert spec["serviceAccountName"] == spec["serviceAccount"] == "default"
        assert spec["imagePullSecrets"] == [{"name": "registry"}]
        (volume,) = spec["volumes"]
        assert volume["name"].startswith("kube-api-access-")
        assert len(volume["name"]) == len("kube-api-access-") + 5
        assert volume["projected"] == {
            "sources": [
                {"serviceAccountToken": {"expirationSeconds": 3607, "path": "token"}},
                {"configMap": {"name": "kube-root-ca.crt", "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
                {
                    "downwardAPI": {
                        "items": [
                            {"path": "namespace", "fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.namespace"}}
                        ]
                    }
                },
            ],
            "defaultMode": 420,
        }
        for container in (*spec["containers"], *spec["initContainers"]):
            assert container["volumeMounts"] == [
                {"name": volume["name"], "readOnly": True, "mountPath": "/var/run/secrets/kubernetes.io/serviceaccount"}
            ]

    @pytest.mark.parametrize(
        ("of_account", "of_pod", "mounted"),
        [(None, None, True), (False, None, False), (True, False, False), (False, True, True)],
    )
    async def test_pod_setting_overrides_service_account(
        self, objects: MemoryObjects, chain: AdmissionChain, of_account: bool | None, of_pod: bool | None, mounted: bool
    ) -> None:
        account: Obj = {} if of_account is None else {"automountServiceAccountToken": of_account}
        objects.put("serviceaccounts", "default", "web", **account)
        spec: Obj = {} if of_pod is None else {"automountServiceAccountToken": of_pod}
        created = await admit(chain, request("pods", pod(**spec)))
        assert bool(created["spec"].get("volumes")) is mounted

    async def test_an_account_must_exist(self, chain: AdmissionChain) -> None:
        error = await expect_rejection(chain, request("pods", pod(serviceAccountName="ghost")))
        assert error.message == (
            'pods "p" is forbidden: error looking up service account web/ghost: serviceaccount "ghost" not found'
        )

    async def test_the_default_account_is_waited_for(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        await objects.delete(info("serviceaccounts"), "web", "default")
        requested = request("pods", pod())
        waiting = asyncio.ensure_future(chain.mutate(requested))
        await asyncio.sleep(0)
        assert not waiting.done()
        objects.put("serviceaccounts", "default", "web")
        assert isinstance(objects.clock, ManualClock)
        for _ in range(3):
            await asyncio.sleep(0)
            objects.clock.advance(0.2)
        await waiting
        assert requested.obj is not None
        assert requested.obj["spec"]["serviceAccountName"] == "default"

    async def test_secrets_may_be_limited(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        annotations = {"annotations": {"kubernetes.io/enforce-mountable-secrets": "true"}}
        objects.put("serviceaccounts", "default", "web", metadata=annotations, secrets=[{"name": "ok"}])
        await admit(chain, request("pods", pod(volumes=[{"name": "v", "secret": {"secretName": "ok"}}])))
        error = await expect_rejection(
            chain, request("pods", pod(volumes=[{"name": "v", "secret": {"secretName": "no"}}]))
        )
        assert 'volume with secret.secretName="no" is not allowed' in error.message
        containers = [{"name": "e", "envFrom": [{"secretRef": {"name": "no"}}]}]
        debugged = pod(serviceAccountName="default", ephemeralContainers=containers)
        for denied in (
            request("pods", pod(containers=containers)),
            request("pods", pod(initContainers=containers)),
            request("pods", debugged, old=pod(), operation=Operation.UPDATE, subresource="ephemeralcontainers"),
        ):
            assert 'secret.secretName="no" is not allowed' in (await expect_rejection(chain, denied)).message

    async def test_mirror_pods_reach_nothing(self, chain: AdmissionChain) -> None:
        mirror = {"annotations": {"kubernetes.io/config.mirror": "x"}}
        created = await admit(chain, request("pods", pod(metadata=mirror)))
        assert "volumes" not in created["spec"]
        error = await expect_rejection(chain, request("pods", pod(metadata=mirror, serviceAccountName="default")))
        assert error.message.endswith("a mirror pod may not reference service accounts")


class TestPriority:
    async def test_priority_comes_from_class(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        group = "scheduling.k8s.io"
        objects.put("priorityclasses", "high", group=group, value=1000, preemptionPolicy="Never")
        spec = (await admit(chain, request("pods", pod(priorityClassName="high"))))["spec"]
        assert (spec["priority"], spec["preemptionPolicy"]) == (1000, "Never")
        spec = (await admit(chain, request("pods", pod())))["spec"]
        assert (spec["priority"], spec["preemptionPolicy"]) == (0, "PreemptLowerPriority")
        assert "priorityClassName" not in spec
        objects.put("priorityclasses", "usual", group=group, value=5, globalDefault=True)
        spec = (await admit(chain, request("pods", pod())))["spec"]
        assert (spec["priority"], spec["priorityClassName"]) == (5, "usual")

    async def test_explicit_priority_is_denied(self, chain: AdmissionChain) -> None:
        error = await expect_rejection(chain, request("pods", pod(priority=7)))
        assert "the integer value of priority (7) must not be provided in pod spec" in error.message
        error = await expect_rejection(chain, request("pods", pod(preemptionPolicy="")))
        assert "the string value of PreemptionPolicy () must not be provided in pod spec" in error.message
        error = await expect_rejection(chain, request("pods", pod(priorityClassName="none")))
        assert error.message.endswith("no PriorityClass with name none was found")

    async def test_only_one_default_priority_class(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        group = "scheduling.k8s.io"
        objects.put("priorityclasses", "usual", group=group, value=5, globalDefault=True)
        second = {"metadata": {"name": "second"}, "value": 6, "globalDefault": True}
        error = await expect_rejection(chain, request("priorityclasses", second, group=group, namespace=""))
        assert error.message.endswith("PriorityClass usual is already marked as default. Only one default can exist")


async def test_pods_stay_five_minutes_on_failing_nodes(chain: AdmissionChain) -> None:
    own = {"key": "node.kubernetes.io/not-ready", "operator": "Exists", "effect": "NoExecute"}
    spec = (await admit(chain, request("pods", pod(tolerations=[own]))))["spec"]
    assert spec["tolerations"] == [
        own,
        {
            "key": "node.kubernetes.io/unreachable",
            "operator": "Exists",
            "effect": "NoExecute",
            "tolerationSeconds": 300,
        },
    ]
    everything = [{"operator": "Exists"}]
    assert (await admit(chain, request("pods", pod(tolerations=everything))))["spec"]["tolerations"] == everything


async def test_default_classes_and_finalizers(objects: MemoryObjects, chain: AdmissionChain) -> None:
    marked = {"annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    objects.put("storageclasses", "fast", group="storage.k8s.io", metadata=marked)
    claim = await admit(chain, request("persistentvolumeclaims", {"metadata": {"name": "c"}, "spec": {}}))
    assert claim["spec"]["storageClassName"] == "fast"
    assert claim["metadata"]["finalizers"] == ["kubernetes.io/pvc-protection"]
    none = {"metadata": {"name": "c"}, "spec": {"storageClassName": ""}}
    assert (await admit(chain, request("persistentvolumeclaims", none)))["spec"]["storageClassName"] == ""


async def test_nodes_begin_not_ready(chain: AdmissionChain) -> None:
    node = await admit(chain, request("nodes", {"metadata": {"name": "n1"}}, namespace=""))
    assert node["spec"]["taints"] == [{"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"}]


def csr(common_name: str) -> str:
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])
    created = x509.CertificateSigningRequestBuilder().subject_name(subject).sign(key, hashes.SHA256())
    return base64.b64encode(created.public_bytes(serialization.Encoding.PEM)).decode()


class TestNodeRestriction:
    def node(self, name: str = "n1", **labels: str) -> Obj:
        return {"metadata": {"name": name, "labels": {"kubernetes.io/hostname": name, **labels}}, "spec": {}}

    async def why(self, chain: AdmissionChain, asked: AdmissionRequest) -> str:
        asked.user = NODE
        return (await expect_rejection(chain, asked)).message.partition(" is forbidden: ")[2]

    async def test_registers_itself(self, chain: AdmissionChain) -> None:
        requested = request("nodes", self.node(), namespace="", user=NODE)
        assert (await admit(chain, requested))["spec"]["taints"]

    async def test_writes_no_other_node(self, chain: AdmissionChain) -> None:
        requested = request("nodes", self.node("n2"), namespace="")
        assert await self.why(chain, requested) == 'node "n1" is not allowed to modify node "n2"'

    async def test_does_not_steer_work_to_itself(self, chain: AdmissionChain) -> None:
        labels = {"node-role.kubernetes.io/control-plane": "", "node-restriction.kubernetes.io/x": "1"}
        requested = request("nodes", self.node("n1", **labels), namespace="")
        assert await self.why(chain, requested) == (
            'node "n1" is not allowed to set the following labels: '
            "node-restriction.kubernetes.io/x, node-role.kubernetes.io/control-plane"
        )
        await admit(chain, request("nodes", self.node("n1", zone="a"), namespace="", user=NODE))
        new, old = self.node(), self.node()
        old["spec"]["taints"] = [{"key": "k", "effect": "NoSchedule"}]
        requested = request("nodes", new, old=old, operation=Operation.UPDATE, namespace="")
        assert await self.why(chain, requested) == 'node "n1" is not allowed to modify taints'

    async def test_cannot_change_its_owner_references(self, chain: AdmissionChain) -> None:
        new = self.node()
        new["metadata"]["ownerReferences"] = [{"apiVersion": "v1", "kind": "Namespace", "name": "web", "uid": "u"}]
        update = request("nodes", new, old=self.node(), operation=Operation.UPDATE, namespace="")
        assert await self.why(chain, update) == 'node "n1" is not allowed to modify ownerReferences'

    async def test_changes_status_of_its_own_pods_only(self, chain: AdmissionChain) -> None:
        mine = pod(nodeName="n1")
        await admit(chain, request("pods", mine, old=mine, operation=Operation.UPDATE, subresource="status", user=NODE))
        theirs = pod(nodeName="n2")
        requested = request("pods", theirs, old=theirs, operation=Operation.UPDATE, subresource="status")
        assert (
            await self.why(chain, requested)
            == 'node "n1" can only update pod status for pods with spec.nodeName set to itself'
        )
        requested = request("pods", None, old=theirs, operation=Operation.DELETE)
        assert await self.why(chain, requested) == 'node "n1" can only delete pods with spec.nodeName set to itself'

    async def test_creates_mirror_pods_only(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        objects.put("nodes", "n1")
        assert "can only create mirror pods" in await self.why(chain, request("pods", pod(nodeName="n1")))
        owner = {"apiVersion": "v1", "kind": "Node", "name": "n1", "uid": "uid-n1", "controller": True}
        metadata = {"annotations": {"kubernetes.io/config.mirror": "x"}, "ownerReferences": [owner]}
        await admit(chain, request("pods", pod(metadata=metadata, nodeName="n1"), user=NODE))
        settings = [{"name": "v", "configMap": {"name": "s"}}]
        requested = request("pods", pod(metadata=metadata, nodeName="n1", volumes=settings))
        assert await self.why(chain, requested) == 'node "n1" can not create pods that reference configmaps'
        requested = request("pods", pod(metadata=metadata, nodeName="n1", resourceClaims=[{"name": "gpu"}]))
        assert await self.why(chain, requested) == 'node "n1" can not create pods that reference resourceclaims'

    async def test_requests_tokens_only_for_own_pods(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        volume = {"name": "t", "projected": {"sources": [{"serviceAccountToken": {"path": "t", "audience": "vault"}}]}}
        objects.put("pods", "p", "web", spec={"nodeName": "n1", "volumes": [volume]})
        objects.put("pods", "q", "web", spec={"nodeName": "n2"})

        def token(name: str, uid: str, *audiences: str) -> AdmissionRequest:
            reference = {"apiVersion": "v1", "kind": "Pod", "name": name, "uid": uid}
            spec = {"boundObjectRef": reference, "audiences": list(audiences)}
            return request("serviceaccounts", {"spec": spec}, subresource="token", user=NODE)

        await admit(chain, token("p", "uid-p", "vault"))
        assert "different node" in await self.why(chain, token("q", "uid-q"))
        assert "does not match the UID in record" in await self.why(chain, token("p", "old"))
        assert 'audience "db" not found in pod spec volume' in await self.why(chain, token("p", "uid-p", "db"))
        assert 'audience "" not found in pod spec volume' in await self.why(chain, token("p", "uid-p"))
        rbac, right = "rbac.authorization.k8s.io", {"verbs": ["request-serviceaccounts-token-audience"]}
        objects.put("clusterroles", "r", group=rbac, rules=[{**right, "apiGroups": [""], "resources": [""]}])
        role, nodes = {"kind": "ClusterRole", "name": "r"}, {"kind": "Group", "name": "system:nodes"}
        objects.put("clusterrolebindings", "r", group=rbac, roleRef=role, subjects=[nodes])
        await admit(chain, token("p", "uid-p"))
        assert 'audience "db" not found in pod spec volume' in await self.why(chain, token("p", "uid-p", "db"))
        unbound = request("serviceaccounts", {"spec": {}}, subresource="token")
        assert await self.why(chain, unbound) == "node requested token not bound to a pod"

    async def test_requests_only_own_certificates(self, chain: AdmissionChain) -> None:
        def asked(name: str) -> AdmissionRequest:
            spec = {"signerName": "kubernetes.io/kubelet-serving", "request": csr(name)}
            obj = {"metadata": {"name": "x"}, "spec": spec}
            return request("certificatesigningrequests", obj, group="certificates.k8s.io", namespace="", user=NODE)

        await admit(chain, asked("system:node:n1"))
        why = await self.why(chain, asked("system:node:n2"))
        assert why == "can only create a node CSR with CN=system:node:n1"

    async def test_keeps_to_its_lease(self, chain: AdmissionChain, objects: MemoryObjects) -> None:
        objects.put("namespaces", "kube-node-lease")
        group = "coordination.k8s.io"
        lease = {"metadata": {"name": "n2"}}
        requested = request("leases", lease, group=group, namespace="kube-node-lease")
        assert await self.why(chain, requested) == (
            "can only access node lease with the same name as the requesting node"
        )


def test_unknown_plugins_are_named(objects: MemoryObjects) -> None:
    with pytest.raises(ValueError, match="--enable-admission-plugins: unknown plugin 'Magic'"):
        build(objects, "--enable-admission-plugins=Magic")


def test_plugins_can_be_turned_off(objects: MemoryObjects) -> None:
    names = [plugin.name for plugin in build(objects, "--disable-admission-plugins=ServiceAccount").plugins]
    assert "ServiceAccount" not in names
    assert names[0] == "NamespaceLifecycle"


class RecordingPlugin(Plugin):
    name: ClassVar[str] = "Asked"
    configured_by: ClassVar[tuple[str, str] | None] = ("", "limitranges")

    def __init__(self) -> None:
        self.count = 0

    async def validate(self, request: AdmissionRequest) -> None:
        self.count += 1


async def test_object_configured_plugin_runs_only_while_objects_exist(objects: MemoryObjects) -> None:
    plugin = RecordingPlugin()
    chain = AdmissionChain([plugin], objects.clock)
    chain.watch_plugin_configs(objects)
    await admit(chain, request("pods", pod()))
    assert plugin.count == 0
    objects.put("limitranges", "a", "web", spec={})
    objects.put("limitranges", "a", "web", spec={"limits": []})
    await admit(chain, request("pods", pod()))
    assert plugin.count == 1
    await objects.delete(info("limitranges"), "web", "a")
    await admit(chain, request("pods", pod()))
    assert plugin.count == 1


@pytest.mark.parametrize(
    ("node", "cpu", "said", "reason"),
    [
        ("n1", "2", "", ""),
        (
            "n1",
            "5",
            "node didn't have enough allocatable resources: cpu, requested: 5000, allocatable: 4000",
            "NodeCapacity",
        ),
        ("n2", "2", 'pod resize is only supported on linux nodes, node "n2" is "windows"', "UnsupportedPlatform"),
        ("n3", "2", 'node "n3" not found', ""),
    ],
)
async def test_a_pod_grows_only_as_far_as_its_node(
    objects: MemoryObjects, chain: AdmissionChain, node: str, cpu: str, said: str, reason: str
) -> None:
    objects.put("nodes", "n1", status={"allocatable": {"cpu": "4", "memory": "1Gi"}})
    objects.put("nodes", "n2", metadata={"labels": {"kubernetes.io/os": "windows"}})

    def sized(amount: str) -> Obj:
        return pod(nodeName=node, containers=[{"name": "c", "resources": {"requests": {"cpu": amount}}}])

    requested = request("pods", sized(cpu), old=sized("1"), operation=Operation.UPDATE, subresource="resize")
    if not said:
        await admit(chain, requested)
        return
    error = await expect_rejection(chain, requested)
    assert error.message == f'pods "p" is forbidden: {said}'
    assert [cause["reason"] for cause in error.causes] == ([reason] if reason else [])


class TestNodeDeclaredFeatures:
    def sized(self, cpu: str, at: str, node: str = "n1") -> Obj:
        amounts = {"requests": {"cpu": cpu}}
        created = pod(nodeName=node, initContainers=[{"name": "i"}, {"name": "s", "restartPolicy": "Always"}])
        owners = {
            "pod": created["spec"],
            "container": created["spec"]["containers"][0],
            "step": created["spec"]["initContainers"][0],
            "sidecar": created["spec"]["initContainers"][1],
        }
        for owner in at.split():
            owners[owner]["resources"] = amounts
        return created

    def resize(self, at: str, node: str = "n1") -> AdmissionRequest:
        new, old = self.sized("2", at, node), self.sized("1", at, node)
        return request("pods", new, old=old, operation=Operation.UPDATE, subresource="resize")

    @pytest.fixture
    def chain(self, objects: MemoryObjects) -> AdmissionChain:
        objects.put("nodes", "n1", status={"allocatable": {"cpu": "9", "memory": "1Gi"}})
        return build(objects)

    @pytest.mark.parametrize("at", ["container", "sidecar"])
    async def test_resizing_running_containers_needs_no_node_feature(self, chain: AdmissionChain, at: str) -> None:
        await admit(chain, self.resize(at))

    @pytest.mark.parametrize(
        ("at", "features"),
        [
            ("pod", "InPlacePodLevelResourcesVerticalScaling"),
            ("step", "InPlacePodVerticalScalingInitContainers"),
            ("pod step", "InPlacePodLevelResourcesVerticalScaling, InPlacePodVerticalScalingInitContainers"),
        ],
    )
    async def test_other_resizes_need_declared_node_feature(
        self, objects: MemoryObjects, chain: AdmissionChain, at: str, features: str
    ) -> None:
        error = await expect_rejection(chain, self.resize(at))
        assert (error.code, error.message) == (
            403,
            f'pods "p" is forbidden: pod update requires features {features} which are not available on node "n1"',
        )
        status = {"allocatable": {"cpu": "9", "memory": "1Gi"}, "declaredFeatures": features.split(", ")}
        objects.put("nodes", "n1", status=status)
        await admit(chain, self.resize(at))

    async def test_a_pod_without_node_may_change(self, chain: AdmissionChain) -> None:
        await admit(chain, self.resize("pod", node=""))

    async def test_a_node_that_is_gone_follows_no_change(self, chain: AdmissionChain) -> None:
        error = await expect_rejection(chain, self.resize("pod", node="n2"))
        assert error.message == 'pods "p" is forbidden: node "n2" not found'


async def test_pods_bear_the_zone_and_the_region_of_their_node(objects: MemoryObjects, chain: AdmissionChain) -> None:
    place = {"topology.kubernetes.io/zone": "z", "topology.kubernetes.io/region": "r"}
    objects.put("nodes", "n1", metadata={"labels": {**place, "kubernetes.io/hostname": "n1"}})
    placed = await admit(chain, request("pods", pod(metadata={"labels": {"a": "b"}}, nodeName="n1")))
    assert placed["metadata"]["labels"] == {"a": "b", **place}
    binding = {"metadata": {"name": "p"}, "target": {"kind": "Node", "name": "n1"}}
    assert (await admit(chain, request("pods", binding, subresource="binding")))["metadata"]["labels"] == place
    elsewhere = {"metadata": {"name": "p"}, "target": {"kind": "Node", "name": "n2"}}
    assert "labels" not in (await admit(chain, request("pods", elsewhere, subresource="binding")))["metadata"]


async def test_limited_resource_requires_quota(objects: MemoryObjects, tmp_path: Path) -> None:
    scope = {"scopeName": "PriorityClass", "operator": "In", "values": ["vital"]}
    limited = [{"resource": "pods", "matchContains": ["pods"]}, {"resource": "pods", "matchScopes": [scope]}]
    quotas = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "ResourceQuotaConfiguration"}
    plugins = [{"name": "ResourceQuota", "configuration": {**quotas, "limitedResources": limited}}]
    whole = {"apiVersion": "apiserver.k8s.io/v1alpha1", "kind": "AdmissionConfiguration", "plugins": plugins}
    (tmp_path / "admission.json").write_text(json.dumps(whole))
    chain = build(objects, f"--admission-control-config-file={tmp_path / 'admission.json'}")
    objects.put("priorityclasses", "vital", group="scheduling.k8s.io", value=9)

    await admit(chain, request("configmaps", {"metadata": {"name": "free"}}))
    error = await expect_rejection(chain, request("pods", pod()))
    assert (error.code, error.message.partition(": ")[2]) == (403, "insufficient quota to consume: count/pods,pods")
    number = {"hard": {"count/pods": "5", "pods": "5"}, "used": {"count/pods": "0", "pods": "0"}}
    objects.put("resourcequotas", "all", "web", spec={"hard": number["hard"]}, status=number)
    await admit(chain, request("pods", pod()))

    error = await expect_rejection(chain, request("pods", pod(priorityClassName="vital")))
    assert error.message.endswith("insufficient quota to match these scopes: [{PriorityClass In [vital]}]")
    spec = {"hard": number["hard"], "scopeSelector": {"matchExpressions": [scope]}}
    objects.put("resourcequotas", "vital", "web", spec=spec, status=number)
    await admit(chain, request("pods", pod(priorityClassName="vital")))


async def test_scopes_that_need_a_quota_are_checked_at_the_start(objects: MemoryObjects, tmp_path: Path) -> None:
    def started(scope: str) -> AdmissionChain:
        (tmp_path / "quotas.yaml").write_text(
            "apiVersion: apiserver.config.k8s.io/v1\nkind: ResourceQuotaConfiguration\n"
            f"limitedResources: [{{resource: pods, matchScopes: [{scope}]}}]"
        )
        (tmp_path / "admission.yaml").write_text(
            "apiVersion: apiserver.config.k8s.io/v1\nkind: AdmissionConfiguration\n"
            "plugins: [{name: ResourceQuota, path: quotas.yaml}]"
        )
        return build(objects, f"--admission-control-config-file={tmp_path / 'admission.yaml'}")

    error = await expect_rejection(started("{scopeName: NotTerminating}"), request("pods", pod()))
    assert error.message.endswith("insufficient quota to match these scopes: [{NotTerminating  []}]")
    for wrong in ("{operator: In}", "{scopeName: PriorityClass, operator: In, values: vital}"):
        with pytest.raises(ValueError, match="limitedResources"):
            started(wrong)
