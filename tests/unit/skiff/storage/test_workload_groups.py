"""A migration does not separate the volumes of a workload that has no pod at the moment."""

from unittest.mock import AsyncMock, Mock

import pytest

from apimachinery import Obj
from contracts.local_path_volumes import node_affinity_for
from skiff.commands.volume_transfers import _groups_to_migrate
from skiff.storage.cluster import Volume


def bound(name: str) -> Volume:
    spec = {"claimRef": {"namespace": "shop", "name": name}, "capacity": {"storage": "1Gi"}}
    spec["nodeAffinity"] = node_affinity_for("a")
    return Volume({"metadata": {"name": name}, "spec": spec, "status": {"phase": "Bound"}})


def template(*claims: str) -> Obj:
    return {"template": {"spec": {"volumes": [{"persistentVolumeClaim": {"claimName": claim}} for claim in claims]}}}


@pytest.mark.parametrize(
    "spec",
    [
        template("data-db-0", "wal-db-0", "elsewhere"),
        {"jobTemplate": {"spec": template("data-db-0", "wal-db-0")}},
        template() | {"volumeClaimTemplates": [{"metadata": {"name": name}} for name in ("data", "wal")]},
    ],
)
async def test_volumes_of_one_template_move_together(spec: Obj) -> None:
    data, wal, other = map(bound, ("data-db-0", "wal-db-0", "data-db-1"))
    cluster = Mock(
        items=AsyncMock(return_value=[{"metadata": {"namespace": "shop", "name": "db"}, "spec": spec}]),
        groups_on=AsyncMock(return_value=[[data], [wal], [other]]),
        volume_of=AsyncMock(return_value=wal),
    )
    assert await _groups_to_migrate(cluster, None, "a") == [[data, wal], [other]]
    assert await _groups_to_migrate(cluster, "shop/wal-db-0", "") == [[data, wal]]
