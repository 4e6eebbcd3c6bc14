"""A round for all load balancers, Ingresses or Gateways costs in proportion to the cluster, and no more."""

from collections.abc import Callable

import pytest

from contracts.nginx import PREFIX, NginxAnnotations
from contracts.routes import MISSING_BACKEND, SERVICE
from controller_manager.addons.gateway import addresses
from controller_manager.addons.gateway.kinds import GROUP
from controller_manager.addons.ingress.views import INGRESSES
from controller_manager.addons.load_balancer.assignment import CandidateNode, PortOwners, assign_node_ips
from controller_manager.views import Service, ServicePort, ServiceSpec, ServiceStatus
from kubeclient.views import LoadBalancerIngress, LoadBalancerStatus, Meta
from tests.support.step_counter import Counted, lines_run
from tests.unit.controller_manager.addons import test_gateway as gateway
from tests.unit.controller_manager.addons import test_ingress as ingress
from tests.unit.controller_manager.addons.test_load_balancer import SERVICES, LoadBalancerHarness
from tests.unit.controller_manager.caches import NOW
from tests.unit.controller_manager.harness import merge

Work = Callable[[], object]


def ips(count: int) -> list[str]:
    return [Counted(f"10.1.{number // 250}.{number % 250}") for number in range(count)]


def on_all_nodes(count: int) -> Service:
    status = ServiceStatus(LoadBalancerStatus([LoadBalancerIngress(ip) for ip in ips(count)]))
    return Service(Meta(name="front"), ServiceSpec(ports=[ServicePort(port=80)]), status)


def new_balancers_and_nodes(count: int, **spec: object) -> Work:
    world = LoadBalancerHarness("10.0.0.0/16")
    for number, address in enumerate(ips(count)):
        world.node(f"n{number}", address)
        world.service(f"s{number}", 80, "x", **spec)
    return lambda: world.controller.reconcile("", NOW)


def new_balancers_with_external_addresses(count: int) -> Work:
    return new_balancers_and_nodes(count, externalIPs=["198.51.100.1"])


def a_new_port_on_all_nodes(count: int) -> Work:
    address_request = LoadBalancerHarness().controller._address_request(on_all_nodes(count))
    return lambda: assign_node_ips(address_request, [CandidateNode(ip, ip) for ip in ips(count)], PortOwners())


def ingresses_of_one_host_that_ask_another(count: int) -> Work:
    site, notes = ingress.IngressHarness(), {f"{PREFIX}auth-url": "https://$host/in"}
    site.ingress("in", "a.example", ingress.path("/in"))
    for name in map(str, range(count)):
        site.ingress(name, "a.example", ingress.path(f"/app{name}"), ingressClassName="nginx")
        site.put(INGRESSES, merge(site.objects[INGRESSES, name], {"metadata": {"annotations": notes}}))
    return lambda: site.controller.reconcile("", NOW)


def listener_sets_with_routes(count: int) -> Work:
    site = gateway.GatewayHarness(allowedListeners=gateway.ALL)
    for name in map(str, range(count)):
        spec = {"parentRef": {"name": "front"}, "listeners": [{**gateway.HTTP, "hostname": f"{name}.example"}]}
        site.sets.append({"metadata": gateway.meta(name), "spec": spec})
        site.route(name, parentRefs=[{"kind": "ListenerSet", "name": name}])
    return site.decide


def routes_with_grants(count: int) -> Work:
    site = gateway.GatewayHarness({**gateway.HTTP, "allowedRoutes": gateway.ALL})
    for name in map(str, range(count)):
        origin = {"group": GROUP, "kind": "HTTPRoute", "namespace": name}
        spec = {"from": [origin], "to": [{"group": "", "kind": "Service"}]}
        site.grants.append({"metadata": gateway.meta(name), "spec": spec})
        site.route(f"{name}/web", gateway.to("x/web"))
    return site.decide


def a_gateway_on_all_nodes(count: int) -> Work:
    state, present = gateway.GatewayHarness().decide().gateways["x/front"], {"front": on_all_nodes(count)}
    return lambda: addresses.assigned_addresses(state, [addresses.GatewayService("front")], present)


CASES = (
    *(new_balancers_and_nodes, new_balancers_with_external_addresses, a_new_port_on_all_nodes),
    *(ingresses_of_one_host_that_ask_another, listener_sets_with_routes, routes_with_grants, a_gateway_on_all_nodes),
)


@pytest.mark.parametrize("case", CASES)
def test_cost_scales_linearly(case: Callable[[int], Work]) -> None:
    assert lines_run(case(200)) < 4.5 * lines_run(case(50))


@pytest.mark.parametrize("origin", ["", "https://b.example"])
def test_paths_share_one_copy_of_the_rewrite_target(origin):
    options = NginxAnnotations("a/web", {f"{PREFIX}rewrite-target": f"{origin}/new/$1"}, True, lambda _: {}, set())
    filters = [options.build_rule(path, "start", MISSING_BACKEND, has_tls=False).filters for path in ("/a", "/b")]
    first, second = (item.redirect.path if origin else item.path for item in filters)
    assert first.value == "/new/\\1"
    assert first is second


def test_most_node_removals_do_not_rewrite_ingresses() -> None:
    site = ingress.IngressHarness()
    site.ingress("web", "a.example", ingress.path("/"))
    site.reconcile_all()
    seen = []
    for nodes in (ips(100), ips(100)[:50] + ips(100)[51:]):
        status = {"loadBalancer": {"ingress": [{"ip": ip} for ip in nodes]}}
        site.put(SERVICES, {**site.objects[SERVICES, SERVICE], "status": status})
        site.reconcile_all()
        seen.append(site.objects[INGRESSES, "web"])
    assert seen[0] == seen[1]
    assert len(seen[0]["status"]["loadBalancer"]["ingress"]) == 16


def test_an_event_names_only_some_nodes() -> None:
    world = LoadBalancerHarness(nodes="abcdefghijkl")
    world.service("web")
    assert len(world.addresses("web")) == 12
    assert world.events[-1][1].endswith(", and 2 more")
