"""The proxy's work grows in proportion to addresses, endpoints, routes, files and policies, and no more."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest

from contracts.nginx_locations import location_lists
from contracts.routes import (
    NginxPath,
    Protection,
    ProxyListener,
    RouteRule,
    RoutesDocument,
    SiteCertificate,
    VirtualHost,
)
from kube_proxy.ingress.haproxy import assign_slots
from kube_proxy.ingress.process import HaproxyProcess
from kube_proxy.ingress.routing_tables import build_routing_tables
from kube_proxy.network_policy.views import NetworkPolicy, PodAddress, PodMeta
from kube_proxy.rules.base import NetworkConfig
from kube_proxy.rules.service_map import Endpoint, ServicePort
from kube_proxy.rules.services import ServiceRules
from tests.support.step_counter import Counted, lines_run
from tests.unit.controller_manager.addons.test_scalability import Work, ips
from tests.unit.kube_proxy.policy_world import Node


def a_load_balancer_on_all_nodes(count: int) -> Work:
    pods = (Endpoint("10.244.0.1", 80),)
    port = ServicePort("x", "web", "", "tcp", 80, "10.96.0.9", load_balancer_ips=tuple(ips(count)), endpoints=pods)
    rules = ServiceRules(NetworkConfig("n"))
    return lambda: rules.put("x/web", [port])


def endpoints_behind_an_ingress(count: int) -> Work:
    before, targets = assign_slots((), ips(count)), ips(count + 1)
    return lambda: assign_slots(before, targets)


def peers_that_share_their_first_label(count: int) -> Work:
    def work() -> None:
        pods = Node("n", one_node=True).pods
        pods.put(PodAddress(PodMeta(name="here", namespace="x"), "n", ["10.2.0.1"]))
        for address in ips(count):
            meta, labels = {"name": str(address), "namespace": "x"}, {"all": "web", "app": str(address)}
            spec = {"policyTypes": ["Ingress"], "ingress": [{"from": [{"podSelector": {"matchLabels": labels}}]}]}
            pods.isolation.put_policy(msgspec.convert({"metadata": meta, "spec": spec}, NetworkPolicy))
            pods.put(PodAddress(PodMeta(name=address, namespace="x", labels=labels), "other", [address]))

    return work


def tables_of(listeners: list[ProxyListener]) -> Work:
    return lambda: build_routing_tables([RoutesDocument((listener,)) for listener in listeners], "/")


def gateways_with_ports_of_their_own(count: int) -> Work:
    return tables_of([ProxyListener(number, sites=(VirtualHost(f"h{number}"),)) for number in range(count)])


def listeners_of_one_port(count: int) -> Work:
    return tables_of([ProxyListener(80, host=host, sites=(VirtualHost(host),)) for host in ips(count)])


class Appended(tuple[Any, ...]):
    """Each item that `+` copies counts as a line."""

    __slots__ = ()

    def __radd__(self, other: tuple[Any, ...]) -> tuple[Any, ...]:
        return tuple(item for part in (other, self) for item in part)


def ingresses_with_certificates(count: int) -> Work:
    return tables_of([ProxyListener(443, certificates=Appended([SiteCertificate(pem)])) for pem in ips(count)])


def protected_paths_of_one_host(count: int) -> Work:
    sources = (
        NginxPath("x", "h", Counted(f"/{number:03}"), ("Prefix", "Exact")[number % 2], False, Protection.ACCESS_CONTROL)
        for number in range(count)
    )
    rules = [RouteRule(source.path, nginx=source) for source in sources]
    return lambda: location_lists("h", {"h": rules})


CASES = (
    a_load_balancer_on_all_nodes,
    endpoints_behind_an_ingress,
    peers_that_share_their_first_label,
    gateways_with_ports_of_their_own,
    listeners_of_one_port,
    ingresses_with_certificates,
    protected_paths_of_one_host,
)


@pytest.mark.parametrize("case", CASES)
def test_cost_scales_linearly(case: Callable[[int], Work]) -> None:
    assert lines_run(case(200)) < 4.5 * lines_run(case(50))


def test_writing_a_file_does_not_visit_the_others(tmp_path: Path) -> None:
    def cost(count: int) -> int:
        files = {f"{number}.map": "a b" for number in range(count)}
        return lines_run(lambda: HaproxyProcess(tmp_path / str(count)).write_files(files))

    assert cost(400) < 4.5 * cost(100)


def test_a_file_is_not_compared_with_all_that_stay(tmp_path: Path) -> None:
    def cost(count: int) -> int:
        (tmp_path / "old.pem").touch()
        retained = {Counted(number) for number in range(count)}
        return lines_run(lambda: HaproxyProcess(tmp_path).remove_unused_files(retained))

    assert cost(1000) < cost(1) + 100
    assert not any(tmp_path.iterdir())
