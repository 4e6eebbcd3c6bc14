"""Single files, exclusions and host directories with the real restic; see test_repository_backups.py.

The reference is a description of the live files, and for archives GNU tar.
"""

import os
import shutil
import stat
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from click.testing import CliRunner

from component_base import mounting, privileges
from component_base.durability import write_private
from contracts.volumes import CLAIMS, VOLUMES
from skiff.__main__ import root
from skiff.backup import exclusions
from tests.integration.test_repository_backups import Node, node, while_read
from tests.support.file_trees import describe
from tests.support.restic_repository import flip_bit
from tests.unit.skiff.backup.fakes import persistent_volume
from tests.unit.skiff.backup.test_capture import pod

pytestmark = pytest.mark.slow
__all__ = ["node"]


def contents(tree: Path) -> dict[str, object]:
    return {
        str(path.relative_to(tree)): os.readlink(path) if path.is_symlink() else path.is_dir() or path.read_bytes()
        for path in tree.rglob("*")
    }


def write(tree: Path, text: str, *names: str) -> None:
    for name in names:
        write_private(tree / name, text.encode())


def to_stdout(node: Node, path: str) -> bytes:
    result = CliRunner().invoke(root, ["backup", "extract", "a/data", path, "-", f"--state-dir={node.layout.state}"])
    assert result.exit_code == 0, result.output
    return result.stdout_bytes


def test_files_are_as_of_the_pause(node: Node, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def change() -> None:
        (node.a / "gone").unlink()
        (node.a / "before").rename(node.a / "after")
        shutil.rmtree(node.a / "type")
        write(node.a, "new", "d/changed", "type", "d/odd\udcfe")

    write(node.a, "old", "gone", "before/x", "d/changed", "type/x", "still/[a]*\\ b", "d/odd\udcff", "still/-x\nü")
    (node.a / "d/link").symlink_to("../gone")
    (node.a / "empty").mkdir()
    node.pods = [pod("data", namespace="a")]
    while_read(monkeypatch, lambda: None, change)
    node.back_up()
    assert node.backups()[0].volumes[0].changes
    for directory in ("", "d", "still", "after", "empty"):
        node.skiff("backup", "extract", "a/data", directory, str(tmp_path / f"out-{directory}"))
        assert contents(tmp_path / f"out-{directory}") == contents(node.a / directory)
    assert [to_stdout(node, path) for path in ("/d/changed", "type", "still/[a]*\\ b")] == [b"new", b"new", b"old"]
    (tmp_path / "tar").mkdir()
    subprocess.run(["tar", "-x"], input=to_stdout(node, "d"), cwd=tmp_path / "tar", check=True)
    assert contents(tmp_path / "tar") == contents(node.a / "d")
    listed = node.skiff("backup", "files", "a/data").partition("PATH\n")[2]
    assert [line.split()[-1] for line in listed.splitlines()] == ["after/", "d/", "empty/", "still/", "type"]
    for path in ("gone", "before/x", "type/x", "d/link/x"):
        assert "has no" in node.skiff("backup", "extract", "a/data", path, str(tmp_path), code=1)


def test_extraction_overwrites_nothing_and_grants_nothing(node: Node, tmp_path: Path) -> None:
    def extract(path: str, target: str, *flags: str, code: int = 0) -> str:
        return node.skiff("backup", "extract", "a/data", path, str(tmp_path / target), *flags, code=code)

    (node.a / "d/small").chmod(0o6755)
    os.mkfifo(node.a / "d/fifo")
    (node.a / "d/outside").symlink_to(tmp_path / "mine")
    (node.a / "large").write_bytes(os.urandom(100_000))
    node.back_up()
    write(tmp_path, "mine", "mine")
    (tmp_path / "link").symlink_to("mine")
    assert "fifo" in extract("d", ".")
    assert sorted(os.listdir(tmp_path / "d")) == ["outside", "small"]
    assert stat.S_IMODE((tmp_path / "d/small").stat().st_mode) == 0o755
    before = describe(tmp_path)
    extract("d", ".", "--overwrite", code=1)
    extract("d", "mine", "--overwrite", code=1)
    extract("d/small", "mine", code=1)
    extract("d/small", "link", "--overwrite", code=1)
    extract("d/small", "missing/new", code=1)
    extract("d/outside", "new", code=1)
    extract("../pvc-b/d", "new", code=2)
    assert "no backup has the ID" in extract("d", "new", "--backup=ffffff", code=1)
    assert "lists a/data, b/data" in node.skiff("backup", "files", "a/typo", code=1)
    assert describe(tmp_path) == before
    extract("d/small", "mine", "--overwrite")
    assert (tmp_path / "mine").read_bytes() == (node.a / "d/small").read_bytes()
    before = describe(tmp_path)
    flip_bit(node.largest("data/*/*"))
    extract("large", "mine", "--overwrite", code=1)
    extract("", "new", code=1)
    assert describe(tmp_path) == before


def annotate(node: Node, annotations: dict[str, str]) -> None:
    api = node.cluster.api
    api.objects["persistentvolumeclaims"].clear()
    api.add(CLAIMS, {"metadata": {"namespace": "a", "name": "data", "uid": "1", "annotations": annotations}})
    if not node.cluster.volumes:
        api.add(VOLUMES, persistent_volume("pvc-a", "a/data", "a"))["spec"]["claimRef"]["uid"] = "1"


def test_a_restore_keeps_what_its_backup_has_excluded(node: Node) -> None:
    names = "file", "c[1]/x", "c[1]/.hidden", "c1/x", "d/c[1]/x", "pg/pg_wal/1"
    write(node.a, "old", *names, "pg/PG_VERSION")
    annotate(node, {exclusions.EXCLUDE_PATHS: "c[1], pg/pg_wal/, later/cache, file"})
    output = node.back_up()
    assert "part of the files of PostgreSQL" in output
    assert "excludes file, which is not a directory" in output
    assert "pg/pg_wal/" in node.skiff("backup", "show")
    assert "excludes c[1]/" in node.skiff("backup", "files", "a/data", "c[1]", code=1)
    annotate(node, {exclusions.EXCLUDE_PATHS: "d"})
    write(node.a, "new", *names, "later/cache/x")
    replaced = contents(node.a)
    assert "newer than the backup" in node.skiff("restore", "volumes", code=1)
    node.skiff("restore", "volumes", "--overwrite-volumes")
    kept = {name for name, content in contents(node.a).items() if content == b"new"}
    assert kept == {"c[1]/x", "c[1]/.hidden", "pg/pg_wal/1", "later/cache/x"}
    assert [contents(entry.path) for entry in node.store.trashed() if entry.volume == "pvc-a"] == [replaced]
    assert "comes back empty" in node.lose_and_restore()
    assert os.listdir(node.a / "c[1]") == []


def test_an_excluded_volume_is_never_emptied(node: Node) -> None:
    node.a.chmod(0o750)
    annotate(node, {exclusions.EXCLUDE: "true"})
    node.back_up()
    before = describe(node.a)
    node.skiff("restore", "volumes", "--overwrite-volumes")
    assert describe(node.a) == before
    assert "is empty, since it was excluded" in node.lose_and_restore(code=3)
    assert (os.listdir(node.a), stat.S_IMODE(node.a.stat().st_mode)) == ([], 0o750)


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    """A mount point. Its files are in the directory `device` next to it."""
    if not privileges.can_mount():
        pytest.skip("needs root")
    for name in ("device", "disk"):
        (tmp_path / name).mkdir()
    with ExitStack() as cleanup:
        mounting.mount(str(tmp_path / "device"), str(tmp_path / "disk"), "", mounting.MS_BIND)
        cleanup.callback(mounting.unmount, str(tmp_path / "disk"))
        yield tmp_path / "disk"


@pytest.mark.parametrize("name", ["app", "."])
def test_a_host_directory_is_restored_and_keeps_what_it_had(node: Node, disk: Path, name: str) -> None:
    skiff, directory = node.cluster.skiff, disk / name
    write(directory, "old", "file", "d/file", "d/cache/file")
    os.chown(directory, 70, 70)
    skiff(f"backup schedule set --include-path={directory} --exclude-path={directory}/d/cache")
    write(directory, "new", "d/cache/file")
    expected = describe(directory)
    write(directory, "new", "file", "d/file", "added")
    os.chown(directory, 0, 0)
    before = describe(disk)
    assert "needs confirmation" in skiff(f"restore directory {directory}", 1)
    for flags in ("--as=/etc", f"--as={node.layout.state}/x", f"--as={disk}/no/parent", f"{disk}/typo"):
        skiff(f"restore directory {directory} --yes {flags}", 1)
    assert describe(disk) == before
    output = skiff(f"restore directory {directory} --yes")
    [kept] = disk.glob(".skiff-replaced-*/files")
    assert str(kept) in output
    assert contents(kept) == {"file": b"new", "d": True, "d/file": b"new", "added": b"new"}
    shutil.rmtree(kept.parent)
    assert (describe(directory), directory.stat().st_uid) == (expected, 70)


def test_a_host_directory_needs_its_disk_and_its_real_path(node: Node, disk: Path) -> None:
    skiff, directory = node.cluster.skiff, disk / "app"
    write(disk, "saved", "app/file", "other/file")
    for path in ("/etc", disk / "typo", disk / "app/file", disk.parent, node.repository.parent, f"nowhere:{disk}"):
        skiff(f"backup schedule set --include-path={path}", 1)
    assert "hostPaths" not in node.cluster.schedule["spec"]
    skiff(f"backup schedule set --include-path={directory} --keep=1")
    shutil.rmtree(directory)
    directory.symlink_to("other")
    assert "now leads to" in node.back_up(code=3)
    assert "leads to" in skiff(f"restore directory {directory} --yes", 1)
    mounting.unmount(str(disk))
    directory.mkdir()
    assert "is not mounted" in node.back_up(code=3)
    assert "is not mounted" in skiff(f"restore directory {directory} --yes", 1)
    assert "is not mounted" in skiff(f"restore directory {directory} --as={disk}/copy --yes", 1)
    skiff(f"restore directory {directory} --accept-other-disk --yes")
    assert contents(disk) == {"app": True, "app/file": b"saved"}
