"""No node gets the data of a volume whose StorageClass excludes it."""

import pytest

from contracts.local_path_volumes import PROVISIONER
from contracts.storage_operations import TransferType
from contracts.volumes import CLASSES
from skiff.errors import CommandError
from skiff.operations.inventory import HOSTNAME
from skiff.volumes import node_loss
from tests.unit.skiff.volumes.fake_cluster import NAMES, FakeCluster

EXCLUDED = "node b: the allowedTopologies of StorageClass private exclude it"


def restrict(fake: FakeCluster, nodes: str, class_name: str = "private") -> None:
    """Restricts only the second volume of the group."""
    fake.volume("pvc-2").body["spec"]["storageClassName"] = class_name
    fake.objects[f"{CLASSES}/private"] = {
        "metadata": {"name": "private", "annotations": {"alias.skiff.dev/local-path": "true"}},
        "provisioner": PROVISIONER,
        "allowedTopologies": [{"matchLabelExpressions": [{"key": HOSTNAME, "values": [node]}]} for node in nodes],
    }


@pytest.mark.parametrize("class_name", ["private", "local-path"])
@pytest.mark.parametrize("kind", ["Replicate", "Migrate"])
async def test_an_excluded_node_gets_nothing(fake: FakeCluster, kind: TransferType, class_name: str) -> None:
    restrict(fake, "ac", class_name)
    for spec in (fake.spec(kind, "b"), fake.spec("Restore", "b", snapshot="1")):
        with pytest.raises(CommandError, match=EXCLUDED):
            await fake.apply(spec)
    await fake.apply(fake.spec(kind))
    assert [len(list(fake.hosts[node].store.directory.rglob("file"))) for node in "bc"] == [0, 2]


async def test_a_replica_leaves_a_node_that_is_excluded_later(fake: FakeCluster) -> None:
    for allowed, expected in (("", "b"), ("ac", "c")):
        restrict(fake, allowed)
        await fake.apply(fake.spec("Replicate"))
        assert (replica := fake.volume().record.replica)
        assert replica.node == expected


async def test_only_the_owners_choice_promotes_a_replica_on_an_excluded_node(fake: FakeCluster) -> None:
    await fake.apply(fake.spec("Replicate", "b"))
    restrict(fake, "ac")
    fake.lose("a")
    with pytest.raises(CommandError, match=EXCLUDED):
        await fake.apply(fake.spec("Failover"))
    with pytest.raises(CommandError, match=f"(?s){EXCLUDED}.*skiff volumes use"):
        await node_loss.plan_recovery(fake, list(map(fake.volume, NAMES)), fake.repositories, "")
    [replica] = fake.hosts["b"].copies("pvc-1").replicas()
    await fake.apply(fake.spec("Select", "b", copy=str(replica)))
    assert fake.run_pods() == ["b", "b"]
