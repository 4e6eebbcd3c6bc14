"""Objects of the cluster that keep a namespace or PVC from being restored."""

from unittest.mock import AsyncMock, Mock

import pytest

from skiff.errors import CommandError
from skiff.repository.saved_objects import VOLUMES, SavedObject
from skiff.restore.namespace.namespace_restore import check_conflicts
from tests.unit.skiff.backup.fakes import persistent_volume


async def test_a_deletion_that_waits_for_a_lost_node_has_a_way_out() -> None:
    live = persistent_volume("pvc-1", "shop/data", "b") | {"status": {"phase": "Released"}}
    live["spec"]["persistentVolumeReclaimPolicy"] = "Delete"
    with pytest.raises(CommandError, match=r"needs node b; if it is lost, first run `kubectl patch pv pvc-1 .*Retain"):
        await check_conflicts([SavedObject(VOLUMES, live)], Mock(find=AsyncMock(return_value=live)))
