"""How a pod ends: by itself, by a deletion, by the node."""

import asyncio
from typing import Any
from unittest.mock import AsyncMock

import pytest

from kubelet.devices.plugins import DevicePlugin
from kubelet.sync.admit import PodFailure
from kubelet.sync.stop import PodStopper
from skiff_pb.deviceplugin import v1beta1_pb2 as device_api
from tests.unit.kubelet.event_loop import settled
from tests.unit.kubelet.harness import KubeletHarness

LAST = 2**63 - 1
NUL = "a\0b"
POD_NAME = {"fieldRef": {"fieldPath": "metadata.name"}}


def mounted(**mount: Any) -> dict[str, Any]:
    mounts = [{"name": "v", "mountPath": "/v", **mount}]
    return {"containers": [{"name": "a", "image": "a:1", "volumeMounts": mounts, "env": [{"name": "N", "value": NUL}]}]}


def limits(**amounts: str) -> dict[str, Any]:
    return {"containers": [{"name": "a", "image": "a:1", "resources": {"limits": amounts, "requests": amounts}}]}


async def test_a_finished_job_keeps_its_containers_until_it_is_deleted(bench: KubeletHarness) -> None:
    path = bench.pod("a", restartPolicy="Never")
    await bench.until(lambda: bench.phase(path) == "Running")
    bench.runtime.exit("a", 0)
    await bench.until(lambda: bench.phase(path) == "Succeeded")
    await bench.until(lambda: "stop_sandbox sandbox-0" in bench.runtime.calls)
    assert bench.runtime.made
    bench.api.delete_pod(path)
    await bench.until(lambda: path not in bench.api.objects)
    await bench.until(lambda: not bench.runtime.made and not bench.runtime.boxes)


async def test_a_sandbox_that_cannot_be_stopped_is_reported(bench: KubeletHarness) -> None:
    path = bench.pod("a")
    await bench.until(lambda: bench.phase(path) == "Running")
    bench.runtime.fail["stop_sandbox"] = "the CNI plugin is gone"
    bench.api.delete_pod(path)
    await bench.until(lambda: "FailedKillPod" in bench.events.reasons)
    assert path in bench.api.objects
    bench.runtime.fail.clear()
    await bench.until(lambda: path not in bench.api.objects)


async def test_admission_ignores_stale_node_state(bench: KubeletHarness) -> None:
    """The pod came because people had changed the Node; the watch of the Node does not tell of it yet."""
    bench.agent.state.taints = [{"key": "repair", "effect": "NoExecute"}]
    bench.api.put("/api/v1/nodes/node-1", {"metadata": {"name": "node-1", "labels": {"disk": "fast"}}, "spec": {}})
    path = bench.pod("a", nodeSelector={"disk": "fast"})
    await bench.until(lambda: bench.phase(path) == "Running")
    other = bench.api.pod("other", {"containers": [{"name": "b", "image": "b:1"}], "nodeSelector": {"disk": "slow"}})
    await bench.until(lambda: bench.phase(other) == "Failed")


@pytest.mark.parametrize("sandbox_too", [False, True])
async def test_nothing_runs_twice_under_never_though_the_runtime_has_lost_it(
    bench: KubeletHarness, sandbox_too: bool
) -> None:
    path = bench.pod("a", restartPolicy="Never", initContainers=[{"name": "i", "image": "i:1"}])
    await bench.until(lambda: "start i-0" in bench.runtime.calls)
    bench.runtime.exit("i", 0)
    await bench.until(lambda: bench.phase(path) == "Running")
    bench.runtime.made.clear()
    if sandbox_too:
        bench.runtime.boxes.clear()
    await bench.until(lambda: bench.phase(path) == "Failed")
    assert [call for call in bench.runtime.calls if call.startswith("start")] == ["start i-0", "start a-0"]
    assert bench.api.status(path)["containerStatuses"][0]["state"]["terminated"]["exitCode"] == 137


async def test_a_lost_container_that_starts_again_counts_on(bench: KubeletHarness) -> None:
    path = bench.pod("a", "b", restartPolicy="OnFailure")
    await bench.until(lambda: bench.phase(path) == "Running")
    bench.runtime.exit("b", 0)
    await bench.until(lambda: "terminated" in bench.api.status(path)["containerStatuses"][1]["state"])
    bench.runtime.made.clear()
    bench.runtime.boxes.clear()
    await bench.until(lambda: "start a-1" in bench.runtime.calls)
    assert "start b-1" not in bench.runtime.calls
    await bench.until(lambda: "running" in bench.api.status(path)["containerStatuses"][0]["state"])
    assert bench.api.status(path)["containerStatuses"][0]["lastState"]["terminated"]["exitCode"] == 137


async def test_deletion_stops_with_the_grace_period_and_deletes_last(bench: KubeletHarness) -> None:
    path = bench.pod("a", terminationGracePeriodSeconds=7)
    await bench.until(lambda: bench.phase(path) == "Running")
    bench.api.delete_pod(path)
    await bench.until(lambda: path not in bench.api.objects)
    assert bench.runtime.stops == [("a-0", 7)]
    await bench.until(lambda: not bench.agent.pod_workers.workers)
    assert not bench.runtime.boxes


async def test_sidecars_stop_after_the_containers_they_serve(bench: KubeletHarness) -> None:
    sidecar = {"name": "s", "image": "s:1", "restartPolicy": "Always"}
    path = bench.pod("a", initContainers=[sidecar])
    await bench.until(lambda: bench.phase(path) == "Running")
    bench.api.delete_pod(path)
    await bench.until(lambda: path not in bench.api.objects)
    assert [name for name, _ in bench.runtime.stops] == ["a-0", "s-0"]


@pytest.mark.parametrize("exited", ["first", "second", "third"])
async def test_a_sidecar_that_has_exited_does_not_change_the_order_of_the_others(
    bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch, exited: str
) -> None:
    stop = bench.runtime.stop_container

    async def slowly(container_id: str, timeout: int) -> None:
        if container_id == "a-0":
            await bench.clock.sleep(1)
        await stop(container_id, timeout)

    monkeypatch.setattr(bench.runtime, "stop_container", slowly)
    names = ("first", "second", "third")
    sidecars = [{"name": name, "image": f"{name}:1", "restartPolicy": "Always"} for name in names]
    path = bench.pod("a", initContainers=sidecars, terminationGracePeriodSeconds=30)
    await bench.until(lambda: bench.phase(path) == "Running")
    bench.runtime.exit(exited, 1)
    bench.api.delete_pod(path)
    await bench.until(lambda: path not in bench.api.objects)
    others = [f"{name}-0" for name in reversed(names) if name != exited]
    assert [name for name, _ in bench.runtime.stops] == ["a-0", *others]


async def test_all_pre_stop_hooks_begin_at_once_and_only_sigterm_waits_for_its_turn(
    bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The main container needs its whole grace period, and its sidecars have hooks."""
    stop = bench.runtime.stop_container

    async def slowly(container_id: str, timeout: int) -> None:
        if container_id == "a-0":
            bench.runtime.calls.append("SIGTERM a-0")
            await bench.clock.sleep(timeout)
        await stop(container_id, timeout)

    monkeypatch.setattr(bench.runtime, "stop_container", slowly)
    hook = {"preStop": {"exec": {"command": ["say", "goodbye"]}}}
    sidecars = [{"name": n, "image": f"{n}:1", "restartPolicy": "Always", "lifecycle": hook} for n in ("s", "i")]
    path = bench.pod("a", initContainers=sidecars, terminationGracePeriodSeconds=7)
    await bench.until(lambda: bench.phase(path) == "Running")
    began = len(bench.runtime.calls)
    bench.api.delete_pod(path)
    await bench.until(lambda: path not in bench.api.objects)
    output = bench.runtime.calls[began : began + 6]
    assert sorted(output[:3]) == ["SIGTERM a-0", "exec say goodbye", "exec say goodbye"]
    assert output[3:] == ["stop a-0", "stop i-0", "stop s-0"]
    assert bench.runtime.stops == [("a-0", 7), ("i-0", 2), ("s-0", 2)]


async def test_pre_stop_timeout_is_reported(bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    async def hang(*_: object) -> None:
        raise TimeoutError

    monkeypatch.setattr(PodStopper, "run_hook", hang)
    hook = {"preStop": {"exec": {"command": ["wait"]}}}
    path = bench.pod(containers=[{"name": "a", "image": "a:1", "lifecycle": hook}])
    await bench.until(lambda: bench.phase(path) == "Running")
    bench.api.delete_pod(path)
    await bench.until(lambda: path not in bench.api.objects)
    assert "FailedPreStopHook" in bench.events.reasons


@pytest.mark.parametrize(("restarts", "kubelet_restarts"), [(False, False), (False, True), (True, False)])
async def test_an_ending_container_whose_readiness_probe_fails_gets_no_new_clients(
    bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch, restarts: bool, kubelet_restarts: bool
) -> None:
    ended, stop = asyncio.Event(), bench.runtime.stop_container

    async def slowly(container_id: str, timeout: int) -> None:
        await ended.wait()
        await stop(container_id, timeout)

    monkeypatch.setattr(bench.runtime, "stop_container", slowly)
    probe = {"exec": {"command": ["serves"]}, "periodSeconds": 1, "failureThreshold": 1}
    container = {"name": "a", "image": "a:1", "readinessProbe": probe, "startupProbe": probe}
    path = bench.pod(containers=[container])
    await bench.until(lambda: bench.api.condition(path, "Ready") == "True")
    if restarts:
        body = bench.api.objects[path]
        bench.api.put(path, {**body, "spec": {**body["spec"], "containers": [{**container, "image": "b:1"}]}})
    else:
        if kubelet_restarts:
            bench.agent.prober.stop_pod("uid-web")
        bench.api.delete_pod(path)
    await bench.until(lambda: "Killing" in bench.events.reasons)
    await settled()
    assert bench.api.condition(path, "Ready") == "True"
    bench.runtime.exec_code = 1
    await bench.until(lambda: bench.api.condition(path, "Ready") == "False")
    ended.set()
    await bench.until(lambda: "start a-1" in bench.runtime.calls if restarts else path not in bench.api.objects)


async def test_evicted_pod_fails_after_containers_exit(bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its node, its volumes and its work go to others then."""
    path = bench.pod("a")
    stop, before = bench.runtime.stop_container, []

    async def slowly(container_id: str, timeout: int) -> None:
        await bench.until(lambda: bench.api.condition(path, "Ready") == "False")
        conditions = (bench.api.condition(path, kind) for kind in ("PodReadyToStartContainers", "DisruptionTarget"))
        before.append((bench.phase(path), *conditions))
        await stop(container_id, timeout)

    monkeypatch.setattr(bench.runtime, "stop_container", slowly)
    await bench.until(lambda: bench.phase(path) == "Running")
    (worker,) = bench.agent.pod_workers.workers.values()
    worker.kill(PodFailure("Evicted", "The node was low on resource: memory.", 0, is_disruption=True))
    await bench.until(lambda: bench.phase(path) == "Failed")
    assert bench.runtime.stops == [("a-0", 2)]
    assert before == [("Running", "True", "")]
    assert bench.api.status(path)["reason"] == "Evicted"
    assert bench.api.condition(path, "DisruptionTarget") == "True"


async def test_memory_pressure_shortens_termination(bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    stop = bench.runtime.stop_container

    async def slowly(container_id: str, timeout: int) -> None:
        await bench.clock.sleep(timeout)
        await stop(container_id, timeout)

    monkeypatch.setattr(bench.runtime, "stop_container", slowly)
    path = bench.pod("a", terminationGracePeriodSeconds=3600)
    await bench.until(lambda: bench.phase(path) == "Running")
    bench.api.delete_pod(path)
    await bench.until(lambda: "Killing" in bench.events.reasons)
    (worker,) = bench.agent.pod_workers.workers.values()
    worker.kill(PodFailure("Evicted", "The node was low on resource: memory.", 1, is_disruption=True))
    await bench.until(lambda: path not in bench.api.objects)


@pytest.mark.parametrize("first", [600, None])
async def test_a_pod_that_the_node_is_ending_already_is_hurried_by_a_shorter_grace_period(
    bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch, first: int | None
) -> None:
    stop, given = bench.runtime.stop_container, []

    async def slowly(container_id: str, timeout: int) -> None:
        given.append(timeout)
        await bench.clock.sleep(timeout)
        await stop(container_id, timeout)

    monkeypatch.setattr(bench.runtime, "stop_container", slowly)
    path = bench.pod("a", terminationGracePeriodSeconds=3600)
    await bench.until(lambda: bench.phase(path) == "Running")
    (worker,) = bench.agent.pod_workers.workers.values()
    for message, grace in (("first", first), ("again", first), ("at once", 5), ("later", 20)):
        worker.kill(PodFailure("Evicted", message, grace))
        await settled()
    assert given == [first or 3600, 5]
    await bench.until(lambda: bench.phase(path) == "Failed")
    assert bench.api.status(path)["message"] == "first"


async def test_critical_pod_preempts_lower_priority(bench: KubeletHarness) -> None:
    bench.agent.state.allocatable = {"pods": 2, "cpu": "1"}
    small, large = (
        bench.api.pod(
            f"has-{cpu}", {"containers": [{"name": "a", "image": "a:1", "resources": {"requests": {"cpu": cpu}}}]}
        )
        for cpu in ("300m", "600m")
    )
    await bench.until(lambda: bench.phase(small) == bench.phase(large) == "Running")
    wants = {"containers": [{"name": "b", "image": "b:1", "resources": {"requests": {"cpu": "200m"}}}]}
    usual = bench.api.pod("usual", wants)
    await bench.until(lambda: bench.phase(usual) == "Failed")
    assert bench.api.status(usual)["reason"] == "OutOfpods"
    critical = bench.api.pod("critical", {**wants, "priority": 2_000_000_000})
    await bench.until(lambda: bench.phase(critical) == "Running")
    assert (bench.phase(small), bench.phase(large)) == ("Failed", "Running")
    assert bench.api.status(small)["reason"] == "Preempting"
    assert bench.runtime.calls.index("stop a-0") < bench.runtime.calls.index("create b")


async def test_terminating_pod_keeps_resources_after_restart(
    bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    bench.agent.state.allocatable = {"pods": 1}
    ended, stop = asyncio.Event(), bench.runtime.stop_container

    async def slowly(container_id: str, timeout: int) -> None:
        await ended.wait()
        await stop(container_id, timeout)

    monkeypatch.setattr(bench.runtime, "stop_container", slowly)
    old = bench.pod("a")
    await bench.until(lambda: bench.phase(old) == "Running")
    bench.api.delete_pod(old)
    await bench.restart()
    await bench.until(lambda: "Killing" in bench.events.reasons)
    new = bench.api.pod("new", {"containers": [{"name": "b", "image": "b:1"}]})
    await bench.until(lambda: bench.phase(new) == "Failed")
    assert bench.api.status(new)["reason"] == "OutOfpods"
    ended.set()
    await bench.until(lambda: old not in bench.api.objects)


async def test_a_pod_gone_from_the_api_is_removed_without_a_delete(bench: KubeletHarness) -> None:
    path = bench.pod("a")
    await bench.until(lambda: bench.phase(path) == "Running")
    bench.api.drop(path)
    await bench.until(lambda: not bench.agent.pod_workers.workers)
    assert not bench.runtime.made
    assert ("DELETE", path) not in bench.api.calls


async def test_a_pod_deleted_by_force_is_stopped_with_the_grace_of_the_deletion(bench: KubeletHarness) -> None:
    path = bench.pod("a", terminationGracePeriodSeconds=30)
    await bench.until(lambda: bench.phase(path) == "Running")
    bench.api.objects[path]["metadata"] |= {
        "deletionTimestamp": "2026-01-01T00:00:00Z",
        "deletionGracePeriodSeconds": 0,
    }
    bench.api.drop(path)
    await bench.until(lambda: bench.runtime.stops == [("a-0", 2)])
    await bench.until(lambda: not bench.agent.pod_workers.workers)


async def test_removed_pod_frees_resources_immediately(bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    """While the old pod's process is still ending, the next pod already gets its port, its
    share of the node and its name.
    """
    bench.agent.state.allocatable = {"pods": 110, "cpu": "1"}
    ended = asyncio.Event()
    stop = bench.runtime.stop_container

    async def slowly(container_id: str, timeout: int) -> None:
        if container_id == "a-0":
            await ended.wait()
        await stop(container_id, timeout)

    monkeypatch.setattr(bench.runtime, "stop_container", slowly)
    greedy = {"ports": [{"containerPort": 80, "hostPort": 80}], "resources": {"requests": {"cpu": "1"}}}
    path = bench.api.pod("web", {"containers": [{"name": "a", "image": "a:1", **greedy}]}, uid="one")
    await bench.until(lambda: bench.phase(path) == "Running")
    bench.api.drop(path)
    path = bench.api.pod("web", {"containers": [{"name": "b", "image": "b:1", **greedy}]}, uid="two")
    await bench.until(lambda: bench.phase(path) == "Running")
    assert {"one", "two"} == set(bench.agent.pod_workers.workers)
    found = bench.agent.pod_workers.find("default", "web")
    assert found is not None
    assert found.pod.uid == "two"
    ended.set()
    await bench.until(lambda: set(bench.agent.pod_workers.workers) == {"two"})


async def test_unstarted_pod_holds_resources_until_terminal_status(
    bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The scheduler gives the place to another pod at once, which the node then has to take."""
    requested, ended, stop = asyncio.Event(), asyncio.Event(), bench.runtime.stop_sandbox

    async def slowly(sandbox_id: str) -> None:
        requested.set()
        await ended.wait()
        await stop(sandbox_id)

    monkeypatch.setattr(bench.runtime, "stop_sandbox", slowly)
    container = {"name": "a", "image": "nowhere:1", "imagePullPolicy": "Never"}
    path = bench.api.pod("web", {"containers": [container]})
    await bench.until(lambda: bench.phase(path) == "Pending" and bench.runtime.boxes)
    bench.api.delete_pod(path)
    await bench.until(requested.is_set)
    await settled()
    assert bench.phase(path) == "Pending"
    assert bench.agent.pod_workers.active_pods()
    ended.set()
    await bench.until(lambda: path not in bench.api.objects)


@pytest.mark.parametrize(
    "spec",
    [
        limits(cpu="9E"),
        limits(memory="1e300"),
        limits(cpu="1e-300", memory="1e-300"),
        {"resources": {"limits": {"cpu": "9E", "memory": "9E"}}},
        {"overhead": {"cpu": "9E", "memory": "1e300"}},
        {"terminationGracePeriodSeconds": LAST},
        {"activeDeadlineSeconds": LAST},
        {"volumes": [{"name": "v", "emptyDir": {}}], **mounted(subPath=NUL)},
        {"volumes": [{"name": "v", "emptyDir": {}}], **mounted(subPathExpr="$(N)")},
        {"volumes": [{"name": "v", "emptyDir": {"sizeLimit": "1e300", "medium": "Memory"}}], **mounted()},
        {"volumes": [{"name": "v", "downwardAPI": {"items": [{"path": NUL, **POD_NAME}]}}], **mounted()},
        {"volumes": [{"name": "v", "hostPath": {"path": f"/{NUL}", "type": "Directory"}}], **mounted()},
    ],
    ids=lambda spec: str(spec)[:60],
)
async def test_an_odd_pod_can_be_deleted_and_leaves_nothing(bench: KubeletHarness, spec: dict[str, Any]) -> None:
    path = bench.pod("a", **spec)
    await bench.until(
        lambda: bench.phase(path) == "Running" or any(kind == "Warning" for kind, _, _ in bench.events.seen)
    )
    bench.api.delete_pod(path)
    await bench.until(lambda: not bench.agent.pod_workers.workers)
    assert not bench.runtime.boxes
    assert not list(bench.agent.cgroups.mount.rglob("poduid-web"))


@pytest.mark.odd_objects
async def test_pod_terminates_despite_status_error(bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    path = bench.pod("a")
    await bench.until(lambda: bench.phase(path) == "Running")
    monkeypatch.setattr("kubelet.sync.worker.generate_status", lambda _: 1 / 0)
    bench.wake()
    await bench.until(lambda: "FailedSync" in bench.events.reasons)
    reported = len(bench.events.seen)
    for _ in range(60):
        bench.clock.advance(1)
        await settled()
    assert 3 <= len(bench.events.seen) - reported <= 5  # after 2, 4, 8, 16, 30 seconds
    bench.api.delete_pod(path)
    await bench.until(lambda: path not in bench.api.objects)
    await bench.until(lambda: not bench.agent.pod_workers.workers)
    assert not bench.runtime.made


@pytest.mark.parametrize("still_ends", [True, False], ids=["by-force", "while-the-kubelet-was-away"])
async def test_the_devices_of_a_pod_that_left_the_api_are_free_for_the_next(
    bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch, still_ends: bool
) -> None:
    """The scheduler has given them away, and a pod that the node rejects has failed for good."""
    devices = bench.agent.device_manager
    plugin = DevicePlugin("x.dev/y", devices={"1": device_api.Device(ID="1", health="Healthy")}, disconnected_at=None)
    devices.plugins.by_resource["x.dev/y"] = plugin
    response = device_api.AllocateResponse(container_responses=[{}])
    monkeypatch.setattr(DevicePlugin, "call", AsyncMock(return_value=response))
    spec = {"containers": [{"name": "a", "image": "a:1", "resources": {"limits": {"x.dev/y": "1"}}}]}
    path = bench.api.pod("web", spec, uid="one")
    await bench.until(lambda: bench.phase(path) == "Running")
    monkeypatch.setattr(bench.runtime, "stop_container", lambda *_: asyncio.Event().wait())
    if not still_ends:
        await bench.agent.pod_workers.stop()
        bench.agent.pod_workers.workers.clear()
    bench.api.drop(path)
    bench.api.pod("web", spec, uid="two")
    await bench.until(lambda: bench.phase(path) in ("Running", "Failed"))
    assert bench.phase(path) == "Running", bench.api.status(path)
