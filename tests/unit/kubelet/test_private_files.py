"""Other users of the host can read only these of the kubelet's files."""

from __future__ import annotations

import stat
from pathlib import Path

from kubelet.run import restrict_volume_dirs


def test_pod_files_are_private(tmp_path: Path) -> None:
    restrict_volume_dirs(tmp_path / "kubelet")
    for directory in ("pods", "plugins"):
        assert stat.S_IMODE((tmp_path / "kubelet" / directory).stat().st_mode) == 0o750


def test_open_directory_permissions_are_tightened(tmp_path: Path) -> None:
    (tmp_path / "pods").mkdir(mode=0o755)
    restrict_volume_dirs(tmp_path)
    assert stat.S_IMODE((tmp_path / "pods").stat().st_mode) == 0o750
