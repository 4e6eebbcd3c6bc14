"""`skiff down` stops the pods of a node whose kubelet has exited."""

import copy

from kubelet.stop_pods import NodePodsStopper
from skiff_pb.cri import runtime_pb2 as cri
from tests.unit.kubelet.fake_runtime import FakeRuntime
from tests.unit.kubelet.harness import KubeletHarness


async def runtime_with_pod(bench: KubeletHarness) -> FakeRuntime:
    """Returns a runtime that runs the container `a`, and that no kubelet watches."""
    path = bench.pod("a", terminationGracePeriodSeconds=30)
    await bench.until(lambda: bench.phase(path) == "Running")
    return FakeRuntime(
        bench.runtime.clock, boxes=copy.deepcopy(bench.runtime.boxes), made=copy.deepcopy(bench.runtime.made)
    )


async def test_a_container_whose_start_is_under_way_gets_its_grace_period(bench: KubeletHarness) -> None:
    runtime = await runtime_with_pod(bench)
    runtime.find("a").state = cri.CONTAINER_CREATED
    assert await NodePodsStopper(runtime, 10, runtime.clock, print).stop([])
    assert [grace for _, grace in runtime.stops] == [10]


async def test_a_container_that_is_killed_with_its_sandbox_is_no_success(bench: KubeletHarness) -> None:
    runtime = await runtime_with_pod(bench)
    runtime.fail["stop"] = "context deadline exceeded"
    output: list[str] = []
    assert not await NodePodsStopper(runtime, 10, runtime.clock, output.append).stop([])
    assert "context deadline exceeded" in output[-1]
    assert "stop_sandbox sandbox-0" in runtime.calls
