"""Which copy of a program a node runs, and what it says about those that do not work. Scripts stand in for programs."""

import os
import runpy
import shutil
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace

import pytest

from component_base import host_programs, subprocesses
from component_base.clock import SystemClock
from component_base.host_programs import REQUIREMENTS, Feature
from kube_proxy.entry import HTTP_PROXY_CONFIG
from kubelet.entry import CNI_PLUGINS
from skiff.errors import CommandError
from skiff.health import components
from skiff.node.config import component_processes
from skiff.node.config.component_processes import NFTABLES_PORTMAP, RUNTIME_RECORD
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import (
    created_resources,
    executables,
    kernel_probes,
    program_probes,
    program_selection,
    requirements,
    selinux,
)
from skiff.node.host.preflight import Finding
from skiff.node.host.program_choice import Source
from skiff.node.host.program_probes import State
from skiff.node.host.program_selection import Selector

NODE = ClusterSettings(node_name="a")
DENIED = "echo 'cannot open configuration: Permission denied' >&2; exit 1"
BROKEN = "echo 'error while loading shared libraries' >&2; exit 127"
KILLED = "kill -KILL $$"
PLUGIN = """echo '{"supportedVersions":["0.3.1","0.4.0"]}'"""


@dataclass
class FakeHost:
    root: Path
    layout: Layout

    def put(self, where: str, name: str, script: str) -> str:
        """Writes a program. `where` is "host", or the version of skiff that brings it."""
        directory = self.root / where / ("bin" if where == "host" else "programs/bin")
        path = directory.parent / name if name.startswith("cni/") else directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        (self.root / where / "VERSION").touch()
        path.write_text(f"#!/bin/sh\n{script}\n")
        path.chmod(0o755)
        return str(path)

    def put_plugins(self, where: str, script: str = PLUGIN) -> None:
        for plugin in CNI_PLUGINS:
            self.put(where, f"cni/{plugin}", script)

    def apply(self, node: ClusterSettings = NODE) -> list[str]:
        messages: list[str] = []
        program_selection.apply(node, self.layout, messages.append)
        return messages

    def runs(self, name: str) -> str:
        """Returns "host" or the version of skiff whose program a search of $PATH finds."""
        return Path(shutil.which(name) or "/").resolve().relative_to(self.root).parts[0]


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeHost:
    monkeypatch.setenv("PATH", str(tmp_path / "host/bin"))
    monkeypatch.setattr(executables, "host_search_path", lambda: str(tmp_path / "host/bin"))
    monkeypatch.setattr(host_programs, "BUNDLE", tmp_path / "v1/programs")
    monkeypatch.setattr(host_programs, "package_manager", lambda: "dnf")
    monkeypatch.setattr(component_processes, "CNI_DIRECTORIES", (tmp_path / "host/cni",))
    monkeypatch.setattr(program_probes.privileges, "can_mount", lambda: False)  # type: ignore[attr-defined]
    monkeypatch.setattr(kernel_probes, "BRIDGE_SYSCTLS", tmp_path)
    (tmp_path / "state").mkdir()
    return FakeHost(tmp_path, Layout.of(tmp_path / "state"))


@pytest.mark.parametrize(
    ("script", "state", "source"),
    [
        ("echo restic 0.14.0", State.OK, Source.HOST),
        (None, State.OK, Source.BUNDLED),
        ("echo restic 0.13.1", State.OK, Source.BUNDLED),
        (DENIED, State.DENIED, Source.HOST),
        (BROKEN, State.BROKEN, Source.HOST),
        (KILLED, State.UNKNOWN, Source.HOST),
        ("echo 'fork: Cannot allocate memory'; exit 1", State.UNKNOWN, Source.HOST),
    ],
)
def test_only_a_missing_or_old_program_is_replaced(
    script: str | None, state: State, source: Source, host: FakeHost
) -> None:
    host.put("v1", "restic", "echo restic 0.19.1")
    if script:
        host.put("host", "restic", script)
    choice = Selector(NODE, host.layout).choose("restic")
    assert (choice.result.state, choice.source) == (state, source)


@pytest.mark.parametrize(
    ("failure", "source"),
    [
        ("echo 'unknown keyword lua-load'; exit 1", "v1"),
        (DENIED, "host"),
        ("echo \"regex '^/' jit compilation failed.\"; exit 1", "host"),
    ],
)
def test_haproxy_is_judged_by_our_configuration(failure: str, source: str, host: FakeHost) -> None:
    host.put("v1", "haproxy", "echo HAProxy version 2.6.12")
    host.put("host", "haproxy", f'[ "$1" = -v ] && echo HAProxy version 3.2.1 && exit; {failure}')
    host.apply()
    assert host.runs("haproxy") == source


@pytest.mark.parametrize("name", ["haproxy", "nft", "ip", "cni"])
def test_this_machines_programs_accept_the_samples(name: str) -> None:
    path = program_selection.host_path(name)
    if path is None:
        pytest.skip(f"{name} is not installed")
    for v6 in (False, True):
        assert program_probes.probe(REQUIREMENTS[name], path, v6).error == ""


def test_a_passing_failure_keeps_the_previous_choice(host: FakeHost) -> None:
    host.put("v1", "restic", "echo restic 0.19.1")
    host.put("host", "restic", "echo restic 0.11.0")
    assert "too old; 0.14 or newer is required" in host.apply()[0]
    host.put("host", "restic", KILLED)
    assert (host.apply(), host.runs("restic")) == ([], "v1")
    host.put("host", "restic", "echo restic 0.18.0")
    assert (host.apply(), host.runs("restic")) == (["restic: using the host's"], "host")


@pytest.mark.parametrize(
    ("hosts", "ours", "source"), [("1.1.5", "1.4.1", "v1"), ("1.3.6", "1.4.1", "host"), ("1.1.5", "1.2.0", "host")]
)
def test_a_runc_with_known_escapes_is_replaced_by_one_without(
    hosts: str, ours: str, source: str, host: FakeHost
) -> None:
    host.put("host", "runc", f"echo runc version {hosts}")
    host.put("v1", "runc", f"echo runc version {ours}")
    host.apply()
    assert host.runs("runc") == source


def test_running_containers_find_runc_after_an_upgrade(host: FakeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    host.put("v1", "runc", "echo runc version 1.4.1")
    host.apply()
    path_of_a_shim = os.environ["PATH"]
    record = (host.layout.programs / RUNTIME_RECORD).read_text()
    new = host.put("v2", "runc", "echo runc version 1.4.2")
    monkeypatch.setattr(host_programs, "BUNDLE", host.root / "v2/programs")
    assert host.apply() == []
    shutil.rmtree(host.root / "v1")
    assert os.path.realpath(shutil.which("runc", path=path_of_a_shim) or "") == new
    assert (host.layout.programs / RUNTIME_RECORD).read_text() != record, "containerd restarts"


def test_a_node_never_moves_to_an_older_containerd(host: FakeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    for where, version in (("v0", "2.0.5"), ("v1", "2.1.9")):
        host.put(where, "containerd", f"echo containerd example.com/containerd/v2 {version}")
        host.put(where, program_selection.SHIM, "true")
    host.apply()
    program_selection.admit_containerd(host.layout)

    host.put("host", "containerd", "echo containerd 1.7.24")
    host.put("host", program_selection.SHIM, "true")
    host.apply()
    assert host.runs("containerd") == host.runs(program_selection.SHIM) == "v1"

    monkeypatch.setattr(host_programs, "BUNDLE", host.root / "v0/programs")  # skiff is rolled back
    host.apply()
    assert host.runs("containerd") == host.runs(program_selection.SHIM) == "v1"

    monkeypatch.setattr(host_programs, "BUNDLE", host.root / "none")  # a clone takes over
    host.apply()
    assert host.runs("containerd") == host.runs(program_selection.SHIM) == "v1"

    shutil.rmtree(host.root / "v1")
    host.apply()
    with pytest.raises(OSError, match=r"containerd 2\.1\.9 has written this node's state"):
        program_selection.admit_containerd(host.layout)

    host.put("host", "containerd", "echo containerd 2.1.0")  # patch releases share their format
    host.apply()
    assert host.runs("containerd") == host.runs(program_selection.SHIM) == "host"


@pytest.mark.parametrize(
    ("iptables", "hosts_plugins", "source", "backend"),
    [
        ("echo iptables v1.8.9", PLUGIN, "host", "iptables"),
        (None, PLUGIN, "v1", "nftables"),
        (None, f"echo portmap v1.8.0; {PLUGIN}", "v1", "nftables"),
        (None, f"echo portmap v1.9.0; {PLUGIN}", "host", "nftables"),
        (DENIED, PLUGIN, "host", "iptables"),
        ("echo iptables v1.8.9", """echo '{"supportedVersions":["0.3.1"]}'""", "v1", "iptables"),
    ],
)
def test_host_ports_use_nftables_only_without_iptables(
    iptables: str | None, hosts_plugins: str, source: str, backend: str, host: FakeHost
) -> None:
    host.put_plugins("v1")
    host.put_plugins("host", hosts_plugins)
    if iptables:
        host.put("host", "iptables", iptables)
    host.apply()
    assert component_processes.cni_directory(host.layout).resolve().relative_to(host.root).parts[0] == source
    assert (host.layout.programs / NFTABLES_PORTMAP).exists() == (backend == "nftables")
    flags = component_processes.kubelet(NODE, host.layout).argv
    assert ("--cni-portmap-backend=nftables" in flags) == (backend == "nftables")


def test_the_owner_overrides_the_choice(host: FakeHost) -> None:
    host.put("host", "restic", "echo restic 0.18.0")
    host.put("v1", "restic", "echo restic 0.19.1")
    own = host.put("own", "restic", "echo restic 0.20.0")
    for value, source in (("bundled", "v1"), (own, "own"), ("host", "host")):
        node = ClusterSettings(node_name="a", programs=(f"restic={value}",))
        requirements.require_overrides(node, host.layout, ())
        host.apply(node)
        assert host.runs("restic") == source


def test_an_override_that_does_not_work_is_rejected_only_when_it_is_new(host: FakeHost) -> None:
    writable = host.put("own", "restic", "echo restic 0.20.0")
    os.chmod(writable, 0o777)
    for value, error in (("bundled", "not found"), ("/nonexistent", "not found"), (writable, "chmod")):
        node = ClusterSettings(node_name="a", programs=(f"restic={value}",))
        with pytest.raises(CommandError, match=f"^--program: .*{error}"):
            requirements.require_overrides(node, host.layout, ())
        requirements.require_overrides(node, host.layout, node.programs)
        host.apply(node)
        assert shutil.which("restic") is None


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_root_runs_no_program_from_another_users_state_directory(host: FakeHost) -> None:
    host.layout.programs.mkdir()
    assert executables.search_path(host.layout).startswith(str(host.layout.programs))
    os.chown(host.layout.state, 1000, 1000)
    assert str(host.layout.programs) not in executables.search_path(host.layout)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_a_node_that_root_has_started_in_a_users_directory_runs_its_selected_programs(host: FakeHost) -> None:
    host.put("host", "restic", "echo restic 0.9.0")
    host.put("v1", "restic", "echo restic 0.18.0")
    os.chown(host.layout.state, 1000, 1000)
    created_resources.add(host.layout, created_resources.NODE, "a")
    host.apply()
    assert (host.runs("restic"), host.layout.state.stat().st_uid) == ("v1", 1000)
    assert not Selector(NODE, host.layout).is_pending("restic")

    os.chown(host.layout.programs, 1000, 1000)
    assert "do not run; run `chown root" in host.apply()[-1]
    assert host.runs("restic") == "host"
    assert Selector(NODE, host.layout).is_pending("restic")


def test_the_search_path_has_sbin_and_drops_the_previous_versions_directories(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "/var/lib/skiff/skiff-programs:/usr/bin:.:/opt/skiff-cluster/1/programs/bin")
    assert executables.host_search_path() == "/usr/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/sbin"


def test_everything_essential_is_named_at_once(host: FakeHost) -> None:
    for name in ("nsenter", "setpriv", "mount", "unshare"):
        host.put("host", name, "true")
    host.put("host", "containerd", "echo containerd 1.4.13")
    host.put("host", program_selection.SHIM, "true")
    host.put("host", "runc", BROKEN)
    with pytest.raises(CommandError) as raised:
        requirements.require(NODE, host.layout)
    lines = str(raised.value).replace(f"{host.root}/host", "").splitlines()
    assert [line for line in lines if "/etc/protocols" not in line] == [
        "this host lacks what a node needs:",
        "  nft: not found; needed for every node",
        "  ip: not found; needed for every node",
        "  containerd: /bin/containerd 1.4.13: too old; 1.6 or newer is required; "
        "needed for pods, unless they run on Docker",
        "  runc: /bin/runc: error while loading shared libraries; needed for pods, unless they run on Docker",
        "  CNI plugins: not found; needed for pods",
        "Nothing was changed. To go on:",
        "  run `sudo dnf install containernetworking-plugins iproute nftables`",
        "  install a newer version, or use skiff's .deb or tarball, which brings one",
        "  repair or reinstall /bin/runc",
    ]
    assert list(host.layout.state.iterdir()) == []


def test_what_one_feature_needs_is_only_a_note(host: FakeHost) -> None:
    findings = {finding.subject: finding for finding in requirements.inspect_all(NODE, host.layout)}
    assert (findings["haproxy"].status, findings["haproxy"].is_note) == ("warning", True)
    assert findings["haproxy"].hint == "run `sudo dnf install haproxy`"
    assert findings["runc"].status == "problem"
    assert "haproxy" not in {finding.subject for finding in requirements.check_essential(NODE, host.layout)}


def test_a_node_needs_only_what_it_uses(host: FakeHost) -> None:
    def features(**settings: object) -> set[Feature]:
        return requirements.essential_features(ClusterSettings(node_name="a", **settings), host.layout)  # type: ignore[arg-type]

    assert features(pods=False) == {Feature.NODE}
    assert features(container_runtime="docker") == {Feature.NODE, Feature.PODS, Feature.POD_NETWORK}
    assert features() - features(extra_config={"cri_shim.snapshotter": "native"}) == {Feature.OVERLAYFS}


def test_doctor_says_that_selinux_does_not_confine_pods(host: FakeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(selinux, "FILESYSTEM", host.root)
    (host.root / "enforce").write_text("1")
    [finding] = [finding for finding in requirements.inspect_all(NODE, host.layout) if finding.subject == "SELinux"]
    assert (finding.status, finding.detail) == ("warning", "enforcing, but pods are not confined by it")


def test_a_command_without_a_node_uses_the_bundled_restic_instead_of_an_old_one(host: FakeHost) -> None:
    host.put("host", "restic", "echo restic 0.11.0")
    with pytest.raises(OSError, match=r"restic 0\.11\.0: too old; 0\.14"):
        program_selection.command_for("restic")
    bundled = host.put("v1", "restic", "echo restic 0.19.1")
    assert program_selection.command_for("restic") == bundled


def test_the_release_brings_exactly_the_programs_that_the_table_says() -> None:
    release = SimpleNamespace(**runpy.run_path(str(Path(__file__).parents[4] / "tools/release/programs.py")))
    bundled = {name for name, row in REQUIREMENTS.items() if row.is_bundled}
    assert {*release.EXECUTABLES.split(), "cni", "runc"} == bundled
    assert set(CNI_PLUGINS) <= set(release.CNI_PLUGINS.split())
    for arch in ("amd64", "arm64"):
        assert {pin.name for pin in release.read_pins(arch)} == set(" ".join(release.PACKAGES.values()).split())


async def test_status_names_the_cause_of_a_haproxy_that_has_never_started(
    host: FakeHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def findings() -> list[object]:
        results = components.check_haproxy(NODE, host.layout, SystemClock())
        return [(item.status, item.detail) async for item in results if isinstance(item, Finding)]

    monkeypatch.setattr(components, "settle", lambda attempt, clock: attempt())
    path = host.put("host", "haproxy", "echo HAProxy version 2.4.22")
    assert await findings() == [], "there are no routes"
    host.layout.http_proxy.mkdir(parents=True)
    (host.layout.http_proxy / HTTP_PROXY_CONFIG).touch()
    detail = f"cannot start: {path} 2.4.22: too old; 2.6 or newer is required; needed for Ingresses and Gateways"
    assert await findings() == [("problem", detail)]


def test_our_nft_never_runs_next_to_one_that_is_too_old_for_our_rules(host: FakeHost) -> None:
    host.put("v1", "nft", "echo nftables v1.0.6")
    host.apply()
    assert host.runs("nft") == "v1"
    host.put("host", "nft", "echo nftables v0.9.8")
    for node in (NODE, ClusterSettings(node_name="a", programs=("nft=bundled",))):
        host.apply(node)
        assert host.runs("nft") == "host"
        with pytest.raises(CommandError, match="would break the host's firewall tools"):
            requirements.require(node, host.layout)


def test_a_program_that_may_not_be_executed_is_not_evaded(host: FakeHost) -> None:
    host.put("v1", "wg", "echo wireguard-tools v1.0")
    os.chmod(host.put("host", "wg", "echo wireguard-tools v1.0"), 0o644)
    assert Selector(NODE, host.layout).choose("wg").result.state is State.DENIED
    host.apply()
    with pytest.raises(PermissionError):
        subprocesses.run(["wg"])


def test_doctor_does_not_pass_a_copy_that_the_node_does_not_run_yet(host: FakeHost) -> None:
    host.put("v1", "zstd", "echo zstd 1.5.4")
    hosts = host.put("host", "zstd", "echo zstd 1.5.4")
    host.apply()
    os.unlink(hosts)
    assert requirements.inspect_program("zstd", NODE, host.layout).hint.startswith("run `skiff up`")
    host.apply()
    assert requirements.inspect_program("zstd", NODE, host.layout).ok


def test_chosen_cni_plugins_that_others_can_change_are_not_run(host: FakeHost) -> None:
    host.put_plugins("own")
    os.chmod(host.put("own", "cni/portmap", f"echo >{host.root}/ran"), 0o777)
    node = ClusterSettings(node_name="a", programs=(f"cni={host.root}/own/programs/cni",))
    with pytest.raises(CommandError, match="portmap"):
        requirements.require_overrides(node, host.layout, ())
    assert not (host.root / "ran").exists()
