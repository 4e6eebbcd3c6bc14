"""A rollback or restore whose command or coordinator is killed ends complete, or stops safely and is listed."""

import itertools
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import msgspec
import pytest

from component_base.file_locks import file_lock
from contracts.restore_operations import RestoreOperation
from contracts.rollbacks import PROGRESS, ROLLBACK_QUOTA
from contracts.storage_operations import GROUP, VERSION, Phase
from contracts.volume_records import Hold
from skiff.commands import restore_in_cluster
from skiff.health import restores
from skiff.node.addons import storage_crds
from skiff.node.config import node_state
from skiff.operations.cluster import Volume
from skiff.repository import readers
from skiff.restore import submission
from skiff.restore.namespace import restore_outcome
from skiff.restore.operation import checkpoint
from skiff.testing import ClusterFactory
from tests.support.simulated_backups import Site, claim, obj, workload

pytestmark = pytest.mark.slow
OLD, NEW = {"data": "schema 1", "log": "log 1"}, {"data": "schema 2", "log": "log 2"}
PHOTOS = "/srv/photos"
#: By version. A plan names them as the IDs of snapshots.
FILES = {1: "1" * 64, 2: "2" * 64}
PASSWORD = "hunter2-marker"
OPERATION = "restoreoperation/namespace-shop"
QUOTA = f"resourcequota/{ROLLBACK_QUOTA}"


def deploy(site: Site, version: int) -> None:
    site.cluster.apply(claim(), claim("log"), obj("Secret", "db", stringData={"password": f"{PASSWORD}{version}"}))
    site.cluster.apply(workload("Deployment", f"web:{version}"), workload("StatefulSet", f"audit:{version}", "log"))
    site.data = dict(OLD if version == 1 else NEW)
    site.cluster.wait_until_idle()


def upgrade(site: Site) -> None:
    deploy(site, 1)
    site.back_up()
    deploy(site, 2)


def lose_namespace(site: Site) -> None:
    deploy(site, 1)
    site.back_up()
    site.delete_namespace()
    site.data = {}


def damage_idle_volume(site: Site) -> None:
    deploy(site, 1)
    site.back_up()
    site.cluster.delete("deployment/web")
    site.data["data"] = "damaged"
    site.cluster.wait_until_idle()


def upgrade_with_directory(site: Site) -> None:
    pod = {
        "nodeSelector": {"kubernetes.io/hostname": site.node},
        "volumes": [{"name": "photos", "hostPath": {"path": PHOTOS}}],
    }
    for version in (1, 2):
        mount = {"name": "photos", "mountPath": "/photos"}
        pod["containers"] = [{"name": "a", "image": f"photos:{version}", "volumeMounts": [mount]}]
        site.cluster.apply(workload("Deployment", f"photos:{version}", "", pod))
        site.directories[PHOTOS] = FILES[version]
        deploy(site, version)
        if version == 1:
            site.back_up()


def damage_directory(site: Site) -> None:
    site.directories[PHOTOS] = FILES[1]
    deploy(site, 1)
    site.back_up()
    site.directories[PHOTOS] = "damaged"


def damage_volumes_of_node(site: Site) -> None:
    damage_idle_volume(site)
    site.cluster.delete("statefulset/audit")
    site.data["log"] = "damaged"
    site.cluster.wait_until_idle()


@dataclass(frozen=True)
class Kind:
    prepare: Callable[[Site], None]
    command: str
    steps: tuple[str, ...]
    #: What runs once it is complete.
    images: tuple[str, ...] = ("audit:1", "web:1")

    def start(self, site: Site) -> str:
        return site.run(self.command.format(site.backups[0].id, node=site.node))


RESTORE_STEPS = "RestoreVolumes", "LoadImages", "CreateObjects", "Check"
ROLLBACK = Kind(
    upgrade, "skiff rollback -n shop --backup={}", ("StopAndSave", "RestoreData", "RevertObjects", "StartPods", "Check")
)
NAMESPACE = Kind(lose_namespace, "skiff restore namespace shop --keep-volumes", RESTORE_STEPS)
PVC = Kind(damage_idle_volume, "skiff restore pvc shop/data --overwrite-volumes", RESTORE_STEPS, ("audit:1",))
KINDS = {
    "rollback": ROLLBACK,
    "host-path": Kind(
        upgrade_with_directory,
        f"{ROLLBACK.command} --host-path={{node}}:{PHOTOS}",
        ROLLBACK.steps,
        ("audit:1", "photos:1", "web:1"),
    ),
    "namespace": NAMESPACE,
    "pvc": PVC,
    "volumes": Kind(
        damage_volumes_of_node,
        "skiff restore volumes --node={node} --overwrite-volumes",
        ("RestoreVolumes", "LoadImages", "Check"),
        (),
    ),
    "directory": Kind(damage_directory, f"skiff restore directory {{node}}:{PHOTOS}", ("RestoreDirectories", "Check")),
}


def kill_in(site: Site, kind: Kind, step: str) -> None:
    def has_begun(_number: int, request: str) -> bool:
        return "PATCH" in request and "/restoreoperations/" in request and site.operation().status.step == step

    kind.prepare(site)
    assert site.kill_after(has_begun, lambda: kind.start(site))


def findings(site: Site) -> list[str]:
    operations = msgspec.convert(site.cluster.list("restoreoperations"), list[RestoreOperation])
    found = restores.evaluate(operations, site.call(readers.rollback_quotas), 0.0)
    return [f"{finding.detail}; {finding.hint}" for finding in found if not finding.is_note]


def check_complete(site: Site, kind: Kind) -> None:
    assert (site.data, site.running(), findings(site)) == (OLD, list(kind.images), [])
    assert set(site.directories.values()) <= {FILES[1]}
    if site.transferred:
        assert site.started() <= set(kind.images)
    assert not site.cluster.list("resourcequotas")
    if kind.steps == ROLLBACK.steps:
        saved = {*NEW.values(), *(FILES[2] for _ in site.directories)}
        assert {volume.snapshot for volume in site.backups[-1].volumes} == saved


def check_safe(site: Site, kind: Kind) -> None:
    """Whatever runs has the data of its version, and a volume without its data is held."""
    assert findings(site)
    for image in site.running() if site.cluster.get("namespace/shop") else ():
        name, version = image.split(":")
        data = {"web": site.data.get("data"), "audit": site.data.get("log"), "photos": site.directories.get(PHOTOS)}
        assert str(data[name]).endswith(version)
    for volume in map(Volume, site.cluster.list("persistentvolumes")):
        assert volume.claim.name in site.data or volume.record.hold == Hold.EMPTY


def end_after_kill(site: Site, kind: Kind, in_command: bool) -> None:
    operation = site.operation()
    assert PASSWORD not in str(checkpoint.read(operation, site.layout)) + str(operation)
    if not operation.status.phase.is_final:
        operation = site.take_over()
    if operation.status.phase == Phase.SUCCEEDED:
        assert sorted(site.transferred) == sorted(set(site.transferred))
    elif "result is unknown" in operation.status.message:
        assert (in_command, operation.status.step) == (True, "Check")
        site.cluster.delete(OPERATION)
    else:
        assert in_command or not operation.status.step, operation.status
        check_safe(site, kind)
        kind.start(site)
    check_complete(site, kind)


def limit_to_command(monkeypatch: pytest.MonkeyPatch, in_command: bool) -> None:
    monkeypatch.setattr(submission, "needs_command", lambda *_: in_command)


#: CI runs these; the others are `long`.
SAMPLE = ("rollback", "RevertObjects", False), ("rollback", "RestoreData", True), ("namespace", "CreateObjects", False)


@pytest.mark.parametrize(
    ("name", "step", "in_command"),
    [
        pytest.param(*case, marks=() if case in SAMPLE else pytest.mark.long)
        for case in ((name, step, flag) for name in KINDS for step in KINDS[name].steps for flag in (False, True))
    ],
)
def test_a_kill_in_each_step(
    site: Site, monkeypatch: pytest.MonkeyPatch, name: str, step: str, in_command: bool
) -> None:
    limit_to_command(monkeypatch, in_command)
    kill_in(site, KINDS[name], step)
    end_after_kill(site, KINDS[name], in_command)


def test_a_rollback_that_only_lacks_its_result_is_not_to_be_repeated(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    def is_last(_number: int, request: str) -> bool:
        return request.startswith("DELETE") and ROLLBACK_QUOTA in request

    limit_to_command(monkeypatch, True)
    ROLLBACK.prepare(site)
    assert site.kill_after(is_last, lambda: ROLLBACK.start(site))
    message = site.take_over().status.message
    assert ("objects and data are back" in message, "Run the command again" in message) == (True, False)
    assert findings(site)
    assert (site.data, site.running()) == (OLD, list(ROLLBACK.images))


@pytest.mark.long
@pytest.mark.parametrize("first", range(8))
@pytest.mark.parametrize("in_command", [False, True])
@pytest.mark.parametrize("name", KINDS)
def test_a_kill_after_each_write(
    cluster_factory: ClusterFactory,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    name: str,
    in_command: bool,
    first: int,
) -> None:
    def run(last: int) -> bool:
        with cluster_factory() as cluster:
            site, kind = Site(cluster, tmp_path, monkeypatch), KINDS[name]
            kind.prepare(site)
            is_killed = site.kill_after(lambda number, _: number == last, lambda: kind.start(site))
            end_after_kill(site, kind, in_command)
            return is_killed

    limit_to_command(monkeypatch, in_command)
    kills = list(itertools.takewhile(run, itertools.count(first, 8)))
    assert kills or first > 3, "each kind writes at least its operation, its checkpoint and two steps"


@pytest.mark.parametrize("breach", ["raised", "raised and lowered", pytest.param("deleted", marks=pytest.mark.long)])
def test_a_takeover_stops_if_pods_may_have_run(site: Site, breach: str) -> None:
    kill_in(site, ROLLBACK, "RevertObjects")
    if breach == "deleted":
        site.cluster.delete(QUOTA)
    else:
        for limit in ("9", "0") if "lowered" in breach else ("9",):
            site.cluster.patch(QUOTA, {"spec": {"hard": {"pods": limit}}})
    status = site.take_over().status
    assert (status.phase, "may have used the data" in status.message) == (Phase.FAILED, True)
    assert "web:2" in str(site.get("deployment/web")["spec"])
    site.data["data"] = "written meanwhile"
    output = ROLLBACK.start(site)
    assert (site.data, site.running()) == (OLD, list(ROLLBACK.images))
    assert "written meanwhile" in {volume.snapshot for volume in site.backups[-1].volumes}
    if breach != "deleted":
        site.undo(output)
        assert site.data == NEW


def test_a_repetition_stops_if_pods_may_have_run_during_its_prompt(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    def confirm_late(*arguments: Any) -> list[str]:
        site.cluster.patch(QUOTA, {"spec": {"hard": {"pods": "9"}}})
        return carry_out(*arguments)

    kill_in(site, ROLLBACK, "RestoreData")
    carry_out = restore_in_cluster.carry_out
    monkeypatch.setattr(restore_in_cluster, "carry_out", confirm_late)
    assert "may have used the data" in site.roll_back(code=1)
    assert site.data == NEW


def test_a_restore_does_not_replace_a_half_done_rollback(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    limit_to_command(monkeypatch, True)
    kill_in(site, ROLLBACK, "RevertObjects")
    stopped = site.take_over()
    for kind in (PVC, NAMESPACE):
        assert "how to finish or undo it" in site.run(f"{kind.command} --backup={site.backups[0].id}", 1)
    assert site.operation() == stopped


def test_a_restore_into_a_cancelled_rollback_starts_no_pod_and_is_no_success(site: Site) -> None:
    kill_in(site, ROLLBACK, "RestoreData")
    site.cluster.delete(OPERATION)
    site.take_over()
    output = site.run(f"{PVC.command} --backup={site.backups[0].id} --timeout=1s", 3)
    assert ("is unfinished" in output, site.running(), site.data["data"]) == (True, [], OLD["data"])


@pytest.mark.parametrize("time", ["prompt", "download", "outage"])
def test_a_namespace_that_somebody_creates_meanwhile_gets_nothing(
    site: Site, monkeypatch: pytest.MonkeyPatch, time: str
) -> None:
    def create_namespace() -> None:
        site.cluster.apply(obj("Namespace", "shop"))

    def confirm_late(*arguments: Any) -> list[str]:
        create_namespace()
        return carry_out(*arguments)

    carry_out = restore_in_cluster.carry_out
    if time == "outage":
        kill_in(site, NAMESPACE, "CreateObjects")
        create_namespace()
        message = site.take_over().status.message
    else:
        lose_namespace(site)
        site.on_restore = create_namespace
        if time == "prompt":
            monkeypatch.setattr(restore_in_cluster, "carry_out", confirm_late)
        message = site.restore(code=1)
    assert "namespace shop has been created since the plan was made" in message
    assert not site.cluster.list("secrets") + site.cluster.list("persistentvolumeclaims")


def test_a_tenant_cannot_steer_it_through_the_quota(site: Site) -> None:
    kill_in(site, ROLLBACK, "RestoreData")
    forged = {"node": "control", "target": site.backups[0].id, "has_started": True}
    site.cluster.patch(QUOTA, {"metadata": {"annotations": {PROGRESS: msgspec.json.encode(forged).decode()}}})
    assert {reader.backup for reader in site.call(readers.find_all)} == {backup.id for backup in site.backups}
    site.take_over()
    check_complete(site, ROLLBACK)


@pytest.mark.parametrize("change", ["generation", pytest.param("object", marks=pytest.mark.long)])
def test_a_takeover_does_nothing_that_was_not_confirmed(site: Site, change: str) -> None:
    kill_in(site, ROLLBACK, "RestoreData")
    if change == "object":
        site.cluster.apply(workload("Deployment", "newer:3"))
    else:
        volume = Volume(site.cluster.list("persistentvolumes")[-1])
        site.cluster.patch(f"pv/{volume.name}", volume.patch(msgspec.structs.replace(volume.record, generation=1)))
    assert "since the plan was made" in site.take_over().status.message
    assert (site.data, site.running()) == (NEW, [])


def test_what_changes_during_the_prompt_stops_no_pod(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    def confirm_late(*arguments: Any) -> list[str]:
        site.cluster.apply(workload("Pod", "debug:1"))
        return carry_out(*arguments)

    upgrade(site)
    carry_out = restore_in_cluster.carry_out
    monkeypatch.setattr(restore_in_cluster, "carry_out", confirm_late)
    assert "no pod was stopped: pod shop/debug uses a restored volume" in site.roll_back(code=1)
    assert (site.data, findings(site)) == (NEW, [])


@pytest.mark.parametrize("is_pod_gone", [False, True])
def test_a_takeover_keeps_what_a_pod_has_written_meanwhile(site: Site, is_pod_gone: bool) -> None:
    kill_in(site, PVC, "RestoreVolumes")
    if is_pod_gone:
        site.last_pods["data"] = "another"
    else:
        site.cluster.apply(workload("Deployment", "web:1"))
        site.cluster.wait_until_idle()
    assert "has used PVC shop/data" in site.take_over().status.message
    assert site.data["data"] == "damaged"
    assert "has stopped" in findings(site)[0]
    assert "has used PVC shop/data" in site.run("skiff restore follow", 1)
    assert findings(site) == []


@pytest.mark.parametrize("step", ["RevertObjects", pytest.param("StopAndSave", marks=pytest.mark.long)])
def test_cancelling_keeps_the_guard_only_on_changed_data(site: Site, step: str) -> None:
    kill_in(site, ROLLBACK, step)
    site.cluster.delete(OPERATION)
    assert "cancelled" in site.take_over().status.message
    assert not site.cluster.list("restoreoperations")
    if step == "RevertObjects":
        assert (site.running(), site.data) == ([], OLD)
        assert f"undo it with `skiff rollback -n shop --backup={site.backups[1].id}`" in findings(site)[0]
        site.roll_back(backup=1)
    assert (site.running(), site.data, findings(site)) == (["audit:2", "web:2"], NEW, [])


@pytest.mark.parametrize("undo", [False, pytest.param(True, marks=pytest.mark.long)])
def test_the_rollback_of_an_earlier_version_is_continued_or_undone(site: Site, undo: bool) -> None:
    kill_in(site, ROLLBACK, "RevertObjects")
    site.cluster.patch(OPERATION, {"metadata": {"finalizers": None}})
    site.cluster.delete(OPERATION)
    uids = [volume["metadata"]["uid"] for volume in site.cluster.list("persistentvolumes")]
    record = {"node": "control", "target": site.backups[0].id, "saved": site.backups[1].id, "volumes": uids}
    site.cluster.patch(QUOTA, {"metadata": {"annotations": {PROGRESS: msgspec.json.encode(record).decode()}}})
    site.roll_back(backup=undo)
    assert (site.data, len(site.backups), findings(site)) == (NEW if undo else OLD, 3, [])


def test_only_a_current_operation_from_a_command_runs(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    def check_rejected(reason: str) -> None:
        assert reason in site.take_over().status.message
        assert site.data["data"] == "damaged"

    def rewind() -> None:
        """As when the datastore returns to that time."""
        site.cluster.patch(OPERATION, {"status": body["status"]})

    kill_in(site, PVC, "RestoreVolumes")
    body = site.get(OPERATION)
    site.cluster.patch(OPERATION, {"status": {"checkpoint": body["status"]["checkpoint"][:-4] + "AAAA"}})
    check_rejected("no valid checkpoint")
    rewind()
    node_state.update(site.layout, incarnation="copy")
    check_rejected("no valid checkpoint")
    node_state.update(site.layout, incarnation="")
    with monkeypatch.context() as patch:
        patch.setattr(checkpoint, "MAX_AGE_SECONDS", 0)
        rewind()
        check_rejected("no progress")
    volumes = site.cluster.list("persistentvolumes")
    rewind()
    assert site.take_over().status.phase == Phase.SUCCEEDED
    site.data["data"] = "damaged"
    for volume in map(Volume, volumes):
        site.cluster.patch(f"pv/{volume.name}", {"metadata": {"annotations": volume.record.annotations()}})
    rewind()
    check_rejected("had ended already")
    site.cluster.delete(OPERATION)
    site.cluster.create(body | {"metadata": {"name": "namespace-shop"}})
    check_rejected("no valid checkpoint")


def test_a_pvc_that_is_created_again_during_a_restore_is_an_error(site: Site) -> None:
    def create_claim() -> None:
        with file_lock(site.layout.manifests_report.with_suffix(".lock"), wait=False) as is_free:
            assert not is_free, "this node's manifests could create it"
        site.cluster.apply(claim(volumeName="another"))

    lose_namespace(site)
    site.cluster.apply(obj("Namespace", "shop"))
    site.layout.run.mkdir(exist_ok=True)
    site.on_restore = create_claim
    assert "has another volume" in site.restore(code=1)
    assert not site.cluster.list("deployments")


def test_a_dry_run_shows_the_plan_and_writes_nothing(site: Site) -> None:
    lose_namespace(site)
    site.cluster.recorded_requests()
    output = site.restore("--dry-run")
    for line in (f"PVC shop/data: backup {site.backups[0].id}", "create secrets/db", "create deployments.apps/web"):
        assert line in output
    assert not any(request.changed for request in site.cluster.recorded_requests())


@pytest.mark.parametrize("problems", [[], ["a pod does not run"]])
def test_the_newest_backup_is_no_default_after_a_rollback_without_a_saved_state(
    site: Site, monkeypatch: pytest.MonkeyPatch, problems: list[str]
) -> None:
    upgrade(site)
    site.back_up()
    monkeypatch.setattr(restore_outcome, "wait", AsyncMock(return_value=problems))
    site.roll_back("--without-saving", 3 if problems else 0)
    assert findings(site) == []
    site.delete_namespace()
    assert f"`--backup {site.backups[0].id}` for the backup that it went to" in site.restore(code=1)


def test_a_directory_that_was_rolled_back_has_no_default_until_the_extra_backup(site: Site) -> None:
    [crd] = (body for _, body in storage_crds.objects() if body["spec"]["names"]["kind"] == "ClusterBackupSchedule")
    site.cluster.apply(crd)
    spec = {"repository": "/backups", "keep": 1}
    site.cluster.apply(obj(f"{GROUP}/{VERSION}/ClusterBackupSchedule", "default", spec=spec))
    upgrade_with_directory(site)
    site.back_up()
    KINDS["host-path"].start(site)
    assert "storage.skiff.dev/last-rollback" in site.get("clusterbackupschedule/default")["metadata"]["annotations"]
    command = f"skiff restore directory {site.node}:{PHOTOS} --dry-run"
    assert f"--backup {site.backups[0].id}" in site.run(command, 1)
    site.back_up()
    assert site.backups[-1].id in site.run(command)
