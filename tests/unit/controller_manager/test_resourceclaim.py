"""ResourceClaims are made for pods, shared by them, and free again when they have ended."""

from typing import Any

from contracts.devices import CLAIMS, FINALIZER, TEMPLATES
from controller_manager.resourceclaim.controller import MISSING_POD_GRACE_SECONDS, ResourceClaimController
from tests.unit.controller_manager.caches import NOW, THEN, pod
from tests.unit.controller_manager.harness import PODS, ControllerHarness

REQUESTS = {"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "gpus"}}]}}
RESULT = {"request": "r", "driver": "x.dev", "pool": "n1", "device": "d1"}
ALLOCATED = {"devices": {"results": [RESULT]}}


class Claims(ControllerHarness):
    def __init__(self) -> None:
        super().__init__()
        self.controller = ResourceClaimController(self.caches.informers)

    def add_pod(self, name: str, node: str = "", **claim: Any) -> None:
        self.put(PODS, pod(name, phase="Pending", node=node, spec={"resourceClaims": [{"name": "gpu", **claim}]}))

    def add_claim(self, name: str, *users: str, **meta: Any) -> None:
        reserved = [{"resource": "pods", "name": user, "uid": f"uid-{user}"} for user in users]
        head = {"name": name, "namespace": "x", "finalizers": [FINALIZER], **meta}
        self.put(
            CLAIMS, {"metadata": head, "spec": REQUESTS, "status": {"allocation": ALLOCATED, "reservedFor": reserved}}
        )


def test_a_pod_gets_a_claim_from_its_template() -> None:
    world = Claims()
    world.add_pod("p", resourceClaimTemplateName="one")
    world.step("pod:x/p")
    assert world.events == [
        ("FailedResourceClaimCreation", 'PodResourceClaim gpu: resource claim template "one": not found')
    ]
    world.put(TEMPLATES, {"metadata": {"name": "one", "namespace": "x"}, "spec": {"spec": REQUESTS}})
    world.settle("pod:x/p", run=False)
    assert len(world.made) == 1
    created = world.objects[CLAIMS, world.made[0]]
    assert created["metadata"]["generateName"] == "p-gpu-"
    assert created["metadata"]["annotations"] == {"resource.kubernetes.io/pod-claim-name": "gpu"}
    assert created["metadata"]["ownerReferences"][0]["uid"] == "uid-p"
    assert created["spec"] == REQUESTS
    known = world.status(PODS, "p")["resourceClaimStatuses"]
    assert known == [{"name": "gpu", "resourceClaimName": world.made[0]}]


def test_claim_creation_failure_is_reported() -> None:
    """As with a full quota; until then it only waits, without a word of the scheduler."""
    world = Claims()
    world.put(TEMPLATES, {"metadata": {"name": "one", "namespace": "x"}, "spec": {"spec": REQUESTS}})
    world.add_pod("p", resourceClaimTemplateName="one")
    world.refused = "p-gpu-"
    world.step("pod:x/p")
    assert world.events == [("FailedResourceClaimCreation", "PodResourceClaim gpu: create ResourceClaim: refused")]


def test_long_names_are_shortened() -> None:
    world = Claims()
    world.put(TEMPLATES, {"metadata": {"name": "one", "namespace": "x"}, "spec": {"spec": REQUESTS}})
    world.add_pod("p" * 63, resourceClaimTemplateName="one")
    world.step(f"pod:x/{'p' * 63}")
    assert len(world.objects[CLAIMS, world.made[0]]["metadata"]["generateName"]) <= 57


def test_last_consumer_deallocates_claim() -> None:
    world = Claims()
    for name in ("p", "q"):
        world.add_pod(name, "n1", resourceClaimName="shared")
    world.add_claim("shared", "p", "q")
    assert world.step("x/shared").is_empty
    world.finish("p", "Succeeded")
    world.settle("x/shared", run=False)
    assert [user["name"] for user in world.status(CLAIMS, "shared")["reservedFor"]] == ["q"]
    world.drop(PODS, "q")
    world.step("x/shared")
    assert "allocation" in world.status(CLAIMS, "shared"), "the watch of pods may be behind"
    world.now = NOW + MISSING_POD_GRACE_SECONDS
    world.settle("x/shared", run=False)
    assert not world.status(CLAIMS, "shared").get("allocation")
    assert world.objects[CLAIMS, "shared"]["metadata"]["finalizers"] == []


def test_a_deleted_user_gives_its_devices_back_at_once() -> None:
    """Its claim was marked as deleted later than the last news about pods, of which there may be none for a minute."""
    world = Claims()
    world.controller.watch(lambda key: None)
    world.add_pod("p", "n1", resourceClaimTemplateName="one")
    world.add_claim("p-gpu-1", "p", resourceVersion="99999", deletionTimestamp=THEN)
    world.drop(PODS, "p")
    world.settle("x/p-gpu-1", run=False)
    assert world.objects[CLAIMS, "p-gpu-1"]["metadata"]["finalizers"] == []


def test_a_user_keeps_its_devices_while_the_watch_of_pods_is_broken() -> None:
    world = Claims()
    world.add_claim("c", "p")
    world.step("x/c")
    world.now = NOW + 100 * MISSING_POD_GRACE_SECONDS
    assert world.step("x/c").requeue_after == MISSING_POD_GRACE_SECONDS
    assert world.status(CLAIMS, "c")["allocation"]
    world.add_pod("p", "n1", resourceClaimName="c")
    assert world.step("x/c").is_empty


def test_a_user_keeps_its_devices_while_the_watch_shows_an_earlier_pod_of_its_name() -> None:
    world = Claims()
    world.put(PODS, pod("p", meta={"uid": "earlier"}))
    world.add_claim("c", "p")
    world.step("x/c")
    assert world.status(CLAIMS, "c").get("allocation")
    world.now = NOW + MISSING_POD_GRACE_SECONDS
    world.caches.catch_up(PODS)
    world.step("x/c")
    assert not world.status(CLAIMS, "c").get("allocation"), "the other pod is the later one"


def test_generated_claim_is_deleted_on_pod_termination() -> None:
    world = Claims()
    owner = {"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": "uid-p", "controller": True}
    world.add_pod("p", "n1", resourceClaimTemplateName="one")
    world.add_claim("p-gpu-1", "p", ownerReferences=[owner])
    world.finish("p", "Failed")
    world.settle("x/p-gpu-1", run=False)
    assert not world.all(CLAIMS)


def test_extended_resource_claim_is_deleted_on_pod_termination() -> None:
    world = Claims()
    user = pod("p", node="n1")
    user["status"]["extendedResourceClaimStatus"] = {"resourceClaimName": "made", "requestMappings": []}
    world.put(PODS, user)
    owner = {"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": "uid-p", "controller": True}
    world.add_claim("made", "p", ownerReferences=[owner])
    assert world.step("x/made").is_empty
    woken: list[str] = []
    world.controller.watch(woken.append)
    world.finish("p", "Succeeded")
    assert "x/made" in woken
    world.settle("x/made", run=False)
    assert not world.all(CLAIMS)


def test_terminated_pod_gets_no_new_claim() -> None:
    world = Claims()
    world.put(TEMPLATES, {"metadata": {"name": "one", "namespace": "x"}, "spec": {"spec": REQUESTS}})
    world.add_pod("p", "n1", resourceClaimTemplateName="one")
    world.finish("p", "Succeeded")
    assert world.step("pod:x/p").is_empty


def test_a_pod_that_came_without_the_scheduler_reserves_its_claim() -> None:
    world = Claims()
    world.add_claim("c")
    world.add_pod("p", "n1", resourceClaimName="c")
    world.step("pod:x/p")
    assert [user["name"] for user in world.status(CLAIMS, "c")["reservedFor"]] == ["p"]


def test_a_pod_that_is_deleted_before_it_runs_leaves_its_claim() -> None:
    world = Claims()
    world.put(PODS, pod("p", phase="Pending", node="", meta={"deletionTimestamp": THEN}))
    world.add_claim("c", "p")
    world.settle("x/c", run=False)
    assert not world.status(CLAIMS, "c").get("allocation")


def test_a_user_that_was_replaced_while_the_watch_was_broken_gives_its_devices_back() -> None:
    """The next list shows only a change of the pod."""
    world = Claims()
    world.add_pod("p", "n1", resourceClaimName="c")
    world.add_claim("c", "p")
    woken: list[str] = []
    world.controller.watch(woken.append)
    woken.clear()
    world.put(PODS, pod("p", meta={"uid": "later"}))
    for key in list(woken):
        world.step(key)
    assert not world.status(CLAIMS, "c").get("allocation")


def test_devices_that_the_scheduler_has_not_given_stay_in_the_claim() -> None:
    """Without the scheduler's finalizer, they are the business of whoever wrote them."""
    world = Claims()
    world.add_pod("p", "n1", resourceClaimName="c")
    world.add_claim("c", "p", finalizers=[])
    world.finish("p", "Succeeded")
    world.settle("x/c", run=False)
    assert world.status(CLAIMS, "c") == {"allocation": ALLOCATED}


def test_a_claim_keeps_the_finalizer_that_the_scheduler_adds_before_it_gives_devices() -> None:
    world = Claims()
    world.put(CLAIMS, {"metadata": {"name": "c", "namespace": "x", "finalizers": [FINALIZER]}, "spec": REQUESTS})
    assert world.step("x/c").is_empty


def test_a_freed_claim_keeps_its_finalizer_if_the_next_pod_is_faster() -> None:
    world = Claims()
    world.add_pod("p", "n1", resourceClaimName="c")
    world.add_claim("c", "p")
    world.finish("p", "Succeeded")
    world.step("x/c")
    late = world.controller.reconcile("x/c", NOW)
    assert not late.is_empty
    world.add_claim("c", "q")
    world.carry_out(late)
    assert world.objects[CLAIMS, "c"]["metadata"]["finalizers"] == [FINALIZER]
