"""A backup pauses a real process through the kubelet's socket, with the freezers of cgroup v1 and v2."""

import asyncio
import os
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import ExitStack, nullcontext
from dataclasses import dataclass
from pathlib import Path

import pytest

from component_base import cgroup_freezer
from component_base.clock import SystemClock
from kubelet.containers.cgroups import CgroupManager
from kubelet.containers.pod_pause import PodPauser
from skiff.backup.capture.pause import Writers
from skiff.backup.capture.scan import CaptureError
from tests.support.waiting import until

pytestmark = pytest.mark.root
COUNTER = """import itertools, mmap, os, sys, time
memory = mmap.mmap(os.open(sys.argv[1], os.O_RDWR), 8)
for count in itertools.count():
    memory[:] = count.to_bytes(8)
    time.sleep(0.001)"""


@dataclass
class CountingPod:
    writers: Writers
    file: Path
    cgroup: Path

    async def runs(self) -> None:
        count = self.file.read_bytes()
        await until(lambda: self.file.read_bytes() != count, "the process runs")


@pytest.fixture(params=["/sys/fs/cgroup", "/sys/fs/cgroup/unified"])
async def pod(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[CountingPod]:
    if os.geteuid() or not os.access(request.param, os.X_OK):
        pytest.skip(f"needs root and {request.param}")
    cgroups, root, directory = (
        CgroupManager(Path(request.param)),
        f"skiff-pause-{os.getpid()}",
        tmp_path_factory.mktemp("p"),
    )
    pod = CountingPod(
        Writers(directory / "s", ["1"]), directory / "count", cgroups.directory("freezer", f"{root}/pod1")
    )
    pod.file.write_bytes(bytes(8))
    (pod.cgroup / "container").mkdir(parents=True)
    process = subprocess.Popen([sys.executable, "-S", "-c", COUNTER, pod.file])  # noqa: ASYNC220
    (pod.cgroup / "container/cgroup.procs").write_text(str(process.pid))
    cgroup_freezer.freeze(pod.cgroup)  # as a killed kubelet leaves it
    serving = asyncio.create_task(PodPauser(cgroups, root, nullcontext, SystemClock()).serve(directory / "s"))
    try:
        await pod.runs()
        yield pod
    finally:
        serving.cancel()
        cgroup_freezer.thaw(pod.cgroup)
        process.kill()
        process.wait()
        cgroups.remove(root)


async def test_the_process_stands_still(pod: CountingPod) -> None:
    with ExitStack() as stack:
        assert await asyncio.to_thread(stack.enter_context, pod.writers.paused(60)) == {pod.file.stat().st_ino}
        count = pod.file.read_bytes()
        await asyncio.sleep(0.05)
        assert pod.file.read_bytes() == count
    await pod.runs()


async def test_the_pause_of_a_hung_backup_ends_and_does_not_count(pod: CountingPod) -> None:
    async def hang() -> None:
        with ExitStack() as stack:
            await asyncio.to_thread(stack.enter_context, pod.writers.paused(0.2))
            await pod.runs()

    with pytest.raises(CaptureError, match=r"0\.2s"):
        await hang()


async def test_the_pause_of_a_killed_backup_ends_at_once(pod: CountingPod) -> None:
    reader, writer = await asyncio.open_unix_connection(pod.writers.kubelet_socket)
    writer.write(b'{"pod_uids": ["1"], "seconds": 60}\n')
    await reader.readline()
    assert cgroup_freezer.is_frozen(pod.cgroup)
    writer.transport.abort()
    async with asyncio.timeout(50):
        await pod.runs()
