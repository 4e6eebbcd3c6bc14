"""Failures with all pods Ready or Completed, and their healthy look-alikes."""

import json

import pytest

from diagnostics.trace.model import blocked
from tests.unit.diagnostics.why.test_cross_checks import CLAIM, MOUNT, RUNNING, SERVICE, Obj, app, make, probed
from tests.unit.diagnostics.why.test_rules import NOW, crashing, ended, why

STARTED = int(NOW) - 3600


def running(container: str = "", **spec: object) -> Obj:
    pod = app(RUNNING, container, **spec)
    pod["status"]["containerStatuses"][0]["state"] = {"running": {"startedAt": "2026-01-02T02:00:00Z"}}
    return pod


@pytest.mark.parametrize(
    ("volume", "file", "verdict"),
    [
        ("empty", f"{STARTED + 600} 2000000 /srv/uploads/a", "problem"),
        ("empty", f"{STARTED + 1} 4096 /app/shop.sqlite", "problem"),
        ("empty", f"{STARTED + 1} 2000000 /app/unpacked.js", "ok"),
        ("empty", f"{STARTED + 600} 20 /app/pid", "ok"),
        ("idle", f"{STARTED + 600} 2000000 /srv/uploads/a", "unknown"),
        ("used", f"{STARTED + 600} 2000000 /srv/uploads/a", "ok"),
    ],
)
def test_data_next_to_an_unused_pvc(volume: str, file: str, verdict: str) -> None:
    diagnosis = probed(running(MOUNT, volumes=CLAIM), outputs={"echo empty": f"{volume}\n", "-xdev": f"{file}\n"})
    assert diagnosis.verdict == verdict
    assert all(finding.fix.startswith("first save them") for finding in diagnosis.findings)


@pytest.mark.parametrize("file", ["memory.events", "memory.oom_control"])
@pytest.mark.parametrize(("kills", "verdict"), [(0, "ok"), (3, "problem")])
def test_the_oom_counter(file: str, kills: int, verdict: str) -> None:
    assert probed(running(), outputs={file: f"oom_kill {kills}\n"}).verdict == verdict


@pytest.mark.parametrize(
    ("script", "is_problem"),
    [
        ("set -e; pg_dump -h db | gzip > /b/a; echo backup succeeded", True),
        ("pg_dump -h db > /b/a; echo backup succeeded", True),
        ("until pg_dump -h db > /b/a; do sleep 1; done; echo backup succeeded", False),
        ("pg_dump -h db || pg_dump -h replica; echo backup succeeded", False),
    ],
)
def test_a_completed_job(script: str, is_problem: bool) -> None:
    job = make("Job", "dump", "spec: {selector: {}}, status: {conditions: [{type: Complete, status: 'True'}]}")
    pod = app({"state": ended(0)}, f"command: [sh, -c, {json.dumps(script)}]")
    pod["status"]["phase"] = "Succeeded"
    pod["metadata"]["ownerReferences"] = [{"kind": "Job", "name": "dump", "uid": "dump", "controller": True}]
    diagnosis = why(make("Namespace", "shop", ""), job, pod, log="pg_dump: error: no such host\nbackup succeeded")
    assert diagnosis.verdict == ("problem" if is_problem else "ok")


@pytest.mark.parametrize(("received", "verdict"), [("tulip", "ok"), ("daisy", "unknown")])
def test_a_changed_secret_is_compared_with_what_the_process_has(received: str, verdict: str) -> None:
    secret = make("Secret", "db", "data: {WORD: dHVsaXA=}")
    secret["metadata"]["managedFields"] = [{"time": "2026-01-02T02:30:00Z", "fieldsV1": {"f:data": {".": {}}}}]
    diagnosis = probed(running("envFrom: [{secretRef: {name: db}}]"), secret, outputs={"environ": f"WORD={received}\0"})
    assert diagnosis.verdict == verdict
    assert received not in str(diagnosis)


def test_a_reference_in_a_config_map_is_not_expanded() -> None:
    objects = running("envFrom: [{configMapRef: {name: c}}]"), make("ConfigMap", "c", "data: {DIR: $(HOME)/a}")
    assert "reference to HOME unexpanded" in probed(*objects, outputs={"environ": "HOME=/\0DIR=$(HOME)/a\0"}).summary
    assert probed(*objects, outputs={"environ": "HOME=/\0DIR=/overridden\0"}).verdict == "ok"


@pytest.mark.parametrize(("command", "advice"), [("command: [postgres]", "move it to args"), ("", "keeps the data")])
def test_advice_keeps_data_on_their_volume(command: str, advice: str) -> None:
    pod = app(crashing(2), f"image: 'postgres:17', {MOUNT}, {command}", volumes=CLAIM)
    log = 'postgres: could not access "/srv/site/postgresql.conf": No such file or directory'
    assert advice in why(pod, log=log).findings[0].fix


@pytest.mark.parametrize(("port", "verdict"), [(80, "ok"), (443, "problem")])
def test_a_closed_port_matters_to_an_ingress_only_if_it_uses_it(port: int, verdict: str) -> None:
    ports = [{"port": number, "protocol": "TCP"} for number in (80, 443)]
    service = {**SERVICE, "spec": {**SERVICE["spec"], "ports": ports}}
    ingress = make("Ingress", "web", f"spec: {{defaultBackend: {{service: {{name: web, port: {{number: {port}}}}}}}}}")
    closed = (blocked("listener", "observed", "nothing in the pod listens on 443", "correct it"),)
    assert probed(ingress, service, running(), hops=closed, traced=":443").verdict == verdict
    assert probed(service, ingress, running(), hops=closed, traced=":443").verdict == "problem"


def test_an_idle_canary_is_a_note() -> None:
    canary = make(
        "Deployment", "canary", "spec: {replicas: 0, template: {metadata: {labels: {pod-template-hash: 5d4}}}}"
    )
    assert why(make("Namespace", "shop", ""), canary, SERVICE).verdict == "ok"
    assert why(SERVICE, canary).verdict == "problem"
