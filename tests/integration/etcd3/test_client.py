"""The etcd client against upstream's etcd (Debian's 3.4) and against our store, with the same expectations."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator, Iterator
from contextlib import aclosing
from pathlib import Path
from typing import Any

import pytest

from component_base.http2.channel import Http2Channel
from component_base.rpc import Code, RpcError
from kubeclient import etcd3_endpoints
from kubeclient.etcd3 import EtcdClient, KeyValue, prefix_end
from skiff_pb.etcd import rpc_pb2
from tests.integration.etcd3.etcd_process import OURS, UPSTREAM, EtcdProcess, delete
from tests.integration.ports import free_port

pytestmark = pytest.mark.skipif(not shutil.which("/usr/bin/etcd"), reason="needs Debian's etcd-server")


@pytest.fixture(scope="module", params=[UPSTREAM, OURS], ids=["upstream", "ours"])
def server(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdProcess]:
    process = EtcdProcess(tmp_path_factory.mktemp("etcd"), request.param)
    process.start()
    yield process
    process.stop()


@pytest.fixture
async def client(server: EtcdProcess) -> AsyncIterator[EtcdClient]:
    created = EtcdClient([server.endpoint])
    await serving(created)
    await delete(created, b"\0", b"\0")
    yield created
    await created.close()


async def serving(client: EtcdClient) -> None:
    while True:
        try:
            await client.get(b"a")
            return
        except RpcError:
            await asyncio.sleep(0.05)


@pytest.mark.slow
async def test_a_range_is_read_in_pages_at_one_revision(client: EtcdClient) -> None:
    for number in range(7):
        await client.put(b"/p/%d" % number, b"v%d" % number)
    first = await client.range(b"/p/", prefix_end(b"/p/"), limit=3)
    await client.put(b"/p/3", b"changed")
    rest = await client.range(first.kvs[-1].key + b"\0", prefix_end(b"/p/"), revision=first.revision)
    assert (first.count, first.more, len(first.kvs)) == (7, True, 3)
    assert [kv.value for kv in rest.kvs] == [b"v3", b"v4", b"v5", b"v6"]
    assert not rest.more
    assert (await client.range(b"/p/", prefix_end(b"/p/"), count_only=True)).count == 7


async def test_watch_replays_history_then_follows(client: EtcdClient) -> None:
    first = await client.put(b"/w/a", b"1")
    async with aclosing(client.watch(b"/w/", prefix_end(b"/w/"), first)) as responses:
        await client.put(b"/w/a", b"2")
        last = await delete(client, b"/w/a")
        events: list[KeyValue] = []
        while len(events) < 3:
            events += await anext(responses)
    assert [(kv.is_deleted, kv.value) for kv in events] == [(False, b"1"), (False, b"2"), (True, b"")]
    assert events[-1].mod_revision == last


async def test_compacted_watch_is_rejected(client: EtcdClient) -> None:
    first = await client.put(b"/c", b"1")
    last = await client.put(b"/c", b"2")
    await client.compact(last)
    with pytest.raises(RpcError) as caught:
        await anext(client.watch(b"/c", start_revision=first))
    assert (caught.value.code, caught.value.message) == (
        Code.OUT_OF_RANGE,
        "etcdserver: mvcc: required revision has been compacted",
    )
    with pytest.raises(RpcError, match="compacted"):
        await client.range(b"/c", revision=first)


async def test_many_watches_share_a_connection_and_events_larger_than_a_message_are_joined(client: EtcdClient) -> None:
    start = await client.revision() + 1  # Without it, a watch that begins after a put would not see the put.
    watches = [client.watch(b"/m/%d" % number, start_revision=start) for number in range(20)]
    waiting = [asyncio.ensure_future(anext(watch)) for watch in watches]
    for number in range(20):
        await client.put(b"/m/%d" % number, b"v")
    seen = await asyncio.gather(*waiting)
    assert [changes[0].key for changes in seen] == [b"/m/%d" % number for number in range(20)]
    together = rpc_pb2.TxnRequest()
    for number in range(4):
        together.success.add().request_put.MergeFrom(rpc_pb2.PutRequest(key=b"/big/%d" % number, value=bytes(300_000)))
    first = (await client._call(rpc_pb2.DESCRIPTOR.services_by_name["KV"], "Txn", together)).header.revision
    joined = await anext(client.watch(b"/big/", prefix_end(b"/big/"), first))
    assert len(joined) == 4


async def test_compare_and_swap(client: EtcdClient) -> None:
    created = await client.compare_and_swap(b"/s", b"1", 0)
    assert created == await client.revision() > 0
    assert await client.compare_and_swap(b"/s", b"2", 0) == 0
    changed = await client.compare_and_swap(b"/s", b"2", created)
    assert changed == created + 1
    assert await client.compare_and_swap(b"/s", None, created) == 0
    gone = await client.compare_and_swap(b"/s", None, changed)
    assert gone == changed + 1
    assert await client.compare_and_swap(b"/s", b"3", changed) == 0


async def test_lease_expiry_deletes_keys(client: EtcdClient) -> None:
    lease = await client.lease_grant(60)
    await client.put(b"/l", b"1", lease=lease)
    assert (await client.lease_keepalive(lease)) == 60
    await client.lease_revoke(lease)
    assert await client.get(b"/l") is None
    assert await client.lease_keepalive(lease) == 0


async def test_status_names_the_member(client: EtcdClient) -> None:
    status = await client.status()
    assert status.leader == status.header.member_id
    assert status.version.startswith("3.")


async def test_an_endpoint_that_is_down_is_passed_over(server: EtcdProcess, client: EtcdClient) -> None:
    other = EtcdClient([f"http://127.0.0.1:{free_port()}", server.endpoint])
    await other.put(b"/f", b"1")
    result = await other.get(b"/f")
    assert result is not None
    assert result.value == b"1"
    await other.close()


@pytest.mark.slow
async def test_watch_resumes_after_member_restart(server: EtcdProcess, client: EtcdClient) -> None:
    watch = client.watch(b"/r", start_revision=await client.revision() + 1)
    first = asyncio.ensure_future(anext(watch))
    await client.put(b"/r", b"1")
    assert (await first)[0].value == b"1"
    server.stop()
    server.start()
    await serving(client)
    await client.put(b"/r", b"2")
    assert (await asyncio.wait_for(anext(watch), 60))[0].value == b"2"


@pytest.mark.slow
@pytest.mark.parametrize("command", [UPSTREAM, OURS], ids=["upstream", "ours"])
async def test_watch_detects_rollback_after_catch_up(tmp_path: Path, command: tuple[str, ...]) -> None:
    process, data, copy = EtcdProcess(tmp_path, command), tmp_path / "data", tmp_path / "copy"
    async with EtcdClient([process.endpoint]) as client:
        try:
            process.start()
            await serving(client)
            process.stop()
            shutil.copytree(data, copy)
            process.start()
            await serving(client)
            watch = client.watch(b"/b", start_revision=await client.put(b"/b", b"lost"))
            await anext(watch)
            process.stop()
            shutil.rmtree(data)
            copy.rename(data)
            process.start()
            await serving(client)
            await client.put(b"/b", b"unseen")
            await client.put(b"/b", b"later")
            with pytest.raises(RpcError, match="no longer has revision") as caught:
                await anext(watch)
            assert caught.value.code is Code.OUT_OF_RANGE
        finally:
            process.stop()


@pytest.mark.slow
async def test_a_watch_leaves_a_member_that_hangs_together_with_the_calls(server: EtcdProcess) -> None:
    """The first endpoint passes bytes on to the datastore, until it hangs with its connection open."""
    hangs = asyncio.Event()

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while data := await reader.read(65536):
            if not hangs.is_set():
                writer.write(data)
        writer.close()

    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        back, on = await asyncio.open_connection("127.0.0.1", int(server.endpoint.rpartition(":")[2]))
        await asyncio.gather(copy(reader, on), copy(back, writer), return_exceptions=True)

    async with await asyncio.start_server(relay, "127.0.0.2") as first, EtcdClient([server.endpoint]) as other:
        await serving(other)
        endpoints = [f"127.0.0.2:{first.sockets[0].getsockname()[1]}", server.endpoint]
        async with EtcdClient(endpoints, timeout=2.0) as client:
            watch = client.watch(b"/h", start_revision=await other.put(b"/h", b"1"))
            assert [kv.value for kv in await anext(watch)] == [b"1"]
            hangs.set()
            await other.put(b"/h", b"2")
            with pytest.raises(RpcError, match="deadline"):
                await client.get(b"/h")
            assert [kv.value for kv in await asyncio.wait_for(anext(watch), 20)] == [b"2"]


async def test_calls_do_not_wait_for_abandoned_endpoint(
    server: EtcdProcess, client: EtcdClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first endpoint is a lost host. After some attempts in vain, each one is given a long time."""
    lost, connect = "127.0.0.2:1", Http2Channel._open

    async def opening(channel: Http2Channel) -> Any:
        return await (asyncio.Event().wait() if channel._target == lost else connect(channel))

    monkeypatch.setattr(Http2Channel, "_open", opening)
    monkeypatch.setattr(etcd3_endpoints, "DEAD_PEER_SECONDS", 600.0)
    first = await client.put(b"/l", b"1")
    async with EtcdClient([lost, server.endpoint], timeout=600.0) as moving:
        waiting = asyncio.gather(anext(moving.watch(b"/l", start_revision=first)), moving.put(b"/other", b"1"))
        await asyncio.sleep(0.05)
        moving._endpoints.start_failover(moving._endpoints.active, timed_out=True)
        changes, written = await asyncio.wait_for(waiting, 10)
    assert [kv.value for kv in changes] == [b"1"]
    assert written > first


async def test_closing_client_stops_watch(client: EtcdClient) -> None:
    watch = client.watch(b"/e", start_revision=await client.put(b"/e", b"1"))
    await anext(watch)
    waiting = asyncio.ensure_future(anext(watch))
    await client.close()
    for ended in waiting, anext(client.watch(b"/e")):
        with pytest.raises(RpcError, match="closed"):
            await asyncio.wait_for(ended, 20)
