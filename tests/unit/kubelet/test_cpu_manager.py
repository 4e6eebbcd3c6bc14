"""Containers that have CPUs for themselves."""

import errno
import json
from dataclasses import replace
from pathlib import Path
from typing import Any, cast
from unittest.mock import Mock

import pytest

from component_base.flags import FlagError
from component_base.rpc import CallContext
from kubelet.devices.cpu_manager import (
    CpuLocation,
    CpuTopology,
    SmtAlignmentError,
    cpu_topology_from_flags,
    take_cpus_by_topology,
)
from kubelet.devices.device_manager import DeviceManager
from kubelet.devices.pod_resources import PodResourcesServer
from kubelet.devices.topology import TopologyManager
from skiff_pb.podresources import v1_pb2 as told
from tests.unit.kubelet.event_loop import settled
from tests.unit.kubelet.harness import KubeletHarness
from tests.unit.kubelet.test_settings import settings

CASES = json.loads(Path(__file__).with_name("cpu_cases.json").read_text())
#: A socket with four cores of two threads.
EIGHT = {cpu: CpuLocation(0, 0, cpu % 4) for cpu in range(8)}


def test_cpus_are_chosen_as_upstream_does() -> None:
    """Its function gave these results."""
    assert len(CASES) == 60
    for places, free, count, response in CASES:
        cpus = {cpu: CpuLocation(*place) for cpu, place in enumerate(places)}
        assert sorted(take_cpus_by_topology(cpus, free, count)) == response, (places, free, count)


def test_topology_and_reserved_cpus(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.sched_getaffinity", lambda _: set(range(8)))
    for cpu, place in EIGHT.items():
        about = tmp_path / f"cpu{cpu}" / "topology"
        about.mkdir(parents=True)
        (about / "physical_package_id").write_text("0\n")
        (about / "thread_siblings_list").write_text(f"{place.core},{place.core + 4}\n")
        (about.parent / "node0").mkdir()
    assert cpu_topology_from_flags("static", (), "1500m", tmp_path) == CpuTopology(EIGHT, frozenset({0, 4}))
    assert cpu_topology_from_flags("static", [1, 2, 7], "3", tmp_path) == CpuTopology(EIGHT, frozenset({1, 2, 7}))
    strict = cpu_topology_from_flags(
        "static", [1, 2, 7], "3", tmp_path, {"strict-cpu-reservation": True, "full-pcpus-only": True}
    )
    assert (strict.shareable, strict.full_pcpus_only) == ({"0", "3", "4", "5", "6"}, True)
    assert cpu_topology_from_flags("static", (), "1", tmp_path / "no-topology").locations[5] == CpuLocation(0, 0, 5)
    assert settings("--reserved-cpus=1-2,2,7", "--system-reserved=cpu=1,memory=1Gi").reserved["cpu"] == "3"
    with pytest.raises(ValueError, match="static requires reserved CPUs"):
        cpu_topology_from_flags("static", (), "0", tmp_path)
    with pytest.raises(ValueError, match="--reserved-cpus: this machine only has 0,1,2,3,4,5,6,7"):
        cpu_topology_from_flags("static", [8], "1", tmp_path)
    with pytest.raises(FlagError, match="--reserved-cpus: "):
        settings("--reserved-cpus=1-x")


@pytest.fixture
def static(bench: KubeletHarness) -> KubeletHarness:
    use(bench, CpuTopology(EIGHT, frozenset({0})))
    return bench


def use(bench: KubeletHarness, cpus: CpuTopology, topology: TopologyManager | None = None) -> None:
    """As after a restart of the kubelet with this policy."""
    agent = bench.agent
    agent.settings = replace(agent.settings, cpus=cpus)
    agent.device_manager = DeviceManager(
        agent.settings.root, bench.clock, agent._devices_changed, topology or TopologyManager(), cpus
    )


def pod(bench: KubeletHarness, name: str, cpu: str, **more: Any) -> str:
    amounts = {"cpu": cpu, "memory": "64Mi"}
    container = {"name": name, "image": "a:1", "resources": {"limits": amounts, "requests": amounts}}
    return bench.api.pod(name, {"containers": [container], **more})


def limits(bench: KubeletHarness, name: str) -> tuple[str, int]:
    applied = bench.runtime.find(name).config.linux.resources
    return applied.cpuset_cpus, applied.cpu_quota


async def test_exclusive_cpus_are_held_until_pod_terminates(static: KubeletHarness) -> None:
    shared = pod(static, "shared", "1500m")
    await static.until(lambda: static.phase(shared) == "Running")
    assert limits(static, "shared") == ("0,1,2,3,4,5,6,7", 150_000)
    alone = pod(static, "alone", "2")
    await static.until(lambda: static.phase(alone) == "Running")
    assert limits(static, "alone") == ("1,5", -1)
    await static.until(lambda: limits(static, "shared") == ("0,2,3,4,6,7", 150_000))
    checkpoint = json.loads((static.agent.settings.root / "cpu_manager_state").read_text())
    assert (checkpoint["policyName"], checkpoint["defaultCpuSet"]) == ("static", "0,2,3,4,6,7")
    assert checkpoint["entries"] == {"uid-alone": {"alone": "1,5"}}

    large = pod(static, "large", "6")
    await static.until(lambda: static.phase(large) == "Failed")
    text = "not enough cpus available to satisfy request: requested=6, available=5"
    assert static.api.status(large)["reason"] == "UnexpectedAdmissionError"
    assert text in static.api.status(large)["message"]

    use(static, static.agent.settings.cpus)
    resources = PodResourcesServer(
        static.agent.settings.root,
        static.agent.pod_workers.active_pods,
        static.agent.device_manager,
        static.agent.dra_manager,
    )
    response = await resources.list(told.Empty(), cast(CallContext, None))
    assert {resources.name: list(resources.containers[0].cpu_ids) for resources in response.pod_resources} == {
        "shared": [],
        "alone": [1, 5],
    }
    static.api.delete_pod(alone)
    await static.until(lambda: limits(static, "shared")[0] == "0,1,2,3,4,5,6,7")


async def test_a_container_whose_cpus_cannot_change_yet_had_no_resize(static: KubeletHarness) -> None:
    shared = pod(static, "shared", "1500m")
    await static.until(lambda: static.phase(shared) == "Running")
    static.runtime.fail["update"] = "the container has just exited"
    alone = pod(static, "alone", "2")
    await static.until(lambda: static.phase(alone) == "Running")
    assert limits(static, "shared")[0] == "0,1,2,3,4,5,6,7"
    static.runtime.fail.clear()
    await static.until(lambda: limits(static, "shared")[0] == "0,2,3,4,6,7")
    assert "ResizeError" not in static.events.reasons


async def test_without_the_policy_containers_may_run_everywhere_again(
    static: KubeletHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("os.sched_getaffinity", lambda _: set(range(8)))
    alone = pod(static, "alone", "2")
    await static.until(lambda: static.phase(alone) == "Running")
    use(static, CpuTopology({}))
    await static.until(lambda: limits(static, "alone") == ("0,1,2,3,4,5,6,7", 200_000))


async def test_cpus_of_one_numa_node(bench: KubeletHarness) -> None:
    """Without a NUMA affinity hint, the two that are left of the first node would be taken."""
    nodes = {cpu: CpuLocation(cpu // 4, 0, cpu) for cpu in range(8)}
    use(bench, CpuTopology(nodes, frozenset({0, 1})), TopologyManager("single-numa-node", nodes=0b11))
    path = pod(bench, "a", "3")
    await bench.until(lambda: bench.phase(path) == "Running")
    assert limits(bench, "a")[0] == "4,5,6"
    path = pod(bench, "b", "3")
    await bench.until(lambda: bench.phase(path) == "Failed")
    assert bench.api.status(path)["reason"] == "TopologyAffinityError"


async def test_init_containers_leave_their_cpus_to_the_next(static: KubeletHarness) -> None:
    amounts = {"cpu": "7", "memory": "64Mi"}
    first = {"name": "i", "image": "i:1", "resources": {"limits": amounts, "requests": amounts}}
    path = pod(static, "main", "5", initContainers=[first])
    await static.until(lambda: static.runtime.made)
    static.runtime.exit("i")
    await static.until(lambda: static.phase(path) == "Running")
    assert limits(static, "i")[0] == "1,2,3,4,5,6,7"
    assert len(limits(static, "main")[0].split(",")) == 5


async def test_whole_cpus_cannot_be_resized(static: KubeletHarness) -> None:
    static.agent.state.allocatable = {"pods": 110, "cpu": "8", "memory": "1Gi"}
    path = pod(static, "a", "2")
    await static.until(lambda: static.phase(path) == "Running")
    body = static.api.objects[path]
    body["spec"]["containers"][0]["resources"] = {
        kind: {"cpu": "3", "memory": "64Mi"} for kind in ("limits", "requests")
    }
    body["metadata"]["generation"] += 1
    static.api.put(path, body)
    await static.until(lambda: static.api.condition(path, "PodResizePending") == "True")
    (pending,) = [c for c in static.api.status(path)["conditions"] if c["type"] == "PodResizePending"]
    assert pending["message"] == 'Resize is infeasible for Guaranteed Pods alongside CPU Manager policy "static"'
    assert pending["reason"] == "Infeasible"


async def test_checkpoint_is_retried_after_full_disk(static: KubeletHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise the next kubelet gives the same CPUs or devices to another pod."""
    full = Mock(side_effect=OSError(errno.ENOSPC, "No space left on device"))
    monkeypatch.setattr("kubelet.devices.device_manager.write_private", full)
    alone = pod(static, "alone", "2")
    await settled()
    assert 0 < full.call_count < 5, "it waits between attempts"
    monkeypatch.undo()
    await static.until(lambda: static.phase(alone) == "Running")
    use(static, static.agent.settings.cpus)
    assert static.agent.device_manager.exclusive_cpus("uid-alone", "alone") == ["1", "5"]


async def test_cpus_are_released_on_full_disk(static: KubeletHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    paths = pod(static, "shared", "1500m"), pod(static, "alone", "2")
    await static.until(lambda: all(static.phase(path) == "Running" for path in paths))
    await static.until(lambda: limits(static, "shared")[0] == "0,2,3,4,6,7")
    full = Mock(side_effect=OSError(errno.ENOSPC, "No space left on device"))
    monkeypatch.setattr("kubelet.devices.device_manager.write_private", full)
    static.api.delete_pod(paths[1])
    await settled()
    assert full.called
    assert limits(static, "shared")[0] == "0,1,2,3,4,5,6,7"


def test_full_pcpus_only() -> None:
    cpus = CpuTopology(EIGHT, frozenset({0}), full_pcpus_only=True)
    assert cpus.select_cpus(cpus.healthy, 2, None) == {"1", "5"}
    with pytest.raises(SmtAlignmentError, match="requested 3 cpus not multiple cpus per core = 2"):
        cpus.select_cpus(cpus.healthy, 3, None)
    with pytest.raises(SmtAlignmentError, match="available physical CPUs = 6, requested CPUs = 8"):
        cpus.select_cpus(cpus.healthy, 8, None)
