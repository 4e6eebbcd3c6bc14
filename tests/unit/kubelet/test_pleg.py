"""A pod's worker wakes when two lists differ, or when the runtime sends an event."""

import asyncio
from collections.abc import AsyncGenerator

from component_base.rpc import Code
from component_base.tasks import spawn
from kubelet.containers.config import POD_UID
from kubelet.cri.client import CriError
from kubelet.sync.pleg import Pleg
from skiff_pb.cri import runtime_pb2 as cri
from tests.support.manual_clock import ManualClock
from tests.unit.kubelet.event_loop import settled
from tests.unit.kubelet.fake_runtime import FakeRuntime


def sandbox(uid: str) -> cri.PodSandboxConfig:
    return cri.PodSandboxConfig(metadata=cri.PodSandboxMetadata(name=uid, uid=uid), labels={POD_UID: uid})


async def test_only_pods_that_changed_are_woken() -> None:
    clock = ManualClock()
    runtime = FakeRuntime(clock)
    woken: list[str] = []
    pleg = Pleg(runtime, clock, woken.append)
    await runtime.run_sandbox(sandbox("one"))
    await runtime.run_sandbox(sandbox("two"))
    await pleg.relist()
    assert sorted(woken) == ["one", "two"]
    woken.clear()
    await pleg.relist()
    assert woken == []
    await runtime.stop_sandbox("sandbox-1")
    await pleg.relist()
    assert woken == ["two"]


class Streaming(FakeRuntime):
    #: Uids of pods; an empty one breaks the stream.
    queue: asyncio.Queue[str]

    async def events(self) -> AsyncGenerator[cri.ContainerEventResponse, None]:
        while True:
            uid = await self.queue.get()
            if not uid:
                raise CriError(Code.UNAVAILABLE, "the connection was lost")
            status = cri.PodSandboxStatus(metadata=cri.PodSandboxMetadata(uid=uid))
            yield cri.ContainerEventResponse(pod_sandbox_status=status)


async def test_a_quiet_stream_of_events_is_healthy() -> None:
    clock = ManualClock()
    runtime = Streaming(clock)
    runtime.queue = asyncio.Queue()
    woken: list[str] = []
    pleg = Pleg(runtime, clock, woken.append)
    task = spawn(pleg.run(), "pleg")
    await settled()
    clock.advance(1000)
    assert pleg.healthy
    runtime.queue.put_nowait("one")
    await settled()
    assert woken == ["one"]
    task.cancel()


async def test_changes_before_event_stream_are_seen() -> None:
    clock = ManualClock()
    runtime = Streaming(clock)
    runtime.queue = asyncio.Queue()
    woken: list[str] = []
    task = spawn(Pleg(runtime, clock, woken.append).run(), "pleg")
    await settled()
    await runtime.run_sandbox(sandbox("one"))  # no event reports it
    clock.advance(1)
    await settled()
    assert woken == ["one"]
    task.cancel()


async def test_long_stream_closing_is_not_unhealthy() -> None:
    clock = ManualClock()
    runtime = Streaming(clock)
    runtime.queue = asyncio.Queue()
    pleg = Pleg(runtime, clock, lambda uid: None)
    task = spawn(pleg.run(), "pleg")
    await settled()
    clock.advance(300)
    runtime.queue.put_nowait("")
    await settled()
    clock.advance(0.5)  # before the next list is due
    assert pleg.healthy
    assert pleg.seconds_since_active == 0.5
    task.cancel()


async def test_health_falls_back_to_relist() -> None:
    clock = ManualClock()
    pleg = Pleg(FakeRuntime(clock), clock, lambda uid: None)
    await pleg.relist()
    clock.advance(179)
    assert pleg.healthy
    clock.advance(2)
    assert not pleg.healthy
