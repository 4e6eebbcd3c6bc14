"""Lists, pages, selectors and watches."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

import httpx
import orjson
import pytest

from tests.integration.apiserver.test_verbs import config_map, pod
from tests.integration.components import ApiServer, caught_up


def fill(api: httpx.Client, namespace: str, count: int) -> str:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    for number in range(count):
        body = config_map(f"c-{number:02}") | {"metadata": {"name": f"c-{number:02}", "labels": {"n": str(number % 2)}}}
        assert api.post(path, json=body).status_code == 201
    caught_up(api)  # Reads of any revision may be served from a cache that lags a little.
    return path


def names(answer: httpx.Response) -> list[str]:
    return [item["metadata"]["name"] for item in answer.json()["items"]]


def test_pages_are_of_one_revision(api: httpx.Client, namespace: str) -> None:
    path = fill(api, namespace, 7)
    first = api.get(path, params={"limit": 3}).json()
    assert first["metadata"]["remainingItemCount"] == 4
    api.delete(f"{path}/c-05")
    api.post(path, json=config_map("c-04a"))
    second = api.get(path, params={"limit": 3, "continue": first["metadata"]["continue"]}).json()
    third = api.get(path, params={"limit": 3, "continue": second["metadata"]["continue"]}).json()
    listed_names = [item["metadata"]["name"] for page in (first, second, third) for item in page["items"]]
    assert listed_names == [f"c-{number:02}" for number in range(7)]
    revisions = {page["metadata"]["resourceVersion"] for page in (first, second, third)}
    assert len(revisions) == 1
    assert "continue" not in third["metadata"]
    assert api.get(path, params={"continue": "nonsense"}).status_code == 400


def test_pages_with_selectors(api: httpx.Client, namespace: str) -> None:
    path = fill(api, namespace, 9)
    first = api.get(path, params={"limit": 2, "labelSelector": "n=1"}).json()
    assert "remainingItemCount" not in first["metadata"]
    api.post(path, json=config_map("zz"))
    rest = api.get(path, params={"labelSelector": "n=1", "continue": first["metadata"]["continue"]})
    assert names(rest) == ["c-05", "c-07"]


def test_selectors(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/pods"
    api.post(path, json=pod("a"))
    api.post(path, json=pod("b", nodeName="n1"))
    assert names(api.get(path, params={"labelSelector": "app in (a,c)"})) == ["a"]
    assert names(api.get(path, params={"fieldSelector": "spec.nodeName=n1"})) == ["b"]
    assert names(api.get(path, params={"fieldSelector": "spec.nodeName!=n1,status.phase=Pending"})) == ["a"]
    assert names(api.get("/api/v1/pods", params={"fieldSelector": f"metadata.namespace={namespace}"})) == ["a", "b"]
    unknown = api.get(path, params={"fieldSelector": "spec.color=red"})
    assert unknown.status_code == 400
    assert unknown.json()["message"] == "field label not supported: spec.color"
    assert api.get(path, params={"labelSelector": "a=="}).status_code == 200
    assert api.get(path, params={"labelSelector": "a in"}).status_code == 400


@pytest.mark.slow
def test_exact_and_future_revisions(api: httpx.Client, namespace: str) -> None:
    path = fill(api, namespace, 2)
    before = api.get(path).json()["metadata"]["resourceVersion"]
    api.delete(f"{path}/c-00")
    old = api.get(path, params={"resourceVersion": before, "resourceVersionMatch": "Exact"})
    assert names(old) == ["c-00", "c-01"]
    caught_up(api)
    assert names(api.get(path, params={"resourceVersion": before})) == ["c-01"]
    future = api.get(path, params={"resourceVersion": "99999999"})
    assert future.status_code == 504
    assert future.json()["details"]["causes"][0]["reason"] == "ResourceVersionTooLarge"
    assert api.get(path, params={"resourceVersion": "x"}).status_code == 400
    assert api.get(path, params={"resourceVersionMatch": "Exact"}).status_code == 422


def events(api: httpx.Client, path: str, **query: str) -> Iterator[dict[str, Any]]:
    with api.stream("GET", path, params={"watch": "1", "timeoutSeconds": "3", **query}) as response:
        assert response.status_code == 200, response.read()
        for line in response.iter_lines():
            yield orjson.loads(line)


def test_a_watch_from_a_revision(api: httpx.Client, namespace: str) -> None:
    path = fill(api, namespace, 1)
    start = api.get(path).json()["metadata"]["resourceVersion"]
    api.post(path, json=config_map("x", a="1"))
    api.put(f"{path}/x", json=config_map("x", a="2"))
    api.delete(f"{path}/x")
    seen = events(api, path, resourceVersion=start)
    received = [next(seen) for _ in range(3)]
    assert [event["type"] for event in received] == ["ADDED", "MODIFIED", "DELETED"]
    assert received[2]["object"]["data"] == {"a": "2"}
    revisions = [int(event["object"]["metadata"]["resourceVersion"]) for event in received]
    assert revisions == sorted(revisions)
    assert len(set(revisions)) == 3


def test_watch_distinguishes_deletion_from_selector_mismatch(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/pods"
    for name in ("done", "adopted"):
        labelled = pod(name) | {"metadata": {"name": name, "labels": {"worker": "1"}}}
        created = api.post(path, json=labelled).json()
    api.delete(f"{path}/done")  # no node runs it: it goes at once
    patch = {"Content-Type": "application/merge-patch+json"}
    api.patch(f"{path}/adopted", json={"metadata": {"labels": {"worker": "2"}}}, headers=patch)
    seen = events(api, path, labelSelector="worker=1", resourceVersion=created["metadata"]["resourceVersion"])
    received = [next(seen) for _ in range(3)]
    assert [(event["type"], "deletionTimestamp" in event["object"]["metadata"]) for event in received] == [
        ("MODIFIED", True),
        ("DELETED", True),
        ("DELETED", False),
    ]


@pytest.mark.parametrize(
    ("phase", "told"), [("Running", [("MODIFIED", 0), ("DELETED", 0)]), ("Failed", [("DELETED", 30)])]
)
def test_force_deletion_is_visible_to_kubelet(
    api: httpx.Client, namespace: str, phase: str, told: list[tuple[str, int]]
) -> None:
    """Or the containers would run on next to those of the next pod. For a pod that has ended, the write is saved."""
    path = f"/api/v1/namespaces/{namespace}/pods"
    api.post(path, json=pod("p", nodeName="n1"))
    api.delete(f"{path}/p")
    patch = {"Content-Type": "application/merge-patch+json"}
    leaving = api.patch(f"{path}/p/status", json={"status": {"phase": phase}}, headers=patch).json()
    api.request("DELETE", f"{path}/p", json={"gracePeriodSeconds": 0})
    seen = events(api, path, resourceVersion=leaving["metadata"]["resourceVersion"])
    for expected in told:
        event = next(seen)
        assert (event["type"], event["object"]["metadata"]["deletionGracePeriodSeconds"]) == expected


def test_delete_returns_its_own_revision(api: httpx.Client, namespace: str) -> None:
    """Who waits until a cache has reached it must not find the object there."""
    path = f"/api/v1/namespaces/{namespace}/pods"
    api.post(path, json=pod("p"))
    revision = api.delete(f"{path}/p").json()["metadata"]["resourceVersion"]
    assert api.get(path, params={"resourceVersion": revision, "resourceVersionMatch": "Exact"}).json()["items"] == []


def test_a_watch_from_a_revision_to_come_is_open_and_silent_until_then(api: httpx.Client, namespace: str) -> None:
    path = fill(api, namespace, 1)
    after = int(api.get(path).json()["metadata"]["resourceVersion"]) + 3
    query = {"watch": "1", "timeoutSeconds": "5", "resourceVersion": str(after)}
    with api.stream("GET", path, params=query) as response:
        assert response.status_code == 200
        created = [api.post(path, json=config_map(f"x{number}")).json()["metadata"] for number in range(5)]
        expected = [metadata["name"] for metadata in created if int(metadata["resourceVersion"]) > after]
        lines = response.iter_lines()
        received = [orjson.loads(next(lines)) for _ in expected]
    assert [(event["type"], event["object"]["metadata"]["name"]) for event in received] == [
        ("ADDED", event) for event in expected
    ]
    assert 0 < len(expected) < 5


def test_selections_are_entered_and_left(api: httpx.Client, namespace: str) -> None:
    path = fill(api, namespace, 1)
    start = api.get(path).json()["metadata"]["resourceVersion"]
    headers = {"content-type": "application/merge-patch+json"}
    api.patch(f"{path}/c-00", json={"metadata": {"labels": {"pick": "me"}}}, headers=headers)
    api.patch(f"{path}/c-00", json={"data": {"a": "1"}}, headers=headers)
    last = api.patch(f"{path}/c-00", json={"metadata": {"labels": {"pick": None}}}, headers=headers).json()
    seen = events(api, path, resourceVersion=start, labelSelector="pick=me")
    received = [next(seen) for _ in range(3)]
    assert [event["type"] for event in received] == ["ADDED", "MODIFIED", "DELETED"]
    assert received[2]["object"]["metadata"]["labels"]["pick"] == "me"
    assert received[2]["object"]["metadata"]["resourceVersion"] == last["metadata"]["resourceVersion"]


def test_a_streamed_list_ends_in_its_bookmark(api: httpx.Client, namespace: str) -> None:
    path = fill(api, namespace, 3)
    query = {"sendInitialEvents": "true", "resourceVersionMatch": "NotOlderThan", "allowWatchBookmarks": "true"}
    seen = events(api, path, **query)
    received = [next(seen) for _ in range(4)]
    assert [event["type"] for event in received] == ["ADDED"] * 3 + ["BOOKMARK"]
    assert received[3]["object"]["metadata"]["annotations"] == {"k8s.io/initial-events-end": "true"}
    rejected = api.get(path, params={"watch": "1", "sendInitialEvents": "true"})
    assert rejected.status_code == 422


@pytest.mark.slow
def test_a_bookmark_is_an_empty_object_of_its_kind_and_may_be_the_first_event(
    api: httpx.Client, namespace: str
) -> None:
    path = f"/api/v1/namespaces/{namespace}/pods"
    query = {"watch": "1", "allowWatchBookmarks": "true", "timeoutSeconds": "3"}
    with api.stream("GET", path, params=query) as response:
        empty = orjson.loads(next(response.iter_lines()))["object"]
    assert (empty["spec"], empty["status"]) == ({"containers": None}, {})
    tables = api.get(path, params=query, headers={"accept": "application/json;as=Table;v=v1;g=meta.k8s.io"})
    assert [bool(orjson.loads(line)["object"]["columnDefinitions"]) for line in tables.iter_lines()] == [True, False]


def test_only_streamed_lists_are_compressed_and_can_be_read_while_they_grow(api: httpx.Client, namespace: str) -> None:
    path = fill(api, namespace, 2)
    query = {"watch": "1", "resourceVersionMatch": "NotOlderThan", "timeoutSeconds": "2", "sendInitialEvents": "true"}
    streamed = {**query, "allowWatchBookmarks": "true"}
    for requested, encodings, encoding in (
        (streamed, "gzip, deflate", "gzip"),
        (streamed, "identity", None),
        (query, "gzip", None),
    ):
        with api.stream("GET", path, params=requested, headers={"accept-encoding": encodings}) as response:
            assert response.headers.get("content-encoding") == encoding
            event_lines = response.iter_lines()
            assert [orjson.loads(next(event_lines))["type"] for _ in range(2)] == ["ADDED"] * 2
            name = f"later-{encodings[:4]}-{len(requested)}"
            assert api.post(path, json={"metadata": {"name": name}}).status_code == 201
            assert any(f'"{name}"' in line for line in event_lines), "it comes on its own, not with the end"
            assert api.delete(f"{path}/{name}").status_code == 200


@pytest.mark.slow
def test_watch_times_out_with_bookmark(api: httpx.Client, namespace: str) -> None:
    path = fill(api, namespace, 1)
    received = list(events(api, path, resourceVersion="0", allowWatchBookmarks="true", timeoutSeconds="3"))
    assert [event["type"] for event in received] == ["ADDED", "BOOKMARK", "BOOKMARK"]
    first, last = (event["object"]["metadata"] for event in received[1:])
    assert first["annotations"] == {"k8s.io/initial-events-end": "true"}  # the watch began with the present state
    assert "annotations" not in last
    short = events(api, path, resourceVersion=last["resourceVersion"], allowWatchBookmarks="true", timeoutSeconds="1")
    assert list(short) == [], "the moment for a bookmark, two seconds before the end, has passed"


@pytest.mark.slow
def test_table_watch_sends_columns_once(api: httpx.Client, namespace: str) -> None:
    path = fill(api, namespace, 2)
    accept = {"accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}
    with api.stream("GET", path, params={"watch": "1", "timeoutSeconds": "1"}, headers=accept) as response:
        received = [orjson.loads(line)["object"] for line in response.iter_lines()]
    assert received[0]["columnDefinitions"]
    assert received[1]["columnDefinitions"] is None


def test_a_table_with_what_there_is_not(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    table = {"accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}
    rejected = api.get(path, params={"includeObject": "Some"}, headers=table)
    assert (rejected.status_code, rejected.json()["message"]) == (
        400,
        'Unable to convert to Table as requested: includeObject: Invalid value: "Some": '
        "must be 'Metadata', 'Object', 'None', or empty",
    )
    assert api.get(path, params={"includeObject": "Some"}).status_code == 200  # the request did not request a table
    fill(api, namespace, 1)
    assert api.get(path, params={"includeObject": "None"}, headers=table).json()["rows"][0]["object"] is None


def test_lease_renewals_timestamp_revisions(api: httpx.Client) -> None:
    """The apiserver's own Lease is renewed too rarely for `--at -1m`."""
    path, reported = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases", {}
    for name in ("kube-controller-manager", "somebody"):
        spec = {"renewTime": datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")}
        created = api.post(path, json={"metadata": {"name": name}, "spec": spec}).raise_for_status().json()
        reported[name] = int(created["metadata"]["resourceVersion"])
    revisions = [revision for _, revision in api.get("/revisions").json()["marks"][:-1]]
    for name in reported:
        api.delete(f"{path}/{name}")
    assert [name for name in reported if reported[name] in revisions] == ["kube-controller-manager"]


@pytest.mark.slow
def test_past_states_by_time_and_every_version_of_an_object(
    server: ApiServer, api: httpx.Client, namespace: str
) -> None:
    path = fill(api, namespace, 2)
    marks = api.get("/revisions").json()["marks"]
    assert marks == sorted(marks)
    headers = {"content-type": "application/merge-patch+json"}
    api.patch(f"{path}/c-01", json={"data": {"word": "new"}}, headers=headers)
    api.delete(f"{path}/c-00")
    old = {"resourceVersion": marks[-1][1], "resourceVersionMatch": "Exact"}
    assert names(api.get(path, params=old)) == ["c-00", "c-01"]
    assert names(api.get(path, params=old | {"fieldSelector": "metadata.name=c-00"})) == ["c-00"]

    def ctl(*words: str, sent: str = "") -> str:
        command = [sys.executable, "-m", "skiff.ctl", "-n", namespace, "--kubeconfig", str(server.kubeconfig()), *words]
        return subprocess.run(command, input=sent, capture_output=True, text=True, check=True).stdout

    assert "data.word: new" in ctl("history", "cm/c-01")
    assert "c-00" in ctl("get", "cm", "--at", str(marks[-1][1]))
    past = ctl("get", "cm/c-00", "--at", str(marks[-1][1]), "-o", "yaml")
    for command in ("create", "apply"):  # what was deleted is made again, as kubectl does it, too
        assert ctl(command, "-f", "-", sent=past) == "configmap/c-00 created\n"
        api.delete(f"{path}/c-00")
