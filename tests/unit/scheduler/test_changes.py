"""Pods are placed by what is true now: after changes of labels, gaps in the watch, and beside nominated pods."""

from typing import Any

from tests.unit.scheduler.test_service import World, world
from tests.unit.scheduler.worlds import make_pod

__all__ = ["world"]
HOST = "kubernetes.io/hostname"
WEB = {"app": "web"}


def affinity(kind: str, **term: Any) -> dict[str, Any]:
    terms = [{"topologyKey": HOST, "labelSelector": {"matchLabels": WEB}, **term}]
    return {kind: {"requiredDuringSchedulingIgnoredDuringExecution": terms}}


async def test_label_keys_of_a_term_mean_the_values_with_which_its_pod_was_created(world: World) -> None:
    """The apiserver has put them into the selector."""
    world.add_nodes("a")
    selector = {"matchExpressions": [{"key": "track", "operator": "In", "values": ["old"]}]}
    alone = affinity("podAntiAffinity", labelSelector=selector, matchLabelKeys=["track"])
    world.service.on_pod(None, make_pod("relabelled", node="a", labels={"track": "debug"}, affinity=alone))
    world.service.on_pod(None, make_pod("p", labels={"track": "old"}))
    await world.settle()
    assert not world.cluster.bound
