"""Custom kinds whose versions a webhook converts."""

from __future__ import annotations

import copy
import json
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from apimachinery import Obj
from tests.integration.apiserver.conversion_webhook import ConversionWebhook
from tests.integration.apiserver.crd_helpers import (
    APPLY,
    DEFINITIONS,
    MERGE,
    collection,
    crontab,
    definition,
    establish,
    version,
)
from tests.integration.components import caught_up

SPECS = {
    "v1": {"type": "object", "properties": {"cron": {"type": "string"}, "color": {"type": "string"}}},
    "v2": {"type": "object", "properties": {"schedule": {"type": "string"}, "color": {"type": "string"}}},
}


@pytest.fixture
def hook(tmp_path: Path) -> Iterator[ConversionWebhook]:
    with ConversionWebhook(tmp_path) as running:
        yield running


def converted(hook: ConversionWebhook) -> Obj:
    """A definition with v1, which is stored, and v2. Each version has a selectable field that the other lacks."""
    webhook = {"conversionReviewVersions": ["v1"], "clientConfig": hook.client_config}
    versions = [version(name, storage=name == "v1", spec=spec) for name, spec in SPECS.items()]
    versions[0]["selectableFields"] = [{"jsonPath": ".spec.cron"}]
    versions[1]["selectableFields"] = [{"jsonPath": ".spec.schedule"}]
    return definition(*versions, conversion={"strategy": "Webhook", "webhook": webhook})


@pytest.mark.slow
def test_objects_are_read_and_written_in_both_versions(
    api: httpx.Client, namespace: str, hook: ConversionWebhook
) -> None:
    group = establish(api, converted(hook))
    old, new = collection(group, namespace), collection(group, namespace, "v2")
    assert api.post(old, json=crontab(group, "a", cron="1 * * * *")).status_code == 201
    assert hook.seen == []
    fetched = api.get(f"{new}/a").json()
    assert (fetched["apiVersion"], fetched["spec"]) == (f"{group}/v2", {"schedule": "1 * * * *"})
    assert fetched["metadata"]["labels"] == {"converted": "yes"}
    assert "finalizers" not in fetched["metadata"]  # a webhook may only change labels and annotations of the metadata
    request = hook.seen[0]["request"]
    assert (request["desiredAPIVersion"], len(request["objects"])) == (f"{group}/v2", 1)
    written = crontab(group, "b", "v2", schedule="2 * * * *")
    del written["spec"]["cron"]
    created = api.post(new, json=written).json()
    assert (created["spec"], created["metadata"]["labels"]) == ({"schedule": "2 * * * *"}, {"converted": "yes"})
    assert api.get(f"{old}/b").json()["spec"] == {"cron": "2 * * * *"}
    listed = api.get(f"{new}?fieldSelector=spec.schedule%3D2+*+*+*+*").json()
    assert [item["metadata"]["name"] for item in listed["items"]] == ["b"]
    assert api.get(f"{new}?fieldSelector=spec.cron%3Dx").status_code == 400
    changed = api.patch(f"{new}/a", json={"spec": {"schedule": "3 * * * *"}}, headers=MERGE)
    assert changed.json()["spec"] == {"schedule": "3 * * * *"}
    tried = api.patch(f"{new}/a?dryRun=All", json={"spec": {"schedule": "4 * * * *"}}, headers=MERGE).json()
    assert tried["metadata"]["generation"] == changed.json()["metadata"]["generation"] + 1
    assert api.get(f"{old}/a").json()["spec"] == {"cron": "3 * * * *"}
    assert api.delete(f"{new}/a").status_code == 200
    assert api.get(f"{old}/a").status_code == 404


def test_a_watch_in_another_version_sees_all_in_order(
    api: httpx.Client, namespace: str, hook: ConversionWebhook
) -> None:
    group = establish(api, converted(hook))
    old, new = collection(group, namespace), collection(group, namespace, "v2")
    first = api.post(old, json=crontab(group, "a", cron="0")).json()
    for number in range(1, 6):
        api.patch(f"{old}/a", json={"spec": {"cron": str(number)}}, headers=MERGE)
    query = f"{new}?watch=1&resourceVersion={first['metadata']['resourceVersion']}&timeoutSeconds=30"
    with api.stream("GET", query) as stream:
        lines = stream.iter_lines()
        events = [json.loads(next(lines)) for _ in range(5)]
        api.delete(f"{old}/a")
        events.append(json.loads(next(lines)))
    assert [event["type"] for event in events] == ["MODIFIED"] * 5 + ["DELETED"]
    assert [event["object"]["spec"]["schedule"] for event in events] == ["1", "2", "3", "4", "5", "5"]


def store_as_v2(api: httpx.Client, made: Obj, *names: str) -> None:
    """Changes the definition: it keeps the versions of these names."""
    versions = [
        {**version, "storage": version["name"] == "v2"}
        for version in made["spec"]["versions"]
        if version["name"] in names
    ]
    change = {"spec": {"versions": versions}}
    changed = api.patch(f"{DEFINITIONS}/{made['metadata']['name']}", json=change, headers=MERGE)
    assert changed.status_code == 200, changed.text
    caught_up(api)


def test_objects_stored_in_different_versions_are_listed_alike(
    api: httpx.Client, namespace: str, hook: ConversionWebhook
) -> None:
    created = converted(hook)
    group = establish(api, created)
    old, new = collection(group, namespace), collection(group, namespace, "v2")
    api.post(old, json=crontab(group, "a", cron="1"))
    store_as_v2(api, created, "v1", "v2")
    api.post(old, json=crontab(group, "b", cron="2"))
    for path, field in ((old, "cron"), (new, "schedule")):
        items = api.get(path).json()["items"]
        assert [(item["metadata"]["name"], item["spec"]) for item in items] == [
            ("a", {field: "1"}),
            ("b", {field: "2"}),
        ]


@pytest.mark.parametrize("through", ["v1", "v2"])
def test_a_write_that_changes_nothing_moves_an_object_to_the_storage_version(
    api: httpx.Client, namespace: str, hook: ConversionWebhook, through: str
) -> None:
    """So operators migrate their objects, before they remove the old version."""
    created = converted(hook)
    group = establish(api, created)
    body = crontab(group, "a", cron="1")
    body["metadata"]["labels"] = {"converted": "yes"}  # or the webhook's own label would be a change
    api.post(collection(group, namespace), json=body)
    store_as_v2(api, created, "v1", "v2")
    path = f"{collection(group, namespace, through)}/a"
    moved = api.patch(path, json={}, headers=MERGE).json()
    assert api.patch(path, json={}, headers=MERGE).json() == moved, "once is enough"
    status = f"{DEFINITIONS}/{created['metadata']['name']}/status"
    assert api.patch(status, json={"status": {"storedVersions": ["v2"]}}, headers=MERGE).status_code == 200
    store_as_v2(api, created, "v2")
    fetched = api.get(f"{collection(group, namespace, 'v2')}/a")
    assert fetched.json().get("spec") == {"schedule": "1"}, fetched.text


def test_storage_version_defaults_apply_across_versions(
    api: httpx.Client, namespace: str, hook: ConversionWebhook
) -> None:
    created = copy.deepcopy(converted(hook))
    stored = created["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
    stored["properties"]["color"]["default"] = "red"
    group = establish(api, created)
    new = collection(group, namespace, "v2")
    response = api.post(new, json={**crontab(group, "a", "v2"), "spec": {"schedule": "1"}}).json()
    assert response["spec"] == api.get(f"{new}/a").json()["spec"] == {"schedule": "1", "color": "red"}


@pytest.mark.slow
def test_field_ownership_survives_conversion(api: httpx.Client, namespace: str, hook: ConversionWebhook) -> None:
    group = establish(api, converted(hook))

    def apply(version: str, manager: str, **spec: str) -> httpx.Response:
        path = f"{collection(group, namespace, version)}/a?fieldManager={manager}"
        body = {**crontab(group, "a", version), "spec": spec}
        return api.patch(path, content=json.dumps(body), headers=APPLY)

    assert apply("v1", "old", cron="1", color="red").status_code == 201
    rejected = apply("v2", "new", schedule="2")
    assert [cause["field"] for cause in rejected.json()["details"]["causes"]] == [".spec.cron"]
    assert apply("v2", "new", schedule="1").status_code == 200
    assert apply("v1", "old", color="red").json()["spec"] == {"cron": "1", "color": "red"}
    changed = api.patch(f"{collection(group, namespace)}/a", json={"spec": {"cron": "3"}}, headers=MERGE).json()
    assert ["f:schedule" in str(entry["fieldsV1"]) for entry in changed["metadata"]["managedFields"]] == [False, False]
    assert apply("v2", "new", schedule="3").status_code == 200
    hook.refusal = "no way"
    assert apply("v1", "old", color="red").status_code == 500
    written = api.patch(f"{collection(group, namespace)}/a", json={"spec": {"color": "blue"}}, headers=MERGE)
    assert (written.status_code, written.json()["spec"]["color"]) == (200, "blue")


@pytest.mark.slow
def test_webhook_error_is_quoted(api: httpx.Client, namespace: str, hook: ConversionWebhook) -> None:
    group = establish(api, converted(hook))
    old, new = collection(group, namespace), collection(group, namespace, "v2")
    hook.refusal = "no way"
    api.post(old, json=crontab(group, "a", cron="1"))
    rejected = api.get(f"{new}/a")
    assert rejected.status_code == 500
    expected = f"conversion webhook for {group}/v1, Kind=CronTab failed: no way"
    assert expected in rejected.json()["message"]
    assert api.get(new).status_code == 500
    body = {**crontab(group, "b", "v2"), "spec": {}}
    assert api.post(new, json=body).status_code == 500
    assert api.get(f"{old}/a").status_code == 200
    hook.refusal = ""
    assert api.get(f"{new}/a").json()["spec"] == {"schedule": "1"}


@pytest.mark.slow
def test_an_object_that_cannot_be_converted_hinders_no_request_for_another(
    api: httpx.Client, namespace: str, hook: ConversionWebhook
) -> None:
    """So it is after an operator's upgrade, until its webhook is there."""
    made = converted(hook)
    group = establish(api, made)
    api.post(collection(group, namespace), json=crontab(group, "old", cron="1"))
    hook.refusal = "no way"
    store_as_v2(api, made, "v1", "v2")
    new = collection(group, namespace, "v2")
    created = api.post(new, json={**crontab(group, "a", "v2"), "spec": {"schedule": "1"}})
    assert created.status_code == 201, created.text
    assert api.get(f"{new}/a").json() == api.patch(f"{new}/a", json={}, headers=MERGE).json() == created.json()
    for query in ("?dryRun=All", ""):
        changed = api.patch(f"{new}/a{query}", json={"spec": {"color": "red"}}, headers=MERGE)
        assert changed.json()["spec"] == {"schedule": "1", "color": "red"}
    assert api.delete(f"{new}/a").status_code == 200
    assert api.get(f"{new}/a").status_code == 404
    for path in (new, f"{new}/old"):
        assert "no way" in api.get(path).json()["message"]


@pytest.mark.parametrize("through", ["v1", "v2"])
def test_a_webhook_that_hangs_holds_up_no_request_that_does_not_need_it(
    api: httpx.Client, namespace: str, hook: ConversionWebhook, through: str
) -> None:
    """The cache of v2 waits for its first objects, that of v1 for a later one."""
    made = converted(hook)
    group = establish(api, made)
    api.post(collection(group, namespace), json=crontab(group, "v1", cron="1"))
    if through == "v2":
        hook.answers.clear()
    store_as_v2(api, made, "v1", "v2")
    place = collection(group, namespace, through)
    if through == "v1":
        assert api.get(place).status_code == 200
        hook.answers.clear()
    created = api.post(collection(group, namespace, "v2"), json={**crontab(group, "v2", "v2"), "spec": {}})
    assert created.status_code == 201, created.text
    assert api.get(f"{place}/{through}").status_code == 200
    assert api.delete(f"{place}/{through}?dryRun=All").status_code == 200
    if through == "v2":
        assert api.patch(f"{place}/v2", json={}, headers=MERGE).json() == created.json()
    assert api.delete(f"{place}/{through}").status_code == 200
    assert api.get(f"{place}/{through}").status_code == 404


@pytest.mark.parametrize("has_status", [False, True])
def test_applied_label_can_be_removed_in_another_version(
    api: httpx.Client, namespace: str, hook: ConversionWebhook, has_status: bool
) -> None:
    """Without what was applied before, the object has no metadata, and without a status it has nothing at all."""
    group = establish(api, converted(hook))
    old, new = (f"{collection(group, namespace, version)}/a" for version in SPECS)
    body = crontab(group, "a", cron="1")
    body["metadata"]["annotations"] = {"team": "a"}
    assert api.patch(f"{old}?fieldManager=m", json=body, headers=APPLY).status_code == 201
    if has_status:
        assert api.patch(f"{old}/status", json={"status": {"replicas": 1}}, headers=MERGE).status_code == 200
    body = {**crontab(group, "a", "v2"), "spec": {"schedule": "2"}}
    applied = api.patch(f"{new}?fieldManager=m", json=body, headers=APPLY)
    assert applied.status_code == 200, applied.text
    assert (applied.json()["spec"], applied.json()["metadata"].get("annotations")) == ({"schedule": "2"}, None)
    sent = [item for review in hook.seen for item in review["request"]["objects"]]
    assert all(item.keys() & {"spec", "status"} for item in sent), "a webhook would make up values for an empty object"


def test_annotations_that_a_webhook_has_emptied_are_no_change(
    api: httpx.Client, namespace: str, hook: ConversionWebhook
) -> None:
    """Webhooks keep in annotations what a version cannot hold, and take it out on the way back."""
    group = establish(api, converted(hook))
    body = crontab(group, "a", cron="1")
    body["metadata"]["labels"] = {"converted": "yes"}
    created = api.post(collection(group, namespace), json=body).json()
    hook.metadata = {"annotations": {}}
    same = api.patch(f"{collection(group, namespace, 'v2')}/a", json={}, headers=MERGE).json()
    assert same["metadata"] == created["metadata"]


def test_scale_takes_replicas_ownership_across_versions(
    api: httpx.Client, namespace: str, hook: ConversionWebhook
) -> None:
    created = copy.deepcopy(converted(hook))
    for one, name in zip(created["spec"]["versions"], ("replicas", "size"), strict=True):
        one["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"][name] = {"type": "integer"}
        one["subresources"]["scale"]["specReplicasPath"] = f".spec.{name}"
    group = establish(api, created)
    old, new = (f"{collection(group, namespace, version)}/a" for version in SPECS)
    body = crontab(group, "a", replicas=1)
    assert api.patch(f"{old}?fieldManager=m", json=body, headers=APPLY).status_code == 201
    scaled = api.patch(f"{new}/scale?fieldManager=scaler", json={"spec": {"replicas": 5}}, headers=MERGE)
    assert scaled.status_code == 200, scaled.text
    entries = api.get(old).json()["metadata"]["managedFields"]
    owned = {entry["manager"]: list(entry["fieldsV1"]["f:spec"]) for entry in entries}
    assert owned == {"m": ["f:cron"], "scaler": ["f:size"]}
    assert api.patch(f"{old}?fieldManager=m", json=body, headers=APPLY).status_code == 409


@pytest.mark.parametrize("hangs", [False, True])
def test_an_object_that_cannot_be_converted_hinders_no_list_of_another_namespace(
    api: httpx.Client, namespace: str, hook: ConversionWebhook, hangs: bool
) -> None:
    """Otherwise no namespace could be deleted while an operator is down."""
    created = converted(hook)
    group = establish(api, created)
    assert api.post(collection(group, "default"), json=crontab(group, "old", cron="1")).status_code == 201
    hook.refusal = "no way"
    if hangs:
        hook.answers.clear()
    store_as_v2(api, created, "v1", "v2")
    new = collection(group, namespace, "v2")
    for name in "ab":
        assert api.post(new, json={**crontab(group, name, "v2"), "spec": {}}).status_code == 201
    first = api.get(f"{new}?limit=1")
    assert first.status_code == 200, first.text
    deleted = api.delete(new)
    rest = api.get(new, params={"continue": first.json()["metadata"]["continue"]})
    pages = [
        [item["metadata"]["name"] for item in page.json()["items"]] for page in (first, rest, deleted, api.get(new))
    ]
    assert pages == [["a"], ["b"], ["a", "b"], []]


@pytest.mark.parametrize("has_webhook", [True, False])
def test_status_update_prunes_fields_unknown_to_its_version(
    api: httpx.Client, namespace: str, hook: ConversionWebhook, has_webhook: bool
) -> None:
    """As upstream; built-in kinds keep their spec."""
    created = converted(hook)
    fields = {name: {"type": "string"} for name in ("cron", "color", "size")}
    created["spec"]["versions"][0] = version("v1", storage=True, spec={"type": "object", "properties": fields})
    if not has_webhook:
        del created["spec"]["conversion"]
    group = establish(api, created)
    old, new = (collection(group, namespace, version) for version in SPECS)
    assert api.post(old, json=crontab(group, "a", cron="1", color="red", size="s")).json()["spec"]["size"] == "s"
    assert api.patch(f"{new}/a/status", json={"status": {"replicas": 1}}, headers=MERGE).status_code == 200
    assert api.get(f"{old}/a").json()["spec"] == {"color": "red"} | ({"cron": "1"} if has_webhook else {})
