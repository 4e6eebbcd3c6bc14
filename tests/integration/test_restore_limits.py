"""A worker's backup that understates its size does not fill another node's disk. With the real restic, on a tmpfs."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from skiff.__main__ import root
from skiff.backup import rehearsal
from skiff.node.config import node_state
from skiff.node.sandbox import volume_access
from skiff.operations import inventory
from skiff.repository.catalog import IMAGES, NodeBackup, VolumeBackup
from skiff.repository.disk_reserve import NoSpaceError
from skiff.repository.repository import Backups
from skiff.repository.restic import RepositoryAccess, Restic
from skiff.volumes.agent.receiver import Receiver
from skiff.volumes.agent.volumes import Session
from tests.support.restic_repository import create_repository
from tests.support.storage_agents import StorageHost

pytestmark = [pytest.mark.slow, pytest.mark.root, pytest.mark.skipif(not shutil.which("restic"), reason="needs restic")]
PASSWORD = f"skiff-worker:w:{'0' * 64}"
DISK_BYTES, DISK_INODES = 20 << 20, 2000
#: These fit on the disk, but not above its reserve.
LARGE, MANY = (1, 19 << 20), (1930, 0)


@pytest.fixture
def host(tmp_path: Path) -> Iterator[StorageHost]:
    (disk := tmp_path / "a").mkdir()
    options = f"size={DISK_BYTES},nr_inodes={DISK_INODES}"
    subprocess.run(["mount", "-t", "tmpfs", "-o", options, "tmpfs", disk], check=True)
    host = StorageHost(disk)
    node_state.update(host.layout, cluster_id="ours")
    yield host
    subprocess.run(["umount", disk], check=True)


def forge(directory: Path, files: int, size: int) -> tuple[RepositoryAccess, VolumeBackup]:
    """Backs up the volume pvc-1 as the worker w, and says that it is of node a, and has one byte."""
    for name in ("pvc-1", IMAGES):
        (directory / "source" / name).mkdir(parents=True)
    for index in range(files):
        (directory / f"source/pvc-1/{index}").write_bytes(b"x" * size)
    create_repository(directory / "repository/worker-w", PASSWORD)
    restic = Restic(RepositoryAccess(str(directory / "repository/worker-w"), PASSWORD), None, print)
    snapshot, _ = restic.backup(directory / "source", ["pvc-1"], "w", [])
    saved = VolumeBackup(snapshot=snapshot, allocated_bytes=1, apparent_bytes=1)
    backup = NodeBackup(node="a", cluster_id="ours", time=1, volumes={"pvc-1": "shop/data"}, stored={"pvc-1": saved})
    restic.backup(directory / "source", [IMAGES], "a", backup.tags())
    return restic.access, saved


def is_clean(host: StorageHost) -> bool:
    free = os.statvfs(host.layout.state)
    return free.f_bavail > 0.9 * free.f_blocks and free.f_favail > 0.9 * DISK_INODES


@pytest.mark.parametrize("content", [LARGE, MANY])
def test_a_restore_through_the_coordinator(tmp_path: Path, host: StorageHost, content: tuple[int, int]) -> None:
    access, saved = forge(tmp_path, *content)
    with ExitStack() as cleanup:
        with pytest.raises(NoSpaceError):
            Receiver(Session(host.layout, Mock(), cleanup)).extract("pvc-1", access, "pvc-1", saved)
        assert is_clean(host)


def test_a_restore_with_the_workers_password(
    tmp_path: Path, host: StorageHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    [backup] = Backups([forge(tmp_path, *LARGE)[0]], print).list()
    monkeypatch.setattr(inventory, "call_api", lambda *_: [])
    flags = f"--state-dir={host.layout.state}", f"--repository={tmp_path}/repository", f"--backup={backup.id}"
    done = CliRunner().invoke(root, ["restore", "volumes", *flags], env={"RESTIC_PASSWORD": PASSWORD})
    assert (done.exit_code, "is getting too full" in done.output) == (3, True), done.output
    assert is_clean(host)


def test_a_volume_that_does_not_fit_is_verified_as_a_stream(tmp_path: Path, host: StorageHost) -> None:
    access, _ = forge(tmp_path, *LARGE)
    backups, lines = Backups([access], print), list[str]()
    result = rehearsal.verify(host.layout, backups, backups.list()[0].id, None, lines.append)
    assert "is getting too full" not in " ".join(lines)
    assert (result.problems, result.verified) == ([], {"pvc-1"})
    assert is_clean(host)


def test_restic_is_ended_while_it_runs(tmp_path: Path, host: StorageHost, monkeypatch: pytest.MonkeyPatch) -> None:
    start, script = volume_access.start, f'head -c {LARGE[1]} /dev/zero > "$0/large"; sleep 60; rm "$0/large"'

    def start_endless(command: list[str], confinement: volume_access.Confinement, **options: object) -> object:
        is_restore = any(word.startswith("--target=") for word in command)
        return start(
            ["sh", "-c", script, str(confinement.targets[0])] if is_restore else command, confinement, **options
        )

    monkeypatch.setattr(volume_access, "start", start_endless)
    access = RepositoryAccess(str(tmp_path / "repository"), PASSWORD)
    with ExitStack() as cleanup, pytest.raises(NoSpaceError):
        Receiver(Session(host.layout, Mock(), cleanup)).extract("pvc-1", access, "pvc-1", VolumeBackup(snapshot="1"))
    assert is_clean(host)
