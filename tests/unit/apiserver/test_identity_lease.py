"""An apiserver reports that it runs, and removes the records of apiservers that no longer do."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from apiserver.identity_lease import (
    IDENTITY_LABEL,
    IDENTITY_VALUE,
    NAMESPACE,
    RENEW_SECONDS,
    TRACKING_CONFIG_MAP,
    IdentityLeaseController,
    lease_name,
)
from tests.support.manual_clock import ManualClock
from tests.unit.apiserver.memory_objects import START, MemoryObjects, info

LEASES = info("leases", "coordination.k8s.io")


def put_lease(objects: MemoryObjects, name: str, **spec: Any) -> None:
    metadata = {"labels": {IDENTITY_LABEL: IDENTITY_VALUE}}
    objects.put("leases", name, NAMESPACE, "coordination.k8s.io", metadata=metadata, spec=spec)


@asynccontextmanager
async def running(objects: MemoryObjects, clock: ManualClock) -> AsyncIterator[None]:
    task = asyncio.ensure_future(IdentityLeaseController(objects, clock, "vm").run())
    await settle()
    yield
    task.cancel()


async def settle() -> None:
    for _ in range(10):
        await asyncio.sleep(0)


def test_a_host_has_the_same_lease_with_upstreams_server() -> None:
    assert lease_name("vm") == "apiserver-wlv32tlttr4jl3gtroqexyxapa"


async def test_the_lease_is_renewed() -> None:
    clock = ManualClock(START)
    objects = MemoryObjects(clock)
    async with running(objects, clock):
        lease = objects.get(LEASES, NAMESPACE, lease_name("vm"))
        assert lease is not None
        assert lease["metadata"]["labels"] == {IDENTITY_LABEL: IDENTITY_VALUE, "kubernetes.io/hostname": "vm"}
        writes, before = objects.writes, lease["spec"]
        clock.advance(RENEW_SECONDS)
        await settle()
        after = objects.get(LEASES, NAMESPACE, lease_name("vm"))
        assert after is not None
        assert after["spec"]["renewTime"] > before["renewTime"]
        assert after["spec"]["holderIdentity"] == before["holderIdentity"]
        assert objects.writes == writes + 1


async def test_leases_of_servers_that_are_gone_are_removed() -> None:
    clock = ManualClock(START)
    objects = MemoryObjects(clock)
    put_lease(objects, "gone", renewTime="2020-01-01T00:00:00.000000Z", leaseDurationSeconds=3600)
    put_lease(objects, "never-there")
    put_lease(objects, "there", renewTime="2099-01-01T00:00:00.000000Z", leaseDurationSeconds=3600)
    async with running(objects, clock):
        names = {item["metadata"]["name"] for item in objects.list(LEASES)}
    assert names == {"there", lease_name("vm")}


async def test_legacy_token_tracking_date_is_stable() -> None:
    clock = ManualClock(START)
    objects = MemoryObjects(clock)
    objects.put("configmaps", TRACKING_CONFIG_MAP, NAMESPACE, data={"since": "yesterday"})
    async with running(objects, clock):
        for _ in range(2):
            config_map = objects.get(info("configmaps"), NAMESPACE, TRACKING_CONFIG_MAP)
            assert config_map is not None
            assert config_map["data"] == {"since": "2023-11-14"}
            clock.advance(86400.0)
            await settle()
