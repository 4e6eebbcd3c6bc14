"""The node ports that a Service gets when it is created or changed. The expected results are upstream's."""

from __future__ import annotations

import copy
from typing import Any, cast

import pytest

from apimachinery.errors import StatusError
from apiserver.registry import node_ports
from apiserver.registry.node_ports import NodePortAllocator
from apiserver.storage.store import ObjectStore
from component_base.rng import seeded
from kubeclient.etcd3 import KeyValue

OUTSIDE = "provided port is not in the valid range. The range of valid ports is 30000-32767"
TAKEN = "provided port is already allocated"
LOCAL = {"type": "LoadBalancer", "externalTrafficPolicy": "Local"}


class OneKey:
    """A store that holds only the record of taken ports."""

    def __init__(self) -> None:
        self.kept: KeyValue | None = None

    async def latest(self, key: str) -> KeyValue | None:
        return self.kept

    async def replace(self, key: str, value: bytes, expected: int) -> int:
        self.kept = KeyValue(key.encode(), value, expected + 1)
        return expected + 1


def service(*ports: dict[str, Any], **spec: Any) -> dict[str, Any]:
    """With `ports` of TCP that differ in their numbers, unless they say otherwise."""
    return {"metadata": {"name": "s"}, "spec": {"type": "NodePort", "ports": copy.deepcopy(list(ports)), **spec}}


async def settled(new: dict[str, Any], old: dict[str, Any] | None = None) -> tuple[list[int], int]:
    """The Service's node ports and its port for health checks, or StatusError. 31000 is taken."""
    ports = NodePortAllocator(cast(ObjectStore, OneKey()), range(30000, 32768), seeded(1))
    await ports.allocate([31000], 0)
    if old is not None:
        await node_ports.allocate_for_service(ports, old, None, [], dry_run=False)
    await node_ports.allocate_for_service(ports, new, old, [], dry_run=False)
    return [port.get("nodePort", 0) for port in new["spec"]["ports"]], new["spec"].get("healthCheckNodePort", 0)


TCP, UDP = {"port": 53, "protocol": "TCP"}, {"port": 53, "protocol": "UDP"}


@pytest.mark.parametrize(
    ("new", "field", "message"),
    [
        (service({"port": 1, "nodePort": 31001}, {"port": 2, "nodePort": 5}), "spec.ports[1].nodePort", OUTSIDE),
        (service({"port": 1, "nodePort": 31001}, {"port": 2, "nodePort": 31000}), "spec.ports[1].nodePort", TAKEN),
        (service({"port": 1, "nodePort": 31000}, {"port": 2, "nodePort": 5}), "spec.ports[0].nodePort", TAKEN),
        (service({"port": 1, "nodePort": 31001}, {"port": 2, "nodePort": 31001}), "spec.ports[1].nodePort", TAKEN),
        (service(TCP, UDP | {"nodePort": 31000}), "spec.ports[0].nodePort", TAKEN),
    ],
)
async def test_first_unavailable_port_is_reported(new: dict[str, Any], field: str, message: str) -> None:
    with pytest.raises(StatusError) as caught:
        await settled(new)
    (cause,) = (caught.value.details or {})["causes"]
    assert (caught.value.code, cause["field"]) == (422, field)
    assert cause["message"].endswith(message)


async def test_protocols_of_one_port_share_the_node_port_of_a_new_service() -> None:
    assert await settled(service(TCP, UDP | {"nodePort": 31001})) == ([31001, 31001], 0)
    (first, second), _ = await settled(service(TCP, UDP))
    assert first == second
    without = service(TCP, UDP | {"nodePort": 31001}, type="LoadBalancer", allocateLoadBalancerNodePorts=False)
    assert await settled(without) == ([0, 31001], 0)


@pytest.mark.parametrize("number", [-1, 5, 31000, 31555, 65536])
async def test_another_port_for_health_checks_is_left_to_validation(number: int) -> None:
    """It rejects any change, with 422; the allocator's own rejection would be a 500."""
    old = service(TCP, **LOCAL)
    assert (await settled(service(TCP, healthCheckNodePort=number, **LOCAL), old))[1] == number


@pytest.mark.parametrize("before", [None, service(TCP), service(TCP, type="LoadBalancer")])
async def test_a_service_that_begins_to_be_checked_gets_a_port_for_it(before: dict[str, Any] | None) -> None:
    assert (await settled(service(TCP, **LOCAL), copy.deepcopy(before)))[1] >= 30000
    assert (await settled(service(TCP, healthCheckNodePort=31555, **LOCAL), copy.deepcopy(before)))[1] == 31555
    with pytest.raises(StatusError, match=f"failed to allocate requested HealthCheck NodePort 5: {OUTSIDE}"):
        await settled(service(TCP, healthCheckNodePort=5, **LOCAL), copy.deepcopy(before))


async def test_the_port_for_health_checks_is_not_free_for_others() -> None:
    old = service(TCP, healthCheckNodePort=31555, **LOCAL)
    with pytest.raises(StatusError, match=TAKEN):
        await settled(service(TCP | {"nodePort": 31555}, healthCheckNodePort=31555, **LOCAL), old)
