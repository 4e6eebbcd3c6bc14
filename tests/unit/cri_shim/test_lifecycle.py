"""What the shim does about its containers when it, containerd or Docker starts again."""

from __future__ import annotations

import asyncio
import gc
import os
import signal
from collections.abc import AsyncIterator
from copy import copy
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock, Mock, call

import pytest
from google.protobuf.timestamp_pb2 import Timestamp

from component_base.rpc import Code, RpcError
from cri_shim import __main__, linux_syscalls
from cri_shim.cgroups import CgroupReader, CgroupUsage
from cri_shim.cni import CniClient, CniError
from cri_shim.containerd import factory
from cri_shim.containerd.containers import ContainerdContainers
from cri_shim.containerd.events import LATE_EVENT_SECONDS, ContainerdEvents
from cri_shim.containers.containers import ContainerLifecycle
from cri_shim.docker.containers import DockerContainers
from cri_shim.docker.docker_records import DockerRecords
from cri_shim.docker.events import DockerEvents
from cri_shim.oci.oci_resources import HostFeatures
from cri_shim.records import ContainerRecord, SandboxRecord
from cri_shim.sandboxes import sandboxes
from cri_shim.settings import ShimSettings
from cri_shim.shim_context import UNKNOWN_EXIT, EventBroadcaster, SandboxContainerStore, ShimContext
from cri_shim.stats import CriStatsCollector
from cri_shim.stdio.container_io import ContainerIO
from skiff_pb.containerd import containerd_pb2 as pb
from skiff_pb.cri import runtime_pb2 as cri
from tests.support.manual_clock import ManualClock
from tests.support.open_files import open_files


class Forgetful:
    """As containerd since 1.7 after a restart: it has forgotten tasks that ended in the meantime."""

    async def tasks(self) -> dict[str, Any]:
        return {}

    async def task(self, identity: str) -> Any:
        return (await self.tasks()).get(identity)

    async def delete_task(self, identity: str) -> None: ...
    async def save(self, record: object) -> None: ...
    def oom_kills(self, parent: str, identity: str) -> int:
        return 0


def events_of(record: ContainerRecord, clock: ManualClock) -> ContainerdEvents:
    containerd: Any = Forgetful()
    store = SandboxContainerStore(containerd)
    store.containers[record.id] = record
    unused: Any = None
    core = ShimContext(unused, unused, store, unused, clock=clock)
    return ContainerdEvents(core, containerd, unused, containerd)


async def after_a_restart_of_containerd() -> tuple[ContainerRecord, ContainerdEvents, ManualClock]:
    record, clock = ContainerRecord(id="c", sandbox_id="s", config=b"", started_at=1), ManualClock()
    events = events_of(record, clock)
    events.connected.set()
    await events.reconcile()
    await asyncio.sleep(0)
    return record, events, clock


async def test_late_exit_event_is_accepted() -> None:
    record, events, clock = await after_a_restart_of_containerd()
    assert not record.finished_at
    await events.container_exited("c", 4, Timestamp(seconds=7))
    clock.advance(2 * LATE_EVENT_SECONDS)
    await asyncio.sleep(0)
    assert (record.exit_code, record.finished_at) == (4, 7_000_000_000)


async def test_missing_exit_event_still_marks_container_exited() -> None:
    record, _, clock = await after_a_restart_of_containerd()
    clock.advance(2 * LATE_EVENT_SECONDS)
    for _ in range(5):
        await asyncio.sleep(0)
    assert (record.exit_code, record.reason) == (UNKNOWN_EXIT, "Unknown")


async def test_an_exit_missed_while_its_container_was_being_started_is_found() -> None:
    """Otherwise each attempt to stop it would wait a minute for its end."""
    record = ContainerRecord(id="c", sandbox_id="s", config=b"")
    events = events_of(record, ManualClock())
    stopped = pb.Process(status=pb.STOPPED, exit_status=4)
    cast(Any, events)._containerd.tasks = lambda: asyncio.sleep(0, {"c": stopped})
    running = events._shim.store.transient_state("c")
    running.io = cast(Any, SimpleNamespace(wait_drained=lambda: asyncio.sleep(0), close=lambda remove: None))
    async with running.lock:
        await events.reconcile()
        record.started_at = 1
    for _ in range(20):
        await asyncio.sleep(0)
    assert (record.exit_code, running.exited.is_set()) == (4, True)


@pytest.mark.parametrize("listed", [{}, {"new": pb.Process(status=pb.CREATED)}])
async def test_container_started_during_resync_keeps_running(listed: dict[str, pb.Process]) -> None:
    """The list of tasks is older than its start."""
    clock, new = ManualClock(), ContainerRecord(id="new", sandbox_id="s", config=b"")
    events = events_of(ContainerRecord(id="old", sandbox_id="s", config=b"", started_at=1), clock)
    events.connected.set()
    store, containerd = events._shim.store, cast(Any, events)._containerd
    store.containers["new"] = new
    tasks = {"old": pb.Process(status=pb.STOPPED), **listed}

    async def meanwhile(_: str) -> None:
        new.started_at, tasks["new"] = 2, pb.Process(status=pb.RUNNING)

    containerd.tasks, containerd.delete_task = lambda: asyncio.sleep(0, dict(tasks)), meanwhile
    containerd.kill = AsyncMock()
    for name in store.containers:
        store.transient_state(name).io = cast(Any, SimpleNamespace(wait_drained=AsyncMock(), close=lambda remove: None))
    await events.reconcile()
    await asyncio.sleep(0)
    clock.advance(2 * LATE_EVENT_SECONDS)
    for _ in range(5):
        await asyncio.sleep(0)
    assert (new.state, containerd.kill.called) == (cri.CONTAINER_RUNNING, False)


async def test_unknown_state_is_polled_with_delay() -> None:
    events = events_of(ContainerRecord(id="c", sandbox_id="s", config=b"", started_at=1), ManualClock())
    requested = cast(Any, events)._containerd.tasks = AsyncMock(return_value={"c": pb.Process(status=pb.UNKNOWN)})
    await events.reconcile()
    for _ in range(20):
        await asyncio.sleep(0)
    assert requested.call_count == 2


async def test_pod_started_during_resync_keeps_running() -> None:
    events = events_of(ContainerRecord(id="old", sandbox_id="s", config=b""), ManualClock())
    store = events._shim.store

    async def listed_too_early() -> dict[str, pb.Process]:
        store.sandboxes["new"] = SandboxRecord(id="new", config=b"", pid=7)
        store.live_sandboxes.add("new")
        return {}

    cast(Any, events)._containerd.tasks = listed_too_early
    await events.reconcile()
    assert store.live_sandboxes == {"new"}


async def test_interrupted_start_is_killed_after_containerd_returns() -> None:
    """The kubelet was told that the start has failed: it starts another one, and would never stop this one."""
    record = ContainerRecord(id="c", sandbox_id="s", config=b"")
    core, containerd = events_of(record, ManualClock(1000.0))._shim, AsyncMock()
    core.store.live_sandboxes.add("s")
    containerd.start.side_effect = containerd.signal.side_effect = RpcError(Code.UNAVAILABLE, "connection lost")
    with pytest.raises(RpcError):
        await ContainerLifecycle(core, containerd, containerd).start("c")
    back = AsyncMock(**{"tasks.return_value": {"c": pb.Process(status=pb.RUNNING)}})
    await ContainerdEvents(core, back, ContainerdContainers(core, back, back, back), back).reconcile()
    assert back.method_calls[1:] == [call.kill("c", signal.SIGKILL), call.delete_task("c")]
    assert record.reason == "StartError"


async def test_shim_startup_does_not_wait() -> None:
    record = ContainerRecord(id="c", sandbox_id="s", config=b"", started_at=1)
    await events_of(record, ManualClock()).reconcile()
    assert record.exit_code == UNKNOWN_EXIT


async def test_cpu_and_memory_do_not_wait_for_the_disk(tmp_path: Path) -> None:
    """Adding up the files of one container may take minutes."""

    async def disk_usage(container_id: str) -> tuple[int, int]:
        if container_id == "huge":
            await asyncio.Event().wait()
        return 7, 1

    core = core_of(tmp_path, SandboxContainerStore(cast(Any, None)))
    for name in ("huge", "small"):
        core.store.containers[name] = ContainerRecord(id=name, sandbox_id="s", config=b"", started_at=1)
    cgroups: Any = SimpleNamespace(path=lambda *_: "", usage=lambda _: CgroupUsage(cpu_ns=5, memory=6))
    stats = CriStatsCollector(core, cgroups, cast(Any, SimpleNamespace(disk_usage=disk_usage)), "/images")
    async with asyncio.timeout(10):
        huge, small = await stats.containers(cri.ContainerStatsFilter())
    assert huge.cpu.usage_core_nano_seconds.value == small.cpu.usage_core_nano_seconds.value == 5
    assert (huge.writable_layer.HasField("used_bytes"), small.writable_layer.used_bytes.value) == (False, 7)


def two_with_logs(directory: Path) -> list[ContainerRecord]:
    """Two running containers. Somebody has replaced the log of the first one by a link, which is never followed."""
    (directory / "pod").mkdir()
    (directory / "pod" / "bad.log").symlink_to(directory / "elsewhere")
    config = cri.ContainerConfig(log_path="x.log").SerializeToString()
    return [
        ContainerRecord(
            id=name, sandbox_id="s", config=config, started_at=1, log_path=str(directory / "pod" / f"{name}.log")
        )
        for name in ("bad", "good")
    ]


def core_of(directory: Path, store: SandboxContainerStore) -> ShimContext:
    clock = ManualClock()
    settings = ShimSettings(root=str(directory / "root"), state=str(directory / "state"))
    parts = SimpleNamespace(
        store=store, clock=clock, broadcaster=EventBroadcaster(), now_ns=lambda: 1, settings=settings
    )
    return cast(ShimContext, parts)


async def test_a_log_that_cannot_be_opened_keeps_no_other_container_from_being_followed(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    known = {record.id: record for record in two_with_logs(tmp_path)}
    containerd: Any = Forgetful()
    containerd.tasks = lambda: asyncio.sleep(0, {name: pb.Process(status=pb.RUNNING) for name in known})
    store = SandboxContainerStore(containerd)
    store.containers = known
    core = core_of(tmp_path, store)
    containers = ContainerdContainers(core, containerd, cast(Any, None), cast(Any, None))
    pipes = []
    for name in known:
        directory = tmp_path / "state" / "io" / name
        directory.mkdir(parents=True)
        for stream in ("stdout", "stderr"):
            os.mkfifo(directory / stream)
            pipes.append(os.open(directory / stream, os.O_RDWR))  # as containerd's shim does
            os.write(pipes[-1], b"said\n")
    await ContainerdEvents(core, containerd, containers, containerd).reconcile()
    assert "the output of container bad is lost" in caplog.text
    for pipe in pipes:
        os.close(pipe)
    for name in known:
        io = store.transient_state(name).io
        assert isinstance(io, ContainerIO)
        async with asyncio.timeout(10):
            await io.drained.wait()  # all is read, so that no container stands still
        io.close()
    assert (tmp_path / "pod" / "good.log").read_text().count(" F said\n") == 2
    assert not (tmp_path / "elsewhere").exists()


class Engine:
    """A Docker whose containers run and have said nothing."""

    async def call(self, *_: object) -> dict[str, Any]:
        return {"State": {"Running": True, "StartedAt": "2026-01-02T03:04:05Z", "Pid": 7}}

    async def stream(self, *_: object) -> AsyncIterator[bytes]:
        yield b""


async def test_docker_log_failure_does_not_block_other_containers(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    docker: Any = Engine()
    records = DockerRecords(docker, str(tmp_path))
    store = SandboxContainerStore(records)
    store.containers = {record.id: record for record in two_with_logs(tmp_path)}
    core = core_of(tmp_path, store)
    containers = DockerContainers(core, docker, records, CgroupReader(HostFeatures()), all_capabilities=True)
    events = DockerEvents(core, docker, records, containers)
    for _ in range(3):
        await events.reconcile()
        io = store.transient_state("good").io
        assert io is not None
        await io.wait_drained()
        assert open_files(tmp_path) == ["pod/good.log"]
    assert "the output of container bad stays in Docker's log only" in caplog.text


async def test_shim_exits_when_container_monitoring_fails(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def follow() -> None:
        raise RuntimeError("a mistake")

    events = SimpleNamespace(watch=follow, connected=asyncio.Event())
    core = core_of(tmp_path, SandboxContainerStore(cast(Any, None)))
    opened = SimpleNamespace(shim=core, events=events)
    monkeypatch.setattr(factory, "open_containerd", lambda *_: asyncio.sleep(0, opened))
    values = __main__.parse_flags([f"--listen=unix://{tmp_path}/cri.sock"])
    async with asyncio.timeout(10):
        with pytest.raises(RuntimeError, match="a mistake"):
            await __main__.serve(values, asyncio.Event())


async def test_no_signal_meets_a_task_that_is_being_deleted() -> None:
    """containerd would answer it with "ttrpc: closed", and the stop of a container that has ended would fail."""
    record = ContainerRecord(id="c", sandbox_id="s", config=b"", started_at=1)
    events, deleted = events_of(record, ManualClock()), asyncio.Event()
    cast(Any, events)._containerd.delete_task = lambda _: deleted.wait()
    backend = AsyncMock()
    # The signal is sent, but the container does not end of it; then it ends by itself, as the time is over.
    stop = asyncio.create_task(ContainerLifecycle(events._shim, backend, backend).stop("c", 0.001))
    await asyncio.sleep(0)
    exited = asyncio.create_task(events.container_exited("c", 0, Timestamp(seconds=7)))
    await asyncio.sleep(0.05)
    deleted.set()
    await asyncio.gather(stop, exited)
    assert [call.args for call in backend.signal.call_args_list] == [("c", signal.SIGTERM)]


async def test_a_start_that_fails_after_its_caller_has_left_is_recorded_and_not_logged(
    caplog: pytest.LogCaptureFixture,
) -> None:
    record = ContainerRecord(id="c", sandbox_id="s", config=b"")
    core, backend, failed = events_of(record, ManualClock())._shim, AsyncMock(), asyncio.Event()
    core.store.live_sandboxes.add("s")

    async def fail(_: ContainerRecord) -> None:
        await failed.wait()
        raise OSError("no such program")

    gc.collect()  # earlier tests' garbage may log, too
    caplog.clear()
    backend.start = fail
    start = asyncio.create_task(ContainerLifecycle(core, backend, backend).start("c"))
    await asyncio.sleep(0)
    start.cancel()
    await asyncio.sleep(0)
    failed.set()
    await asyncio.wait([start])
    assert (start.cancelled(), record.reason) == (True, "StartError")
    del start
    gc.collect()
    assert not caplog.records


@pytest.mark.parametrize("code", [0, 4])
async def test_the_exit_code_outlives_a_shim_that_is_killed_while_it_deletes_the_task(code: int) -> None:
    """Otherwise a Job would do its finished work again."""
    events = events_of(ContainerRecord(id="c", sandbox_id="s", config=b"", started_at=1), ManualClock())
    containerd, saved = cast(Any, events)._containerd, []
    containerd.save = AsyncMock(side_effect=lambda record: saved.append(copy(record)))
    containerd.delete_task = AsyncMock(side_effect=asyncio.CancelledError)
    with pytest.raises(asyncio.CancelledError):
        await events.container_exited("c", code, Timestamp(seconds=7))
    (found,) = saved
    await events_of(found, ManualClock(100.0)).reconcile()
    assert (found.exit_code, found.reason, found.finished_at) == (code, "", 7_000_000_000)


async def test_a_start_that_failed_is_on_record_although_containerd_is_away() -> None:
    """Otherwise the next shim would call the container new, though its pod has failed with it."""
    record, kept = ContainerRecord(id="c", sandbox_id="s", config=b""), AsyncMock()
    core, containerd = events_of(record, ManualClock(1000.0))._shim, AsyncMock()
    cast(Any, core.store)._record_files = kept
    core.store.live_sandboxes.add("s")
    containerd.start.side_effect = containerd.signal.side_effect = RpcError(Code.UNAVAILABLE, "connection lost")
    with pytest.raises(RpcError):
        await ContainerLifecycle(core, containerd, containerd).start("c")
    assert (kept.method_calls, record.reason) == ([call.save(record)], "StartError")


@pytest.mark.parametrize("failing", ["network", "pause container", "record"])
async def test_a_sandbox_that_fails_to_start_gives_back_its_address(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, failing: str
) -> None:
    """The kubelet tries again and again, so the node would soon have no address left."""
    (tmp_path / "10-test.conflist").write_text('{"name": "n", "cniVersion": "1.0.0", "plugins": [{"type": "bridge"}]}')
    cni = Mock(CniClient)
    cni.add.return_value = {"ips": [{"address": "10.244.0.2/24"}]}
    backend, record_files = AsyncMock(), AsyncMock()

    async def create(record: SandboxRecord, config: cri.PodSandboxConfig) -> None:
        record.id = "s"
        record.netns = str(tmp_path / "netns")

    backend.create = create
    steps = {"network": cni.add, "pause container": backend.start, "record": record_files.save}
    steps[failing].side_effect = CniError("refused") if failing == "network" else OSError("refused")
    monkeypatch.setattr(sandboxes, "sandbox_files", files := Mock())
    monkeypatch.setattr(sandboxes, "send_gratuitous_arp", AsyncMock())
    monkeypatch.setattr(linux_syscalls, "remove_namespace", remove_namespace := Mock())
    store = SandboxContainerStore(record_files)
    settings = Mock(ShimSettings, cni_conf_dir=str(tmp_path))
    lifecycle = sandboxes.SandboxLifecycle(ShimContext(settings, Mock(), store, cni), backend)
    with pytest.raises(RpcError, match="refused"):
        await lifecycle.run(cri.PodSandboxConfig(metadata=cri.PodSandboxMetadata(name="web")), "")
    cni.delete.assert_awaited_once()
    remove_namespace.assert_called_once_with(str(tmp_path / "netns"))
    assert backend.mock_calls[-2:] == [call.stop("s"), call.delete("s")]
    files.remove.assert_called_once_with(settings, "s")
    assert not store.sandboxes
