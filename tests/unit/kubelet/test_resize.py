"""New limits of a running pod reach its containers and its cgroup."""

from pathlib import Path

import pytest

from kubelet.containers.cgroups import CgroupManager
from kubelet.sync.resize import InPlacePodResizer
from tests.unit.kubelet.harness import KubeletHarness


async def test_new_limits_reach_the_running_container(bench: KubeletHarness) -> None:
    path = bench.pod("a")
    await bench.until(lambda: bench.phase(path) == "Running")
    body = bench.api.objects[path]
    (container,) = body["spec"]["containers"]
    grown = {**container, "resources": {"limits": {"memory": "64Mi"}}}
    bench.api.put(path, {**body, "spec": {**body["spec"], "containers": [grown]}})
    await bench.until(lambda: f"update a-0 {64 << 20}" in bench.runtime.calls)
    assert "start a-1" not in bench.runtime.calls


async def test_limits_below_usage_are_rejected(bench: KubeletHarness, tmp_path: Path) -> None:
    (tmp_path / "cgroup" / "cgroup.controllers").touch()
    path = bench.pod("a")
    await bench.until(lambda: bench.phase(path) == "Running")
    usage = next((tmp_path / "cgroup").rglob("poduid-web")) / "a-0" / "memory.current"
    usage.parent.mkdir()
    usage.write_text("2000000")
    body = bench.api.objects[path]
    shrunk = {"name": "a", "image": "a:1", "resources": {"limits": {"memory": "1Mi"}}}
    bench.api.put(path, {**body, "spec": {**body["spec"], "containers": [shrunk]}})
    await bench.until(lambda: "below current usage (2000000)" in str(bench.api.status(path).get("conditions")))
    usage.write_text("1000000")
    await bench.until(lambda: f"update a-0 {1 << 20}" in bench.runtime.calls)
    assert bench.events.reasons.count("ResizeError") == 1


async def test_resize_policy_restarts_container(bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    policy = [{"resourceName": "memory", "restartPolicy": "RestartContainer"}]
    container = {"name": "a", "image": "a:1", "resizePolicy": policy, "resources": {"limits": {"memory": "2Mi"}}}
    path = bench.pod("a", containers=[container])
    await bench.until(lambda: bench.phase(path) == "Running")
    calls, written = bench.runtime.calls, []
    monkeypatch.setattr(CgroupManager, "ensure", lambda _, __, limits: written.append((limits.memory, calls[-1])))
    body = bench.api.objects[path]
    shrunk = {**container, "resources": {"limits": {"memory": "1Mi"}}}
    bench.api.put(path, {**body, "spec": {**body["spec"], "containers": [shrunk]}})
    # While the old container has more, the kernel rejects the pod's new limit.
    await bench.until(lambda: (1 << 20, "start a-1") in written)
    assert not [call for call in calls if call.startswith("update")]


async def test_new_limits_of_the_pod_as_a_whole_reach_its_cgroup(bench: KubeletHarness, tmp_path: Path) -> None:
    """For this, the node declares the feature InPlacePodLevelResourcesVerticalScaling."""
    (tmp_path / "cgroup" / "cgroup.controllers").touch()
    path = bench.pod("a", resources={"limits": {"memory": "1Mi"}})
    await bench.until(lambda: bench.phase(path) == "Running")
    (limit,) = (tmp_path / "cgroup").rglob("poduid-web/memory.max")
    assert limit.read_text() == str(1 << 20)
    body = bench.api.objects[path]
    bench.api.put(path, {**body, "spec": {**body["spec"], "resources": {"limits": {"memory": "2Mi"}}}})
    await bench.until(lambda: limit.read_text() == str(2 << 20))
    await bench.until(lambda: f"update a-0 {2 << 20}" in bench.runtime.calls)
    assert bench.runtime.calls.count("create a") == 1


async def test_pod_resize_restarts_inheriting_containers_by_policy(bench: KubeletHarness) -> None:
    policy = [{"resourceName": "memory", "restartPolicy": "RestartContainer"}]
    both = [{"name": name, "image": f"{name}:1", "resizePolicy": policy, "resources": {}} for name in "ab"]
    both[1]["resources"] = {"limits": {"memory": "1Mi"}}
    path = bench.pod("a", containers=both, resources={"limits": {"memory": "2Mi"}})
    await bench.until(lambda: bench.phase(path) == "Running")
    body = bench.api.objects[path]
    bench.api.put(path, {**body, "spec": {**body["spec"], "resources": {"limits": {"memory": "3Mi"}}}})
    await bench.until(lambda: "start a-1" in bench.runtime.calls)
    await bench.until(lambda: f"update b-0 {1 << 20}" in bench.runtime.calls)
    assert "start b-1" not in bench.runtime.calls


async def test_a_pod_keeps_its_limit_while_its_containers_together_use_more(
    bench: KubeletHarness, tmp_path: Path
) -> None:
    (tmp_path / "cgroup" / "cgroup.controllers").touch()
    path = bench.pod("a", "b", resources={"limits": {"memory": "2Mi"}})
    await bench.until(lambda: bench.phase(path) == "Running")
    (limit,) = (tmp_path / "cgroup").rglob("poduid-web/memory.max")
    usage = limit.with_name("memory.current")
    usage.write_text("1200000")
    body = bench.api.objects[path]
    bench.api.put(path, {**body, "spec": {**body["spec"], "resources": {"limits": {"memory": "1Mi"}}}})
    await bench.until(lambda: "ResizeError" in bench.events.reasons)
    await bench.until(lambda: "below current usage (1200000)" in str(bench.api.status(path).get("conditions")))
    assert "ResizeCompleted" not in bench.events.reasons
    assert limit.read_text() == str(2 << 20)
    assert bench.api.status(path)["resources"]["limits"] == {"memory": "2Mi"}
    usage.write_text("1000000")
    await bench.until(lambda: limit.read_text() == str(1 << 20))
    assert {f"update a-0 {1 << 20}", f"update b-0 {1 << 20}"} <= set(bench.runtime.calls)
    await bench.until(lambda: bench.api.status(path)["resources"]["limits"] == {"memory": "1Mi"})
    assert not bench.api.condition(path, "PodResizeInProgress")


async def test_a_pod_resized_while_no_kubelet_ran_gets_its_resources(bench: KubeletHarness) -> None:
    path = bench.pod("a", resources={"limits": {"memory": "1Mi"}})
    await bench.until(lambda: bench.phase(path) == "Running")
    (worker,) = bench.agent.pod_workers.workers.values()
    resizer = InPlacePodResizer(bench.agent)  # that of the next kubelet
    assert await resizer.resize(worker.pod, worker.runtime_pod)
    assert bench.runtime.calls[-1] == f"update a-0 {1 << 20}"
    assert not await resizer.resize(worker.pod, worker.runtime_pod)
    assert "ResizeCompleted" not in bench.events.reasons
