"""The verbs on real objects: what upstream's clients rely on, from status codes to messages."""

from __future__ import annotations

import gzip

import httpx
import orjson
import pytest
import yaml

from apimachinery import protobuf

MERGE = {"Content-Type": "application/merge-patch+json"}


def config_map(name: str, **data: str) -> dict[str, object]:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data}


def pod(name: str, **spec: object) -> dict[str, object]:
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "labels": {"app": name}},
        "spec": {"containers": [{"name": "c", "image": "busybox"}], **spec},
    }


def test_a_slash_before_the_version_of_the_core_group(api: httpx.Client, namespace: str) -> None:
    """Go's GroupVersion is written so by some clients."""
    created = api.post(f"/api/v1/namespaces/{namespace}/configmaps", json=config_map("m") | {"apiVersion": "/v1"})
    assert (created.status_code, created.json()["apiVersion"]) == (201, "v1")


def test_object_lifecycle(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    created = api.post(path, json=config_map("one", a="1"))
    assert created.status_code == 201
    first = created.json()
    assert first["metadata"]["uid"]
    assert first["metadata"]["creationTimestamp"].endswith("Z")
    assert api.get(f"{path}/one").json() == first
    first["data"]["b"] = "2"
    second = api.put(f"{path}/one", json=first).json()
    assert second["data"] == {"a": "1", "b": "2"}
    assert int(second["metadata"]["resourceVersion"]) > int(first["metadata"]["resourceVersion"])
    nameless = api.put(f"{path}/one", json={"data": {}})
    assert nameless.status_code == 400
    assert nameless.json()["message"] == (
        "the name of the object (one based on URL) was undeterminable: name must be provided"
    )
    stale = api.put(f"{path}/one", json=first)
    assert stale.status_code == 409
    assert stale.json()["message"] == (
        'Operation cannot be fulfilled on configmaps "one": the object has been modified; '
        "please apply your changes to the latest version and try again"
    )
    gone = api.delete(f"{path}/one")
    assert gone.status_code == 200
    assert gone.json()["details"] == {"name": "one", "kind": "configmaps", "uid": first["metadata"]["uid"]}
    missing = api.get(f"{path}/one")
    assert missing.status_code == 404
    assert missing.json()["message"] == 'configmaps "one" not found'


def test_duplicate_name_is_rejected(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    api.post(path, json=config_map("one"))
    response = api.post(path, json=config_map("one"))
    assert response.status_code == 409
    assert response.json()["reason"] == "AlreadyExists"
    assert response.json()["message"] == 'configmaps "one" already exists'
    api.patch(f"{path}/one", json={"metadata": {"finalizers": ["example.com/x"]}}, headers=MERGE)
    assert api.delete(f"{path}/one").status_code == 200
    response = api.post(path, json=config_map("one"))
    assert response.json()["message"] == 'object is being deleted: configmaps "one" already exists'
    api.patch(f"{path}/one", json={"metadata": {"finalizers": None}}, headers=MERGE)


def test_names_are_generated(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    names = {api.post(path, json={"metadata": {"generateName": "x-"}}).json()["metadata"]["name"] for _ in range(5)}
    assert len(names) == 5
    assert all(len(name) == 7 and name.startswith("x-") for name in names)


def test_an_update_without_change_keeps_the_revision(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    created = api.post(path, json=config_map("one", a="1")).json()
    again = api.put(f"{path}/one", json=created).json()
    assert again["metadata"]["resourceVersion"] == created["metadata"]["resourceVersion"]


@pytest.mark.slow
def test_managed_fields_never_make_an_object_too_large(api: httpx.Client, namespace: str) -> None:
    maps = f"/api/v1/namespaces/{namespace}/configmaps"
    many = {f"a-key-that-is-as-long-as-this-makes-managed-fields-large-{number:05}": "x" for number in range(15_000)}
    created = api.post(maps, json=config_map("made", **many))
    assert (created.status_code, created.json()["metadata"].get("managedFields")) == (201, None)
    assert api.post(maps, json=config_map("grown", k="v")).json()["metadata"]["managedFields"]
    grown = api.put(f"{maps}/grown", json=config_map("grown", **many))
    assert (grown.status_code, grown.json()["metadata"].get("managedFields")) == (200, None)
    body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "made"}}
    media = {"content-type": "application/apply-patch+yaml"}
    assert api.patch(f"{maps}/made", params={"fieldManager": "me"}, json=body, headers=media).status_code == 413


def test_the_order_of_members_is_no_change(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    created = api.post(path, json=config_map("one", b="1", a="2")).json()
    in_order = orjson.dumps(created, option=orjson.OPT_SORT_KEYS)
    again = api.put(f"{path}/one", content=in_order, headers={"content-type": "application/json"}).json()
    assert again["metadata"]["resourceVersion"] == created["metadata"]["resourceVersion"]


def test_patches_of_each_kind(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/pods"
    assert api.post(path, json=pod("p")).status_code == 201

    def patch(media: str, body: object, **query: str) -> httpx.Response:
        headers = {"content-type": f"application/{media}"}
        return api.patch(f"{path}/p", content=orjson.dumps(body), headers=headers, params=query)

    merged = patch("merge-patch+json", {"metadata": {"labels": {"x": "1", "app": None}}})
    assert merged.json()["metadata"]["labels"] == {"x": "1"}
    pointed = patch("json-patch+json", [{"op": "add", "path": "/metadata/labels/y", "value": "2"}])
    assert pointed.json()["metadata"]["labels"] == {"x": "1", "y": "2"}
    strategic = patch("strategic-merge-patch+json", {"spec": {"containers": [{"name": "c", "image": "alpine"}]}})
    assert strategic.json()["spec"]["containers"][0]["image"] == "alpine"
    assert len(strategic.json()["spec"]["containers"]) == 1
    applied = patch(
        "apply-patch+yaml",
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p", "labels": {"z": "3"}}},
        fieldManager="tester",
    )
    assert applied.status_code == 200, applied.text
    assert applied.json()["metadata"]["labels"]["z"] == "3"
    managers = {(entry["manager"], entry["operation"]) for entry in applied.json()["metadata"]["managedFields"]}
    assert ("tester", "Apply") in managers
    assert patch("xml", {}).status_code == 415


def test_a_patch_may_leave_out_the_namespace(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    api.post(path, json=config_map("m"))
    done = api.patch(f"{path}/m", json={"metadata": {"namespace": None}}, headers=MERGE)
    assert (done.status_code, done.json()["metadata"]["namespace"]) == (200, namespace)


def test_patch_cannot_namespace_cluster_scoped_object(api: httpx.Client, namespace: str) -> None:
    path = "/apis/scheduling.k8s.io/v1/priorityclasses"
    api.post(path, json={"metadata": {"name": namespace}, "value": 1})
    for named in (namespace, "absent"):
        done = api.patch(f"{path}/{namespace}", json={"metadata": {"namespace": named}}, headers=MERGE)
        assert (done.status_code, "namespace" in done.json()["metadata"]) == (200, False)


def test_an_empty_list_of_managers_is_none(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    assert api.post(path, json=config_map("m", a="b")).json()["metadata"]["managedFields"]
    done = api.patch(f"{path}/m", json={"metadata": {"managedFields": []}}, headers=MERGE)
    assert "managedFields" not in done.json()["metadata"]


def test_setting_empty_list_takes_ownership(api: httpx.Client) -> None:
    """In both cases, the object shows the same."""
    path = "/apis/storage.k8s.io/v1/csinodes"

    def owners(answer: httpx.Response) -> list[str]:
        assert answer.json()["spec"] == {"drivers": None}
        return [entry["manager"] for entry in answer.json()["metadata"].get("managedFields", ())]

    for name, drivers, owner in (("said", [], ["me"]), ("unsaid", None, [])):
        body = {"metadata": {"name": name}, "spec": {"drivers": drivers}}
        assert owners(api.post(path, json=body, params={"fieldManager": "me"})) == owner
    output = api.patch(f"{path}/said?fieldManager=you", json={"spec": {"drivers": []}}, headers=MERGE)
    assert owners(output) == ["you"]


def test_exported_object_can_be_applied(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps/copy?fieldManager=me"
    body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "copy", "resourceVersion": "4711"}}
    assert api.patch(path, json=body, headers={"Content-Type": "application/apply-patch+yaml"}).status_code == 201


def test_two_appliers_conflict(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps/shared"
    headers = {"content-type": "application/apply-patch+yaml"}
    one, two = yaml.safe_dump(config_map("shared", k="1")), yaml.safe_dump(config_map("shared", k="2"))
    assert api.patch(path, content=one, headers=headers, params={"fieldManager": "a"}).status_code == 201
    rejected = api.patch(path, content=two, headers=headers, params={"fieldManager": "b"})
    assert rejected.status_code == 409
    assert 'conflict with "a"' in rejected.json()["message"]
    forced = api.patch(path, content=two, headers=headers, params={"fieldManager": "b", "force": "true"})
    assert forced.json()["data"] == {"k": "2"}


def test_unknown_fields_warn_or_reject(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/pods"
    body = pod("p", nonsense=1)
    warned = api.post(path, json=body, params={"dryRun": "All"})
    assert warned.status_code == 201
    assert warned.headers["warning"] == '299 - "unknown field \\"spec.nonsense\\""'
    strict = api.post(path, json=body, params={"fieldValidation": "Strict"})
    assert strict.status_code == 400
    assert 'strict decoding error: unknown field "spec.nonsense"' in strict.json()["message"]
    ignored = api.post(path, json=body, params={"fieldValidation": "Ignore", "dryRun": "All"})
    assert "warning" not in ignored.headers
    assert api.post(path, json=body, params={"fieldValidation": "Maybe"}).status_code == 422


def test_a_dry_run_leaves_nothing(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    assert api.post(path, json=config_map("one"), params={"dryRun": "All"}).status_code == 201
    assert api.get(f"{path}/one").status_code == 404
    created = api.post(path, json=config_map("one")).json()
    changed = api.patch(
        f"{path}/one",
        json={"data": {"a": "1"}},
        headers={"content-type": "application/merge-patch+json"},
        params={"dryRun": "All"},
    )
    assert changed.json()["data"] == {"a": "1"}
    assert api.delete(f"{path}/one", params={"dryRun": "All"}).status_code == 200
    assert api.get(f"{path}/one").json() == created


@pytest.mark.slow
def test_bad_bodies_are_explained(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    headers = {"content-type": "application/json"}
    assert api.post(path, content=b"{", headers=headers).status_code == 400
    assert api.post(path, content=b"[" * 20_000, headers=headers).status_code == 400
    assert api.post(path, json={"kind": "Pod", "apiVersion": "v1", "metadata": {"name": "x"}}).status_code == 400
    wrong = api.post(path, json={"metadata": {"name": "x"}, "data": {"a": 1}})
    assert wrong.status_code == 400
    assert "cannot unmarshal number" in wrong.json()["message"]
    assert api.post(path, json={"metadata": {"name": "Not_Valid"}}).status_code == 422
    assert api.post(path, json={"metadata": {"name": "x", "namespace": "other"}}).status_code == 400
    assert api.post(path, content=b" " * (3 * 1024 * 1024 + 1), headers=headers).status_code == 413
    assert api.post(path, content=b"x", headers={"content-type": "text/plain"}).status_code == 415
    bomb = gzip.compress(b" " * (30 * 1024 * 1024))
    assert api.post(path, content=bomb, headers={**headers, "content-encoding": "gzip"}).status_code == 413


def test_yaml_round_trip(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    headers = {"content-type": "application/yaml", "accept": "application/yaml"}
    created = api.post(path, content=yaml.safe_dump(config_map("one", a="1")), headers=headers)
    assert created.headers["content-type"] == "application/yaml"
    assert yaml.safe_load(created.text)["data"] == {"a": "1"}


def test_other_representations(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/pods"
    api.post(path, json=pod("p"))
    table = api.get(path, headers={"accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}).json()
    assert table["kind"] == "Table"
    assert table["columnDefinitions"][0]["name"] == "Name"
    assert table["rows"][0]["cells"][0] == "p"
    assert table["rows"][0]["object"]["kind"] == "PartialObjectMetadata"
    partial = api.get(f"{path}/p", headers={"accept": "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io"})
    assert set(partial.json()) == {"kind", "apiVersion", "metadata"}
    many = "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io"
    assert api.get(f"{path}/p", headers={"accept": many}).status_code == 406
    assert api.get(path, headers={"accept": "image/png"}).status_code == 406


def test_methods_that_do_not_exist(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}"
    assert api.put(f"{path}/pods", json={}).status_code == 405
    assert api.post(f"{path}/pods/x", json={}).status_code == 405
    assert api.delete(f"{path}/bindings").status_code == 405
    assert api.get(f"{path}/nothing").status_code == 404
    assert api.get(f"{path}/nothing").json()["message"] == "the server could not find the requested resource"
    assert api.get("/apis/none/v1/things").text == "404 page not found\n"
    for old in ("/apis/batch/v1beta1/cronjobs", "/api/v2/pods"):  # programs that try several versions read the reason
        assert api.get(old).json()["reason"] == "NotFound"
    assert api.get("/nothing").status_code == 404


def test_conditional_updates_need_a_revision(api: httpx.Client, namespace: str) -> None:
    path = f"/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases"
    api.post(path, json={"metadata": {"name": "l"}, "spec": {}})
    response = api.put(f"{path}/l", json={"metadata": {"name": "l"}, "spec": {"holderIdentity": "x"}})
    assert response.status_code == 422
    assert "metadata.resourceVersion: Invalid value: 0: must be specified for an update" in response.json()["message"]


@pytest.mark.slow
def test_protobuf_round_trip(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    only = {"accept": protobuf.MEDIA_TYPE}
    headers = {"content-type": protobuf.MEDIA_TYPE, **only}
    created = api.post(path, content=protobuf.encode(config_map("one", a="1")), headers=headers)
    assert created.status_code == 201, created.text
    assert created.headers["content-type"] == protobuf.MEDIA_TYPE
    assert protobuf.decode(created.content)["data"] == {"a": "1"}
    assert api.get(f"{path}/one", headers={"accept": f"{protobuf.MEDIA_TYPE},application/json"}).json()["data"]
    listed = protobuf.decode(api.get(path, headers=only).content)
    assert [item["metadata"]["name"] for item in listed["items"]] == ["one"]
    missing = api.get(f"{path}/two", headers=only)
    assert protobuf.decode(missing.content)["reason"] == "NotFound"
    assert api.delete(f"{path}/one", headers=only).status_code == 200
    query = {"watch": "1", "timeoutSeconds": "1", "resourceVersion": listed["metadata"]["resourceVersion"]}
    with api.stream("GET", path, params=query, headers=only) as response:
        assert response.headers["content-type"] == protobuf.WATCH_MEDIA_TYPE
        frame = response.read()
    assert int.from_bytes(frame[:4]) == len(frame) - 4
    assert b"DELETED" in frame
    assert api.get(path, headers={"accept": f"{protobuf.MEDIA_TYPE};as=Table;v=v1;g=meta.k8s.io"}).status_code == 406
