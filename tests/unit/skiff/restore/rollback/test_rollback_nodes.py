"""A rollback does not free a workload from the host whose directories or addresses it uses."""

import pytest

from apimachinery import Obj
from contracts.storage_operations import HostPath
from skiff.repository.saved_objects import SavedObject
from skiff.restore.rollback import data_plan, node_pins
from tests.unit.skiff.backup.fakes import saved_volume

WEB = "deployments.apps/web"
FILES: Obj = {
    "containers": [{"volumeMounts": [{"name": "files"}]}],
    "volumes": [{"name": "cache", "emptyDir": {}}, {"name": "files", "hostPath": {"path": "/srv/files"}}],
}
AFFINITY: Obj = {"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {}}}}


def on(node: str) -> Obj:
    return {"nodeSelector": {"kubernetes.io/hostname": node}}


def workload(spec: Obj, resource: str = "deployments.apps") -> SavedObject:
    body = {"spec": dict(spec)} if resource == "pods" else {"spec": {"template": {"spec": dict(spec)}}}
    return SavedObject(resource, {"metadata": {"name": "web", "namespace": "shop"}, **body})


@pytest.mark.parametrize(
    ("saved", "live", "is_kept"),
    [
        (FILES, on("a"), True),
        ({"hostNetwork": True}, on("a"), True),
        ({"containers": [{}, {"ports": [{}, {"hostIP": "127.0.0.1"}]}]}, on("a"), True),
        (FILES | AFFINITY, on("a") | AFFINITY, True),
        (FILES | AFFINITY, on("a"), False),
        (FILES | on("b"), on("a"), False),
        (FILES | {"nodeName": "b"}, on("a"), False),
        ({"containers": [{"ports": [{"containerPort": 80}]}]}, on("a"), False),
        (FILES, FILES, False),
    ],
)
def test_the_selector_stays_if_the_host_matters_and_the_backup_names_none(saved: Obj, live: Obj, is_kept: bool) -> None:
    assert node_pins.choose([workload(saved)], [workload(live)], {WEB: "c"}) == ({WEB: "a"} if is_kept else {})


def test_a_pod_keeps_it_but_a_daemonset_returns_to_all_nodes() -> None:
    saved = [workload(FILES, "daemonsets.apps"), workload(FILES | {"nodeName": "a"}, "pods")]
    assert node_pins.choose(saved, [workload(on("a"), obj.resource) for obj in saved], {}) == {"pods/web": "a"}


def test_a_workload_that_an_interrupted_rollback_deleted_gets_it_with_its_revisions() -> None:
    revision = workload(FILES, "replicasets.apps")
    saved = [workload(FILES, "jobs.batch"), SavedObject("deployments.apps", workload(FILES).body, (revision,))]
    node_pins.pin(saved, node_pins.choose(saved, [], {WEB: "a"}))
    assert [obj.pod_spec for obj in (*saved, revision)] == [FILES, FILES | on("a"), FILES | on("a")]


@pytest.mark.parametrize(("restored", "is_obstacle"), [("", False), ("a", True), ("ab", False)])
def test_it_must_stay_where_its_directory_is_restored(restored: str, is_obstacle: bool) -> None:
    places = [("b", "/srv/other"), *((node, "/srv/files") for node in restored)]
    directories = [saved_volume(node=node, hostPath=HostPath(node=node, path=path)) for node, path in places]
    plan = data_plan.DataPlan({}, directories=directories)
    assert bool(data_plan.restored_elsewhere(plan, workload(FILES), "b")) == is_obstacle
