"""Expressions stored in the cluster decide about requests to a real apiserver."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import httpx
import pytest

from apimachinery import Obj
from tests.integration.apiserver.crd_helpers import MERGE, SPEC, collection, crontab, definition, establish, version
from tests.integration.apiserver.test_admission_webhooks import (
    REGISTRATION,
    allow,
    hook,
    maps,
    registered,
    rule,
    webhook,
)
from tests.integration.apiserver.test_verbs import config_map, pod
from tests.integration.components import caught_up

__all__ = ["maps"]


@pytest.mark.slow
def test_match_conditions_of_webhooks(api: httpx.Client, namespace: str, maps: str) -> None:
    conditions = [
        {"name": "not-mine", "expression": "object.metadata.name != 'mine'"},
        {"name": "may", "expression": "authorizer.group('').resource('configmaps').check('create').allowed()"},
        {"name": "has-data", "expression": "object.data.a == '1'"},
    ]
    with (
        webhook(allow) as server,
        registered(api, "validating", "conditional", namespace, hook(server, matchConditions=conditions)),
    ):
        assert api.post(maps, json=config_map("mine", a="1")).status_code == 201
        assert not server.requests
        created = api.post(maps, json=config_map("asked", a="1"))
        assert created.status_code == 201, created.text
        assert [review.object["request"]["name"] for review in server.requests] == ["asked"]
        rejected = api.post(maps, json=config_map("broken"))
        assert rejected.status_code == 403
        assert rejected.json()["message"] == (
            "configmaps \"broken\" is forbidden: expression 'object.data.a == '1'' resulted in error: no such key: data"
        )


@contextmanager
def policy(api: httpx.Client, name: str, namespace: str, spec: Obj, *bindings: Obj) -> Iterator[None]:
    """Creates a policy for config maps of one namespace. `bindings` are the specs of its bindings; the default is one
    that denies.
    """
    rules = [{"apiGroups": [""], "apiVersions": ["*"], "operations": ["CREATE", "UPDATE"], "resources": ["configmaps"]}]
    selector = {"matchLabels": {"kubernetes.io/metadata.name": namespace}}
    body = {"metadata": {"name": name}, "spec": {"matchConstraints": {"resourceRules": rules}, **spec}}
    urls = []
    try:
        assert (created := api.post(f"{REGISTRATION}/validatingadmissionpolicies", json=body)).status_code == 201, (
            created.text
        )
        urls.append(f"{REGISTRATION}/validatingadmissionpolicies/{name}")
        for index, one in enumerate(bindings or ({},)):
            bound = {
                "policyName": name,
                "validationActions": ["Deny"],
                "matchResources": {"namespaceSelector": selector},
            }
            body = {"metadata": {"name": f"{name}-{index}"}, "spec": {**bound, **one}}
            url = f"{REGISTRATION}/validatingadmissionpolicybindings"
            assert (created := api.post(url, json=body)).status_code == 201, created.text
            urls.append(f"{url}/{name}-{index}")
        caught_up(api)
        yield
    finally:
        for url in reversed(urls):
            assert api.delete(url).status_code == 200


def validation(expression: str, **more: str) -> Obj:
    return {"expression": expression, **more}


def test_a_policy_denies(api: httpx.Client, namespace: str, maps: str) -> None:
    spec = {"validations": [validation("object.metadata.name.startsWith('good')", message="names are good")]}
    with policy(api, "names", namespace, spec):
        assert api.post(maps, json=config_map("good-one")).status_code == 201
        rejected = api.post(maps, json=config_map("bad"))
        message = "ValidatingAdmissionPolicy 'names' with binding 'names-0' denied request: names are good"
        assert rejected.status_code == 422
        assert rejected.json()["reason"] == "Invalid"
        assert rejected.json()["message"] == f'configmaps "bad" is forbidden: {message}'
        assert rejected.json()["details"]["causes"] == [{"message": message}]
        assert api.post(f"{maps}?dryRun=All", json=config_map("bad")).status_code == 422
    assert api.post(maps, json=config_map("bad")).status_code == 201


def test_policies_skip_reviews(api: httpx.Client, namespace: str, maps: str) -> None:
    everything = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": ["*"]}
    spec = {"matchConstraints": {"resourceRules": [everything]}, "validations": [validation("false")]}
    body = {"spec": {"user": "anna", "resourceAttributes": {"namespace": namespace, "verb": "get"}}}
    path = f"/apis/authorization.k8s.io/v1/namespaces/{namespace}/localsubjectaccessreviews"
    with policy(api, "all", namespace, spec):
        assert (api.post(maps, json=config_map("m")).status_code, api.post(path, json=body).status_code) == (422, 201)


def test_messages_and_reasons(api: httpx.Client, namespace: str, maps: str) -> None:
    spec = {
        "variables": [
            {"name": "size", "expression": "has(object.data) ? object.data.size() : 0"},
            {"name": "text", "expression": "'has ' + string(variables.size)"},
        ],
        "validations": [
            validation("variables.size < 1", messageExpression="variables.text", reason="Forbidden"),
            validation("object.metadata.name != 'x'"),
        ],
    }
    with policy(api, "texts", namespace, spec):
        rejected = api.post(maps, json=config_map("x", a="1"))
        assert (rejected.status_code, rejected.json()["reason"]) == (403, "Forbidden")
        assert rejected.json()["message"].endswith("denied request: has 1")
        assert (
            api.post(maps, json=config_map("x"))
            .json()["message"]
            .endswith("denied request: failed expression: object.metadata.name != 'x'")
        )


def test_warn_action_does_not_deny(api: httpx.Client, namespace: str, maps: str) -> None:
    spec = {"validations": [validation("false", message="never")]}
    with policy(api, "warned", namespace, spec, {"validationActions": ["Warn", "Audit"]}):
        created = api.post(maps, json=config_map("m"))
        assert created.status_code == 201
        assert created.headers["warning"] == (
            "299 - \"Validation failed for ValidatingAdmissionPolicy 'warned' with binding 'warned-0': never\""
        )


def test_errors_follow_the_failure_policy(api: httpx.Client, namespace: str, maps: str) -> None:
    spec = {"validations": [validation("object.data.absent == 'x'")]}
    with policy(api, "broken", namespace, {**spec, "failurePolicy": "Ignore"}):
        assert api.post(maps, json=config_map("ignored")).status_code == 201
    with policy(api, "broken", namespace, spec):
        rejected = api.post(maps, json=config_map("refused"))
        assert (
            "expression 'object.data.absent == 'x'' resulted in error: no such key: data" in rejected.json()["message"]
        )


def test_parameters(api: httpx.Client, namespace: str, maps: str) -> None:
    spec = {
        "paramKind": {"apiVersion": "v1", "kind": "ConfigMap"},
        "validations": [validation("object.metadata.name.size() <= int(params.data.longest)")],
        "matchConditions": [{"name": "not-a-parameter", "expression": "!object.metadata.name.startsWith('limit')"}],
    }
    by_name = {"paramRef": {"name": "limit", "namespace": namespace, "parameterNotFoundAction": "Deny"}}
    chosen = {"matchLabels": {"limit": "yes"}}
    by_label = {"paramRef": {"selector": chosen, "parameterNotFoundAction": "Allow"}}
    with policy(api, "limited", namespace, spec, by_name):
        rejected = api.post(maps, json=config_map("m"))
        assert rejected.json()["message"].endswith(
            "denied request: failed to configure binding: no params found for policy binding with `Deny` "
            "parameterNotFoundAction"
        )
    with policy(api, "limited", namespace, spec, by_label):
        assert api.post(maps, json=config_map("no-limit-yet")).status_code == 201
        limit = config_map("limit", longest="3")
        limit["metadata"] = {"name": "limit", "labels": {"limit": "yes"}}
        assert api.post(maps, json=limit).status_code == 201
        api.get("/api/v1/namespaces/default")
        assert api.post(maps, json=config_map("abc")).status_code == 201
        assert api.post(maps, json=config_map("abcd")).status_code == 422


def test_parameters_come_in_the_version_that_the_policy_names(api: httpx.Client, namespace: str, maps: str) -> None:
    group = establish(api, definition(version("v1"), version("v2", storage=False)))
    assert api.post(collection(group, namespace), json=crontab(group, "p")).status_code == 201
    kind = {"apiVersion": f"{group}/v2", "kind": "CronTab"}
    spec = {"paramKind": kind, "validations": [validation(f"params.apiVersion == '{group}/v2'")]}
    references: list[Obj] = [{"name": "p"}, {"selector": {}}]
    for reference in references:
        with policy(api, "newer", namespace, spec, {"paramRef": {**reference, "parameterNotFoundAction": "Deny"}}):
            assert (created := api.post(f"{maps}?dryRun=All", json=config_map("m"))).status_code == 201, created.text


def test_expression_variables(api: httpx.Client, namespace: str, maps: str) -> None:
    texts = [
        "request.operation in ['CREATE', 'UPDATE'] && request.resource.resource == 'configmaps'",
        f"namespaceObject.metadata.name == '{namespace}' && request.namespace == '{namespace}'",
        "'cluster-admins' in request.userInfo.groups",
        "request.operation == 'CREATE' ? oldObject == null : oldObject.data.a == '1'",
        "authorizer.group('').resource('configmaps').namespace(request.namespace).check('create').allowed()",
        "authorizer.requestResource.check('create').allowed()",
    ]
    with policy(api, "seen", namespace, {"validations": [validation(text) for text in texts]}):
        created = api.post(maps, json=config_map("m", a="1"))
        assert created.status_code == 201, created.text
        changed = api.put(f"{maps}/m", json=config_map("m", a="2"))
        assert changed.status_code == 200, changed.text


def test_rules_select_requests(api: httpx.Client, namespace: str, maps: str) -> None:
    everything = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": ["*"]}
    excluded = {**everything, "resources": ["secrets"]}
    named = {**everything, "resources": ["configmaps"], "resourceNames": ["chosen"]}
    spec = {"validations": [validation("false")]}
    constraints = {"resourceRules": [everything], "excludeResourceRules": [excluded]}
    secrets = f"/api/v1/namespaces/{namespace}/secrets"
    with policy(api, "wide", namespace, {**spec, "matchConstraints": constraints}):
        assert api.post(secrets, json={"metadata": {"name": "s"}}).status_code == 201
        assert api.post(maps, json=config_map("m")).status_code == 422
    with policy(api, "named", namespace, {**spec, "matchConstraints": {"resourceRules": [named]}}):
        assert api.post(maps, json=config_map("m")).status_code == 201
        assert api.post(maps, json=config_map("chosen")).status_code == 422
        assert api.delete(f"{maps}/m").status_code == 200


def test_policies_apply_to_connect(api: httpx.Client, namespace: str) -> None:
    """Connections to containers are rejected in a namespace where a policy forbids them."""
    rules = [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CONNECT"], "resources": ["pods/exec"]}]
    rule = validation("object.command[0] != 'sh' && request.operation == 'CONNECT'", message="no shells")
    pods = f"/api/v1/namespaces/{namespace}/pods"
    assert api.post(pods, json=pod("p")).status_code == 201
    with policy(api, "enter", namespace, {"matchConstraints": {"resourceRules": rules}, "validations": [rule]}):
        rejected = api.post(f"{pods}/p/exec?command=sh&container=c")
        assert (rejected.status_code, rejected.json()["message"].endswith("denied request: no shells")) == (422, True)
        assert "no shells" not in api.post(f"{pods}/p/exec?command=ls&container=c").text


def test_object_is_converted_to_rule_version(api: httpx.Client, namespace: str) -> None:
    rules = [{"apiGroups": ["autoscaling"], "apiVersions": ["v1"], "operations": ["*"],
              "resources": ["horizontalpodautoscalers"]}]  # fmt: skip
    spec = {
        "matchConstraints": {"resourceRules": rules},
        "validations": [validation("object.spec.targetCPUUtilizationPercentage == 50")],
    }
    cpu: Obj = {
        "type": "Resource",
        "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}},
    }
    target = {"kind": "Deployment", "name": "d", "apiVersion": "apps/v1"}
    body = {"metadata": {"name": "h"}, "spec": {"maxReplicas": 3, "scaleTargetRef": target, "metrics": [cpu]}}
    url = f"/apis/autoscaling/v2/namespaces/{namespace}/horizontalpodautoscalers"
    with policy(api, "scaled", namespace, spec):
        created = api.post(url, json=body)
        assert created.status_code == 201, created.text
        cpu["resource"] = {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 60}}
        assert api.put(f"{url}/h", json=body).status_code == 422


@contextmanager
def mutating(api: httpx.Client, name: str, namespace: str, *mutations: Obj, **more: Any) -> Iterator[None]:
    """Creates a policy for config maps and deployments of one namespace."""
    rule = {"apiVersions": ["*"], "operations": ["CREATE", "UPDATE"], "apiGroups": ["", "apps"]}
    rules = [{**rule, "resources": ["configmaps", "deployments"]}]
    constraints = {"resourceRules": rules}
    spec = {"matchConstraints": constraints, "reinvocationPolicy": "Never", "mutations": list(mutations), **more}
    policies, bindings = f"{REGISTRATION}/mutatingadmissionpolicies", f"{REGISTRATION}/mutatingadmissionpolicybindings"
    created = api.post(policies, json={"metadata": {"name": name}, "spec": spec})
    assert created.status_code == 201, created.text
    selector = {"matchLabels": {"kubernetes.io/metadata.name": namespace}}
    bound = {"policyName": name, "matchResources": {"namespaceSelector": selector}}
    created = api.post(bindings, json={"metadata": {"name": name}, "spec": bound})
    assert created.status_code == 201, created.text
    api.get("/api/v1/namespaces/default")
    try:
        yield
    finally:
        assert api.delete(f"{bindings}/{name}").status_code == 200
        assert api.delete(f"{policies}/{name}").status_code == 200


def json_patch(expression: str) -> Obj:
    return {"patchType": "JSONPatch", "jsonPatch": {"expression": expression}}


def configuration(expression: str) -> Obj:
    return {"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": expression}}


COUNT = json_patch("""[JSONPatch{
    op: "add", path: "/metadata/annotations/n", value: string(int(object.metadata.annotations["n"]) + 1)
}]""")


@pytest.mark.parametrize(
    ("policies", "counted"),
    [
        (["Never"], "1"),
        (["IfNeeded"], "2"),
        (["Never", "IfNeeded"], "3"),
        (["IfNeeded", "Never"], "3"),
        (["IfNeeded", "IfNeeded"], "4"),
    ],
)
def test_policies_are_called_again_after_any_mutation_their_own_included(
    api: httpx.Client, namespace: str, maps: str, policies: list[str], counted: str
) -> None:
    with ExitStack() as stack:
        for number, again in enumerate(policies):
            stack.enter_context(mutating(api, f"count-{number}", namespace, COUNT, reinvocationPolicy=again))
        created = api.post(maps, json={"metadata": {"name": "counted", "annotations": {"n": "0"}}})
    assert created.status_code == 201, created.text
    assert created.json()["metadata"]["annotations"]["n"] == counted


def test_mutations_by_patch_and_by_configuration(api: httpx.Client, namespace: str, maps: str) -> None:
    patch = """[
        JSONPatch{op: "add", path: "/data", value: {"a": "1"}},
        JSONPatch{op: "add", path: "/data/" + jsonpatch.escapeKey("x/y"), value: request.operation},
    ]"""
    labels = "Object{metadata: Object.metadata{labels: {'seen': string(object.data['a']), 'by': variables.who}}}"
    variables = [{"name": "who", "expression": "'policy'"}]
    with mutating(
        api, "both", namespace, json_patch(patch.replace("x/y", "xy")), configuration(labels), variables=variables
    ):
        created = api.post(maps, json=config_map("m"))
        assert created.status_code == 201, created.text
        assert created.json()["data"] == {"a": "1", "xy": "CREATE"}
        assert created.json()["metadata"]["labels"] == {"seen": "1", "by": "policy"}


def test_configurations_merge_lists_by_their_keys(api: httpx.Client, namespace: str) -> None:
    container = "Object.spec.template.spec.containers{name: 'sidecar', image: 'side'}"
    text = (
        "Object{spec: Object.spec{template: Object.spec.template{spec: Object.spec.template.spec{"
        f"containers: [{container}]}}}}}}}}"
    )
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "main", "image": "m"}]}}
    body = {"metadata": {"name": "d"}, "spec": {"selector": {"matchLabels": {"a": "b"}}, "template": template}}
    conditions = [{"name": "deployments", "expression": "request.kind.kind == 'Deployment'"}]
    with mutating(api, "sidecar", namespace, configuration(text), matchConditions=conditions):
        created = api.post(f"/apis/apps/v1/namespaces/{namespace}/deployments", json=body)
        assert created.status_code == 201, created.text
        containers = created.json()["spec"]["template"]["spec"]["containers"]
        assert [container["name"] for container in containers] == ["sidecar", "main"] or [
            container["name"] for container in containers
        ] == [
            "main",
            "sidecar",
        ]
        assert all(container["imagePullPolicy"] for container in containers)


def test_mutations_that_fail(api: httpx.Client, namespace: str, maps: str) -> None:
    broken = configuration("Object{metadata: Object.wrong{labels: {'a': 'b'}}}")
    with mutating(api, "broken", namespace, broken):
        rejected = api.post(maps, json=config_map("m"))
        assert rejected.status_code == 403
        assert rejected.json()["message"] == (
            "policy 'broken' with binding 'broken' denied request: type mismatch: unexpected type name "
            '"Object.wrong", expected "Object.metadata", which matches field name path from root Object type'
        )
    with mutating(api, "broken", namespace, broken, failurePolicy="Ignore"):
        assert api.post(maps, json=config_map("m")).status_code == 201
    owner = "Object.metadata.ownerReferences{uid: 'u', name: 'n'}"
    whole = configuration(f"Object{{metadata: Object.metadata{{ownerReferences: [{owner}], managedFields: []}}}}")
    with mutating(api, "whole", namespace, whole):
        output = api.post(maps, json=config_map("n")).json()["message"]
        assert output.endswith("structs: .metadata.ownerReferences[0], .metadata.managedFields")
    untouched = json_patch('[JSONPatch{op: "test", path: "/metadata/name", value: "z"}]')
    with mutating(api, "tested", namespace, untouched):
        assert api.post(maps, json=config_map("n")).status_code == 201


def test_mutation_may_omit_but_not_change_object_identity(api: httpx.Client, namespace: str, maps: str) -> None:
    created = api.post(maps, json=config_map("m")).json()["metadata"]
    new = json_patch("[JSONPatch{op: 'replace', path: '/metadata', value: Object.metadata{name: 'm'}}]")
    with mutating(api, "short", namespace, new):
        changed = api.patch(f"{maps}/m", json={"data": {"a": "1"}}, headers=MERGE)
        assert changed.status_code == 200, changed.text
        same = ("namespace", "uid", "creationTimestamp")
        assert [changed.json()["metadata"][field] for field in same] == [created[field] for field in same]
        assert api.delete(f"{maps}/m").status_code == 200
        assert api.post(maps, json=config_map("m")).json()["metadata"]["namespace"] == namespace
    with mutating(
        api, "away", namespace, json_patch("[JSONPatch{op: 'add', path: '/metadata/namespace', value: 'x'}]")
    ):
        assert api.post(maps, json=config_map("n")).status_code == 400
    with mutating(api, "slip", namespace, json_patch("[JSONPatch{op: 'add', path: '/dada', value: 'x'}]")):
        assert 'unknown field "dada"' in api.post(maps, json=config_map("n")).json()["message"]
    with mutating(api, "kind", namespace, json_patch("[JSONPatch{op: 'replace', path: '/kind', value: 'Secret'}]")):
        assert api.post(maps, json=config_map("n")).json()["message"].endswith('"Secret": must be ConfigMap')


def test_crd_validation_rules_and_policies(api: httpx.Client, namespace: str) -> None:
    rules = [
        {"rule": "self.low <= self.high", "message": "low is above high", "fieldPath": ".low"},
        {
            "rule": "self.high >= oldSelf.high",
            "messageExpression": "oldSelf.high > 3 ? 'high was large' : 'high was small'",
        },
    ]
    whole = {"type": "integer"}
    properties = {**SPEC["properties"], "low": whole, "high": whole}
    spec = {**SPEC, "properties": properties, "x-kubernetes-validations": rules}
    group = establish(api, definition(version(spec=spec)))
    path = collection(group, namespace)

    def body(low: int, high: int) -> Obj:
        return crontab(group, "a", low=low, high=high)

    rejected = api.post(path, json=body(2, 1))
    assert rejected.status_code == 422
    assert "spec.low: Invalid value: low is above high" in rejected.json()["message"]
    assert api.post(path, json=body(1, 5)).status_code == 201
    lowered = api.patch(f"{path}/a", json={"spec": {"high": 4}}, headers=MERGE)
    assert lowered.status_code == 422
    assert "spec: Invalid value: high was large" in lowered.json()["message"]
    everything = {"apiGroups": [group], "apiVersions": ["*"], "operations": ["*"], "resources": ["*"]}
    judged = {
        "matchConstraints": {"resourceRules": [everything]},
        "validations": [
            validation("object.spec.high - object.spec.low < 9", messageExpression="object.kind + ' is wide'")
        ],
    }
    with policy(api, "custom", namespace, judged):
        assert api.patch(f"{path}/a", json={"spec": {"high": 6}}, headers=MERGE).status_code == 200
        wide = api.patch(f"{path}/a", json={"spec": {"high": 60}}, headers=MERGE)
        assert "denied request" in wide.json()["message"]


def test_a_configuration_changes_the_body_of_a_subresource_as_its_own_kind(api: httpx.Client, namespace: str) -> None:
    pods = f"/api/v1/namespaces/{namespace}/pods"
    api.post(pods, json=pod("p"))
    noted = configuration("Object{metadata: Object.metadata{annotations: {'kind': object.kind}}}")
    constraints = {"resourceRules": [rule("pods/binding", operations=("CREATE",))]}
    with mutating(api, "bound", namespace, noted, noted, matchConstraints=constraints):
        assert api.post(f"{pods}/p/binding", json={"metadata": {"name": "p"}, "target": {"name": "n"}}).is_success
    assert api.get(f"{pods}/p").json()["metadata"]["annotations"] == {"kind": "Binding"}


def test_admission_sees_the_grace_period_that_a_deleted_pod_gets(api: httpx.Client, namespace: str) -> None:
    pods = f"/api/v1/namespaces/{namespace}/pods"
    api.post(pods, json=pod("p", nodeName="n", terminationGracePeriodSeconds=70))
    api.post(pods, json=pod("unbound"))
    reported = validation("false", messageExpression="'grace ' + string(request.options.gracePeriodSeconds)")
    spec = {"matchConstraints": {"resourceRules": [rule("pods", operations=("DELETE",))]}, "validations": [reported]}
    with policy(api, "grace", namespace, spec, {"validationActions": ["Warn"]}):
        for path, grace in ("p", 70), ("p", 70), ("p?gracePeriodSeconds=5", 5), ("unbound?gracePeriodSeconds=5", 0):
            assert api.delete(f"{pods}/{path}").headers["warning"].endswith(f'grace {grace}"')
        assert "grace 5" not in api.delete(pods).headers["warning"], "a collection's options are as they were sent"
