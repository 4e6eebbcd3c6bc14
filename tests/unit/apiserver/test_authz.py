"""Authorisation: roles, nodes, and checks against users who grant more permissions than they have."""

from typing import Any

import pytest

from apimachinery.errors import StatusError
from apiserver.admission.rbac_escalation import EscalationCheck
from apiserver.authz import modes as authz
from apiserver.authz.denial import forbidden
from apiserver.authz.modes import UnionAuthorizer
from apiserver.authz.rbac import aggregated_rules
from apiserver.authz.webhook import access_review_spec
from apiserver.interfaces import (
    ANONYMOUS,
    AccessDecision,
    AdmissionRequest,
    AuthorizationAttributes,
    Operation,
    SubresourceRequest,
    User,
)
from apiserver.tokens.reviews import LOCAL, SELF, access_review, self_subject_rules_review, validate_access_review_spec
from component_base.flags import FlagSet
from tests.unit.apiserver.memory_objects import MemoryObjects, info

RBAC = "rbac.authorization.k8s.io"
JANE = User("jane", ("dev", "system:authenticated"))
NODE = User("system:node:n1", ("system:nodes", "system:authenticated"))


def build(objects: MemoryObjects, modes: str = "Node,RBAC") -> UnionAuthorizer:
    flags = FlagSet("apiserver", "")
    authz.add_flags(flags)
    return authz.build(flags.parse_or_raise([f"--authorization-mode={modes}"]), objects)


@pytest.fixture
def objects() -> MemoryObjects:
    return MemoryObjects()


@pytest.fixture
def authorizer(objects: MemoryObjects) -> UnionAuthorizer:
    return build(objects)


def rule(verbs: str, resources: str = "", groups: str = "", **more: Any) -> dict[str, Any]:
    return {"verbs": verbs.split(), "resources": resources.split(), "apiGroups": [*groups.split()] or [""], **more}


def grant(
    objects: MemoryObjects, name: str, subject: dict[str, str], *rules: dict[str, Any], namespace: str = ""
) -> None:
    role, binding = ("roles", "rolebindings") if namespace else ("clusterroles", "clusterrolebindings")
    objects.put(role, name, namespace, group=RBAC, rules=list(rules))
    kind = "Role" if namespace else "ClusterRole"
    reference = {"apiGroup": RBAC, "kind": kind, "name": name}
    objects.put(binding, name, namespace, group=RBAC, roleRef=reference, subjects=[subject])


def user(name: str) -> dict[str, str]:
    return {"kind": "User", "apiGroup": RBAC, "name": name}


async def allowed(authorizer: UnionAuthorizer, who: User, verb: str, resource: str = "pods", **more: str) -> bool:
    verdict, _ = await authorizer.authorize(AuthorizationAttributes(who, verb, resource=resource, **more))
    return verdict is AccessDecision.ALLOW


class TestRbac:
    async def test_nothing_is_allowed_by_itself(self, authorizer: UnionAuthorizer) -> None:
        assert not await allowed(authorizer, JANE, "get", namespace="web")

    async def test_system_masters_bypass_authorizers(self, authorizer: UnionAuthorizer) -> None:
        assert await allowed(authorizer, User("root", ("system:masters",)), "delete", "secrets", namespace="web")

    async def test_a_role_counts_in_its_namespace(self, objects: MemoryObjects, authorizer: UnionAuthorizer) -> None:
        grant(objects, "reader", user("jane"), rule("get list", "pods"), namespace="web")
        assert await allowed(authorizer, JANE, "get", namespace="web", name="p")
        assert not await allowed(authorizer, JANE, "get", namespace="other", name="p")
        assert not await allowed(authorizer, JANE, "list")
        assert not await allowed(authorizer, JANE, "get", namespace="web", subresource="log")

    async def test_groups_and_accounts(self, objects: MemoryObjects, authorizer: UnionAuthorizer) -> None:
        grant(objects, "g", {"kind": "Group", "name": "dev"}, rule("*", "deployments/scale", "apps"))
        grant(objects, "s", {"kind": "ServiceAccount", "name": "app"}, rule("get", "*/log"), namespace="web")
        account = User("system:serviceaccount:web:app")
        assert await allowed(authorizer, JANE, "patch", "deployments", group="apps", subresource="scale")
        assert not await allowed(authorizer, JANE, "patch", "deployments", group="apps")
        assert await allowed(authorizer, account, "get", namespace="web", subresource="log")
        assert not await allowed(authorizer, JANE, "get", namespace="web", subresource="log")

    async def test_an_account_is_identified_with_its_namespace(self, objects: MemoryObjects) -> None:
        subject = {"kind": "ServiceAccount", "name": "app", "namespace": "ci"}
        grant(objects, "r", subject, rule("get", "pods", "*"), namespace="web")
        assert await allowed(build(objects), User("system:serviceaccount:ci:app"), "get", namespace="web")
        assert not await allowed(build(objects), User("system:serviceaccount:web:app"), "get", namespace="web")

    @pytest.mark.parametrize("plural", ["clusterroles", "clusterrolebindings"])
    async def test_losing_one_grant_leaves_the_others(
        self, objects: MemoryObjects, authorizer: UnionAuthorizer, plural: str
    ) -> None:
        for name in ("a", "b"):
            grant(objects, name, user("jane"), rule("get", "pods"))
        await objects.delete(info(plural, RBAC), "", "a")
        assert await allowed(authorizer, JANE, "get")

    async def test_names_and_paths(self, objects: MemoryObjects, authorizer: UnionAuthorizer) -> None:
        named = rule("get", "configmaps", resourceNames=["one"])
        paths = {"verbs": ["get"], "nonResourceURLs": ["/healthz", "/debug/*"]}
        grant(objects, "r", user("jane"), named, paths)
        assert await allowed(authorizer, JANE, "get", "configmaps", namespace="a", name="one")
        assert not await allowed(authorizer, JANE, "get", "configmaps", namespace="a", name="two")
        assert not await allowed(authorizer, JANE, "list", "configmaps", namespace="a")
        for path, expected in (("/healthz", True), ("/debug/pprof", True), ("/healthz/x", False), ("/", False)):
            verdict, _ = await authorizer.authorize(AuthorizationAttributes(JANE, "get", path=path))
            assert (verdict is AccessDecision.ALLOW) is expected, path

    async def test_deleting_role_or_binding_revokes_access(
        self, objects: MemoryObjects, authorizer: UnionAuthorizer
    ) -> None:
        grant(objects, "reader", user("jane"), rule("get", "pods"))
        assert await allowed(authorizer, JANE, "get")
        objects.put("clusterroles", "reader", group=RBAC, rules=[])
        assert not await allowed(authorizer, JANE, "get")
        objects.put("clusterroles", "reader", group=RBAC, rules=[rule("get", "pods")])
        assert await allowed(authorizer, JANE, "get")
        await objects.delete(info("clusterrolebindings", RBAC), "", "reader")
        assert not await allowed(authorizer, JANE, "get")

    async def test_a_missing_role_is_named(self, objects: MemoryObjects, authorizer: UnionAuthorizer) -> None:
        grant(objects, "reader", user("jane"), rule("get", "pods"))
        await objects.delete(info("clusterroles", RBAC), "", "reader")
        _, reason = await authorizer.authorize(AuthorizationAttributes(JANE, "get", resource="pods"))
        assert reason == 'RBAC: clusterrole.rbac.authorization.k8s.io "reader" not found'

    async def test_why_something_is_allowed(self, objects: MemoryObjects, authorizer: UnionAuthorizer) -> None:
        grant(objects, "r", {"kind": "ServiceAccount", "name": "app"}, rule("get", "pods"), namespace="web")
        account = User("system:serviceaccount:web:app")
        _, reason = await authorizer.authorize(
            AuthorizationAttributes(account, "get", resource="pods", namespace="web")
        )
        assert reason == 'RBAC: allowed by RoleBinding "r/web" of Role "r" to ServiceAccount "app/web"'


@pytest.mark.parametrize(
    ("attributes", "message"),
    [
        (
            AuthorizationAttributes(User("y"), "get", resource="pods", namespace="z", name="x"),
            'pods "x" is forbidden: User "y" cannot get resource "pods" in API group "" in the namespace "z"',
        ),
        (
            AuthorizationAttributes(User("y"), "list", group="apps", resource="deployments"),
            'deployments.apps is forbidden: User "y" cannot list resource "deployments" in API group "apps" '
            "at the cluster scope",
        ),
        (
            AuthorizationAttributes(User("y"), "create", resource="pods", subresource="exec", namespace="z", name="x"),
            'pods "x" is forbidden: User "y" cannot create resource "pods/exec" in API group "" in the namespace "z"',
        ),
        (
            AuthorizationAttributes(ANONYMOUS, "get", path="/<b>"),
            'forbidden: User "system:anonymous" cannot get path "/&lt;b&gt;"',
        ),
    ],
)
def test_denial_messages_match_upstream(attributes: AuthorizationAttributes, message: str) -> None:
    error = forbidden(attributes)
    assert (error.code, error.reason, error.message) == (403, "Forbidden", message)


class TestNodes:
    @pytest.fixture(autouse=True)
    def pods(self, objects: MemoryObjects) -> None:
        objects.put("pods", "mine", "web", spec=POD | {"nodeName": "n1"})
        objects.put("pods", "theirs", "web", spec={"nodeName": "n2", "serviceAccountName": "b"})
        claim = {"claimRef": {"namespace": "web", "name": "data"}}
        secrets = {"csi": {"driver": "d", "nodePublishSecretRef": {"name": "mount", "namespace": "storage"}}}
        objects.put("persistentvolumes", "pv1", spec=claim | secrets)

    @pytest.mark.parametrize(
        ("verb", "resource", "name", "expected"),
        [
            ("get", "secrets", "tls", True),
            ("watch", "secrets", "env", True),
            ("get", "secrets", "pull", True),
            ("get", "secrets", "other", False),
            ("list", "secrets", "", False),
            ("update", "secrets", "tls", False),
            ("get", "configmaps", "settings", True),
            ("get", "persistentvolumeclaims", "data", True),
            ("get", "persistentvolumeclaims", "mine-scratch", True),
            ("get", "serviceaccounts", "a", True),
            ("get", "serviceaccounts", "b", False),
            ("get", "pods", "mine", True),
            ("get", "pods", "theirs", False),
            ("delete", "pods", "theirs", True),
        ],
    )
    async def test_node_reads_objects_its_pods_reference(
        self, authorizer: UnionAuthorizer, verb: str, resource: str, name: str, expected: bool
    ) -> None:
        assert await allowed(authorizer, NODE, verb, resource, namespace="web", name=name) is expected

    async def test_follows_claims_to_volumes(self, authorizer: UnionAuthorizer) -> None:
        assert await allowed(authorizer, NODE, "get", "persistentvolumes", name="pv1")
        assert await allowed(authorizer, NODE, "get", "secrets", namespace="storage", name="mount")
        other = User("system:node:n2", NODE.groups)
        assert not await allowed(authorizer, other, "get", "persistentvolumes", name="pv1")

    async def test_unbinding_a_volume_revokes_access(self, objects: MemoryObjects, authorizer: UnionAuthorizer) -> None:
        assert not await allowed(authorizer, NODE, "get", "configmaps", namespace="storage", name="mount")
        objects.put("persistentvolumes", "pv1", spec={})
        assert not await allowed(authorizer, NODE, "get", "persistentvolumes", name="pv1")
        assert not await allowed(authorizer, NODE, "get", "secrets", namespace="storage", name="mount")

    async def test_pod_deletion_revokes_access(self, objects: MemoryObjects, authorizer: UnionAuthorizer) -> None:
        assert await allowed(authorizer, NODE, "get", "secrets", namespace="web", name="tls")
        await objects.delete(info("pods"), "web", "mine")
        verdict, reason = await authorizer.authorize(
            AuthorizationAttributes(NODE, "get", resource="secrets", namespace="web", name="tls")
        )
        assert verdict is AccessDecision.NO_OPINION
        assert reason == "no relationship found between node 'n1' and this object"

    async def test_mirror_pods_give_nothing(self, objects: MemoryObjects, authorizer: UnionAuthorizer) -> None:
        spec = {"nodeName": "n1", "volumes": [{"name": "v", "secret": {"secretName": "loot"}}]}
        objects.put("pods", "m", "web", metadata={"annotations": {"kubernetes.io/config.mirror": "x"}}, spec=spec)
        assert not await allowed(authorizer, NODE, "get", "secrets", namespace="web", name="loot")

    async def test_tokens_only_of_accounts_of_its_pods(self, authorizer: UnionAuthorizer) -> None:
        for name, expected in (("a", True), ("b", False)):
            response = await allowed(
                authorizer, NODE, "create", "serviceaccounts", subresource="token", namespace="web", name=name
            )
            assert response is expected

    @pytest.mark.parametrize(
        ("verb", "resource", "more", "expected"),
        [
            ("get", "nodes", {"name": "n1"}, True),
            ("get", "nodes", {"name": "n2"}, False),
            ("list", "nodes", {}, False),
            ("watch", "nodes", {"name": "n1"}, True),
            ("create", "nodes", {}, True),
            ("patch", "nodes", {"name": "n1", "subresource": "status"}, True),
            ("delete", "nodes", {"name": "n1"}, False),
            ("list", "pods", {}, False),
            ("list", "pods", {"field_selector": "spec.nodeName=n1"}, True),
            ("watch", "pods", {"field_selector": "spec.nodeName=n2"}, False),
            ("update", "leases", {"group": "coordination.k8s.io", "namespace": "kube-node-lease", "name": "n1"}, True),
            ("update", "leases", {"group": "coordination.k8s.io", "namespace": "kube-node-lease", "name": "n2"}, False),
            ("get", "leases", {"group": "coordination.k8s.io", "namespace": "default", "name": "n1"}, False),
            ("get", "csinodes", {"group": "storage.k8s.io", "name": "n1"}, True),
            ("list", "services", {}, True),
            ("create", "services", {"namespace": "web"}, False),
            ("create", "events", {"namespace": "web"}, True),
            ("create", "certificatesigningrequests", {"group": "certificates.k8s.io"}, True),
        ],
    )
    async def test_about_itself(
        self, authorizer: UnionAuthorizer, verb: str, resource: str, more: dict[str, str], expected: bool
    ) -> None:
        assert await allowed(authorizer, NODE, verb, resource, **more) is expected

    async def test_a_name_alone_makes_no_node(self, authorizer: UnionAuthorizer) -> None:
        assert not await allowed(authorizer, User("system:node:n1"), "get", "nodes", name="n1")


POD: dict[str, Any] = {
    "serviceAccountName": "a",
    "imagePullSecrets": [{"name": "pull"}],
    "containers": [
        {
            "name": "c",
            "env": [{"name": "E", "valueFrom": {"secretKeyRef": {"name": "env", "key": "k"}}}],
            "envFrom": [{"configMapRef": {"name": "settings"}}],
        }
    ],
    "volumes": [
        {"name": "tls", "projected": {"sources": [{"secret": {"name": "tls"}}]}},
        {"name": "data", "persistentVolumeClaim": {"claimName": "data"}},
        {"name": "scratch", "ephemeral": {"volumeClaimTemplate": {}}},
    ],
}


class TestEscalation:
    def request(
        self, plural: str, obj: dict[str, Any], who: User = JANE, old: dict[str, Any] | None = None
    ) -> AdmissionRequest:
        operation = Operation.CREATE if old is None else Operation.UPDATE
        obj = {"metadata": {"name": "new", "namespace": "web"}, **obj}
        return AdmissionRequest(operation, info(plural, RBAC), "", "web", "new", obj, old, who)

    async def check(self, authorizer: UnionAuthorizer, request: AdmissionRequest) -> str:
        assert authorizer.rbac is not None
        try:
            await EscalationCheck(authorizer, authorizer.rbac).validate(request)
        except StatusError as error:
            return error.message
        return ""

    async def test_user_can_grant_held_permissions(self, objects: MemoryObjects, authorizer: UnionAuthorizer) -> None:
        grant(objects, "r", user("jane"), rule("get list", "pods pods/log"), namespace="web")
        assert not await self.check(authorizer, self.request("roles", {"rules": [rule("get", "pods")]}))
        message = await self.check(authorizer, self.request("roles", {"rules": [rule("get list delete", "pods")]}))
        assert message == (
            'roles.rbac.authorization.k8s.io "new" is forbidden: user "jane" (groups=["dev" "system:authenticated"]) '
            "is attempting to grant RBAC permissions not currently held:\n"
            '{APIGroups:[""], Resources:["pods"], Verbs:["delete"]}'
        )

    @pytest.mark.parametrize(
        ("held", "granted", "is_allowed"),
        [
            (rule("*", "jobs", "*"), rule("get", "jobs", "batch"), True),
            (rule("get", "jobs", "example.org"), rule("get", "jobs", "batch"), False),
            (rule("get", "pods"), rule("get", "pods/log"), False),
            (rule("get", "pods"), rule("get", "pods", resourceNames=["a"]), True),
            (rule("get", "pods", resourceNames=["a"]), rule("get", "pods", resourceNames=["a"]), True),
            (rule("get", "pods", resourceNames=["a"]), rule("get", "pods", resourceNames=["a", "b"]), False),
            (rule("get", "pods", resourceNames=["a"]), rule("get", "pods"), False),
            (rule("get", nonResourceURLs=["/logs/*"]), rule("get", nonResourceURLs=["/logs/a"]), True),
            (rule("get", "*", "*"), rule("get", nonResourceURLs=["/logs/a"]), False),
        ],
    )
    async def test_every_part_of_a_rule_must_be_held(
        self, objects: MemoryObjects, held: dict[str, Any], granted: dict[str, Any], is_allowed: bool
    ) -> None:
        grant(objects, "r", user("jane"), held)
        assert (not await self.check(build(objects), self.request("clusterroles", {"rules": [granted]}))) is is_allowed

    async def test_updates_are_checked_except_for_garbage_collection(self, authorizer: UnionAuthorizer) -> None:
        old = {"metadata": {"name": "new"}, "rules": [rule("get", "pods")]}

        async def denial(**change: Any) -> str:
            return await self.check(authorizer, self.request("clusterroles", old | change, old=old))

        assert not await denial(metadata={"name": "new", "finalizers": ["orphan"]})
        assert await denial(metadata={"name": "new", "labels": {"aggregate-to-view": "true"}})
        assert await denial(rules=[rule("get", "secrets")])

    async def test_bindings_give_the_role_they_name(self, objects: MemoryObjects, authorizer: UnionAuthorizer) -> None:
        objects.put("clusterroles", "admin", group=RBAC, rules=[rule("*", "*", "*")])
        reference = {"roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": "admin"}, "subjects": []}
        assert "not currently held" in await self.check(authorizer, self.request("rolebindings", reference))
        bind = rule("bind", "clusterroles", RBAC, resourceNames=["admin"])
        grant(objects, "binder", user("jane"), bind)
        assert not await self.check(authorizer, self.request("rolebindings", reference))

    async def test_escalate_verb_and_system_masters(self, objects: MemoryObjects, authorizer: UnionAuthorizer) -> None:
        request = self.request("roles", {"rules": [rule("*", "*", "*")]})
        assert await self.check(authorizer, request)
        request.user = User("root", ("system:masters",))
        assert not await self.check(authorizer, request)
        request.user = JANE
        grant(objects, "e", user("jane"), rule("escalate", "roles", RBAC))
        assert not await self.check(authorizer, request)

    @pytest.mark.parametrize(("verb", "is_allowed"), [("patch", True), ("update", True), ("create", False)])
    async def test_named_escalate_permission_needs_name_in_path(
        self, objects: MemoryObjects, authorizer: UnionAuthorizer, verb: str, is_allowed: bool
    ) -> None:
        request = self.request("roles", {"rules": [rule("get", "pods")]})
        request.verb = verb
        grant(objects, "e", user("jane"), rule("escalate", "roles", RBAC, resourceNames=["other"]))
        assert await self.check(authorizer, request)
        grant(objects, "e", user("jane"), rule("escalate", "roles", RBAC, resourceNames=["new"]))
        assert (not await self.check(authorizer, request)) is is_allowed

    async def test_aggregation_gathers_everything(self, authorizer: UnionAuthorizer) -> None:
        aggregation = {"aggregationRule": {"clusterRoleSelectors": [{"matchLabels": {"a": "b"}}]}}
        request = self.request("clusterroles", aggregation)
        request.namespace = ""
        assert "must have cluster-admin privileges to use the aggregationRule" in await self.check(authorizer, request)


class TestReviews:
    def call(self, plural: str, namespace: str = "", who: User = JANE) -> SubresourceRequest:
        return SubresourceRequest(info(plural, "authorization.k8s.io"), "", namespace, "", "create", who, (), {})

    async def test_subject_access_review(self, objects: MemoryObjects, authorizer: UnionAuthorizer) -> None:
        grant(objects, "reader", user("jane"), rule("get", "pods"))
        spec = {"user": "jane", "resourceAttributes": {"verb": "get", "resource": "pods"}}
        call = self.call("subjectaccessreviews")
        response = await access_review(authorizer, "SubjectAccessReview", call, {"spec": spec})
        assert response["status"]["allowed"]
        spec["user"] = "joe"
        response = await access_review(authorizer, "SubjectAccessReview", call, {"spec": spec})
        assert response["status"] == {"allowed": False}

    async def test_a_question_without_a_resource_is_none_about_a_path(
        self, objects: MemoryObjects, authorizer: UnionAuthorizer
    ) -> None:
        grant(objects, "paths", user("jane"), {"verbs": ["get"], "nonResourceURLs": ["*"]})
        grant(objects, "objects", user("jane"), rule("list", "*"), rule("watch", "*", resourceNames=["one"]))
        call = self.call("selfsubjectaccessreviews")
        for about, only in (("resourceAttributes", "list"), ("nonResourceAttributes", "get")):
            for verb in ("get", "list", "watch"):
                response = await access_review(authorizer, SELF, call, {"spec": {about: {"verb": verb}}})
                assert response["status"]["allowed"] is (verb == only)

    async def test_the_value_of_a_requirement_is_one_value(self, authorizer: UnionAuthorizer) -> None:
        async def may_list(*fields: tuple[str, str]) -> bool:
            selector = {"requirements": [{"key": key, "operator": "In", "values": [value]} for key, value in fields]}
            spec = {"resourceAttributes": {"verb": "list", "resource": "pods", "fieldSelector": selector}}
            response = await access_review(
                authorizer, SELF, self.call("selfsubjectaccessreviews", who=NODE), {"spec": spec}
            )
            return bool(response["status"]["allowed"])

        assert await may_list(("spec.nodeName", "n1"), ("note", "a=b"), ("odd,key", "c"))
        assert not await may_list(("spec.nodeName", "n1,a=b"))
        assert not await may_list(("a=b,spec.nodeName", "n1"))

    async def test_webhook_gets_unmodified_review(self) -> None:
        requested = []

        class Noting:
            async def authorize(self, attributes: AuthorizationAttributes) -> tuple[AccessDecision, str]:
                requested.append(access_review_spec(attributes))
                return AccessDecision.NO_OPINION, ""

        labels = [{"key": "a", "operator": "In", "values": ["x", "y"]}, {"key": "b", "operator": "DoesNotExist"}]
        fields = [{"key": "c", "operator": "NotIn", "values": ["x,y"]}]
        about = {"verb": "list", "version": "v1", "resource": "pods", "fieldSelector": {"requirements": fields}}
        spec = {"user": "jane", "extra": {"example.org/Team": ["a"]}}
        for known in (labels, [*labels, {"key": "d", "operator": "OfALaterRelease"}]):
            body = {"spec": {**spec, "resourceAttributes": {**about, "labelSelector": {"requirements": known}}}}
            await access_review(
                UnionAuthorizer([Noting()]), "SubjectAccessReview", self.call("subjectaccessreviews"), body
            )
        assert requested == [{**spec, "resourceAttributes": {**about, "labelSelector": {"requirements": labels}}}] * 2

    async def test_needs_a_subject_and_a_question(self, authorizer: UnionAuthorizer) -> None:
        with pytest.raises(StatusError) as caught:
            await access_review(authorizer, "SubjectAccessReview", self.call("subjectaccessreviews"), {"spec": {}})
        assert caught.value.code == 422
        assert [cause["field"] for cause in caught.value.causes] == ["spec.resourceAttributes", "spec.user"]

    async def test_local_ones_stay_in_their_namespace(self, authorizer: UnionAuthorizer) -> None:
        spec = {"user": "jane", "resourceAttributes": {"verb": "get", "resource": "pods", "namespace": "b"}}
        call = self.call("localsubjectaccessreviews", "a")
        with pytest.raises(StatusError, match=r"must match metadata\.namespace"):
            await access_review(authorizer, LOCAL, call, {"spec": spec})

    async def test_rules_review_lists_permissions(self, objects: MemoryObjects, authorizer: UnionAuthorizer) -> None:
        grant(objects, "r", user("jane"), rule("get", "pods"), namespace="web")
        grant(objects, "c", user("jane"), {"verbs": ["get"], "nonResourceURLs": ["/version"]})
        response = await self_subject_rules_review(
            authorizer, self.call("selfsubjectrulesreviews"), {"spec": {"namespace": "web"}}
        )
        assert response["status"] == {
            "resourceRules": [{"verbs": ["get"], "apiGroups": [""], "resources": ["pods"]}],
            "nonResourceRules": [{"verbs": ["get"], "nonResourceURLs": ["/version"]}],
            "incomplete": False,
        }


def test_an_aggregated_role_has_the_rules_of_one_selector_after_the_other() -> None:
    named = {"a": "second", "b": "first", "all": "first"}
    roles = [{"metadata": {"name": n, "labels": {"part": p}}, "rules": [{"verbs": [n]}]} for n, p in named.items()]
    selectors = [{"matchLabels": {"part": part}} for part in ("first", "second")]
    whole = {"metadata": {"name": "all"}, "aggregationRule": {"clusterRoleSelectors": selectors}}
    assert aggregated_rules(whole, roles) == [{"verbs": ["b"]}, {"verbs": ["a"]}]


def test_modes_are_checked(objects: MemoryObjects) -> None:
    with pytest.raises(ValueError, match="'Magic' is not one of"):
        build(objects, "Magic")


async def test_always_allow(objects: MemoryObjects) -> None:
    assert await allowed(build(objects, "AlwaysAllow"), ANONYMOUS, "delete", "nodes")


def test_review_selectors_are_validated() -> None:
    def complaints(**selectors: Any) -> list[str]:
        return [str(error) for error in validate_access_review_spec({"resourceAttributes": selectors})]

    place = "spec.resourceAttributes"
    newer = {"requirements": [{"key": "a", "operator": "OfTomorrow"}]}
    assert complaints(fieldSelector=newer, labelSelector=newer) == []
    assert complaints(fieldSelector={"requirements": [{"operator": "In"}]}) == [
        f"{place}.fieldSelector.requirements[0].key: Required value: must be specified",
        f"{place}.fieldSelector.requirements[0].values: Required value: must be specified when `operator` is 'In' or "
        "'NotIn'",
    ]
    assert complaints(labelSelector={"requirements": [{"key": "a", "operator": "Exists", "values": ["b"]}]}) == [
        f"{place}.labelSelector.requirements[0].values: Forbidden: may not be specified when `operator` is 'Exists' or "
        "'DoesNotExist'"
    ]
