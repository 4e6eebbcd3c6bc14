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
