"""What a pod costs the scheduler among many nodes, volumes and other pods."""

import asyncio
import random
from typing import Any
from unittest.mock import AsyncMock

import msgspec
import pytest

from contracts.devices import DEVICE_CLASSES, DeviceClass
from contracts.volumes import (
    CAPACITIES,
    CLAIMS,
    CLASSES,
    CSI_DRIVERS,
    VOLUMES,
    CsiDriver,
    PersistentVolume,
    PersistentVolumeClaim,
    StorageCapacity,
    StorageClass,
)
from scheduler import preemption, service
from scheduler.plugins.inter_pod_affinity import InterPodAffinity
from scheduler.plugins.volume_binding import NO_PROVISIONER, VolumeBinding
from scheduler.pod_info import PodInfo
from scheduler.queue import QueueState, SchedulingQueue
from scheduler.storage import ClaimBinding, StorageCache
from scheduler.views import Pod
from tests.support.step_counter import lines_run
from tests.unit.scheduler.builders import make_node, make_pod
from tests.unit.scheduler.test_devices import Lab, cel, exactly
from tests.unit.scheduler.test_service import SchedulerHarness

HOST = "kubernetes.io/hostname"


def cluster(nodes: int, provisioner: str = NO_PROVISIONER) -> SchedulerHarness:
    world, late = SchedulerHarness(), {"metadata": {"name": "late"}, "volumeBindingMode": "WaitForFirstConsumer"}
    world.add_nodes(*(f"n{number}" for number in range(nodes)))
    world.show(CLASSES, StorageClass, {**late, "provisioner": provisioner})
    return world


def claimed(world: SchedulerHarness, name: str) -> Pod:
    """Shows a claim, and returns a pod with it."""
    world.show(
        CLAIMS,
        PersistentVolumeClaim,
        {"metadata": {"name": name, "namespace": "default"}, "spec": {"storageClassName": "late"}},
    )
    return make_pod(name, volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": name}}])


def add_volume(world: SchedulerHarness, name: str, *terms: Any, **spec: Any) -> None:
    spec |= {"storageClassName": "late", "nodeAffinity": {"required": {"nodeSelectorTerms": terms}} if terms else None}
    world.show(VOLUMES, PersistentVolume, {"metadata": {"name": name}, "spec": spec, "status": {"phase": "Available"}})


def on(*nodes: str, operator: str = "In") -> Any:
    return {"matchExpressions": [{"key": HOST, "operator": operator, "values": nodes}]}


@pytest.mark.parametrize(("provisioner", "most"), [(NO_PROVISIONER, 4.1), ("example.com/disk", 1.1)])
def test_a_volume_on_each_node_costs_in_proportion_and_a_new_one_nothing_more(provisioner: str, most: float) -> None:
    def cost(nodes: int) -> int:
        world = cluster(nodes, provisioner)
        for number in range(nodes if provisioner == NO_PROVISIONER else 0):
            add_volume(world, f"v{number}", on(f"n{number}"))
        plugin, pod = VolumeBinding(StorageCache(world.informers)), PodInfo(claimed(world, "data"))
        return lines_run(lambda: plugin.filter(pod, world.service.cache.table))

    assert cost(80) < most * cost(20)


@pytest.mark.parametrize(
    ("terms", "reached"),
    [
        ([], "012"),
        ([on("n0", "n2")], "02"),
        ([on("n0"), on("n1")], "01"),
        ([on("n0"), on("n0", "n1", operator="NotIn")], "02"),
        ([{"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n1"]}]}], "1"),
    ],
)
def test_a_free_volume_is_found_on_each_node_that_reaches_it(terms: list[Any], reached: str) -> None:
    world = cluster(3)
    add_volume(world, "v", *terms)
    plugin, pod = VolumeBinding(StorageCache(world.informers)), PodInfo(claimed(world, "data"))
    assert "".join(index for index in "012" if plugin.bindings(pod, world.service.cache.table, f"n{index}")) == reached


async def test_a_claim_or_a_reserved_volume_wakes_its_own_pods_and_a_free_volume_all() -> None:
    world = cluster(1)
    for name in "abc":
        world.service.on_pod(None, claimed(world, name))
    while (waiting := world.service.queue.pop(world.clock.monotonic())) is not None:
        await world.service.schedule(waiting)
    await world.settle()

    def asleep() -> str:
        return "".join(
            uid[-1] for uid, one in world.service.queue.pods.items() if one.state is QueueState.UNSCHEDULABLE
        )

    claimed(world, "a")
    assert asleep() == "bc"
    add_volume(world, "v", claimRef={"namespace": "default", "name": "b"})
    assert asleep() == "c"
    add_volume(world, "v")
    assert asleep() == ""


async def test_pods_that_wait_for_a_provisioner_look_only_at_their_own_claims() -> None:
    world = cluster(1)
    storage = StorageCache(world.informers)
    for number in range(100):
        claimed(world, f"c{number}")
    alone = lines_run(lambda: claimed(world, "c0"))
    waits = [
        asyncio.create_task(storage.wait_until_bound([ClaimBinding(pvc, None)], "n0", 60))
        for pvc in storage.claims.values()
    ]
    await world.settle()
    assert lines_run(lambda: claimed(world, "c0")) < alone + 100
    for waiting in waits:
        waiting.cancel()
    await asyncio.gather(*waits, return_exceptions=True)


@pytest.mark.parametrize("form", ["matchLabels", "matchExpressions"])
def test_the_anti_affinity_of_other_applications_costs_nothing(form: str) -> None:
    def lonely(app: str, node: str = "") -> Pod:
        expected = {"app": app} if form == "matchLabels" else [{"key": "app", "operator": "In", "values": [app]}]
        terms = [{"topologyKey": HOST, "labelSelector": {form: expected}}]
        affinity = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}
        return make_pod(app, node=node, labels={"app": app}, affinity=affinity)

    def cost(others: int) -> int:
        cache, pod = cluster(2).service.cache, PodInfo(lonely("new"))
        for number in range(others):
            cache.set_pod(PodInfo(lonely(f"a{number}", "n0")))
        plugin, table = InterPodAffinity(cache, lambda namespace: {}), cache.table
        return lines_run(lambda: (plugin.filter(pod, table), plugin.score(pod, table, table.live)))

    assert cost(200) < cost(2) + 100


def decision_cost(world: SchedulerHarness) -> int:
    plugin, pod = VolumeBinding(StorageCache(world.informers)), PodInfo(claimed(world, "data"))
    table = world.service.cache.table
    return lines_run(lambda: plugin.score(pod, table, plugin.filter(pod, table).passing(table)))


@pytest.mark.parametrize("terms", [[], [on("n0", operator="NotIn")]])
def test_volumes_that_many_nodes_reach_are_not_compared_with_each(terms: list[Any]) -> None:
    def cost(count: int) -> int:
        world = cluster(count)
        for number in range(count):
            add_volume(world, f"v{number}", *terms)
        return decision_cost(world)

    assert cost(80) < 4.1 * cost(20)


def test_a_capacity_for_each_node_costs_in_proportion() -> None:
    def cost(nodes: int) -> int:
        world = cluster(nodes, "lvm")
        world.show(CSI_DRIVERS, CsiDriver, {"metadata": {"name": "lvm"}, "spec": {"storageCapacity": True}})
        for node in world.service.cache.table.rows:
            reported = {"storageClassName": "late", "capacity": "1Ti", "nodeTopology": {"matchLabels": {HOST: node}}}
            world.show(CAPACITIES, StorageCapacity, {"metadata": {"name": node}, **reported})
        return decision_cost(world)

    assert cost(256) < 4.1 * cost(64)


def test_the_volume_of_an_earlier_claim_of_the_same_name_does_not_hide_the_free_ones() -> None:
    world = cluster(1)
    add_volume(world, "retained", claimRef={"namespace": "default", "name": "data", "uid": "earlier"})
    add_volume(world, "free")
    plugin, pod = VolumeBinding(StorageCache(world.informers)), PodInfo(claimed(world, "data"))
    chosen = plugin.bindings(pod, world.service.cache.table, "n0")
    assert [binding.volume.metadata.name for binding in chosen if binding.volume] == ["free"]


async def unschedulable_pods(world: SchedulerHarness, seconds: float = 11.0) -> list[str]:
    """Lets time pass, schedules the pods that are ready, and returns those reported as unschedulable."""
    world.cluster.events.clear()
    world.clock.advance(seconds)
    while (waiting := world.service.queue.pop(world.clock.monotonic())) is not None:
        await world.service.schedule(waiting)
    await world.settle()
    for queued in world.service.queue.pods.values():  # as the watch would
        if (pod := queued.pod.pod).metadata.name in world.cluster.conditions:
            status = {"conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}]}
            world.service.on_pod(pod, msgspec.structs.replace(pod, status=msgspec.convert(status, type(pod.status))))
    return [name for name, reason, _ in world.cluster.events if reason == "FailedScheduling"]


def shown(world: SchedulerHarness, name: str, cpu: str, **spec: Any) -> Pod:
    world.service.on_pod(None, pod := make_pod(name, cpu, **spec))
    return pod


@pytest.fixture
def crowded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(service, "FULL_DIAGNOSIS_MAX_PODS", 0)


@pytest.mark.parametrize(("waiting", "is_written", "again"), [(3, True, 3), (40, False, 40), (40, True, 0)])
async def test_unschedulable_reports_are_suppressed_under_load(waiting: int, is_written: bool, again: int) -> None:
    world = cluster(1)
    if not is_written:
        world.cluster.mark_unschedulable = AsyncMock(side_effect=ConnectionError)  # type: ignore[method-assign]
    small = shown(world, "small", "1", node="n0")
    for number in range(waiting):
        shown(world, f"p{number}", "5")
    await unschedulable_pods(world)
    world.service.on_pod(small, None)
    assert len(await unschedulable_pods(world)) == again


def test_a_resized_pod_takes_along_all_that_it_counted() -> None:
    def resized(has: str) -> PodInfo:
        first, expected, had = ({"name": "a", "resources": {"requests": {"cpu": cpu}}} for cpu in ("1", "500m", has))
        spec = {"nodeName": "n0", "initContainers": [first | {"name": "i"}], "containers": [expected, {"name": "b"}]}
        pod = {"metadata": {"name": "r", "uid": "r"}, "spec": spec, "status": {"containerStatuses": [had]}}
        return PodInfo(msgspec.convert(pod, Pod))

    cache = cluster(1).service.cache
    cache.set_pod(resized("1"))
    cache.set_pod(resized("500m"))
    cache.remove_pod("r")
    assert not cache.table.non_zero_requested["cpu"].any()


def test_additional_local_volume_requirement_is_honored() -> None:
    world = cluster(2)
    plugin, table = VolumeBinding(StorageCache(world.informers)), world.service.cache.table
    for node in table.rows:
        both = on(node)["matchExpressions"] + on("n0", operator="NotIn")["matchExpressions"]
        add_volume(world, node, {"matchExpressions": both})
    assert list(plugin.filter(PodInfo(claimed(world, "data")), table).passing(table))[:2] == [False, True]


@pytest.mark.usefixtures("crowded")
async def test_freed_capacity_requeues_only_one_pod() -> None:
    world = cluster(1)
    world.service.on_node(None, make_node("empty", unschedulable=True))
    first = shown(world, "first", "4", node="n0")
    for name in "abc":
        shown(world, name, "3")
    assert await unschedulable_pods(world) == ["a", "b", "c"]
    world.service.on_pod(first, None)
    assert await unschedulable_pods(world, 200) == []
    assert world.cluster.bound == {"a": "n0"}
    assert await unschedulable_pods(world, 100) == ["b", "c"]  # five minutes after they were reported
    world.add_nodes("small", cpu="1")
    assert await unschedulable_pods(world) == ["b", "c"]


@pytest.mark.usefixtures("crowded")
async def test_pod_is_requeued_once_preemption_suffices() -> None:
    world = cluster(1)
    equals = [shown(world, name, "1", node="n0", priority=5) for name in "ab"]
    shown(world, "low", "2", node="n0")
    shown(world, "large", "4", priority=5)
    assert await unschedulable_pods(world) == ["large"]
    world.service.on_pod(equals[0], None)
    assert await unschedulable_pods(world) == []
    world.service.on_pod(equals[1], None)
    await unschedulable_pods(world)
    assert world.cluster.evicted == ["low"]


def test_preemption_does_not_look_at_the_pods_of_nodes_without_victims() -> None:
    def cost(pods: int) -> int:
        world, pod = cluster(1), PodInfo(make_pod("large", "4"))
        for number in range(pods):
            shown(world, f"p{number}", "1m", node="n0")
        cache, profile = world.service.cache, world.service._profiles["default-scheduler"]
        return min(
            lines_run(lambda: preemption.find_candidates(pod, cache, profile, lambda namespace: ())) for _ in range(2)
        )

    assert cost(100) < cost(1) + 50


def test_an_event_costs_nothing_for_pods_in_flight_and_is_not_lost_on_them() -> None:
    queue = SchedulingQueue()
    for number in range(100):
        queue.set_pod(PodInfo(make_pod(f"p{number}")), 0.0)
        queue.pop(0.0)
    assert lines_run(lambda: queue.move_unschedulable(0.0)) < 20
    queue.requeue_failed("uid-p0", frozenset({"NodePorts"}), 0.0)
    assert queue.pods["uid-p0"].state is QueueState.BACKOFF


def holding(node: str, device: str, **more: Any) -> dict[str, Any]:
    return {"allocation": {"devices": {"results": [{"driver": "x.dev", "pool": node, "device": device, **more}]}}}


def with_devices(claim: str) -> PodInfo:
    return PodInfo(make_pod(claim, resourceClaims=[{"name": "c", "resourceClaimName": claim}]))


def test_identical_pod_rechecks_only_changed_nodes() -> None:
    def cost(nodes: int) -> int:
        lab = Lab(cluster(nodes))
        plugin, table = lab.world.service._devices, lab.world.service.cache.table
        for node in table.rows:
            lab.offer(node, [{"name": "taken"}, {"name": "free"}])
            lab.claim(node, status=holding(node, "taken"))
        lab.claim("first")
        plugin.filter(with_devices("first"), table)
        lab.claim("first", status=holding("n0", "free"))
        lab.claim("second")
        pod = with_devices("second")
        return lines_run(lambda: (plugin.filter(pod, table), plugin.score(pod, table, table.live)))

    assert cost(200) < cost(2) + 100


def test_cached_search_matches_fresh_search() -> None:
    lab, rng = Lab(cluster(0)), random.Random(1)
    plugin, table = lab.world.service._devices, lab.world.service.cache.table
    searched = lab.world.service._device_state.allocation_cache

    def decided() -> object:
        reasons = plugin.filter(with_devices("new"), table).reasons
        by_node = {
            node: [allocation.candidate.id for allocation in own]
            for node, (own,) in plugin._last_allocations[1].items()
        }
        return by_node, {reason: list(mask) for reason, mask in reasons.items()}

    for _ in range(400):
        node, number = rng.choice("abc"), rng.choice((1, 2))
        match rng.randrange(12):
            case 0:
                lab.offer(node, [{"name": f"{node}{index + 1}"} for index in range(number)])
            case 1:
                lab.put(DEVICE_CLASSES, DeviceClass, "gpus", spec={"selectors": [cel(f"{rng.randrange(4)} > 0")]})
            case 2 if node in table.rows:
                lab.world.service.on_node(make_node(node), None)
            case 3 | 4:
                lab.world.add_nodes(node)
            case _:
                lab.claim(rng.choice("xyz"), status=rng.choice(({}, holding(node, f"{node}{number}"))))
        lab.claim("new", exactly("r", count=rng.choice((1, 2))))
        remembered, kept = decided(), dict(searched)
        searched.clear()
        assert remembered == decided()
        searched.update(kept)


def test_shares_that_are_given_back_leave_those_of_others() -> None:
    lab = Lab(cluster(0))
    used = lab.world.service._device_state.allocated
    for name in "12":
        lab.claim(name, status=holding("a", "a1", shareID=name, consumedCapacity={"memory": name}))
    lab.claim("1")
    assert str(used.shares["x.dev", "a", "a1"]["memory"]) == "2"
    lab.claim("2")
    assert not used.shares


@pytest.mark.odd_objects
async def test_a_claim_that_is_taken_again_after_errors_counts_once() -> None:
    lab = Lab(cluster(0))
    used = lab.world.service._device_state.allocated
    for memory in ("odd", "odd", "1", "odd", "2"):
        lab.claim("c", status=holding("a", "a1", shareID="s", consumedCapacity={"cores": "1", "memory": memory}))
        await lab.world.settle(10)
    assert {name: str(one) for name, one in used.shares["x.dev", "a", "a1"].items()} == {"cores": "1", "memory": "2"}
    lab.claim("c")
    assert not used.shares
