"""--reserved-memory, from the command to the kubelet's settings and the health check."""

from pathlib import Path

import msgspec
import pytest

from apimachinery.quantity import Quantity
from contracts import system_oom
from kubelet.settings import flags, from_flags
from skiff.health import memory
from skiff.node.addons.bootstrap_manifests import cluster_settings
from skiff.node.config import component_processes, reserved_memory, rootless, settings
from skiff.node.config.settings import ClusterSettings
from skiff.node.host.preflight import Finding
from skiff.node.membership.token_discovery import worker_settings
from tests.support.manual_clock import ManualClock
from tests.unit.skiff.commands.test_config_file import Node
from tests.unit.skiff.commands.test_config_file import node as node


@pytest.fixture(autouse=True)
def small_host(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reserved_memory, "host_bytes", lambda: 994 << 20)


def reserved(node: Node, resource: str = "memory") -> str:
    planned = {process.name: process.argv for process in component_processes.processes(node.saved, node.layout)}
    arguments = [argument for argument in planned["kubelet"] if argument.startswith("--")]
    return str(Quantity.parse(from_flags(flags().parse(arguments), "n").reserved.get(resource, "0")))


def findings(node: Node, now: float = 0) -> list[Finding]:
    return list(memory.check(node.saved, node.layout, ManualClock(now)))


def test_new_root_nodes_reserve_by_role(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    node.up("")
    assert (reserved(node), findings(node)) == ("688Mi", [])
    settings.save(node.layout.settings, worker_settings(cluster_settings(node.saved)["data"], "https://a:6443", "w"))
    assert reserved(node) == "496Mi"
    monkeypatch.setenv(rootless.INSIDE_VARIABLE, "/state")
    assert (reserved(node), findings(node)) == ("0", [])


@pytest.mark.parametrize(("choice", "mebibytes"), [("auto", 48), ("0", 48), ("700Mi", 60), ("0.5Gi", 0)])
def test_added_apiserver_workers_get_what_the_reservation_leaves(node: Node, choice: str, mebibytes: int) -> None:
    node.up("", f"--reserved-memory={choice}")
    planned = {process.name: process.argv for process in component_processes.processes(node.saved, node.layout)}
    assert f"--autoscaled-workers-memory={mebibytes}" in planned["apiserver"]


@pytest.mark.parametrize(("choice", "result"), [("auto", "688Mi"), ("0", "0"), ("0.5Gi", "512Mi")])
def test_an_existing_node_gets_advice_until_its_owner_decides(node: Node, choice: str, result: str) -> None:
    settings.save(node.layout.settings, ClusterSettings(node_name="old"))
    node.up("")
    [advice] = findings(node)
    assert (reserved(node), advice.is_note) == ("0", True)
    node.up("", f"--reserved-memory={choice}")
    node.up("")
    assert (reserved(node), findings(node)) == (result, [])


def test_removing_the_key_returns_to_the_default(node: Node) -> None:
    node.up("reserved-memory: '0'")
    assert reserved(node) == "0"
    node.up("metrics: host")
    assert reserved(node) == "688Mi"


@pytest.mark.parametrize("value", ["", "much", "-1Gi", "512", "512m", "900Mi"])
def test_bad_sizes_are_rejected(node: Node, value: str) -> None:
    assert "--reserved-memory" in node.up("", f"--reserved-memory={value}", code=2)
    assert not node.layout.settings.exists()


@pytest.mark.parametrize("value", ["auto", "700Mi"])
def test_pods_keep_some_memory_on_a_smaller_host(node: Node, monkeypatch: pytest.MonkeyPatch, value: str) -> None:
    node.up("", f"--reserved-memory={value}")
    monkeypatch.setattr(reserved_memory, "host_bytes", lambda: 512 << 20)
    assert reserved(node) == "256Mi"


def test_the_kubelets_own_settings_are_kept(node: Node, tmp_path: Path) -> None:
    header = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
    (file := tmp_path / "kubelet.yaml").write_text(header + "kubeReserved: {cpu: 100m}")
    node.up("", f"--extra-config=kubelet.config={file}")
    assert (reserved(node), reserved(node, "cpu")) == ("688Mi", "100m")
    file.write_text(header + "kubeReserved: {memory: 200Mi}")
    assert reserved(node) == "200Mi"
    node.up("", "--extra-config=", "--extra-config=kubelet.system-reserved=memory=300Mi")
    assert reserved(node) == "300Mi"
    assert "remove one" in node.up("", "--reserved-memory=500Mi", "--dry-run", code=1)


@pytest.mark.parametrize(("hours", "statuses"), [(0.5, ["problem"]), (2, ["warning"]), (25, []), (-9600, [])])
def test_a_kill_is_a_problem_and_then_a_note(node: Node, hours: float, statuses: list[str]) -> None:
    node.up("")
    node.layout.kubelet_root.mkdir(exist_ok=True)
    record = system_oom.OomRecord("boot", 1, (system_oom.OomKill("sshd", 7, 1e9),))
    (node.layout.kubelet_root / system_oom.FILE).write_bytes(msgspec.json.encode(record))
    assert [finding.status for finding in findings(node, 1e9 + hours * 3600)] == statuses
