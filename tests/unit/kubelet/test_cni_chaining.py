"""What the kubelet takes from the shared CNI directory, and how it treats pods that request networks."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from contracts.cni_chaining import BUNDLED_FILE, CHAINED_FILE, MULTUS_FILE, NETWORKS_ANNOTATION, PUBLISHED_FILE
from kubelet.cni_chaining import RELOAD_SECONDS, CniChaining
from kubelet.node.network import render_cni_config
from tests.support.manual_clock import ManualClock
from tests.unit.kubelet.harness import KubeletHarness

ISTIO = {"type": "istio-cni", "name": "istio-cni"}
THICK = {"cniVersion": "0.3.1", "name": "multus-cni-network", "type": "multus-shim"}
THICK_ON_SKIFF = THICK | {"clusterNetwork": f"/host/etc/cni/net.d/{PUBLISHED_FILE}"}
LATIN_1 = '{"name": "Büro"}'.encode("latin-1")
CALICO = {"cniVersion": "0.3.1", "name": "k8s-pod-network", "plugins": [{"type": "calico"}]}


def thin(delegate: Any) -> dict[str, Any]:
    return {
        "cniVersion": "1.0.0",
        "name": "multus-cni-network",
        "plugins": [{"type": "multus", "delegates": [delegate]}],
    }


def read(path: Path) -> Any:
    return json.loads(path.read_text())


class Node:
    def __init__(self, directory: Path, clock: ManualClock) -> None:
        self.private, self.shared = directory / "private", directory / "shared"
        self.private.mkdir()
        self.shared.mkdir()
        self.published = self.shared / PUBLISHED_FILE
        self.clock = clock
        self.warnings: list[str] = []
        self.chaining = CniChaining(self.private, self.shared, clock, self.warnings.append)
        self.assign("10.244.0.0/24")

    def assign(self, cidr: str) -> None:
        (self.private / BUNDLED_FILE).write_text(render_cni_config([cidr], Path("/leases")))

    async def install(self, name: str, config: Any) -> None:
        (self.shared / name).write_text(json.dumps(config))
        await self.chaining.sync()
        self.clock.advance(RELOAD_SECONDS)

    async def append(self, plugin: Any) -> None:
        await self.chaining.sync()
        config = read(self.published)
        await self.install(PUBLISHED_FILE, config | {"plugins": [*config["plugins"], plugin]})


@pytest.fixture
def node(tmp_path: Path) -> Node:
    return Node(tmp_path, ManualClock())


@pytest.mark.parametrize(
    ("name", "config"),
    [
        ("00-calico.conflist", CALICO),
        ("00-multus.conflist", thin(CALICO)),
        ("00-multus.conf", THICK | {"clusterNetwork": "/host/etc/cni/net.d/10-calico.conflist"}),
        ("00-multus.conf.new", THICK_ON_SKIFF),
        ("00-multus.conf", {"plugins": [7]}),
        ("00-multus.conf", []),
    ],
)
async def test_leftovers_have_no_effect(node: Node, name: str, config: Any) -> None:
    await node.install(name, config)
    assert not node.chaining.has_multus
    assert sorted(path.name for path in node.private.iterdir()) == [CHAINED_FILE, BUNDLED_FILE]
    assert read(node.private / CHAINED_FILE) == read(node.published) == read(node.private / BUNDLED_FILE)
    assert min(node.shared.iterdir()) == node.published, "installers extend the first file"


async def test_a_new_pod_cidr_keeps_chained_plugins_and_reaches_the_thin_plugin(node: Node) -> None:
    await node.chaining.sync()
    await node.install("00-multus.conflist", thin(read(node.published)))
    await node.append(ISTIO)
    node.assign("10.244.7.0/24")
    await node.chaining.sync()
    chained = read(node.private / CHAINED_FILE)
    assert chained["plugins"] == [*read(node.private / BUNDLED_FILE)["plugins"], ISTIO]
    assert read(node.published) == chained
    assert read(node.private / MULTUS_FILE) == thin(chained)


async def test_a_leftover_in_another_encoding_does_not_hide_multus(node: Node) -> None:
    (node.shared / "00-multus-old.conf").write_bytes(LATIN_1)
    await node.install("00-multus.conf", THICK_ON_SKIFF)
    assert node.chaining.has_multus


@pytest.mark.parametrize("content", [b'{"plugins": [', LATIN_1, b'{"plugins": [{"type": "/opt/cni/bin/tuning"}]}'])
async def test_a_damaged_file_is_reported_once_and_drops_no_plugin(node: Node, content: bytes) -> None:
    await node.append(ISTIO)
    node.published.write_bytes(content)
    for _ in range(2):
        await node.chaining.sync()
    assert read(node.private / CHAINED_FILE)["plugins"][-1] == ISTIO
    assert node.published.read_bytes() == content
    assert len(node.warnings) == 1
    node.published.unlink()
    await node.chaining.sync()
    assert read(node.private / CHAINED_FILE) == read(node.published) == read(node.private / BUNDLED_FILE)


async def test_the_runtime_has_multus_before_the_first_pod_and_after_the_last(node: Node) -> None:
    (node.shared / "00-multus.conf").write_text(json.dumps(THICK_ON_SKIFF))
    await node.chaining.sync()
    observed = [(node.chaining.has_multus, (node.private / MULTUS_FILE).exists())]
    node.clock.advance(RELOAD_SECONDS)
    (node.shared / "00-multus.conf").unlink()
    for _ in range(3):
        observed.append((node.chaining.has_multus, (node.private / MULTUS_FILE).exists()))
        await node.chaining.sync()
    assert observed == [(False, True), (True, True), (False, True), (False, False)]


def request_network(bench: KubeletHarness, node: Node, networks: str = "lan", **spec: Any) -> str:
    bench.agent.settings = replace(bench.agent.settings, cni_conf_dir=node.private)
    containers = [{"name": "a", "image": "a:1"}]
    return bench.api.pod("web", {"containers": containers, **spec}, annotations={NETWORKS_ANNOTATION: networks})


async def test_a_pod_waits_for_multus(bench: KubeletHarness, node: Node) -> None:
    bench.agent.cni_chaining = node.chaining
    path = request_network(bench, node)
    await bench.until(lambda: "FailedCreatePodSandBox" in bench.events.reasons)
    assert bench.runtime.calls == []
    await node.install("00-multus.conf", THICK_ON_SKIFF)
    await bench.until(lambda: bench.phase(path) == "Running")


@pytest.mark.parametrize(("networks", "spec"), [("[ ]", {}), ("", {}), ("lan", {"hostNetwork": True})])
async def test_other_pods_do_not_wait(bench: KubeletHarness, node: Node, networks: str, spec: dict[str, Any]) -> None:
    bench.agent.cni_chaining = node.chaining
    path = request_network(bench, node, networks, **spec)
    await bench.until(lambda: bench.phase(path) == "Running")


async def test_without_chaining_the_pod_starts_with_a_warning(bench: KubeletHarness, node: Node) -> None:
    path = request_network(bench, node)
    await bench.until(lambda: bench.phase(path) == "Running")
    assert bench.events.seen[0][:2] == ("Warning", "NetworkNotAttached")
