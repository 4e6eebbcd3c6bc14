"""A container's log files from the first rotation to the container's removal."""

from __future__ import annotations

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from component_base.rpc import Code
from cri_shim.stdio.log_file import LogFile
from kubelet.containers.config import POD_UID
from kubelet.containers.log_rotation import rotate_if_too_large
from kubelet.cri.client import CriError
from kubelet.disk_cleanup import LOG_ROTATION_PERIOD, DiskCleaner
from kubelet.runtime_state import RuntimeContainer
from kubelet.server.logs import FOLLOW_POLL, LogOptions, has_log, read_log
from kubelet.sync.container_gc import prune_stale_containers, remove_pod_containers
from skiff_pb.cri import runtime_pb2 as cri
from tests.support.manual_clock import ManualClock
from tests.unit.kubelet.event_loop import settled, without_threads
from tests.unit.kubelet.fake_runtime import FakeRuntime
from tests.unit.kubelet.pods import exited, make_pod, running, seen

POD = make_pod("a")


def names(directory: Path) -> list[str]:
    return sorted(p.name for p in directory.iterdir())


class Followed:
    """A log that a container writes, and what a client that follows it has received."""

    def __init__(self, path: Path) -> None:
        without_threads()
        self.alive = True
        self.told = b""
        self._path = path
        self._clock = ManualClock()
        self._file = LogFile(str(path))
        self._file.open()
        self._reader = asyncio.create_task(self._read())

    async def _read(self) -> None:
        async for piece in read_log(self._path, LogOptions(follow=True), self._clock, lambda: self.alive):
            self.told += piece

    def say(self, text: bytes) -> None:
        self._file.append(b"2026-01-01T00:00:00Z stdout F %s\n" % text)

    async def poll(self) -> None:
        await settled()
        self._clock.advance(FOLLOW_POLL)
        await settled()

    def rotate(self, stamp: int) -> None:
        """The container continues to write until the runtime learns about the rotation."""
        assert rotate_if_too_large(self._path, 1, stamp)
        self.say(b"late %d" % stamp)
        self._file.open()

    async def end(self) -> None:
        self.alive = False
        while not self._reader.done():
            await self.poll()
        await self._reader
        self._file.close()


async def test_follow_survives_rotation(tmp_path: Path) -> None:
    log = Followed(tmp_path / "0.log")
    for stamp in range(3):
        log.say(b"early %d" % stamp)
        await log.poll()
        log.rotate(stamp)
        log.say(b"new %d" % stamp)
        await log.poll()
        await log.poll()
    await log.end()
    assert log.told == b"".join(b"early %d\nlate %d\nnew %d\n" % (n, n, n) for n in range(3))


async def test_follow_reads_last_line_after_rotation_and_exit(tmp_path: Path) -> None:
    log = Followed(tmp_path / "0.log")
    log.say(b"first")
    await log.poll()
    log.rotate(1)
    log.say(b"last")
    await log.end()
    assert log.told == b"first\nlate 1\nlast\n"


async def test_following_idle_log_is_cheap(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    log = Followed(tmp_path / "0.log")
    log.say(b"first")
    await log.poll()
    works: list[object] = []
    in_thread = asyncio.to_thread

    async def counted(work: Any, *given: Any) -> Any:
        works.append(work)
        return await in_thread(work, *given)

    monkeypatch.setattr(asyncio, "to_thread", counted)
    for _ in range(50):
        await log.poll()
    assert works == []
    log.say(b"second")
    await log.poll()
    assert log.told == b"first\nsecond\n"
    await log.end()


class Rotation:
    """Runs the task that rotates logs on one running container's log."""

    def __init__(self, path: Path, runtime: FakeRuntime, clock: ManualClock) -> None:
        without_threads()
        worker = SimpleNamespace(runtime_pod=seen(POD, running(POD, "a", log_path=str(path))))
        agent: Any = SimpleNamespace(
            settings=SimpleNamespace(container_log_max_size=10, container_log_max_files=5),
            runtime=runtime,
            clock=clock,
            pod_workers=SimpleNamespace(workers={POD.uid: worker}),
        )
        self._clock = clock
        self._task = asyncio.create_task(DiskCleaner(agent).rotate_logs())

    async def round(self) -> None:
        await settled()
        self._clock.advance(LOG_ROTATION_PERIOD)
        await settled()

    def stop(self) -> None:
        self._task.cancel()


async def test_a_log_that_the_runtime_cannot_reopen_stays_and_is_rotated_later(tmp_path: Path) -> None:
    path, clock = tmp_path / "0.log", ManualClock()
    path.write_bytes(b"x" * 10)
    runtime = FakeRuntime(clock, fail={"reopen": "no space left on device"})
    rotation = Rotation(path, runtime, clock)
    await rotation.round()
    assert runtime.calls == ["reopen a-0"]
    assert names(tmp_path) == ["0.log"]
    runtime.fail.clear()
    await rotation.round()
    assert names(tmp_path) == ["0.log.20000"]
    rotation.stop()


async def test_reopen_with_lost_response_keeps_new_file(tmp_path: Path) -> None:
    path, clock = tmp_path / "0.log", ManualClock()
    path.write_bytes(b"x" * 10)

    class Slow(FakeRuntime):
        async def reopen_log(self, container_id: str) -> None:
            path.write_bytes(b"new")
            raise CriError(Code.DEADLINE_EXCEEDED, "too late")

    rotation = Rotation(path, Slow(clock), clock)
    await rotation.round()
    assert names(tmp_path) == ["0.log", "0.log.10000"]
    assert path.read_bytes() == b"new"
    rotation.stop()


async def test_removed_log_is_recreated(tmp_path: Path) -> None:
    """Otherwise the container would write, and fill the disk, where nobody can read."""
    clock = ManualClock()
    runtime = FakeRuntime(clock)
    rotation = Rotation(tmp_path / "0.log", runtime, clock)
    await rotation.round()
    assert runtime.calls == ["reopen a-0"]
    rotation.stop()


def files_of(attempt: int) -> list[str]:
    """A log, rotated files, one whose compression was interrupted, and a termination message."""
    log = f"{attempt}.log"
    return [log, f"{log}.6.gz", f"{log}.7", f".{log}.7.part", f"message-{attempt}"]


async def ended(runtime: FakeRuntime, directory: Path, attempt: int) -> RuntimeContainer:
    for name in files_of(attempt):
        (directory / name).touch()
    config = cri.ContainerConfig(metadata=cri.ContainerMetadata(name="a", attempt=attempt), labels={POD_UID: POD.uid})
    await runtime.create_container("sb0", config, cri.PodSandboxConfig())
    message = str(directory / f"message-{attempt}")
    return exited(POD, "a", attempt=attempt, log_path=str(directory / f"{attempt}.log"), message_path=message)


async def test_logs_are_removed_only_with_their_container(tmp_path: Path) -> None:
    runtime = FakeRuntime(ManualClock())
    present = seen(POD, *[await ended(runtime, tmp_path, attempt) for attempt in (10, 9, 1, 0)])
    await prune_stale_containers(runtime, present)
    assert list(runtime.made) == ["a-10", "a-9"]
    assert names(tmp_path) == sorted(files_of(10) + files_of(9))
    await remove_pod_containers(runtime, present)
    assert not runtime.made
    assert not names(tmp_path)


async def test_a_file_that_cannot_be_removed_does_not_keep_the_container(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    runtime = FakeRuntime(ManualClock())
    present = seen(POD, await ended(runtime, tmp_path, 0))

    def refuse(path: Path, missing_ok: bool = False) -> None:
        raise PermissionError(f"{path} is read-only")

    monkeypatch.setattr(Path, "unlink", refuse)
    await remove_pod_containers(runtime, present)
    assert not runtime.made


async def test_log_symlink_cannot_expose_host_files(tmp_path: Path) -> None:
    host = tmp_path / "host"
    host.mkdir()
    (host / "secret").write_text("2026-01-01T00:00:00Z stdout F secret\n")
    own = tmp_path / "logs" / "default_web_uid-1" / "a"
    own.mkdir(parents=True)
    (own / "0.log").symlink_to(host / "secret")
    assert not has_log(own / "0.log")
    with pytest.raises(OSError, match="symbolic links"):
        LogFile(str(own / "0.log")).open()
    (own / "0.log").unlink()
    own.rmdir()
    own.symlink_to(host)
    with pytest.raises(OSError, match="symbolic links"):
        LogFile(str(own / "0.log")).open()
    assert names(host) == ["secret"]
