"""The unit that starts a cluster at boot."""

from __future__ import annotations

import shutil
import socket
import subprocess
from pathlib import Path

import pytest

from skiff.cluster.config.settings import Layout, SettingsError
from skiff.cluster.host import systemd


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
    with pytest.raises(SettingsError, match="starts another cluster"):
        systemd.install(first, tmp_path)
    assert not systemd.uninstall(first, tmp_path)
    assert systemd.is_installed(second, tmp_path)
    systemd.install(second, tmp_path)  # an upgrade writes it again


def test_systemd_hears_that_the_cluster_is_ready(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.bind(str(tmp_path / "notify"))
        monkeypatch.setenv(systemd.NOTIFY_SOCKET, str(tmp_path / "notify"))
        systemd.notify("READY=1")
        assert listener.recv(100) == b"READY=1"
    systemd.notify("READY=1")  # systemd has gone: no error
