"""Labs whose hosts are network namespaces: what needs none."""

from __future__ import annotations

import subprocess
import time
from pathlib import Path

import pytest

from component_base.processes import start_ticks
from skiff.node.config.settings import Layout
from skiff.node.supervisor import status
from skiff.node.supervisor.status import ClusterStatus, ProcessStatus
from tests.support.hosts.processes import cut_power
from tools.lab import machine
from tools.lab.machine import LabError


def test_stale_pid_files_kill_nothing(tmp_path: Path) -> None:
    layout = Layout.of(tmp_path)
    layout.http_proxy.mkdir(parents=True)
    service, other = (subprocess.Popen(["sleep", "60"], start_new_session=True) for _ in range(2))
    try:
        while not (status.command_line(service.pid) and status.command_line(other.pid)):
            time.sleep(0.001)  # the kernel writes it a moment after the program has started
        layout.supervisor_pid.write_text(str(other.pid))
        (layout.http_proxy / "pid").write_text(f"{other.pid} 1\n")
        noted = [
            ProcessStatus(name="etcd", pid=service.pid, argv=["sleep", "60"]),
            ProcessStatus(name="apiserver", pid=other.pid, argv=["apiserver"]),
        ]
        status.write_json(layout.status, ClusterStatus(supervisor_pid=other.pid, started=0, processes=noted))
        cut_power(tmp_path)
        assert service.wait(10) == -9
        assert start_ticks(other.pid), "it still runs"
    finally:
        for process in (service, other):
            process.kill()
            process.wait()


def test_one_command_at_a_time_changes_the_lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(machine, "LOCK", tmp_path / "lock")
    with machine.exclusive_lock(), pytest.raises(LabError, match="another command"), machine.exclusive_lock():
        pytest.fail("both run")
    with machine.exclusive_lock():
        pass
