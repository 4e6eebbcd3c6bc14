"""When `skiff compose` takes a service for running."""

import asyncio
from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest

from apimachinery import Obj
from skiff.compose import deploy, manifests
from skiff.errors import CommandError
from tests.unit.skiff.test_compose import project_of


@pytest.mark.parametrize("recovers", [False, True])
async def test_a_container_that_has_just_restarted_must_keep_running(
    recovers: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = 0.0

    async def sleep(seconds: float) -> None:
        nonlocal now
        now += seconds

    async def pods(_service: str) -> list[Obj]:
        """Shows a new container every 1.5 s, and like a busy kubelet no state between them."""
        restarts = min(int(now / 1.5), 1 if recovers else 3)
        state = {"waiting": {"reason": "CrashLoopBackOff"}} if restarts == 3 else {"running": {}}
        status = {"name": "app", "containerID": f"containerd://{restarts}", "restartCount": restarts, "state": state}
        return [{**workload["spec"]["template"], "status": {"containerStatuses": [status]}}]

    monkeypatch.setattr(asyncio, "sleep", sleep)
    monkeypatch.setattr(deploy, "SystemClock", lambda: Mock(monotonic=lambda: now))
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
