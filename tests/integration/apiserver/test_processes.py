"""Datastores and apiservers that die, restart, and work next to each other."""

from __future__ import annotations

import shutil
import threading
import time
from base64 import b64encode
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import httpx
import orjson
import pytest

from apiserver.storage.reflector import LOOK_BACK_REVISIONS
from tests.integration.apiserver.test_verbs import config_map
from tests.integration.components import ApiServer, Store, start_apiserver, start_store
from tests.integration.ports import free_port
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow
PATH = "/api/v1/namespaces/default/configmaps"
MERGE = {"content-type": "application/merge-patch+json"}


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Store]:
    with start_store(tmp_path) as running:
        yield running


def test_interrupted_bootstrap_completes_on_restart(tmp_path: Path, store: Store) -> None:
    """The address of the Service kubernetes had been taken, and the Service was not stored any more."""
    spec = {"parentRef": {"resource": "services", "namespace": "default", "name": "kubernetes"}}
    labels = {"ipaddress.kubernetes.io/managed-by": "ipallocator.k8s.io", "ipaddress.kubernetes.io/ip-family": "IPv4"}
    created = {"name": "10.96.0.1", "uid": "u", "creationTimestamp": "2026-01-01T00:00:00Z", "labels": labels}
    left = {"apiVersion": "networking.k8s.io/v1", "kind": "IPAddress", "metadata": created, "spec": spec}
    pair = (b"/registry/ipaddresses/10.96.0.1", orjson.dumps(left))
    key, value = (b64encode(part).decode() for part in pair)
    httpx.post(f"{store.url}/v3/kv/put", json={"key": key, "value": value}).raise_for_status()
    with start_apiserver(tmp_path / "a", store.url) as server, server.http() as client:
        eventually(lambda: client.get("/readyz").status_code == 200)
        assert client.get("/api/v1/namespaces/default/services/kubernetes").json()["spec"]["clusterIP"] == "10.96.0.1"


def test_apiserver_addresses_are_published(tmp_path: Path, store: Store) -> None:
    flags = "--advertise-address=192.0.2.9"
    with start_apiserver(tmp_path / "a", store.url, flags) as server, server.http() as client:
        port = int(server.url.rpartition(":")[2])
        subset = client.get("/api/v1/namespaces/default/endpoints/kubernetes").json()["subsets"][0]
        assert [address["ip"] for address in subset["addresses"]] == ["192.0.2.9"]
        assert subset["ports"][0]["port"] == port
        path = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes"
        assert client.get(path).json()["endpoints"][0]["addresses"] == ["192.0.2.9"]


def test_two_apiservers_agree(tmp_path: Path, store: Store) -> None:
    with ExitStack() as stack:
        one = stack.enter_context(start_apiserver(tmp_path / "a", store.url))
        two = stack.enter_context(start_apiserver(tmp_path / "b", store.url, certificates=one.certificates))
        first, second = stack.enter_context(one.http()), stack.enter_context(two.http())
        for number in range(20):
            name = f"c-{number}"
            assert first.post(PATH, json=config_map(name)).status_code == 201
            assert second.get(f"{PATH}/{name}").status_code == 200
            listed = second.get(PATH).json()["items"]
            assert name in {item["metadata"]["name"] for item in listed}
            assert second.delete(f"{PATH}/{name}").status_code == 200
            assert first.get(f"{PATH}/{name}").status_code == 404


def test_addresses_are_given_out_once(tmp_path: Path, store: Store) -> None:
    path = "/api/v1/namespaces/default/services"

    def create(server: ApiServer, prefix: str, found: list[str]) -> None:
        with server.http() as client:
            for number in range(10):
                body = {"metadata": {"name": f"{prefix}{number}"}, "spec": {"type": "NodePort", "ports": [{"port": 1}]}}
                spec = client.post(path, json=body).json()["spec"]
                found += [spec["clusterIP"], str(spec["ports"][0]["nodePort"])]

    small = "--service-cluster-ip-range=10.96.0.0/27", "--service-node-port-range=30000-30030"
    with ExitStack() as stack:
        one = stack.enter_context(start_apiserver(tmp_path / "a", store.url, *small))
        two = stack.enter_context(start_apiserver(tmp_path / "b", store.url, *small, certificates=one.certificates))
        collected: list[str] = []
        threads = [threading.Thread(target=create, args=(s, p, collected)) for s, p in ((one, "a"), (two, "b"))]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert len(collected) == len(set(collected)) == 40


def test_reconnects_after_etcd_restart(tmp_path: Path, store: Store) -> None:
    port = int(store.url.rpartition(":")[2])
    with start_apiserver(tmp_path / "a", store.url) as server, server.http() as client:
        assert client.post(PATH, json=config_map("before")).status_code == 201
        cached = {"resourceVersion": "0"}
        eventually(lambda: client.get(f"{PATH}/before", params=cached).status_code == 200)
        store.kill()
        assert client.get(f"{PATH}/before", params=cached).status_code == 200
        assert client.post(PATH, json=config_map("while")).status_code == 500
        assert client.get("/readyz").status_code == 500
        assert client.get("/livez/ping").status_code == 200
        with start_store(tmp_path, port):
            eventually(lambda: client.get("/readyz").status_code == 200)
            eventually(lambda: client.post(PATH, json=config_map("after")).status_code in (201, 409))
            names = {item["metadata"]["name"] for item in client.get(PATH).json()["items"]}
            assert {"before", "after"} <= names


def test_an_apiserver_returns_with_everything(tmp_path: Path, store: Store) -> None:
    with start_apiserver(tmp_path / "a", store.url) as first, first.http() as client:
        client.post(PATH, json=config_map("kept"))
        revision = client.get(f"{PATH}/kept").json()["metadata"]["resourceVersion"]
        certificates = first.certificates
    with start_apiserver(tmp_path / "a", store.url, certificates=certificates) as again, again.http() as client:
        assert client.get(f"{PATH}/kept").json()["metadata"]["resourceVersion"] == revision
        # Clients look for this Status among the events; after an HTTP response of 410, some would exit.
        old = client.get(PATH, params={"watch": "1", "resourceVersion": "1"})
        assert old.status_code == 200
        event = old.json()
        assert (event["type"], event["object"]["code"], event["object"]["reason"]) == ("ERROR", 410, "Expired")


def test_watches_resume_after_restart_unless_events_were_missed(tmp_path: Path, store: Store) -> None:
    """Otherwise all nodes of a cluster would list at the same moment."""
    secrets = PATH.replace("configmaps", "secrets")
    with start_apiserver(tmp_path / "a", store.url) as first, first.http() as client:
        client.post(secrets, json={"metadata": {"name": "gone"}}).raise_for_status()
        requested = {"watch": "1", "allowWatchBookmarks": "true", "labelSelector": "seen"}
        with client.stream("GET", PATH, params=requested) as response:
            for number in range(LOOK_BACK_REVISIONS):  # which the watch does not see
                before = client.post(PATH, json=config_map(f"c-{number}")).json()["metadata"]["resourceVersion"]
            client.delete(f"{secrets}/gone").raise_for_status()
            client.get(PATH).raise_for_status()
            first.process.terminate()
            *_, last = map(orjson.loads, response.iter_lines())
        assert last["type"] == "BOOKMARK"
    with start_apiserver(tmp_path / "a", store.url, certificates=first.certificates) as again, again.http() as client:
        client.post(PATH, json={"metadata": {"name": "new", "labels": {"seen": ""}}}).raise_for_status()
        for since in (before, last["object"]["metadata"]["resourceVersion"]):
            with client.stream("GET", PATH, params=requested | {"resourceVersion": since}) as response:
                assert orjson.loads(next(response.iter_lines()))["type"] == "ADDED"
        missed = client.get(secrets, params={"watch": "1", "resourceVersion": before, "timeoutSeconds": "5"})
        assert missed.json()["object"]["reason"] == "Expired"


@pytest.mark.parametrize("program", ["ours", ""])
def test_relists_after_etcd_rollback(tmp_path: Path, program: str) -> None:
    """Somebody puts yesterday's directory back, and the apiserver runs on."""
    port, data, copy = free_port(), tmp_path / "etcd", tmp_path / "copy"
    with ExitStack() as stack:
        store = stack.enter_context(start_store(tmp_path, port, program))
        client = stack.enter_context(stack.enter_context(start_apiserver(tmp_path / "a", store.url)).http())
        client.post(PATH, json=config_map("kept")).raise_for_status()
        store.stop()
        shutil.copytree(data, copy)
        with start_store(tmp_path, port, program):
            for number in range(50):
                eventually(partial(lambda name: client.post(PATH, json=config_map(name)).is_success, f"c-{number}"))
            assert len(client.get(PATH).json()["items"]) == 51
        shutil.rmtree(data)
        copy.rename(data)
        stack.enter_context(start_store(tmp_path, port, program))
        eventually(lambda: [item["metadata"]["name"] for item in client.get(PATH).json().get("items", ())] == ["kept"])
        since = client.get(PATH).json()["metadata"]["resourceVersion"]
        client.post(PATH, json=config_map("new")).raise_for_status()
        with client.stream("GET", PATH, params={"watch": "1", "resourceVersion": since}) as response:
            assert orjson.loads(next(response.iter_lines()))["object"]["metadata"]["name"] == "new"


def test_sigterm_closes_watches_and_exits(tmp_path: Path, store: Store) -> None:
    with start_apiserver(tmp_path / "a", store.url) as server, server.http() as client:
        with client.stream("GET", PATH, params={"watch": "1"}) as response:
            lines = response.iter_lines()
            threading.Timer(0.2, server.process.terminate).start()
            try:
                seen = [orjson.loads(line)["type"] for line in lines]
            except httpx.TransportError:
                seen = []
            assert set(seen) <= {"ADDED"}
        assert server.process.wait(40) == 0


def test_startup_errors_are_reported(tmp_path: Path, store: Store) -> None:
    with start_apiserver(tmp_path / "a", store.url) as server:
        port = int(server.url.rpartition(":")[2])
        with pytest.raises(AssertionError, match=f"cannot listen on 127.0.0.1:{port}"):
            start_apiserver(tmp_path / "b", store.url, certificates=server.certificates, port=port)
        with pytest.raises(AssertionError, match="--no-such-flag: unknown flag"):
            start_apiserver(tmp_path / "c", store.url, "--no-such-flag", certificates=server.certificates)
        flag = "--service-node-port-range=9-1"
        with pytest.raises(AssertionError, match="--service-node-port-range: '9-1' is not a range of ports"):
            start_apiserver(tmp_path / "d", store.url, flag, certificates=server.certificates)


def test_compaction_expires_revisions_without_changes(tmp_path: Path, store: Store) -> None:
    flag = "--etcd-compaction-interval=300ms"
    with start_apiserver(tmp_path / "a", store.url, flag) as server, server.http() as client:
        for name in "ab":
            client.post(PATH, json=config_map(name))
        first = client.get(PATH, params={"limit": 1}).json()["metadata"]
        old = {"limit": 1, "continue": first["continue"]}
        exact = {"resourceVersion": first["resourceVersion"], "resourceVersionMatch": "Exact"}
        eventually(lambda: client.get(PATH, params=old).status_code == 410)
        assert client.get(PATH, params=exact).status_code == 410
        onward = client.get(PATH, params=old).json()["metadata"]["continue"]
        rest = client.get(PATH, params={"continue": onward}).json()
        assert [item["metadata"]["name"] for item in rest["items"]] == ["b"]


def test_pages_that_were_compacted_can_be_continued(tmp_path: Path, store: Store) -> None:
    flag = "--etcd-compaction-interval=300ms"
    with start_apiserver(tmp_path / "a", store.url, flag) as server, server.http() as client:
        for name in "abcd":
            client.post(PATH, json=config_map(name))
        first = client.get(PATH, params={"limit": 2}).json()["metadata"]
        old = {"limit": 2, "continue": first["continue"]}
        exact = {"resourceVersion": first["resourceVersion"], "resourceVersionMatch": "Exact"}

        def compacted() -> bool:
            client.patch(f"{PATH}/d", json={"data": {"n": str(time.monotonic())}}, headers=MERGE)
            return client.get(PATH, params=exact).status_code == 410

        eventually(compacted)
        rejected = client.get(PATH, params=old)
        assert rejected.status_code == 410
        assert rejected.json()["reason"] == "Expired"
        onward = rejected.json()["metadata"]["continue"]
        rest = client.get(PATH, params={"continue": onward}).json()
        assert [item["metadata"]["name"] for item in rest["items"]] == ["c", "d"]
