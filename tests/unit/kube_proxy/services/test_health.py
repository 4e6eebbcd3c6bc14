"""The pages by which load balancers and people learn whether a node's proxy works, and which Services it serves."""

import asyncio
import socket

import httpx
import pytest

from kube_proxy.rules.service_map import Endpoint, ServicePort
from kube_proxy.services.health import ServiceHealthServer, create_healthz_app
from tests.integration.ports import free_ports
from tests.support.manual_clock import ManualClock


async def test_a_node_that_leaves_gets_no_new_traffic_but_its_proxy_lives() -> None:
    clock, state = ManualClock(1000.0), {"healthy": True, "leaving": False}
    app = create_healthz_app(lambda: state["healthy"], lambda: state["leaving"], clock)

    async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://x") as client:
        seen = (await client.get("/healthz")).json()
        assert seen["lastUpdated"] == seen["currentTime"] == "1970-01-01T00:16:40.000000Z"
        state["leaving"] = True
        assert [(await client.get(path)).status_code for path in ("/healthz", "/livez", "/x")] == [503, 200, 404]
        state["healthy"] = False
        clock.advance(60)
        late = await client.get("/livez")
        assert late.status_code == 503
        assert late.json()["lastUpdated"] == seen["lastUpdated"] < late.json()["currentTime"]


async def test_readiness_needs_the_rules_and_every_first_sync() -> None:
    has_rules, routes, haproxy = events = [asyncio.Event() for _ in range(3)]
    app = create_healthz_app(has_rules.is_set, lambda: False, ManualClock(), [routes, haproxy])
    async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://x") as client:
        for event in events:
            event.set()
        assert (await client.get("/readyz")).status_code == 200
        for event in events:
            event.clear()
            assert (await client.get("/readyz")).status_code == 503
            event.set()


async def test_a_load_balancer_sends_requests_while_any_port_of_the_service_has_a_pod_here() -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        number = free.getsockname()[1]
    pods = Endpoint("10.0.0.1", 80, is_local=True), Endpoint("10.0.0.2", 80)
    web, admin = (
        ServicePort("x", "web", name, "tcp", 80, "10.96.0.5", health_check_node_port=number, endpoints=endpoints)
        for name, endpoints in (("web", pods), ("admin", ()))
    )
    health = ServiceHealthServer(lambda: True, "127.0.0.1")
    async with httpx.AsyncClient() as client:
        for ports, code, count in (([web, web, admin], 200, 1), ([admin], 503, 0)):
            await health.update(ports)
            response = await client.get(f"http://127.0.0.1:{number}/")
            assert (response.status_code, response.json()["localEndpoints"]) == (code, count)
            assert response.headers["X-Load-Balancing-Endpoint-Weight"] == str(count)
    await health.stop()


async def test_both_ip_families_may_open_and_close_ports_at_once(caplog: pytest.LogCaptureFixture) -> None:
    ports = [ServicePort("x", f"s{n}", "", "tcp", 80, "10.96.0.5", health_check_node_port=n) for n in free_ports(4)]
    health = ServiceHealthServer(lambda: True, "127.0.0.1")
    for expected in (ports, []):
        await asyncio.gather(*(health.update(expected, v6) for v6 in (False, True)))
    assert not caplog.records
    for port in ports:
        socket.create_server(("127.0.0.1", port.health_check_node_port)).close()
