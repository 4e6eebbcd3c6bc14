"""From watches and the kubelet's announcements to the kernel's table, with an apiserver in memory."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from apimachinery import errors
from component_base.tasks import spawn
from kube_proxy.nft import Nft, NftError
from kube_proxy.policies import announcements
from kube_proxy.policies.service import (
    NAMESPACES,
    PODS,
    POLICIES,
    RESYNC_SECONDS,
    RETRY_SECONDS,
    STARTUP_DENIALS,
    NetworkPolicyController,
)
from kube_proxy.policies.views import PodAddress
from kube_proxy.rules.base import NetworkConfig
from kubelet.pod import Pod
from kubelet.sync.network_policy_gate import NetworkPolicyGate, PolicyTimeoutError
from tests.manual_clock import ManualClock
from tests.unit.kube_proxy.reachability import pod, policy
from tests.unit.kubeclient.memory_api import MemoryApi
from tests.unit.kubelet.turns import settled, without_threads


class Kernel(Nft):
    def __init__(self) -> None:
        self.texts: list[str] = []
        self.has_rules = False
        self.refuse = 0

    async def apply(self, transaction: str) -> None:
        if self.refuse:
            self.refuse -= 1
            raise NftError("no")
        self.texts.append(transaction)
        self.has_rules = "add chain" in transaction or self.has_rules
        if transaction.endswith("delete table ip network-policies\n"):
            self.has_rules = False

    async def has_table(self, family: str, name: str) -> bool:
        return self.has_rules


def address(name: str, ip: str, node: str = "n1", **labels: str) -> dict[str, Any]:
    metadata = {"name": name, "namespace": "x", "labels": labels}
    return {"metadata": metadata, "nodeName": node, "addresses": [ip] if ip else [], "ports": []}


class World:
    def __init__(self) -> None:
        without_threads()
        self.api, self.clock, self.kernel = MemoryApi(), ManualClock(), Kernel()
        self.api.put(f"{NAMESPACES}/x", {"metadata": {"name": "x"}})
        self.service = NetworkPolicyController(self.api.client(), self.kernel, NetworkConfig("n1"), self.clock)

    def deny(self, name: str = "deny", **labels: str) -> None:
        self.api.put(f"{POLICIES}/{name}", policy(name, labels, ingress=[{"from": [pod(app="friend")]}]))

    def put(self, name: str, ip: str, node: str = "n1", **labels: str) -> None:
        self.api.put(f"{PODS}/{name}", address(name, ip, node, **labels))

    async def after(self, seconds: float = 1.0) -> None:
        await settled()
        self.clock.advance(seconds)
        await settled()

    def announce(self, name: str, ip: str, **labels: str) -> asyncio.Task[bool]:
        told = msgspec.convert(address(name, ip, **labels), PodAddress)
        return asyncio.create_task(self.service.announce(told))


@pytest.fixture
async def world() -> AsyncIterator[World]:
    world = World()
    task = spawn(world.service.run(), "policies")
    await settled()
    yield world
    assert not task.done()
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


async def test_without_policies_there_is_no_table_and_no_watch_of_pods(world: World) -> None:
    assert not await world.announce("a", "10.244.0.2")
    await world.after(100)
    assert world.kernel.texts == []
    assert world.api.log.count(f"GET {PODS}") == 1  # the question whether that is allowed
    assert f"GET {NAMESPACES}" not in world.api.log


async def test_the_first_policy_brings_the_table_and_the_last_one_takes_it_along(world: World) -> None:
    world.put("a", "10.244.0.2")
    world.deny()
    await world.after()
    (text,) = world.kernel.texts
    assert "add element ip network-policies isolated-ingress { 10.244.0.2 : goto isolated" in text
    world.put("b", "10.244.7.7", "n2", app="friend")
    await world.after()
    assert world.kernel.texts[1:] == ["add element ip network-policies pods-1-x { 10.244.7.7 }\n"]
    world.api.remove(f"{POLICIES}/deny")
    await world.after()
    assert not world.kernel.has_rules
    world.put("c", "10.244.0.3")
    await world.after(100)
    assert len(world.kernel.texts) == 3


async def test_an_announced_pod_waits_for_its_rules_which_stay_until_the_apiserver_has_its_address(
    world: World,
) -> None:
    world.put("a", "")
    world.deny()
    await world.after()
    answer = world.announce("a", "10.244.0.2")
    await world.after()
    assert await answer
    assert "isolated-ingress { 10.244.0.2 : goto" in world.kernel.texts[-1]
    written = len(world.kernel.texts)
    world.put("a", "", note="its address is still to come")
    world.put("a", "10.244.0.2", note="its address is still to come")
    await world.after()
    assert len(world.kernel.texts) == written
    world.api.remove(f"{PODS}/a")
    await world.after()
    assert "delete element ip network-policies isolated-ingress { 10.244.0.2 }" in world.kernel.texts[-1]


async def test_a_pod_announced_before_the_first_policy_is_isolated_by_it(world: World) -> None:
    assert not await world.announce("a", "10.244.0.2")
    world.deny()
    await world.after()
    assert "isolated-ingress { 10.244.0.2 : goto" in world.kernel.texts[0]


async def test_an_address_that_a_new_pod_has_got_does_not_return_to_the_old_one(world: World) -> None:
    world.deny(app="web")
    world.put("old", "", app="web")
    await world.after()
    first = world.announce("old", "10.244.0.2", app="web")
    await world.after()
    second = world.announce("new", "10.244.0.2")
    await world.after()
    assert await first
    assert await second
    world.put("old", "", app="web", note="ended")
    await world.after()
    assert "delete element ip network-policies isolated-ingress { 10.244.0.2 }" in world.kernel.texts[-1]


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_a_pod_gets_its_address_when_another_no_longer_shows_it(world: World, is_deleted: bool) -> None:
    """After a node's restart, a pod that still waits shows its old address. A list does not tell whose it is."""
    world.put("runs", "10.244.0.2", app="web")
    world.put("waits", "10.244.0.2")
    world.deny(app="web")
    await world.after()
    if is_deleted:
        world.api.remove(f"{PODS}/waits")
    else:
        world.put("waits", "10.244.0.3")
    await world.after()
    assert "isolated-ingress { 10.244.0.2 : goto" in world.kernel.texts[-1]


@pytest.mark.parametrize("shown", ["10.244.0.2", "10.244.0.9"])
async def test_an_announced_address_counts_more_than_an_old_one_in_the_first_list(world: World, shown: str) -> None:
    world.put("runs", shown, app="web")
    world.put("waits", "10.244.0.2")
    await world.announce("runs", "10.244.0.2", app="web")
    world.deny(app="web")
    await world.after()
    assert "isolated-ingress { 10.244.0.2 : goto" in world.kernel.texts[0]


async def test_what_the_kernel_refuses_or_loses_is_written_as_a_whole(world: World) -> None:
    world.put("a", "10.244.0.2")
    world.kernel.refuse = 1
    world.deny()
    await world.after()
    answer = world.announce("b", "10.244.0.3")
    await settled()
    assert not answer.done()
    await world.after(RETRY_SECONDS)
    assert await answer
    assert "delete table" in world.kernel.texts[0]
    world.kernel.has_rules = False
    await world.after(RESYNC_SECONDS)
    assert world.kernel.texts[1] == world.kernel.texts[0]


async def test_a_table_that_cannot_be_removed_is_tried_again(world: World) -> None:
    world.put("a", "10.244.0.2")
    world.deny()
    await world.after()
    world.kernel.refuse = 2
    world.api.remove(f"{POLICIES}/deny")
    await world.after()
    assert world.kernel.has_rules
    world.deny()
    await world.after()
    assert "delete table" in world.kernel.texts[-1], "the new rules replace the old table"
    world.kernel.refuse = 2
    world.api.remove(f"{POLICIES}/deny")
    await world.after()
    await world.after(RETRY_SECONDS)
    assert not world.kernel.has_rules


@pytest.mark.odd_objects
async def test_an_odd_pod_does_not_freeze_the_policies_of_others() -> None:
    world = World()
    world.deny()
    task = asyncio.create_task(world.service.run())
    await world.after()

    assert world.service._pods is not None
    put, taken = world.service._pods.put, list[str]()

    def take(pod: PodAddress) -> None:
        if pod.metadata.name == "odd" and not taken:
            raise OverflowError("too odd")
        taken.append(pod.metadata.name)
        put(pod)

    world.service._pods.put = take  # type: ignore[method-assign]
    world.put("odd", "10.244.0.2")
    world.put("a", "10.244.0.3")
    await world.after()
    assert taken[0] == "a"
    await world.after()
    assert taken == ["a", "odd"]
    task.cancel()


async def test_an_apiserver_that_tells_nothing_does_not_keep_pods_from_starting(
    caplog: pytest.LogCaptureFixture,
) -> None:
    world = World()
    world.api.refuse = [errors.StatusError(403, "Forbidden", "not for you")] * (STARTUP_DENIALS + 3)
    task = spawn(world.service.run(), "policies")
    for _ in range(STARTUP_DENIALS):
        await world.after()
    assert not await world.announce("a", "10.244.0.2")
    for _ in range(2):
        await world.after(RETRY_SECONDS)
    assert [record.levelno for record in caplog.records] == [logging.ERROR]
    world.deny()
    await world.after(RETRY_SECONDS)
    assert "isolated-ingress { 10.244.0.2 : goto" in world.kernel.texts[0]
    assert "enforced from now on" in caplog.text
    task.cancel()


async def test_the_first_pod_of_a_new_cluster_waits_until_the_node_has_its_rights(
    caplog: pytest.LogCaptureFixture,
) -> None:
    world = World()
    world.api.refuse = [errors.StatusError(403, "Forbidden", "not yet")] * 2
    world.deny()
    task = spawn(world.service.run(), "policies")
    announced = world.announce("a", "10.244.0.2")
    for _ in range(3):
        await world.after()
    assert await announced
    assert "isolated-ingress { 10.244.0.2 : goto" in world.kernel.texts[0]
    assert caplog.records == []
    task.cancel()


POD = {
    "metadata": {"name": "a", "namespace": "x", "uid": "1", "labels": {"app": "web"}},
    "spec": {"containers": [{"name": "c", "ports": [{"name": "http", "containerPort": 80}, {"containerPort": 81}]}]},
}


async def test_the_kubelet_and_the_proxy_understand_each_other(tmp_path: Path) -> None:
    heard: list[PodAddress] = []

    async def announce(told: PodAddress) -> bool:
        heard.append(told)
        return True

    path = tmp_path / "socket"
    server = spawn(announcements.serve(path, announce), "announcements")
    await settled()
    kubelet = NetworkPolicyGate(path, "n1", ManualClock())
    made = msgspec.convert(POD, Pod)
    assert await kubelet.announce(made, "sandbox", ["10.244.0.2"])
    assert not await kubelet.announce(made, "sandbox", ["10.244.0.2"])
    wanted = {**address("a", "10.244.0.2", app="web"), "ports": [{"name": "http", "port": 80}]}
    wanted["metadata"]["uid"] = "1"
    assert heard == [msgspec.convert(wanted, PodAddress)]
    assert path.stat().st_mode & 0o777 == 0o600
    server.cancel()


async def test_without_an_answer_no_container_starts(tmp_path: Path) -> None:
    clock = ManualClock()
    kubelet = NetworkPolicyGate(tmp_path / "nobody", "n1", clock)
    answer = asyncio.create_task(kubelet.announce(msgspec.convert(POD, Pod), "sandbox", ["10.244.0.2"]))
    for _ in range(2):
        await settled()
        clock.advance(10)
    with pytest.raises(PolicyTimeoutError, match="does not confirm the pod's NetworkPolicies"):
        await answer
    assert not await NetworkPolicyGate(None, "n1", clock).announce(msgspec.convert(POD, Pod), "sandbox", [])


@pytest.mark.parametrize("node", ["n1", "n2"])
async def test_the_end_of_an_earlier_pod_of_the_same_name_leaves_an_announced_one_isolated(
    world: World, node: str
) -> None:
    """As in a StatefulSet, while this watch lags behind the kubelet's."""
    old, new = address("a", "10.244.7.7", node), address("a", "10.244.0.2", app="web")
    old["metadata"]["uid"], new["metadata"]["uid"] = "old", "new"
    world.api.put(f"{PODS}/a", old)
    world.deny(app="web")
    await world.after()
    answer = asyncio.create_task(world.service.announce(msgspec.convert(new, PodAddress)))
    await world.after()
    assert await answer
    assert "isolated-ingress { 10.244.0.2 : goto" in world.kernel.texts[-1]
    written = len(world.kernel.texts)
    world.api.put(f"{PODS}/a", {**old, "metadata": {**old["metadata"], "deletionTimestamp": "2026-01-01T00:00:00Z"}})
    await world.after()
    world.api.remove(f"{PODS}/a")
    await world.after()
    world.api.put(f"{PODS}/a", {**new, "addresses": []})
    await world.after()
    assert world.kernel.texts[written:] == []
    world.api.remove(f"{PODS}/a")
    await world.after()
    assert "delete element ip network-policies isolated-ingress { 10.244.0.2 }" in world.kernel.texts[-1]
