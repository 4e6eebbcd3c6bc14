"""An upgrade with real small processes: one after the other, and back if one fails."""

from __future__ import annotations

import asyncio
import json
import os
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from component_base.clock import SystemClock
from skiff.errors import CommandError
from skiff.lifecycle.upgrade import NodeUpgrade, UpgradeRolledBackError
from skiff.node.config import settings
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.supervisor import launch, status
from tests.unit.skiff import small_supervisor

pytestmark = pytest.mark.slow
ROOT = Path(__file__).resolve().parents[4]
NAMES = ("store", "cri_shim", "agent")
PYTHON = {"1": f"{os.path.dirname(sys.executable)}/./{os.path.basename(sys.executable)}", "2": sys.executable}


def service(version: str, code: str = "time.sleep(300)") -> list[str]:
    """Each version has a Python of its own."""
    return [PYTHON[version], "-c", f"import time; {code}", version]


def plan(layout: Layout, version: str, **others: list[str]) -> None:
    (layout.state / "plan.json").write_text(json.dumps({name: service(version) for name in NAMES} | others))


@pytest.fixture
async def layout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Layout]:
    """A cluster that runs version 1."""
    state_layout = Layout.of(tmp_path)
    state_layout.run.mkdir()
    state_layout.logs.mkdir()
    settings.save(state_layout.settings, ClusterSettings(node_name="a", node_ip="127.0.0.1"))
    monkeypatch.setattr(launch, "supervisor_command", small_supervisor.command)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    plan(state_layout, "1")
    await launch.replace_supervisor(state_layout, SystemClock())
    async for _ in launch.watch_startup(state_layout, SystemClock(), 60):
        pass
    yield state_layout
    await launch.stop_supervisor(state_layout)


def running(layout: Layout) -> dict[str, tuple[str, int]]:
    """Version and process id of each service."""
    current = status.read(layout.status)
    assert current is not None
    return {p.name: (p.argv[-1], p.pid) for p in current.processes if status.is_running(p.pid, p.argv)}


def versions(layout: Layout) -> list[str]:
    return [version for version, _ in running(layout).values()]


async def test_components_upgrade_in_order_with_shim_last(layout: Layout) -> None:
    plan(layout, "2", store=service("1"))  # it is the same in both versions
    supervisor, before, seen = launch.supervisor_pid(layout), running(layout), []

    async def after(name: str) -> None:
        seen.append((name, versions(layout)))

    await NodeUpgrade(small_supervisor.processes(None, layout), layout, SystemClock(), lambda _: None).run(after)
    assert seen == [("agent", ["1", "1", "2"]), ("cri_shim", ["1", "2", "2"])]
    assert running(layout)["store"] == before["store"]
    assert launch.supervisor_pid(layout) == supervisor


async def test_unready_component_rolls_back_all(layout: Layout, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("skiff.lifecycle.upgrade.MAX_CRASHES", 1)
    plan(layout, "2", agent=service("2", "exit('it cannot start')"))
    output: list[str] = []

    async def after(_: str) -> None: ...

    upgrade = NodeUpgrade(small_supervisor.processes(None, layout), layout, SystemClock(), output.append)
    plan_of_the_earlier_version = json.dumps({name: service("1") for name in NAMES})

    async def earlier_returns() -> None:
        """The earlier supervisor has the earlier plan; here it is the same program."""
        while not any("rolling back" in line for line in output):  # noqa: ASYNC110 - another task says it
            await asyncio.sleep(0.01)
        monkeypatch.setattr(launch, "START_TIMEOUT_SECONDS", 0.0)  # this host is busy
        (layout.state / "plan.json").write_text(plan_of_the_earlier_version)

    restoring = asyncio.ensure_future(earlier_returns())
    shim = running(layout)["cri_shim"]
    with pytest.raises(UpgradeRolledBackError):
        await upgrade.run(after)
    await restoring
    assert "it cannot start" in output[-1]
    assert versions(layout) == ["1", "1", "1"]
    assert running(layout)["cri_shim"] == shim, "an earlier one would not know the pods that a later one has made"
    assert os.getpid() != launch.supervisor_pid(layout) != 0


async def interrupted(layout: Layout) -> None:
    """An upgrade that ends after it has changed the datastore."""

    async def after(_: str) -> None:
        raise asyncio.CancelledError

    plan(layout, "2")
    with pytest.raises(asyncio.CancelledError):
        await NodeUpgrade(small_supervisor.processes(None, layout), layout, SystemClock(), print).run(after)


async def test_a_repeated_upgrade_completes_the_service_at_which_it_was_interrupted(layout: Layout) -> None:
    """After the apiserver, the roles are written that the later services need."""
    await interrupted(layout)
    after = AsyncMock()
    await NodeUpgrade(small_supervisor.processes(None, layout), layout, SystemClock(), print).run(after)
    assert [call.args[0] for call in after.await_args_list] == ["store", "agent", "cri_shim"]


async def test_repeated_upgrade_rolls_back(layout: Layout) -> None:
    """The supervisor that it finds is of the new version already."""
    await interrupted(layout)
    after = AsyncMock(side_effect=CommandError("it fails"))
    with pytest.raises(UpgradeRolledBackError) as refused:
        await NodeUpgrade(small_supervisor.processes(None, layout), layout, SystemClock(), print).run(after)
    assert str(refused.value) == status.command_line(launch.supervisor_pid(layout))[0] == PYTHON["1"]
