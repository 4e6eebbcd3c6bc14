"""The objects of a new cluster, and the ones that a restart repairs."""

import asyncio
from pathlib import Path
from typing import Any

import pytest

from apimachinery.decode import decode_value
from apiserver import bootstrap
from apiserver.authn import options as authn
from apiserver.authz import modes as authz
from apiserver.authz.rbac import ClusterRoleAggregationController
from apiserver.authz.roles.cluster import CLUSTER_ROLES
from apiserver.authz.roles.namespaces import CONTROLLER_ROLES
from apiserver.interfaces import ANONYMOUS, AccessDecision, AuthorizationAttributes, User
from component_base.flags import FlagSet, FlagValues
from component_base.pki import CertificateAuthority
from tests.unit.apiserver.memory_objects import MemoryObjects, info

RBAC = "rbac.authorization.k8s.io"


def values_of(*arguments: str) -> FlagValues:
    flags = FlagSet("apiserver", "")
    authn.add_flags(flags)
    authz.add_flags(flags)
    return flags.parse_or_raise(arguments)


@pytest.fixture
async def objects() -> MemoryObjects:
    objects = MemoryObjects()
    await bootstrap.run(values_of(), objects)
    return objects


def test_the_tables_hold_all_roles_of_upstream() -> None:
    assert (len(CLUSTER_ROLES), len(CONTROLLER_ROLES)) == (32, 42)
    names = [role.name for role in (*CLUSTER_ROLES, *CONTROLLER_ROLES)]
    assert len(set(names)) == len(names)


async def test_a_fresh_cluster(objects: MemoryObjects) -> None:
    namespaces = [item["metadata"]["name"] for item in objects.list(info("namespaces"))]
    assert namespaces == ["default", "kube-node-lease", "kube-public", "kube-system"]
    classes = {
        item["metadata"]["name"]: item["value"] for item in objects.list(info("priorityclasses", "scheduling.k8s.io"))
    }
    assert classes == {"system-cluster-critical": 2000000000, "system-node-critical": 2000001000}
    edit = objects.get(info("clusterroles", RBAC), "", "edit")
    assert edit is not None
    assert edit["metadata"]["labels"] == {
        "kubernetes.io/bootstrapping": "rbac-defaults",
        f"{RBAC}/aggregate-to-admin": "true",
    }
    assert edit["aggregationRule"] == {"clusterRoleSelectors": [{"matchLabels": {f"{RBAC}/aggregate-to-edit": "true"}}]}


async def test_flow_control_is_there_to_be_read(objects: MemoryObjects) -> None:
    group = "flowcontrol.apiserver.k8s.io"
    levels = {
        item["metadata"]["name"]: item["spec"] for item in objects.list(info("prioritylevelconfigurations", group))
    }
    assert len(levels) == 8
    assert levels["exempt"]["type"] == "Exempt"
    schemas = {item["metadata"]["name"]: item["spec"] for item in objects.list(info("flowschemas", group))}
    assert len(schemas) == 11
    assert all(spec["priorityLevelConfiguration"]["name"] in levels for spec in schemas.values())
    assert schemas["probes"]["rules"][0]["nonResourceRules"] == [
        {"verbs": ["get"], "nonResourceURLs": ["/healthz", "/readyz", "/livez"]}
    ]


async def test_flow_control_is_written_as_clients_write_it(objects: MemoryObjects) -> None:
    for plural in ("flowschemas", "prioritylevelconfigurations"):
        kind = info(plural, "flowcontrol.apiserver.k8s.io")
        for item in objects.list(kind):
            assert decode_value(kind, item).obj["spec"] == item["spec"]


async def test_a_second_start_writes_nothing(objects: MemoryObjects) -> None:
    before = objects.writes
    await bootstrap.run(values_of(), objects)
    assert objects.writes == before


async def test_reconcile_restores_defaults_and_keeps_additions(objects: MemoryObjects) -> None:
    roles = info("clusterroles", RBAC)
    node = objects.get(roles, "", "system:basic-user")
    assert node is not None
    extra = {"verbs": ["get"], "nonResourceURLs": ["/mine"]}
    objects.put("clusterroles", "system:basic-user", group=RBAC, metadata=node["metadata"], rules=[extra])
    protected = {"annotations": {"rbac.authorization.kubernetes.io/autoupdate": "false"}}
    objects.put("clusterroles", "system:discovery", group=RBAC, metadata=protected, rules=[])
    await bootstrap.run(values_of(), objects)
    repaired = objects.get(roles, "", "system:basic-user")
    assert repaired is not None
    assert repaired["rules"][0] == extra
    assert len(repaired["rules"]) == 4
    left = objects.get(roles, "", "system:discovery")
    assert left is not None
    assert left["rules"] == []


async def test_binding_with_changed_role_is_recreated(objects: MemoryObjects) -> None:
    bindings = info("clusterrolebindings", RBAC)
    wrong = {"apiGroup": RBAC, "kind": "ClusterRole", "name": "view"}
    objects.put("clusterrolebindings", "cluster-admin", group=RBAC, roleRef=wrong)
    await bootstrap.run(values_of(), objects)
    created = objects.get(bindings, "", "cluster-admin")
    assert created is not None
    assert created["roleRef"]["name"] == "cluster-admin"
    assert created["subjects"] == [{"kind": "Group", "apiGroup": RBAC, "name": "system:masters"}]


@pytest.mark.parametrize(
    ("user", "question", "expected"),
    [
        (ANONYMOUS, {"verb": "get", "path": "/healthz"}, True),
        (ANONYMOUS, {"verb": "get", "path": "/api"}, False),
        (User("x", ("system:authenticated",)), {"verb": "get", "path": "/apis/apps"}, True),
        (User("x", ("system:authenticated",)), {"verb": "get", "path": "/"}, False),
        (User("system:kube-scheduler"), {"verb": "create", "resource": "pods", "subresource": "binding"}, True),
        (User("system:kube-scheduler"), {"verb": "get", "resource": "secrets", "namespace": "x"}, False),
        (
            User("system:serviceaccount:kube-system:replicaset-controller"),
            {"verb": "create", "resource": "pods", "namespace": "x"},
            True,
        ),
        (User("system:kube-proxy"), {"verb": "watch", "resource": "services"}, True),
    ],
)
async def test_the_roles_do_their_work(
    objects: MemoryObjects, user: User, question: dict[str, str], expected: bool
) -> None:
    authorizer = authz.build(values_of(), objects)
    verdict, _ = await authorizer.authorize(AuthorizationAttributes(user, **question))
    assert (verdict is AccessDecision.ALLOW) is expected


async def test_publishes_extension_authentication_config(tmp_path: Path) -> None:
    ca = CertificateAuthority.create("ca").certificate_pem
    (tmp_path / "ca.crt").write_bytes(ca)
    values = values_of(
        f"--client-ca-file={tmp_path / 'ca.crt'}",
        f"--requestheader-client-ca-file={tmp_path / 'ca.crt'}",
        "--requestheader-allowed-names=front-proxy-client",
    )
    objects = MemoryObjects()
    await bootstrap.run(values, objects)
    created = objects.get(info("configmaps"), "kube-system", "extension-apiserver-authentication")
    assert created is not None
    assert created["data"]["client-ca-file"] == ca.decode()
    assert created["data"]["requestheader-allowed-names"] == '["front-proxy-client"]'
    before = objects.writes
    await bootstrap.run(values, objects)
    assert objects.writes == before


async def test_aggregated_roles_gather_rules(objects: MemoryObjects) -> None:
    await ClusterRoleAggregationController(objects, objects.clock).sync()
    view = objects.get(info("clusterroles", RBAC), "", "view")
    admin = objects.get(info("clusterroles", RBAC), "", "admin")
    assert view is not None
    assert admin is not None
    assert len(view["rules"]) == 12
    assert all(rule in admin["rules"] for rule in view["rules"])
    extra = {"verbs": ["get"], "apiGroups": ["example.com"], "resources": ["widgets"]}
    labels = {"labels": {f"{RBAC}/aggregate-to-view": "true"}}
    objects.put("clusterroles", "widgets", group=RBAC, metadata=labels, rules=[extra])
    await ClusterRoleAggregationController(objects, objects.clock).sync()
    for name in ("view", "edit", "admin"):
        role = objects.get(info("clusterroles", RBAC), "", name)
        assert role is not None
        assert extra in role["rules"]
    before = objects.writes
    await ClusterRoleAggregationController(objects, objects.clock).sync()
    assert objects.writes == before


async def test_cyclic_aggregation_converges_and_drops_removed_rules() -> None:
    objects, roles = MemoryObjects(), info("clusterroles", RBAC)
    for name, selected in (("a", ["b"]), ("b", ["c"]), ("c", ["a", "plain"])):
        aggregation = {"clusterRoleSelectors": [{"matchLabels": {"is": label}} for label in selected]}
        labels, rules = {"labels": {"is": name}}, [{"verbs": [name]}]
        objects.put("clusterroles", name, group=RBAC, metadata=labels, rules=rules, aggregationRule=aggregation)
    aggregator = ClusterRoleAggregationController(objects, objects.clock)
    for rules in ([{"verbs": ["get"]}, {"verbs": ["list"]}], [{"verbs": ["get"]}]):
        objects.put("clusterroles", "plain", group=RBAC, metadata={"labels": {"is": "plain"}}, rules=rules)
        await aggregator.sync()
        before = objects.writes
        await aggregator.sync()
        assert objects.writes == before
        assert [role["rules"] for role in objects.list(roles)] == [rules] * 4


async def test_requests_are_served_while_many_roles_are_aggregated() -> None:
    objects, aggregation = MemoryObjects(), {"clusterRoleSelectors": [{"matchLabels": {"a": "b"}}]}
    for name in range(10):
        labels = {"labels": {"a": "b"}}
        objects.put("clusterroles", f"r{name}", group=RBAC, metadata=labels, aggregationRule=aggregation)
    task, turns = asyncio.ensure_future(ClusterRoleAggregationController(objects, objects.clock).sync()), 0
    while not task.done():
        turns += 1
        await asyncio.sleep(0)
    await task
    assert turns >= 10


@pytest.mark.parametrize(
    ("name", "role", "matters"),
    [
        ("apart", {"metadata": {"labels": {"app": "x"}}}, False),
        ("selected", {"metadata": {"labels": {f"{RBAC}/aggregate-to-view": "true"}}}, True),
        ("system:aggregate-to-view", {}, True),  # it loses its label
        ("selecting", {"aggregationRule": {"clusterRoleSelectors": [{}]}}, True),
    ],
)
async def test_only_roles_that_take_part_have_all_gathered_again(
    objects: MemoryObjects, name: str, role: dict[str, Any], matters: bool
) -> None:
    aggregator = ClusterRoleAggregationController(objects, objects.clock)
    await aggregator.sync()
    aggregator._changed.clear()
    objects.put("clusterroles", name, group=RBAC, **role)
    assert aggregator._changed.is_set() is matters
