"""The provisioner of the class `standard`, together with the binder and a kubelet that responds."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery import timestamps
from contracts import local_path_volumes, stored_volumes
from contracts.local_path_volumes import DISCARD, GONE, MAKE, PREFIX, PROVISIONER, REMOVE
from contracts.volumes import CLAIMS, CLASSES, HOSTNAME_LABEL, SELECTED_NODE, VOLUMES
from controller_manager.addons.local_path.provisioner import FINALIZER, LocalPathProvisioner
from controller_manager.addons.node_requests import NODES
from skiff.health import orphaned_volumes
from tests.unit.controller_manager.caches import THEN
from tests.unit.controller_manager.harness import merge
from tests.unit.controller_manager.test_volumes import Storage

VOLUME = "pvc-uid-data"


class ProvisionerHarness(Storage):
    """Two nodes, the class, and a claim whose pod is scheduled to `a`."""

    def __init__(self, **of_class: Any) -> None:
        super().__init__()
        self.binder = self.controller
        self.provisioner = LocalPathProvisioner(self.caches.informers)
        self.asked: list[str] = []
        self.provisioner.watch(self.asked.append)
        for name in ("a", "b"):
            self.node(name)
        mode = {"provisioner": PROVISIONER, "volumeBindingMode": "WaitForFirstConsumer", "reclaimPolicy": "Delete"}
        self.put(CLASSES, {"metadata": {"name": "standard"}, **mode, **of_class})

    def node(self, name: str, **labels: str) -> None:
        self.put(
            NODES, {"metadata": {"name": name, "labels": {HOSTNAME_LABEL: name, **labels}}, "spec": {}, "status": {}}
        )

    def select(self, node: str | None) -> None:
        self.note(CLAIMS, "data", SELECTED_NODE, node)

    def note(self, collection: str, name: str, key: str, text: str | None) -> None:
        self.put(collection, merge(self.objects[collection, name], {"metadata": {"annotations": {key: text}}}))

    def order(self, node: str = "a") -> str:
        annotations = self.objects[NODES, node]["metadata"].get("annotations") or {}
        return str(annotations.get(PREFIX + VOLUME, ""))

    def answer(self, text: str, node: str = "a") -> None:
        self.note(NODES, node, PREFIX + VOLUME, text)

    def reconcile_all(self) -> None:
        """Runs both controllers until nothing is left to do."""
        for _ in range(20):
            keys, self.keys[:] = list(dict.fromkeys(self.keys)), []
            requested, self.asked[:] = list(dict.fromkeys(self.asked)), []
            if not keys and not requested:
                return
            for controller, work in ((self.binder, keys), (self.provisioner, requested)):
                self.controller = controller
                for key in work:
                    self.step(key)
        raise AssertionError("it does not come to rest")

    def provision(self) -> dict[str, Any]:
        """The volume of a claim that has been bound."""
        self.claim(storageClassName="standard")
        self.select("a")
        self.reconcile_all()
        self.answer(local_path_volumes.format_created(f"/folders/{VOLUME}"))
        self.reconcile_all()
        assert self.bound() == VOLUME
        return self.objects[VOLUMES, VOLUME]

    def release(self) -> None:
        self.drop(CLAIMS, "data")
        self.reconcile_all()


def test_pvc_is_provisioned_on_first_consumer_node() -> None:
    world = ProvisionerHarness()
    world.claim(storageClassName="standard")
    world.reconcile_all()
    assert world.order() == ""
    world.select("a")
    world.reconcile_all()
    assert (world.order("a"), world.order("b")) == (MAKE, "")
    assert VOLUME not in world.all(VOLUMES), "there is no volume before there is a folder"
    world.answer(local_path_volumes.format_created("/folders/x"))
    world.reconcile_all()
    assert world.bound() == VOLUME
    assert world.order() == "", "what is settled is not kept on the node"
    volume = world.objects[VOLUMES, VOLUME]
    (term,) = volume["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"]
    assert term == {"matchExpressions": [{"key": HOSTNAME_LABEL, "operator": "In", "values": ["a"]}]}
    assert (volume["spec"]["local"], volume["spec"]["capacity"]) == ({"path": "/folders/x"}, {"storage": "1Gi"})
    assert volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete"
    assert ("Provisioning", 'External provisioner is provisioning volume for claim "x/data"') in world.events


def test_a_node_that_falls_silent_is_not_waited_for() -> None:
    """Its claim would keep the pod there, for the scheduler only offers the node that the claim names."""
    world = ProvisionerHarness()
    world.claim(storageClassName="standard")
    world.select("a")
    world.reconcile_all()
    lost = {**world.objects[NODES, "a"], "status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}
    world.put(NODES, lost)
    world.reconcile_all()
    assert SELECTED_NODE not in world.objects[CLAIMS, "data"]["metadata"]["annotations"]
    assert world.order() == DISCARD
    assert any(text.endswith('node "a" is unreachable') for _, text in world.events)


def test_released_pv_is_deleted_after_its_data() -> None:
    world = ProvisionerHarness()
    assert world.provision()["metadata"]["finalizers"] == [FINALIZER]
    world.release()
    assert (world.status(VOLUMES, VOLUME)["phase"], world.order()) == ("Released", REMOVE)
    world.answer(GONE)
    world.reconcile_all()
    assert not world.all(VOLUMES)
    assert world.order() == ""


def test_retained_data_are_left_alone() -> None:
    world = ProvisionerHarness(reclaimPolicy="Retain")
    assert "finalizers" not in world.provision()["metadata"]
    world.release()
    assert (world.status(VOLUMES, VOLUME)["phase"], world.order()) == ("Released", "")
    world.drop(VOLUMES, VOLUME)
    world.reconcile_all()
    assert world.order() == ""


def test_a_policy_may_be_changed_before_it_counts() -> None:
    world = ProvisionerHarness()
    world.provision()
    world.change(VOLUMES, VOLUME, persistentVolumeReclaimPolicy="Retain")
    world.reconcile_all()
    assert world.objects[VOLUMES, VOLUME]["metadata"]["finalizers"] == []
    world.release()
    assert world.order() == ""


def test_pvc_expansion() -> None:
    world = ProvisionerHarness()
    world.provision()
    world.change(CLAIMS, "data", resources={"requests": {"storage": "5Gi"}})
    world.reconcile_all()
    assert world.objects[VOLUMES, VOLUME]["spec"]["capacity"] == {"storage": "5Gi"}
    assert world.status(CLAIMS, "data")["capacity"] == {"storage": "5Gi"}


def test_returning_node_removes_directory() -> None:
    world = ProvisionerHarness()
    world.provision()
    world.drop(NODES, "a")
    world.release()
    assert world.events[-1][0] == "VolumeFailedDelete"
    assert VOLUME in world.all(VOLUMES)
    world.node("a")
    world.reconcile_all()
    assert world.order() == REMOVE


def test_a_volume_whose_node_never_returns_can_be_deleted_by_hand() -> None:
    world = ProvisionerHarness()
    world.provision()
    world.drop(NODES, "a")
    world.release()
    meta = world.objects[VOLUMES, VOLUME]["metadata"]
    world.put(VOLUMES, {**world.objects[VOLUMES, VOLUME], "metadata": {**meta, "deletionTimestamp": THEN}})
    world.reconcile_all()
    assert world.objects[VOLUMES, VOLUME]["metadata"]["finalizers"] == []


def test_another_node_is_chosen_when_the_first_cannot() -> None:
    world = ProvisionerHarness()
    world.claim(storageClassName="standard")
    world.select("a")
    world.reconcile_all()
    world.answer(local_path_volumes.format_failure("cannot make a folder for the volume: No space left on device"))
    world.reconcile_all()
    text = 'failed to provision volume with StorageClass "standard": node "a": cannot make a folder for the volume: '
    assert ("ProvisioningFailed", f"{text}No space left on device") in world.events
    assert SELECTED_NODE not in world.objects[CLAIMS, "data"]["metadata"]["annotations"]
    assert world.order("a") == DISCARD
    world.select("b")
    world.reconcile_all()
    assert world.order("b") == MAKE


def test_abandoned_directory_is_discarded() -> None:
    world = ProvisionerHarness()
    world.claim(storageClassName="standard")
    world.select("a")
    world.reconcile_all()
    world.drop(CLAIMS, "data")
    world.reconcile_all()
    assert world.order() == DISCARD
    world.answer(GONE)
    world.reconcile_all()
    assert world.order() == ""


def test_node_cannot_expose_files_of_another_node() -> None:
    """The node itself writes labels and answers."""
    world = ProvisionerHarness()
    world.node("a", **{HOSTNAME_LABEL: "b"})
    world.claim(storageClassName="standard")
    world.select("a")
    world.answer(local_path_volumes.format_created("/etc"))
    world.reconcile_all()
    assert not world.all(VOLUMES)
    world.node("a")
    world.answer(local_path_volumes.format_created("/folders/../../etc"))
    world.select("a")
    world.reconcile_all()
    assert not world.all(VOLUMES)


@pytest.mark.parametrize(
    ("of_class", "of_claim", "complaint"),
    [
        ({"volumeBindingMode": "Immediate"}, {}, "needs volumeBindingMode: WaitForFirstConsumer"),
        ({"parameters": {"path": "/etc"}}, {}, "StorageClass parameters are not supported: path"),
        ({"mountOptions": ["ro"]}, {}, "mountOptions"),
        ({}, {"accessModes": ["ReadWriteMany"]}, "access mode ReadWriteMany is not supported"),
        ({}, {"volumeMode": "Block"}, "volumeMode Block is not supported"),
        ({}, {"selector": {"matchLabels": {"a": "b"}}}, "claim Selector is not supported"),
        ({}, {"dataSource": {"kind": "VolumeSnapshot", "name": "s"}}, "dataSource is not supported"),
    ],
)
def test_unsupported_pvc_is_rejected(of_class: dict[str, Any], of_claim: dict[str, Any], complaint: str) -> None:
    world = ProvisionerHarness(**of_class)
    world.claim(storageClassName="standard", **of_claim)
    world.select("a")
    world.reconcile_all()
    assert any(reason == "ProvisioningFailed" and complaint in text for reason, text in world.events)
    assert world.order() == ""


def test_a_retained_volume_grows_for_its_next_claim() -> None:
    world = ProvisionerHarness(reclaimPolicy="Retain")
    world.provision()
    world.release()
    world.change(VOLUMES, VOLUME, claimRef=None)
    world.claim("next", storageClassName="standard", volumeName=VOLUME)
    world.reconcile_all()
    assert world.bound("next") == VOLUME
    world.change(CLAIMS, "next", resources={"requests": {"storage": "5Gi"}})
    world.reconcile_all()
    assert world.objects[VOLUMES, VOLUME]["spec"]["capacity"] == {"storage": "5Gi"}
    assert world.status(CLAIMS, "next")["capacity"] == {"storage": "5Gi"}


def test_rejected_pvc_is_provisioned_after_class_is_fixed() -> None:
    world = ProvisionerHarness(parameters={"type": "ssd"})
    world.claim(storageClassName="standard")
    world.select("a")
    world.reconcile_all()
    assert world.order() == ""
    mended = {**world.objects[CLASSES, "standard"], "parameters": {}}
    world.drop(CLASSES, "standard")
    world.put(CLASSES, mended)
    world.reconcile_all()
    assert world.order() == MAKE


def test_deleting_a_bound_pv_keeps_its_data_until_the_pvc_is_gone() -> None:
    world = ProvisionerHarness()
    world.put(VOLUMES, merge(world.provision(), {"metadata": {"deletionTimestamp": THEN}}))
    world.reconcile_all()
    assert world.order() == ""
    world.release()
    assert world.order() == REMOVE


@pytest.mark.parametrize("volume", ["pvc-earlier", VOLUME])
def test_a_pvc_with_orphaned_data_on_any_node_waits_for_a_choice(volume: str) -> None:
    def findings() -> list[bool]:
        objects = (list(world.all(collection).values()) for collection in (NODES, CLAIMS, VOLUMES))
        return [finding.fatal for finding in orphaned_volumes.evaluate(*objects)]

    world = ProvisionerHarness()
    world.note(NODES, "b", stored_volumes.ANNOTATION, stored_volumes.encode({volume: "x/data"}))
    world.claim(storageClassName="standard")
    world.select("a")
    world.reconcile_all()
    assert (world.order(), findings()) == ("", [True])
    assert f"`skiff volumes undelete {volume}` on node b" in dict(world.events)["ProvisioningFailed"]
    world.note(CLAIMS, "data", stored_volumes.START_EMPTY, "true")
    world.reconcile_all()
    assert (world.order(), findings()) == (MAKE, [])


@pytest.mark.parametrize(("bound_to", "fatal"), [("pvc-other", [False]), ("pvc-earlier", []), ("", [])])
def test_a_recovered_volume_is_reported_until_its_pvc_can_use_it(bound_to: str, fatal: list[bool]) -> None:
    annotations = {stored_volumes.ANNOTATION: stored_volumes.encode({"pvc-earlier": "x/data"})}
    node = {"metadata": {"name": "b", "annotations": annotations}}
    claim = {"metadata": {"namespace": "x", "name": "data"}, "spec": {"volumeName": bound_to}}
    spec = {"claimRef": claim["metadata"]}
    volume = {"metadata": {"name": "pvc-earlier"}, "spec": spec, "status": {"phase": "Available"}}
    assert [finding.fatal for finding in orphaned_volumes.evaluate([node], [claim], [volume])] == fatal


def test_its_own_directory_and_those_of_other_pvcs_hold_no_pvc_back() -> None:
    world = ProvisionerHarness()
    world.note(NODES, "a", stored_volumes.ANNOTATION, stored_volumes.encode({VOLUME: "x/data", "pvc-2": "y/data"}))
    world.provision()


@pytest.mark.parametrize(("age", "ready", "order"), [(0, "True", ""), (301, "True", MAKE), (0, "Unknown", MAKE)])
def test_after_a_restore_reachable_nodes_list_their_volumes_first(age: float, ready: str, order: str) -> None:
    world = ProvisionerHarness()
    world.note(NODES, "b", stored_volumes.ANNOTATION, stored_volumes.UNKNOWN)
    world.put(NODES, {**world.objects[NODES, "b"], "status": {"conditions": [{"type": "Ready", "status": ready}]}})
    world.claim(storageClassName="standard")
    world.now = timestamps.parse(world.objects[CLAIMS, "data"]["metadata"]["creationTimestamp"]) + age
    world.select("a")
    world.reconcile_all()
    assert world.order() == order


@pytest.mark.parametrize("state", [REMOVE, GONE])
def test_changing_a_released_volume_to_retain_withdraws_the_removal(state: str) -> None:
    """The node may be down for days before it sees the request."""
    world = ProvisionerHarness()
    world.provision()
    world.release()
    world.answer(state)
    world.change(VOLUMES, VOLUME, persistentVolumeReclaimPolicy="Retain")
    world.reconcile_all()
    assert world.order() == ""
    assert VOLUME in world.all(VOLUMES)


def test_deleting_an_available_pv_removes_its_data() -> None:
    world = ProvisionerHarness(reclaimPolicy="Retain")
    world.provision()
    world.release()
    world.change(VOLUMES, VOLUME, claimRef=None)
    world.reconcile_all()
    world.change(VOLUMES, VOLUME, persistentVolumeReclaimPolicy="Delete")
    world.reconcile_all()
    assert world.order() == ""
    world.put(VOLUMES, merge(world.objects[VOLUMES, VOLUME], {"metadata": {"deletionTimestamp": THEN}}))
    world.reconcile_all()
    assert world.order() == REMOVE


def test_the_volume_of_another_provisioner_is_left_alone() -> None:
    world = ProvisionerHarness()
    world.volume(VOLUME, phase="Released", persistentVolumeReclaimPolicy="Delete")
    world.answer(GONE)
    assert world.provisioner.reconcile(VOLUME, 0).is_empty
