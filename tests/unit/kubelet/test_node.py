"""The Node object, its pressures, its Lease, its network configuration."""

import json
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, patch

import httpx
import pytest

from apimachinery.errors import StatusError
from component_base.tasks import spawn
from contracts.cni_chaining import BUNDLED_FILE, CHAINED_FILE
from kubelet.agent import KubeletAgent
from kubelet.eviction_thresholds import EvictionSettings
from kubelet.machine_info import FilesystemStats, MachineInfo, read_machine_info
from kubelet.node import network, node_object
from kubelet.node.lease import LEASES_PATH, NodeLease
from kubelet.node.node_object import NodeStatusInputs, comparable_status, node_status, status_patch, transition_reasons
from kubelet.node.node_status import NodeStatusManager
from kubelet.settings import KubeletSettings
from skiff_pb.cri import runtime_pb2 as cri
from tests.support.manual_clock import ManualClock
from tests.unit.kubelet.event_loop import settled, without_threads
from tests.unit.kubelet.fake_api import FakeApi, RecordedEvents
from tests.unit.kubelet.fake_runtime import FakeRuntime

MACHINE = MachineInfo(4, 8 << 30, "6.1", "Debian", "id", "uuid", "boot", "amd64", huge_pages=(("2Mi", 0),))
DISK = FilesystemStats(100 << 30, 50 << 30, 1000, 900)


def report(complaints: Sequence[str] = (), pressures: Sequence[str] = (), **settings: Any) -> NodeStatusInputs:
    chosen = KubeletSettings(
        "node-1",
        evictions=EvictionSettings({"memory.available": "100Mi", "nodefs.available": "10%"}),
        node_labels={"zone": "a"},
        **settings,
    )
    return NodeStatusInputs(chosen, MACHINE, DISK, ["192.0.2.1"], "containerd://1.6", complaints, pressures)


def test_new_node_reports_capacity() -> None:
    node = node_object.new_node(report(taints=({"key": "k", "effect": "NoSchedule"},)), 0.0)
    assert node["metadata"]["labels"]["kubernetes.io/arch"] == "amd64"
    assert node["metadata"]["labels"]["zone"] == "a"
    assert node["spec"]["taints"] == [{"key": "k", "effect": "NoSchedule"}]
    status = node["status"]
    assert status["capacity"] == {
        "cpu": "4",
        "ephemeral-storage": str(100 << 30),
        "hugepages-2Mi": "0",
        "memory": "8388608Ki",
        "pods": "110",
    }
    assert status["allocatable"]["memory"] == "8286208Ki"
    assert status["allocatable"]["ephemeral-storage"] == str((100 << 30) - 10737418400)
    assert status["addresses"] == [
        {"type": "InternalIP", "address": "192.0.2.1"},
        {"type": "Hostname", "address": "node-1"},
    ]
    assert status["declaredFeatures"] == [
        "InPlacePodLevelResourcesVerticalScaling",
        "InPlacePodVerticalScalingInitContainers",
        "RestartAllContainersOnContainerExits",
    ]


def test_reserved_resources_leave_less() -> None:
    status = node_status(report(reserved={"cpu": "500m"}), {}, 0.0)
    assert status["allocatable"]["cpu"] == "3500m"


@pytest.mark.parametrize(("by_core", "pods"), [(0, "110"), (5, "20"), (50, "110")])
def test_pods_per_core(by_core: int, pods: str) -> None:
    assert node_status(report(pods_per_core=by_core), {}, 0.0)["allocatable"]["pods"] == pods


def test_huge_pages_are_no_memory_for_other_pods() -> None:
    machine = replace(MACHINE, huge_pages=(("2Mi", 1 << 30), ("1Gi", 1 << 30)))
    status = node_object.node_status(replace(report(), machine=machine), {}, 0.0)
    assert status["allocatable"]["memory"] == f"{8286208 - (2 << 20)}Ki"


def test_a_node_shows_the_devices_of_plugins() -> None:
    status = node_object.node_status(replace(report(), devices=({"x.dev/a": 2}, {"x.dev/a": 1})), {}, 0.0)
    assert (status["capacity"]["x.dev/a"], status["allocatable"]["x.dev/a"]) == ("2", "1")


def test_conditions_keep_their_transition_until_they_change() -> None:
    first = node_status(report(), {}, 100.0)
    second = node_status(report(), first, 200.0)
    ready = {c["type"]: c for c in second["conditions"]}["Ready"]
    assert (ready["status"], ready["reason"]) == ("True", "KubeletReady")
    assert ready["lastTransitionTime"] == "1970-01-01T00:01:40Z"
    assert ready["lastHeartbeatTime"] == "1970-01-01T00:03:20Z"
    assert comparable_status(first) == comparable_status(second)
    assert transition_reasons(second, first) == []
    third = node_status(report(("network not ready",), ("MemoryPressure",)), second, 300.0)
    assert transition_reasons(third, second) == ["NodeHasInsufficientMemory", "NodeNotReady"]
    assert comparable_status(second) != comparable_status(third)


def test_addresses_are_replaced_as_a_whole() -> None:
    before = node_status(report(), {}, 0.0)
    moved = {**before, "addresses": [{"type": "InternalIP", "address": "192.0.2.9"}]}
    assert status_patch(moved, before)["status"]["addresses"][-1] == {"$patch": "replace"}


def test_images_are_listed_by_size() -> None:
    listed = node_object.image_list([(["small"], 1), (["big"], 9), ([], 100)])
    assert listed == [{"names": ["big"], "sizeBytes": 9}, {"names": ["small"], "sizeBytes": 1}]


async def test_empty_error_is_reported_by_type(caplog: pytest.LogCaptureFixture) -> None:
    def too_late() -> str:
        raise TimeoutError

    renewing = spawn(NodeLease(FakeApi(), ManualClock(), "node-1", 40).run(too_late), "renewing")
    await settled()
    renewing.cancel()
    assert "cannot renew the node's lease, retrying in 0.2 s: TimeoutError" in caplog.text


async def test_the_lease_is_created_then_renewed() -> None:
    api, clock = FakeApi(), ManualClock(1000.0)
    lease = NodeLease(api, clock, "node-1", 40)
    await lease.renew("uid-node")
    body = api.objects[f"{LEASES_PATH}/node-1"]
    assert body["spec"]["renewTime"] == "1970-01-01T00:16:40.000000Z"
    assert body["metadata"]["ownerReferences"][0]["uid"] == "uid-node"
    clock.advance(10)
    await lease.renew("uid-node")
    assert api.objects[f"{LEASES_PATH}/node-1"]["spec"]["renewTime"] == "1970-01-01T00:16:50.000000Z"


def test_the_network_configuration_gives_addresses_of_the_pod_cidr(tmp_path: Path) -> None:
    text = network.render_cni_config(["10.244.1.0/24", "fd00::/64"], tmp_path)
    bridge, ports, _ = json.loads(text)["plugins"]
    assert bridge["ipam"]["ranges"] == [[{"subnet": "10.244.1.0/24"}], [{"subnet": "fd00::/64"}]]
    assert bridge["ipam"]["routes"] == [{"dst": "0.0.0.0/0"}, {"dst": "::/0"}]
    assert (bridge["hairpinMode"], bridge["ipMasq"]) == (True, False)
    assert ports["capabilities"] == {"portMappings": True}


def test_differing_sysctls_are_set(tmp_path: Path) -> None:
    for name in network.SYSCTLS:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text("0\n")
    network.set_sysctls(["10.0.0.0/24"], tmp_path)
    assert all((tmp_path / name).read_text() == "1" for name in network.SYSCTLS)


def test_forbidden_sysctl_is_reported_once(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """The switches are looked after each half minute."""
    network.warn_once.cache_clear()
    for _ in range(3):
        network.set_sysctls(["10.0.0.0/24"], tmp_path)
    assert len(caplog.records) == len(network.SYSCTLS)


def test_router_advertisements_survive_concurrent_pod_exit(tmp_path: Path) -> None:
    """Its interface is listed, and gone when it is read."""
    for interface, accepts in (("eth0", "1"), ("eth1", "0")):
        (tmp_path / "net/ipv6/conf" / interface).mkdir(parents=True)
        (tmp_path / "net/ipv6/conf" / interface / "accept_ra").write_text(accepts)
    (tmp_path / "net/ipv6/conf/veth1/accept_ra").mkdir(parents=True)  # which cannot be read, either
    network.set_sysctls(["fd00::/64"], tmp_path)
    assert [(tmp_path / f"net/ipv6/conf/eth{at}/accept_ra").read_text() for at in (0, 1)] == ["2", "0"]


class NodeHarness:
    """A keeper with a runtime of records."""

    def __init__(self, directory: Path, readiness_urls: tuple[str, ...] = ()) -> None:
        self.api, self.clock, self.events = FakeApi(), ManualClock(1000.0), RecordedEvents()
        self.runtime = FakeRuntime(self.clock)
        without_threads()
        settings = KubeletSettings(
            "node-1",
            node_ip=("192.0.2.1",),
            root=directory,
            node_status_update_frequency=10.0,
            cni_conf_dir=directory,
            node_readiness_urls=readiness_urls,
        )
        agent = KubeletAgent(settings, self.api, self.runtime, self.events, self.clock, MACHINE)
        self.state = agent.state
        self.ready = 0
        agent.pod_workers.wake_all = self._network_ready  # type: ignore[method-assign]
        self.keeper = NodeStatusManager(agent, self.api, lambda: 10250, lambda node: None)

    def _network_ready(self, refresh: bool = False) -> None:
        self.ready += 1

    async def settle(self, seconds: float = 0.0) -> None:
        for _ in range(int(seconds / 0.5) + 1):
            self.clock.advance(0.5 if seconds else 0.0)
            await settled()


async def test_a_node_registers_becomes_ready_and_stays_deleted(tmp_path: Path) -> None:
    bench = NodeHarness(tmp_path)
    bench.runtime.network = cri.RuntimeCondition(reason="NetworkPluginNotReady", message="no configuration")
    tasks = [spawn(work, "keeper") for work in (bench.keeper.run(), bench.keeper.watch_node())]
    await bench.settle()
    assert bench.api.condition_of_node("Ready") == "False"
    assert "no configuration" in bench.state.network_error
    bench.runtime.network = cri.RuntimeCondition(status=True)
    await bench.settle(1.0)
    assert bench.api.condition_of_node("Ready") == "True"
    assert (bench.ready, bench.state.network_error) == (1, "")
    assert bench.events.reasons[0] == "Starting"
    assert bench.events.reasons[-1] == "NodeReady"
    bench.runtime.fail["version"] = "down"
    await bench.settle(20.0)
    assert bench.api.condition_of_node("Ready") == "True"
    await bench.settle(30.0)
    assert bench.api.condition_of_node("Ready") == "False"
    bench.runtime.fail.clear()
    await bench.settle(2.0)
    assert bench.api.condition_of_node("Ready") == "True"
    bench.api.drop("/api/v1/nodes/node-1")
    await bench.settle(30.0)
    assert "/api/v1/nodes/node-1" not in bench.api.objects
    for task in tasks:
        task.cancel()


@pytest.mark.parametrize("known", [False, True])
async def test_pods_wait_for_pod_cidr(tmp_path: Path, known: bool) -> None:
    """The configuration is that of an earlier Node with this name."""
    for name in (BUNDLED_FILE, CHAINED_FILE):
        (tmp_path / name).write_text(network.render_cni_config(["10.244.0.0/24"], tmp_path))
    bench = NodeHarness(tmp_path)
    if known:
        bench.api.put("/api/v1/nodes/node-1", {"kind": "Node", "metadata": {"name": "node-1"}, "spec": {}})
    task = spawn(bench.keeper.run(), "keeper")
    await bench.settle(1.0)
    assert (tmp_path / BUNDLED_FILE).exists() is (tmp_path / CHAINED_FILE).exists() is known
    assert bench.ready == 1, "static pods have waited, too; the runtime of these tests always has a network"
    task.cancel()


async def test_a_new_kubelet_keeps_the_labels_that_people_have_changed(tmp_path: Path) -> None:
    bench = NodeHarness(tmp_path)
    labels = {"zone": "b", "kubernetes.io/arch": "other"}
    bench.api.put(
        "/api/v1/nodes/node-1", {"kind": "Node", "metadata": {"name": "node-1", "labels": labels}, "spec": {}}
    )
    task = spawn(bench.keeper.run(), "keeper")
    await bench.settle(1.0)
    now = bench.api.objects["/api/v1/nodes/node-1"]["metadata"]["labels"]
    assert (now["zone"], now["kubernetes.io/arch"]) == ("b", "amd64")
    task.cancel()


@pytest.mark.parametrize(
    "stored",
    [
        {"type": "KernelDeadlock", "status": "False"},
        {"type": "NetworkUnavailable", "status": "False", "reason": "RouteCreated"},
        {"type": "DiskPressure", "status": "False"},
        {"type": "DiskPressure", "status": "Unknown", "reason": "NodeStatusUnknown"},
    ],
)
async def test_restart_does_not_report_foreign_fields(tmp_path: Path, stored: dict[str, str]) -> None:
    bench = NodeHarness(tmp_path)
    node = {"kind": "Node", "metadata": {"name": "node-1"}, "spec": {}, "status": {"conditions": [stored]}}
    bench.api.put("/api/v1/nodes/node-1", node)
    task = spawn(bench.keeper.run(), "keeper")
    await bench.settle(2.0)
    assert bench.api.condition_of_node("Ready") == "True"
    own = ["NodeHasNoDiskPressure", "NodeHasSufficientMemory", "NodeHasSufficientPID", "NodeReady", "Starting"]
    assert sorted(bench.events.reasons) == own
    task.cancel()


async def test_static_pods_start_without_an_apiserver(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    bench = NodeHarness(tmp_path)
    monkeypatch.setattr(bench.api, "create", AsyncMock(side_effect=httpx.ConnectError("refused")))
    task = spawn(bench.keeper.run(), "keeper")
    await bench.settle(1.0)
    assert bench.ready == 1
    task.cancel()


async def test_a_node_that_is_registered_again_gets_its_network_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    prepared = []

    async def prepare(cidrs: Sequence[str], *_: object) -> None:
        prepared.append(cidrs)

    monkeypatch.setattr(network, "setup_pod_network", prepare)
    bench = NodeHarness(tmp_path)
    following = spawn(bench.keeper.watch_node(), "follower")
    for _ in range(2):
        running = spawn(bench.keeper.run(), "keeper")  # as again after an error
        await bench.settle()
        await bench.api.patch("/api/v1/nodes/node-1", {"spec": {"podCIDR": "10.244.0.0/24"}})
        await bench.settle(1.0)
        running.cancel()
        bench.api.drop("/api/v1/nodes/node-1")
        await bench.settle()
    following.cancel()
    assert prepared == [("10.244.0.0/24",)] * 2


async def test_pods_are_let_through_again_after_others_have_loaded_a_firewall(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(network, "setup_pod_network", prepare := AsyncMock())
    keeper = (bench := NodeHarness(tmp_path)).keeper
    tasks = [spawn(work, "keeper") for work in (keeper.run(), keeper.watch_node(), keeper.reconcile_network())]
    await bench.settle()
    await bench.api.patch("/api/v1/nodes/node-1", {"spec": {"podCIDR": "10.244.0.0/24"}})
    await bench.settle(1.0)
    assert prepare.await_count == 1
    await bench.settle(60.0)
    assert prepare.await_count == 3
    for task in tasks:
        task.cancel()


async def test_unreachable_node_reports_status_immediately(tmp_path: Path) -> None:
    bench = NodeHarness(tmp_path)
    tasks = [spawn(work, "keeper") for work in (bench.keeper.run(), bench.keeper.watch_node())]
    await bench.settle(20.0)
    unknown = [{"type": kind, "status": "Unknown"} for kind in ("Ready", "MemoryPressure", "DiskPressure")]
    await bench.api.patch("/api/v1/nodes/node-1/status", {"status": {"conditions": unknown}})
    assert bench.api.condition_of_node("Ready") == "Unknown"
    await bench.settle(1.0)
    assert bench.api.condition_of_node("Ready") == "True"
    for task in tasks:
        task.cancel()


async def test_addresses_that_others_or_a_backup_have_changed_are_written_over(tmp_path: Path) -> None:
    bench = NodeHarness(tmp_path)
    path = "/api/v1/nodes/node-1"
    tasks = [spawn(work, "keeper") for work in (bench.keeper.run(), bench.keeper.watch_node())]
    await bench.settle(1.0)
    node = bench.api.objects[path]
    addresses, outside = node["status"]["addresses"], {"type": "ExternalIP", "address": "198.51.100.1"}
    old = {"type": "InternalIP", "address": "192.0.2.9"}
    for version, given, kept in ((bench.api.version, [old, outside], [outside]), (0, [old], [])):
        bench.api.version = version
        bench.api.put(path, {**node, "status": {**node["status"], "addresses": given}})
        await bench.settle(1.0)
        assert bench.api.objects[path]["status"]["addresses"] == [*addresses, *kept]
    for task in tasks:
        task.cancel()


async def test_address_conflict_causes_no_write_loop(tmp_path: Path) -> None:
    bench = NodeHarness(tmp_path)
    path = "/api/v1/nodes/node-1"
    addresses = [{"type": "ExternalIP", "address": "198.51.100.1"}]

    async def insist() -> None:
        async for _ in bench.api.watch("/api/v1/nodes", {}):
            node = bench.api.objects[path]
            if node["status"]["addresses"] != addresses:
                bench.api.put(path, {**node, "status": {**node["status"], "addresses": addresses}})

    tasks = [spawn(work, "keeper") for work in (bench.keeper.run(), bench.keeper.watch_node())]
    await bench.settle(20.0)
    tasks.append(spawn(insist(), "other program"))
    before = len(bench.api.calls)
    await bench.settle(60.0)
    assert 1 <= bench.api.calls[before:].count(("PATCH", f"{path}/status")) <= 10
    for task in tasks:
        task.cancel()


async def test_concurrent_status_write_is_overwritten(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    bench = NodeHarness(tmp_path)
    path = "/api/v1/nodes/node-1"
    tasks = [spawn(work, "keeper") for work in (bench.keeper.run(), bench.keeper.watch_node())]
    await bench.settle(1.0)
    node, patch = bench.api.objects[path], bench.api.patch

    async def late(to: str, body: Any) -> Any:
        monkeypatch.undo()
        bench.api.put(path, {**node, "status": {**node["status"], "addresses": []}})
        return await patch(to, body)

    monkeypatch.setattr(bench.api, "patch", late)
    for _ in range(2):
        bench.clock.advance(bench.keeper._settings.node_status_report_frequency)
        await settled()
    assert bench.api.objects[path]["status"]["addresses"] == node["status"]["addresses"]
    for task in tasks:
        task.cancel()


async def test_extended_resources_become_allocatable(tmp_path: Path) -> None:
    bench = NodeHarness(tmp_path)
    tasks = [spawn(work, "keeper") for work in (bench.keeper.run(), bench.keeper.watch_node())]
    await bench.settle(1.0)
    for amount in ("4", "3", None):
        await bench.api.patch("/api/v1/nodes/node-1/status", {"status": {"capacity": {"example.com/dongle": amount}}})
        await bench.settle(1.0)
        status = bench.api.objects["/api/v1/nodes/node-1"]["status"]
        assert [status[part].get("example.com/dongle") for part in ("capacity", "allocatable")] == [amount] * 2
        assert bench.state.allocatable.get("example.com/dongle") == amount
    for task in tasks:
        task.cancel()


async def test_reregistration_keeps_foreign_fields(tmp_path: Path) -> None:
    bench = NodeHarness(tmp_path)
    bench.api.put(
        "/api/v1/nodes/node-1",
        {"kind": "Node", "metadata": {"name": "node-1", "labels": {"mine": "yes"}}, "spec": {"taints": [{"key": "t"}]}},
    )
    tasks = [spawn(work, "keeper") for work in (bench.keeper.run(), bench.keeper.watch_node())]
    await bench.settle(1.0)
    node = bench.api.objects["/api/v1/nodes/node-1"]
    assert node["metadata"]["labels"]["mine"] == "yes"
    assert node["metadata"]["labels"]["kubernetes.io/hostname"] == "node-1"
    assert node["status"]["nodeInfo"]["kubeletVersion"].startswith("v1.37")
    assert node["status"]["nodeInfo"]["runningInUserNamespace"] is False
    assert bench.state.taints == [{"key": "t"}]
    for task in tasks:
        task.cancel()


async def test_reboot_and_cordon_emit_events(tmp_path: Path) -> None:
    bench = NodeHarness(tmp_path)
    known = {"kind": "Node", "metadata": {"name": "node-1"}, "spec": {}, "status": {"nodeInfo": {"bootID": "earlier"}}}
    bench.api.put("/api/v1/nodes/node-1", known)
    tasks = [spawn(work, "keeper") for work in (bench.keeper.run(), bench.keeper.watch_node())]
    await bench.settle(1.0)
    assert bench.events.seen.count(("Warning", "Rebooted", "Node node-1 has been rebooted, boot id: boot")) == 1
    for is_cordoned in (True, None):
        await bench.api.patch("/api/v1/nodes/node-1", {"spec": {"unschedulable": is_cordoned}})
        await bench.settle(1.0)
    assert bench.events.seen[-2:] == [
        ("Normal", reason, f"Node node-1 status is now: {reason}")
        for reason in ("NodeNotSchedulable", "NodeSchedulable")
    ]
    for task in tasks:
        task.cancel()


@pytest.mark.parametrize(
    ("users", "is_inside"),
    [("         0          0 4294967295\n", False), ("0 1000 1\n1 100000 65536\n", True), ("", False)],
)
def test_a_machine_knows_whether_its_root_is_the_hosts(tmp_path: Path, users: str, is_inside: bool) -> None:
    (tmp_path / "self").mkdir()
    (tmp_path / "self/uid_map").write_text(users)
    assert read_machine_info(tmp_path, tmp_path, tmp_path).in_user_namespace is is_inside


async def test_pod_cidr_is_sent_after_runtime_recovers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """containerd can make its network configuration from it, and has none until then."""
    monkeypatch.setattr(network, "setup_pod_network", AsyncMock())
    bench = NodeHarness(tmp_path)
    bench.api.put("/api/v1/nodes/node-1", {"metadata": {"name": "node-1"}, "spec": {"podCIDR": "10.244.1.0/24"}})
    bench.runtime.fail["set_pod_cidr"] = "down"
    tasks = [spawn(work, "keeper") for work in (bench.keeper.run(), bench.keeper.reconcile_network())]
    await bench.settle()
    bench.runtime.fail.clear()
    await bench.settle(70.0)
    for task in tasks:
        task.cancel()
    assert bench.runtime.calls.count("set_pod_cidr 10.244.1.0/24") == 2


@pytest.mark.parametrize(
    ("error", "reads"), [(TimeoutError(), 0), (StatusError(429, "", "busy"), 0), (StatusError(409, "", "changed"), 1)]
)
async def test_busy_server_causes_no_lease_refetch(error: Exception, reads: int) -> None:
    api, clock = FakeApi(), ManualClock(1000.0)
    lease = NodeLease(api, clock, "node-1", 40)
    await lease.renew("uid")
    with patch.object(api, "replace", side_effect=error) as put, patch.object(api, "get", wraps=api.get) as get:
        renewing = spawn(lease.run(lambda: "uid"), "renewing")
        await settled()
        clock.advance(0.3)
        await settled()
        renewing.cancel()
    assert (put.call_count, get.call_count) == (2, reads)
