"""A container whose end restarts its whole pod in its sandbox (KEP-5532)."""

from __future__ import annotations

from typing import Any

import pytest

from tests.unit.kubelet.harness import KubeletHarness
from tests.unit.kubelet.test_pod_actions import RESTARTS_ALL


@pytest.mark.slow
async def test_one_container_restarts_the_pod_in_place(bench: KubeletHarness) -> None:
    spec = {
        "restartPolicy": "Never",
        "initContainers": [{"name": "i", "image": "i:1"}],
        "containers": [{"name": "a", "image": "a:1", **RESTARTS_ALL}, {"name": "b", "image": "b:1"}],
    }
    path = bench.api.pod("web", spec)

    async def begins(attempt: int) -> None:
        await bench.until(lambda: f"start i-{attempt}" in bench.runtime.calls)
        bench.runtime.exit("i")
        await bench.until(lambda: f"start b-{attempt}" in bench.runtime.calls)
        await bench.until(lambda: bench.api.condition(path, "Ready") == "True")

    def ends(name: str, code: int) -> None:
        bench.clock.advance(1)
        bench.runtime.exit(name, code)

    def states() -> list[dict[str, Any]]:
        return [status["lastState"] for status in bench.api.status(path)["containerStatuses"]]

    await begins(0)
    assert bench.api.condition(path, "AllContainersRestarting") == "False"
    ends("a", 42)
    await bench.until(lambda: bench.api.condition(path, "AllContainersRestarting") == "True")
    await begins(1)
    assert (bench.phase(path), bench.runtime.calls.count("run_sandbox web")) == ("Running", 1)
    assert [(state["terminated"]["exitCode"], state["terminated"]["reason"]) for state in states()] == [
        (42, "Error"),
        (143, "RestartingAllContainers"),
    ]
    ends("a", 42)
    await begins(2)  # after a delay, as after each failure
    ends("b", 1)
    ends("a", 0)
    await bench.until(lambda: bench.phase(path) == "Failed")


async def test_container_started_after_restart_request_restarts(
    bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first container ends while the kubelet still starts the second one, so it learns that only afterwards."""
    start = bench.runtime.start_container

    async def start_slowly(container_id: str) -> None:
        if container_id == "b-0":
            bench.clock.advance(1)
            bench.runtime.exit("a", 42)
            bench.clock.advance(1)
            bench.runtime.find("b").created = bench.clock.now()
        await start(container_id)

    monkeypatch.setattr(bench.runtime, "start_container", start_slowly)
    containers = [{"name": "a", "image": "a:1", **RESTARTS_ALL}, {"name": "b", "image": "b:1"}]
    path = bench.api.pod("web", {"restartPolicy": "Never", "containers": containers})
    await bench.until(lambda: {"start a-1", "start b-1"} <= set(bench.runtime.calls))
    await bench.until(lambda: bench.api.condition(path, "Ready") == "True")
    bench.clock.advance(60)
    assert not {"start a-2", "start b-2"} & set(bench.runtime.calls)
