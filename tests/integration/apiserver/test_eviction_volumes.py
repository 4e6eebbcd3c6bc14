"""An eviction from a cordoned node waits for the pod's replicated volume. Other evictions are upstream's."""

from typing import Any

import httpx
import pytest

from apimachinery import Obj
from contracts.volume_drain import POD_FINALIZER, REQUEST_ANNOTATION, release_patch
from contracts.volume_records import Hold, VolumeRecord
from kubeclient.rest import STRATEGIC_MERGE_PATCH
from tests.integration.apiserver.test_verbs import pod
from tests.unit.skiff.backup.fakes import persistent_volume


class DrainedPod:
    """A running pod with a replicated volume, on a cordoned node."""

    def __init__(self, api: httpx.Client, namespace: str) -> None:
        self.api = api
        self.node, self.volume = f"/api/v1/nodes/{namespace}", f"/api/v1/persistentvolumes/{namespace}"
        self.path = f"/api/v1/namespaces/{namespace}/pods/p"
        self.budget = f"/apis/policy/v1/namespaces/{namespace}/poddisruptionbudgets/b"
        ready = {"conditions": [{"type": "Ready", "status": "True"}]}
        modes = {"accessModes": ["ReadWriteOnce"]}
        claim = {"volumeName": namespace, "resources": {"requests": {"storage": "1Gi"}}}
        volumes = [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in ("other", "data")]
        specs = {
            self.node: {"unschedulable": True},
            self.volume: persistent_volume(namespace, f"{namespace}/data", namespace)["spec"] | modes,
            f"/api/v1/namespaces/{namespace}/persistentvolumeclaims/data": claim | modes,
            self.path: pod("p", nodeName=namespace, volumes=volumes)["spec"],
            self.budget: {"minAvailable": 1, "selector": {}},
        }
        for path, spec in specs.items():
            collection, _, name = path.rpartition("/")
            api.post(collection, json={"metadata": {"name": name}, "spec": spec}).raise_for_status()
        self.patch(f"{self.node}/status", status=ready)
        self.patch(f"{self.path}/status", status=ready | {"phase": "Running"})
        self.allow_disruptions(1)
        self.set_record()

    def patch(self, path: str, **body: Obj) -> None:
        self.api.patch(path, json=body, headers={"content-type": STRATEGIC_MERGE_PATCH}).raise_for_status()

    def set_record(self, seconds: int = 300, **fields: Any) -> None:
        self.patch(
            self.volume, metadata={"annotations": VolumeRecord(replicationSeconds=seconds, **fields).annotations()}
        )

    def allow_disruptions(self, count: int) -> None:
        self.patch(f"{self.budget}/status", status={"observedGeneration": 1, "disruptionsAllowed": count})

    def evict(self, **options: Any) -> httpx.Response:
        body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "p"}, "deleteOptions": options}
        return self.api.post(f"{self.path}/eviction", json=body)

    def state(self) -> tuple[bool, bool]:
        """Returns whether a move is requested, and whether the pod is terminating."""
        metadata = self.api.get(self.path).json()["metadata"]
        return REQUEST_ANNOTATION in metadata.get("annotations", {}), "deletionTimestamp" in metadata


@pytest.fixture
def drained(api: httpx.Client, namespace: str) -> DrainedPod:
    return DrainedPod(api, namespace)


def test_the_pod_runs_until_the_move_stops_it_and_stays_until_it_is_released(drained: DrainedPod) -> None:
    for _ in range(2):  # the budget is not used up
        denied = drained.evict()
        assert (denied.status_code, drained.state()) == (429, (True, False))
        assert "/data is moving" in denied.json()["message"]
        assert "retry-after" not in denied.headers
    drained.patch(drained.path, metadata={"finalizers": [POD_FINALIZER]})
    drained.set_record(stopped=True)
    drained.allow_disruptions(0)
    assert "disruption budget" in drained.evict().json()["message"]
    drained.allow_disruptions(1)
    assert (drained.evict(gracePeriodSeconds=0).status_code, drained.state()) == (201, (True, True))
    assert (drained.evict().status_code, drained.state()) == (201, (False, True))
    drained.patch(drained.path, **release_patch(drained.api.get(drained.path).json()["metadata"]["uid"]))
    assert drained.api.get(drained.path).status_code == 404


def test_an_eviction_that_would_delete_nothing_starts_nothing(drained: DrainedPod) -> None:
    assert drained.evict(dryRun=["All"]).status_code == 201
    assert drained.evict(preconditions={"uid": "another"}).status_code == 409
    drained.allow_disruptions(0)
    assert "disruption budget" in drained.evict().json()["message"]
    assert drained.state() == (False, False)


@pytest.mark.parametrize("record", [{"replicationError": "marker"}, {"hold": Hold.CONFLICT, "message": "marker"}])
def test_the_reason_says_what_to_do(drained: DrainedPod, namespace: str, record: Obj) -> None:
    drained.set_record(**record)
    message = drained.evict().json()["message"]
    assert "marker" in message
    assert f"`kubectl delete pod -n {namespace} p`" in message


@pytest.mark.parametrize("difference", ["uncordoned", "not ready", "not replicated", "another tenant's volume"])
def test_other_evictions_pass(drained: DrainedPod, difference: str) -> None:
    if difference == "uncordoned":
        drained.patch(drained.node, spec={"unschedulable": False})
    elif difference == "not ready":
        drained.patch(f"{drained.node}/status", status={"conditions": [{"type": "Ready", "status": "Unknown"}]})
    elif difference == "not replicated":
        drained.set_record(seconds=0)
    else:
        drained.patch(drained.volume, spec={"claimRef": {"namespace": "other"}})
    assert (drained.evict().status_code, drained.state()) == (201, (False, True))
