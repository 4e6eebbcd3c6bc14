"""Admission webhooks that a real apiserver calls over real HTTPS."""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import httpx
import pytest

from apimachinery import Obj
from tests.integration.apiserver.crd_helpers import collection, crontab, definition, establish, version
from tests.integration.apiserver.test_verbs import config_map, pod
from tests.integration.components import caught_up
from tests.integration.https_server import HttpsServer, Request, StubResponse
from tests.integration.ports import free_port

REGISTRATION = "/apis/admissionregistration.k8s.io/v1"
MERGE = {"content-type": "application/merge-patch+json"}
Verdict = Callable[[Obj], Obj]


def webhook(verdict: Verdict, review: str = "v1") -> HttpsServer:
    """A webhook server that answers each review with the result of `verdict` for its request."""

    def answer(request: Request) -> StubResponse:
        requested = request.object["request"]
        response = {"uid": requested["uid"], **verdict(requested)}
        return StubResponse(
            200, {"kind": "AdmissionReview", "apiVersion": f"admission.k8s.io/{review}", "response": response}
        )

    return HttpsServer(answer)


def allow(asked: Obj) -> Obj:
    del asked
    return {"allowed": True}


def patch(*operations: Obj) -> Obj:
    data = base64.b64encode(json.dumps(operations).encode()).decode()
    return {"allowed": True, "patchType": "JSONPatch", "patch": data}


def rule(resource: str = "configmaps", group: str = "", operations: tuple[str, ...] = ("*",), **more: Any) -> Obj:
    return {"apiGroups": [group], "apiVersions": ["*"], "operations": list(operations), "resources": [resource], **more}


@contextmanager
def registered(api: httpx.Client, kind: str, name: str, namespace: str, *hooks: Obj) -> Iterator[None]:
    """Registers the webhook for objects of one namespace, and waits until the apiserver calls it."""
    plural = f"{kind}webhookconfigurations"
    in_namespace = {"matchLabels": {"kubernetes.io/metadata.name": namespace}}
    defaults = {"sideEffects": "None", "admissionReviewVersions": ["v1"], "namespaceSelector": in_namespace}
    body = {"metadata": {"name": name}, "webhooks": [{**defaults, **hook} for hook in hooks]}
    created = api.post(f"{REGISTRATION}/{plural}", json=body)
    assert created.status_code == 201, created.text
    caught_up(api)
    try:
        yield
    finally:
        assert api.delete(f"{REGISTRATION}/{plural}/{name}").status_code == 200
        caught_up(api)  # until then the webhook is also called for deletions


def hook(server: HttpsServer, name: str = "one.example.org", **more: Any) -> Obj:
    config = {"url": server.url, "caBundle": base64.b64encode(server.authority).decode()}
    return {"name": name, "clientConfig": config, "rules": [rule()], **more}


@pytest.fixture
def maps(namespace: str) -> str:
    return f"/api/v1/namespaces/{namespace}/configmaps"


def test_admission_review_contents(api: httpx.Client, namespace: str, maps: str) -> None:
    with webhook(allow) as server, registered(api, "validating", "asked", namespace, hook(server)):
        assert api.post(f"{maps}?fieldManager=me", json=config_map("m", a="1")).status_code == 201
        review = server.requests[-1].object
        assert (review["kind"], review["apiVersion"]) == ("AdmissionReview", "admission.k8s.io/v1")
        requested = review["request"]
        assert requested["kind"] == requested["requestKind"] == {"group": "", "version": "v1", "kind": "ConfigMap"}
        assert (
            requested["resource"]
            == requested["requestResource"]
            == {"group": "", "version": "v1", "resource": "configmaps"}
        )
        assert (requested["name"], requested["namespace"], requested["operation"]) == ("m", namespace, "CREATE")
        assert "cluster-admins" in requested["userInfo"]["groups"]
        assert requested["object"]["data"] == {"a": "1"}
        assert (requested["object"]["kind"], requested["object"]["apiVersion"]) == ("ConfigMap", "v1")
        assert requested["object"]["metadata"]["uid"]
        assert requested["oldObject"] is None
        assert requested["dryRun"] is False
        assert requested["options"] == {"kind": "CreateOptions", "apiVersion": "meta.k8s.io/v1", "fieldManager": "me"}
        assert "subResource" not in requested
        assert server.requests[-1].path.endswith("?timeout=10s")
        api.patch(f"{maps}/m?timeout=3s", json={"data": {"a": "2"}}, headers=MERGE)
        assert server.requests[-1].path.endswith("?timeout=3s"), (
            "the webhook need not work longer than the client waits"
        )
        requested = server.requests[-1].object["request"]
        assert (requested["operation"], requested["options"]["kind"]) == ("UPDATE", "UpdateOptions")
        assert (requested["oldObject"]["data"], requested["object"]["data"]) == ({"a": "1"}, {"a": "2"})
        # The webhook is called for each object, but the request names none.
        options = {"apiVersion": "v1", "kind": "DeleteOptions", "propagationPolicy": "Background"}
        api.request("DELETE", maps, json=options)
        requested = server.requests[-1].object["request"]
        assert (requested["operation"], "name" in requested, requested["object"]) == ("DELETE", False, None)
        assert (requested["oldObject"]["metadata"]["name"], requested["oldObject"]["data"]) == ("m", {"a": "2"})
        assert requested["options"] == {**options, "apiVersion": "meta.k8s.io/v1"}
        count = len(server.requests)
        api.get(maps)
        assert len(server.requests) == count


def test_denials_and_warnings(api: httpx.Client, namespace: str, maps: str) -> None:
    responses: Iterator[Obj] = iter(
        [
            {"allowed": False, "status": {"message": "not today", "reason": "Nope", "code": 402}},
            {"allowed": False},
            {"allowed": True, "warnings": ["mind the gap"]},
        ]
    )
    with (
        webhook(lambda asked: next(responses)) as server,
        registered(api, "validating", "refusing", namespace, hook(server)),
    ):
        rejected = api.post(maps, json=config_map("a"))
        assert rejected.status_code == 402
        assert rejected.json()["message"] == 'admission webhook "one.example.org" denied the request: not today'
        assert rejected.json()["reason"] == "Nope"
        rejected = api.post(maps, json=config_map("a"))
        assert rejected.status_code == 400
        assert rejected.json()["message"] == (
            'admission webhook "one.example.org" denied the request without explanation'
        )
        created = api.post(maps, json=config_map("a"))
        assert created.status_code == 201
        assert created.headers["warning"] == '299 - "mind the gap"'


def test_mutations_are_ordered_and_reinvoked(api: httpx.Client, namespace: str, maps: str) -> None:
    def first(asked: Obj) -> Obj:
        count = int((asked["object"].get("data") or {}).get("first", "0"))
        return patch({"op": "add", "path": "/data/first", "value": str(count + 1)})

    def second(asked: Obj) -> Obj:
        done = "second" in asked["object"]["data"]
        return (
            allow(asked)
            if done
            else patch({"op": "add", "path": "/data/second", "value": asked["object"]["data"]["first"]})
        )

    with webhook(first) as one, webhook(second) as two:
        hooks = (
            hook(one, "b.example.org", reinvocationPolicy="IfNeeded", rules=[rule(operations=("CREATE",))]),
            hook(two, "a.example.org", admissionReviewVersions=["v1beta1"], rules=[rule(operations=("CREATE",))]),
        )
        with registered(api, "mutating", "mutating", namespace, *hooks):
            created = api.post(maps, json={"metadata": {"generateName": "m-"}, "data": {"x": "y"}}).json()
        assert created["data"] == {"x": "y", "first": "2", "second": "1"}
        assert len(two.requests) == 1
        requested = one.requests[0].object["request"]
        assert "name" not in requested
        assert "uid" not in requested["object"]["metadata"]
        assert two.requests[0].object["apiVersion"] == "admission.k8s.io/v1beta1"
        assert api.get(f"{maps}/{created['metadata']['name']}").json()["data"] == created["data"]


def test_mutated_object_is_defaulted_and_validated(api: httpx.Client, namespace: str) -> None:
    def verdict(asked: Obj) -> Obj:
        container = {"name": "extra" if asked["name"] == "good" else "", "image": "i"}
        return patch({"op": "add", "path": "/spec/containers/-", "value": container})

    pods = f"/api/v1/namespaces/{namespace}/pods"
    with webhook(verdict) as server:
        config = hook(server, rules=[rule("pods", operations=("CREATE",))])
        with registered(api, "mutating", "pods", namespace, config):
            created = api.post(pods, json=pod("good")).json()
            assert created["spec"]["containers"][1]["terminationMessagePath"] == "/dev/termination-log"
            rejected = api.post(pods, json=pod("bad"))
            assert rejected.status_code == 422
            assert "spec.containers[1].name: Required value" in rejected.json()["message"]


def test_failure_policy_for_unreachable_webhook(api: httpx.Client, namespace: str, maps: str) -> None:
    port = free_port()
    config = {"url": f"https://127.0.0.1:{port}/x"}
    ignored = {"name": "off.example.org", "clientConfig": config, "rules": [rule()], "failurePolicy": "Ignore"}
    with registered(api, "validating", "absent", namespace, ignored):
        assert api.post(maps, json=config_map("a")).status_code == 201
    with registered(api, "validating", "absent", namespace, {**ignored, "failurePolicy": "Fail"}):
        rejected = api.post(maps, json=config_map("b"))
        assert rejected.status_code == 500
        assert rejected.json()["message"] == (
            'Internal error occurred: failed calling webhook "off.example.org": failed to call webhook: '
            f'Post "https://127.0.0.1:{port}/x?timeout=10s": dial tcp 127.0.0.1:{port}: connect: connection refused'
        )


def test_dry_runs_are_only_for_webhooks_without_side_effects(api: httpx.Client, namespace: str, maps: str) -> None:
    with webhook(allow, "v1beta1") as server:
        config = hook(server, sideEffects="NoneOnDryRun", admissionReviewVersions=["v1beta1"])
        with registered(api, "validating", "dry", namespace, config):
            assert api.post(f"{maps}?dryRun=All", json=config_map("a")).status_code == 201
            requested = server.requests[-1].object["request"]
            assert requested["dryRun"] is True
            assert requested["options"]["dryRun"] == ["All"]


def test_selectors_exclude_objects(api: httpx.Client, namespace: str, maps: str) -> None:
    selector = {"matchLabels": {"seen": "yes"}}
    with (
        webhook(allow) as server,
        registered(api, "validating", "chosen", namespace, hook(server, objectSelector=selector)),
    ):
        assert api.post(maps, json=config_map("a")).status_code == 201
        assert not server.requests
        api.patch(f"{maps}/a", json={"metadata": {"labels": {"seen": "yes"}}}, headers=MERGE)
        assert len(server.requests) == 1
        api.patch(f"{maps}/a", json={"metadata": {"labels": None}}, headers=MERGE)  # only the old object has the label
        assert len(server.requests) == 2
        other = api.post("/api/v1/namespaces/default/configmaps", json=config_map(namespace))
        assert other.status_code == 201
        assert len(server.requests) == 2


def test_another_version_of_a_resource_is_converted(api: httpx.Client, namespace: str) -> None:
    path = f"namespaces/{namespace}/horizontalpodautoscalers"
    spec = {"maxReplicas": 3, "scaleTargetRef": {"kind": "Deployment", "name": "d", "apiVersion": "apps/v1"}}
    body = {"metadata": {"name": "h"}, "spec": {**spec, "targetCPUUtilizationPercentage": 50}}

    def verdict(asked: Obj) -> Obj:
        return patch({"op": "replace", "path": "/spec/maxReplicas", "value": 7})

    only_v2 = {**rule("horizontalpodautoscalers", "autoscaling"), "apiVersions": ["v2"]}
    with webhook(verdict) as server:
        with registered(api, "mutating", "converted", namespace, hook(server, rules=[only_v2])):
            created = api.post(f"/apis/autoscaling/v1/{path}", json=body).json()
        assert created["spec"]["maxReplicas"] == 7
        assert created["spec"]["targetCPUUtilizationPercentage"] == 50
        requested = server.requests[0].object["request"]
        assert (requested["kind"]["version"], requested["requestKind"]["version"]) == ("v2", "v1")
        assert requested["object"]["apiVersion"] == "autoscaling/v2"
        assert requested["object"]["spec"]["metrics"][0]["resource"]["name"] == "cpu"
        api.delete(f"/apis/autoscaling/v1/{path}/h")
        with registered(api, "mutating", "exact", namespace, hook(server, rules=[only_v2], matchPolicy="Exact")):
            assert api.post(f"/apis/autoscaling/v1/{path}", json=body).json()["spec"]["maxReplicas"] == 3


@pytest.mark.parametrize("served", [True, False])
def test_custom_resources_are_mutated_in_rule_version(api: httpx.Client, namespace: str, served: bool) -> None:
    group = establish(api, definition(version("v1"), {**version("v2", storage=False), "served": served}))

    def verdict(asked: Obj) -> Obj:
        return patch(
            {"op": "add", "path": "/spec/color", "value": asked["kind"]["version"]},
            {"op": "add", "path": "/spec/unknown", "value": 1},
        )

    only_v2 = {**rule("crontabs", group), "apiVersions": ["v2"]}
    with webhook(verdict) as server, registered(api, "mutating", "custom", namespace, hook(server, rules=[only_v2])):
        created = api.post(collection(group, namespace), json=crontab(group, "c"))
    assert created.status_code == 201, created.text
    assert created.json()["apiVersion"] == f"{group}/v1"
    assert created.json()["spec"] == {"cron": "* * * * *", "color": "v2", "replicas": 1}
    assert server.requests[0].object["request"]["object"]["apiVersion"] == f"{group}/v2"


@pytest.mark.parametrize("seen", ["v1", "v2"])
def test_a_null_from_a_webhook_is_there_until_a_custom_object_is_stored(
    api: httpx.Client, namespace: str, seen: str
) -> None:
    """Webhooks in Go send back whole objects with nulls for what is not set, also for required fields (Tekton's do)."""
    source = {"x-kubernetes-preserve-unknown-fields": True}
    part = {"type": "object", "required": ["source"], "properties": {"source": source, "text": {"type": "string"}}}
    kinds = [version(name, storage=name == "v1", spec=part) for name in ("v1", "v2")]
    for kind in kinds:
        kind["schema"]["openAPIV3Schema"]["properties"]["status"] = part
        del kind["subresources"]["scale"], kind["selectableFields"]
    group = establish(api, definition(*kinds))

    def verdict(asked: Obj) -> Obj:
        whole = {"text": "a", "source": None, "unknown": 1}
        return patch({"op": "add", "path": "/status" if asked.get("subResource") else "/spec", "value": whole})

    url = collection(group, namespace)
    rules = [rule(resource, group, apiVersions=[seen]) for resource in ("crontabs/*", "crontabs")]
    with webhook(verdict) as server, registered(api, "mutating", "nulls", namespace, hook(server, rules=rules)):
        created = api.post(url, json=crontab(group, "c"))
        assert created.json().get("spec") == {"text": "a"}, created.text
        noted = api.put(f"{url}/c/status", json=created.json())
        assert noted.json().get("status") == {"text": "a"}, noted.text
        assert api.get(f"{url}/c").json() == noted.json()


def test_subresources_and_connections(api: httpx.Client, namespace: str) -> None:
    deployments = f"/apis/apps/v1/namespaces/{namespace}/deployments"
    template = {"metadata": {"labels": {"a": "b"}}, "spec": pod("x")["spec"]}
    body = {"metadata": {"name": "d"}, "spec": {"selector": {"matchLabels": {"a": "b"}}, "template": template}}

    def verdict(asked: Obj) -> Obj:
        if asked["kind"]["kind"] == "Scale":
            return {"allowed": asked["object"]["spec"]["replicas"] < 5}
        return {"allowed": asked["operation"] != "CONNECT", "status": {"message": "attaching is not allowed"}}

    with webhook(verdict) as server:
        rules = [rule("deployments/scale", "apps"), rule("pods/attach", operations=("CONNECT",)), rule("pods/eviction")]
        with registered(api, "validating", "subs", namespace, hook(server, rules=rules)):
            assert api.post(deployments, json=body).status_code == 201
            assert not server.requests
            assert api.patch(f"{deployments}/d/scale", json={"spec": {"replicas": 2}}, headers=MERGE).status_code == 200
            requested = server.requests[0].object["request"]
            assert (requested["subResource"], requested["resource"]["resource"]) == ("scale", "deployments")
            assert requested["oldObject"]["kind"] == "Scale"
            assert api.patch(f"{deployments}/d/scale", json={"spec": {"replicas": 5}}, headers=MERGE).status_code == 400
            pods = f"/api/v1/namespaces/{namespace}/pods"
            api.post(pods, json=pod("p"))
            rejected = api.post(f"{pods}/p/attach?stdin=true&container=c")
            assert "attaching is not allowed" in rejected.json()["message"]
            requested = server.requests[-1].object["request"]
            assert requested["object"] == {
                "kind": "PodAttachOptions",
                "apiVersion": "v1",
                "stdin": True,
                "container": "c",
            }
            eviction = {
                "apiVersion": "policy/v1",
                "kind": "Eviction",
                "metadata": {"name": "p", "namespace": namespace},
            }
            assert api.post(f"{pods}/p/eviction", json=eviction).status_code == 201
            assert server.requests[-1].object["request"]["object"]["kind"] == "Eviction"


def test_tokens_and_evictions_are_as_a_webhook_leaves_them(api: httpx.Client, namespace: str) -> None:
    def verdict(asked: Obj) -> Obj:
        if asked["kind"]["kind"] == "TokenRequest":
            return patch({"op": "add", "path": "/spec/expirationSeconds", "value": 700})
        return patch({"op": "add", "path": "/deleteOptions", "value": {"dryRun": ["All"]}})

    place = f"/api/v1/namespaces/{namespace}"
    api.post(f"{place}/serviceaccounts", json={"metadata": {"name": "a"}})
    api.post(f"{place}/pods", json=pod("p"))
    rules = [rule("serviceaccounts/token"), rule("pods/eviction")]
    with webhook(verdict) as server, registered(api, "mutating", "subs", namespace, hook(server, rules=rules)):
        assert api.post(f"{place}/serviceaccounts/a/token", json={}).json()["spec"]["expirationSeconds"] == 700
        assert api.post(f"{place}/pods/p/eviction", json={"metadata": {"name": "p"}}).status_code == 201
        assert api.get(f"{place}/pods/p").status_code == 200


def test_a_webhook_sees_the_options_of_a_token_request(api: httpx.Client, namespace: str) -> None:
    accounts = f"/api/v1/namespaces/{namespace}/serviceaccounts"
    api.post(accounts, json={"metadata": {"name": "a"}})
    rules = [rule("serviceaccounts/token")]
    with (
        webhook(lambda asked: {"allowed": True}) as server,
        registered(api, "validating", "options", namespace, hook(server, rules=rules)),
    ):
        assert api.post(f"{accounts}/a/token?fieldManager=me&dryRun=All", json={}).status_code == 201
        options = server.requests[-1].object["request"]["options"]
    assert (options.get("fieldManager"), options.get("dryRun")) == ("me", ["All"])


def test_conditions_find_an_empty_uid_in_the_request(api: httpx.Client, namespace: str) -> None:
    conditions = [{"name": "uid", "expression": "dyn(request).uid == '' && has(dyn(request).object)"}]
    with (
        webhook(lambda asked: {"allowed": True}) as server,
        registered(
            api, "validating", "uid", namespace, hook(server, rules=[rule("secrets")], matchConditions=conditions)
        ),
    ):
        assert api.post(f"/api/v1/namespaces/{namespace}/secrets", json={"metadata": {"name": "a"}}).status_code == 201
        assert server.requests[-1].object["request"]["uid"]


def test_webhooks_never_decide_about_webhooks(api: httpx.Client) -> None:
    everything = {**rule("*/*"), "apiGroups": ["*"]}
    refuse = {"name": "never.example.org", "clientConfig": {"url": "https://127.0.0.1:1/"}, "rules": [everything]}
    only = {"matchConditions": [], "objectSelector": {"matchLabels": {"only": "me"}}, "namespaceSelector": {}}
    name = "circular"
    body = {
        "metadata": {"name": name, "labels": {"only": "me"}},
        "webhooks": [{**refuse, **only, "sideEffects": "None", "admissionReviewVersions": ["v1"]}],
    }
    path = f"{REGISTRATION}/validatingwebhookconfigurations"
    assert api.post(path, json=body).status_code == 201
    caught_up(api)
    labelled = {"metadata": {"name": "circular", "labels": {"only": "me"}}}
    assert api.post("/api/v1/namespaces", json=labelled).status_code == 500
    assert api.patch(f"{path}/{name}", json={"metadata": {"annotations": {"a": "b"}}}, headers=MERGE).status_code == 200
    assert api.delete(f"{path}/{name}").status_code == 200


def test_managed_fields_corrupted_by_webhook_are_restored(api: httpx.Client, namespace: str, maps: str) -> None:
    """Old ones drop the parts of managedFields that they do not know."""
    entry = "/metadata/managedFields/0"
    spoil = patch(*({"op": "remove", "path": f"{entry}/{name}"} for name in ("apiVersion", "fieldsType", "fieldsV1")))
    with webhook(lambda asked: spoil) as server, registered(api, "mutating", "old", namespace, hook(server)):
        created = api.post(f"{maps}?fieldManager=me", json=config_map("m", a="1"))
        assert "managedFields was in an invalid state after admission" in created.headers["warning"]
        (kept,) = created.json()["metadata"]["managedFields"]
        assert (kept["manager"], kept["apiVersion"], kept["fieldsV1"]) == ("me", "v1", {"f:data": {".": {}, "f:a": {}}})


def test_webhooks_apply_to_reviews(api: httpx.Client, namespace: str) -> None:
    deny = {"allowed": False, "status": {"message": "not here"}}
    reviews = rule("localsubjectaccessreviews", "authorization.k8s.io")
    hooked = webhook(lambda asked: deny)
    with hooked as server, registered(api, "validating", "reviews", namespace, hook(server, rules=[reviews])):
        body = {"spec": {"user": "anna", "resourceAttributes": {"namespace": namespace, "verb": "get"}}}
        path = f"/apis/authorization.k8s.io/v1/namespaces/{namespace}/localsubjectaccessreviews"
        assert "not here" in api.post(path, json=body).json()["message"]
        requested = server.requests[-1].object["request"]
        assert (requested["operation"], requested["object"]["spec"]["user"]) == ("CREATE", "anna")
