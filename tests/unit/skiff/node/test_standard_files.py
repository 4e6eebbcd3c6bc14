"""Standard paths are used only where they are free, and only skiff's own files are removed from them."""

import tomllib
from pathlib import Path
from typing import Any

import pytest

from contracts.cni_chaining import CHAINED_FILE, MULTUS_FILE, PUBLISHED_FILE
from cri_shim.entry import CRI_PLUGIN, containerd_config
from skiff.errors import CommandError
from skiff.node.config import component_processes, containerd_drop_ins, standard_paths
from skiff.node.config.rootless import INSIDE_VARIABLE
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import directories, interoperability, network, node_file_removal, standard_files
from skiff.node.supervisor import cni_switch


@pytest.fixture(autouse=True)
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    root = tmp_path / "host"
    root.mkdir()
    for name, value in vars(standard_paths).items():
        if isinstance(value, Path):
            monkeypatch.setattr(standard_paths, name, root / value.relative_to("/"))
    monkeypatch.setattr(standard_files, "_share_netns_directory", lambda: None)
    monkeypatch.setattr(standard_files, "DEFAULT_STATE", tmp_path / "default")
    return root


@pytest.fixture
def layout(tmp_path: Path) -> Layout:
    return Layout.of(tmp_path / "default")


def up(layout: Layout, **settings: Any) -> dict[str, str]:
    """Returns the kubelet's flags."""
    node = ClusterSettings(node_name="n", **{"standard_paths_by_default": True, **settings})
    standard_files.check(node, None, layout, is_running=False)
    layout.kubelet.mkdir(parents=True, exist_ok=True)
    standard_files.install(node, layout, pytest.fail)
    return dict(flag[2:].split("=", 1) for flag in component_processes.kubelet(node, layout).argv[3:])


def delete(layout: Layout) -> None:
    standard_files.release(layout)
    node_file_removal.remove(layout)
    standard_files.keep_foreign_kubelet_entries(layout, print)
    standard_files.remove_directories(layout)


def write(path: Path, text: str = "theirs") -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


def test_new_node_uses_standard_paths_and_leaves_nothing(layout: Layout, host: Path) -> None:
    flags = up(layout, standard_containerd_socket=True)
    assert flags["root-dir"] == str(standard_paths.KUBELET)
    assert flags["pod-manifest-path"] == str(standard_paths.STATIC_PODS)
    for name in ("volumes-dir", "cert-dir"):
        assert not Path(flags[name]).is_relative_to(standard_paths.KUBELET.resolve()), "`kubeadm reset` empties it"
    write(standard_paths.KUBELET / "pods/uid/file")
    assert up(layout, standard_containerd_socket=True) == flags
    delete(layout)
    assert [*host.iterdir(), *layout.state.iterdir()] == []


def test_existing_nodes_and_other_state_directories_must_opt_in(layout: Layout, host: Path, tmp_path: Path) -> None:
    up(layout, standard_paths_by_default=False)  # it joins an older cluster
    write(layout.kubelet / "pods/uid/file")
    volume = write(layout.default_volumes / "file")
    for node in (layout, Layout.of(tmp_path / "other")):
        assert up(node)["root-dir"] == str(node.kubelet)
    assert list(host.iterdir()) == []
    up(layout, standard_paths=True)
    assert (standard_paths.KUBELET / "pods/uid/file").exists()
    assert volume.exists()
    assert Path(up(layout, standard_paths=False)["root-dir"], "pods/uid/file").exists()
    assert not standard_paths.KUBELET.exists()


def test_second_node_neither_takes_nor_frees_the_paths_of_the_first(layout: Layout, tmp_path: Path) -> None:
    up(layout)
    other = Layout.of(tmp_path / "other")
    assert up(other, standard_paths=True)["root-dir"] == str(other.kubelet_root)
    delete(other)
    assert standard_paths.KUBELET.resolve() == layout.kubelet_root
    assert str(layout.cri_socket) in standard_paths.CRICTL_CONFIG.read_text()


def test_users_files_survive_deletion(layout: Layout) -> None:
    up(layout)
    paths = standard_paths.STATIC_PODS / "web.yaml", standard_paths.KUBELET / "seccomp/a", standard_paths.CRICTL_CONFIG
    for path in (*paths, standard_paths.KUBELET / "pods/uid/token"):
        write(path)
    up(layout)
    delete(layout)
    assert {path.read_text() for path in paths} == {"theirs"}
    assert not (standard_paths.KUBELET / "pods").exists()


@pytest.mark.parametrize("through_our_link", [False, True])
def test_kubeadms_node_is_left_alone(layout: Layout, through_our_link: bool) -> None:
    if through_our_link:  # a power loss leaves it
        up(layout)
    paths = [write(standard_paths.KUBELET / name) for name in ("kubeadm-flags.env", "pods/uid/data")]
    flags = up(layout)
    assert Path(flags["root-dir"]).resolve() != standard_paths.KUBELET.resolve()
    assert "pod-manifest-path" not in flags
    delete(layout)
    assert all(path.exists() for path in paths)


def test_empty_kubelet_directory_is_used_and_put_back(layout: Layout) -> None:
    standard_paths.KUBELET.mkdir(parents=True)
    assert up(layout)["root-dir"] == str(standard_paths.KUBELET)
    delete(layout)
    assert standard_paths.KUBELET.is_dir()


def test_settings_that_cannot_work_are_rejected(layout: Layout) -> None:
    write(standard_paths.CONTAINERD_SOCKET)
    with pytest.raises(CommandError, match="another containerd"):
        up(layout, standard_containerd_socket=True)
    node = ClusterSettings(node_name="n", extra_config={"kubelet.root-dir": "/data"})
    standard_files.check(node, node, layout, is_running=True)
    with pytest.raises(CommandError, match="--standard-paths"):
        standard_files.check(node, None, layout, is_running=False)


@pytest.mark.parametrize(
    ("file", "disabled", "warning"),
    [
        ("10-flannel.conflist", (), "is ignored"),
        ("10-flannel.conflist", ("cni",), ""),
        ("87-podman-bridge.conflist", (), ""),
        ("87-podman-bridge.conflist", ("cni",), "another container engine"),
        ("README", ("cni",), "NotReady"),
    ],
)
def test_cni_warnings(layout: Layout, file: str, disabled: tuple[str, ...], warning: str) -> None:
    write(standard_paths.CNI_CONF / file)
    findings = interoperability.inspect(ClusterSettings(node_name="n", disabled_addons=disabled), layout)
    assert [warning in finding.detail for finding in findings] == ([True] if warning else [])


def test_drop_ins_are_merged_key_by_key(layout: Layout) -> None:
    table = f'[plugins."{CRI_PLUGIN}".containerd.runtimes.runsc]\n'
    write(layout.containerd_drop_ins / "1.toml", table + 'runtime_type = "old"\nlist = [{a = 1.5, b = true}]')
    write(layout.containerd_drop_ins / "2.toml", table + 'runtime_type = "new"')
    text = containerd_drop_ins.apply(containerd_config("/r", "/s", "/socket", cri_plugin=True), layout)
    cri = tomllib.loads(text)["plugins"][CRI_PLUGIN]
    assert cri["sandbox_image"] == "skiff.local/pause:1"
    assert cri["containerd"]["runtimes"] == {
        "runsc": {"runtime_type": "new", "list": [{"a": 1.5, "b": True}]},
        "runc": {"runtime_type": "io.containerd.runc.v2"},
    }


@pytest.mark.parametrize("text", ["[", 'root = "/x"', 'grpc.address = "/x"', "grpc = 1", "version = 3"])
def test_bad_drop_in_is_named(layout: Layout, text: str) -> None:
    write(layout.containerd_drop_ins / "bad.toml", text)
    with pytest.raises(CommandError, match=r"bad\.toml: "):
        containerd_drop_ins.apply(containerd_config("/r", "/s", "/socket"), layout)


def test_drop_in_that_other_users_can_edit_is_rejected(layout: Layout) -> None:
    write(layout.containerd_drop_ins / "a.toml", "").chmod(0o666)
    with pytest.raises(CommandError, match="writable by other users"):
        directories.check_containerd_drop_ins(ClusterSettings(node_name="n"), layout)


def test_host_paths_of_node_agents_do_not_count_as_another_kubelet(layout: Layout) -> None:
    flags = up(layout)
    token = write(layout.kubelet_root / "pods/uid/token")
    (standard_paths.KUBELET / "pki").mkdir()
    (standard_paths.KUBELET / "memory_manager_state").touch()
    (standard_paths.STATIC_PODS.parent / "kubelet.conf").mkdir()
    assert up(layout) == flags
    delete(layout)
    assert not token.exists()


def test_a_rootless_node_leaves_the_hosts_opt_alone(
    layout: Layout, host: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(INSIDE_VARIABLE, "/home/ann/cluster")
    up(layout)
    assert standard_paths.CNI_CONF.is_dir()
    assert not (host / "opt").exists()


def test_cni_chaining_needs_standard_paths_that_only_root_can_write(layout: Layout, tmp_path: Path) -> None:
    with pytest.raises(CommandError, match="--standard-paths"):
        up(Layout.of(tmp_path / "other"), cni_chaining=True)
    standard_paths.CNI_BIN.mkdir(parents=True)
    standard_paths.CNI_BIN.chmod(0o777)
    with pytest.raises(CommandError, match="writable by other users"):
        up(layout, cni_chaining=True)


@pytest.mark.parametrize("settings", [{}, {"cni_chaining": True, "disabled_addons": ("cni",)}])
def test_ending_cni_chaining_removes_only_this_nodes_files(
    layout: Layout, monkeypatch: pytest.MonkeyPatch, settings: dict[str, Any]
) -> None:
    node = ClusterSettings(node_name="n", **settings)
    monkeypatch.setattr(network, "remove_bridge", lambda _layout: None)
    published, multus = (write(standard_paths.CNI_CONF / name) for name in (PUBLISHED_FILE, "00-multus.conf"))
    layout.cni_configuration.mkdir(parents=True)
    cni_switch.prepare_kubelet_start(node, layout)
    assert published.exists(), "another node's"
    for name in (CHAINED_FILE, MULTUS_FILE):
        write(layout.cni_configuration / name)
    cni_switch.prepare_kubelet_start(node, layout)
    assert [*standard_paths.CNI_CONF.iterdir(), *layout.cni_configuration.iterdir()] == [multus]
