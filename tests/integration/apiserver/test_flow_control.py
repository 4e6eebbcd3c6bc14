"""Priority and fairness over HTTP: classification, headers, rejection, and the objects' conditions."""

from __future__ import annotations

import base64
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest

from tests.integration.apiserver.test_verbs import config_map
from tests.integration.components import MASTERS, ApiServer, caught_up
from tests.integration.https_server import HttpsServer, Request, StubResponse
from tests.support.waiting import eventually

FLOWS = "/apis/flowcontrol.apiserver.k8s.io/v1"
USER = "crowd"


def dangling(api: httpx.Client, name: str) -> str:
    conditions = (api.get(f"{FLOWS}/flowschemas/{name}").json().get("status") or {}).get("conditions") or [{}]
    return str(conditions[0].get("reason", ""))


def dumped(api: httpx.Client, what: str, level: str) -> list[str]:
    """The cells of this priority level's first row."""
    lines = api.get(f"/debug/api_priority_and_fairness/dump_{what}").text.splitlines()
    return [cell.strip() for cell in next(line for line in lines if line.startswith(f"{level},")).split(",")]


@pytest.fixture
def level(api: httpx.Client) -> Iterator[tuple[str, str]]:
    """Creates a level that runs one request at a time, for one user. Returns the uids of the schema and of the
    level.
    """
    rules = {
        "subjects": [{"kind": "User", "user": {"name": USER}}],
        "resourceRules": [
            {"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "namespaces": ["*"], "clusterScope": True}
        ],
        "nonResourceRules": [{"verbs": ["*"], "nonResourceURLs": ["*"]}],
    }
    spec = {"priorityLevelConfiguration": {"name": "narrow"}, "matchingPrecedence": 7, "rules": [rules]}
    schema = api.post(f"{FLOWS}/flowschemas", json={"metadata": {"name": "crowd"}, "spec": spec}).json()
    assert eventually(lambda: dangling(api, "crowd")) == "NotFound"
    limited = {"nominalConcurrencyShares": 0, "lendablePercent": 0, "borrowingLimitPercent": 0}
    limited["limitResponse"] = {"type": "Reject"}  # type: ignore[assignment]
    body = {"metadata": {"name": "narrow"}, "spec": {"type": "Limited", "limited": limited}}
    created = api.post(f"{FLOWS}/prioritylevelconfigurations", json=body)
    assert created.status_code == 201, created.text
    eventually(lambda: dangling(api, "crowd") == "Found")
    subject = {"kind": "User", "name": USER, "apiGroup": "rbac.authorization.k8s.io"}
    role = {"kind": "ClusterRole", "name": "cluster-admin", "apiGroup": "rbac.authorization.k8s.io"}
    binding = {"metadata": {"name": USER}, "roleRef": role, "subjects": [subject]}
    bindings = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"
    assert api.post(bindings, json=binding).status_code == 201
    caught_up(api)
    yield schema["metadata"]["uid"], created.json()["metadata"]["uid"]
    api.delete(f"{FLOWS}/flowschemas/crowd")
    api.delete(f"{FLOWS}/prioritylevelconfigurations/narrow")
    api.delete(f"{bindings}/{USER}")


def test_requests_are_classified(server: ApiServer, api: httpx.Client, level: tuple[str, str]) -> None:
    exempt = api.get(f"{FLOWS}/flowschemas/exempt").json()["metadata"]["uid"]
    with server.http("root", (MASTERS,)) as root:
        assert root.get("/api/v1/nodes").headers["x-kubernetes-pf-flowschema-uid"] == exempt
    with server.http(USER, ()) as client:
        response = client.get("/api/v1/namespaces/default/configmaps")
        assert response.status_code == 200
        assert response.headers["x-kubernetes-pf-flowschema-uid"] == level[0]
        assert response.headers["x-kubernetes-pf-prioritylevel-uid"] == level[1]
        api.delete(f"{FLOWS}/prioritylevelconfigurations/narrow")
        eventually(lambda: dangling(api, "crowd") == "NotFound")
        response = client.get("/api/v1/namespaces/default/configmaps")
        assert response.headers["x-kubernetes-pf-flowschema-uid"] != level[0]


def test_excess_requests_are_rejected(
    server: ApiServer, api: httpx.Client, namespace: str, level: tuple[str, str]
) -> None:
    release, requested = threading.Event(), threading.Event()

    def slow(request: Request) -> StubResponse:
        requested.set()
        release.wait(30)
        response = {"uid": request.object["request"]["uid"], "allowed": True}
        return StubResponse(200, {"kind": "AdmissionReview", "apiVersion": "admission.k8s.io/v1", "response": response})

    path = f"/api/v1/namespaces/{namespace}/configmaps"
    with HttpsServer(slow) as webhook, server.http(USER, ()) as client, ThreadPoolExecutor(1) as pool:
        rule = {"apiGroups": [""], "apiVersions": ["*"], "operations": ["CREATE"], "resources": ["configmaps"]}
        hook = {
            "name": "slow.example.org",
            "clientConfig": {"url": webhook.url, "caBundle": base64.b64encode(webhook.authority).decode()},
            "rules": [rule],
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
            "timeoutSeconds": 30,
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
        }
        hooks = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"
        assert api.post(hooks, json={"metadata": {"name": "slow"}, "webhooks": [hook]}).status_code == 201
        caught_up(api)
        try:
            busy = pool.submit(client.post, path, json=config_map("a"))
            assert requested.wait(20)
            rejected = client.get(path)
            assert rejected.status_code == 429
            assert rejected.text == "Too many requests, please try again later.\n"
            assert rejected.headers["retry-after"] == "1"
            assert rejected.headers["x-kubernetes-pf-flowschema-uid"] == level[0]
            assert api.get(path).status_code == 200  # other users' requests continue
            assert dumped(api, "priority_levels", "narrow")[2:6] == ["false", "false", "0", "1"]
            assert dumped(api, "requests?includeRequestDetails=1", "narrow")[1:5] == ["crowd", "-1", "-1", ""]
            assert dumped(api, "requests?includeRequestDetails=1", "narrow")[10:13] == [USER, "create", path]
            assert dumped(api, "queues", "workload-low")[1:5] == ["0"] * 4
        finally:
            release.set()
        assert busy.result(20).status_code == 201
        assert client.get(path).status_code == 200
        api.delete(f"{hooks}/slow")
        metrics = api.get("/metrics").text
        labels = 'priority_level="narrow",flow_schema="crowd",reason="concurrency-limit"'
        assert f"apiserver_flowcontrol_rejected_requests_total{{{labels}}} 1\n" in metrics


def test_a_watch_gives_its_seat_back_once_it_has_begun(server: ApiServer, level: tuple[str, str]) -> None:
    del level
    path = "/api/v1/namespaces/default/configmaps"
    with (
        server.http(USER, ()) as client,
        client.stream("GET", path, params={"watch": "1", "timeoutSeconds": 30}) as one,
    ):
        assert one.status_code == 200
        assert client.get(path).status_code == 200


def test_mandatory_objects_are_recreated(api: httpx.Client) -> None:
    path = f"{FLOWS}/prioritylevelconfigurations/catch-all"
    uid = api.get(path).json()["metadata"]["uid"]
    api.delete(path)
    eventually(lambda: (found := api.get(path)).status_code == 200 and found.json()["metadata"]["uid"] != uid)
