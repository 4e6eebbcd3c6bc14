"""Files that skiff has written survive a power loss. XFS, unlike ext4, does not flush a file when it is renamed."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.cluster import need

pytestmark = pytest.mark.slow
SCRIPT = """
truncate -s 320M image; mkfs.xfs -q image; mkdir disk; mount -o loop image disk
"$0" -c "$1" old
sync -f disk
"$0" -c "$1" new
xfs_io -f -c 'pwrite -q 0 1' -c fsync disk/unrelated
xfs_io -x -c shutdown disk
umount disk; mount -o loop image disk
cat disk/$2
"""
WRITERS = {
    ".kube/config": "from skiff.node.config.user_kubeconfig import write\n"
    "write(Path('disk/.kube/config'), {'current-context': sys.argv[1]})",
    ".claims/pvc-new": "from kubelet.volumes.local_path_store import *\n"
    "LocalPathVolumeStore(Path('disk')).record_claim('pvc-' + sys.argv[1], ClaimRecord('shop', sys.argv[1]))",
}


@pytest.mark.root
@pytest.mark.parametrize("file", WRITERS)
def test_the_new_content_survives(tmp_path: Path, file: str) -> None:
    need(os.geteuid() == 0 and bool(shutil.which("mkfs.xfs")), "a loop disk needs root and xfsprogs")
    writer = f"import sys; from pathlib import Path\n{WRITERS[file]}"
    command = ["unshare", "--mount", "sh", "-ec", SCRIPT, sys.executable, writer, file]
    try:
        assert b"new" in subprocess.check_output(command, cwd=tmp_path)
    finally:
        (tmp_path / "image").unlink()
