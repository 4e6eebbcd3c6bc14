"""Custom resources over HTTP: from the definition to its deletion."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.integration.apiserver.crd_helpers import (
    APPLY,
    DEFINITIONS,
    MERGE,
    SPEC,
    collection,
    condition,
    crontab,
    definition,
    establish,
    version,
    wait_for,
    wait_until_gone,
)
from tests.integration.components import ApiServer, Store, caught_up, start_apiserver

TABLE = {"accept": "application/json;as=Table;g=meta.k8s.io;v=v1"}
AGGREGATED = {"accept": "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"}


def test_objects_are_pruned_defaulted_and_validated(api: httpx.Client, namespace: str) -> None:
    group = establish(api, definition())
    path = collection(group, namespace)
    body = crontab(group, "a", unknown=1, limit="5%", free={"x": {"y": 1}})
    created = api.post(path, json=body | {"status": {"replicas": 9}})
    assert created.status_code == 201
    assert created.headers["warning"] == r'299 - "unknown field \"spec.unknown\""'
    assert created.json()["spec"] == {"cron": "* * * * *", "limit": "5%", "free": {"x": {"y": 1}}, "replicas": 1}
    assert "status" not in created.json()
    assert created.json()["metadata"]["generation"] == 1
    strict = api.post(f"{path}?fieldValidation=Strict", json=crontab(group, "b", unknown=1))
    assert strict.status_code == 400
    assert 'strict decoding error: unknown field "spec.unknown"' in strict.json()["message"]
    quiet = api.post(f"{path}?fieldValidation=Ignore", json=crontab(group, "b", unknown=1))
    assert quiet.status_code == 201
    assert "warning" not in quiet.headers
    bad = api.post(path, json=crontab(group, "c", cron="x", replicas=99, tags=["a", "a"], image=1)).json()
    assert bad["code"] == 422
    assert {cause["field"]: cause["reason"] for cause in bad["details"]["causes"]} == {
        "spec.cron": "FieldValueInvalid",
        "spec.replicas": "FieldValueInvalid",
        "spec.tags[1]": "FieldValueDuplicate",
        "spec.image": "FieldValueTypeInvalid",
    }
    assert 'spec.image in body must be of type string: "integer"' in bad["message"]
    listed = api.post(path, json=crontab(group, "c") | {"metadata": [1]})
    assert listed.status_code == 400
    assert "cannot unmarshal array into Go value of type v1.ObjectMeta" in listed.json()["message"]
    other = api.post(path, json=crontab(group, "c") | {"kind": "Other"})
    assert other.status_code == 422
    assert 'kind: Invalid value: "Other": must be CronTab' in other.json()["message"]


def test_every_verb_works_as_for_built_in_kinds(api: httpx.Client, namespace: str) -> None:
    group = establish(api, definition())
    path = collection(group, namespace)
    for name, color in (("a", "red"), ("b", "blue"), ("c", "red")):
        assert api.post(path, json=crontab(group, name, color=color)).status_code == 201
    assert [item["metadata"]["name"] for item in api.get(f"{path}?fieldSelector=spec.color%3Dred").json()["items"]] == [
        "a",
        "c",
    ]
    assert api.get(f"{path}?fieldSelector=spec.image%3Dx").status_code == 400
    page = api.get(f"{path}?limit=2").json()
    rest = api.get(f"{path}?limit=2&continue={page['metadata']['continue']}").json()
    assert page["kind"] == "CronTabList"
    assert [item["metadata"]["name"] for item in rest["items"]] == ["c"]
    table = api.get(path, headers=TABLE).json()
    assert [column["name"] for column in table["columnDefinitions"]] == ["Name", "Cron", "Replicas", "Age"]
    assert table["rows"][0]["cells"][:3] == ["a", "* * * * *", 1]
    dry = api.patch(f"{path}/a?dryRun=All", json={"spec": {"replicas": 3}}, headers=MERGE)
    assert dry.json()["spec"]["replicas"] == 3
    assert api.get(f"{path}/a").json()["spec"]["replicas"] == 1
    strategic = {"content-type": "application/strategic-merge-patch+json"}
    assert api.patch(f"{path}/a", json={}, headers=strategic).status_code == 415
    body = api.get(f"{path}/a").json()
    del body["metadata"]["resourceVersion"]
    assert api.put(f"{path}/a", json=body).status_code == 422
    assert api.put(f"{path}/none", json={**body, "metadata": {"name": "none"}}).status_code == 404
    query = f"{path}?watch=1&resourceVersion={api.get(path).json()['metadata']['resourceVersion']}&timeoutSeconds=30"
    with api.stream("GET", query) as stream:
        assert api.delete(f"{path}?labelSelector=x%21%3Dy").status_code == 200
        lines = stream.iter_lines()
        events = [json.loads(next(lines)) for _ in range(3)]
    assert {(event["type"], event["object"]["metadata"]["name"]) for event in events} == {
        ("DELETED", "a"),
        ("DELETED", "b"),
        ("DELETED", "c"),
    }


def test_status_and_scale(api: httpx.Client, namespace: str) -> None:
    group = establish(api, definition())
    path = f"{collection(group, namespace)}/a"
    api.post(collection(group, namespace), json={**crontab(group, "a", replicas=2), "status": {"replicas": 5}})
    changed = {
        "status": {"replicas": 2, "labelSelector": "a=b"},
        "spec": {"replicas": 7},
        "metadata": {"labels": {"a": "b"}},
    }
    after = api.patch(f"{path}/status", json=changed, headers=MERGE).json()
    assert (after["spec"]["replicas"], after["status"]["replicas"], after["metadata"]["generation"]) == (2, 2, 1)
    assert api.patch(path, json={"status": {"replicas": 9}}, headers=MERGE).json()["status"]["replicas"] == 2
    scale = api.get(f"{path}/scale").json()
    assert (scale["kind"], scale["spec"], scale["status"]) == (
        "Scale",
        {"replicas": 2},
        {"replicas": 2, "selector": "a=b"},
    )
    scaled = api.patch(f"{path}/scale", json={"spec": {"replicas": 4}}, headers=MERGE)
    assert scaled.json()["spec"] == {"replicas": 4}
    stored = api.get(path).json()
    assert stored["spec"]["replicas"] == 4
    assert stored["metadata"]["generation"] == 2
    owned = {entry.get("subresource", ""): entry["fieldsV1"] for entry in stored["metadata"]["managedFields"]}
    assert owned["scale"] == {"f:spec": {"f:replicas": {}}}
    assert (set(owned[""]), set(owned["status"])) == ({"f:spec"}, {"f:status"})
    assert api.put(f"{path}/scale", json={**scale, "spec": {"replicas": 5}}).status_code == 409
    assert api.get(f"{path}/other").status_code == 404


def test_apply_merges_by_crd_schema(api: httpx.Client, namespace: str) -> None:
    group = establish(api, definition())
    path = f"{collection(group, namespace)}/a"

    def apply(manager: str, force: bool = False, **spec: Any) -> httpx.Response:
        query = f"{path}?fieldManager={manager}&force={'true' if force else 'false'}"
        return api.patch(query, content=json.dumps(crontab(group, "a", **spec)), headers=APPLY)

    assert apply("one", ports=[{"name": "x", "port": 1}], tags=["a"]).status_code == 201
    both = apply("two", ports=[{"name": "y", "port": 2}], tags=["b"])
    assert both.status_code == 200
    assert both.json()["spec"]["ports"] == [{"name": "x", "port": 1}, {"name": "y", "port": 2}]
    assert both.json()["spec"]["tags"] == ["a", "b"]
    rejected = apply("two", ports=[{"name": "x", "port": 3}])
    assert rejected.status_code == 409
    assert rejected.json()["details"]["causes"][0]["field"] == '.spec.ports[name="x"].port'
    assert apply("two", force=True, ports=[{"name": "x", "port": 3}]).json()["spec"]["ports"] == [
        {"name": "x", "port": 3}
    ]
    assert ".spec.nope: field not declared in schema" in apply("one", nope=1).text
    assert "omits all key fields" in apply("one", ports=[{"port": 3}]).text
    null = apply("one", force=True, image=None)
    assert null.status_code == 422
    assert (
        'spec.image: Invalid value: "null": spec.image in body must be of type string: "null"' in null.json()["message"]
    )


def test_a_forgotten_migration_shows(api: httpx.Client, namespace: str) -> None:
    """As upstream: objects of a version that is gone cannot be read, until it comes back."""
    created = definition(version("v1beta1", storage=True), version("v1", storage=False))
    group, path = establish(api, created), f"{DEFINITIONS}/{created['metadata']['name']}"
    crontabs = collection(group, namespace)
    assert api.post(crontabs, json=crontab(group, "old")).status_code == 201
    both = {"spec": {"versions": [version("v1beta1", storage=False), version("v1", storage=True)]}}
    assert api.patch(path, json=both, headers=MERGE).status_code == 200
    assert api.patch(f"{path}/status", json={"status": {"storedVersions": ["v1"]}}, headers=MERGE).status_code == 200
    caught_up(api)
    assert api.post(crontabs, json=crontab(group, "new")).status_code == 201
    assert api.patch(path, json={"spec": {"versions": [version("v1")]}}, headers=MERGE).status_code == 200
    caught_up(api)
    assert f"invalid group/version: {group}/v1beta1" in api.get(f"{crontabs}/old").text
    assert [api.get(url).status_code for url in (f"{crontabs}/old", f"{crontabs}/new", crontabs)] == [500, 200, 429]
    assert api.get("/readyz").status_code == 200
    assert api.patch(path, json=both, headers=MERGE).status_code == 200
    caught_up(api)
    assert [item["metadata"]["name"] for item in api.get(crontabs).json()["items"]] == ["new", "old"]


def test_several_versions_share_their_objects(api: httpx.Client, namespace: str) -> None:
    created = definition(version("v1beta1", storage=True), version("v1", storage=False))
    created["spec"]["versions"][0] |= {"deprecated": True}
    group = establish(api, created)
    old, new = collection(group, namespace, "v1beta1"), collection(group, namespace)
    warned = api.post(old, json=crontab(group, "a", "v1beta1"))
    assert f"{group}/v1beta1 CronTab is deprecated; use {group}/v1 CronTab" in warned.headers["warning"]
    assert api.get(f"{new}/a").json()["apiVersion"] == f"{group}/v1"
    assert [item["apiVersion"] for item in api.get(new).json()["items"]] == [f"{group}/v1"]
    discovery = api.get(f"/apis/{group}").json()
    assert discovery["preferredVersion"]["version"] == "v1"
    name = created["metadata"]["name"]
    moved = {"spec": {"versions": [version("v1beta1", storage=False), version("v1", storage=True)]}}
    assert api.patch(f"{DEFINITIONS}/{name}", json=moved, headers=MERGE).json()["status"]["storedVersions"] == [
        "v1beta1",
        "v1",
    ]
    caught_up(api)
    before = api.get(f"{new}/a").json()
    # An update without changes still writes the object, in the new storage version.
    migrated = api.put(f"{new}/a", json=before)
    assert migrated.json()["metadata"]["resourceVersion"] != before["metadata"]["resourceVersion"]
    again = api.put(f"{new}/a", json=migrated.json())
    assert again.json()["metadata"]["resourceVersion"] == migrated.json()["metadata"]["resourceVersion"]
    fields = {**SPEC["properties"], "color": {"type": "string", "default": "green"}}
    newer = version("v1", spec={**SPEC, "properties": fields}) | {"selectableFields": []}
    apart = {"spec": {"versions": [version("v1beta1", storage=False), newer]}}
    assert api.patch(f"{DEFINITIONS}/{name}", json=apart, headers=MERGE).status_code == 200
    caught_up(api)
    assert api.post(old, json=crontab(group, "b", "v1beta1")).status_code == 201
    assert api.get(f"{new}/b").json()["spec"]["color"] == "green", "the default of the version that is stored"
    gone = {"spec": {"versions": [version("v1beta1", storage=False, served=False), version("v1")]}}
    assert api.patch(f"{DEFINITIONS}/{name}", json=gone, headers=MERGE).status_code == 200
    wait_until_gone(api, old)
    assert api.get(f"{new}/a").status_code == 200


def test_fields_of_the_old_storage_version_stay_until_the_next_write(api: httpx.Client, namespace: str) -> None:
    fields = {name: kind for name, kind in SPEC["properties"].items() if name != "image"}
    new = version("v2", spec={**SPEC, "properties": fields}) | {"selectableFields": []}
    created = definition(version("v1"), new | {"storage": False})
    group = establish(api, created)
    old = collection(group, namespace)
    api.post(old, json=crontab(group, "a", image="x"))
    moved = {"spec": {"versions": [version("v1", storage=False), new]}}
    api.patch(f"{DEFINITIONS}/{created['metadata']['name']}", json=moved, headers=MERGE)
    caught_up(api)
    assert api.get(f"{old}/a").json()["spec"]["image"] == "x"
    assert api.get(old).json()["items"][0]["spec"]["image"] == "x"
    assert "image" not in api.get(f"{collection(group, namespace, 'v2')}/a").json()["spec"]
    api.patch(f"{old}/a", json={"metadata": {"labels": {"a": "b"}}}, headers=MERGE)
    assert "image" not in api.get(f"{old}/a").json()["spec"]


def test_stored_objects_are_defaulted_and_pruned_on_read(api: httpx.Client, namespace: str) -> None:
    created = definition()
    group = establish(api, created)
    path = collection(group, namespace)
    api.post(path, json=crontab(group, "a", image="x"))
    fields = {**SPEC["properties"], "color": {"type": "string", "default": "green"}}
    del fields["image"]
    changed = {"spec": {"versions": [version(spec={**SPEC, "properties": fields})]}}
    api.patch(f"{DEFINITIONS}/{created['metadata']['name']}", json=changed, headers=MERGE)
    caught_up(api)
    stored_spec = api.get(f"{path}/a").json()["spec"]
    assert stored_spec == {"cron": "* * * * *", "replicas": 1, "color": "green"}
    assert api.get(f"{path}?fieldSelector=spec.color%3Dgreen").json()["items"][0]["spec"] == stored_spec


def test_unchanged_parts_need_not_satisfy_stricter_rules(api: httpx.Client, namespace: str) -> None:
    created = definition()
    group = establish(api, created)
    path = collection(group, namespace)
    api.post(path, json=crontab(group, "a", image="x"))
    fields = {**SPEC["properties"], "image": {"type": "string", "minLength": 3}}
    changed = {"spec": {"versions": [version(spec={**SPEC, "properties": fields})]}}
    api.patch(f"{DEFINITIONS}/{created['metadata']['name']}", json=changed, headers=MERGE)
    caught_up(api)
    assert api.patch(f"{path}/a", json={"spec": {"replicas": 2}}, headers=MERGE).status_code == 200
    assert api.patch(f"{path}/a", json={"spec": {"image": "y"}}, headers=MERGE).status_code == 422
    assert api.post(path, json=crontab(group, "b", image="x")).status_code == 422


def test_an_unchanged_value_that_breaks_a_later_rule_is_warned_of(api: httpx.Client, namespace: str) -> None:
    created = definition()
    group = establish(api, created)
    path = collection(group, namespace)
    api.post(path, json=crontab(group, "a", image="x"))
    rule = {"rule": "size(self) > 2", "messageExpression": "self + ' is short'"}
    fields = {**SPEC["properties"], "image": {"type": "string", "maxLength": 9, "x-kubernetes-validations": [rule]}}
    changed = {"spec": {"versions": [version(spec={**SPEC, "properties": fields})]}}
    api.patch(f"{DEFINITIONS}/{created['metadata']['name']}", json=changed, headers=MERGE).raise_for_status()
    caught_up(api)
    warned = [r'299 - "spec.image: Invalid value: \"x\": x is short"']
    for place, change, code, warnings in (
        ("a", {"spec": {"replicas": 2}}, 200, warned),
        ("a/status", {"status": {"replicas": 2}}, 200, warned),
        ("a/scale", {"spec": {"replicas": 3}}, 200, warned),
        ("a", {"spec": {"replicas": 11}}, 422, warned),
        ("a", {"spec": {"image": "y"}}, 422, []),
        ("a", {"spec": {"image": "long"}}, 200, []),
    ):
        response = api.patch(f"{path}/{place}", json=change, headers=MERGE)
        assert (response.status_code, response.headers.get_list("warning")) == (code, warnings), change
        assert "x is short" not in response.text


def test_apiserver_owns_crd_status(api: httpx.Client) -> None:
    created = definition()
    establish(api, created)
    entries = api.get(f"{DEFINITIONS}/{created['metadata']['name']}").json()["metadata"]["managedFields"]
    server = next(entry for entry in entries if entry["manager"] == "kube-apiserver")
    assert (server["operation"], server["subresource"]) == ("Update", "status")
    assert set(server["fieldsV1"]["f:status"]) == {"f:acceptedNames", "f:conditions"}


def test_reapplying_crd_is_noop(api: httpx.Client) -> None:
    """Empty parts of its schema are validated and not stored."""
    created = json.loads(json.dumps(definition()))
    created["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["oneOf"] = []
    establish(api, created)
    path = f"{DEFINITIONS}/{created['metadata']['name']}"
    stored = api.get(path).json()
    created["metadata"]["resourceVersion"] = stored["metadata"]["resourceVersion"]
    assert api.put(path, json=created, headers={"User-Agent": "another"}).json() == stored


def test_names_are_granted_once(api: httpx.Client) -> None:
    first = definition()
    group = establish(api, first)
    second = definition(group=group)
    second["metadata"]["name"] = f"others.{group}"
    second["spec"]["names"] = {"plural": "others", "kind": "Other", "shortNames": ["ct"]}
    assert api.post(DEFINITIONS, json=second).status_code == 201
    rejected = wait_for(api, f"others.{group}", "NamesAccepted", "False")
    assert condition(rejected, "Established") == "False"
    reason = next(cond for cond in rejected["status"]["conditions"] if cond["type"] == "NamesAccepted")
    assert (reason["reason"], reason["message"]) == ("ShortNamesConflict", '"ct" is already in use')
    assert api.get(f"/apis/{group}/v1/others").status_code == 404
    api.delete(f"{DEFINITIONS}/{first['metadata']['name']}")
    wait_for(api, f"others.{group}", "Established")


def test_deleting_crd_deletes_its_resources(api: httpx.Client, namespace: str) -> None:
    created = definition()
    name = created["metadata"]["name"]
    group = establish(api, created)
    path = collection(group, namespace)
    held = crontab(group, "held")
    held["metadata"]["finalizers"] = ["example.com/hold"]
    assert api.post(path, json=held).status_code == 201
    for number in range(3):
        api.post(path, json=crontab(group, f"a{number}"))
    response = api.delete(f"{DEFINITIONS}/{name}").json()
    assert response["metadata"]["finalizers"] == ["customresourcecleanup.apiextensions.k8s.io"]
    assert condition(response, "Terminating") == "True"
    caught_up(api)
    rejected = api.post(path, json=crontab(group, "late"))
    assert rejected.status_code == 403
    assert "create not allowed while custom resource definition is terminating" in rejected.text
    wait_until_gone(api, f"{path}/a0")
    assert [item["metadata"]["name"] for item in api.get(path).json()["items"]] == ["held"]
    api.patch(f"{path}/held", json={"metadata": {"finalizers": None}}, headers=MERGE)
    wait_until_gone(api, f"{DEFINITIONS}/{name}")
    assert api.get(path).status_code == 404
    establish(api, created)
    assert api.get(path).json()["items"] == []


def test_a_number_too_large_for_its_column_stops_nothing(api: httpx.Client, namespace: str) -> None:
    one = version()
    one["additionalPrinterColumns"] = [{"name": "Size", "type": "integer", "jsonPath": ".spec.free.size"}]
    group = establish(api, definition(one))
    path, table = collection(group, namespace), {"accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}
    with api.stream("GET", f"{path}?watch=1&timeoutSeconds=20", headers=table) as watch:
        assert api.post(path, json=crontab(group, "a", free={"size": 1e30})).status_code == 201
        assert api.get(f"{path}/a").status_code == 200
        assert json.loads(next(watch.iter_lines()))["object"]["rows"][0]["cells"] == ["a", None]


@pytest.mark.slow
def test_discovery_and_openapi_include_crds(api: httpx.Client) -> None:
    before = api.get("/apis", headers=AGGREGATED).headers["etag"]
    index_before = api.get("/openapi/v3").json()["paths"]
    group = establish(api, definition())
    after = api.get("/apis", headers=AGGREGATED)
    assert after.headers["etag"] != before
    found = next(api_group for api_group in after.json()["items"] if api_group["metadata"]["name"] == group)
    (listed,) = found["versions"][0]["resources"]
    assert (listed["resource"], listed["shortNames"], listed["singularResource"]) == ("crontabs", ["ct"], "crontab")
    assert [subresource["subresource"] for subresource in listed["subresources"]] == ["status", "scale"]
    index = api.get("/openapi/v3").json()["paths"]
    assert index["apis/apps/v1"] == index_before["apis/apps/v1"]
    document = api.get(index[f"apis/{group}/v1"]["serverRelativeURL"]).json()
    model = ".".join((*reversed(group.split(".")), "v1.CronTab"))
    schema = document["components"]["schemas"][model]
    assert schema["properties"]["spec"]["properties"]["cron"]["description"] == "Minute, hour and so on."
    assert schema["x-kubernetes-selectable-fields"] == [{"fieldPath": "spec.color"}]
    whole = api.get("/openapi/v2").json()
    assert whole["definitions"][model]["properties"]["spec"]["required"] == ["cron"]
    assert f"/apis/{group}/v1/namespaces/{{namespace}}/crontabs/{{name}}/scale" in whole["paths"]


@pytest.mark.slow
def test_another_apiserver_serves_a_kind_at_once(
    tmp_path: Path, shared_store: Store, encryption: str, server: ApiServer, api: httpx.Client
) -> None:
    other = start_apiserver(tmp_path, shared_store.url, encryption, certificates=server.certificates)
    with other, other.http() as second:
        for _ in range(5):
            group = establish(api, definition(scope="Cluster"))
            path = f"/apis/{group}/v1/crontabs"
            assert second.post(path, json=crontab(group, "a")).status_code == 201
            assert api.get(f"{path}/a").status_code == 200


def test_crd_cannot_shadow_built_in_resources(api: httpx.Client) -> None:
    """Else its deletion would remove the cluster's own objects, as instances of its kind."""
    other = f"{DEFINITIONS}/crontabs.{establish(api, definition())}"
    approved = {"api-approved.kubernetes.io": "unapproved, a test"}
    beside = definition(version("v1"), version("v9", storage=False), group="apiextensions.k8s.io")
    beside["metadata"]["annotations"] = approved
    establish(api, beside)
    served = {version: api.get(f"/apis/apiextensions.k8s.io/{version}").json()["resources"] for version in ("v1", "v9")}
    assert "customresourcedefinitions" in {resource["name"] for resource in served["v1"]}
    assert [("crontabs" in {resource["name"] for resource in resources}) for resources in served.values()] == [
        False,
        True,
    ]

    created = definition(group="apiextensions.k8s.io", scope="Cluster")
    names = {"plural": "customresourcedefinitions", "singular": "x", "kind": "X", "listKind": "XList"}
    created["spec"]["names"], name = names, "customresourcedefinitions.apiextensions.k8s.io"
    created["metadata"] = {"name": name, "annotations": approved}
    establish(api, created)
    assert api.get(other).json()["kind"] == "CustomResourceDefinition"
    assert api.get("/openapi/v2").text.count('"/apis/apiextensions.k8s.io/v1/customresourcedefinitions":') == 1
    api.delete(f"{DEFINITIONS}/{name}")
    wait_until_gone(api, f"{DEFINITIONS}/{name}")
    assert api.get(other).status_code == 200
