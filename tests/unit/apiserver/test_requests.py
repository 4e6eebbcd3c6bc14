"""The parts of requests: paths, representations, deletions, scale, bindings. Pure functions only."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery import errors
from apimachinery.errors import StatusError
from apiserver.catalog import Catalog
from apiserver.discovery import serve
from apiserver.discovery.serve import aggregated_version
from apiserver.openapi import documents as openapi
from apiserver.registry import deletion
from apiserver.registry.metadata import check_preconditions
from apiserver.request.exchange import HttpExchange
from apiserver.request.request_info import (
    PLAIN,
    PROTOBUF,
    YAML,
    RequestInfo,
    ResponseFormat,
    negotiate,
    parse,
    takes_gzip,
    websocket_token,
)
from apiserver.verbs.binding import assign_pod
from apiserver.verbs.scale import build_scale_object
from kinds.resources import require

PODS, CONFIG_MAPS, NAMESPACES = require("v1", "pods"), require("v1", "configmaps"), require("v1", "namespaces")


@pytest.mark.parametrize(
    ("method", "path", "expected"),
    [
        ("GET", "/api/v1/pods", ("list", "", "v1", "", "pods", "", "")),
        ("GET", "/api/v1/namespaces/n/pods/p", ("get", "", "v1", "n", "pods", "p", "")),
        ("POST", "/api/v1/namespaces/n/pods/p/binding", ("create", "", "v1", "n", "pods", "p", "binding")),
        ("GET", "/api/v1/namespaces/n", ("get", "", "v1", "n", "namespaces", "n", "")),
        ("PUT", "/api/v1/namespaces/n/finalize", ("update", "", "v1", "n", "namespaces", "n", "finalize")),
        (
            "DELETE",
            "/apis/apps/v1/namespaces/n/deployments",
            ("deletecollection", "apps", "v1", "n", "deployments", "", ""),
        ),
        ("PATCH", "/apis/apps/v1/namespaces/n/deployments/d", ("patch", "apps", "v1", "n", "deployments", "d", "")),
        ("GET", "/api/v1/watch/namespaces/n/pods", ("watch", "", "v1", "n", "pods", "", "")),
    ],
)
def test_paths_are_taken_apart(method: str, path: str, expected: tuple[str, ...]) -> None:
    target = parse(method, path, {})
    actual = (target.verb, target.group, target.version, target.namespace, target.resource, target.name)
    assert (*actual, target.subresource) == expected


def test_plain_paths_are_no_resources() -> None:
    assert parse("GET", "/healthz", {}) == RequestInfo("/healthz", "get")
    assert not parse("GET", "/apis/apps/v1", {}).resource
    assert parse("GET", "/api/v1/pods", {"watch": "true"}).verb == "watch"
    assert parse("GET", "/api/v1/pods", {"watch": "0"}).verb == "list"
    assert parse("GET", "/api/v1/nodes/n/proxy/metrics/cadvisor", {}).rest == "metrics/cadvisor"


@pytest.mark.parametrize(
    ("selector", "name"),
    [
        ("metadata.name=n1", "n1"),
        ("a=b,metadata.name==n1", "n1"),
        ("metadata.name!=n1", ""),
        (r"a=b\,metadata.name=n1", ""),
        (r"metadata.name=a\,b", "a,b"),
        ("metadata.name=n1,nonsense", ""),
        ("metadata.name=a/b", ""),
    ],
)
def test_name_selector_sets_request_name(selector: str, name: str) -> None:
    assert parse("GET", "/api/v1/nodes", {"fieldSelector": selector}).name == name


def test_browsers_send_their_token_as_a_subprotocol() -> None:
    offered = "v5.channel.k8s.io, base64url.bearer.authorization.k8s.io."
    for sent, token in (("YS5iLmM_", "a.b.c?"), ("YS5i", "a.b"), ("YS5iLg", "a.b."), ("a.b", "a.b"), ("_w", "_w")):
        assert websocket_token({"sec-websocket-protocol": offered + sent}) == token
    assert websocket_token({"sec-websocket-protocol": "v5.channel.k8s.io"}) is None


def test_accept_headers() -> None:
    table = "application/json;as=Table;v={};g=meta.k8s.io"
    kubectl = f"{table.format('v1')},{table.format('v1beta1')},application/json"
    assert negotiate(kubectl).transform == "Table"
    assert negotiate("") == PLAIN
    assert negotiate("*/*") == PLAIN
    assert negotiate("application/yaml").media_type == YAML
    assert negotiate("application/vnd.kubernetes.protobuf,application/json") == PLAIN
    assert negotiate("application/json;as=Unknown;v=v1;g=meta.k8s.io,application/json") == PLAIN
    partial = "application/vnd.kubernetes.protobuf;as=PartialObjectMetadata;g=meta.k8s.io;v=v1"
    assert negotiate(partial) == ResponseFormat(PROTOBUF, "PartialObjectMetadata", "v1")
    assert negotiate(f"{partial},application/json") == PLAIN
    for refused in ("text/html", "application/json;g=meta.k8s.io;v=v1"):
        with pytest.raises(StatusError) as error:
            negotiate(refused)
        assert error.value.code == 406


@pytest.mark.parametrize(
    ("encodings", "taken"),
    [("gzip", True), ("br, GZIP;q=0.5", True), ("", False), ("identity", False), ("gzip;q=0, *", False)],
)
def test_compression_follows_accept_encoding(encodings: str, taken: bool) -> None:
    assert takes_gzip(encodings) is taken


def test_no_table_without_columns() -> None:
    table = "application/json;as=Table;v=v1;g=meta.k8s.io"
    assert negotiate(f"{table},application/json", tables=False) == PLAIN
    with pytest.raises(StatusError) as refused:
        negotiate(table, tables=False)
    assert refused.value.code == 406


@pytest.mark.parametrize(("agent", "indented"), [("curl/8.5", True), ("kubectl/v1.33.0 (linux/amd64)", False)])
async def test_errors_are_pretty_printed(agent: str, indented: bool) -> None:
    sent: list[Any] = []

    async def send(message: Any) -> None:
        sent.append(message)

    async def receive() -> Any:
        raise AssertionError("a refusal reads no body")

    scope = {"method": "GET", "path": "/api", "query_string": b"", "headers": [(b"user-agent", agent.encode())]}
    await HttpExchange(scope, receive, send).respond_error(errors.unauthorized())
    assert sent[0]["status"] == 401
    assert (b'\n  "code": 401' in sent[1]["body"]) is indented


def test_discovery_forms() -> None:
    both = (
        "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,"
        "application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList,application/json"
    )
    assert aggregated_version(both) == "v2"
    assert aggregated_version("application/json") == ""
    catalog = Catalog()
    groups = serve.aggregated_document(catalog, catalog.groups(), None, False, "v2")["items"]
    assert groups[0]["metadata"]["name"] == "apiregistration.k8s.io"
    assert all(version["resources"] for group in groups for version in group["versions"])
    core = serve.resource_list(catalog, "", "v1")
    assert core is not None
    names = [resource["name"] for resource in core["resources"]]
    assert "pods/eviction" in names
    assert names.index("pods") < names.index("pods/attach")
    assert serve.resource_list(catalog, "apps", "v7") is None


def pod(node: str = "n1", **metadata: Any) -> dict[str, Any]:
    return {"metadata": {"name": "p", "uid": "u", **metadata}, "spec": {"nodeName": node}, "status": {}}


def decide(obj: dict[str, Any], now: float = 1000.0, **options: Any) -> deletion.DeletionDecision:
    return deletion.decide(PODS, obj, deletion.DeleteOptions(**options), now)


def test_pods_wait_for_their_kubelet() -> None:
    decision = decide(pod())
    assert not decision.remove
    assert decision.changed is not None
    assert decision.changed["metadata"]["deletionGracePeriodSeconds"] == 30
    assert decision.changed["metadata"]["deletionTimestamp"] == "1970-01-01T00:17:10Z"
    assert decide(pod(""), grace=30).remove
    assert decide(pod() | {"status": {"phase": "Failed"}}).remove
    assert decide(pod(), grace=0).remove


def test_immediate_pod_deletion_returns_grace_period() -> None:
    """Also with a changed generation, since pods have one, too."""
    for decision in (decide(pod("", generation=1)), decide(pod(generation=1), grace=0)):
        assert decision.changed is not None
        metadata = decision.changed["metadata"]
        assert (metadata["deletionGracePeriodSeconds"], metadata["generation"]) == (0, 2)
        assert metadata["deletionTimestamp"] == "1970-01-01T00:16:40Z"
    assert deletion.decide(CONFIG_MAPS, pod(), deletion.DeleteOptions(), 5.0) == deletion.DeletionDecision(True)


def test_grace_periods_only_shrink() -> None:
    first = decide(pod(), grace=60).changed
    assert first is not None
    assert decide(first, grace=90) == deletion.DeletionDecision(False)
    shorter = decide(first, 1010.0, grace=10).changed
    assert shorter is not None
    assert shorter["metadata"]["deletionTimestamp"] == "1970-01-01T00:16:50Z"
    assert decide(first, grace=0).remove
    late = decide(first, 1040.0, grace=10).changed  # the ten seconds are over, but its kubelet still ends it
    assert late is not None
    assert late["metadata"]["deletionTimestamp"] == "1970-01-01T00:17:20Z"
    assert late["metadata"]["deletionGracePeriodSeconds"] == 1


@pytest.mark.parametrize(
    ("grace", "end"),
    [(2**63 - 1, "9999-12-31T23:59:59Z"), (9_223_372_036, "2262-04-12T00:03:56Z"), (-(2**63), "1970-01-01T00:16:41Z")],
)
def test_any_number_is_a_grace_period(grace: int, end: str) -> None:
    marked = decide(pod(), grace=grace).changed
    assert marked is not None
    assert marked["metadata"]["deletionTimestamp"] == end
    assert marked["metadata"]["deletionGracePeriodSeconds"] == (grace if grace > 0 else 1)
    if grace > 0:
        assert decide(marked, grace=grace) == deletion.DeletionDecision(False)
        assert decide(marked, 1000.0, grace=10).changed is not None


@pytest.mark.parametrize("policy", ["Background", "Foreground"])
def test_terminating_pod_keeps_deletion_policy(policy: str) -> None:
    orphaning = decide(pod(), policy="Orphan").changed
    assert orphaning is not None
    assert decide(orphaning, policy=policy) == deletion.DeletionDecision(False)
    shortened = decide(orphaning, policy=policy, grace=10).changed
    assert shortened is not None
    assert "orphan" not in shortened["metadata"].get("finalizers", ())


def test_finalizers_hold_objects() -> None:
    obj = {"metadata": {"name": "c", "finalizers": ["x/y"]}}
    marked = deletion.decide(CONFIG_MAPS, obj, deletion.DeleteOptions(), 5.0)
    assert marked.changed is not None
    assert marked.changed["metadata"]["deletionGracePeriodSeconds"] == 0
    assert deletion.decide(CONFIG_MAPS, marked.changed, deletion.DeleteOptions(), 6.0) == deletion.DeletionDecision(
        False
    )
    marked.changed["metadata"].pop("finalizers")
    assert deletion.should_delete_during_update(CONFIG_MAPS, marked.changed)
    assert not deletion.should_delete_during_update(CONFIG_MAPS, {"metadata": {"name": "c"}})


def test_namespace_deletion_waits_for_content() -> None:
    obj = {"metadata": {"name": "n"}, "spec": {"finalizers": ["kubernetes"]}, "status": {"phase": "Active"}}
    marked = deletion.decide(NAMESPACES, obj, deletion.DeleteOptions(), 5.0).changed
    assert marked is not None
    assert marked["status"]["phase"] == "Terminating"
    assert not deletion.should_delete_during_update(NAMESPACES, marked)
    assert deletion.should_delete_during_update(NAMESPACES, {**marked, "spec": {"finalizers": []}})


def test_policies_become_finalizers() -> None:
    obj = {"metadata": {"name": "c"}}
    for policy, finalizer in (("Orphan", "orphan"), ("Foreground", "foregroundDeletion")):
        changed = deletion.decide(CONFIG_MAPS, obj, deletion.DeleteOptions(policy=policy), 5.0).changed
        assert changed is not None
        assert changed["metadata"]["finalizers"] == [finalizer]
    assert deletion.decide(CONFIG_MAPS, obj, deletion.DeleteOptions(policy="Background"), 5.0).remove
    controllers = require("v1", "replicationcontrollers")
    updated = deletion.decide(controllers, obj, deletion.DeleteOptions(), 5.0).changed
    assert updated is not None
    assert updated["metadata"]["finalizers"] == ["orphan"]
    with pytest.raises(StatusError):
        deletion.parse_options({"propagationPolicy": "Sideways"})
    with pytest.raises(StatusError):
        deletion.parse_options({"propagationPolicy": "Orphan", "orphanDependents": True})


def test_repeated_delete_is_noop() -> None:
    """A controller that removes its finalizer by position, or with the revision that it has read, would fail."""
    marked = decide(pod("", finalizers=["foregroundDeletion", "x/y"])).changed
    assert marked is not None
    assert marked["metadata"]["finalizers"] == ["foregroundDeletion", "x/y"]
    assert decide(marked) == decide(marked, policy="Foreground") == deletion.DeletionDecision(False)


def test_the_policy_holds_while_a_grace_period_runs() -> None:
    """Otherwise a plain `kubectl delete` would take away what the first one wanted to keep."""
    marked = decide(pod(), policy="Orphan").changed
    assert marked is not None
    assert decide(marked, policy="Background") == deletion.DeletionDecision(False)
    assert decide(marked, policy="Background", grace=0).remove


def test_empty_namespace_enters_terminating() -> None:
    empty = {"metadata": {"name": "n"}, "spec": {}, "status": {"phase": "Active"}}
    first = deletion.decide(NAMESPACES, empty, deletion.DeleteOptions(), 5.0)
    assert first.changed is not None
    assert (first.remove, first.changed["status"]["phase"]) == (False, "Terminating")
    assert deletion.decide(NAMESPACES, first.changed, deletion.DeleteOptions(), 6.0).remove


def test_a_binding_is_checked_against_the_pod() -> None:
    binding = {"metadata": {"annotations": {"a": "1"}}, "target": {"name": "n2"}}
    waiting = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "observedGeneration": 1}
    others = [waiting, {"type": "Ready", "status": "False"}]
    status = {"nominatedNodeName": "n3", "conditions": others}
    done = assign_pod({**pod("", generation=1), "status": status}, binding, "now")
    scheduled = {"type": "PodScheduled", "status": "True", "lastProbeTime": None, "lastTransitionTime": "now"}
    assert done["status"] == {"conditions": [scheduled, others[1]]}
    assert done["spec"]["nodeName"] == "n2"
    assert done["metadata"]["annotations"] == {"a": "1"}
    assert done["metadata"]["generation"] == 1  # as upstream: the scheduler does not count as an author
    for impossible in (pod("n1"), pod("", deletionTimestamp="x")):
        with pytest.raises(StatusError) as refused:
            assign_pod(impossible, binding, "now")
        assert refused.value.code == 409


def test_scale_of_old_and_new_selectors() -> None:
    old = {"metadata": {"name": "r"}, "spec": {"replicas": 2, "selector": {"b": "1", "a": "2"}}, "status": {}}
    assert build_scale_object(require("apps/v1", "deployments"), old)["status"] == {
        "replicas": 0,
        "selector": "a=2,b=1",
    }
    new = {"metadata": {"name": "r"}, "spec": {"selector": {"matchLabels": {"a": "1"}}}, "status": {"replicas": 3}}
    assert build_scale_object(require("apps/v1", "deployments"), new)["status"] == {"replicas": 3, "selector": "a=1"}
    assert build_scale_object(require("apps/v1", "deployments"), new)["spec"] == {}


def test_openapi_has_fields_clients_need() -> None:
    catalog = Catalog()
    apps = openapi.build_v3_document(catalog.resources_in("apps", "v1"), "apps", "v1", "v1")
    patch = apps["paths"]["/apis/apps/v1/namespaces/{namespace}/deployments/{name}"]["patch"]
    assert "fieldValidation" in {param["name"] for param in patch["parameters"]}
    assert patch["x-kubernetes-group-version-kind"] == {"group": "apps", "kind": "Deployment", "version": "v1"}
    schemas = apps["components"]["schemas"]
    assert schemas["io.k8s.api.apps.v1.Deployment"]["x-kubernetes-group-version-kind"]
    references = {ref for ref in _references(apps) if ref.startswith("#/components/schemas/")}
    assert {ref.rpartition("/")[2] for ref in references} <= set(schemas)
    group = ("apiextensions.k8s.io", "v1")
    crds = openapi.build_v3_document(catalog.resources_in(*group), *group, "v1")  # one of its properties is called $ref
    assert any(name.endswith(".JSONSchemaProps") for name in crds["components"]["schemas"])
    definitions = openapi.builtin_fragment(catalog).definitions
    assert "null" not in str(definitions["io.k8s.api.core.v1.PodSpec"].get("type"))


def _references(value: Any) -> set[str]:
    if isinstance(value, dict):
        own = {value["$ref"]} if isinstance(value.get("$ref"), str) else set()
        return own.union(*map(_references, value.values()))
    return set().union(*map(_references, value)) if isinstance(value, list) else set()


def test_the_wrong_uid_or_version_is_a_conflict() -> None:
    before = {"name": "p", "uid": "u", "resourceVersion": "7"}
    check_preconditions(PODS, before, None, None)
    check_preconditions(PODS, before, "u", "7")
    for uid, revision in (("x", None), ("", None), ("u", "8")):
        with pytest.raises(StatusError, match='on pods "p": Precondition failed: ') as caught:
            check_preconditions(PODS, before, uid, revision)
        assert caught.value.reason == "Conflict"
    with pytest.raises(StatusError, match='on Pod "p": the UID in the precondition'):
        check_preconditions(PODS, before, "x", by_kind=True)
