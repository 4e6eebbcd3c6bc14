"""/health and its neighbours over a real socket."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Sequence

import pytest

from component_base.http2.server import GrpcServer
from etcd_raft.front.monitoring import HEALTHY, UNHEALTHY, MonitoringEndpoints
from etcd_raft.interfaces import unavailable_error
from etcd_raft.store.machine import StoreMachine
from tests.unit.etcd_raft.server.single_node import SingleNode


class Source(SingleNode):
    leader_id = 1
    member_id = 255
    is_leader = False
    term = 3
    raft_index = 8
    applied_index = 7
    has_quorum = True
    has_failed = False
    is_learner = False

    async def read_index(self) -> None:
        if not self.has_quorum:
            raise unavailable_error("request timed out")


async def get(port: int, request: str) -> tuple[int, str]:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(f"{request} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n".encode())
    head, _, body = (await reader.read()).decode().partition("\r\n\r\n")
    writer.close()
    return int(head.split()[1]), body


@pytest.fixture
def source() -> Source:
    return Source(StoreMachine())


async def served(source: Source, alarms: Sequence[str] = ()) -> tuple[GrpcServer, int]:
    return await hosted(MonitoringEndpoints(source, lambda: b"metric 1\n", lambda: alarms))


async def hosted(monitoring: MonitoringEndpoints) -> tuple[GrpcServer, int]:
    host = GrpcServer([], http_handler=monitoring.handle)
    port = host.add_listener("127.0.0.1:0")
    await host.start()
    return host, port


async def test_a_healthy_member(source: Source) -> None:
    host, port = await served(source)
    assert await get(port, "GET /health") == (200, '{"health":"true","reason":""}')
    assert await get(port, "GET /metrics") == (200, "metric 1\n")
    assert (await get(port, "GET /readyz"))[0] == 200
    assert (await get(port, "GET /livez"))[0] == 200
    assert (await get(port, "GET /nothing"))[0] == 404
    assert (await get(port, "POST /health"))[0] == 405
    await host.stop(0)


async def test_unhealthy_conditions(source: Source) -> None:
    host, port = await served(source, ["NOSPACE"])
    assert await get(port, "GET /health") == (503, '{"health":"false","reason":"ALARM NOSPACE"}')
    assert (await get(port, "GET /health?exclude=NOSPACE"))[0] == 200
    source.has_quorum = False
    status, body = await get(port, "GET /health?exclude=NOSPACE")
    assert (status, body) == (503, '{"health":"false","reason":"RANGE ERROR:etcdserver: request timed out"}')
    assert (await get(port, "GET /health?exclude=NOSPACE&serializable=true"))[0] == 200
    source.leader_id = 0
    assert (await get(port, "GET /health?exclude=NOSPACE&serializable=true"))[0] == 200
    assert "RAFT NO LEADER" in (await get(port, "GET /health?exclude=NOSPACE"))[1]
    source.has_failed = True
    assert (await get(port, "GET /health?exclude=NOSPACE&serializable=true"))[0] == 503
    await host.stop(0)


async def test_verbose_health_lists_checks(source: Source) -> None:
    host, port = await served(source, ["NOSPACE"])
    reported = "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\n[+]non_learner ok\nok\n"
    assert await get(port, "GET /readyz?verbose") == (200, reported)
    assert await get(port, "GET /livez?verbose") == (200, "[+]serializable_read ok\nok\n")
    source.has_quorum, source.is_learner = False, True
    reported = (
        "[+]data_corruption ok\n[+]serializable_read ok\n"
        "[-]linearizable_read failed: etcdserver: request timed out\n"
        "[-]non_learner failed: not supported for learner\n\n"
    )
    assert await get(port, "GET /readyz") == (503, reported)
    assert await get(port, "GET /readyz?exclude=linearizable_read&exclude=non_learner") == (200, "ok\n")
    assert await get(port, "GET /readyz/data_corruption") == (200, "ok\n")
    assert (await get(port, "GET /readyz/non_learner"))[0] == 503
    assert (await get(port, "GET /livez"))[0] == 200
    source.has_failed = True
    assert (await get(port, "GET /livez/serializable_read"))[0] == 503
    await host.stop(0)


async def test_a_corrupt_member_is_not_ready(source: Source) -> None:
    host, port = await served(source, ["CORRUPT"])
    assert (await get(port, "GET /readyz"))[0] == 503
    assert (await get(port, "GET /livez"))[0] == 200
    await host.stop(0)


async def test_debug_endpoints(source: Source) -> None:
    host, port = await served(source)
    before = [gauge.counts[()] for gauge in (HEALTHY, UNHEALTHY)]
    debug_vars = json.loads((await get(port, "GET /debug/vars"))[1])
    assert debug_vars["raft.status"] == {
        "id": "ff",
        "term": 3,
        "commit": 8,
        "lead": "1",
        "raftState": "StateFollower",
        "applied": 7,
    }
    await get(port, "GET /health")
    source.leader_id = 0
    await get(port, "GET /health")
    assert [gauge.counts[()] for gauge in (HEALTHY, UNHEALTHY)] == [count + 1 for count in before]
    await host.stop(0)


async def test_garbage_input_is_tolerated(source: Source) -> None:
    host, port = await served(source)
    _, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(b"\x16\x03\x01" * 9000)
    await writer.drain()
    writer.close()
    assert (await get(port, "GET /livez"))[0] == 200
    await host.stop(0)
