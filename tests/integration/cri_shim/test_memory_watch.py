"""What the kernel tells of a cgroup whose processes used too much memory; on hosts with cgroups of version 1."""

from __future__ import annotations

import asyncio
import os
from asyncio.subprocess import DEVNULL
from pathlib import Path

import pytest

from component_base.clock import SystemClock
from cri_shim.docker.containers import MEMORY_CGROUP_ROOT
from cri_shim.docker.oom_watch import OomWatch

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(
        not os.access(MEMORY_CGROUP_ROOT / "cgroup.event_control", os.W_OK), reason="this host has no cgroup v1"
    ),
]


@pytest.mark.parametrize("size", ["1M", "20M"])
@pytest.mark.parametrize("removed", [True, False])
async def test_a_kill_is_known_even_if_the_cgroup_is_gone(tmp_path: Path, size: str, removed: bool) -> None:
    cgroup = MEMORY_CGROUP_ROOT / f"skiff-test-{tmp_path.name}-{os.getpid()}"
    watch = OomWatch(cgroup)
    try:
        (cgroup / "memory.limit_in_bytes").write_text("15M")
        work = f"echo $$ >{cgroup}/cgroup.procs && exec dd if=/dev/zero of=/dev/null bs={size} count=1"
        ended = await (await asyncio.create_subprocess_exec("sh", "-c", work, stderr=DEVNULL)).wait()
        if removed:
            cgroup.rmdir()
        assert await watch.was_killed(SystemClock()) == (ended != 0) == (size == "20M")
    finally:
        watch.close()
    assert not cgroup.exists()
