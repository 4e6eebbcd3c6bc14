"""A pod that comes or goes wakes all waiting pods that it may help, and few others."""

from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from scheduler import preemption
from scheduler.framework.profile import ProfileConfig
from scheduler.framework.scheduling_cycle import find_feasible_nodes
from scheduler.queue import QueueState
from scheduler.views import Pod
from tests.support.step_counter import lines_run
from tests.unit.scheduler.builders import make_pod
from tests.unit.scheduler.test_scalability import HOST, cluster, shown, unschedulable_pods
from tests.unit.scheduler.test_service import SchedulerHarness

SPREAD = {"topologyKey": HOST, "maxSkew": 1, "minDomains": 3, "whenUnsatisfiable": "DoNotSchedule"}
RULES = "port", "spread", "podAntiAffinity", "podAffinity"


def rule(kind: str, app: str) -> dict[str, Any]:
    term = {"topologyKey": HOST, "labelSelector": {"matchLabels": {"app": app}}}
    if kind == "port":
        return {"hostPorts": [ord(app)]}
    if kind == "spread":
        return {"topologySpreadConstraints": [SPREAD | term]}
    return {"affinity": {kind: {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}}


@pytest.mark.parametrize("kind", RULES[:3])
async def test_unrelated_pod_events_requeue_nothing(kind: str) -> None:
    world = cluster(1)
    first = shown(world, "first", "", node="n0", labels={"app": "a"}, **rule(kind, "a"))
    for number in range(20):
        shown(world, f"p{number}", "", labels={"app": "a"}, **rule(kind, "a"))
    assert len(await unschedulable_pods(world)) == 20
    other = shown(world, "other", "", node="n0", labels={"app": "b"}, **rule(kind, "b"))
    ending = replace(other, metadata=replace(other.metadata, deletionTimestamp="2026-01-01T00:00:00Z"))
    world.service.on_pod(other, ending)
    assert lines_run(lambda: world.service.on_pod(ending, None)) < 20 * 80
    assert await unschedulable_pods(world) == []
    world.service.on_pod(first, None)
    await unschedulable_pods(world)
    assert len(world.cluster.bound) == 1


async def test_any_pod_deletion_may_enable_port_preemption() -> None:
    world = cluster(1)
    shown(world, "low", "1", node="n0", hostPorts=[80])
    other = shown(world, "other", "3", node="n0", priority=5)
    shown(world, "new", "2", priority=5, hostPorts=[80])
    await unschedulable_pods(world)
    assert world.cluster.evicted == []
    world.service.on_pod(other, None)
    await unschedulable_pods(world)
    assert world.cluster.evicted == ["low"]


async def test_the_default_constraints_of_a_profile_count() -> None:
    defaults = {"defaultingType": "List", "defaultConstraints": [SPREAD]}
    world = SchedulerHarness(**{"default-scheduler": ProfileConfig(arguments={"PodTopologySpread": defaults})})
    world.add_nodes("n0")
    service = {"metadata": {"name": "a", "namespace": "default"}, "spec": {"selector": {"app": "a"}}}
    world.show("/api/v1/services", object, service)
    first = shown(world, "first", "", node="n0", labels={"app": "a"})
    shown(world, "new", "", labels={"app": "a"})
    assert await unschedulable_pods(world) == ["new"]
    world.service.on_pod(first, None)
    assert await unschedulable_pods(world) == []
    assert world.cluster.bound == {"new": "n0"}


async def test_external_binding_frees_assumed_port() -> None:
    world = cluster(1)
    first, _ = (shown(world, name, "", hostPorts=[80]) for name in "ab")
    assert await unschedulable_pods(world) == ["b"]
    world.service.on_pod(first, make_pod("a", node="elsewhere", hostPorts=[80]))
    await unschedulable_pods(world)
    assert "b" in world.cluster.bound


@pytest.mark.slow
async def test_schedulable_pods_are_always_requeued() -> None:
    rng = Random(1)

    def some(name: str, node: str = "") -> Pod:
        spec = rule(rng.choice(RULES), rng.choice("ab")) | {"priority": rng.choice((0, 0, 1))}
        return make_pod(name, rng.choice("012"), node=node, labels={"app": rng.choice("ab")}, **spec)

    for turn in range(1000):
        world = cluster(rng.choice((1, 2)))
        service, cache = world.service, world.service.cache
        placed = [some(name, rng.choice(list(cache.table.rows))) for name in "abcd"]
        for pod in (*placed[1:], some("new")):
            service.on_pod(None, pod)
        if not await unschedulable_pods(world) or cache.nominated:
            continue
        relabelled = replace(placed[1], metadata=replace(placed[1].metadata, labels={"app": rng.choice("abc")}))
        changes = [(None, placed[0]), (placed[1], relabelled), (placed[2], None), (placed[3], None)]
        waiting, profile = service.queue.pods["uid-new"], service._profiles["default-scheduler"]
        for old, new in rng.sample(changes, 4):
            service.on_pod(old, new)
            if waiting.state is QueueState.UNSCHEDULABLE:
                assert not find_feasible_nodes(waiting.pod, cache.table, profile.filters).any(), turn
                if new is None:
                    assert not preemption.find_candidates(waiting.pod, cache, profile, lambda namespace: ())[0], turn


async def test_a_flood_of_other_pods_is_not_compared_with_each_that_waits() -> None:
    world = cluster(1)
    for number in range(201):
        shown(world, f"p{number}", "", hostPorts=[80])
    assert len(await unschedulable_pods(world)) == 200

    def come_and_go() -> None:
        world.service.on_pod(shown(world, "other", "", node="n0"), None)

    costs = [lines_run(come_and_go) for _ in range(100)]
    assert costs[-1] < costs[0] / 4
