"""The unit that starts a cluster at boot."""

from __future__ import annotations

import asyncio
import re
import shlex
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from click.testing import CliRunner

from skiff.cluster_import import activation, import_phases
from skiff.commands import addons, backup_schedule, volumes
from skiff.errors import CommandError
from skiff.lifecycle import revision_sync, startup, teardown
from skiff.lifecycle.upgrade import NodeUpgrade
from skiff.node import workflow
from skiff.node.config import settings
from skiff.node.config.cluster_values import ClusterValues, Revision
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import preflight, reboot, storage_checks, systemd
from skiff.node.membership import etcd_exposure, node_versions, quorum_recovery
from skiff.node.supervisor import launch, status, unit_membership
from tests.support.quick_clock import QuickClock


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="systemd-analyze is not installed")
@pytest.mark.parametrize("state", ["/var/lib/skiff", "/srv/100% my $clusters/one"])
def test_systemd_accepts_the_unit(state: str, tmp_path: Path) -> None:
    layout = Layout.of(Path(state))
    systemd.install(layout, tmp_path)
    verified = subprocess.run(
        ["systemd-analyze", "verify", tmp_path / systemd.UNIT], capture_output=True, text=True, check=False
    )
    assert (verified.returncode, verified.stderr) == (0, "")
    assert systemd.is_installed(layout, tmp_path)
    assert systemd.uninstall(layout, tmp_path)
    assert not list(tmp_path.iterdir())


def test_the_unit_of_another_cluster_stays(tmp_path: Path) -> None:
    first, second = Layout.of(Path("/srv/one")), Layout.of(Path("/srv/one-more"))
    systemd.install(second, tmp_path)
    with pytest.raises(CommandError, match="starts another cluster"):
        systemd.install(first, tmp_path)
    assert not systemd.uninstall(first, tmp_path)
    assert systemd.is_installed(second, tmp_path)
    systemd.install(second, tmp_path)  # an upgrade writes it again


def test_systemd_is_notified_of_readiness(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.bind(str(tmp_path / "notify"))
        monkeypatch.setenv(systemd.NOTIFY_SOCKET, str(tmp_path / "notify"))
        systemd.notify("READY=1")
        assert listener.recv(100) == b"READY=1"
    systemd.notify("READY=1")  # systemd has gone: no error


def test_the_unit_waits_for_the_data_disks(tmp_path: Path) -> None:
    layout = Layout.of(tmp_path / "my state")
    (line,) = re.findall("^RequiresMountsFor=(.*)", systemd.render_unit(layout), re.MULTILINE)
    assert {str(layout.etcd), str(layout.kubelet / "node-folders")} <= set(shlex.split(line))


@pytest.mark.parametrize(("python", "code"), [(sys.executable, 0), ("/moved/bin/python", 1), ("/bin/false", 1)])
def test_the_unit_explains_a_broken_python(python: str, code: int, tmp_path: Path) -> None:
    (line,) = re.findall("^ExecStartPre=(.*)", systemd.render_unit(Layout.of(tmp_path), python), re.MULTILINE)
    done = subprocess.run(shlex.split(line.replace("$$", "$")), capture_output=True, text=True, check=False)
    assert (done.returncode, "sudo make up" in done.stdout) == (code, code == 1)


@pytest.mark.parametrize(("python", "changes"), [(sys.executable, True), ("/mo ved/python", True), ("/bin/sh", False)])
def test_an_outdated_unit_is_rewritten_unless_another_installation_owns_it(
    python: str, changes: bool, tmp_path: Path
) -> None:
    layout, unit = Layout.of(tmp_path / "state"), tmp_path / systemd.UNIT
    unit.write_text(systemd.render_unit(layout, python).replace("RequiresMountsFor", "#"))
    assert systemd.refresh(layout, tmp_path) == changes
    assert (unit.read_text() == systemd.render_unit(layout)) == changes


@pytest.mark.parametrize(
    ("jobs", "stops_pods"),
    [("7 skiff.service restart running", False), ("7 skiff.service stop running", True), ("", True)],
)
def test_only_a_restart_of_the_unit_leaves_pods_running(
    jobs: str, stops_pods: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(systemd, "_query", lambda *_: jobs)
    monkeypatch.setattr(workflow, "run", run := Mock())
    teardown.stop_for_systemd(Layout.of(tmp_path), print)
    assert ("pods" in [phase.name for phase in run.call_args.args[0]]) == stops_pods


EARLIER_PYTHON = "/bin/sh"


@pytest.fixture
def earlier_node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Layout:
    """A stopped node whose unit starts another installation. Its supervisors start at once."""
    layout = Layout.of(tmp_path / "state")
    layout.run.mkdir(parents=True)
    (tmp_path / systemd.UNIT).write_text(systemd.render_unit(layout, EARLIER_PYTHON))
    started = status.ClusterStatus(supervisor_pid=0, started=1, processes=[])
    monkeypatch.setattr(systemd, "UNIT_DIRECTORY", tmp_path)
    for function in (systemd.is_installed, systemd.install, systemd.unit_python, systemd.other_installation):
        monkeypatch.setattr(function, "__defaults__", (tmp_path,))
    monkeypatch.setattr(systemd, "is_booted", lambda: True)
    monkeypatch.setattr(systemd, "_systemctl", Mock())
    monkeypatch.setattr(launch, "start_detached", lambda *_: status.write_json(layout.status, started))
    return layout


def test_a_stopped_node_starts_with_the_version_of_the_command(
    earlier_node: Layout, monkeypatch: pytest.MonkeyPatch
) -> None:
    started = []
    monkeypatch.setattr(systemd, "start", lambda wait: started.append(systemd.unit_python()))
    launch.start_supervisor(earlier_node, report := Mock())
    assert started == [Path(sys.executable)]
    assert f"instead of {EARLIER_PYTHON}, whose `skiff install` undoes this" in report.call_args.args[0]


async def test_the_unit_starts_the_version_that_has_reset_the_quorum_of_a_stopped_node(
    earlier_node: Layout, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(storage_checks, "check", Mock())
    monkeypatch.setattr(launch, "replace_supervisor", AsyncMock())
    monkeypatch.setattr(quorum_recovery, "_check_peers_unreachable", AsyncMock())
    monkeypatch.setattr(quorum_recovery, "_await_leader", AsyncMock())
    node = ClusterSettings(node_name="a", node_ip="192.0.2.1", pods=False)
    await quorum_recovery.force_new_cluster(node, earlier_node, QuickClock(), print)
    assert systemd.unit_python() == Path(sys.executable)


async def test_the_unit_keeps_its_version_until_the_new_components_run(earlier_node: Layout) -> None:
    await launch.replace_supervisor(earlier_node, QuickClock())
    assert systemd.unit_python() == Path(EARLIER_PYTHON)


def test_the_supervisors_own_commands_leave_the_unit_alone(
    earlier_node: Layout, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(launch, "is_supervised", lambda _: True)
    launch.switch_unit(earlier_node, print)
    assert systemd.unit_python() == Path(EARLIER_PYTHON)


async def test_the_unit_keeps_its_version_while_an_upgrade_can_roll_back(earlier_node: Layout) -> None:
    await NodeUpgrade([], earlier_node, QuickClock(), print).run(AsyncMock())
    assert systemd.unit_python() == Path(EARLIER_PYTHON)


@pytest.mark.parametrize(("version", "python"), [("this", sys.executable), ("", EARLIER_PYTHON)])
def test_the_unit_starts_the_version_that_has_recorded_its_protections(
    earlier_node: Layout, monkeypatch: pytest.MonkeyPatch, version: str, python: str
) -> None:
    monkeypatch.setattr(node_versions, "running_version", lambda _: version)
    workflow.run([phase for phase in startup.UP if phase.name == "record-protections"], Mock(layout=earlier_node))
    assert systemd.unit_python() == Path(python)


def test_a_unit_of_another_version_is_a_problem_and_prevents_a_reboot(
    earlier_node: Layout, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(systemd, "manages", lambda _: True)
    monkeypatch.setattr(systemd, "call", lambda *_: "enabled")
    monkeypatch.setattr(status, "command_line", lambda _: [sys.executable])
    monkeypatch.setattr(unit_membership, "_service_running", lambda _: systemd.UNIT)
    monkeypatch.setattr(unit_membership, "_daemons", lambda _: [])
    [finding] = unit_membership.check(Mock(), earlier_node, Mock())
    assert (finding.ok, EARLIER_PYTHON in finding.detail) == (False, True)
    with pytest.raises(CommandError, match="starts another version"):
        reboot.check_starts_at_boot(earlier_node)
    launch.switch_unit(earlier_node, print)
    assert not list(unit_membership.check(Mock(), earlier_node, Mock()))


def run_supervisor_of(python: str, layout: Layout, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(launch, "supervisor_pid", lambda _: 1)
    monkeypatch.setattr(status, "command_line", lambda _: [python, *launch.supervisor_command(layout)[1:]])
    monkeypatch.setattr(launch, "replace_supervisor", Mock(side_effect=AssertionError("it switches the version")))


@pytest.mark.parametrize(
    "command",
    ["backup schedule files", "token create", "node reset-quorum", "config sync", "addons", "volumes set-directory"],
)
def test_a_command_that_is_no_upgrade_does_not_replace_another_version(
    earlier_node: Layout, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    layout, node = earlier_node, ClusterSettings(node_name="a", node_ip="192.0.2.1", etcd_exposed=False)
    settings.save(layout.settings, node)
    run_supervisor_of(EARLIER_PYTHON, layout, monkeypatch)
    monkeypatch.setattr(backup_schedule, "require_control_plane", lambda _: (layout, node))
    monkeypatch.setattr(addons, "require_control_plane", lambda _: (layout, node))
    monkeypatch.setattr(preflight, "require_root", Mock())
    monkeypatch.setattr(startup, "start_node", Mock(side_effect=AssertionError("it switches the version")))
    monkeypatch.setattr(volumes, "_relocate", Mock(side_effect=AssertionError("it stops the node")))
    move = [str(layout.state / "disk"), f"--state-dir={layout.state}", "--yes"]
    revision = Revision(number=1, values=ClusterValues(history=600))
    commands: dict[str, Callable[[], object]] = {
        "backup schedule files": lambda: CliRunner().invoke(backup_schedule.files, "--keep 99", catch_exceptions=False),
        "token create": lambda: asyncio.run(etcd_exposure.expose(layout, QuickClock(), print)),
        "node reset-quorum": lambda: asyncio.run(quorum_recovery.force_new_cluster(node, layout, QuickClock(), print)),
        "config sync": lambda: revision_sync._catch_up(node, revision, layout, print),
        "addons": lambda: CliRunner().invoke(addons.disable, "dns", catch_exceptions=False),
        "volumes set-directory": lambda: CliRunner().invoke(volumes.set_directory, move, catch_exceptions=False),
    }
    with pytest.raises(CommandError, match="runs another version"):
        commands[command]()
    assert settings.require(layout) == node


def test_the_activation_of_an_import_does_not_replace_another_version(
    earlier_node: Layout, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = ClusterSettings(node_name="a", node_ip="192.0.2.1", import_pending=True)
    settings.save(earlier_node.settings, node)
    run_supervisor_of(EARLIER_PYTHON, earlier_node, monkeypatch)
    monkeypatch.setattr(activation, "check_pod_cidr", Mock())
    monkeypatch.setattr(startup, "start_node", Mock(side_effect=AssertionError("it switches the version")))
    with pytest.raises(CommandError, match="runs another version"):
        import_phases.activate(earlier_node, True, print)
    assert settings.require(earlier_node) == node


@pytest.mark.parametrize("python", [sys.executable, "/removed/bin/python"])
def test_any_command_may_replace_this_version_or_a_removed_one(
    earlier_node: Layout, monkeypatch: pytest.MonkeyPatch, python: str
) -> None:
    run_supervisor_of(python, earlier_node, monkeypatch)
    launch.require_this_version(earlier_node)
