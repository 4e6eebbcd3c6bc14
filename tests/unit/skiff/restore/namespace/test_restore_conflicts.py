"""Objects of the cluster that keep a namespace or PVC from being restored."""

from unittest.mock import AsyncMock, Mock

import pytest

from skiff.errors import CommandError
from skiff.repository.saved_objects import VOLUMES, SavedObject
from skiff.restore.namespace.namespace_restore import check_conflicts, create
from tests.unit.skiff.backup.fakes import persistent_volume


async def test_a_deletion_that_waits_for_a_lost_node_has_a_way_out() -> None:
    live = persistent_volume("pvc-1", "shop/data", "b") | {"status": {"phase": "Released"}}
    live["spec"]["persistentVolumeReclaimPolicy"] = "Delete"
    with pytest.raises(CommandError, match=r"needs node b; if it is lost, first run `kubectl patch pv pvc-1 .*Retain"):
        await check_conflicts([SavedObject(VOLUMES, live)], Mock(find=AsyncMock(return_value=live)))


def retained(claim: str, phase: str) -> SavedObject:
    body = persistent_volume("pvc-1", claim, "b") | {"status": {"phase": phase}}
    body["metadata"]["uid"] = "volume"
    body["spec"]["persistentVolumeReclaimPolicy"] = "Retain"
    return SavedObject(VOLUMES, body)


@pytest.mark.parametrize("phase", ["Bound", "Released", "Available"])
async def test_a_volume_that_was_given_to_another_pvc_is_a_conflict(phase: str) -> None:
    client = Mock(find=AsyncMock(return_value=retained("bank/db", phase).body))
    await check_conflicts([retained("bank/db", "Bound")], client)
    with pytest.raises(CommandError, match="now belongs to PVC bank/db"):
        await check_conflicts([retained("shop/data", "Bound")], client)


@pytest.mark.parametrize(("last_claim", "is_rebound"), [("shop/data", True), ("bank/db", False)])
async def test_a_released_volume_returns_only_to_its_last_pvc(last_claim: str, is_rebound: bool) -> None:
    client = AsyncMock(find=AsyncMock(return_value=retained(last_claim, "Released").body))
    await create([retained("shop/data", "Bound")], AsyncMock(), Mock(), client)
    assert client.patch.called == is_rebound
