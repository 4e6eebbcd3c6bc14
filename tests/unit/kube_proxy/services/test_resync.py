"""Others may change the kernel's rules: the proxy checks them and writes only what is missing."""

import asyncio
import logging
import socket
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from component_base.tasks import spawn
from kube_proxy import nft
from kube_proxy.nft import NftablesClient, NftError
from kube_proxy.rules.base import NetworkConfig
from kube_proxy.rules.service_map import Endpoint, ServicePort
from kube_proxy.services import conntrack
from kube_proxy.services.proxier import SYNC_PERIOD_SECONDS, Proxier
from tests.support.manual_clock import ManualClock
from tests.unit.kube_proxy.services.test_proxier import NODES, SERVICES, SLICES, Recorder, World
from tests.unit.kubelet.event_loop import settled, without_threads

NODE = {
    "metadata": {"name": "n2"},
    "spec": {"podCIDR": "10.244.1.0/24"},
    "status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.2"}]},
}


class Counting(Recorder):
    checks = 0

    async def has_table(self, family: str, name: str) -> bool:
        self.checks += 1
        return await super().has_table(family, name)


class Blind(Counting):
    async def has_table(self, family: str, name: str) -> bool:
        raise NftError("no answer")


class RunningWorld(World):
    kernel: Counting

    def __init__(self, kernel: Counting) -> None:
        super().__init__()
        self.clock = ManualClock()
        self.kernel = kernel
        network = NetworkConfig("n1", cluster_cidr="10.244.0.0/16")
        self.service = Proxier(self.informers, kernel, network, self.clock)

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
    world = RunningWorld(getattr(request, "param", Counting)())
    task = await world.start()
    yield world
    assert not task.done()
    task.cancel()


async def test_deleted_table_is_recreated(world: RunningWorld) -> None:
    world.kernel.has_rules = False
    await world.after(SYNC_PERIOD_SECONDS)
    first, second = world.kernel.texts
    assert second == first
    assert world.service.is_healthy


async def test_a_day_in_which_nothing_happens_writes_and_logs_nothing(
    world: RunningWorld, caplog: pytest.LogCaptureFixture
) -> None:
    looks = world.kernel.checks
    for _ in range(10):
        await world.after(SYNC_PERIOD_SECONDS)
    assert world.kernel.checks == looks + 10
    assert len(world.kernel.texts) == 1
    assert not caplog.records


async def test_constant_changes_do_not_starve_resync(world: RunningWorld) -> None:
    looks = world.kernel.checks
    for number in range(int(SYNC_PERIOD_SECONDS)):
        world.web(f"10.244.0.{number + 3}")
        await world.after(1)
    assert world.kernel.checks == looks + 1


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


async def test_tables_that_cannot_be_listed_are_an_error_of_nft(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(protocol: int) -> None:
        raise OSError(1, "Operation not permitted")

    monkeypatch.setattr(nft, "connect", refuse)
    with pytest.raises(NftError, match="not permitted"):
        await NftablesClient().has_table("ip", "kube-proxy")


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


def test_udp_flows_are_checked_for_every_address_of_a_service() -> None:
    dns = ServicePort(
        "x",
        "dns",
        "",
        "udp",
        53,
        "10.96.0.10",
        external_ips=("192.0.2.1",),
        load_balancer_ips=("192.0.2.2", "192.0.2.3"),
        secondary_ips=("192.0.2.4",),
        node_port=30053,
        endpoints=(Endpoint("10.244.0.2", 5353),),
    )
    addresses = ("10.96.0.10", "192.0.2.1", "192.0.2.2", "192.0.2.3", "192.0.2.4")
    frontends = [(b"", 30053), *((socket.inet_aton(address), 53) for address in addresses)]
    moved = replace(dns, endpoints=(Endpoint("10.244.0.3", 5353),))
    serving = frozenset({(socket.inet_aton("10.244.0.3"), 5353)})
    assert conntrack.changed_frontends([dns], [moved]) == dict.fromkeys(frontends, serving)
    assert conntrack.changed_frontends([], [moved]) == dict.fromkeys(frontends, serving)
    assert conntrack.changed_frontends([dns], []) == dict.fromkeys(frontends, frozenset())
