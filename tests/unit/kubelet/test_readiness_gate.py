"""A returning node becomes Ready only once its other components serve."""

from pathlib import Path

import pytest

from apimachinery.conditions import find_condition
from component_base.tasks import spawn
from contracts.planned_stop import STARTING
from kubelet.node import readiness_gate
from serving.http_server import HttpServer, asgi_app_from_handler
from tests.support.manual_clock import ManualClock
from tests.unit.kubelet.test_node import NodeHarness

NODE = "/api/v1/nodes/node-1"


@pytest.mark.parametrize(
    ("before", "serving", "seconds", "reason"),
    [
        ("False", ["proxy"], 5, STARTING),
        ("Unknown", ["dns"], 5, STARTING),
        ("False", ["proxy", "dns"], 1, "KubeletReady"),
        ("False", [], readiness_gate.TIMEOUT_SECONDS + 1, "KubeletReady"),
        ("True", [], 1, "KubeletReady"),
    ],
)
async def test_ready_condition_after_a_start(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, before: str, serving: list[str], seconds: float, reason: str
) -> None:
    async def succeeds(url: str) -> bool:
        return url in started

    started: list[str] = []
    monkeypatch.setattr(readiness_gate, "_succeeds", succeeds)
    bench = NodeHarness(tmp_path, ("proxy", "dns"))
    status = {"conditions": [{"type": "Ready", "status": before}]}
    await bench.api.create("/api/v1/nodes", {"metadata": {"name": "node-1"}, "spec": {}, "status": status})
    task = spawn(bench.keeper.run(), "node status")
    await bench.settle()
    started += serving
    await bench.settle(seconds)
    task.cancel()
    assert find_condition(bench.api.objects[NODE], "Ready")["reason"] == reason


async def test_only_a_successful_response_counts() -> None:
    server = HttpServer(asgi_app_from_handler(lambda path, _: (int(path[1:]), b"", "text/plain")), "127.0.0.1", 0)
    await server.start()
    urls = [f"http://127.0.0.1:{server.port}/200", f"http://127.0.0.1:{server.port}/503", "http://127.0.0.1:1/"]
    gate = readiness_gate.ReadinessGate(urls, ManualClock())
    gate.close()
    await gate.probe()
    await server.stop(0)
    assert gate.pending == urls[1:]
