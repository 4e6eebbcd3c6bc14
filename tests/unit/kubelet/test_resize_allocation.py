"""Resizes that have to wait for room on the node, and who gets it first."""

import asyncio
from pathlib import Path
from typing import Any

import pytest
from msgspec import structs

from kubelet.pod import Pod, Resources, pod_from_dict
from kubelet.sync import pod_workers
from kubelet.sync.admit import PodFailure
from kubelet.sync.resize_allocation import PodAllocation, grant_resizes
from tests.unit.kubelet.event_loop import settled
from tests.unit.kubelet.fake_api import RecordedEvents
from tests.unit.kubelet.harness import KubeletHarness
from tests.unit.kubelet.pods import make_pod


def container(cpu: str, **more: Any) -> dict[str, Any]:
    return {"name": "a", "image": "a:1", "resources": {"requests": {"cpu": cpu}}, **more}


def resize(bench: KubeletHarness, path: str, cpu: str) -> None:
    body = bench.api.objects[path]
    metadata = {**body["metadata"], "generation": body["metadata"]["generation"] + 1}
    bench.api.put(path, {**body, "metadata": metadata, "spec": {**body["spec"], "containers": [container(cpu)]}})


def shares(bench: KubeletHarness, path: str) -> tuple[str, str, str]:
    """What the container has, what the node has given to it, and what is said about a resize that waits."""
    status = bench.api.status(path)
    (one,) = status["containerStatuses"]
    pending = [c for c in status["conditions"] if c["type"] == "PodResizePending"]
    return (
        one["resources"]["requests"]["cpu"],
        one["allocatedResources"]["cpu"],
        pending[0]["reason"] if pending else "",
    )


async def test_resize_waits_for_other_pod_termination(bench: KubeletHarness) -> None:
    bench.agent.state.allocatable = {"pods": 110, "cpu": "1"}
    first = bench.api.pod("first", {"containers": [container("500m")]})
    other = bench.api.pod("other", {"containers": [container("400m")]})
    await bench.until(lambda: bench.phase(first) == bench.phase(other) == "Running")
    resize(bench, first, "700m")
    await bench.until(lambda: shares(bench, first) == ("500m", "500m", "Deferred"))
    (pending,) = [c for c in bench.api.status(first)["conditions"] if c["type"] == "PodResizePending"]
    assert pending["message"] == "Node didn't have enough resource: cpu, requested: 700, used: 400, capacity: 1000"
    assert not [call for call in bench.runtime.calls if call.startswith("update")]
    bench.api.delete_pod(other)
    await bench.until(lambda: shares(bench, first) == ("700m", "700m", ""))
    await bench.until(lambda: not bench.api.condition(first, "PodResizeInProgress"))
    assert len([call for call in bench.runtime.calls if call.startswith("update a-0")]) == 1
    reported = [reason for reason in bench.events.reasons if reason.startswith("Resize")]
    assert reported == ["ResizeDeferred", "ResizeStarted", "ResizeCompleted"]


async def test_a_resize_that_was_taken_back_waits_no_more(bench: KubeletHarness) -> None:
    bench.agent.state.allocatable = {"pods": 110, "cpu": "1"}
    path = bench.api.pod("web", {"containers": [container("500m")]})
    await bench.until(lambda: bench.phase(path) == "Running")
    resize(bench, path, "2")
    await bench.until(lambda: shares(bench, path) == ("500m", "500m", "Deferred"))
    resize(bench, path, "500m")
    await bench.until(lambda: shares(bench, path) == ("500m", "500m", ""))
    assert "ResizeStarted" not in bench.events.reasons


async def test_a_new_kubelet_grants_no_resize_on_a_full_node(bench: KubeletHarness) -> None:
    """The first worker that admits its pod must not take the room of the others, which run too."""
    bench.agent.state.allocatable = {"pods": 110, "cpu": "1"}
    paths = [bench.api.pod(name, {"containers": [container("500m")]}) for name in ("first", "second")]
    await bench.until(lambda: [bench.phase(path) for path in paths] == ["Running"] * 2)
    for path in paths:
        resize(bench, path, "700m")
    await bench.until(lambda: [shares(bench, path) for path in paths] == [("500m", "500m", "Deferred")] * 2)
    await bench.restart()
    assert len(bench.agent.pod_workers.active_pods()) == 2
    await settled()
    assert [shares(bench, path) for path in paths] == [("500m", "500m", "Deferred")] * 2
    assert "ResizeStarted" not in bench.events.reasons


async def test_resize_uses_resources_of_rejected_pod(bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    bench.agent.state.allocatable = {"pods": 110, "cpu": "1"}
    path = bench.api.pod("first", {"containers": [container("500m")]})
    await bench.until(lambda: bench.phase(path) == "Running")
    responses, once = asyncio.Event(), bench.runtime.list_sandboxes

    async def slow(uid: str = "") -> Any:
        if uid == "uid-refused":
            await responses.wait()
        return await once(uid)

    monkeypatch.setattr(bench.runtime, "list_sandboxes", slow)
    rejected = bench.api.pod("refused", {"containers": [container("400m")], "nodeSelector": {"disk": "fast"}})
    await settled()
    resize(bench, path, "700m")
    await bench.until(lambda: shares(bench, path) == ("500m", "500m", "Deferred"))
    responses.set()
    await bench.until(lambda: bench.phase(rejected) == "Failed")
    await bench.until(lambda: shares(bench, path) == ("700m", "700m", ""))


async def test_however_many_resizes_wait_they_are_tried_together(
    bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each of them is told how much is used now, which must not make its worker try all of them again."""
    bench.agent.state.allocatable = {"pods": 110, "cpu": "1"}
    paths = [bench.api.pod(f"waits-{n}", {"containers": [container("100m")]}) for n in range(6)]
    small, large = (bench.api.pod(cpu, {"containers": [container(cpu)]}) for cpu in ("50m", "350m"))
    await bench.until(lambda: all(bench.phase(path) == "Running" for path in (*paths, small, large)))
    for path in paths:
        resize(bench, path, "400m")
    await bench.until(lambda: all(shares(bench, path)[2] == "Deferred" for path in paths))
    tried: list[int] = []

    def grant(waiting: list[PodAllocation], *args: Any) -> list[PodAllocation]:
        tried.append(len(waiting))
        return grant_resizes(waiting, *args)

    monkeypatch.setattr(pod_workers, "grant_resizes", grant)
    bench.api.delete_pod(small)
    await bench.until(lambda: small not in bench.api.objects)
    await bench.until(lambda: all("used: 850," in str(bench.api.status(path)) for path in paths))
    assert len(tried) <= 2, "when its containers have ended, and when it is gone from the API"
    bench.api.delete_pod(large)
    await bench.until(lambda: large not in bench.api.objects)
    await bench.until(lambda: [shares(bench, path)[1] for path in paths].count("400m") == 1)
    assert len(tried) <= 4, "nobody else is tried again because there was room for one of them"


async def test_a_resize_is_granted_after_the_node_has_got_more(bench: KubeletHarness) -> None:
    bench.agent.state.allocatable = {"pods": 110, "cpu": "1"}
    path = bench.api.pod("first", {"containers": [container("500m")]})
    await bench.until(lambda: bench.phase(path) == "Running")
    resize(bench, path, "2")
    await bench.until(lambda: shares(bench, path) == ("500m", "500m", "Deferred"))
    housekeeping = asyncio.create_task(bench.agent.pod_workers.run_housekeeping())
    await settled()
    bench.agent.state.allocatable = {"pods": 110, "cpu": "2"}
    bench.clock.advance(pod_workers.HOUSEKEEPING_PERIOD)
    await bench.until(lambda: shares(bench, path) == ("2", "2", ""))
    housekeeping.cancel()


async def test_rejected_memory_limit_keeps_cpu_limit(bench: KubeletHarness, tmp_path: Path) -> None:
    (tmp_path / "cgroup" / "cgroup.controllers").touch()
    path = bench.pod("a", resources={"limits": {"memory": "2Mi", "cpu": "1"}})
    await bench.until(lambda: bench.phase(path) == "Running")
    (limit,) = (tmp_path / "cgroup").rglob("poduid-web/cpu.max")
    limit.with_name("memory.current").write_text("1200000")
    body = bench.api.objects[path]
    bench.api.put(path, {**body, "spec": {**body["spec"], "resources": {"limits": {"memory": "1Mi", "cpu": "2"}}}})
    await bench.until(lambda: "ResizeError" in bench.events.reasons)
    assert limit.read_text() == "100000 100000"


def pod(name: str, cpu: str, had: str, **spec: Any) -> Pod:
    """As a new kubelet finds it: the status tells what the container has."""
    statuses = [{"name": "a", "resources": {"requests": {"cpu": had}}}]
    status = {"qosClass": spec.pop("qos", "Burstable"), "containerStatuses": statuses}
    metadata = {"name": name, "namespace": "default", "uid": name, "generation": 2}
    return pod_from_dict({"metadata": metadata, "spec": {"containers": [container(cpu)], **spec}, "status": status})


def test_allocations_survive_restart() -> None:
    allocation = PodAllocation(pod("a", "2", "1"))
    assert allocation.needs_resize
    assert allocation.pod.spec.containers[0].resources.requests == {"cpu": "1"}
    assert not PodAllocation(pod("a", "1", "1")).needs_resize


def test_a_change_before_the_admission_does_not_grant_a_resize() -> None:
    """A new kubelet sees the pod again before it has queried the runtime about it."""
    allocation = PodAllocation(pod("a", "2", "1"))
    allocation.update(pod("a", "2", "1", priority=7), admitted=False)
    assert allocation.needs_resize
    assert allocation.pod.spec.priority == 7
    assert allocation.pod.spec.containers[0].resources.requests == {"cpu": "1"}


def test_unadmitted_pod_may_resize_freely() -> None:
    first, second = (structs.replace(pod("a", cpu, cpu), status={}) for cpu in ("1", "2"))
    allocation = PodAllocation(first)
    allocation.update(second, admitted=False)
    assert not allocation.needs_resize
    assert allocation.pod.spec.containers[0].resources.requests == {"cpu": "2"}


def test_the_order_of_resizes() -> None:
    """Those that request no more come first, then the priority decides, then the QoS class, then how long they wait."""
    pods = [
        pod("late", "2", "1"),
        pod("early", "2", "1"),
        pod("guaranteed", "2", "1", qos="Guaranteed"),
        pod("important", "2", "1", priority=7),
        pod("smaller", "1", "2"),
    ]
    requested: list[str] = []

    def give(pod: Pod) -> PodFailure:
        requested.append(pod.metadata.name)
        return PodFailure("OutOfcpu", "no")

    waiting, events = {pod.metadata.name: PodAllocation(pod) for pod in pods}, RecordedEvents()
    for now, name in enumerate(("early", "late")):
        assert grant_resizes([waiting[name]], give, now, events)
    requested.clear()
    grant_resizes(waiting.values(), give, 9, events)
    assert requested == ["smaller", "important", "guaranteed", "early", "late"]
    assert not grant_resizes(waiting.values(), give, 10, events), "nothing is said twice"


def test_resize_may_unblock_earlier_resizes() -> None:
    """The second one gives the CPU back that the first one needs."""
    first, second = (
        PodAllocation(pod("first", "2", "1", priority=7)),
        PodAllocation(pod("second", "1", "3", priority=0)),
    )
    third = PodAllocation(pod("third", "3", "1"))

    def give(wanted: Pod) -> PodFailure | None:
        needs = {"first": [second], "third": [first]}.get(wanted.metadata.name, [])
        return PodFailure("OutOfcpu", "no") if any(need.needs_resize for need in needs) else None

    events = RecordedEvents()
    assert grant_resizes([third, first, second], give, 0, events) == [second, first, third]
    assert events.reasons == ["ResizeStarted"] * 3


def test_restart_derives_overhead_from_allocation() -> None:
    whole = {"limits": {"memory": "4Gi"}}
    status = {"conditions": [{"type": "PodResizePending"}], "resources": {"limits": {"memory": "2058Mi"}}}
    allocation = PodAllocation(make_pod("a", status=status, resources=whole, overhead={"memory": "10Mi"}))
    assert allocation.pod.spec.resources == Resources(limits={"memory": "2Gi"})
