"""A history directory on a frozen filesystem holds up neither the apiserver's launcher nor a command."""

import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from component_base import responsive_directories, subprocesses
from skiff.commands import history_spool
from skiff.node.config import settings
from skiff.node.sandbox import ownership

pytestmark = pytest.mark.root


def test_a_frozen_history_directory_is_left_alone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    image, disk, layout = tmp_path / "image", tmp_path / "disk", settings.Layout.of(tmp_path / "state")
    flags = {"apiserver.history-dir": f"{disk}/history"}
    settings.save(layout.settings, settings.ClusterSettings(node_name="a", extra_config=flags))
    probes = []
    start = subprocesses.start

    def start_probe(command: list[str], **options: object) -> subprocesses.Process:
        probes.append(start(command, **options))
        return probes[-1]

    def back_up() -> None:
        with history_spool.recording(layout, "Backup", ""):
            pass

    subprocess.run(["mkfs.ext4", "-q", image, "8M"], check=True)
    subprocess.run(["mount", "-o", "loop,X-mount.mkdir", image, disk], check=True)
    with ThreadPoolExecutor() as threads:
        try:
            back_up()
            assert len(os.listdir(disk / "history")) == 1
            monkeypatch.setattr(subprocesses, "start", start_probe)
            monkeypatch.setattr(responsive_directories, "TIMEOUT_SECONDS", 0.1)
            subprocess.run(["fsfreeze", "--freeze", disk], check=True)
            assert "not responding" in str(
                threads.submit(ownership.transfer_history, disk / "history", 1).exception(30)
            )
            threads.submit(back_up).result(30)
        finally:
            subprocess.run(["fsfreeze", "--unfreeze", disk], check=False)
            for probe in probes:
                probe.wait()
            subprocess.run(["umount", "--lazy", disk], check=True)
