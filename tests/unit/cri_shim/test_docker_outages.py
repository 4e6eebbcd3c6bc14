"""What the shim does about its containers when Docker was away."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from component_base.rpc import Code, RpcError
from cri_shim.cgroups import CgroupReader
from cri_shim.containers.containers import ContainerLifecycle
from cri_shim.docker.containers import DockerContainers
from cri_shim.docker.docker_records import DockerRecords
from cri_shim.docker.events import DockerEvents
from cri_shim.oci.oci_resources import HostFeatures
from cri_shim.records import ContainerRecord
from cri_shim.settings import ShimSettings
from cri_shim.shim_context import SandboxContainerStore, ShimContext
from tests.support.waiting import until

TIME, NEVER = "2026-01-02T03:04:05Z", "0001-01-01T00:00:00Z"


class Engine:
    """A Docker with one silent container. It goes away while it starts it, and the container goes on."""

    def __init__(self, started: str = TIME) -> None:
        self.is_away = False
        self.state = dict(Running=False, StartedAt=started, FinishedAt=TIME, Pid=7, ExitCode=4, OOMKilled=False)

    async def call(self, _method: str, path: str, *_: object) -> dict[str, Any]:
        if path.endswith("/start"):
            self.state["Running"] = self.is_away = True
            self.state["StartedAt"] = TIME
        if self.is_away:
            raise RpcError(Code.UNAVAILABLE, "Docker does not answer")
        if path.endswith("/kill"):
            self.state["Running"] = False
        return {"State": self.state}

    async def stream(self, *_: object) -> AsyncIterator[bytes]:
        yield b""


async def shim_with(record: ContainerRecord, docker: Any, directory: Path) -> tuple[ContainerLifecycle, DockerEvents]:
    records = DockerRecords(docker, str(directory))
    records.read()
    core = ShimContext(
        ShimSettings(root=str(directory), state=str(directory)), HostFeatures(), SandboxContainerStore(records), docker
    )
    core.store.containers[record.id] = record
    core.store.live_sandboxes.add(record.sandbox_id)
    backend = DockerContainers(core, docker, records, CgroupReader(HostFeatures()), all_capabilities=True)
    return ContainerLifecycle(core, backend, docker), DockerEvents(core, docker, records, backend)


async def test_a_start_that_broke_off_counts_when_docker_is_back(tmp_path: Path) -> None:
    """If it failed, a Job would do its work again: the process may have run in the meantime."""
    record, docker = ContainerRecord(id="c", sandbox_id="s", config=b""), Engine(started=NEVER)
    containers, _ = await shim_with(record, docker, tmp_path)
    starting = asyncio.create_task(containers.start("c"))
    await until(lambda: docker.is_away)
    docker.is_away = docker.state["Running"] = False
    await starting
    assert (record.reason, bool(record.started_at), docker.state["Running"]) == ("", True, False)


async def test_abandoned_start_is_killed_after_docker_returns(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The kubelet was told that the start has failed: it starts another one, and would never stop this one."""
    monkeypatch.setattr("cri_shim.docker.containers.RESTART_SECONDS", 0.0)
    record, docker = ContainerRecord(id="c", sandbox_id="s", config=b""), Engine(started=NEVER)
    containers, events = await shim_with(record, docker, tmp_path)
    with pytest.raises(RpcError):
        await containers.start("c")
    docker.is_away = False
    await events.reconcile()
    assert (record.reason, docker.state["Running"]) == ("StartError", False)


async def test_exit_missed_during_stop_is_detected(tmp_path: Path) -> None:
    """Otherwise it would count as running for ever, and each attempt to stop it would wait a minute for its end."""
    record = ContainerRecord(id="c", sandbox_id="s", config=b"", started_at=1)
    _, events = await shim_with(record, Engine(), tmp_path)
    running = events._shim.store.transient_state("c")
    async with running.lock:
        await events.reconcile()
    await until(running.exited.is_set)
    assert record.exit_code == 4
