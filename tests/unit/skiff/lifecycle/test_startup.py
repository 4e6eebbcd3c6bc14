"""What `skiff up` advises when a component does not start."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from skiff.errors import CommandError
from skiff.lifecycle import startup
from skiff.node.config.settings import Layout
from skiff.node.supervisor import launch, status
from skiff.node.supervisor.status import ClusterStatus, ProcessStatus
from tests.support.quick_clock import QuickClock


@pytest.mark.parametrize(
    ("logged", "is_damaged"),
    [
        ("--initial-cluster: https://10.0.0.1:2380 is listed twice", False),
        ("cannot use --data-dir /etcd: No space left on device", False),
        ("the data directory is damaged: 2.wal: segment 1 before it is missing", True),
    ],
)
async def test_a_restore_is_advised_only_for_damaged_data(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, logged: str, is_damaged: bool
) -> None:
    async def crashes(*_arguments: object) -> AsyncIterator[ProcessStatus]:
        for _ in range(startup.MAX_CRASHES):
            yield ProcessStatus(name="etcd", state="backoff")

    layout = Layout.of(tmp_path)
    layout.logs.mkdir()
    layout.log_path("etcd").write_text(f"etcd_raft: {logged}\n")
    monkeypatch.setattr(launch, "watch_startup", crashes)
    with pytest.raises(CommandError, match=logged) as raised:
        await startup.report_startup_progress(layout, QuickClock(), print, defaultdict(asyncio.Event))
    assert ("skiff restore" in str(raised.value)) == is_damaged


async def test_a_timeout_names_the_components_that_are_not_ready(tmp_path: Path) -> None:
    layout = Layout.of(tmp_path)
    layout.status.parent.mkdir(parents=True, exist_ok=True)
    processes = [
        ProcessStatus(name="etcd", state="ready"),
        ProcessStatus(name="apiserver"),
        ProcessStatus(name="kubelet"),
    ]
    status.write_json(layout.status, ClusterStatus(supervisor_pid=1, started=0, processes=processes))
    with pytest.raises(CommandError, match="timed out waiting for apiserver, kubelet: no progress"):
        await startup.report_startup_progress(layout, QuickClock(), print, defaultdict(asyncio.Event))
