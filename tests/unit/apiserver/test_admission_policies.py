"""Namespaces, limits and signers set conditions for the objects in them."""

import asyncio
import base64
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import orjson
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from apimachinery import Obj
from apimachinery.errors import StatusError
from apimachinery.resources import ResourceInfo
from apiserver.admission.chain import AdmissionChain
from apiserver.admission.pod_security.plugin import PREFIX, LevelVersion, PodSecurityLevels, parse_policy_labels
from apiserver.admission.policies.store import PolicyBinding
from apiserver.admission.policies.validating import (
    VALIDATION_FAILURE_ANNOTATION,
    PolicyDecision,
    PolicyResult,
    validate,
)
from apiserver.interfaces import AdmissionRequest, Operation, User
from tests.support.manual_clock import ManualClock
from tests.unit.apiserver.memory_objects import START, MemoryObjects, info
from tests.unit.apiserver.test_admission import JANE, admit, build, expect_rejection, pod, request

SECURE = {
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "runAsNonRoot": True,
    "seccompProfile": {"type": "RuntimeDefault"},
}


@pytest.fixture
def objects() -> MemoryObjects:
    objects = MemoryObjects(ManualClock(START))
    objects.put("namespaces", "web")
    objects.put("serviceaccounts", "default", "web", automountServiceAccountToken=False)
    return objects


@pytest.fixture
def chain(objects: MemoryObjects) -> AdmissionChain:
    return build(objects)


class TestPodSecurity:
    def label(self, objects: MemoryObjects, **labels: str) -> None:
        metadata = {"labels": {f"pod-security.kubernetes.io/{k.replace('_', '-')}": v for k, v in labels.items()}}
        objects.put("namespaces", "web", metadata=metadata)

    async def test_unlabeled_namespace_allows_all_pods(self, chain: AdmissionChain) -> None:
        await admit(chain, request("pods", pod(hostNetwork=True)))

    async def test_baseline(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        self.label(objects, enforce="baseline")
        await admit(chain, request("pods", pod()))
        bad = [
            {"name": "c", "securityContext": {"privileged": True}, "ports": [{"hostPort": 80}]},
            {"name": "d", "securityContext": {"capabilities": {"add": ["NET_ADMIN", "CHOWN"]}}},
        ]
        volumes = [{"name": "v", "hostPath": {"path": "/"}}]
        error = await expect_rejection(chain, request("pods", pod(hostPID=True, containers=bad, volumes=volumes)))
        assert error.message == (
            'pods "p" is forbidden: violates PodSecurity "baseline:latest": non-default capabilities (container "d" '
            'must not include "NET_ADMIN" in securityContext.capabilities.add), host namespaces (hostPID=true), '
            'hostPath volumes (volume "v"), hostPort (container "c" uses hostPort 80), privileged (container "c" must '
            "not set securityContext.privileged=true)"
        )

    async def test_restricted(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        self.label(objects, enforce="restricted")
        error = await expect_rejection(chain, request("pods", pod()))
        assert error.message == (
            'pods "p" is forbidden: violates PodSecurity "restricted:latest": allowPrivilegeEscalation != false '
            '(container "c" must set securityContext.allowPrivilegeEscalation=false), unrestricted capabilities '
            '(container "c" must set securityContext.capabilities.drop=["ALL"]), runAsNonRoot != true (pod or '
            'container "c" must set securityContext.runAsNonRoot=true), seccompProfile (pod or container "c" must set '
            'securityContext.seccompProfile.type to "RuntimeDefault" or "Localhost")'
        )
        await admit(chain, request("pods", pod(containers=[{"name": "c", "securityContext": SECURE}])))
        root = {"name": "c", "securityContext": {**SECURE, "runAsUser": 0}}
        error = await expect_rejection(chain, request("pods", pod(containers=[root])))
        assert error.message.endswith('runAsUser=0 (container "c" must not set runAsUser=0)')

    async def test_a_file_has_defaults_and_exemptions(self, objects: MemoryObjects, tmp_path: Path) -> None:
        def chain(**defaults: str) -> AdmissionChain:
            head = {"apiVersion": "pod-security.admission.config.k8s.io/v1", "kind": "PodSecurityConfiguration"}
            exempt = {"usernames": [JANE.name], "namespaces": ["free"], "runtimeClasses": ["sandbox"]}
            plugin = {"name": "PodSecurity", "configuration": {**head, "defaults": defaults, "exemptions": exempt}}
            whole = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration", "plugins": [plugin]}
            (tmp_path / "file").write_bytes(orjson.dumps(whole))
            return build(objects, f"--admission-control-config-file={tmp_path / 'file'}")

        strict, bob, bad = chain(enforce="baseline", warn="restricted"), User("bob"), pod(hostNetwork=True)
        error = await expect_rejection(strict, request("pods", bad, user=bob))
        assert 'violates PodSecurity "baseline:latest"' in error.message
        await admit(strict, request("pods", bad))  # JANE's
        requested = request("pods", pod(), user=bob)
        await admit(strict, requested)
        assert requested.warnings[0].startswith('would violate PodSecurity "restricted:latest"')
        self.label(objects, enforce="privileged", warn="privileged")
        await admit(strict, request("pods", bad, user=bob))
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        requested = request("namespaces", {"metadata": {"name": "free", "labels": labels}}, user=bob, namespace="")
        await admit(strict, requested)
        ignored = (
            'namespace "free" is exempt from Pod Security, and the policy (enforce=restricted:latest) will be ignored'
        )
        assert requested.warnings == [ignored]
        for wrong in ({"enforce": "none"}, {"audit-version": "2"}, {"deny": "baseline"}):
            with pytest.raises(ValueError, match="--admission-control-config-file: "):
                chain(**wrong)

    async def test_versions(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        keepalive = pod(securityContext={"sysctls": [{"name": "net.ipv4.tcp_keepalive_time", "value": "1"}]})
        self.label(objects, enforce="baseline", enforce_version="v1.28")
        error = await expect_rejection(chain, request("pods", keepalive))
        assert error.message.endswith(
            'violates PodSecurity "baseline:v1.28": forbidden sysctls (net.ipv4.tcp_keepalive_time)'
        )
        self.label(objects, enforce="baseline", enforce_version="v1.29")
        await admit(chain, request("pods", keepalive))
        sysctls = [
            {"name": f"net.ipv4.tcp_{name}", "value": "1"} for name in ("slow_start_after_idle", "notsent_lowat")
        ]
        error = await expect_rejection(chain, request("pods", pod(securityContext={"sysctls": sysctls})))
        assert "(net.ipv4.tcp_slow_start_after_idle, net.ipv4.tcp_notsent_lowat)" in error.message
        self.label(objects, enforce="baseline", enforce_version="v1.37")
        await admit(chain, request("pods", pod(securityContext={"sysctls": sysctls})))

    async def test_older_versions_of_the_restricted_standard_demand_less(
        self, objects: MemoryObjects, chain: AdmissionChain
    ) -> None:
        modest = {"runAsNonRoot": True, "allowPrivilegeEscalation": False, "seccompProfile": {"type": "RuntimeDefault"}}
        requested = pod(containers=[{"name": "c", "image": "i", "securityContext": modest}])
        self.label(objects, enforce="restricted", enforce_version="v1.21")
        await admit(chain, request("pods", requested))
        self.label(objects, enforce="restricted", enforce_version="v1.22")
        assert "unrestricted capabilities" in (await expect_rejection(chain, request("pods", requested))).message

    def test_invalid_version_means_latest(self) -> None:
        levels, wrong = parse_policy_labels(
            {f"{PREFIX}enforce-version": "x"}, PodSecurityLevels(LevelVersion("baseline", 20))
        )
        assert (levels.enforce, len(wrong)) == (LevelVersion("baseline"), 1)

    async def test_warns_of_templates(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        self.label(objects, enforce="baseline")
        obj = {"metadata": {"name": "d"}, "spec": {"template": {"spec": {"hostNetwork": True}}}}
        requested = request("deployments", obj, group="apps")
        await admit(chain, requested)
        assert requested.warnings == ['would violate PodSecurity "baseline:latest": host namespaces (hostNetwork=true)']

    async def test_warns_of_pods_that_are_there(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        for name in ("a", "b", "c"):
            objects.put("pods", name, "web", spec={"hostNetwork": True, "containers": []})
        labels = {"labels": {"pod-security.kubernetes.io/enforce": "baseline"}}
        new = {"metadata": {"name": "web", **labels}}
        old = {"metadata": {"name": "web"}}
        requested = request("namespaces", new, old=old, operation=Operation.UPDATE, namespace="")
        await admit(chain, requested)
        assert requested.warnings == [
            'existing pods in namespace "web" violate the new PodSecurity enforce level "baseline:latest"',
            "a (and 2 other pods): host namespaces",
        ]

    async def test_checking_many_pods_yields_to_event_loop(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        for number in range(100):
            objects.put("pods", f"p{number}", "web", spec={"containers": []})
        old, other = {"metadata": {"name": "web"}}, asyncio.ensure_future(asyncio.sleep(0))
        new = {"metadata": {"name": "web", "labels": {"pod-security.kubernetes.io/enforce": "baseline"}}}
        await admit(chain, request("namespaces", new, old=old, operation=Operation.UPDATE, namespace=""))
        assert other.done()

    async def test_labels_must_make_sense(self, chain: AdmissionChain) -> None:
        obj = {"metadata": {"name": "x", "labels": {"pod-security.kubernetes.io/enforce": "strict"}}}
        error = await expect_rejection(chain, request("namespaces", obj, namespace=""))
        assert error.code == 422
        assert "must be one of privileged, baseline, restricted" in error.message


class TestLimitRanger:
    def limits(self, objects: MemoryObjects, **limit: Any) -> None:
        objects.put("limitranges", "l", "web", spec={"limits": [{"type": "Container", **limit}]})

    async def test_completes_containers(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        self.limits(objects, default={"cpu": "1"}, defaultRequest={"cpu": "500m", "memory": "1Gi"})
        own = {"name": "d", "resources": {"requests": {"cpu": "2"}, "limits": {"cpu": "2"}}}
        created = await admit(chain, request("pods", pod(containers=[{"name": "c"}, own])))
        first, second = created["spec"]["containers"]
        assert first["resources"] == {"requests": {"cpu": "500m", "memory": "1Gi"}, "limits": {"cpu": "1"}}
        assert second["resources"] == {"requests": {"cpu": "2", "memory": "1Gi"}, "limits": {"cpu": "2"}}
        assert created["metadata"]["annotations"]["kubernetes.io/limit-ranger"] == (
            "LimitRanger plugin set: cpu, memory request for container c; cpu limit for container c; "
            "memory request for container d"
        )

    async def test_the_containers_new_requests_count_for_the_whole_pod(
        self, objects: MemoryObjects, chain: AdmissionChain
    ) -> None:
        self.limits(objects, defaultRequest={"cpu": "100m"})
        whole = {"limits": {"memory": "512Mi"}, "requests": {"memory": "512Mi"}}
        created = await admit(chain, request("pods", pod(containers=[{"name": "c"}, {"name": "d"}], resources=whole)))
        assert created["spec"]["resources"]["requests"] == {"cpu": "200m", "memory": "512Mi"}

    @pytest.mark.parametrize(
        ("limit", "resources", "text"),
        [
            ({"max": {"cpu": "1"}}, {}, "maximum cpu usage per Container is 1.  No limit is specified"),
            ({"max": {"cpu": "1"}}, {"limits": {"cpu": "2"}}, "maximum cpu usage per Container is 1, but limit is 2"),
            (
                {"min": {"memory": "1Gi"}},
                {"requests": {"memory": "1Mi"}},
                "minimum memory usage per Container is 1Gi, but request is 1Mi",
            ),
            (
                {"maxLimitRequestRatio": {"cpu": "2"}},
                {"requests": {"cpu": "1"}, "limits": {"cpu": "3"}},
                "cpu max limit to request ratio per Container is 2, but provided ratio is 3.000000",
            ),
        ],
    )
    async def test_bounds(
        self, objects: MemoryObjects, chain: AdmissionChain, limit: Obj, resources: Obj, text: str
    ) -> None:
        self.limits(objects, **limit)
        error = await expect_rejection(chain, request("pods", pod(containers=[{"name": "c", "resources": resources}])))
        assert error.message == f'pods "p" is forbidden: {text}'

    @pytest.mark.parametrize(("ratio", "wanted", "most"), [("3", "700m", "2100m"), ("1.5", "350m", "525m")])
    async def test_a_ratio_may_be_used_in_full(
        self, objects: MemoryObjects, chain: AdmissionChain, ratio: str, wanted: str, most: str
    ) -> None:
        self.limits(objects, maxLimitRequestRatio={"cpu": ratio})
        resources = {"requests": {"cpu": wanted}, "limits": {"cpu": most}}
        await admit(chain, request("pods", pod(containers=[{"name": "c", "resources": resources}])))

    async def test_of_whole_pods_and_claims(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        objects.put("limitranges", "l", "web", spec={"limits": [{"type": "Pod", "max": {"cpu": "1"}}]})
        two = [{"name": n, "resources": {"limits": {"cpu": "600m"}}} for n in ("c", "d")]
        error = await expect_rejection(chain, request("pods", pod(containers=two)))
        assert error.message.endswith("maximum cpu usage per Pod is 1, but limit is 1200m")
        claims = {"type": "PersistentVolumeClaim", "max": {"storage": "1Gi"}}
        objects.put("limitranges", "l", "web", spec={"limits": [claims]})
        claim = {"metadata": {"name": "x"}, "spec": {"resources": {"requests": {"storage": "2Gi"}}}}
        error = await expect_rejection(chain, request("persistentvolumeclaims", claim))
        assert error.message.endswith("maximum storage usage per PersistentVolumeClaim is 1Gi, but request is 2Gi")

    async def test_an_older_pvc_can_be_updated_but_not_grow(
        self, objects: MemoryObjects, chain: AdmissionChain
    ) -> None:
        limit = {"type": "PersistentVolumeClaim", "max": {"storage": "1Gi"}}
        objects.put("limitranges", "l", "web", spec={"limits": [limit]})
        old, same, larger = (
            {
                "metadata": {"name": "x", "labels": {"size": size}},
                "spec": {"resources": {"requests": {"storage": size}}},
            }
            for size in ("2Gi", "2048Mi", "3Gi")
        )
        await admit(chain, request("persistentvolumeclaims", same, operation=Operation.UPDATE, old=old))
        growth = request("persistentvolumeclaims", larger, operation=Operation.UPDATE, old=old)
        assert (await expect_rejection(chain, growth)).message.endswith("is 1Gi, but request is 3Gi")


class TestRuntimeClass:
    async def test_leaves_an_empty_name_to_validation(self, chain: AdmissionChain) -> None:
        assert (await admit(chain, request("pods", pod(runtimeClassName=""))))["spec"]["runtimeClassName"] == ""

    async def test_writes_overhead_and_scheduling(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        objects.put(
            "runtimeclasses",
            "vm",
            group="node.k8s.io",
            overhead={"podFixed": {"memory": "100Mi"}},
            scheduling={"nodeSelector": {"vm": "yes"}, "tolerations": [{"key": "vm", "operator": "Exists"}]},
        )
        spec = (await admit(chain, request("pods", pod(runtimeClassName="vm", nodeSelector={"a": "b"}))))["spec"]
        assert spec["overhead"] == {"memory": "100Mi"}
        assert spec["nodeSelector"] == {"a": "b", "vm": "yes"}
        assert {"key": "vm", "operator": "Exists"} in spec["tolerations"]
        error = await expect_rejection(chain, request("pods", pod(runtimeClassName="vm", nodeSelector={"vm": "no"})))
        assert "conflict: runtimeClass.scheduling.nodeSelector[vm] = yes; pod.spec.nodeSelector[vm] = no" in (
            error.message
        )

    async def test_covers_tolerations_of_the_pod(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        scheduling = {"tolerations": [{"key": "vm", "operator": "Exists"}]}
        objects.put("runtimeclasses", "vm", group="node.k8s.io", scheduling=scheduling)
        own = [{"key": "vm", "operator": "Equal", "value": "old"}, {"key": "a", "operator": "Exists"}]
        spec = (await admit(chain, request("pods", pod(runtimeClassName="vm", tolerations=own))))["spec"]
        assert [toleration for toleration in spec["tolerations"] if toleration["key"] in ("a", "vm")] == [
            own[1],
            *scheduling["tolerations"],
        ]

    async def test_must_exist(self, chain: AdmissionChain) -> None:
        error = await expect_rejection(chain, request("pods", pod(runtimeClassName="none")))
        assert error.message.endswith('pod rejected: RuntimeClass "none" not found')


class TestCertificates:
    GROUP = "certificates.k8s.io"

    def update(self, subresource: str, user: User) -> AdmissionRequest:
        old = {"metadata": {"name": "x"}, "spec": {"signerName": "example.com/signer"}, "status": {}}
        new = {**old, "status": {"certificate": "c"}}
        return request(
            "certificatesigningrequests",
            new,
            old=old,
            group=self.GROUP,
            operation=Operation.UPDATE,
            subresource=subresource,
            user=user,
            namespace="",
        )

    @pytest.mark.parametrize(
        ("subresource", "verb", "text"), [("approval", "approve", "approve"), ("status", "sign", "sign")]
    )
    async def test_signer_permissions_are_required(
        self, objects: MemoryObjects, chain: AdmissionChain, subresource: str, verb: str, text: str
    ) -> None:
        error = await expect_rejection(chain, self.update(subresource, JANE))
        assert error.message.endswith(f'user not permitted to {text} requests with signerName "example.com/signer"')
        rbac = "rbac.authorization.k8s.io"
        rule = {
            "verbs": [verb],
            "apiGroups": [self.GROUP],
            "resources": ["signers"],
            "resourceNames": ["example.com/*"],
        }
        objects.put("clusterroles", "s", group=rbac, rules=[rule])
        role = {"apiGroup": rbac, "kind": "ClusterRole", "name": "s"}
        objects.put("clusterrolebindings", "s", group=rbac, roleRef=role, subjects=[{"kind": "User", "name": "jane"}])
        await admit(chain, self.update(subresource, JANE))

    async def test_csr_for_system_masters_is_denied(self, chain: AdmissionChain) -> None:
        error = await expect_rejection(chain, self.asking("system:masters"))
        assert error.message.endswith(
            "use of kubernetes.io/kube-apiserver-client signer with system:masters group is not allowed"
        )
        await admit(chain, self.asking("dev"))

    def asking(self, group: str) -> AdmissionRequest:
        subject = x509.Name([x509.NameAttribute(NameOID.ORGANIZATION_NAME, group)])
        key = ec.generate_private_key(ec.SECP256R1())
        created = x509.CertificateSigningRequestBuilder().subject_name(subject).sign(key, hashes.SHA256())
        text = base64.b64encode(created.public_bytes(serialization.Encoding.PEM)).decode()
        spec = {"signerName": "kubernetes.io/kube-apiserver-client", "request": text}
        obj = {"metadata": {"name": "x"}, "spec": spec}
        return request("certificatesigningrequests", obj, group=self.GROUP, namespace="")


async def test_claims_grow_where_their_class_allows_it(objects: MemoryObjects, chain: AdmissionChain) -> None:
    def grow(phase: str) -> AdmissionRequest:
        def claim(size: str) -> Obj:
            spec = {"storageClassName": "s", "resources": {"requests": {"storage": size}}}
            return {"metadata": {"name": "c"}, "spec": spec, "status": {"phase": phase}}

        return request("persistentvolumeclaims", claim("2Gi"), old=claim("1Gi"), operation=Operation.UPDATE)

    assert "Only bound persistent volume claims" in (await expect_rejection(chain, grow("Pending"))).message
    with pytest.raises(StatusError, match="must support resize"):
        await admit(chain, grow("Bound"))
    objects.put("storageclasses", "s", group="storage.k8s.io", allowVolumeExpansion=True)
    await admit(chain, grow("Bound"))


class TestResourceQuota:
    def quota(self, objects: MemoryObjects, hard: Obj, used: Obj | None = None, name: str = "q", **spec: Any) -> None:
        status = {"hard": hard, "used": used or dict.fromkeys(hard, "0")}
        objects.put("resourcequotas", name, "web", spec={"hard": hard, **spec}, status=status)

    def used(self, objects: MemoryObjects, name: str = "q") -> Obj:
        stored = objects.get(info("resourcequotas"), "web", name)
        assert stored is not None
        return dict(stored["status"]["used"])

    def sized(self, cpu: str, name: str = "p", **spec: Any) -> Obj:
        return pod(name, containers=[{"name": "c", "resources": {"requests": {"cpu": cpu}}}], **spec)

    async def test_objects_are_charged_until_nothing_is_left(
        self, objects: MemoryObjects, chain: AdmissionChain
    ) -> None:
        self.quota(objects, {"pods": "2", "requests.cpu": "1"})
        await admit(chain, request("pods", self.sized("600m")))
        assert self.used(objects) == {"pods": "1", "requests.cpu": "600m"}
        error = await expect_rejection(chain, request("pods", self.sized("500m", "q")))
        assert error.message == (
            'pods "q" is forbidden: exceeded quota: q, requested: requests.cpu=500m, used: requests.cpu=600m, '
            "limited: requests.cpu=1"
        )
        await admit(chain, request("pods", self.sized("400m", "r")))
        error = await expect_rejection(chain, request("pods", self.sized("0", "s")))
        assert "requested: pods=1, used: pods=2, limited: pods=2" in error.message

    async def test_two_at_once_do_not_take_the_same_piece(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        self.quota(objects, {"count/configmaps": "1"})
        requested = [request("configmaps", {"metadata": {"name": name}}) for name in ("a", "b")]
        results = await asyncio.gather(*(admit(chain, request) for request in requested), return_exceptions=True)
        assert sum(isinstance(result, StatusError) for result in results) == 1
        assert self.used(objects) == {"count/configmaps": "1"}

    async def test_many_at_once_do_not_spoil_each_others_writes(
        self, objects: MemoryObjects, chain: AdmissionChain, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        """Among writes that overlap, the datastore takes one; all others are retried repeatedly."""
        self.quota(objects, {"count/configmaps": "20"})
        tries = 0

        async def swap(*about: Any) -> Obj:
            nonlocal tries
            while True:
                tries, before = tries + 1, objects.writes
                await asyncio.sleep(0)
                if objects.writes == before:
                    return await objects.update(*about)

        monkeypatch.setattr(objects, "update_raw", swap)
        requested = [admit(chain, request("configmaps", {"metadata": {"name": "m"}})) for _ in range(23)]
        responses = await asyncio.gather(*requested, return_exceptions=True)
        assert ["exceeded quota" in str(response) for response in responses] == [False] * 20 + [True] * 3
        assert (self.used(objects), tries) == ({"count/configmaps": "20"}, 1)

    @pytest.mark.parametrize("is_lost", [False, True])
    async def test_abort_or_lost_response_does_not_double_charge(
        self, objects: MemoryObjects, chain: AdmissionChain, monkeypatch: pytest.MonkeyPatch, is_lost: bool
    ) -> None:
        self.quota(objects, {"pods": "3"})

        async def troubled(*about: Any) -> None:
            await asyncio.sleep(0)
            await objects.update(*about)
            requested[0].cancel()
            await asyncio.sleep(0)
            if is_lost:
                raise TimeoutError

        monkeypatch.setattr(objects, "update_raw", troubled)
        requested = [asyncio.ensure_future(admit(chain, request("pods", pod()))) for _ in range(3)]
        responses = await asyncio.gather(*requested, return_exceptions=True)
        assert [isinstance(response, BaseException) for response in responses] == [True, is_lost, is_lost]
        assert self.used(objects) == {"pods": "3"}

    async def test_denial_by_second_quota_refunds_first(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        self.quota(objects, {"pods": "5"}, name="a")
        self.quota(objects, {"pods": "5"}, name="b")
        objects.put(
            "resourcequotas",
            "c",
            "web",
            spec={"hard": {"pods": "0"}},
            status={"hard": {"pods": "0"}, "used": {"pods": "0"}},
        )
        await expect_rejection(chain, request("pods", pod()))
        assert self.used(objects, "a") == {"pods": "0"}

    async def test_quota_requires_container_resources(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        self.quota(objects, {"cpu": "1", "limits.memory": "1Gi"})
        error = await expect_rejection(chain, request("pods", pod()))
        assert error.message.endswith("failed quota: q: must specify cpu for: c; limits.memory for: c")

    async def test_a_new_quota_binds_once_its_controller_has_looked_at_it(
        self, objects: MemoryObjects, chain: AdmissionChain
    ) -> None:
        """When a quota and objects are applied together, the result must not depend on which comes first."""
        objects.put("resourcequotas", "q", "web", spec={"hard": {"pods": "5"}})
        await admit(chain, request("pods", pod()))
        objects.put("resourcequotas", "q", "web", spec={"hard": {"pods": "5"}}, status={"hard": {"pods": "5"}})
        error = await expect_rejection(chain, request("pods", pod()))
        assert error.message.endswith("status unknown for quota: q, resources: pods")

    async def test_scopes(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        self.quota(objects, {"pods": "0"}, scopes=["Terminating"])
        await admit(chain, request("pods", pod()))
        await expect_rejection(chain, request("pods", pod(activeDeadlineSeconds=5)))
        chosen = {"matchExpressions": [{"scopeName": "PriorityClass", "operator": "In", "values": ["high"]}]}
        self.quota(objects, {"pods": "0"}, scopeSelector=chosen)
        objects.put("priorityclasses", "high", group="scheduling.k8s.io", value=5)
        await admit(chain, request("pods", pod()))
        await expect_rejection(chain, request("pods", pod(priorityClassName="high")))

    async def test_resizer_allocation_is_charged_beyond_quota(
        self, objects: MemoryObjects, chain: AdmissionChain
    ) -> None:
        self.quota(objects, {"requests.storage": "2Gi"}, {"requests.storage": "1Gi"})

        def claim(**status: Any) -> Obj:
            return {
                "metadata": {"name": "c"},
                "spec": {"resources": {"requests": {"storage": "1Gi"}}},
                "status": status,
            }

        for status, used in (({"phase": "Bound"}, "1Gi"), ({"allocatedResources": {"storage": "3Gi"}}, "3Gi")):
            change: dict[str, Any] = {"old": claim(), "operation": Operation.UPDATE, "subresource": "status"}
            await admit(chain, request("persistentvolumeclaims", claim(**status), **change))
            assert self.used(objects) == {"requests.storage": used}
        pending = claim(phase="Pending", allocatedResources={"storage": "3Gi"})
        await expect_rejection(chain, request("persistentvolumeclaims", pending, **change))

    async def test_changes_are_charged_by_their_difference(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        self.quota(objects, {"services.nodeports": "2"}, {"services.nodeports": "1"})

        def service(ports: int, kind: str = "NodePort") -> Obj:
            return {"metadata": {"name": "s"}, "spec": {"type": kind, "ports": [{"port": n} for n in range(ports)]}}

        await admit(chain, request("services", service(2), old=service(1), operation=Operation.UPDATE))
        assert self.used(objects) == {"services.nodeports": "2"}
        await expect_rejection(chain, request("services", service(3), old=service(2), operation=Operation.UPDATE))
        await admit(chain, request("services", service(3, "ClusterIP"), old=service(2), operation=Operation.UPDATE))

    async def test_quota_deleted_during_request_denies_nothing(
        self, objects: MemoryObjects, chain: AdmissionChain, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        for name in ("gone", "q"):
            self.quota(objects, {"pods": "1"}, name=name)
        update = objects.update_raw

        async def late(*arguments: Any) -> Obj:
            await objects.delete(info("resourcequotas"), "web", "gone")
            return await update(*arguments)

        monkeypatch.setattr(objects, "update_raw", late)
        await admit(chain, request("pods", pod()))
        assert self.used(objects) == {"pods": "1"}

    async def test_a_dry_run_takes_nothing(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        self.quota(objects, {"pods": "1"})
        requested = request("pods", pod())
        requested.dry_run = True
        await admit(chain, requested)
        assert self.used(objects) == {"pods": "0"}


async def test_owner_references_require_permission(objects: MemoryObjects) -> None:
    shops = ResourceInfo("example.com", "v1", "Shop", "shops")
    chain = build(objects, "--enable-admission-plugins=OwnerReferencesPermissionEnforcement", custom=[shops])
    owner = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "d", "uid": "u"}
    new = {"metadata": {"name": "c", "ownerReferences": [owner]}}
    old = {"metadata": {"name": "c"}}
    error = await expect_rejection(chain, request("configmaps", new, old=old, operation=Operation.UPDATE))
    assert "cannot set an ownerRef on a resource you can't delete" in error.message
    await admit(chain, request("configmaps", new))
    blocking = {"metadata": {"name": "c", "ownerReferences": [{**owner, "blockOwnerDeletion": True}]}}
    error = await expect_rejection(chain, request("configmaps", blocking))
    assert "refers to a resource you can't set finalizers on" in error.message
    for kind, why in (
        ("Shop", "refers to a resource you can't set finalizers on"),
        ("Mall", "cannot find RESTMapping"),
    ):
        other = {**owner, "apiVersion": "example.com/v1", "kind": kind, "blockOwnerDeletion": True}
        owned = {"metadata": {"name": "c", "ownerReferences": [other]}}
        assert why in (await expect_rejection(chain, request("configmaps", owned))).message
    superuser = User("root", ("system:masters",))
    await admit(chain, request("configmaps", blocking, old=old, operation=Operation.UPDATE, user=superuser))


async def test_external_addresses_can_be_forbidden(objects: MemoryObjects, chain: AdmissionChain) -> None:
    service: Obj = {"metadata": {"name": "s"}, "spec": {"externalIPs": ["192.0.2.1"]}}
    await admit(chain, request("services", service))
    strict = build(objects, "--enable-admission-plugins=DenyServiceExternalIPs")
    error = await expect_rejection(strict, request("services", service))
    assert error.message.endswith("Use of external IPs is denied by admission control.")
    await admit(strict, request("services", service, old=service, operation=Operation.UPDATE))


async def test_the_audit_log_gets_all_that_policies_complain_of() -> None:
    result = PolicyResult([PolicyDecision("too small"), PolicyDecision(), PolicyDecision("too late")])
    policy = SimpleNamespace(name="p", param_kind=None, evaluate=lambda _: result)

    class Policies:
        objects = None

        async def invocations(self, request: AdmissionRequest) -> AsyncIterator[Any]:
            for name in [str(number) for number in range(30)]:
                binding = PolicyBinding(name, {"validationActions": ["Audit"]})
                yield SimpleNamespace(config_error="", policy=policy, binding=binding, matched_resource=request.info)

    requested, unused = request("pods", pod()), SimpleNamespace()
    requested.namespace = ""
    await validate(Policies(), unused, requested)  # type: ignore[arg-type]
    failures = orjson.loads(requested.annotations[VALIDATION_FAILURE_ANNOTATION])
    assert len(failures) == 50
    assert [(failure["binding"], failure["expressionIndex"]) for failure in failures[:3]] == [
        ("0", 0),
        ("0", 2),
        ("1", 0),
    ]
