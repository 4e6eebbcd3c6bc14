"""A migration considers whole workloads: those that have no pod at the moment, and those that have several."""

from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest

from apimachinery import Obj
from contracts.local_path_volumes import node_affinity_for
from contracts.volume_records import REPORTS_ANNOTATION
from skiff.backup.inventory import HOSTNAME
from skiff.commands.volume_transfers import _groups_to_migrate
from skiff.errors import CommandError
from skiff.storage.cluster import Volume
from skiff.storage.placement import Placement
from skiff.storage.volume_pods import check_stoppable

READY = {"conditions": [{"type": "Ready", "status": "True"}]}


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


@pytest.mark.parametrize(
    "constraint",
    [
        {"nodeName": "c"},
        {"nodeSelector": {HOSTNAME: "c"}},
        {
            "affinity": {
                "nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": node_affinity_for("c")["required"]}
            }
        },
    ],
)
async def test_the_template_of_a_scaled_down_workload_limits_the_destinations(constraint: Obj) -> None:
    workload: Obj = {"metadata": {"namespace": "shop", "name": "db"}, "spec": template("data")}
    workload["spec"]["template"]["spec"] |= constraint
    metadata = [{"name": name, "labels": {HOSTNAME: name}, "annotations": {REPORTS_ANNOTATION: "{}"}} for name in "abc"]
    cluster = Mock(
        pods=AsyncMock(return_value=[]),
        nodes=AsyncMock(return_value={m["name"]: {"metadata": m, "spec": {}, "status": READY} for m in metadata}),
        items=AsyncMock(side_effect=lambda path: [workload] if path.endswith("/shop/deployments") else []),
    )
    assert (await Placement.read(cluster, [bound("unrelated")])).candidates() == ["b", "c"]
    placement = await Placement.read(cluster, [bound("data")])
    assert placement.candidates() == ["c"]
    assert placement.candidates("a") == ["a"]  # for a restore in place
    with pytest.raises(CommandError, match="deployments/db excludes it"):
        placement.candidates("b")


@pytest.mark.parametrize(
    ("apps", "allowed", "evict", "fails"),
    [("xx", 1, True, True), ("xx", 2, True, False), ("xy", 1, True, False), ("xx", 1, False, False)],
)
async def test_a_budget_must_allow_all_evictions_together(apps: str, allowed: int, evict: bool, fails: bool) -> None:
    def pod(name: str, app: str) -> Obj:
        metadata: Obj = {"namespace": "shop", "name": name, "uid": name, "labels": {"app": app}}
        metadata["ownerReferences"] = [{"controller": True}]
        return {"metadata": metadata, "spec": template("data")["template"]["spec"] | {"nodeName": "a"}, "status": READY}

    spec = {"selector": {"matchLabels": {"app": "x"}}}
    cluster = AsyncMock()
    cluster.pods.return_value = list(map(pod, "12", apps))
    cluster.items.return_value = [{"metadata": {"name": "x"}, "spec": spec, "status": {"disruptionsAllowed": allowed}}]
    with pytest.raises(CommandError, match=r"2 pods .* shop/x allows 1") if fails else nullcontext():
        await check_stoppable(cluster, [bound("data")], evict)
