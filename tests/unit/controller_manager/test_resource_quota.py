"""The controller counts the objects that quotas limit."""

import gc
import json
import weakref
from contextlib import nullcontext
from typing import Any
from unittest.mock import Mock

import pytest

from apimachinery.errors import StatusError
from contracts.volumes import CLAIMS
from controller_manager.resource_quota import (
    THROTTLE_THRESHOLD,
    ResourceQuotaController,
    custom_count_limits,
    limited_kinds,
    object_quota_usage,
)
from controller_manager.views import MetadataOnlyObject
from kinds.core import quota
from kinds.podspec.resources import ResourceList, add_resources
from kinds.resources import find
from kubeclient.informer import Informer
from kubeclient.rest import WatchEvent
from tests.support.manual_clock import ManualClock
from tests.unit.controller_manager.caches import Caches
from tests.unit.kubeclient.memory_api import MemoryApi

PODS, SERVICES = "/api/v1/pods", "/api/v1/services"
NOW = 1_700_000_000.0


class QuotaApi(MemoryApi):
    """A status that was written is read with its object."""

    def put(self, path: str, *rest: Any, **more: Any) -> dict[str, Any]:
        written = self.objects[path.removesuffix("/status")] = super().put(path, *rest, **more)
        return written


def pod(name: str, cpu: str = "1", phase: str = "Running", **metadata: Any) -> dict[str, Any]:
    containers = [{"name": "c", "resources": {"requests": {"cpu": cpu}, "limits": {"cpu": cpu}}}]
    return {"metadata": {"name": name, **metadata}, "spec": {"containers": containers}, "status": {"phase": phase}}


GPUS = {"metadata": {"name": "gpus"}, "spec": {"extendedResourceName": "a.com/gpu"}}


def counted(
    hard: dict[str, str],
    plural: str,
    *items: dict[str, Any],
    group: str = "",
    around: quota.ResourceClaimContext = quota.EMPTY_CONTEXT,
    **spec: Any,
) -> dict[str, str]:
    info = find(group, "v1", plural)
    assert info is not None
    used: ResourceList = dict.fromkeys(hard, quota.ZERO)
    for item in items:
        add_resources(used, object_quota_usage({"spec": {"hard": hard, **spec}}, info, item, NOW, around))
    return {name: str(amount) for name, amount in used.items()}


def test_terminated_pods_count_only_as_objects() -> None:
    hard = {"pods": "9", "count/pods": "9", "requests.cpu": "9", "limits.cpu": "9"}
    assert counted(hard, "pods", pod("a"), pod("b", "500m"), pod("c", phase="Succeeded")) == {
        "pods": "2",
        "count/pods": "3",
        "requests.cpu": "1500m",
        "limits.cpu": "1500m",
    }


def test_stuck_terminating_pods_are_not_counted() -> None:
    stuck = pod("a", deletionTimestamp="2023-11-14T22:00:00Z", deletionGracePeriodSeconds=30)
    assert counted({"pods": "9"}, "pods", stuck) == {"pods": "0"}


def test_scopes() -> None:
    best_effort = {"metadata": {"name": "b"}, "spec": {"containers": [{"name": "c"}]}}
    assert counted({"pods": "9"}, "pods", pod("a"), best_effort, scopes=["BestEffort"]) == {"pods": "1"}


def test_claims_by_class() -> None:
    claim = {"metadata": {}, "spec": {"storageClassName": "fast", "resources": {"requests": {"storage": "2Gi"}}}}
    hard = {"requests.storage": "9Gi", "fast.storageclass.storage.k8s.io/requests.storage": "9Gi"}
    assert counted(hard, "persistentvolumeclaims", claim) == dict.fromkeys(hard, "2Gi")


def test_a_claim_counts_with_whole_bytes() -> None:
    claim = {"metadata": {}, "spec": {"resources": {"requests": {"storage": "1181116006400m"}}}}  # 1.1Gi
    assert counted({"requests.storage": "9Gi"}, "persistentvolumeclaims", claim) == {"requests.storage": "1181116007"}


def test_devices_by_class() -> None:
    two = {"deviceClassName": "gpus", "count": 2}
    every = {"deviceClassName": "nics", "allocationMode": "All"}
    requests = [{"name": "a", "exactly": two}, {"name": "b", "firstAvailable": [{**two, "count": 3}, every, two]}]
    claim = {"metadata": {}, "spec": {"devices": {"requests": requests}}}
    hard = {f"{name}.deviceclass.resource.k8s.io/devices": "99" for name in ("gpus", "nics")}
    extended = dict.fromkeys(("requests.deviceclass.resource.kubernetes.io/gpus", "requests.a.com/gpu"), "5")
    # Admission lists no pods for it: there may be thousands.
    around = quota.ResourceClaimContext([GPUS], pod=pytest.fail, claims=pytest.fail)
    assert counted({**hard, **extended}, "resourceclaims", claim, group="resource.k8s.io", around=around) == {
        **dict(zip(hard, ("5", "32"), strict=True)),
        **extended,
    }


@pytest.mark.parametrize(
    ("named", "expected"),
    # The pod counts its two devices by the name that it requests, and they count here by the other one. What only looks
    # like the pod's claim counts by both.
    [("", ("2", "4")), ("first", ("2", "4")), ("second", ("2", "4")), ("other", ("4", "4"))],
)
def test_devices_count_once_for_pod_and_generated_claim(named: str, expected: tuple[str, str]) -> None:
    wants = {"requests": {"a.com/gpu": "2"}}
    user = {
        "metadata": {"name": "p", "uid": "1"},
        "spec": {"containers": [{"name": "c", "resources": wants}]},
        "status": {"extendedResourceClaimStatus": {"resourceClaimName": named}} if named else {},
    }

    def claim(name: str, minute: int) -> dict[str, Any]:
        metadata = {
            "name": name,
            "creationTimestamp": f"2023-11-14T22:{minute}:00Z",
            "annotations": {"resource.kubernetes.io/extended-resource-claim": "true"},
            "ownerReferences": [{"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": "1", "controller": True}],
        }
        request = {"name": "a", "exactly": {"deviceClassName": "gpus", "count": 2}}
        return {"metadata": metadata, "spec": {"devices": {"requests": [request]}}}

    names = ("requests.a.com/gpu", "requests.deviceclass.resource.kubernetes.io/gpus")
    claims = claim("second", 11), claim("first", 10)
    around = quota.ResourceClaimContext([GPUS], {"p": user}.get, lambda: claims)
    usage = counted(dict.fromkeys(names, "9"), "resourceclaims", *claims, group="resource.k8s.io", around=around)
    assert usage == dict(zip(names, expected, strict=True))


@pytest.mark.parametrize(
    ("operator", "values", "expected"),
    # A claim that changes from gold to silver counts for both.
    [("In", ["gold"], "2"), ("NotIn", ["gold"], "3"), ("Exists", [], "3"), ("DoesNotExist", [], "1")],
)
def test_claims_by_the_class_of_their_attributes(operator: str, values: list[str], expected: str) -> None:
    def claim(wanted: str | None, present: str | None) -> dict[str, Any]:
        status = {"currentVolumeAttributesClassName": present}
        return {"metadata": {}, "spec": {"volumeAttributesClassName": wanted}, "status": status}

    claims = [claim(None, None), claim("gold", None), claim("silver", "gold"), claim("silver", "silver")]
    scope = {"scopeName": "VolumeAttributesClass", "operator": operator, "values": values}
    hard = {"persistentvolumeclaims": "9"}
    usage = counted(hard, "persistentvolumeclaims", *claims, scopeSelector={"matchExpressions": [scope]})
    assert usage == {"persistentvolumeclaims": expected}


RESIZED = {"metadata": {"generation": 2}}
LONGER = {"metadata": {"generation": 2}, "status": {"containerStatuses": [{"name": "c", "restartCount": 1}]}}


@pytest.mark.parametrize(
    ("collection", "changes", "counts"),
    [
        (PODS, [{"status": {"phase": "Running"}}], 0),
        (PODS, [{"status": {"phase": "Succeeded"}}], 1),
        (PODS, [{"metadata": {"generation": 2}, "spec": {"nodeName": "n1"}}], 0),
        (PODS, [RESIZED, LONGER], 2),  # requested less, and got it
        (SERVICES, [{"spec": {"type": "LoadBalancer"}}, {"spec": {"type": "ClusterIP"}}], 2),
        (SERVICES, [{"metadata": {"labels": {"a": "b"}}}], 0),
        (CLAIMS, [{"spec": {"volumeAttributesClassName": "gold"}}], 1),
    ],
)
def test_freed_quota_is_recounted_immediately(collection: str, changes: list[dict[str, Any]], counts: int) -> None:
    caches, requested = Caches(), list[str]()
    controller = ResourceQuotaController(caches.informers, None)  # type: ignore[arg-type]
    controller.watch(requested.append)
    caches.put("/api/v1/resourcequotas", {"metadata": {"name": "q", "namespace": "x"}})
    body: dict[str, Any] = {"metadata": {"name": "a", "namespace": "x", "generation": 1}}
    stored = caches.put(collection, body)
    requested.clear()
    for change in changes:
        stored = caches.put(
            collection, {**body, **change, "metadata": {**body["metadata"], **change.get("metadata", {})}}
        )
    assert requested == ["x/q"] * counts
    requested.clear()
    caches.drop(collection, stored)
    assert requested == ["x/q"]


async def test_deleting_watched_object_frees_quota() -> None:
    api, caches, requested = QuotaApi(), Caches(), list[str]()
    controller = ResourceQuotaController(caches.informers, api.client())
    controller.watch(requested.append)
    quota_obj = {"metadata": {"name": "q", "namespace": "x"}, "spec": {"hard": {"count/deployments.apps": "1"}}}
    api.put("/api/v1/namespaces/x/resourcequotas/q", quota_obj, new=True)
    api.put("/apis/apps/v1/namespaces/x/deployments", {"metadata": {"name": ""}, "items": []}, new=True)
    caches.put("/api/v1/resourcequotas", quota_obj)
    body = {"metadata": {"name": "web", "namespace": "x"}, "spec": {"selector": {}}}
    stored = caches.put("/apis/apps/v1/deployments", body)
    await controller.sync("x/q", NOW)
    requested.clear()
    caches.drop("/apis/apps/v1/deployments", stored)
    assert requested == ["x/q"]


async def test_deleting_gc_watched_object_frees_quota() -> None:
    api, caches, requested = QuotaApi(), Caches(), list[str]()
    controller = ResourceQuotaController(caches.informers, api.client())
    controller.watch(requested.append)
    quota_obj = {"metadata": {"name": "q", "namespace": "x"}, "spec": {"hard": {"count/configmaps": "1"}}}
    api.put("/api/v1/namespaces/x/resourcequotas/q", quota_obj, new=True)
    caches.put("/api/v1/resourcequotas", quota_obj)
    maps = Informer(api.client(), "/api/v1/configmaps", MetadataOnlyObject, ManualClock())
    caches.informers.gc_informers[maps.path] = maps
    await controller.sync("x/q", NOW)
    one = json.dumps({"metadata": {"name": "a", "namespace": "x", "resourceVersion": "1"}}).encode()
    maps.apply(WatchEvent("ADDED", one))
    requested.clear()
    maps.apply(WatchEvent("DELETED", one))
    assert requested == ["x/q"]
    del caches.informers.gc_informers[maps.path]  # as after the deletion of a custom kind
    left = weakref.ref(maps)
    del maps
    gc.collect()
    assert left() is None, "its objects stay in memory"


async def test_kinds_that_the_apiserver_does_not_serve_do_not_stop_the_count() -> None:
    """Such as ResourceClaims, after `--runtime-config=resource.k8s.io/v1=false`."""
    api, caches = QuotaApi(), Caches()
    controller = ResourceQuotaController(caches.informers, api.client())
    path = "/api/v1/namespaces/x/resourcequotas/q"
    quota_obj = {"metadata": {"name": "q", "namespace": "x"}, "spec": {"hard": {"requests.example.com/gpu": "4"}}}
    api.put(path, quota_obj, new=True)
    amounts = {"example.com/gpu": "3"}
    one = pod("a") | {"spec": {"containers": [{"name": "c", "resources": {"requests": amounts, "limits": amounts}}]}}
    api.put("/api/v1/namespaces/x/pods", {"metadata": {"name": ""}, "items": [one]}, new=True)
    caches.put("/api/v1/resourcequotas", quota_obj)
    await controller.sync("x/q", NOW)
    assert api.objects[f"{path}/status"]["status"]["used"] == {"requests.example.com/gpu": "3"}


@pytest.mark.parametrize("before", [{}, {"count/crontabs.example.com": "2"}])
async def test_unlistable_crd_does_not_block_usage_count(
    monkeypatch: pytest.MonkeyPatch, before: dict[str, str]
) -> None:
    """As while its conversion webhook is down, whose pods may need room in this very quota."""
    api, caches = QuotaApi(), Caches()
    client, path = api.client(), "/api/v1/namespaces/x/resourcequotas/q"
    controller = ResourceQuotaController(caches.informers, client)
    hard = {"pods": "1", "count/crontabs.example.com": "5"}
    quota_obj = {"metadata": {"name": "q", "namespace": "x"}, "spec": {"hard": hard}}
    api.put(path, {**quota_obj, "status": {"hard": hard, "used": {"pods": "1", **before}}})
    caches.put("/api/v1/resourcequotas", quota_obj)
    crontabs = {"resource": "crontabs", "scope": "Namespaced", "responseKind": {"kind": "CronTab"}}
    group = {"metadata": {"name": "example.com"}, "versions": [{"version": "v1", "resources": [crontabs]}]}
    for at, groups in (("/api", []), ("/apis", [group])):
        api.put(at, {"metadata": {}, "items": groups})

    async def listed(path: str, *rest: Any, real: Any = client.get_bytes, **more: Any) -> Any:
        if path.endswith("/crontabs"):
            raise StatusError(500, "InternalError", "conversion webhook failed")
        return await real(path, *rest, **more)

    monkeypatch.setattr(client, "get_bytes", listed)
    with pytest.raises(StatusError, match="conversion webhook"):
        await controller.sync("x/q", NOW)
    assert api.objects.get(f"{path}/status", api.objects[path])["status"]["used"] == {"pods": "0", **before}


async def test_a_kind_that_is_not_served_yet_is_counted_as_often_as_others() -> None:
    api, caches = QuotaApi(), Caches()
    controller = ResourceQuotaController(caches.informers, api.client())
    quota_obj = {"metadata": {"name": "q", "namespace": "x"}, "spec": {"hard": {"count/crontabs.example.com": "5"}}}
    api.put("/api/v1/namespaces/x/resourcequotas/q", quota_obj)
    caches.put("/api/v1/resourcequotas", quota_obj)
    for at in ("/api", "/apis"):
        api.put(at, {"metadata": {}, "items": []})
    assert await controller.sync("x/q", NOW) == 30.0


async def test_objects_outside_of_all_namespaces_use_no_quota() -> None:
    api, caches, path = QuotaApi(), Caches(), "/api/v1/namespaces/x/resourcequotas/q"
    controller = ResourceQuotaController(caches.informers, api.client())
    quota_obj = {"metadata": {"name": "q", "namespace": "x"}, "spec": {"hard": {"count/dbs.a.io": "5"}}}
    api.put(path, quota_obj)
    caches.put("/api/v1/resourcequotas", quota_obj)
    dbs = {"resource": "dbs", "scope": "Cluster", "responseKind": {"kind": "Db"}}
    group = {"metadata": {"name": "a.io"}, "versions": [{"version": "v1", "resources": [dbs]}]}
    for at, items in (("/api", []), ("/apis", [group]), ("/apis/a.io/v1/dbs", [{"metadata": {"name": "a"}}])):
        api.put(at, {"metadata": {}, "items": items})
    await controller.sync("x/q", NOW)
    assert api.objects[path]["status"]["used"] == {"count/dbs.a.io": "0"}


def test_a_charge_by_admission_causes_no_count() -> None:
    caches, requested = Caches(), list[str]()
    controller = ResourceQuotaController(caches.informers, None)  # type: ignore[arg-type]
    controller.watch(requested.append)

    def put(wanted: str, present: str, used: str) -> None:
        status = {"hard": {"services": present}, "used": {"services": used}} if present else {}
        quota = {"metadata": {"name": "q", "namespace": "x"}, "spec": {"hard": {"services": wanted}}, "status": status}
        caches.put("/api/v1/resourcequotas", quota)

    put("9", "9", "0")
    assert requested == ["x/q"]
    put("9", "9", "1")
    assert requested == ["x/q"], "the charged Service is not stored yet"
    put("8", "9", "1")
    assert requested == ["x/q"] * 2
    put("8", "7", "1")  # somebody has changed the status
    assert requested == ["x/q"] * 3
    put("8", "", "")  # made again between two watches
    assert requested == ["x/q"] * 4


def test_which_kinds_a_quota_limits() -> None:
    names = ["count/deployments.apps", "secrets", "requests.example.com/gpu", "services.nodeports"]
    kinds = sorted((info.group, info.plural) for info in limited_kinds(names))
    assert kinds[:4] == [("", "pods"), ("", "secrets"), ("", "services"), ("apps", "deployments")]
    assert kinds[4:] == [("resource.k8s.io", "resourceclaims")]


def test_names_of_kinds_that_are_not_built_in_are_left_for_discovery() -> None:
    names = ["count/deployments.apps", "count/crontabs.example.com", "pods", "requests.example.com/gpu"]
    assert custom_count_limits(names, limited_kinds(names)) == {"count/crontabs.example.com"}


@pytest.mark.parametrize(("stored", "charged"), [(1, 0), (0, 1)])
async def test_a_pod_counts_that_is_let_in_while_new_limits_come_into_force(
    stored: int, charged: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Either just before that, without a charge; or just after it, and it is not stored yet."""
    api, caches, path = QuotaApi(), Caches(), "/api/v1/namespaces/x/resourcequotas/q"
    quota_obj = {"metadata": {"name": "q", "namespace": "x"}, "spec": {"hard": {"pods": "1"}}}
    api.put(path, quota_obj, new=True)
    caches.put("/api/v1/resourcequotas", quota_obj)

    async def write_status(_: str, body: dict[str, Any]) -> None:
        if "status" not in api.objects[path]:
            body["status"]["used"] = {"pods": str(charged)}
            api.put("/api/v1/namespaces/x/pods", {"metadata": {"name": ""}, "items": [pod("a")] * stored}, new=True)
        api.put(path, body)

    client = api.client()
    monkeypatch.setattr(client, "replace", write_status)
    await ResourceQuotaController(caches.informers, client).sync("x/q", NOW)
    assert api.objects[path]["status"]["used"] == {"pods": "1"}


async def test_only_changed_pods_are_reevaluated(monkeypatch: pytest.MonkeyPatch) -> None:
    api, caches, path = QuotaApi(), Caches(), "/api/v1/namespaces/x/resourcequotas/q"
    controller = ResourceQuotaController(caches.informers, api.client())
    monkeypatch.setattr(quota, "usage", judge := Mock(wraps=quota.usage))
    quota_obj = {"metadata": {"name": "q", "namespace": "x"}, "spec": {"hard": {"cpu": "900"}}}
    api.put(path, quota_obj)
    caches.put("/api/v1/resourcequotas", quota_obj)
    ending = pod("ending", deletionTimestamp="2023-11-14T22:13:20Z", deletionGracePeriodSeconds=30)
    for pod_obj in (ending, *(pod(f"p{number}") for number in range(THROTTLE_THRESHOLD))):
        api.put(f"/api/v1/namespaces/x/pods/{pod_obj['metadata']['name']}", pod_obj)

    async def used(after: float) -> Any:
        judge.reset_mock()
        api.objects.pop(f"{path}/status", None)
        await controller.sync("x/q", NOW + after)
        return api.objects[path]["status"]["used"]

    assert await used(0) == {"cpu": str(THROTTLE_THRESHOLD + 1)}
    api.put("/api/v1/namespaces/x/pods/p0", pod("p0", phase="Failed"))
    caches.put("/api/v1/resourcequotas", api.objects[path])
    assert await controller.sync("x/q", NOW) == pytest.approx(0.1, abs=0.01), "it rests"
    assert (await used(1), judge.call_count) == ({"cpu": str(THROTTLE_THRESHOLD)}, 2)
    assert await used(31) == {"cpu": str(THROTTLE_THRESHOLD - 1)}
    caches.put("/api/v1/resourcequotas", api.put(path, {**quota_obj, "spec": {"hard": {"pods": "900"}}}))
    assert await used(31) == {"pods": str(THROTTLE_THRESHOLD - 1)}, "new limits end the rest"


class Busy:
    """A quota with three pods. Each of its next `charges` reads is followed by a charge without a pod."""

    PATH = "/api/v1/namespaces/x/resourcequotas/q"

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.api, self.charges, caches = MemoryApi(), 0, Caches()
        client, spec = self.api.client(), {"hard": {"pods": "900"}}
        quota_obj = {
            "metadata": {"name": "q", "namespace": "x"},
            "spec": spec,
            "status": {**spec, "used": {"pods": "3"}},
        }
        caches.put("/api/v1/resourcequotas", self.api.put(self.PATH, quota_obj))
        monkeypatch.setattr(client, "get", self._read)
        monkeypatch.setattr(client, "replace", lambda path, body, real=client.replace: real(self.PATH, body))
        self.client, self.controller = client, ResourceQuotaController(caches.informers, client)
        for name in "abc":
            self.put(name)

    def put(self, name: str, **more: Any) -> None:
        self.api.put(f"/api/v1/namespaces/x/pods/{name}", pod(name, uid=name, **more))

    async def _read(self, path: str) -> dict[str, Any]:
        stored = self.api.objects[path]
        if self.charges:
            self.charges -= 1
            used = {"pods": str(int(stored["status"]["used"]["pods"]) + 1)}
            self.api.put(path, {**stored, "status": {**stored["status"], "used": used}})
        return stored

    async def used(self, charges: int) -> int:
        self.charges = charges
        with pytest.raises(StatusError, match="modified") if charges else nullcontext():  # so it is counted again
            await self.controller.sync("x/q", NOW)
        return int(self.api.objects[self.PATH]["status"]["used"]["pods"])


async def test_recount_racing_admission_frees_once_and_keeps_charges(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    busy = Busy(monkeypatch)
    assert await busy.used(charges=0) == 3
    busy.api.remove("/api/v1/namespaces/x/pods/a")
    busy.put("b", labels={"changed": "but uses the same"})
    assert await busy.used(charges=2) == 2 + 2
    assert await busy.used(charges=1) == 2 + 3
    busy.put("b", phase="Failed")
    after_lost_writes = await busy.used(charges=100)
    assert await busy.used(charges=1) == after_lost_writes + 1 - 1
    assert await busy.used(charges=0) == 1


async def test_new_limits_apply_during_concurrent_charges(monkeypatch: pytest.MonkeyPatch) -> None:
    busy, spec = Busy(monkeypatch), {"hard": {"pods": "5", "cpu": "9"}}
    busy.api.put(busy.PATH, {**busy.api.objects[busy.PATH], "spec": spec})
    await busy.used(charges=1)
    assert busy.api.objects[busy.PATH]["status"] == {**spec, "used": {"pods": "4", "cpu": "3"}}


async def test_list_failure_keeps_propagating_to_runner(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    busy = Busy(monkeypatch)
    busy.api.put(busy.PATH, {**busy.api.objects[busy.PATH], "spec": {"hard": {"pods": "900", "secrets": "1"}}})
    for number in range(THROTTLE_THRESHOLD):
        busy.put(str(number))

    async def listed(path: str, real: Any = busy.client.get_bytes) -> Any:
        if path.endswith("/secrets"):
            raise StatusError(500, "InternalError", "no key")
        return await real(path)

    monkeypatch.setattr(busy.client, "get_bytes", listed)
    for _ in range(2):
        with pytest.raises(StatusError, match="no key"):
            await busy.used(charges=0)
