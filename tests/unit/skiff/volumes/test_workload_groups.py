"""A migration considers whole workloads: those that have no pod at the moment, and those that have several."""

from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest

from apimachinery import Obj
from contracts.local_path_volumes import node_affinity_for
from contracts.volume_groups import WORKLOADS, Member, group_volumes
from contracts.volume_records import REPORTS_ANNOTATION
from contracts.volumes import VOLUMES
from skiff.errors import CommandError
from skiff.operations.cluster import Volume
from skiff.operations.inventory import HOSTNAME
from skiff.volumes.placement import Placement
from skiff.volumes.volume_pods import check_stoppable
from tests.unit.controller_manager.addons.test_storage_operations import OPTED_IN, Harness
from tests.unit.skiff.volumes.fake_cluster import FakeCluster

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
async def test_commands_and_the_controller_keep_the_volumes_of_a_template_together(
    fake: FakeCluster, spec: Obj
) -> None:
    resource = "cronjobs" if "jobTemplate" in spec else "statefulsets" if len(spec) > 1 else "deployments"
    workload = {"metadata": {"namespace": "x", "name": "db"}, "spec": spec | {"selector": {}, "schedule": ""}}
    controller = Harness()
    controller.put(f"{WORKLOADS[resource]}/{resource}", workload)
    fake.objects = {f"{WORKLOADS[resource]}/namespaces/x/{resource}/db": workload}
    for claim in ("data-db-0", "wal-db-0", "data-db-1"):
        fake.objects[f"{VOLUMES}/pvc-{claim}"] = controller.volume(claim, OPTED_IN)
    expected = [["pvc-data-db-0", "pvc-wal-db-0"], ["pvc-data-db-1"]]
    assert [[volume.name for volume in group] for group in await fake.groups_on("a")] == expected
    assert [[volume["name"] for volume in created["volumes"]] for created in controller.created()] == expected


@pytest.mark.parametrize(
    ("pods", "expected"),
    [([], "a b c de f"), (["D"], "a b c d e f"), (["AB", "EB"], "abe c d f"), (["CAB", "AF"], "ab c de f")],
)
def test_what_connects_volumes(pods: list[str], expected: str) -> None:
    members = [Member("a", "A"), Member("b", "B"), Member("c", "C", "another node"), Member("f", "", "", "def")]
    members += [Member(name, name.upper(), replicated_with="def") for name in "de"]
    assert group_volumes(members, pods) == list(map(list, expected.split()))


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
        items=AsyncMock(return_value=[]),
        workloads=AsyncMock(return_value=[("deployments", workload)]),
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
