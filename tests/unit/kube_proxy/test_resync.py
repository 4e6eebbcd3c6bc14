"""Others may change the kernel's rules and routes: the proxy checks them and writes only what is missing."""

import asyncio
import logging
import socket
from collections.abc import AsyncIterator, Iterable, Mapping
from typing import Any

import pyroute2
import pytest
from pyroute2.netlink.exceptions import NetlinkError

from component_base.tasks import spawn
from kube_proxy import conntrack, nft
from kube_proxy.nft import Nft, NftError
from kube_proxy.proxier import SYNC_PERIOD_SECONDS, Proxier
from kube_proxy.routes import RouteTable
from kube_proxy.rules.base import NetworkConfig
from tests.manual_clock import ManualClock
from tests.unit.kube_proxy.test_service import NODES, SERVICES, SLICES, Recorder, World
from tests.unit.kubelet.turns import settled, without_threads

NODE = {
    "metadata": {"name": "n2"},
    "spec": {"podCIDR": "10.244.1.0/24"},
    "status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.2"}]},
}
ROUTE = {"10.244.1.0/24": "192.0.2.2"}


class Routes(RouteTable):
    def __init__(self) -> None:
        super().__init__()
        self.present: dict[str, str] = {}
        self.looks = 0

    def reconcile(self, routes: Mapping[str, str], warnings: Iterable[str] = ()) -> None:
        self.looks += 1
        self.present = dict(routes)


class Blind(Recorder):
    async def has_table(self, family: str, name: str) -> bool:
        raise NftError("no answer")


class RunningWorld(World):
    def __init__(self, kernel: Recorder) -> None:
        super().__init__()
        self.clock = ManualClock()
        self.kernel = kernel
        self.routes = Routes()
        network = NetworkConfig("n1", cluster_cidr="10.244.0.0/16")
        self.service = Proxier(self.informers, kernel, self.routes, network, self.clock)

    async def start(self) -> asyncio.Task[None]:
        without_threads()
        self.web("10.244.0.2")
        self.put(NODES, NODE)
        task = spawn(self.service.run(), "proxy")
        await settled()
        await self.after(1)  # the shortest time between two changes
        return task

    async def after(self, seconds: float) -> None:
        self.clock.advance(seconds)
        await settled()


@pytest.fixture
async def world(request: pytest.FixtureRequest) -> AsyncIterator[RunningWorld]:
    world = RunningWorld(getattr(request, "param", Recorder)())
    task = await world.start()
    yield world
    assert not task.done()
    task.cancel()


async def test_routes_that_went_with_their_link_come_back(world: RunningWorld) -> None:
    assert world.routes.present == ROUTE
    world.routes.present = {}
    await world.after(SYNC_PERIOD_SECONDS)
    assert world.routes.present == ROUTE


async def test_deleted_table_is_recreated(world: RunningWorld) -> None:
    world.kernel.has_rules = False
    await world.after(SYNC_PERIOD_SECONDS)
    first, second = world.kernel.texts
    assert second == first
    assert world.service.is_healthy


async def test_a_day_in_which_nothing_happens_writes_and_logs_nothing(
    world: RunningWorld, caplog: pytest.LogCaptureFixture
) -> None:
    looks = world.routes.looks
    for _ in range(10):
        await world.after(SYNC_PERIOD_SECONDS)
    assert world.routes.looks == looks + 10
    assert len(world.kernel.texts) == 1
    assert not caplog.records


async def test_constant_changes_do_not_starve_resync(world: RunningWorld) -> None:
    looks = world.routes.looks
    for number in range(int(SYNC_PERIOD_SECONDS)):
        world.web(f"10.244.0.{number + 3}")
        await world.after(1)
    assert world.routes.looks == looks + 1


@pytest.mark.parametrize("world", [Blind], indirect=True)
async def test_failed_resync_is_logged_once(world: RunningWorld, caplog: pytest.LogCaptureFixture) -> None:
    for _ in range(3):
        await world.after(SYNC_PERIOD_SECONDS)
    assert [record.levelno for record in caplog.records] == [logging.WARNING]
    world.web("10.244.0.3")
    await world.after(1)
    assert "delete table" not in world.kernel.texts[-1]
    assert "10.244.0.3 . 8080" in world.kernel.texts[-1]


@pytest.mark.odd_objects
async def test_an_odd_service_keeps_its_rules_and_the_others_get_new_ones(
    world: RunningWorld, caplog: pytest.LogCaptureFixture
) -> None:
    """Only an older apiserver would have stored this address."""
    spec = {"type": "LoadBalancer", "clusterIP": "10.96.0.7", "ports": [{"port": 80}]}
    for address, count in (("odd", 1), ("192.0.2.7", 0)):
        balancer = {"loadBalancer": {"ingress": [{"ip": address}]}}
        world.put(SERVICES, {"metadata": {"name": "odd", "namespace": "a"}, "spec": spec, "status": balancer})
        world.web(f"10.244.0.{count + 3}")
        await world.after(1)
        assert f"10.244.0.{count + 3} . 8080" in world.kernel.texts[-1]
        await world.after(SYNC_PERIOD_SECONDS)
        assert [record.getMessage().partition(" failed")[0] for record in caplog.records] == [
            "rules for Services: a/odd"
        ]
    assert "192.0.2.7 . tcp . 80" in world.kernel.texts[-1]


async def test_udp_flows_that_began_without_a_table_are_forgotten(
    world: RunningWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    forgotten: list[conntrack.Frontends] = []
    monkeypatch.setattr(conntrack, "clear_stale_entries", lambda fronts, v6: forgotten.append(fronts))
    port = {"name": "dns", "port": 53, "protocol": "UDP"}
    meta = {"name": "dns", "namespace": "x"}
    world.put(SERVICES, {"metadata": meta, "spec": {"clusterIP": "10.96.0.10", "ports": [port]}})
    piece = {"addressType": "IPv4", "endpoints": [{"addresses": ["10.244.0.9"]}], "ports": [port]}
    world.put(SLICES, {"metadata": meta | {"labels": {"kubernetes.io/service-name": "dns"}}, **piece})
    await world.after(1)
    forgotten.clear()
    world.kernel.has_rules = False
    await world.after(SYNC_PERIOD_SECONDS)
    assert forgotten == [{(bytes((10, 96, 0, 10)), 53): frozenset({(bytes((10, 244, 0, 9)), 53)})}]


class Netlink:
    """A kernel without routes, which accepts a route only when the gateway's link is up."""

    is_up = False
    asked = 0

    def __enter__(self) -> "Netlink":
        return self

    def __exit__(self, *error: object) -> None: ...

    def get_routes(self, **expected: Any) -> list[Any]:
        return []

    def route(self, command: str, **words: Any) -> None:
        self.asked += 1
        if not self.is_up:
            raise NetlinkError(101, "Network is unreachable")


def test_failed_route_is_retried_and_logged_once(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    kernel, table = Netlink(), RouteTable()
    monkeypatch.setattr(pyroute2, "IPRoute", lambda: kernel)
    for is_up, lines in ((False, 1), (False, 1), (True, 1), (False, 2)):
        kernel.is_up = is_up
        table.reconcile(ROUTE)
        assert len(caplog.records) == lines
    assert kernel.asked == 4


def test_route_read_failure_is_not_fatal(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    def refuse() -> Netlink:
        raise OSError(24, "Too many open files")

    monkeypatch.setattr(pyroute2, "IPRoute", refuse)
    table = RouteTable()
    table.reconcile(ROUTE)
    table.reconcile(ROUTE)
    assert [record.levelno for record in caplog.records] == [logging.WARNING]


async def test_tables_that_cannot_be_listed_are_an_error_of_nft(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(protocol: int) -> None:
        raise OSError(1, "Operation not permitted")

    monkeypatch.setattr(nft, "connect", refuse)
    with pytest.raises(NftError, match="not permitted"):
        await Nft().has_table("ip", "kube-proxy")


async def test_a_port_for_health_checks_is_served_when_it_becomes_free(world: RunningWorld) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        number = other.getsockname()[1]
        spec = {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "healthCheckNodePort": number}
        spec |= {"clusterIP": "10.96.0.6", "ports": [{"port": 80, "protocol": "TCP"}]}
        world.put(SERVICES, {"metadata": {"name": "outer", "namespace": "x"}, "spec": spec})
        await settled()
        await world.after(1)
    await world.after(SYNC_PERIOD_SECONDS)
    socket.create_connection(("127.0.0.1", number)).close()
    await world.service.health.stop()
