"""A rollback that is killed after any of its writes can be repeated or undone."""

import itertools
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from contracts.load_balancers import ANNOUNCING_NODE_ANNOTATION
from contracts.rollbacks import WAKE_UP
from kubeclient.rest import MERGE_PATCH
from skiff.operations.cluster import Cluster
from skiff.repository import readers
from skiff.repository.saved_objects import SavedObject
from skiff.restore.rollback import objects
from skiff.testing import ClusterFactory
from tests.support.simulated_backups import Site, claim, contents, obj, workload

pytestmark = pytest.mark.slow
STARTED = "PATCH .*/replicasets/"


def kill_after(site: Site, is_last: Callable[[int, str], object], flags: str = "") -> bool:
    """Rolls back until `is_last` accepts a write. Those before the quota and to the operation do not count."""
    numbers, requests = itertools.count(), []

    def is_last_change(_number: int, request: str) -> object:
        requests.append(request)
        has_quota = any("/resourcequotas" in each for each in requests)
        return has_quota and "/restoreoperations" not in request and is_last(next(numbers), request)

    return site.kill_after(is_last_change, lambda: site.roll_back(flags))


def deploy(site: Site, version: int) -> None:
    database = workload("StatefulSet", f"db:{version}", serviceName=f"db-{version}")
    site.cluster.apply(claim(), database, workload("Deployment", f"web:{version}"), workload("Job", "import:0"))
    labels = {"owner": "helm", "name": "web"}
    site.cluster.apply(obj("Secret", f"web.v{version}", {"labels": labels}, stringData={"release": "a"}))
    site.data["data"] = f"schema {version}"


def interrupt_and_continue(site: Site, is_last: Callable[[int, str], object], is_undone: bool) -> bool:
    deploy(site, 1)
    site.back_up()
    old = contents(site.objects())
    site.cluster.delete("statefulset/db")
    deploy(site, 2)
    site.cluster.apply(workload("Job", "migrate:2"))
    new = contents(site.objects())
    if not kill_after(site, is_last) or not site.cluster.list("resourcequotas"):
        return False
    if is_undone and site.backups[1:]:
        site.roll_back(backup=1)
        assert (contents(site.objects()), site.data) == (new, {"data": "schema 2"})
        assert sorted(site.started()) == site.running() == ["db:2", "import:0", "migrate:2", "web:2"]
    else:
        output = site.roll_back()
        now = contents(site.objects())
        assert now.pop("Job/migrate")["suspend"]
        assert (now, site.data) == (old, {"data": "schema 1"})
        assert sorted(site.started()) == site.running() == ["db:1", "import:0", "web:1"]
        # It saves the state again if the kill came before the first copy was verified.
        assert [saved.volumes[0].snapshot for saved in site.backups[1:]] in (["schema 2"], ["schema 2"] * 2)
        assert site.backups[-1].id in output
        for name in ("deployment/web", "statefulset/db"):  # or Helm's next apply would conflict
            assert "skiff" not in [entry["manager"] for entry in site.get(name)["metadata"]["managedFields"]]
    return True


@pytest.mark.parametrize(
    ("write", "is_undone"),
    [
        pytest.param("DELETE .*/pods/", False, marks=pytest.mark.long),
        pytest.param("PUT .*/web", False, marks=pytest.mark.long),
        ("DELETE .*/statefulsets/", True),
        (STARTED, False),
    ],
)
def test_an_interruption_in_each_phase(site: Site, write: str, is_undone: bool) -> None:
    assert interrupt_and_continue(site, lambda _, request: re.match(write, request), is_undone)


@pytest.mark.long
@pytest.mark.parametrize("is_undone", [False, True])
@pytest.mark.parametrize("first", range(6))
def test_an_interruption_after_each_write(
    cluster_factory: ClusterFactory, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, first: int, is_undone: bool
) -> None:
    def run(last: int) -> bool:
        with cluster_factory() as cluster:
            site = Site(cluster, tmp_path, monkeypatch)
            return interrupt_and_continue(site, lambda number, _: number == last, is_undone)

    assert len(list(itertools.takewhile(run, itertools.count(first, 6)))) > 3


def test_a_repetition_waits_for_the_deletion_that_was_interrupted(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site.cluster.apply(obj("ConfigMap", "settings", data={"version": "1"}))
    site.back_up()
    metadata = {"finalizers": ["example.com/slow"]}
    site.cluster.apply(obj("ConfigMap", "settings", metadata, data={"version": "2"}, immutable=True))
    assert kill_after(site, lambda _, request: re.match("DELETE .*/configmaps/settings", request))
    read_live = objects.read_live

    async def read_and_then_finalize(cluster: Cluster, *arguments: Any) -> Any:
        live = await read_live(cluster, *arguments)
        for ending in (each for each in live if "deletionTimestamp" in each.body["metadata"]):
            await cluster.client.patch(ending.path, {"metadata": {"finalizers": None}}, MERGE_PATCH)
        return live

    monkeypatch.setattr(objects, "read_live", read_and_then_finalize)
    assert "waiting until configmaps/settings is deleted" in site.roll_back()
    assert site.get("configmap/settings")["data"] == {"version": "1"}


def test_a_revision_that_is_being_deleted_counts_although_its_owner_is_gone() -> None:
    ending = {"metadata": {"name": "db-0", "namespace": "shop", "deletionTimestamp": "2027-01-01T00:00:00Z"}}
    revision, pod = SavedObject("controllerrevisions.apps", ending), SavedObject("pods", ending)
    owner = SavedObject("statefulsets.apps", workload("StatefulSet", "db:1"), (revision, pod))
    assert objects.being_deleted([owner], [revision, pod], ()) == [revision]


def test_a_rollback_that_was_left_at_its_end_does_not_stand_for_the_next(site: Site) -> None:
    site.cluster.apply(claim(), workload("Deployment", "web:1"))
    site.data["data"] = "schema 1"
    site.back_up()
    assert kill_after(site, lambda _, request: re.match(STARTED, request))
    site.cluster.apply(workload("Deployment", "web:3"))
    site.data["data"] = "schema 3"
    assert site.running() == ["web:3"]
    site.roll_back()
    assert (site.started(), site.data) == ({"web:1"}, {"data": "schema 1"})
    assert site.backups[-1].volumes[0].snapshot == "schema 3"


def test_its_own_changes_are_not_taken_for_another_upgrade(site: Site) -> None:
    ports = {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30080}]}
    site.cluster.apply(claim(), workload("StatefulSet", "db:1"), obj("Service", "web", spec=ports))
    site.data["data"] = "schema 1"
    site.back_up()
    site.cluster.delete("service/web")
    site.cluster.apply(obj("Service", "has-taken-the-port", spec=ports))
    site.data["data"] = "schema 2"
    assert kill_after(site, lambda _, request: re.fullmatch("PATCH .*/statefulsets/db", request))
    assert WAKE_UP in site.get("statefulset/db")["metadata"]["annotations"]
    announced = {"annotations": {ANNOUNCING_NODE_ANNOTATION: "node-1"}}  # as by a controller
    site.cluster.patch("service/web", {"metadata": announced})
    [undo] = re.findall(r"--backup=(\w+)` undoes this", site.roll_back())
    assert [backup.volumes[0].snapshot for backup in site.backups if backup.id == undo] == ["schema 2"]
    assert not site.get("statefulset/db")["metadata"].get("annotations")


def test_a_backup_from_the_middle_of_a_rollback_is_not_taken_unasked(site: Site) -> None:
    site.cluster.apply(claim(), workload("Deployment", "web:1"))
    site.back_up()
    site.cluster.apply(workload("Deployment", "web:2"))
    assert kill_after(site, lambda _, request: re.match("PATCH .*/deployments/web", request))
    site.back_up()
    target = site.backups[0].id
    assert {reader.backup for reader in site.call(readers.find_all)} == {target, site.backups[1].id}
    assert target in site.roll_back(backup=2, code=1)
    site.delete_namespace()
    assert target in site.restore(code=1)
    site.restore(f"--backup={target}")
    assert site.running() == ["web:1"]


def test_a_rollback_without_a_saved_state_is_continued_without_one(site: Site) -> None:
    site.cluster.apply(claim(), workload("Deployment", "web:1"))
    site.data["data"] = "schema 1"
    site.back_up()
    site.cluster.apply(workload("Deployment", "web:2"))
    site.data["data"] = "schema 2"
    assert kill_after(site, lambda _, request: "/deployments/" in request, "--without-saving")
    assert site.running() == []
    output = site.roll_back()
    assert ("cannot be undone" in output, "undoes this" in output) == (True, False)
    assert (len(site.backups), site.data["data"], set(site.running())) == (1, "schema 1", {"web:1"})


@pytest.mark.parametrize(("first", "second"), [("", ""), ("--without-saving", ""), ("", "--skip-volume=shop/data")])
def test_a_repetition_restores_a_volume_that_is_no_longer_skipped(site: Site, first: str, second: str) -> None:
    site.cluster.apply(claim(), workload("Deployment", "web:1"))
    site.data["data"] = "schema 1"
    site.back_up()
    site.data["data"] = "schema 2"
    assert kill_after(site, lambda _, request: re.match(STARTED, request), f"--skip-volume=shop/data {first}")
    site.roll_back(second)
    saved = [volume.snapshot for volume in site.backups[-1].volumes]
    assert (site.data["data"], saved) == (("schema 2", []) if second else ("schema 1", ["schema 2"]))
