"""Objects in use are not deleted until nothing uses them."""

from typing import Any

import pytest

from contracts.volumes import ATTRIBUTES_CLASSES
from controller_manager.storage_protection import (
    AttributesClassProtectionController,
    PvcProtectionController,
    PvProtectionController,
)
from kubeclient.reconcile_plan import Plan
from tests.unit.controller_manager.caches import NOW, THEN, Caches, owner, patches, pod

CLAIMS = "/api/v1/persistentvolumeclaims"
VOLUMES = "/api/v1/persistentvolumes"
PODS = "/api/v1/pods"
HELD = {"finalizers": ["kubernetes.io/pvc-protection"]}
GOING = {"deletionTimestamp": THEN}
WANTS_FAST = {"volumeAttributesClassName": "fast"}


def user(name: str = "user", **more: Any) -> dict[str, Any]:
    volume = {"name": "data", "persistentVolumeClaim": {"claimName": "data"}}
    return pod(name, spec={"volumes": [volume]}, **more)


def after(claim: dict[str, Any], *pods: dict[str, Any]) -> Plan:
    caches = Caches()
    controller = PvcProtectionController(caches.informers, caches.api.client())
    status = claim.pop("status", {})
    caches.put(CLAIMS, {"metadata": {"name": "data", "namespace": "x", **claim}, "status": status})
    for each in pods:
        caches.put(PODS, each)
    return controller.reconcile("x/data", NOW)


def test_unused_pvc_can_be_deleted() -> None:
    (patch,) = patches(after({**HELD, **GOING}))
    assert patch.path == "/api/v1/namespaces/x/persistentvolumeclaims/data"
    assert patch.body["metadata"]["$deleteFromPrimitiveList/finalizers"] == HELD["finalizers"]


async def test_a_claim_stays_for_a_pod_that_the_watch_has_not_shown_yet() -> None:
    caches = Caches()
    controller = PvcProtectionController(caches.informers, caches.api.client())
    caches.put(CLAIMS, {"metadata": {"name": "data", "namespace": "x", **HELD, **GOING}})
    caches.api.put("/api/v1/namespaces/x/pods/user", user())
    await controller.prepare("x/data")
    assert controller.reconcile("x/data", NOW).is_empty
    caches.api.remove("/api/v1/namespaces/x/pods/user")
    await controller.prepare("x/data")
    assert patches(controller.reconcile("x/data", NOW))


def test_a_claim_stays_while_a_pod_on_a_node_has_it() -> None:
    assert after({**HELD, **GOING}, user()).is_empty
    assert patches(after({**HELD, **GOING}, user(node="")))
    over = {**GOING, "deletionGracePeriodSeconds": 0}
    assert patches(after({**HELD, **GOING}, user(phase="Succeeded", meta=over)))
    ephemeral = pod("da", spec={"volumes": [{"name": "ta", "ephemeral": {}}]})
    assert patches(after({**HELD, **GOING}, ephemeral)), "da-ta is another claim"


def test_a_claim_without_the_finalizer_gets_it() -> None:
    assert after(HELD).is_empty
    (patch,) = patches(after({}))
    assert patch.body["metadata"]["finalizers"] == HELD["finalizers"]


def test_pod_deletion_requeues_its_pvcs() -> None:
    caches = Caches()
    controller = PvcProtectionController(caches.informers, caches.api.client())
    keys: list[str] = []
    controller.watch(keys.append)
    body = caches.put(PODS, user())
    assert keys == ["x/data"]
    keys.clear()
    caches.drop(PODS, body)
    assert keys == ["x/data"]


def test_pvc_reports_unused_since() -> None:
    def told(*pods: dict[str, Any], **status: Any) -> list[str]:
        patch_actions = patches(after({**HELD, "status": {"phase": "Bound", **status}}, *pods))
        return [patch.body["status"]["conditions"][0]["status"] for patch in patch_actions]

    assert told() == ["True"]
    assert told(user(phase="Succeeded")) == ["True"]
    assert told(user(node="")) == ["False"]
    unused = {"conditions": [{"type": "Unused", "status": "True"}]}
    assert told(**unused) == []
    assert told(user(), **unused) == ["False"]
    assert told(phase="Pending") == [], "only once it is bound"


def test_a_volume_stays_while_it_is_bound() -> None:
    caches = Caches()
    controller = PvProtectionController(caches.informers)
    meta = {"name": "disk", "finalizers": ["kubernetes.io/pv-protection"], **GOING}
    caches.put(VOLUMES, {"metadata": meta, "status": {"phase": "Bound"}})
    assert controller.reconcile("disk", NOW).is_empty
    caches.put(VOLUMES, {"metadata": meta, "status": {"phase": "Released"}})
    assert len(patches(controller.reconcile("disk", NOW))) == 1


def test_a_class_of_attributes_stays_while_a_claim_or_a_volume_has_it() -> None:
    caches = Caches()
    controller = AttributesClassProtectionController(caches.informers)
    keys: list[str] = []
    controller.watch(keys.append)
    finalizers = ["kubernetes.io/vac-protection"]
    caches.put(ATTRIBUTES_CLASSES, {"metadata": {"name": "fast", "finalizers": finalizers, **GOING}})
    claim = caches.put(CLAIMS, {"metadata": {"name": "data", "namespace": "x"}, "spec": WANTS_FAST})
    volume = caches.put(VOLUMES, {"metadata": {"name": "disk"}, "spec": WANTS_FAST})
    assert controller.reconcile("fast", NOW).is_empty
    caches.drop(CLAIMS, claim)
    assert controller.reconcile("fast", NOW).is_empty
    keys.clear()
    caches.drop(VOLUMES, volume)
    assert keys == ["fast"]
    (patch,) = patches(controller.reconcile("fast", NOW))
    assert patch.body["metadata"]["$deleteFromPrimitiveList/finalizers"] == finalizers


EPHEMERAL = {"volumes": [{"name": "tmp", "ephemeral": {}}]}


def with_ephemeral_claim() -> tuple[Caches, PvcProtectionController]:
    """The claim of the pod `web`, as the garbage collector leaves it."""
    caches = Caches()
    meta = {"name": "web-tmp", "namespace": "x", "ownerReferences": [owner("Pod", "web", "v1")], **HELD, **GOING}
    caches.put(CLAIMS, {"metadata": meta})
    return caches, PvcProtectionController(caches.informers, caches.api.client())


def test_force_deleted_pod_releases_ephemeral_pvc() -> None:
    """With `--cascade=foreground` the pod waits for the claim, and a dead node never reports its end."""
    caches, controller = with_ephemeral_claim()
    keys: list[str] = []
    controller.watch(keys.append)
    caches.put(PODS, pod("web", spec=EPHEMERAL, meta={**GOING, "deletionGracePeriodSeconds": 30}))
    assert controller.reconcile("x/web-tmp", NOW).is_empty
    keys.clear()
    forced = {**GOING, "deletionGracePeriodSeconds": 0}
    caches.put(PODS, pod("web", spec=EPHEMERAL, meta=forced))
    assert patches(controller.reconcile("x/web-tmp", NOW))
    assert keys == ["x/web-tmp"]
    assert after({**HELD, **GOING}, user(meta=forced)).is_empty, "other claims wait until the pod is gone"


async def test_a_pod_does_not_hold_the_ephemeral_claim_of_an_earlier_pod_of_its_name() -> None:
    """It names its node itself, and waits for a claim of its own under the same name."""
    caches, controller = with_ephemeral_claim()
    later = caches.put(PODS, pod("web", phase="Pending", spec=EPHEMERAL, meta={"uid": "later"}))
    caches.api.put("/api/v1/namespaces/x/pods/web", later)
    await controller.prepare("x/web-tmp")
    assert patches(controller.reconcile("x/web-tmp", NOW))


async def test_pvc_is_released_despite_missed_pod_events() -> None:
    """The pod came and went while the watch was broken."""
    caches = Caches()
    controller = PvcProtectionController(caches.informers, caches.api.client())
    caches.put(CLAIMS, {"metadata": {"name": "data", "namespace": "x", **HELD, **GOING}})
    caches.api.put("/api/v1/namespaces/x/pods/user", user())
    await controller.prepare("x/data")
    assert controller.reconcile("x/data", NOW).requeue_after


async def test_one_list_of_pods_serves_the_claims_that_were_deleted_before_it() -> None:
    caches = Caches()
    controller = PvcProtectionController(caches.informers, caches.api.client())

    async def goes(name: str) -> bool:
        await controller.prepare(f"x/{name}")
        return not controller.reconcile(f"x/{name}", NOW).is_empty

    for name in ("a", "b", "data", "later"):
        caches.put(CLAIMS, {"metadata": {"name": name, "namespace": "x", **HELD, **({} if name == "later" else GOING)}})
    caches.api.put("/api/v1/namespaces/x/pods/user", user())
    assert (await goes("a"), await goes("b"), len(caches.api.log)) == (True, True, 1)
    assert not await goes("data")
    caches.put(CLAIMS, {"metadata": {"name": "later", "namespace": "x", **HELD, **GOING}})
    assert (await goes("later"), len(caches.api.log)) == (True, 3)


async def test_a_user_in_a_later_list_outweighs_an_earlier_list_without_one() -> None:
    caches = Caches()
    controller = PvcProtectionController(caches.informers, caches.api.client())
    for name in ("a", "data"):
        caches.put(CLAIMS, {"metadata": {"name": name, "namespace": "x", **HELD, **GOING}})
    await controller.prepare("x/a")
    caches.api.put("/api/v1/namespaces/x/pods/user", user())
    await controller.prepare("x/a")
    await controller.prepare("x/data")
    assert controller.reconcile("x/data", NOW).is_empty


def test_a_finished_pod_protects_its_claim_until_the_kubelet_has_cleaned_up() -> None:
    assert after({**HELD, **GOING}, user(phase="Succeeded")).is_empty


def test_an_unbound_volume_is_protected_before_it_is_deleted() -> None:
    caches = Caches()
    controller = PvProtectionController(caches.informers)
    caches.put(VOLUMES, {"metadata": {"name": "disk"}, "status": {"phase": "Available"}})
    (patch,) = patches(controller.reconcile("disk", NOW))
    assert patch.body["metadata"]["finalizers"] == ["kubernetes.io/pv-protection"]


@pytest.mark.parametrize("is_cached", [True, False])
async def test_a_claim_stays_for_a_later_volume_of_a_later_pod(is_cached: bool) -> None:
    caches = Caches()
    controller = PvcProtectionController(caches.informers, caches.api.client())
    caches.put(CLAIMS, {"metadata": {"name": "data", "namespace": "x", **HELD, **GOING}})
    volumes = [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in ("logs", "data")]
    for body in (user("a", node=""), pod("b", spec={"volumes": volumes})):
        if is_cached:
            caches.put(PODS, body)
        else:
            caches.api.put(f"/api/v1/namespaces/x/pods/{body['metadata']['name']}", body)
    await controller.prepare("x/data")
    assert not patches(controller.reconcile("x/data", NOW))
