"""Which pods go through Multus, and how they leave the bundled network when Multus cannot help."""

import json
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from component_base.rpc import RpcError
from contracts.cni_chaining import BUNDLED_FILE, CHAINED_FILE, MULTUS_FILE, NETWORKS_ANNOTATION
from cri_shim import linux_syscalls
from cri_shim.cni import CniClient, CniError, load_pod_networks
from cri_shim.records import SandboxRecord
from cri_shim.runtime_service import RuntimeService
from cri_shim.sandboxes import sandboxes
from cri_shim.settings import ShimSettings
from cri_shim.shim_context import SandboxContainerStore, ShimContext
from skiff_pb.cri import runtime_pb2 as cri

REQUEST = {NETWORKS_ANNOTATION: "lan"}


def write(path: Path, *types: str) -> None:
    path.write_text(json.dumps({"name": types[0], "plugins": [{"type": plugin} for plugin in types]}))


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    write(tmp_path / BUNDLED_FILE, "bridge")
    write(tmp_path / CHAINED_FILE, "bridge", "istio-cni")
    write(tmp_path / MULTUS_FILE, "multus-shim")
    return tmp_path


def last_plugin(directory: Path, annotations: dict[str, str]) -> str:
    return str(load_pod_networks(str(directory), annotations)[0].plugins[-1]["type"])


def test_only_pods_that_request_networks_depend_on_multus(directory: Path) -> None:
    assert (last_plugin(directory, REQUEST), last_plugin(directory, {})) == ("multus-shim", "istio-cni")
    (directory / MULTUS_FILE).unlink()
    assert last_plugin(directory, {}) == "istio-cni"
    with pytest.raises(CniError):
        last_plugin(directory, REQUEST)


def test_with_another_provider_all_pods_use_the_first_file(tmp_path: Path) -> None:
    write(tmp_path / "00-multus.conflist", "multus")
    write(tmp_path / "10-calico.conflist", "calico")
    assert last_plugin(tmp_path, {}) == "multus"


def test_a_file_in_another_encoding_loads(tmp_path: Path) -> None:
    (tmp_path / "10-calico.conf").write_bytes('{"name": "k8s", "type": "calico", "note": "Büro"}'.encode("latin-1"))
    assert last_plugin(tmp_path, {}) == "calico"


@pytest.mark.parametrize(("installed", "is_ready"), [("bridge", True), ("istio-cni", False)])
async def test_a_missing_chained_plugin_leaves_the_node_ready(directory: Path, installed: str, is_ready: bool) -> None:
    (directory / installed).touch(0o755)
    traits = Mock(recursive_read_only=False, user_namespaces=False)
    shim = ShimContext(ShimSettings(cni_conf_dir=str(directory)), traits, Mock(), CniClient([str(directory)]))
    response = await RuntimeService(AsyncMock(shim=shim)).status(cri.StatusRequest(), Mock())
    assert {item.type: item.status for item in response.status.conditions}["NetworkReady"] == is_ready


@pytest.mark.parametrize("multus_error", [None, CniError("it was uninstalled")])
async def test_the_bundled_network_is_left_whatever_multus_does(
    directory: Path, monkeypatch: pytest.MonkeyPatch, multus_error: CniError | None
) -> None:
    cni, backend = Mock(CniClient), AsyncMock()
    cni.add.return_value = {"ips": [{"address": "10.244.0.2/24"}]}

    async def create(record: SandboxRecord, _config: cri.PodSandboxConfig) -> None:
        record.id, record.netns = "s", str(directory / "netns")

    backend.create = create
    monkeypatch.setattr(sandboxes, "sandbox_files", Mock())
    monkeypatch.setattr(sandboxes, "send_gratuitous_arp", AsyncMock())
    monkeypatch.setattr(linux_syscalls, "remove_namespace", Mock())
    shim = ShimContext(ShimSettings(cni_conf_dir=str(directory)), Mock(), SandboxContainerStore(AsyncMock()), cni)
    lifecycle = sandboxes.SandboxLifecycle(shim, backend)
    await lifecycle.run(cri.PodSandboxConfig(metadata=cri.PodSandboxMetadata(name="web"), annotations=REQUEST), "")

    cni.delete.side_effect = [multus_error, CniError("iptables is busy"), multus_error, None]
    with pytest.raises(RpcError, match="iptables is busy"):
        await lifecycle.stop("s")
    await lifecycle.stop("s")
    assert [call.args[0].name for call in cni.delete.await_args_list] == ["multus-shim", "bridge"] * 2
