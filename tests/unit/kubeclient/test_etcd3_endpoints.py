"""Which member of the datastore a client uses when its own fails."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from component_base.rpc import Code, RpcError
from kubeclient import etcd3
from kubeclient import etcd3_endpoints as module
from kubeclient.etcd3 import EtcdClient
from kubeclient.etcd3_endpoints import FAILBACK_SECONDS, MAX_FAILBACK_SECONDS, SAME_FAILURE_SECONDS, EtcdEndpoints
from skiff_pb.etcd import rpc_pb2
from tests.support.manual_clock import ManualClock

LOCAL, SECOND, THIRD = "127.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"
#: What each member says when it is asked how it is.
LEADER, LEARNS, NO_LEADER, REFUSES, LOST = "leader", "learns", "no leader", "refuses", "lost"


class Member:
    said: dict[str, str]

    def __init__(self, target: str, *_: Any, **__: Any) -> None:
        self.target = target
        self.is_closed = False

    async def unary(self, *_: Any, **__: Any) -> rpc_pb2.StatusResponse:
        word = self.said[self.target]
        if word == LOST:
            await asyncio.Event().wait()
        if word == REFUSES:
            raise RpcError(Code.UNAVAILABLE, "failed to connect to all addresses")
        return rpc_pb2.StatusResponse(leader=7 if word in (LEADER, LEARNS) else 0, isLearner=word == LEARNS)

    async def close(self) -> None:
        self.is_closed = True


class Client:
    def __init__(self, *output: str) -> None:
        Member.said = dict(zip((LOCAL, SECOND, THIRD), output, strict=True))
        self.clock = ManualClock(1.0)
        self.moves = 0
        urls = [target if target.startswith("unix:") else f"https://{target}" for target in Member.said]
        self.endpoints = EtcdEndpoints(urls, None, self.clock, self._moved)

    def _moved(self) -> None:
        self.moves += 1

    async def wait(self, seconds: float) -> None:
        self.clock.advance(seconds)
        for _ in range(5):
            await asyncio.sleep(0)

    async def fails(self, is_stuck: bool = False) -> str:
        """Returns the member that is used afterwards."""
        self.endpoints.start_failover(self.endpoints.active, is_stuck)
        assert self.endpoints.failover_task is not None
        await self.endpoints.failover_task
        return (await self.endpoints.active_channel()).target  # type: ignore[attr-defined]


@pytest.fixture(autouse=True)
def members(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "Http2Channel", Member)


async def test_a_lost_host_is_not_waited_for() -> None:
    assert await Client(REFUSES, LOST, LEADER).fails() == THIRD


async def test_a_member_that_had_no_leader_for_a_moment_is_kept() -> None:
    client = Client(LEADER, LOST, LOST)
    assert await client.fails() == LOCAL
    assert not client.moves


async def test_repeated_failures_force_failover() -> None:
    client = Client(LEADER, LOST, LEADER)
    assert await client.fails() == LOCAL
    await client.wait(SAME_FAILURE_SECONDS + 1)
    assert await client.fails() == THIRD


async def test_hung_member_status_is_ignored() -> None:
    assert await Client(LEADER, LEADER, LOST).fails(is_stuck=True) == SECOND


async def test_leaderless_member_is_last_resort() -> None:
    assert await Client(REFUSES, REFUSES, NO_LEADER).fails() == THIRD


async def test_learner_is_not_selected() -> None:
    assert await Client(REFUSES, LEARNS, LEADER).fails() == THIRD


async def test_closed_client_stops_probing() -> None:
    client = Client(LEADER, LEADER, LEADER)
    await client.endpoints.close()
    client.endpoints.start_failover(client.endpoints.active)
    assert client.endpoints.failover_task is None


async def test_closed_client_error_is_explicit() -> None:
    Client(REFUSES, REFUSES, REFUSES)
    client = EtcdClient(list(Member.said), clock=ManualClock(1.0))
    await client.close()
    with pytest.raises(RpcError, match="failed to connect"):
        await client.get(b"a")


async def test_no_response_tries_next_endpoint() -> None:
    client = Client(REFUSES, REFUSES, REFUSES)
    assert [await client.fails() for _ in range(3)] == [SECOND, THIRD, LOCAL]


async def test_a_client_that_is_cut_off_waits_for_no_second_search() -> None:
    client = Client(NO_LEADER, REFUSES, REFUSES)
    endpoints = client.endpoints
    assert await client.fails() == LOCAL
    was_alone = endpoints.is_isolated
    endpoints.start_failover(endpoints.active)
    assert await endpoints.active_channel() is endpoints.active
    assert endpoints.failover_task is not None
    Member.said[THIRD] = LEADER
    await client.wait(0)
    assert endpoints.active.target == THIRD  # type: ignore[attr-defined]
    assert (was_alone, endpoints.is_isolated) == (True, False)
    await endpoints.close()


async def test_a_read_without_any_other_member_is_not_repeated_for_ever() -> None:
    Client(NO_LEADER, REFUSES, REFUSES)
    client = EtcdClient(list(Member.said), clock=ManualClock(1.0))
    requested: list[str] = []

    async def unary(self: Member, _: Any, name: str, *__: Any, **___: Any) -> rpc_pb2.StatusResponse:
        requested.append(f"{name} {self.target}")
        if name == "Range" or self.target != LOCAL:
            raise RpcError(Code.UNAVAILABLE, "etcdserver: request timed out, possibly due to connection lost")
        return rpc_pb2.StatusResponse()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Member, "unary", unary)
        for tries in (2, 1):
            requested.clear()
            with pytest.raises(RpcError, match="connection lost"):
                await client.get(b"a")
            assert requested.count(f"Range {LOCAL}") == tries
    await client.close()


@pytest.mark.parametrize(("seconds", "is_patient"), [(4, True), (9, False)])
async def test_a_single_member_may_start_again(seconds: int, is_patient: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise whoever waits for a rollout would give up because of a second without the datastore."""
    clock = ManualClock(1.0)
    Member.said = {LOCAL: LEADER}
    client = EtcdClient([LOCAL], clock=clock)

    async def members() -> list[etcd3.Member]:
        return [etcd3.Member(1, "a", (), ("https://10.0.0.1:2379",), is_learner=False)]

    monkeypatch.setattr(client, "members", members)
    await client.sync_endpoints()
    Member.said = {LOCAL: REFUSES, "10.0.0.1:2379": REFUSES}
    calls = [asyncio.ensure_future(call) for call in (client.status(), client.lease_revoke(1))]
    for _ in range(seconds * 40):
        for _ in range(9):
            await asyncio.sleep(0)
        clock.advance(0.025)
    Member.said[LOCAL] = LEADER
    responses = await asyncio.gather(*calls, return_exceptions=True)
    assert [not isinstance(response, RpcError) for response in responses] == [is_patient] * 2
    await client.close()


@pytest.mark.parametrize("local", ["127.0.0.1:2379", "unix:///run/etcd.sock"])
async def test_client_returns_to_local_member(local: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(globals(), "LOCAL", local)
    client = Client(REFUSES, LEADER, LEADER)
    assert await client.fails() == SECOND
    await client.wait(0)
    await client.wait(FAILBACK_SECONDS)
    assert client.endpoints.active.target == SECOND  # type: ignore[attr-defined]
    Member.said[LOCAL] = LEADER
    await client.wait(FAILBACK_SECONDS)
    assert client.endpoints.active.target == LOCAL  # type: ignore[attr-defined]
    assert client.moves == 2
    await client.endpoints.close()


async def test_hanging_local_member_gets_backoff() -> None:
    client = Client(LEADER, LEADER, LEADER)

    async def seconds_away() -> float:
        assert await client.fails(is_stuck=True) == SECOND
        await client.wait(0)
        left = client.clock.monotonic()
        while client.endpoints.active.target != LOCAL:  # type: ignore[attr-defined]
            await client.wait(FAILBACK_SECONDS)
        return client.clock.monotonic() - left

    times = [await seconds_away() for _ in range(8)]
    assert times == [10, 20, 40, 80, 160, 320, 600, 600]
    await client.wait(MAX_FAILBACK_SECONDS)
    assert await seconds_away() == FAILBACK_SECONDS, "it was well for long"
    await client.endpoints.close()


async def test_failover_completes_despite_member_removal() -> None:
    client = Client(REFUSES, REFUSES, REFUSES)
    removed = "10.0.0.4:2379"
    Member.said[removed] = LEADER
    await client.endpoints.set_members([[f"https://{LOCAL}"], [f"https://{removed}"]])
    assert await client.fails() == removed
    Member.said |= {THIRD: LEADER, removed: REFUSES}
    client.endpoints.start_failover(client.endpoints.active)
    await client.endpoints.set_members([])
    assert (await client.endpoints.active_channel()).target == THIRD  # type: ignore[attr-defined]
    assert client.endpoints.failover_task is None
    await client.endpoints.close()
