"""Once the data have gone back, no pod of the newer version is ever created, whatever its controller."""

from unittest.mock import Mock

import pytest

from apimachinery import Obj
from skiff.errors import CommandError
from tests.support.simulated_backups import Site, claim, contents, obj, workload

pytestmark = pytest.mark.slow
KINDS = "Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "CronJob"


def delete_jobs(site: Site) -> None:
    site.call(lambda client: client.delete("/apis/batch/v1/namespaces/shop/jobs", {"propagationPolicy": "Background"}))


def report_image(site: Site, image_id: str, pod: str = "pod/web-0") -> None:
    site.cluster.wait_until_idle()
    [status] = site.get(pod)["status"]["containerStatuses"]
    site.cluster.patch(pod, {"status": {"containerStatuses": [status | {"imageID": image_id}]}}, "status")


def test_each_kind_goes_back_and_the_undo_returns(site: Site) -> None:
    def deploy(version: int) -> None:
        target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "deployment"}
        scaling = {"scaleTargetRef": target, "minReplicas": version, "maxReplicas": version}
        site.cluster.apply(claim(), *(workload(kind, f"{kind.lower()}:{version}") for kind in KINDS[:-1]))
        site.cluster.apply(workload("CronJob", f"cronjob:{version}", concurrencyPolicy="Replace"))
        site.cluster.apply(obj("autoscaling/v2/HorizontalPodAutoscaler", "scaler", spec=scaling))
        site.cluster.advance_clock(seconds=61)
        site.data["data"] = f"schema {version}"

    deploy(1)
    site.back_up()
    old = contents(site.objects())
    deploy(2)
    site.cluster.apply(*(workload(kind, f"new-{kind.lower()}:2") for kind in KINDS), workload("Job", "migrate:2", ""))
    site.cluster.advance_clock(seconds=61)
    new = contents(site.objects())

    output = site.roll_back()
    site.cluster.advance_clock(seconds=61)
    assert site.started() == {f"{kind.lower()}:1" for kind in KINDS}
    now = contents(site.objects())
    assert ({name: now[name] for name in old}, now.keys(), site.data) == (old, new.keys(), {"data": "schema 1"})

    site.undo(output)
    site.cluster.advance_clock(seconds=61)
    assert site.started() == {"migrate:2", *(f"{prefix}{kind.lower()}:2" for kind in KINDS for prefix in ("", "new-"))}
    assert (contents(site.objects()), site.data) == (new, {"data": "schema 2"})


@pytest.mark.long
def test_after_the_owner_has_tried_to_undo_the_rollout(site: Site) -> None:
    """The objects are as in the backup then, but the newer pods stay, since the older ones reject the data."""

    def deploy(version: int) -> None:
        site.cluster.apply(claim(), workload("Deployment", f"web:{version}"), workload("CronJob", f"cron:{version}"))
        site.cluster.apply(
            workload("StatefulSet", f"db:{version}", replicas=2, updateStrategy={"type": "RollingUpdate"})
        )

    deploy(1)
    site.back_up()
    deploy(2)
    delete_jobs(site)
    site.cluster.advance_clock(seconds=61)
    site.cluster.simulate_pods("version=1", state="NotReady")
    deploy(1)
    assert site.running() == ["cron:2", "db:2", "web:2"]
    site.on_restore = lambda: site.cluster.simulate_pods("version=1", state="Running")
    site.roll_back()
    assert site.started() - {"cron:1"} == {"db:1", "web:1"}


@pytest.mark.long
def test_a_backup_from_just_before_a_prepared_rollout(site: Site) -> None:
    specs: list[tuple[str, str, Obj]] = [
        ("Deployment", "paused", {"paused": True}),
        ("StatefulSet", "canary", {"updateStrategy": {"rollingUpdate": {"partition": 1}}}),
        ("StatefulSet", "manual", {"updateStrategy": {"type": "OnDelete", "rollingUpdate": None}}),
        ("DaemonSet", "agent", {"updateStrategy": {"type": "OnDelete"}}),
    ]
    site.cluster.apply(claim(), *(workload(kind, f"{name}:1", revisionHistoryLimit=0) for kind, name, _ in specs))
    old = site.running()
    for kind, name, spec in specs:
        site.cluster.patch(f"{kind}/{name}", workload(kind, f"{name}:2", **spec))
    assert site.running() == old
    site.back_up()
    for kind, name, _ in specs:
        site.cluster.patch(f"{kind}/{name}", {"spec": {"paused": None, "updateStrategy": None}})
    assert set(site.running()).isdisjoint(old)
    site.roll_back()
    assert sorted(site.started()) == site.running() == old


@pytest.mark.parametrize("service", ["db", "other"])
def test_retention_policies_delete_no_pvc(site: Site, service: str) -> None:
    """Another serviceName needs a new StatefulSet."""
    policy = {"whenDeleted": "Delete", "whenScaled": "Delete"}
    spec: Obj = {"volumeClaimTemplates": [claim("own")], "persistentVolumeClaimRetentionPolicy": policy}
    site.cluster.apply(claim(), workload("StatefulSet", "db:1", serviceName="db", **spec))
    site.back_up()
    path = "/apis/apps/v1/namespaces/shop/statefulsets/db"
    site.call(lambda client: client.delete(path, {"propagationPolicy": "Orphan"}))
    site.cluster.wait("statefulset/db", "deleted")
    site.cluster.apply(workload("StatefulSet", "db:2", serviceName=service, replicas=2, **spec))
    site.cluster.apply(workload("StatefulSet", "new:2", **spec))

    def claims() -> list[str]:
        return [c["metadata"]["uid"] for c in site.cluster.list("pvc") if "deletionTimestamp" not in c["metadata"]]

    before = site.running(), claims()
    assert len(claims()) == 4
    output = site.roll_back()
    assert (site.started(), claims()) == ({"db:1"}, before[1])
    site.undo(output)
    assert (site.running(), claims()) == before


@pytest.mark.parametrize("policy", ["Retain", "Delete"])
def test_a_deleted_pvc_is_back_before_its_statefulset_can_create_another(site: Site, policy: str) -> None:
    site.cluster.apply(workload("StatefulSet", "db:1", "", volumeClaimTemplates=[claim("own")]))
    site.cluster.wait_until_idle()
    volume = site.get("pvc/own-db-0")["spec"]["volumeName"]
    site.cluster.patch(f"pv/{volume}", {"spec": {"persistentVolumeReclaimPolicy": policy}})
    site.cluster.patch("pvc/own-db-0", {"metadata": {"annotations": {"example.com/owner": "shop"}}})
    site.back_up()
    site.cluster.patch("statefulset/db", {"spec": {"replicas": 0}})
    site.cluster.wait_until_idle()
    site.cluster.delete("pvc/own-db-0")
    site.cluster.wait_until_idle()
    site.roll_back()
    restored = site.get("pvc/own-db-0")
    assert (restored["spec"]["volumeName"], site.running()) == (volume, ["db:1"])
    assert restored["metadata"]["annotations"]["example.com/owner"] == "shop"


@pytest.mark.long
def test_immutable_fields(site: Site) -> None:
    def manifests(version: str) -> list[Obj]:
        return [
            workload("Deployment", f"web:{version}", selector={"matchLabels": {"app": "web", "version": version}}),
            workload("DaemonSet", f"agent:{version}", selector={"matchLabels": {"app": "agent", "version": version}}),
            workload("Job", f"job:{version}"),
            workload("Pod", f"pod:{version}", ""),
            obj("ConfigMap", "settings", immutable=True, data={"version": version}),
            obj("Secret", "password", type=f"example.com/{version}"),
            obj("Service", "db", spec={"clusterIP": "None" if version == "2" else "", "ports": [{"port": 1}]}),
        ]

    site.cluster.apply(claim(), *manifests("1"))
    site.back_up()
    old = contents(site.objects())
    for reference in (f"{body['kind']}/{body['metadata']['name']}" for body in manifests("1")):
        if reference == "Job/job":
            delete_jobs(site)
        else:
            site.cluster.delete(reference)
        site.cluster.wait(reference, "deleted")
    site.cluster.apply(*manifests("2"))
    new = contents(site.objects())
    output = site.roll_back()
    assert (site.started(), contents(site.objects())) == ({"web:1", "agent:1", "job:1", "pod:1"}, old)
    site.undo(output)
    assert contents(site.objects()) == new


def test_a_job_repeats_the_work_whose_data_went_back(site: Site) -> None:
    site.cluster.apply(claim(), workload("Job", "import:1", completions=2, completionMode="Indexed"))
    site.back_up()
    [pod] = site.cluster.list("pods")
    site.cluster.patch(f"pod/{pod['metadata']['name']}", {"status": {"phase": "Succeeded"}}, "status")
    site.cluster.wait("job/import", lambda job: job["status"].get("completedIndexes"))
    site.roll_back()
    assert site.running() == ["import:1"]
    assert not site.get("job/import")["status"].get("completedIndexes")


@pytest.mark.long
def test_a_moved_tag_is_pinned(site: Site) -> None:
    def report(name: str, digit: str) -> None:
        site.cluster.wait_until_idle()
        [status] = site.get(f"pod/{name}")["status"]["containerStatuses"]
        status["imageID"] = f"elsewhere.example/a@sha256:{digit * 64}"
        site.cluster.patch(f"pod/{name}", {"status": {"containerStatuses": [status]}}, "status")

    site.cluster.apply(claim(), workload("StatefulSet", "web:stable", replicas=2), workload("StatefulSet", "db:latest"))
    report("web-0", "0")
    report("web-1", "1")
    report("db-0", "1")
    site.back_up()
    report("web-0", "2")
    assert "reported for another repository" in site.roll_back("--dry-run")
    for _ in range(2):
        site.roll_back()
        assert f"web:stable@sha256:{'1' * 64}" in site.started()
        assert "web:stable" not in site.started()
    site.roll_back(backup=1)
    assert site.started() == {"web:stable", "db:latest"}


@pytest.mark.parametrize("stopped_by", ["owner", "rollback"])
def test_a_moved_tag_is_pinned_although_its_pods_are_stopped(site: Site, stopped_by: str) -> None:
    site.cluster.apply(claim(), workload("StatefulSet", "web:stable"))
    report_image(site, f"web@sha256:{'1' * 64}")
    site.back_up()
    site.back_up()
    report_image(site, f"web@sha256:{'2' * 64}")
    if stopped_by == "owner":
        site.cluster.patch("statefulset/web", {"spec": {"replicas": 0}})
        site.cluster.wait("pod/web-0", "deleted")
    else:
        site.on_restore = Mock(side_effect=CommandError("the backup is damaged"))
        site.roll_back(backup=1, code=1)
        site.on_restore = lambda: None
    site.roll_back()
    assert site.started() == {f"web:stable@sha256:{'1' * 64}"}


def test_a_pod_without_a_controller_that_runs_its_saved_image_stays(site: Site) -> None:
    bench = workload("Pod", "web:latest", "")
    site.cluster.apply(claim(), workload("StatefulSet", "web:latest"), bench)
    for name in ("pod/web", "pod/web-0"):
        report_image(site, f"web@sha256:{'1' * 64}", name)
    site.back_up()
    uid = site.get("pod/web")["metadata"]["uid"]
    site.roll_back()
    assert site.get("pod/web")["metadata"]["uid"] == uid
    assert site.started() == {f"web:latest@sha256:{'1' * 64}"}


@pytest.mark.parametrize("manager", ["operator", "sync"])
def test_the_pull_policy_alone_pins_no_managed_workload(site: Site, manager: str) -> None:
    web = workload("StatefulSet", "web:latest")
    if manager == "operator":
        site.cluster.apply(obj("ConfigMap", "owner"))
        uid = site.get("configmap/owner")["metadata"]["uid"]
        web["metadata"]["ownerReferences"] = [{"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid}]
    else:
        web["metadata"]["labels"] = {"kustomize.toolkit.fluxcd.io/name": "apps"}
    site.cluster.apply(claim(), web)
    report_image(site, f"web@sha256:{'1' * 64}")
    site.back_up()
    assert ("instead of web:latest" in site.roll_back("--dry-run --sync-paused")) == (manager == "sync")
    assert "web:latest is pulled again" in site.roll_back()
    assert site.started() == {"web:latest"}
    report_image(site, f"web@sha256:{'2' * 64}")
    assert "instead of web:latest" in site.roll_back("--dry-run --sync-paused")


@pytest.mark.long
def test_a_workers_image_id_needs_confirmation(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    old, saved = f"sha256:{'1' * 64}", set[tuple[str, str]]()
    monkeypatch.setattr("skiff.backup.images.saved_ids", lambda *_: saved, raising=False)
    site.cluster.simulate_pods("app=web", state="Running")  # simulated nodes have no local images
    site.cluster.apply(claim(), workload("StatefulSet", "web:1", ""))
    report_image(site, old)
    site.back_up()
    report_image(site, f"sha256:{'2' * 64}")
    assert f"{old} on node" in site.roll_back(code=1)
    saved.add(("web:1", old))
    site.saved_images.add(old)
    site.roll_back()
    assert site.running() == [f"skiff.local/rollback:{'1' * 64}"]


def test_a_rebuilt_image_comes_back_before_anything_changes(site: Site) -> None:
    """The pod still runs the old image, as after a failed migration, but its node has only the new one."""
    old, kept = f"sha256:{'1' * 64}", f"skiff.local/rollback:{'1' * 64}"
    site.cluster.simulate_pods("app=web", state="Running")
    site.cluster.apply(claim(), workload("StatefulSet", "web:latest"))
    report_image(site, old)
    site.back_up()
    site.tags["web:latest"] = old
    assert "instead of" not in site.roll_back("--dry-run")
    site.tags["web:latest"] = f"sha256:{'2' * 64}"
    assert "no pod was stopped: no Ready node has the image" in site.roll_back(code=1)
    site.saved_images.add(old)
    for _ in range(2):
        site.roll_back()
        assert (site.started(), site.tags[kept]) == ({kept}, old)

    report_image(site, old)
    site.back_up()
    del site.tags[kept]
    site.roll_back(backup=-1)
    assert site.tags[kept] == old


def test_the_next_upgrade_starts_what_was_left_stopped(site: Site) -> None:
    site.cluster.apply(claim(), workload("Deployment", "web:1"))
    site.back_up()
    newer = [workload(kind, f"{kind.lower()}:2") for kind in KINDS]
    site.cluster.apply(*newer)
    site.roll_back()
    site.cluster.apply(*newer)
    site.cluster.advance_clock(seconds=61)
    assert len(site.running()) == len(KINDS) + 1


@pytest.mark.parametrize("is_rollback", [True, False])
def test_a_volume_that_compose_has_detached_is_attached_with_its_workload(site: Site, is_rollback: bool) -> None:
    """Otherwise the cleanup that `skiff compose down` suggests would delete the restored data."""
    site.cluster.apply(claim(), claim("unused"), workload("Deployment", "db:1"))
    site.back_up()
    site.cluster.delete("deployment/db")
    site.cluster.wait("deployment/db", "deleted")
    for name in ("data", "unused"):
        site.cluster.patch(f"pvc/{name}", {"metadata": {"labels": {"skiff.dev/compose-detached": "true"}}})
    if is_rollback:
        site.roll_back()
    else:
        site.restore("--keep-volumes")
    assert [pvc["metadata"]["name"] for pvc in site.cluster.list("pvc") if pvc["metadata"].get("labels")] == ["unused"]
