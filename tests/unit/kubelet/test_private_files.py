"""Other users of the host can read only these of the kubelet's files."""

from __future__ import annotations

import stat
from pathlib import Path

from kubelet.run import restrict_volume_dirs


def test_what_pods_hold_is_out_of_reach_for_other_users(tmp_path: Path) -> None:
    restrict_volume_dirs(tmp_path / "kubelet")
    for folder in ("pods", "plugins"):
        assert stat.S_IMODE((tmp_path / "kubelet" / folder).stat().st_mode) == 0o750


def test_a_folder_that_was_open_is_closed(tmp_path: Path) -> None:
    (tmp_path / "pods").mkdir(mode=0o755)
    restrict_volume_dirs(tmp_path)
    assert stat.S_IMODE((tmp_path / "pods").stat().st_mode) == 0o750
