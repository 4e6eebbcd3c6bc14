"""The files of records, when the disk is full or the host has lost its power."""

from pathlib import Path

import pytest

from component_base.rpc import RpcError
from cri_shim.records import ContainerRecord, ContainerRecordFiles, SandboxRecord
from tests.support.full_disk import no_space_for


async def test_a_full_disk_leaves_no_half_file(tmp_path: Path) -> None:
    files, directory = ContainerRecordFiles(str(tmp_path)), tmp_path / "records"
    assert files.read() == []
    with no_space_for(directory / "s.sandbox"), pytest.raises(RpcError, match="No space left on device"):
        await files.save(SandboxRecord(id="s", config=b""))
    assert list(directory.iterdir()) == []


async def test_partial_records_are_removed_at_startup(tmp_path: Path) -> None:
    files, directory = ContainerRecordFiles(str(tmp_path)), tmp_path / "records"
    files.read()
    whole = ContainerRecord(id="whole", sandbox_id="s", config=b"")
    await files.save(whole)
    (directory / "killed.part").write_bytes(b"x")
    (directory / "empty.sandbox").write_bytes(b"")
    assert files.has("whole")
    assert not files.has("killed")
    assert files.read() == [whole]
    assert [path.name for path in directory.iterdir()] == ["whole.container"]
