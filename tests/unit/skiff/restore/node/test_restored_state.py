"""A restore keeps what was revoked or suspended at the time of the backup."""

from pathlib import Path
from unittest.mock import AsyncMock, Mock

import orjson
import pytest

from contracts import revocations
from contracts.revocations import Revocation, RevocationList
from skiff.node.addons.bootstrap_manifests import config_map
from skiff.repository.saved_objects import SavedObject
from skiff.restore.namespace import namespace_restore
from skiff.restore.node import snapshot_rewrite
from tests.unit.controller_manager.harness import merge


async def test_revocations_of_the_backup_and_the_node_are_merged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    saved = RevocationList([Revocation("user", "ann", 1), Revocation("user", "bob", 3)])
    local = RevocationList([Revocation("user", "bob", 2), Revocation("user", "eve", 1)])
    key = f"/registry/configmaps/{revocations.NAMESPACE}/{revocations.NAME}".encode()
    stored = {key: orjson.dumps(config_map(revocations.NAME, saved.data()))}
    monkeypatch.setattr(snapshot_rewrite, "snapshot_items", lambda _: stored.items())
    monkeypatch.setattr(snapshot_rewrite, "edit_snapshot", lambda _, changes: stored.update(changes))
    target = snapshot_rewrite.RestoreTarget(Mock(node_name="a"), "", None, local, {})
    await snapshot_rewrite.rewrite(tmp_path / "snapshot", target, now=0)
    merged = RevocationList.parse(orjson.loads(stored[key])["data"])
    assert {entry.subject: entry.generation for entry in merged.entries} == {"ann": 1, "bob": 3, "eve": 1}


@pytest.mark.parametrize("suspend", [True, False])
async def test_a_partly_completed_job_resumes_only_if_it_was_running(suspend: bool) -> None:
    job = {
        "apiVersion": "batch/v1",
        "metadata": {"name": "work", "namespace": "shop", "uid": "old"},
        "spec": {"suspend": suspend, "template": {"metadata": {}}},
        "status": {"succeeded": 1},
    }
    client = AsyncMock()
    client.find.return_value = None
    client.create.side_effect = lambda _, body: merge(body, {"metadata": {"uid": "new"}})
    assert await namespace_restore.create([SavedObject("jobs.batch", job)], AsyncMock(), Mock(), client) == []
    restored = client.create.call_args.args[1]
    for call in client.patch.call_args_list:
        restored = merge(restored, call.args[1])
    assert restored["status"] == {"succeeded": 1}
    assert restored["spec"]["suspend"] is suspend
