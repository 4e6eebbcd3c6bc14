"""Which images a rollback runs. A worker's report of its pods' images does not choose that for other nodes."""

from collections.abc import Sequence

import pytest

from apimachinery import Obj
from skiff.repository.saved_objects import SavedObject
from skiff.restore.rollback import image_pins
from skiff.restore.rollback.image_pins import NodeImages

OLD, OTHER, NEW = (f"sha256:{digit * 64}" for digit in "123")
EVIDENCE = image_pins.Evidence({"a"}, {"data": "w", "far": "v", "data-web-0": "w", "data-web-1": "v"})


def pod(node: str, image_id: str, tag: str = "web:1") -> SavedObject:
    spec = {"nodeName": node, "containers": [{"name": "web", "image": tag}]}
    status = {"containerStatuses": [{"name": "web", "imageID": image_id}]}
    return SavedObject("pods", {"metadata": {"name": "web"}, "spec": spec, "status": status})


def workload(image: str = "web:1", replicas: int = 0, claim: str = "", **spec: object) -> SavedObject:
    """Returns a Deployment, or with `replicas` a StatefulSet."""
    volumes = [{"persistentVolumeClaim": {"claimName": claim}}] if claim else []
    body: Obj = {"template": {"spec": {"containers": [{"name": "web", "image": image}], "volumes": volumes, **spec}}}
    body |= {"replicas": replicas, "volumeClaimTemplates": [{"metadata": {"name": "data"}}]} if replicas else {}
    resource = "statefulsets.apps" if replicas else "deployments.apps"
    return SavedObject(resource, {"metadata": {"name": "web"}, "spec": body})


def chosen(
    pods: Sequence[SavedObject], *saved: SavedObject, live: str = "web:1", evidence: image_pins.Evidence = EVIDENCE
) -> str | None:
    now = [pod("w", NEW), workload(live)]
    return image_pins.choose(image_pins.moved_tags(pods, now), saved or [workload()], now, evidence).get("web:1")


@pytest.mark.parametrize(
    "saved",
    [
        [workload()],
        [workload(claim="far")],
        [workload(replicas=2)],
        [workload(claim="data"), workload()],
        [pod("w", OTHER)],
    ],
)
def test_a_workers_image_id_is_not_taken_for_other_nodes(saved: list[SavedObject]) -> None:
    assert chosen([pod("w", OTHER)], *saved) is None


@pytest.mark.parametrize(
    "bound",
    [
        workload(claim="data"),
        workload(replicas=1),
        workload(nodeName="w"),
        workload(nodeSelector={"kubernetes.io/hostname": "w"}),
    ],
)
def test_a_worker_decides_about_what_only_it_runs(bound: SavedObject) -> None:
    assert chosen([pod("w", OLD)], bound, workload("db:1")) == OLD


def test_another_repositorys_digest_gives_way_to_the_saved_local_image() -> None:
    pods = [pod("a", f"tenant.example/other@{OTHER}")]
    assert chosen(pods, evidence=image_pins.Evidence({"a"}, {}, {("web:1", OLD)})) == OLD


@pytest.mark.parametrize(("repository", "warnings"), [("docker.io/library/web", 0), ("tenant.example/other", 1)])
def test_another_repositorys_digest_is_pinned_only_with_a_warning(repository: str, warnings: int) -> None:
    moved = image_pins.moved_tags([pod("a", f"{repository}@{OLD}")], [pod("w", NEW)])
    pins = image_pins.choose(moved, [workload()], [], EVIDENCE)
    assert len(image_pins.describe_foreign(moved, pins)) == warnings


def test_a_trusted_node_confirms_an_image_id() -> None:
    assert chosen([pod("a", OLD), pod("w", OLD)]) == OLD
    assert chosen([pod("a", OLD), pod("w", OTHER)]) is None
    saved = image_pins.Evidence({"a"}, {}, {("web:1", OLD), ("shell:1", OTHER)})
    assert chosen([pod("w", OLD)], evidence=saved) == OLD
    assert chosen([pod("w", OTHER)], evidence=saved) is None


@pytest.mark.parametrize("witness", ["a", "v"])
def test_a_worker_does_not_overrule_another_nodes_digest(witness: str) -> None:
    assert chosen([pod(witness, f"web@{OLD}"), pod("w", f"elsewhere@{OLD}")]) == f"web:1@{OLD}"
    assert chosen([pod(witness, f"web@{OLD}"), pod("w", f"web@{OTHER}")]) is None


@pytest.mark.parametrize("image", [OLD, OTHER])
def test_the_owner_confirms_a_reported_image(image: str) -> None:
    assert chosen([pod("v", OLD), pod("w", OTHER)], live=image) == image


@pytest.mark.parametrize(
    ("image_id", "policy", "on_nodes", "has_moved"),
    [
        (OLD, "Always", NodeImages({"a": {"web:1": [OLD]}, "w": {}}), False),
        (OLD, "IfNotPresent", NodeImages({"a": {"web:1": [NEW]}, "w": {"web:1": [OLD]}}), True),
        (OLD, "IfNotPresent", NodeImages(errors={"a": "too old"}), True),
        (f"web@{OLD}", "Always", NodeImages({"w": {"web:1": [OTHER, OLD]}}), True),
        (f"web@{OLD}", "IfNotPresent", NodeImages({"w": {"web:1": [OTHER, OLD]}}, {"a": "too old"}), False),
        (f"web@{OLD}", "IfNotPresent", NodeImages({"w": {"web:1": [OTHER, NEW]}}), True),
    ],
)
def test_a_tag_can_move_under_a_running_pod(image_id: str, policy: str, on_nodes: NodeImages, has_moved: bool) -> None:
    running = pod("w", image_id)
    running.body["spec"]["containers"][0]["imagePullPolicy"] = policy
    assert bool(image_pins.moved_tags([running], [running], on_nodes)) == has_moved


@pytest.mark.parametrize(
    ("image_id", "on_nodes", "has_moved"),
    [
        (f"web@{OLD}", NodeImages(errors={"w": "too old"}), True),
        (f"web@{OLD}", NodeImages({"w": {}}), True),
        (f"web@{OLD}", NodeImages({"w": {"web:1": [OTHER, OLD]}}), True),  # the newer pod may have run elsewhere
        (OLD, NodeImages(), True),
        (OLD, NodeImages({"a": {}, "w": {}}), True),
        (OLD, NodeImages({"a": {"web:1": [NEW]}, "w": {"web:1": [OLD]}}), True),
        (OLD, NodeImages({"a": {}, "w": {"web:1": [OLD]}}), False),
    ],
)
def test_the_tag_of_stopped_pods_may_have_moved(image_id: str, on_nodes: NodeImages, has_moved: bool) -> None:
    assert bool(image_pins.moved_tags([pod("w", image_id)], [workload()], on_nodes)) == has_moved


@pytest.mark.parametrize(
    ("errors", "image", "policy"),
    [({}, f"skiff.local/rollback:{'1' * 64}", "Always"), ({"a": "too old"}, OLD, "IfNotPresent")],
)
def test_a_local_image_is_never_requested_from_a_registry(errors: dict[str, str], image: str, policy: str) -> None:
    saved = workload(volumes=[{"image": {"reference": "web:1", "pullPolicy": "Always"}}])
    spec, on_nodes = saved.body["spec"]["template"]["spec"], NodeImages(errors=errors)
    spec["containers"][0]["imagePullPolicy"] = "Always"
    moved = image_pins.moved_tags([pod("a", OLD)], [pod("a", NEW)])
    images = image_pins.with_rollback_tags(image_pins.choose(moved, [saved], [], EVIDENCE), moved, on_nodes)
    image_pins.pin([saved], images)
    assert spec["containers"] == [{"name": "web", "image": image, "imagePullPolicy": policy}]
    assert spec["volumes"] == [{"image": {"reference": image, "pullPolicy": policy}}]
    assert len(image_pins.describe_untagged(images, on_nodes)) == len(errors)


def test_the_tag_of_an_earlier_rollback_confirms_its_image() -> None:
    assert chosen([pod("w", OLD)], live=f"skiff.local/rollback:{'1' * 64}") == OLD


@pytest.mark.parametrize("tag", ["skiff.local/toolbox", "skiff.local/toolbox:latest"])
def test_the_toolbox_is_not_pinned(tag: str) -> None:
    """`skiff compose` runs it in init containers."""
    pods = [pod("w", OLD, tag)]
    assert not image_pins.moved_tags(pods, pods, NodeImages({"a": {tag: [OTHER]}, "w": {tag: [OLD]}}))
