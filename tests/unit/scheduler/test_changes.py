"""Pods are placed by what is true now: after changes of labels, gaps in the watch, and alongside nominated pods."""

from collections.abc import Sequence
from typing import Any
from unittest.mock import AsyncMock

import msgspec
import pytest
from msgspec.structs import replace

from apimachinery.errors import service_unavailable
from contracts.volumes import CLAIMS, CLASSES, PersistentVolumeClaim, StorageClass
from kubeclient.rest import WatchEvent
from kubeclient.views import Namespace
from scheduler.extenders import ExtenderResult
from scheduler.preemption import PreemptionCandidate
from scheduler.views import Node, PodStatus
from tests.unit.scheduler.builders import WRITTEN, make_node, make_pod
from tests.unit.scheduler.test_devices import Lab
from tests.unit.scheduler.test_service import SLOW, SchedulerHarness, world

__all__ = ["world"]
HOST = "kubernetes.io/hostname"
WEB = {"app": "web"}


def affinity(kind: str, **term: Any) -> dict[str, Any]:
    terms = [{"topologyKey": HOST, "labelSelector": {"matchLabels": WEB}, **term}]
    return {kind: {"requiredDuringSchedulingIgnoredDuringExecution": terms}}


async def test_label_keys_of_a_term_mean_the_values_with_which_its_pod_was_created(world: SchedulerHarness) -> None:
    """The apiserver has put them into the selector."""
    world.add_nodes("a")
    selector = {"matchExpressions": [{"key": "track", "operator": "In", "values": ["old"]}]}
    alone = affinity("podAntiAffinity", labelSelector=selector, matchLabelKeys=["track"])
    world.service.on_pod(None, make_pod("relabelled", node="a", labels={"track": "debug"}, affinity=alone))
    world.service.on_pod(None, make_pod("p", labels={"track": "old"}))
    await world.settle()
    assert not world.cluster.bound


async def test_pod_next_seen_terminated_frees_capacity(world: SchedulerHarness) -> None:
    """As after a gap in the watch."""
    world.add_nodes("a", cpu="1")
    first = make_pod("first", cpu="1")
    for pod in (first, make_pod("second", cpu="1")):
        world.service.on_pod(None, pod)
    await world.settle(1.0)
    world.service.on_pod(first, replace(make_pod("first", cpu="1", node="a"), status=PodStatus(phase="Succeeded")))
    await world.settle()
    assert world.cluster.bound == {"first": "a", "second": "a"}


async def test_namespace_label_change_satisfies_pod_affinity(world: SchedulerHarness) -> None:
    world.add_nodes("a")
    world.service.on_pod(None, make_pod("web", node="a", labels=WEB))
    near = affinity("podAffinity", namespaceSelector={"matchLabels": {"team": "shop"}})
    world.service.on_pod(None, make_pod("p", affinity=near))
    await world.settle(1.0)
    assert not world.cluster.bound
    world.show("/api/v1/namespaces", Namespace, {"metadata": {"name": "default", "labels": {"team": "shop"}}})
    await world.settle()
    assert world.cluster.bound == {"p": "a"}


SPREAD = {"maxSkew": 1, "topologyKey": HOST, "whenUnsatisfiable": "DoNotSchedule"}


@pytest.mark.parametrize(
    "rule",
    [
        {"affinity": affinity("podAffinity", topologyKey="zone", labelSelector={"matchLabels": {"role": "cache"}})},
        {"topologySpreadConstraints": [{**SPREAD, "labelSelector": {"matchLabels": WEB}}]},
    ],
)
async def test_scheduling_does_not_rely_on_nominated_pods(world: SchedulerHarness, rule: dict[str, Any]) -> None:
    for name in "ab":
        world.service.on_node(None, make_node(name, cpu="1", labels={"zone": "z"}))
    world.service.on_pod(None, make_pod("running", node="a", labels=WEB))
    world.service.on_pod(None, low := make_pod("low", cpu="1", node="b"))
    high = make_pod("high", cpu="1", priority=100, labels={**WEB, "role": "cache"}, nodeSelector={HOST: "b"})
    world.service.on_pod(None, high)
    world.service.on_pod(None, make_pod("p", cpu="1", labels=WEB, **rule))
    await world.settle(1.0)
    assert (world.cluster.nominated, world.cluster.bound) == ({"high": "b"}, {})
    world.service.on_pod(low, None)
    await world.settle(10.0)
    assert world.cluster.bound == {"high": "b", "p": "a"}


async def test_a_device_is_free_if_its_claim_got_it_and_gave_it_back_during_a_gap(world: SchedulerHarness) -> None:
    lab = Lab(world)
    lab.offer("a", [{"name": "only"}])
    lab.offer("b", [])
    for claim in ("c0", "c1"):
        lab.claim(claim)
    assert (await lab.pod("p0", "c0"), await lab.pod("p1", "c1")) == ("a", "")
    await world.settle(1.0)
    assert "p1" not in world.cluster.bound
    lab.claim("c0", revision=str(int(WRITTEN) + 1))
    await world.settle(10.0)
    assert world.cluster.bound["p1"] == "a"


@pytest.mark.parametrize("plugin", ["VolumeBinding", "DynamicResources"])
async def test_a_pod_does_not_wait_for_the_volumes_or_devices_of_a_deleted_node(
    world: SchedulerHarness, plugin: str
) -> None:
    lab, node = Lab(world), {"metadata": {"name": "c"}, "status": {"allocatable": {"pods": "9"}}}
    world.show("/api/v1/nodes", Node, node)
    for other in "ab":
        world.service.on_node(make_node(other), None)
    if plugin == "VolumeBinding":
        world.show(CLASSES, StorageClass, SLOW)
        named = {"name": "data", "namespace": "default", "uid": "u"}
        world.show(CLAIMS, PersistentVolumeClaim, {"metadata": named, "spec": {"storageClassName": "slow"}})
        await lab.pod("p", volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}])
    else:
        lab.offer("c", [{"name": "d", "bindingConditions": ["x.dev/on"], "bindingFailureConditions": ["x.dev/off"]}])
        lab.claim("gpu")
        await lab.pod("p", "gpu")
    assert world.cluster.nominated == {"p": "c"}
    world.informers.informer_for("/api/v1/nodes", Node).apply(WatchEvent("DELETED", msgspec.json.encode(node)))
    await world.settle()
    assert world.cluster.nominated == {"p": ""}
    assert 'failed to get node "c"' in world.cluster.conditions["p"]


async def test_node_deleted_during_extender_preemption(
    world: SchedulerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def displace(*_: object) -> Sequence[PreemptionCandidate]:
        world.service.on_node(make_node("b"), None)
        return []

    opinion = ExtenderResult({"b": ""}, {})
    extenders = AsyncMock(
        is_interested=lambda pod: True,
        process_preemption=displace,
        **{"filter_and_prioritize.return_value": (opinion, opinion)},
    )
    monkeypatch.setattr(world.service, "_extenders", extenders)
    world.add_nodes("a", "b", cpu="1")
    world.service.on_pod(None, make_pod("low", cpu="1", node="a"))
    world.service.on_pod(None, replace(make_pod("p", cpu="1", priority=9), status=PodStatus(nominatedNodeName="a")))
    await world.settle()
    assert "no candidate node for preemption" in world.cluster.conditions["p"]


async def test_stale_nomination_is_cleared(world: SchedulerHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    """An autoscaler adds no node for a pod that names one."""
    monkeypatch.setattr(world.cluster, "evict", AsyncMock(side_effect=service_unavailable("busy")))
    world.add_nodes("a", cpu="1")
    world.service.on_pod(None, make_pod("low", cpu="1", node="a"))
    high = make_pod("high", cpu="1", priority=100)
    world.service.on_pod(None, replace(high, status=PodStatus(nominatedNodeName="a")))
    await world.settle()
    assert world.cluster.nominated == {"high": "a"}
    world.service.on_node(make_node("a"), None)
    await world.settle(10.0)
    assert world.cluster.nominated == {"high": ""}
