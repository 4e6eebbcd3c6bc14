"""`skiff certs renew` on a control plane node whose apiserver does not respond."""

from __future__ import annotations

import signal
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from component_base.clock import SystemClock
from skiff.__main__ import root
from skiff.node.config import settings, user_kubeconfig
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.supervisor import launch, status
from skiff.pki import certificates
from tests.support.full_disk import no_space_for
from tests.support.manual_clock import ManualClock

#: Nothing listens there.
WANTED = ClusterSettings(node_name="n1", node_ip="127.0.0.1", server="https://127.0.0.1:1")


def test_renewal_works_without_apiserver(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    layout = Layout.of(tmp_path)
    layout.run.mkdir()
    settings.save(layout.settings, WANTED)
    long_ago = ManualClock(SystemClock().now() - 320 * 86_400)
    certificates.ensure(WANTED, layout, long_ago)
    context = tmp_path / "config"
    monkeypatch.setenv("KUBECONFIG", str(context))
    admin = user_kubeconfig.read(layout.admin_kubeconfig) or {}
    chosen = [{"name": "skiff", "context": {"cluster": "skiff", "user": "skiff", "namespace": "shop"}}]
    user_kubeconfig.write(context, {**admin, "contexts": chosen, "current-context": "work"})
    reads = f"--kubeconfig={layout.kubeconfigs / 'scheduler.conf'}"
    argv = [sys.executable, "-c", "import time; time.sleep(300)", reads]
    monkeypatch.setattr(launch, "supervisor_pid", lambda _: 2**22 + 1)  # no process can have it
    with subprocess.Popen(argv) as scheduler:
        try:
            process = status.ProcessStatus(name="scheduler", pid=scheduler.pid, argv=argv)
            status.write_json(layout.status, status.ClusterStatus(supervisor_pid=1, started=0, processes=[process]))
            done = CliRunner().invoke(root, ["certs", "renew", "--due", f"--state-dir={tmp_path}"])
            assert done.exit_code == 0
            assert "Restarted with new certificates: scheduler" in done.stdout
            assert scheduler.wait(60) == -signal.SIGTERM
            new, theirs = (user_kubeconfig.read(path) or {} for path in (layout.admin_kubeconfig, context))
            assert theirs["users"] == new["users"] != admin["users"], "kubectl goes on, too"
            assert (theirs["current-context"], theirs["contexts"]) == ("work", chosen)
        finally:
            scheduler.kill()


def test_renewal_interrupted_after_key_is_completed(tmp_path: Path) -> None:
    layout = Layout.of(tmp_path)
    certificates.ensure(WANTED, layout, SystemClock())
    earlier = (layout.pki / "apiserver.crt").read_bytes()
    certificates.ensure(WANTED, layout, SystemClock(), renew=True)
    (layout.pki / "apiserver.crt").write_bytes(earlier)
    assert certificates.ensure(WANTED, layout, SystemClock()) == ["apiserver"]


@pytest.mark.slow
def test_services_start_again_also_if_the_renewal_was_interrupted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No file is due any more, but the services go on with what they have read, until that ends."""
    layout = Layout.of(tmp_path)
    settings.save(layout.settings, WANTED)
    certificates.ensure(WANTED, layout, ManualClock(SystemClock().now() - 320 * 86_400))
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "config"))
    restart = Mock(side_effect=[KeyboardInterrupt, [], []])
    monkeypatch.setattr(launch, "restart_kubeconfig_users", restart)
    for _ in range(3):
        CliRunner().invoke(root, ["certs", "renew", "--due", f"--state-dir={tmp_path}"])
    assert ["scheduler.conf" in call.args[1] for call in restart.call_args_list] == [True, True, False]


@pytest.mark.slow
def test_kubeconfig_write_is_retried_without_renewal(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Or else all services would start again each day."""
    layout, context = Layout.of(tmp_path), tmp_path / "config"
    settings.save(layout.settings, WANTED)
    certificates.ensure(WANTED, layout, ManualClock(SystemClock().now() - 320 * 86_400))
    monkeypatch.setenv("KUBECONFIG", str(context))
    context.write_bytes(layout.admin_kubeconfig.read_bytes())
    with no_space_for(context):
        restart = Mock(return_value=[])
        monkeypatch.setattr(launch, "restart_kubeconfig_users", restart)
        each_day = ["certs", "renew", "--due", f"--state-dir={tmp_path}"]
        days = [CliRunner().invoke(root, each_day) for _ in range(2)]
        assert ["scheduler.conf" in call.args[1] for call in restart.call_args_list] == [True, False]
        assert all(day.exit_code == 1 and str(context) in day.stderr for day in days)
    assert CliRunner().invoke(root, each_day).exit_code == 0
    new, theirs = (user_kubeconfig.read(path) or {} for path in (layout.admin_kubeconfig, context))
    assert theirs["users"] == new["users"]
    with no_space_for(context):
        assert CliRunner().invoke(root, each_day).exit_code == 0, "a file that is up to date is left alone"
