"""A namespace with very many volumes costs the others nothing of their backup."""

import hashlib
import json
import random
import subprocess
from base64 import b32encode
from http import HTTPStatus
from pathlib import Path
from unittest.mock import Mock

import msgspec
import pytest
from msgspec.structs import replace

from etcd_raft.front.server.backend import StoreLimits
from skiff.backup import volume_backup
from skiff.backup.node_backup import BackupRun, PartRequest
from skiff.operations.protocol import StorageRequest
from skiff.repository import catalog, manifests
from skiff.repository.catalog import Consistency, VolumeBackup
from skiff.repository.records import Record
from skiff.repository.relay.gateway import Gateway
from skiff.repository.restic import Restic
from skiff.repository.retention import RetentionPolicy, expired_manifests
from tests.unit.skiff.backup.fakes import FakeNode, manifest, saved_volume


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeNode:
    return FakeNode(tmp_path, monkeypatch)


def many_claims(count: int) -> dict[str, str]:
    """Returns PVCs with the longest names, which hardly compress, and then one of another namespace."""
    names = (b32encode(random.Random(number).randbytes(160)).decode().lower()[:253] for number in range(count))
    return {f"pvc-{number:036}": f"many/{name}" for number, name in enumerate(names)} | {"pvc-9": "wiki/pages"}


@pytest.mark.parametrize("run", ["1", ""], ids=["with a manifest", "for an earlier coordinator"])
def test_the_relay_accepts_the_last_snapshot(node: FakeNode, monkeypatch: pytest.MonkeyPatch, run: str) -> None:
    claims = many_claims(1500)
    saved = VolumeBackup(snapshot="a" * 64, changes="b" * 64, consistency=Consistency.CONSISTENT, group="c" * 40)
    saved = replace(saved, pause_seconds=0.123, allocated_bytes=4096, apparent_bytes=4096)
    monkeypatch.setattr(BackupRun, "_local_volumes", lambda *_: claims)
    monkeypatch.setattr(BackupRun, "_generation", lambda *_: 0)
    monkeypatch.setattr(BackupRun, "_store_volumes", lambda *_: dict.fromkeys(claims, saved))

    backup_run = BackupRun(node.config, node.layout, node.restic, PartRequest("ours", run=run), print)
    reported = backup_run.run()

    snapshot = {"time": "2026-01-01T00:00:00Z", "tree": "d" * 64, "tags": node.restic.listing[-1]["tags"]}
    content = json.dumps(snapshot).encode()
    gateway = Gateway(Mock(), Mock(decrypt=bytes), (), catalog.NODE_TAG, Mock())
    request = StorageRequest(0, "POST", f"/snapshots/{hashlib.sha256(content).hexdigest()}")
    assert gateway.handle(request, content)[0] == HTTPStatus.OK, gateway.error
    [listed] = node.parts
    assert listed.volume("pvc-9") == saved
    assert listed.defects == {"unlisted-volumes"}
    assert reported.stored.keys() == (claims if run else listed.stored).keys()
    [message] = backup_run.warnings if run else backup_run.problems
    assert f"{len(claims) - len(listed.volumes)} volumes of namespace many " in message


def test_a_namespace_gets_only_the_snapshots_that_others_leave(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(volume_backup, "MAX_SNAPSHOTS", 8)
    for number in range(10, 16):
        node.add_volume(f"pvc-{number}", f"many/{number}", "a")
    problems = node.write_part().problems
    assert len(node.restic.listing) == 8
    assert node.flaws() == ["", "", ""]
    assert len(problems) == 2
    assert all(text.startswith("PVC many/") and "too many volumes" in text for text in problems)


@pytest.mark.slow
def test_a_manifest_fits_into_the_datastore_and_on_a_command_line() -> None:
    volumes = [
        saved_volume(name, claim=claim, created=-age, snapshot=hashlib.sha256(name.encode()).hexdigest())
        for age, (name, claim) in enumerate(many_claims(3000).items())
    ]
    forged = [replace(volumes[0], name=f"pvc-a{n}", uid="", claim="wiki/pages", created=-1e9) for n in range(200)]

    fitted, [problem] = manifests.fit(manifest(1, *volumes, *forged))

    assert len(msgspec.json.encode(fitted)) < StoreLimits().max_request_bytes
    subprocess.run(["true", *(f"--tag={tag}" for tag in Record(cluster_id="", manifest=fitted).tags())], check=True)
    lost = len(volumes) + len(forged) - len(fitted.volumes)
    assert fitted.volumes == (*volumes[lost:], *forged)
    assert problem.startswith(f"{lost} volumes of namespace many are not backed up")


def test_a_full_manifest_makes_the_backup_incomplete(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    assert node.back_up() == []
    monkeypatch.setattr(manifests, "MAX_VOLUME_BYTES", len(msgspec.json.encode(node.backups[0].volumes)) - 50)
    [problem] = node.back_up()
    assert problem.startswith("1 volumes of namespace shop are not backed up")
    assert "wiki/pages" in [volume.claim for volume in node.backups[-1].volumes]
    complete, incomplete = node.backups[-2:]
    later = [replace(incomplete, id=str(cycle), cycle=cycle) for cycle in (100, 101)]
    assert expired_manifests([complete, *later], RetentionPolicy(keep=1), complete.time) == later[:1]


def test_the_snapshots_of_many_backups_can_be_checked() -> None:
    def run(*arguments: str, tolerate: str) -> subprocess.CompletedProcess[bytes]:
        return subprocess.run(
            ["false" if "lost" in arguments else "true", *arguments], capture_output=True, check=False
        )

    snapshots = ["a" * 64] * 30_000
    assert Restic.is_complete(Mock(_run=run), snapshots)
    assert not Restic.is_complete(Mock(_run=run), [*snapshots, "lost"])
