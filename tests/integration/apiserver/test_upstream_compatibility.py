"""For the same requests as upstream's server: the same code, reason and end of the message."""

from __future__ import annotations

from typing import Any

import httpx
import pytest

from tests.integration.components import ApiServer, caught_up

MAPS = "/api/v1/namespaces/default/configmaps"
ACCOUNTS = "/api/v1/namespaces/default/serviceaccounts"
PODS = "/api/v1/namespaces/default/pods"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
REVIEWS = "/apis/authorization.k8s.io/v1"
MERGE, STRATEGIC = "application/merge-patch+json", "application/strategic-merge-patch+json"
APPLY = "application/apply-patch+yaml"
DEPLOYMENT = {
    "metadata": {"name": "words"},
    "spec": {
        "selector": {"matchLabels": {"a": "b"}},
        "template": {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "a", "image": "x"}]}},
    },
}


@pytest.fixture(scope="module", autouse=True)
def objects(server: ApiServer) -> None:
    with server.http() as api:
        named = {"metadata": {"name": "words"}}
        pod = {**named, "spec": {"containers": [{"name": "a", "image": "x"}], "serviceAccountName": "words"}}
        going = {"metadata": {"name": "going", "finalizers": ["a.b/c"]}}
        for path, obj in ((MAPS, named), (MAPS, going), (ACCOUNTS, named), (DEPLOYMENTS, DEPLOYMENT), (PODS, pod)):
            assert api.post(path, json=obj).status_code == 201
        assert api.delete(f"{MAPS}/going").status_code == 200


@pytest.mark.parametrize(
    ("method", "path", "media", "body", "code", "reason", "message"),
    [
        ("POST", MAPS, "", {"metadata": {"name": "a", "resourceVersion": "5"}}, 400, "BadRequest",
         "resourceVersion should not be set on objects to be created"),
        ("PATCH", f"{MAPS}/words?fieldManager=me", APPLY, {"apiVersion": "v1", "kind": "ConfigMap", "nope": 1}, 400,
         "BadRequest", ".nope: field not declared in schema"),
        ("PATCH", f"{MAPS}/new?fieldManager=me", APPLY, {"apiVersion": "v1", "kind": "ConfigMap"}, 400, "BadRequest",
         "the name of the object (new based on URL) was undeterminable: name must be provided"),
        ("POST", MAPS, "", {"metadata": {"name": "words", "generateName": "w"}}, 409, "AlreadyExists",
         'configmaps "words" already exists, the server was not able to generate a unique name for the object'),
        ("PATCH", f"{MAPS}/going", MERGE, {"metadata": {"finalizers": ["a.b/d", "a.b/c"]}}, 422, "Invalid",
         'if the object is being deleted, found new finalizers []string{"a.b/d"}'),
        ("PATCH", f"{DEPLOYMENTS}/words/scale", MERGE, {"metadata": {"uid": "x"}}, 409, "Conflict",
         'Operation cannot be fulfilled on deployments/scale.apps "words": Precondition failed: UID in '),
        ("POST", f"{PODS}/words/eviction", "",
         {"metadata": {"name": "words"}, "deleteOptions": {"preconditions": {"uid": "x"}}}, 409, "Conflict",
         'Operation cannot be fulfilled on Pod "words": '),
        ("PATCH", f"{DEPLOYMENTS}/words", STRATEGIC, {"spec": {"$patch": "x"}}, 400, "BadRequest",
         'unknown patch type: x in map: {"$patch":"x"}'),
        ("PATCH", f"{DEPLOYMENTS}/words", STRATEGIC, {"spec": {"replicas": "3"}}, 422, "Invalid",
         'patch: Invalid value: "{\\"spec\\":{\\"replicas\\":\\"3\\"}}": json: cannot unmarshal string'),
        ("PATCH", f"{DEPLOYMENTS}/words", STRATEGIC,
         {"spec": {"template": {"spec": {"$setElementOrder/containers": [{"name": "a"}], "$retainKeys": ["containers"],
                                         "containers": [{"name": "a", "command": 1}]}}}}, 422, "Invalid",
         '\\"command\\":1}]}}}}": cannot restore slice from int64'),
        ("PATCH", f"{MAPS}/words", STRATEGIC, {"metadata": {"labels": "x"}}, 422, "Invalid",
         "cannot restore map from string"),
        ("PATCH", f"{DEPLOYMENTS}/words", STRATEGIC, {"spec": -0.0}, 422, "Invalid",
         'patch: Invalid value: "{\\"spec\\":-0.0}": json: cannot unmarshal number'),
        ("PATCH", f"{MAPS}/words", "application/json", {}, 415, "UnsupportedMediaType", "415: Unsupported Media Type"),
        ("POST", DEPLOYMENTS, "", {"metadata": {}, "spec": {}}, 422, "Invalid",
         "spec.template.spec.containers: Required value]"),
        ("POST", "/api/v1/namespaces/default/services", "", {"metadata": {}, "spec": {"ports": [{"port": 80}]}}, 422,
         "Invalid", "metadata.name: Required value: name or generateName is required"),
        ("POST", DEPLOYMENTS, "", {**DEPLOYMENT, "apiVersion": "apps/v2", "kind": "Deployment"}, 400, "BadRequest",
         'no kind "Deployment" is registered for version "apps/v2"'),
        ("DELETE", f"{DEPLOYMENTS}/words", "", {"preconditions": {"resourceVersion": "1"}}, 409, "Conflict",
         "the ResourceVersion in the precondition (1) does not match"),
        ("PATCH", f"{MAPS}/words", MERGE, {"metadata": {"uid": "x", "deletionGracePeriodSeconds": 5}}, 422, "Invalid",
         "metadata.deletionGracePeriodSeconds: Invalid value: 5: field is immutable]"),
        ("POST", "/api/v1/namespaces/default/bindings", "", {"metadata": {"name": "a/b"}, "target": {"name": "n"}}, 400,
         "BadRequest", "Name parameter invalid: \"a/b\": may not contain '/'"),
        ("POST", "/api/v1/namespaces/default/bindings", "", {"target": {"name": "n"}}, 400, "BadRequest",
         "Name parameter required."),
        ("PATCH", f"{MAPS}/words", MERGE, {"metadata": {"uid": "x", "managedFields": [{}]}}, 422, "Invalid",
         'ConfigMap "words" is invalid: metadata.uid: Invalid value: "x": field is immutable'),
        ("PATCH", f"{MAPS}/words", MERGE, {"metadata": {"uid": "x", "resourceVersion": "1"}}, 409, "Conflict",
         "the object has been modified; please apply your changes to the latest version and try again"),
        ("PATCH", f"{MAPS}/new?fieldManager=me", APPLY, {"apiVersion": "v1", "kind": "ConfigMap", "nope": 1}, 400,
         "BadRequest", ".nope: field not declared in schema"),
        ("PATCH", f"{MAPS}/new?fieldManager=me", APPLY,
         {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"uid": "x"}}, 409, "Conflict",
         "uid mismatch: the provided object specified uid x, and no existing object was found"),
        ("PATCH", f"{MAPS}/words?fieldManager=me", APPLY, {"apiVersion": "v1", "kind": 7}, 400, "BadRequest",
         "invalid object type: /v1, Kind="),
        ("PATCH", f"{MAPS}/words?fieldManager=me", APPLY,
         {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"managedFields": [{"nope": 1}]}}, 400, "BadRequest",
         "metadata.managedFields must be nil"),
        ("PATCH", f"{MAPS}/words?fieldManager=me", APPLY,
         {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"managedFields": [1]}}, 400, "BadRequest",
         ".metadata.managedFields[0]: expected map, got 1"),
        ("PATCH", f"{DEPLOYMENTS}/words?fieldManager=me", APPLY,
         {"apiVersion": "apps/v1", "kind": "Deployment", "spec": {"strategy": {"rollingUpdate": {"maxSurge": {}}}}},
         400, "BadRequest", "json: cannot unmarshal object into Go struct field RollingUpdateDeployment.spec.strategy"),
        ("GET", "/api/v1/namespaces/default/events/x?resourceVersion=x", "", None, 400, "BadRequest",
         'invalid resource version: resourceVersion: Invalid value: "x": strconv.ParseUint: parsing "x": invalid '
         "syntax"),
        ("GET", "/api/v1/componentstatuses?resourceVersionMatch=Exact", "", None, 422, "Invalid",
         "resourceVersionMatch is forbidden unless resourceVersion is provided"),
        ("PUT", f"{MAPS}/words", "", {"metadata": {"namespace": "x"}}, 400, "BadRequest",
         "the namespace of the provided object does not match the namespace sent on the request"),
        ("PATCH", f"{DEPLOYMENTS}/words", STRATEGIC, {"apiVersion": 0}, 422, "Invalid",
         "json: cannot unmarshal number into Go struct field Deployment.apiVersion of type string"),
        ("PATCH", f"{MAPS}/words?fieldManager=me", APPLY,
         {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": ""}}, 400, "BadRequest",
         "(words based on URL) was undeterminable: name must be provided"),
        ("PATCH", f"{MAPS}/words", MERGE, {"metadata": {"uid": "x", "labels": {"a": "-"}, "finalizers": ["a"]}}, 422,
         "Invalid", "name is neither a standard finalizer name nor is it fully qualified]"),
        ("PUT", "/api/v1/namespaces/default/events/new", "", {"metadata": {"name": "new", "uid": "x"}}, 409, "Conflict",
         "UID in precondition: x, UID in object meta: "),
        ("GET", "/api/v1/componentstatuses?fieldSelector=a%3Db", "", None, 400, "BadRequest",
         '"a" is not a known field selector: only "metadata.name", "metadata.namespace"'),
        ("POST", "/api/v1/namespaces/default/services", "", {"spec": {"clusterIP": "a"}}, 422, "Invalid",
         'Service "" is invalid: spec.clusterIPs[0]: Invalid value: "a": must be a valid IP address, (e.g. 10.9.8.7 or '
         "2001:db8::ffff)"),
        ("DELETE", f"{MAPS}/words", "", {"preconditions": {"uid": "x"}}, 409, "Conflict",
         "The object might have been deleted and then recreated"),
        ("DELETE", f"{MAPS}/words", "", {"preconditions": {"uid": ""}}, 409, "Conflict",
         "The object might have been deleted and then recreated"),
        ("GET", f"{MAPS}?labelSelector=a%3Db%3Dc&resourceVersionMatch=Exact", "", None, 400, "BadRequest",
         "found '=', expected: ',' or 'end of string'"),
        ("DELETE", f"{MAPS}/words", "", {"orphanDependents": "x"}, 400, "BadRequest",
         "json: cannot unmarshal string into Go struct field DeleteOptions.orphanDependents of type bool"),
        ("PUT", f"{REVIEWS}/selfsubjectaccessreviews/x", "", {}, 404, "NotFound",
         "the server could not find the requested resource"),
        ("POST", f"{REVIEWS}/namespaces/default/localsubjectaccessreviews", "", {"metadata": {"namespace": "other"}},
         400, "BadRequest", "the namespace of the provided object does not match the namespace sent on the request"),
        ("GET", f"{MAPS}?labelSelector=a%3Db%3Dc&resourceVersion=x", "", None, 400, "BadRequest",
         "found '=', expected: ',' or 'end of string'"),
        ("GET", f"{MAPS}?continue=x", "", None, 400, "BadRequest", "invalid continue token"),
        ("PATCH", f"{MAPS}/words?fieldManager=me", APPLY, {"apiVersion": "v1", "kind": "ConfigMap", "metadata":
         {"name": "b"}}, 400, "BadRequest", "the name of the object (b) does not match the name on the URL (words)"),
        ("GET", f"{MAPS}/words?resourceVersion=x", "", None, 400, "BadRequest",
         'strconv.ParseUint: parsing "x": invalid syntax'),
        ("PUT", f"{MAPS}/words", "", {"metadata": {"name": "words", "resourceVersion": "x"}}, 400, "BadRequest",
         'strconv.ParseUint: parsing "x": invalid syntax'),
        ("PUT", f"{MAPS}/words", "", {"metadata": {"name": "words", "resourceVersion": "18446744073709551616"}}, 400,
         "BadRequest", 'strconv.ParseUint: parsing "18446744073709551616": value out of range'),
        ("PATCH", f"{MAPS}/new?fieldManager=me", APPLY,
         {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "new", "resourceVersion": "x"}}, 400,
         "BadRequest", 'strconv.ParseUint: parsing "x": invalid syntax'),
        ("PUT", f"{DEPLOYMENTS}/words/scale", "", {}, 400, "BadRequest",
         "the name of the object (words based on URL) was undeterminable: name must be provided"),
        ("PATCH", f"{DEPLOYMENTS}/words/scale", "application/merge-patch+json", {"metadata": {"name": "b"}}, 400,
         "BadRequest", "the name of the object (b) does not match the name on the URL (words)"),
        ("PUT", f"{MAPS}/words", "", {"metadata": {"name": "words", "deletionGracePeriodSeconds": 5}}, 422, "Invalid",
         "metadata.deletionGracePeriodSeconds: Invalid value: 5: field is immutable"),
        ("PATCH", f"{MAPS}/words", MERGE, {"apiVersion": None}, 400, "BadRequest",
         "the name of the object (words based on URL) was undeterminable: name must be provided"),
        ("PATCH", f"{MAPS}/words?fieldValidation=Strict", MERGE, {"apiVersion": None}, 422, "Invalid",
         'strict decoding error: unknown field "metadata"'),
        ("PATCH", f"{MAPS}/words", MERGE, {"apiVersion": None, "kind": "Map"}, 422, "Invalid",
         'no kind "Map" is registered for the internal version of group ""'),
        ("PATCH", f"{MAPS}/words", MERGE, {"kind": {}}, 422, "Invalid",
         "json: cannot unmarshal object into Go struct field .kind of type string"),
        ("PATCH", f"{MAPS}/words", MERGE, {"apiVersion": "v2"}, 422, "Invalid",
         'no kind "ConfigMap" is registered for version "v2"'),
        ("PATCH", f"{MAPS}/words", STRATEGIC, {"apiVersion": 5}, 422, "Invalid",
         'patch: Invalid value: "{\\"apiVersion\\":5}": json: cannot unmarshal number'),
        ("PATCH", f"{MAPS}/words", "application/json-patch+json", [1], 400, "BadRequest",
         "json: cannot unmarshal number into Go value of type handlers.jsonPatchOp"),
        ("GET", "/api/v1/componentstatuses/x", "", None, 404, "NotFound", 'componentstatus "x" not found'),
    ],
)  # fmt: skip
def test_error_messages_match_upstream(
    api: httpx.Client, method: str, path: str, media: str, body: Any, code: int, reason: str | None, message: str
) -> None:
    response = api.request(method, path, json=body, headers={"content-type": media or "application/json"})
    output = response.json()
    assert (response.status_code, output.get("reason")) == (code, reason), output
    assert message in output["message"], output["message"]


def test_lease_rejects_unconditional_update(api: httpx.Client) -> None:
    path = "/apis/coordination.k8s.io/v1/namespaces/default/leases/words"
    lease = {"metadata": {"name": "words"}, "spec": {"holderIdentity": "me"}}
    assert api.put(path, json=lease).status_code == 201
    problem = "metadata.resourceVersion: Invalid value: 0: must be specified for an update"
    expected_message = f'leases.coordination.k8s.io "words" is invalid: {problem}'
    assert api.put(path, json=lease).json()["message"] == expected_message
    none = {"metadata": {"name": "words", "resourceVersion": "0"}}
    assert api.put(path, json=none).json()["message"] == expected_message
    media = {"content-type": "application/json-patch+json"}
    for metadata in ({"name": "words"}, {"name": "words", "uid": "other"}):
        patch = [{"op": "replace", "path": "/metadata", "value": metadata}]
        assert api.patch(path, json=patch, headers=media).json()["message"] == expected_message
    whole = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease"}
    for revision in ("", None, "0", "00"):
        applied = {**whole, "metadata": {"name": "words", "resourceVersion": revision}}
        response = api.patch(f"{path}?fieldManager=me", json=applied, headers={"content-type": APPLY})
        assert response.json()["message"] == expected_message
    applied = {**whole, "metadata": {"name": "words"}}
    assert api.patch(f"{path}?fieldManager=me", json=applied, headers={"content-type": APPLY}).status_code == 200


def test_duplicate_yaml_keys_report_line_numbers(api: httpx.Client) -> None:
    body = (
        '{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "words"}, "data": {"a": "", "a": "",\n"a": ""}}'
    )
    lines = ['line 1: key "a" already set in map', 'line 2: key "a" already set in map']
    output = "\n  ".join(["yaml: unmarshal errors:", *lines])
    applied = {"content-type": APPLY}
    rejected = api.patch(f"{MAPS}/words?fieldManager=me&fieldValidation=Strict", content=body, headers=applied).json()
    assert rejected["message"] == f"error strict decoding YAML: error converting YAML to JSON: {output}"
    created = api.post(
        f"{MAPS}?fieldValidation=Strict", content=body, headers={"content-type": "application/yaml"}
    ).json()
    assert created["message"].endswith(f"strict decoding error: {output}")
    accepted = api.patch(f"{MAPS}/words?fieldManager=me&dryRun=All", content=body, headers=applied)
    assert [line in accepted.headers["warning"].replace("\\", "") for line in lines] == [True, True]


@pytest.mark.parametrize("revision", ["0", "", "x"])
def test_create_ignores_invalid_resource_version(api: httpx.Client, revision: str) -> None:
    created = api.post(MAPS, json={"metadata": {"generateName": "a-", "resourceVersion": revision, "generation": 7}})
    assert created.status_code == 201
    assert created.json()["metadata"]["resourceVersion"].isdigit()
    assert created.json()["metadata"]["generation"] == 7


def test_a_dry_run_may_name_a_resource_version(api: httpx.Client) -> None:
    """So that an exported manifest can be tried."""
    sent = {"metadata": {"name": "dry", "resourceVersion": "5"}}
    assert api.post(f"{MAPS}?dryRun=All", json=sent).status_code == 201
    assert api.post(MAPS, json=sent).status_code == 400


def test_first_request_sets_namespace_deletion_policy(api: httpx.Client) -> None:
    path = "/api/v1/namespaces/decided"
    api.post("/api/v1/namespaces", json={"metadata": {"name": "decided"}})
    for policy in ("Foreground", "Orphan", "Background"):
        gone = api.request("DELETE", path, json={"propagationPolicy": policy}).json()
        assert gone["metadata"]["finalizers"] == ["foregroundDeletion"]


def test_reviews_report_requester_and_request(api: httpx.Client) -> None:
    spec = {"user": "joe", "resourceAttributes": {"namespace": "default", "verb": "get", "resource": "pods"}}
    requested = api.post(f"{REVIEWS}/namespaces/default/localsubjectaccessreviews?fieldManager=me", json={"spec": spec})
    spec = {"user": "joe", "nonResourceAttributes": {"path": "/", "verb": "get"}}
    accepted = api.post(f"{REVIEWS}/subjectaccessreviews", json={"metadata": {"uid": "x"}, "spec": spec})
    assert "uid" not in accepted.json()["metadata"]
    metadata = requested.json()["metadata"]
    assert metadata["namespace"] == "default"
    (entry,) = metadata["managedFields"]
    assert entry["manager"] == "me"
    assert entry["fieldsV1"]["f:spec"]["f:user"] == {}
    account = "/api/v1/namespaces/default/serviceaccounts"
    api.post(account, json={"metadata": {"name": "words"}})
    (entry,) = api.post(f"{account}/words/token", json={}).json()["metadata"]["managedFields"]
    assert (entry["subresource"], entry["fieldsV1"]) == ("token", {"f:spec": {"f:expirationSeconds": {}}})


def test_missing_user_agent_is_unknown_manager(api: httpx.Client) -> None:
    created = api.post(MAPS, json={"metadata": {"name": "nameless"}, "data": {"a": "b"}}, headers={"user-agent": ""})
    assert created.json()["metadata"]["managedFields"][0]["manager"] == "unknown"


@pytest.mark.parametrize("kind", ["resourceclaims", "resourceclaimtemplates"])
def test_admin_access_to_devices_is_for_namespaces_marked_for_it(api: httpx.Client, namespace: str, kind: str) -> None:
    request = {"name": "r", "exactly": {"deviceClassName": "gpu", "adminAccess": True}}
    spec: Any = {"devices": {"requests": [request]}}
    claim = {"metadata": {"name": "c"}, "spec": spec if kind == "resourceclaims" else {"spec": spec}}
    path = f"/apis/resource.k8s.io/v1/namespaces/{namespace}/{kind}"
    rejected = api.post(path, json=claim)
    assert rejected.status_code == 422
    (cause,) = rejected.json()["details"]["causes"]
    assert cause["field"] == "spec.devices.requests[0].adminAccess"
    causes = api.post(path, json={**claim, "metadata": {"name": "c_"}}).json()["details"]["causes"]
    assert [cause["field"] for cause in causes] == [cause["field"], "metadata.name"]
    label = {"resource.kubernetes.io/admin-access": "true"}
    merge = {"content-type": "application/merge-patch+json"}
    api.patch(f"/api/v1/namespaces/{namespace}", json={"metadata": {"labels": label}}, headers=merge)
    caught_up(api)
    assert api.post(path, json=claim).status_code == 201


def test_budgets_and_events_may_have_names_that_others_may_not(api: httpx.Client, namespace: str) -> None:
    budgets = f"/apis/policy/v1/namespaces/{namespace}/poddisruptionbudgets"
    events = f"/api/v1/namespaces/{namespace}/events"
    about = {"involvedObject": {"namespace": namespace}}
    for path, more in ((budgets, {"spec": {}}), (events, about)):
        assert api.post(path, json={"metadata": {"name": "My_App"}, **more}).status_code == 201
        rejected = api.post(path, json={"metadata": {"name": "a%b"}, **more})
        assert rejected.json()["message"].endswith("metadata.name: Invalid value: \"a%b\": may not contain '%'")


def test_a_namespace_has_the_name_it_was_given_in_a_label(api: httpx.Client) -> None:
    """NetworkPolicies and webhooks select namespaces by this label."""
    metadata = api.post("/api/v1/namespaces", json={"metadata": {"generateName": "made-"}}).json()["metadata"]
    assert metadata["labels"] == {"kubernetes.io/metadata.name": metadata["name"]}
    going = api.delete(f"/api/v1/namespaces/{metadata['name']}").json()
    assert going["status"] == {"phase": "Terminating"}
    assert "deletionGracePeriodSeconds" not in going["metadata"]


def test_limit_ranges_need_no_name(api: httpx.Client) -> None:
    created = api.post("/api/v1/namespaces/default/limitranges", json={"spec": {"limits": []}})
    assert created.status_code == 201
    assert len(created.json()["metadata"]["name"]) == 36


def test_an_owner_that_is_named_twice_is_stored_once(api: httpx.Client) -> None:
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "words", "uid": "1"}
    created = api.post(MAPS, json={"metadata": {"generateName": "a-", "ownerReferences": [owner, owner]}})
    assert created.json()["metadata"]["ownerReferences"] == [owner]
    assert "ownerReferences contains duplicate entries; API server dedups" in created.headers["warning"]
    assert "duplicate UID(s) observed: 1" in created.headers["warning"]


@pytest.mark.parametrize(
    ("method", "path", "body", "code"),
    [
        ("POST", f"{REVIEWS}/subjectaccessreviews", {"spec": {"user": "a"}}, 422),
        ("POST", f"{REVIEWS}/namespaces/default/localsubjectaccessreviews", {"spec": {"user": "a"}}, 422),
        ("POST", "/apis/authentication.k8s.io/v1/tokenreviews", {"spec": {"token": "a"}}, 201),
        ("POST", f"{ACCOUNTS}/words/token", {}, 201),
        ("POST", "/api/v1/namespaces/default/pods/none/binding", {"target": {"name": "n"}}, 404),
        ("POST", "/api/v1/namespaces/default/bindings", {"target": {"name": "n"}}, 404),
        ("POST", "/api/v1/namespaces/default/pods/none/eviction", {}, 404),
        ("PUT", f"{DEPLOYMENTS}/none/scale", {}, 404),
        ("PUT", f"{DEPLOYMENTS}/words/scale", {"spec": {"replicas": 1}}, 200),
        ("PATCH", f"{DEPLOYMENTS}/words/scale", {}, 200),
        ("PUT", f"{DEPLOYMENTS}/none/status", {}, 404),
        ("PATCH", f"{MAPS}/words", {}, 200),
    ],
)
def test_all_bodies_with_metadata_name_their_owners_once(
    api: httpx.Client, method: str, path: str, body: dict[str, Any], code: int
) -> None:
    """Whether something is stored or not, and also if the request is rejected."""
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "words", "uid": "1"}
    metadata = {"name": "words" if "/words" in path else "none", "ownerReferences": [owner, owner]}
    sent = {"metadata": metadata, **body}
    response = api.request(method, path, json=sent, headers={"content-type": MERGE} if method == "PATCH" else {})
    assert response.status_code == code, response.text
    when = " after mutating admission happens" if method == "PATCH" else ""
    assert f"ownerReferences contains duplicate entries{when}; API server dedups" in response.headers["warning"]


def test_adding_empty_field_takes_atomic_list_ownership(api: httpx.Client) -> None:
    """As upstream, which compares such items with their empty parts, but stores neither."""
    path, name = "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies", {"name": "whole"}
    rule: dict[str, Any] = {"ports": [{"port": 80}]}
    api.post(f"{path}?fieldManager=a", json={"metadata": name, "spec": {"podSelector": {}, "ingress": [rule]}})
    spec = {"podSelector": {}, "ingress": [{**rule, "from": []}], "egress": []}
    changed = api.put(f"{path}/whole?fieldManager=b", json={"metadata": name, "spec": spec}).json()
    owned = {entry["manager"]: entry["fieldsV1"]["f:spec"] for entry in changed["metadata"]["managedFields"]}
    assert owned["b"] == {"f:ingress": {}}
    assert "f:ingress" not in owned["a"]
    assert changed["spec"]["ingress"] == [{"ports": [{"protocol": "TCP", "port": 80}]}]


def test_an_empty_overhead_is_an_overhead_for_admission(api: httpx.Client) -> None:
    spec = {"containers": [{"name": "a", "image": "x"}], "serviceAccountName": "words", "overhead": {}}
    rejected = api.post("/api/v1/namespaces/default/pods", json={"metadata": {"name": "heavy"}, "spec": spec})
    assert rejected.status_code == 403, rejected.text
    assert "Pod Overhead set without corresponding RuntimeClass defined Overhead" in rejected.json()["message"]
    template = {"metadata": {"name": "a"}, "template": {"spec": spec}}
    created = api.post("/api/v1/namespaces/default/podtemplates", json=template)
    assert "overhead" not in created.json()["template"]["spec"]


def test_token_request_returns_metadata(api: httpx.Client) -> None:
    path = f"{ACCOUNTS}/words/token"
    created = api.post(path, json={"metadata": {"labels": {"a": "b"}}}).json()["metadata"]
    assert (created["name"], created["namespace"], created["labels"]) == ("words", "default", {"a": "b"})
    other = api.post(path, json={"metadata": {"namespace": "other"}})
    assert other.status_code == 400
    assert "the namespace of the provided object does not match the namespace sent" in other.json()["message"]


def test_a_change_that_is_taken_back_makes_no_new_version(api: httpx.Client) -> None:
    """Only the finalize subresource changes these finalizers, and no other time is noted for who tried."""
    path, name = "/api/v1/namespaces/unchanged", {"name": "unchanged", "annotations": {"a": "b"}}
    body = {"metadata": name, "spec": {"finalizers": ["kubernetes"]}}
    (mine,) = api.post("/api/v1/namespaces?fieldManager=me", json=body).json()["metadata"]["managedFields"]
    noted: Any = {"f:metadata": {"f:annotations": {"f:a": {}}}}
    entries = [
        {**mine, "manager": "another", "time": "2019-01-01T00:00:00Z", "fieldsV1": noted},
        {**mine, "time": "2020-01-01T00:00:00Z"},
    ]
    before = api.put(path, json={**body, "metadata": {**name, "managedFields": entries}}).json()["metadata"]
    assert before["managedFields"] == entries
    merge = {"content-type": MERGE}
    change = {"spec": {"finalizers": ["a.example/b"]}}
    assert api.patch(f"{path}?fieldManager=me", json=change, headers=merge).json()["metadata"] == before
