"""When `skiff compose` takes a service for running."""

import asyncio
import json
from contextlib import nullcontext
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

from apimachinery import Obj
from kubeclient.rest import error_from_response
from kubeclient.websocket import ERROR, StreamError, encode_channel_message
from skiff.compose import deploy, liveness, manifests
from skiff.compose.documents import Document
from skiff.errors import CommandError
from tests.unit.skiff.test_compose import project_of


@pytest.mark.parametrize("recovers", [False, True])
async def test_a_container_that_has_just_restarted_must_keep_running(
    recovers: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = 0.0

    async def sleep(seconds: float, _result: str = "") -> None:
        nonlocal now
        now += seconds

    async def pods(_service: str) -> list[Obj]:
        """Shows a new container every 1.5 s, and like a busy kubelet no state between them."""
        restarts = min(int(now / 1.5), 1 if recovers else 3)
        state = {"waiting": {"reason": "CrashLoopBackOff"}} if restarts == 3 else {"running": {}}
        status = {"name": "app", "containerID": f"containerd://{restarts}", "restartCount": restarts, "state": state}
        return [{**workload["spec"]["template"], "status": {"containerStatuses": [status]}}]

    monkeypatch.setattr(asyncio, "sleep", sleep)
    monkeypatch.setattr(liveness, "require_running", AsyncMock())
    monkeypatch.setattr(deploy, "SystemClock", lambda: Mock(monotonic=lambda: now, sleep=sleep))
    monkeypatch.setattr(deploy, "diagnose", AsyncMock())
    monkeypatch.setattr(deploy, "format_diagnosis", str)
    project = project_of(app={})
    project.images = {"app": {"config": {}}}
    [workload] = (document.manifest for document in manifests.convert(project) if document.kind == "Deployment")
    workload["spec"]["template"]["spec"]["restartPolicy"] = "Always"
    objects = AsyncMock(project=project, timeout=60, report=print, pods=pods)
    objects.workload.return_value = objects.client.get.return_value = workload
    with nullcontext() if recovers else pytest.raises(CommandError, match="service app has failed"):
        await deploy.Deployer(objects).restart(["app"])


@pytest.mark.parametrize("is_edited", [False, True])
async def test_a_dependent_restarts_once_after_an_earlier_up_replaced_its_dependency(
    is_edited: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    stored: dict[str, Obj] = {}

    async def patch(_path: str, manifest: Obj, *_options: object) -> None:
        stored[manifest["metadata"]["name"]] = manifest

    async def up(*recreate: str, **services: Obj) -> set[str]:
        project = project_of(**services)
        objects = AsyncMock(project=project, report=print, client=Mock(patch=patch))
        objects.workload.side_effect = stored.get
        objects.pods.return_value = []
        documents = [document for document in manifests.convert(project) if document.kind == "Deployment"]
        deployer = deploy.Deployer(objects)
        await deployer.apply(documents, recreate=recreate, conditions=dict.fromkeys(services, deploy.STARTED))
        return deployer.started

    monkeypatch.setattr(deploy.Deployer, "_wait", AsyncMock())
    monkeypatch.setattr(deploy, "SETTLE_SECONDS", 0)
    web = {"depends_on": {"db": {"condition": deploy.STARTED, "restart": True}}}
    other = {"depends_on": {"db": {"condition": deploy.STARTED}}}
    await up(db={}, web=web, other=other)
    db: Obj = {"command": ["edited"]} if is_edited else {}
    assert await (up(db=db) if is_edited else up("db", db=db)) == {"db"}
    assert await up(db=db, web=web, other=other) == {"web"}
    assert await up(web=web) == set()  # --no-deps
    assert await up(db=db, web=web, other=other) == set()


@pytest.mark.parametrize(
    ("code", "stale_polls", "error"), [(500, 8, "has failed"), (500, 99, "cannot confirm"), (403, 99, "")]
)
async def test_a_stale_status_does_not_hide_a_crash(
    code: int, stale_polls: int, error: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def pods(restarts: int, **state: Obj) -> list[Obj]:
        status = {"name": "app", "restartCount": restarts, "state": state}
        return [{**workload["spec"]["template"], "status": {"containerStatuses": [status]}}]

    monkeypatch.setattr(liveness, "require_running", AsyncMock(side_effect=error_from_response(code, b"refused")))
    monkeypatch.setattr(deploy, "SETTLE_SECONDS", 0)
    monkeypatch.setattr(deploy, "diagnose", AsyncMock())
    monkeypatch.setattr(deploy, "format_diagnosis", str)
    project = project_of(app={})
    project.images = {"app": {"config": {}}}
    [workload] = (document.manifest for document in manifests.convert(project) if document.kind == "Deployment")
    workload["spec"]["template"]["spec"]["restartPolicy"] = "Always"
    objects = AsyncMock(project=project, timeout=60, report=print)
    crashed = pods(3, waiting={"reason": "CrashLoopBackOff"})
    objects.pods.side_effect = [pods(0, running={})] * stale_polls + [crashed] * 2
    objects.workload.return_value = objects.client.get.return_value = workload
    with pytest.raises(CommandError, match=error) if error else nullcontext():
        await deploy.Deployer(objects).restart(["app"])
    assert bool(project.warnings) == (not error)


@pytest.mark.parametrize("has_exited", [False, True])
async def test_closed_output_is_no_exit(has_exited: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    def stream(status: str) -> nullcontext[MagicMock]:
        socket = MagicMock()
        socket.__aiter__.return_value = [encode_channel_message(ERROR, json.dumps({"status": status}).encode())]
        return nullcontext(socket)

    streams = stream("Success"), stream("Failure" if has_exited else "Success")
    monkeypatch.setattr(liveness, "connect_websocket", Mock(side_effect=streams))
    monkeypatch.setattr(asyncio, "sleep", AsyncMock())
    pod = {"kind": "Pod", "metadata": {"name": "app", "namespace": "shop"}, "spec": {"containers": [{"name": "app"}]}}
    with pytest.raises(StreamError) if has_exited else nullcontext():
        await liveness.require_running(Mock(), pod, 0.5)


async def applied_project(monkeypatch: pytest.MonkeyPatch) -> tuple[AsyncMock, Document, Obj]:
    """Returns the objects of a project after `up`, the document of its one service, and its running pod."""
    monkeypatch.setattr(deploy, "SETTLE_SECONDS", 0)
    monkeypatch.setattr(deploy, "POLL_SECONDS", 0)
    project = project_of(app={})
    project.images = {"app": {"config": {}}}
    [document] = (document for document in manifests.convert(project) if document.kind == "Deployment")
    objects = AsyncMock(project=project, timeout=60, report=print)
    objects.workload.return_value = None
    objects.pods.return_value = []
    first = deploy.Deployer(objects)
    monkeypatch.setattr(first, "_settle", AsyncMock())
    await first.apply([document], conditions={"app": deploy.STARTED})
    workload = objects.workload.return_value = objects.client.get.return_value = objects.client.patch.call_args.args[1]
    workload["spec"]["template"]["spec"]["restartPolicy"] = "Always"
    status = {"containerStatuses": [{"name": "app", "restartCount": 0, "state": {"running": {}}}]}
    return objects, document, workload["spec"]["template"] | {"status": status}


async def test_the_status_from_a_lost_node_does_not_confirm_an_unchanged_service(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    objects, document, pod = await applied_project(monkeypatch)
    objects.pods.return_value = [pod]
    monkeypatch.setattr(liveness, "require_running", AsyncMock(side_effect=error_from_response(500, b"no route")))
    with pytest.raises(CommandError, match="cannot confirm that service app runs"):
        await deploy.Deployer(objects).apply([document], conditions={"app": deploy.STARTED})


@pytest.mark.parametrize("phase", ["Failed", "Succeeded"])
async def test_a_pod_that_was_evicted_earlier_does_not_complete_its_service(
    phase: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    objects, _, pod = await applied_project(monkeypatch)
    exited = {"name": "app", "restartCount": 0, "state": {"terminated": {"exitCode": 0}}}
    evicted = pod | {"status": {"phase": phase, "containerStatuses": [exited]}}
    objects.pods.side_effect = [[evicted]] * 3 + [[evicted, pod]] * 9
    monkeypatch.setattr(liveness, "require_running", AsyncMock())
    await deploy.Deployer(objects).restart(["app"])
    assert objects.client.patch.call_args.args[1]["spec"] == {"replicas": 1}
