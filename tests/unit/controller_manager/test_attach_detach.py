"""Volumes of CSI drivers are attached to the nodes of their pods; the tests play the driver's sidecar."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery import timestamps
from contracts.storage_operations import OUT_OF_SERVICE_TAINT
from contracts.volumes import ATTACHMENTS, CLAIMS, CSI_DRIVERS, VOLUMES
from controller_manager.volumes.attach_detach import (
    ATTACH_TIMEOUT_SECONDS,
    CONTROLLER_MANAGED_ANNOTATION,
    FORCE_DETACH_SECONDS,
    NODES,
    AttachDetachController,
)
from kubeclient.reconcile_plan import Plan
from tests.unit.controller_manager.caches import NOW, THEN, creates, pod
from tests.unit.controller_manager.harness import PODS, ControllerHarness, merge

UNIQUE = "kubernetes.io/csi/disk.example.com^v1"


class AttachHarness(ControllerHarness):
    def __init__(self, mode: str = "ReadWriteOnce") -> None:
        super().__init__()
        self.controller = AttachDetachController(self.caches.informers)
        self.asked: list[str] = []
        self.controller.watch(self.asked.append)
        for name in ("a", "b"):
            self.node(name)
        csi = {"driver": "disk.example.com", "volumeHandle": "v1"}
        holder = {"namespace": "x", "name": "data", "uid": "uid-data"}
        spec = {"csi": csi, "accessModes": [mode], "claimRef": holder}
        self.put(VOLUMES, {"metadata": {"name": "pv"}, "spec": spec})
        self.put(CLAIMS, {"metadata": {"name": "data", "namespace": "x"}, "spec": {"volumeName": "pv"}})

    def node(self, name: str, taints: tuple[str, ...] = (), ready: str = "True", **status: Any) -> None:
        since = timestamps.format(NOW - FORCE_DETACH_SECONDS)
        conditions = [{"type": "Ready", "status": ready, "lastTransitionTime": since}]
        listed = [{"key": key, "effect": "NoExecute"} for key in taints]
        self.put(
            NODES,
            {
                "metadata": {"name": name, "annotations": {CONTROLLER_MANAGED_ANNOTATION: "true"}},
                "spec": {"taints": listed},
                "status": {"conditions": conditions, **status},
            },
        )

    def pod(self, name: str, node: str, phase: str = "Running") -> None:
        volumes = [{"name": "d", "persistentVolumeClaim": {"claimName": "data"}}]
        self.put(PODS, pod(name, node=node, phase=phase, spec={"volumes": volumes}))

    def reconcile_all(self) -> None:
        for _ in range(20):
            keys, self.asked[:] = list(dict.fromkeys(self.asked)), []
            if not keys:
                return
            for key in keys:
                self.step(key)
        raise AssertionError("it does not come to rest")

    @property
    def attachments(self) -> dict[str, str]:
        """For each node, whether the volume is attached there."""
        attachments = self.all(ATTACHMENTS).values()
        return {
            attachment["spec"]["nodeName"]: str((attachment.get("status") or {}).get("attached", ""))
            for attachment in attachments
        }

    def attach(self, **status: Any) -> None:
        """Does the work of the driver's sidecar."""
        for attachment in list(self.all(ATTACHMENTS).values()):
            self.put(ATTACHMENTS, {**attachment, "status": status or {"attached": True}})
        self.reconcile_all()

    def listed(self, node: str) -> list[str]:
        return [volume["name"] for volume in self.status(NODES, node).get("volumesAttached") or ()]


def test_a_volume_follows_its_pod() -> None:
    world = AttachHarness()
    world.pod("one", "a")
    world.reconcile_all()
    assert (world.attachments, world.listed("a")) == ({"a": ""}, [])
    world.attach()
    assert world.listed("a") == [UNIQUE]
    assert ("SuccessfulAttachVolume", 'AttachVolume.Attach succeeded for volume "pv" ') in world.events
    world.node("a", volumesInUse=[UNIQUE], volumesAttached=[{"name": UNIQUE}])
    world.drop(PODS, "one")
    world.pod("two", "b")
    world.reconcile_all()
    assert world.attachments == {"a": "True"}, "the node still has it mounted"
    text = "Volume is already exclusively attached to one node and can't be attached to another"
    assert ("FailedAttachVolume", f'Multi-Attach error for volume "pv" {text}') in world.events
    world.node("a", volumesAttached=[{"name": UNIQUE}])
    world.reconcile_all()
    assert (world.attachments, world.listed("a")) == ({"b": ""}, [])


def test_a_node_that_begins_to_use_a_volume_again_keeps_it() -> None:
    """As when a StatefulSet's pod comes back to its node: the caches may be behind, and it is mounted there by now."""
    world = AttachHarness()
    world.pod("one", "a")
    world.reconcile_all()
    world.attach()
    world.drop(PODS, "one")
    late = world.controller.reconcile("a", NOW)
    world.node("a", volumesInUse=[UNIQUE], volumesAttached=[{"name": UNIQUE}])
    world.carry_out(late)
    assert world.attachments == {"a": "True"}


def test_a_mounted_volume_stays_attached_although_its_object_is_deleted() -> None:
    world = AttachHarness()
    world.pod("one", "a")
    world.reconcile_all()
    world.attach()
    world.node("a", volumesInUse=[UNIQUE], volumesAttached=[{"name": UNIQUE}])
    world.drop(PODS, "one")
    world.drop(VOLUMES, "pv")
    world.reconcile_all()
    assert world.attachments == {"a": "True"}
    world.node("a")
    world.reconcile_all()
    assert world.attachments == {}


def test_two_nodes_never_get_a_volume_that_only_one_may_have() -> None:
    """As when two pods of a Deployment are bound at once: the nodes are worked on side by side."""
    world = AttachHarness()
    world.pod("one", "a")
    world.pod("two", "b")
    for plan in [world.controller.reconcile(node, NOW) for node in ("a", "b")]:
        world.carry_out(plan)
    assert world.attachments == {"a": ""}
    world.drop(PODS, "one")
    world.reconcile_all()
    assert world.attachments == {"b": ""}


def test_a_claim_that_only_names_a_volume_does_not_get_it_attached() -> None:
    world = AttachHarness()
    world.put(CLAIMS, {"metadata": {"name": "thief", "namespace": "x"}, "spec": {"volumeName": "pv"}})
    volumes = [{"name": "d", "persistentVolumeClaim": {"claimName": "thief"}}]
    world.put(PODS, pod("one", node="a", phase="Pending", spec={"volumes": volumes}))
    world.reconcile_all()
    assert world.attachments == {}


def test_a_pod_that_was_there_before_its_claim_was_bound_gets_the_volume() -> None:
    world = AttachHarness()
    bound = world.objects[VOLUMES, "pv"]
    world.change(VOLUMES, "pv", claimRef=None)
    world.pod("one", "a", "Pending")
    world.reconcile_all()
    assert world.attachments == {}
    world.put(VOLUMES, bound)
    world.reconcile_all()
    assert world.attachments == {"a": ""}


def test_multi_attach_error_names_holder() -> None:
    world = AttachHarness()
    world.pod("one", "a")
    world.reconcile_all()
    world.attach()
    world.pod("two", "b")
    world.reconcile_all()
    reported = 'Multi-Attach error for volume "pv" Volume is already used by pod(s) one'
    assert ("FailedAttachVolume", reported) in world.events


def test_unresponsive_driver_is_reported() -> None:
    world = AttachHarness()
    world.pod("one", "a")
    world.reconcile_all()
    (name,) = world.all(ATTACHMENTS)
    created = world.objects[ATTACHMENTS, name]
    world.put(
        ATTACHMENTS, {**created, "metadata": {**created["metadata"], "creationTimestamp": timestamps.format(NOW)}}
    )
    assert world.step("a").requeue_after == ATTACH_TIMEOUT_SECONDS
    world.now = NOW + ATTACH_TIMEOUT_SECONDS
    world.step("a")
    why = "timed out waiting for external-attacher of disk.example.com CSI driver to attach volume v1"
    assert world.events == [("FailedAttachVolume", f'AttachVolume.Attach failed for volume "pv" : {why}')]


def test_a_shared_volume_is_attached_to_several() -> None:
    world = AttachHarness("ReadWriteMany")
    world.pod("one", "a")
    world.pod("two", "b")
    world.reconcile_all()
    assert world.attachments == {"a": "", "b": ""}


def test_driver_errors_are_reported() -> None:
    world = AttachHarness()
    world.pod("one", "a")
    world.reconcile_all()
    world.attach(attached=False, attachError={"message": "no such disk"})
    assert ("FailedAttachVolume", 'AttachVolume.Attach failed for volume "pv" : no such disk') in world.events


def test_a_driver_that_does_not_attach_is_left_alone() -> None:
    world = AttachHarness()
    world.put(CSI_DRIVERS, {"metadata": {"name": "disk.example.com"}, "spec": {"attachRequired": False}})
    world.pod("one", "a")
    world.reconcile_all()
    assert world.attachments == {}


def test_a_driver_that_no_longer_attaches_loses_its_attachments() -> None:
    world = AttachHarness()
    world.pod("one", "a", "Pending")
    world.reconcile_all()
    assert world.attachments == {"a": ""}
    world.put(CSI_DRIVERS, {"metadata": {"name": "disk.example.com"}, "spec": {"attachRequired": False}})
    world.reconcile_all()
    assert world.attachments == {"a": ""}, "the pod may need it to start"
    world.pod("one", "a")
    world.reconcile_all()
    assert world.attachments == {}


@pytest.mark.parametrize(
    ("ready", "taints", "after", "left"),
    [
        ("True", (), FORCE_DETACH_SECONDS, {"a": "True"}),
        ("Unknown", (), FORCE_DETACH_SECONDS - 1, {"a": "True"}),
        ("Unknown", (), FORCE_DETACH_SECONDS, {}),
        ("True", (OUT_OF_SERVICE_TAINT,), 0.0, {}),
    ],
)
def test_a_node_that_is_lost_does_not_keep_a_volume_for_ever(
    ready: str, taints: tuple[str, ...], after: float, left: dict[str, str]
) -> None:
    world = AttachHarness()
    world.pod("one", "a")
    world.reconcile_all()
    world.attach()
    world.node("a", taints, ready, volumesInUse=[UNIQUE], volumesAttached=[{"name": UNIQUE}])
    world.drop(PODS, "one")
    world.reconcile_all()
    world.now = NOW + after
    world.asked.append("a")
    world.reconcile_all()
    assert world.attachments == left


def test_foreign_attachments_are_untouched() -> None:
    world = AttachHarness()
    spec = {"attacher": "a.b", "nodeName": "a", "source": {"persistentVolumeName": "pv"}}
    world.put(ATTACHMENTS, {"metadata": {"name": "mine"}, "spec": spec})
    world.reconcile_all()
    assert world.attachments == {"a": ""}


def test_failed_volume_does_not_block_others() -> None:
    world = AttachHarness()
    csi = {"driver": "disk.example.com", "volumeHandle": "v2"}
    holder = {"namespace": "x", "name": "data2", "uid": "uid-data2"}
    spec = {"csi": csi, "accessModes": ["ReadWriteOnce"], "claimRef": holder}
    world.put(VOLUMES, {"metadata": {"name": "pv2"}, "spec": spec})
    world.put(CLAIMS, {"metadata": {"name": "data2", "namespace": "x"}, "spec": {"volumeName": "pv2"}})
    world.pod("p", "a", "Pending")
    volumes = [{"name": "d", "persistentVolumeClaim": {"claimName": "data2"}}]
    world.put(PODS, pod("q", node="a", phase="Pending", spec={"volumes": volumes}))
    created = [creates(Plan(batches)) for batches in world.controller.reconcile("a", NOW).independent]
    assert [len(batch) for batch in created if batch] == [1, 1]


@pytest.mark.parametrize(("state", "nodes"), [("waiting", ["b"]), ("terminated", ["b"]), ("running", ["a"])])
def test_an_evicted_pod_on_a_lost_node_keeps_its_volume_only_if_a_container_runs(state: str, nodes: list[str]) -> None:
    """The pod stays until its node returns."""
    world = AttachHarness()
    world.pod("one", "a", "Pending")
    world.reconcile_all()
    world.attach()
    world.node("a", ready="Unknown", volumesInUse=[UNIQUE], volumesAttached=[{"name": UNIQUE}])
    status = {"containerStatuses": [{"name": "c", "state": {state: {}}}]}
    world.put(PODS, merge(world.pods["one"], {"metadata": {"deletionTimestamp": THEN}, "status": status}))
    world.pod("two", "b", "Pending")
    world.reconcile_all()
    assert list(world.attachments) == ["a"]
    world.now = NOW + FORCE_DETACH_SECONDS
    world.asked.append("a")
    world.reconcile_all()
    assert list(world.attachments) == nodes


def test_two_nodes_do_not_get_one_disk_by_two_volumes() -> None:
    """As when a backup is restored into another namespace alongside the original."""
    world = AttachHarness()
    holder = {"namespace": "x", "name": "copy", "uid": "uid-copy"}
    world.put(
        VOLUMES, {"metadata": {"name": "twin"}, "spec": {**world.objects[VOLUMES, "pv"]["spec"], "claimRef": holder}}
    )
    world.put(CLAIMS, {"metadata": {"name": "copy", "namespace": "x"}, "spec": {"volumeName": "twin"}})
    world.pod("one", "a")
    volumes = [{"name": "d", "persistentVolumeClaim": {"claimName": "copy"}}]
    world.put(PODS, pod("two", node="b", phase="Pending", spec={"volumes": volumes}))
    for plan in [world.controller.reconcile(node, NOW) for node in ("a", "b")]:
        world.carry_out(plan)
    world.reconcile_all()
    assert world.attachments == {"a": ""}
    world.drop(PODS, "one")
    world.reconcile_all()
    assert world.attachments == {"b": ""}, "the end of the attachment wakes the node that waits"


@pytest.mark.parametrize(
    ("used", "after", "left"),
    [([UNIQUE], FORCE_DETACH_SECONDS - 1, {"a": "True"}), ([UNIQUE], FORCE_DETACH_SECONDS, {}), ([], 0.0, {})],
)
def test_a_deleted_node_gets_time_to_unmount(used: list[str], after: float, left: dict[str, str]) -> None:
    """Its machine may still run, and write."""
    world = AttachHarness()
    world.pod("one", "a")
    world.reconcile_all()
    world.attach()
    world.node("a", volumesInUse=used, volumesAttached=[{"name": UNIQUE}])
    world.reconcile_all()
    world.drop(NODES, "a")
    world.drop(PODS, "one")
    world.reconcile_all()
    world.now = NOW + after
    world.asked.append("a")
    world.reconcile_all()
    assert world.attachments == left


def test_an_ephemeral_volume_is_attached_only_for_the_pod_that_owns_its_claim() -> None:
    world = AttachHarness()
    claim: dict[str, Any] = {"metadata": {"name": "one-d", "namespace": "x"}, "spec": {"volumeName": "pv"}}
    volume = world.all(VOLUMES)["pv"]
    volume["spec"]["claimRef"] = {"namespace": "x", "name": "one-d", "uid": "uid-one-d"}
    world.put(VOLUMES, volume)
    world.put(PODS, pod("one", node="a", phase="Pending", spec={"volumes": [{"name": "d", "ephemeral": {}}]}))
    for uid, attached in (("uid-of-an-earlier-one", {}), ("uid-one", {"a": ""})):
        owner = {"apiVersion": "v1", "kind": "Pod", "name": "one", "uid": uid, "controller": True}
        claim["metadata"]["ownerReferences"] = [owner]
        world.put(CLAIMS, claim)
        world.reconcile_all()
        assert world.attachments == attached
