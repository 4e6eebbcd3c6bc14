"""How a deleted namespace is emptied, and its conditions meanwhile."""

import json
from typing import Any

import httpx
import pytest

from controller_manager.namespace.controller import NamespaceController, RemainingContent, deletion_conditions
from controller_manager.views import Namespace
from kubeclient.informer import InformerFactory
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient, WatchEvent
from tests.support.manual_clock import ManualClock

NOW = 1_800_000_000.0


def kind(plural: str, *verbs: str) -> dict[str, Any]:
    entry = {"resource": plural, "scope": "Namespaced", "responseKind": {"kind": plural.title()}}
    return {**entry, "verbs": verbs or ("list", "delete", "deletecollection")}


class Server(httpx.AsyncBaseTransport):
    """Serves discovery, and objects by kind. Objects of `sticky` kinds survive one deletion."""

    def __init__(self, **objects: list[dict[str, Any]]) -> None:
        self.objects = objects
        self.sticky: set[str] = set()
        self.groups: list[dict[str, Any]] = []
        self.log: list[str] = []
        self.finalized: dict[str, Any] = {}
        self.reported: dict[str, Any] = {}
        self.apiservers = 1
        self.stored: dict[str, Any] = {"metadata": {"name": "x"}, "spec": {"finalizers": ["kubernetes", "mine"]}}

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        path = request.url.path
        if path == "/api":
            resources = [
                kind("pods"),
                kind("configmaps"),
                kind("secrets", "list", "delete"),
                kind("bindings", "create"),
                kind("persistentvolumes") | {"scope": "Cluster"},
            ]
            group = {"metadata": {"name": ""}, "versions": [{"version": "v1", "resources": resources}]}
            return httpx.Response(200, json={"items": [group]})
        if path == "/apis":
            return httpx.Response(200, json={"items": self.groups})
        self.log.append(f"{request.method} {path.removeprefix('/api/v1/namespaces/')}")
        return self._namespace(request, path.split("/"))

    def _namespace(self, request: httpx.Request, parts: list[str]) -> httpx.Response:
        if parts[-1] == "kubernetes":
            return httpx.Response(200, json={"subsets": [{"addresses": [{}] * self.apiservers}]})
        if parts[-1] == "finalize":
            self.finalized = json.loads(request.content)
        elif parts[-1] == "status":
            self.reported = json.loads(request.content)["status"]
        elif len(parts) == 5:
            return httpx.Response(200, json=self.stored)
        elif request.method == "DELETE":
            self._delete(parts[5], parts[6] if len(parts) > 6 else None)
        else:
            return httpx.Response(200, json={"items": self.objects.get(parts[5], [])})
        return httpx.Response(200, json={})

    def _delete(self, plural: str, name: str | None) -> None:
        if plural not in self.sticky:
            retained = [o for o in self.objects.get(plural, []) if name is not None and o["metadata"]["name"] != name]
            self.objects[plural] = retained


def controller(server: Server, deleting: bool = True) -> NamespaceController:
    client = RestClient(KubeConfig("http://memory"), transport=server)
    informers = InformerFactory(client, ManualClock())
    meta = {"name": "x", **({"deletionTimestamp": "2027-01-01T00:00:00Z"} if deleting else {})}
    body = {
        "metadata": {**meta, "finalizers": server.stored["metadata"].get("finalizers", [])},
        "spec": server.stored["spec"],
    }
    informers.informer_for("/api/v1/namespaces", Namespace).apply(WatchEvent("ADDED", json.dumps(body).encode()))
    return NamespaceController(informers, client)


def named(name: str, **meta: Any) -> dict[str, Any]:
    return {"metadata": {"name": name, **meta}}


async def test_content_is_deleted_before_finalizer() -> None:
    server = Server(pods=[named("p")], configmaps=[named("c")], secrets=[named("s"), named("t")])
    assert await controller(server).sync("x", NOW) is None
    assert not any(server.objects.values())
    assert server.finalized["spec"]["finalizers"] == ["mine"]
    assert "DELETE x/secrets/s" in server.log, "a kind without deletecollection is deleted one by one"


async def test_late_created_objects_are_deleted() -> None:
    server, deleted = Server(configmaps=[named("c")]), 1_798_761_600  # 2027-01-01
    server.apiservers = 2
    emptying = controller(server)
    assert await emptying.sync("x", deleted + 1) == 4.0
    server.objects["secrets"] = [named("late")]
    assert await emptying.sync("x", deleted + 5) is None
    assert (server.objects["secrets"], server.finalized["spec"]["finalizers"]) == ([], ["mine"])


async def test_pods_are_deleted_first() -> None:
    server = Server(pods=[named("p", deletionGracePeriodSeconds=30)], configmaps=[named("c")])
    server.sticky = {"pods"}
    again = await controller(server).sync("x", NOW)
    assert again == 15.0, "half of the grace period, at most"
    assert server.objects["configmaps"]
    assert not server.finalized
    shown = {c["type"]: (c["status"], c["message"]) for c in server.reported["conditions"]}
    assert shown["NamespaceContentRemaining"] == (
        "True",
        "Some resources are remaining: pods. has 1 resource instances",
    )


async def test_a_namespace_stays_while_the_server_of_a_group_is_down() -> None:
    server = Server(configmaps=[named("c")])
    server.groups = [{"metadata": {"name": "b.io"}, "versions": [{"version": "v1", "freshness": "Stale"}]}]
    deleted = 1_798_761_600  # 2027-01-01
    waits = [await controller(server).sync("x", deleted + seconds) for seconds in (0, 1, 4, 3600)]
    assert waits == [1.0, 1.0, 4.0, 15.0], "it may only have been restarted"
    assert not server.objects["configmaps"]
    assert not server.finalized
    shown = {c["type"]: c["message"] for c in server.reported["conditions"]}
    assert shown["NamespaceDeletionDiscoveryFailure"] == (
        "Discovery failed for some groups, 1 failing: unable to retrieve the complete list of server APIs:"
        " b.io/v1: stale GroupVersion discovery: b.io/v1"
    )


async def test_a_kind_that_cannot_be_listed_is_tried_less_and_less_often() -> None:
    class WithoutWebhook(Server):
        def _namespace(self, request: httpx.Request, parts: list[str]) -> httpx.Response:
            return httpx.Response(500) if parts[-1] == "secrets" else super()._namespace(request, parts)

    emptying, deleted = controller(WithoutWebhook()), 1_798_761_600  # 2027-01-01
    assert [await emptying.sync("x", deleted + seconds) for seconds in (0, 4, 3600)] == [1.0, 4.0, 15.0]


async def test_deletion_waits_for_pod_grace_period() -> None:
    server = Server(pods=[named("p", deletionGracePeriodSeconds=30)])
    server.sticky = {"pods"}
    deleted = 1_798_761_600  # 2027-01-01
    for now, text in (
        (deleted + 29, "All content successfully deleted, may be waiting on finalization"),
        (
            deleted + 30,
            "Failed to delete all resource types, 1 remaining: unexpected items still remain in namespace: x"
            " for gvr: /v1, Resource=pods",
        ),
    ):
        await controller(server).sync("x", now)
        shown = {c["type"]: c["message"] for c in server.reported["conditions"]}
        assert shown["NamespaceDeletionContentFailure"] == text


async def test_only_remaining_resources_are_rechecked() -> None:
    server = Server(configmaps=[named("c", finalizers=["a/b"])])
    server.sticky = {"configmaps"}
    emptying = controller(server)
    assert await emptying.sync("x", NOW) == 1.0
    server.log.clear()
    assert await emptying.sync("x", NOW) == 1.0
    assert {line for line in server.log if "status" not in line} == {"GET x", "GET x/configmaps", "DELETE x/configmaps"}
    server.objects = {"secrets": [named("s")]}  # appeared meanwhile
    assert await emptying.sync("x", NOW) is None
    assert not any(server.objects.values())
    assert server.finalized


@pytest.mark.parametrize(("of_spec", "of_metadata"), [(["mine"], []), ([], ["a/b"]), ([], [])])
async def test_empty_namespace_with_finalizers_reports_no_content(of_spec: list[str], of_metadata: list[str]) -> None:
    server = Server(pods=[named("p")])
    server.stored = {**named("x", finalizers=of_metadata), "spec": {"finalizers": ["kubernetes", *of_spec]}}
    server.sticky = {"pods"}
    emptying = controller(server)
    await emptying.sync("x", NOW)
    server.objects, server.reported = {}, {}
    assert await emptying.sync("x", NOW) is None
    assert server.finalized["spec"]["finalizers"] == of_spec
    assert [cond["status"] for cond in server.reported.get("conditions", ())] == ["False"] * 5 * len(
        of_spec + of_metadata
    )


async def test_a_new_namespace_is_not_emptied_while_the_watch_still_shows_the_deleted_one() -> None:
    server = Server(configmaps=[named("c")])
    server.stored["metadata"]["uid"] = "another"
    assert await controller(server).sync("x", NOW) is None
    assert (server.objects, server.finalized) == ({"configmaps": [named("c")]}, {})


async def test_a_new_namespace_does_not_lose_the_kinds_that_were_left_in_the_deleted_one() -> None:
    """Somebody has removed the finalizer of a namespace that was stuck, and made it again."""
    server = Server(configmaps=[named("c", finalizers=["a/b"])])
    server.sticky = {"configmaps"}
    emptying = controller(server)
    await emptying.sync("x", NOW)
    server.objects, server.sticky = {"configmaps": [named("new")]}, set()
    server.stored["metadata"]["uid"] = "another"
    assert await emptying.sync("x", NOW) is None
    assert server.objects == {"configmaps": [named("new")]}


async def test_a_namespace_that_is_not_being_deleted_is_left_alone() -> None:
    server = Server(pods=[named("p")])
    await controller(server, deleting=False).sync("x", NOW)
    assert server.log == []


@pytest.mark.parametrize(
    ("remains", "kind_of", "text"),
    [
        (RemainingContent(discovery_error="down"), "NamespaceDeletionDiscoveryFailure", "down"),
        (
            RemainingContent(failures=["b", "a"]),
            "NamespaceDeletionContentFailure",
            "Failed to delete all resource types, 2 remaining: a, b",
        ),
        (
            RemainingContent(counts={"a.": 1}, finalizers={"f": 1}),
            "NamespaceFinalizersRemaining",
            "Some content in the namespace has finalizers remaining: f in 1 resource instances",
        ),
    ],
)
def test_conditions_report_deletion_blockers(remains: RemainingContent, kind_of: str, text: str) -> None:
    by_type = {c["type"]: c for c in deletion_conditions(remains)}
    assert (by_type[kind_of]["status"], by_type[kind_of]["message"]) == ("True", text)
    assert sum(c["status"] == "True" for c in by_type.values()) >= 1


def test_changed_error_message_does_not_skip_backoff() -> None:
    """A webhook's rejection may have a time or the id of its request in it, so that each round writes another."""
    emptying, keys = controller(Server()), list[str]()
    emptying.watch(keys.append)

    def brings_a_round(remains: RemainingContent) -> bool:
        keys.clear()
        meta = {"name": "x", "deletionTimestamp": "2027-01-01T00:00:00Z"}
        body = {"metadata": meta, "status": {"conditions": deletion_conditions(remains)}}
        emptying._namespaces.apply(WatchEvent("MODIFIED", json.dumps(body).encode()))
        return bool(keys)

    assert brings_a_round(RemainingContent(failures=["request 1 is denied"]))
    assert not brings_a_round(RemainingContent(failures=["request 2 is denied"]))
    assert brings_a_round(RemainingContent({"pods.": 1}, failures=["request 3 is denied"]))


async def test_cluster_scoped_and_undeletable_resources_are_not_touched() -> None:
    server = Server()
    await controller(server).sync("x", NOW)
    assert server.finalized
    assert [line for line in server.log if "persistentvolumes" in line or "bindings" in line] == []


@pytest.mark.parametrize(("finalizers", "failure"), [([], "True"), (["example.org/keep"], "False")])
async def test_remaining_objects_are_a_failure_only_if_none_has_a_finalizer(
    finalizers: list[str], failure: str
) -> None:
    server = Server(configmaps=[named("a"), named("b", finalizers=finalizers)])
    server.sticky = {"configmaps"}
    await controller(server).sync("x", NOW)
    shown = {condition["type"]: condition["status"] for condition in server.reported["conditions"]}
    assert shown["NamespaceDeletionContentFailure"] == failure
    assert shown["NamespaceFinalizersRemaining"] == str(bool(finalizers))
