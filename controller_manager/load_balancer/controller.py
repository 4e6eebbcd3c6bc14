"""Writes the addresses of Services of type LoadBalancer into their status; kube_proxy on each node does the rest.

All Services are decided on together, since they compete for ports and addresses. Events have upstream's reasons.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from ipaddress import ip_address

import msgspec

from component_base.error_isolation import ErrorIsolator
from controller_manager.conditions import set_condition, to_json
from controller_manager.endpointslice.backend_pods import families
from controller_manager.endpointslice.controller import COLLECTION
from controller_manager.endpointslice.slices import service_of
from controller_manager.load_balancer import assignment
from controller_manager.load_balancer.assignment import AddressAssignment, AddressRequest, Host, PortOwners
from controller_manager.views import Condition, EndpointSlice, Node, Service, condition
from kubeclient.contracts import host_ports
from kubeclient.contracts.load_balancers import ANNOUNCING_NODE_ANNOTATION, CLASS, LoadBalancerIPPool
from kubeclient.events import reference_to
from kubeclient.informer import InformerFactory
from kubeclient.plan import Action, Batches, Event, Patch, Plan
from kubeclient.rest import MERGE
from kubeclient.runner import Controller
from kubeclient.views import BalancerPort, LoadBalancerIngress

#: The only key: there is one decision for all Services.
ALL = "load balancers"
#: The condition of a Service that says whether it has an address.
READY = "LoadBalancerReady"
ENSURED, WAITING, FAILED = "EnsuredLoadBalancer", "EnsuringLoadBalancer", "SyncLoadBalancerFailed"
#: Upstream's label for nodes that load balancers leave out.
EXCLUDED = "node.kubernetes.io/exclude-from-external-load-balancers"


class LoadBalancerController(Controller):
    name = "load-balancer"

    def __init__(self, informers: InformerFactory, pool: LoadBalancerIPPool | None = None) -> None:
        """Without a pool, Services get the nodes' own addresses."""
        self._services = informers.of("/api/v1/services", Service)
        self._nodes = informers.of("/api/v1/nodes", Node)
        self._slices = informers.of(COLLECTION, EndpointSlice)
        self._services.add_index("load balancer", lambda service: [ALL] if _is_ours(service) else [])
        self._services.add_index(
            "waiting", lambda service: [ALL] if _is_ours(service) and failure_message(service) else []
        )
        self._services.add_index("former", lambda service: [ALL] if _is_former(service) else [])
        self._services.add_index("outside", _outside)
        self._services.add_index("external", lambda service: [ALL] if service.spec.externalIPs else [])
        self._slices.add_index("service", service_of)
        self._pool = pool
        self._troubles = ErrorIsolator(self.name)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def of_service(one: Service) -> list[str]:
            # Services keep the ports they have, so changes of other Services only matter if one waits for a port.
            may_block = _outside(one) and self._services.indexed("waiting", ALL)
            return [ALL] if _is_ours(one) or _is_former(one) or may_block else []

        def of_node(node: Node) -> list[str]:
            return [ALL] if self._services.indexed("load balancer", ALL) or _host(node).notes else []

        def on_slice(key: str) -> None:
            service = self._services.get(key)
            if service is not None and _is_ours(service) and service.spec.externalTrafficPolicy == "Local":
                enqueue(ALL)

        self._services.add_key_handler(enqueue, of_service)
        self._nodes.add_key_handler(enqueue, of_node, lambda one: (_host(one), _serves(one), one.status.addresses))
        self._slices.add_key_handler(on_slice, service_of)

    def reconcile(self, key: str, now: float) -> Plan:
        # Services that have an address keep it; among the others, the oldest comes first.
        ours = self._services.indexed("load balancer", ALL)
        first = sorted(ours, key=lambda s: (not _present(s), s.metadata.creationTimestamp or "", s.metadata.key))
        services = {one.metadata.key: one for one in first}
        requests, results = list(self._troubles.each(services, self._wish).values()), dict[str, AddressAssignment]()
        serving = {name: node for name, node in sorted(self._nodes.items()) if _serves(node)}
        found = self._troubles.each(serving, lambda node: [replace(_host(node), address=ip) for ip in node.addresses])
        hosts = [host for of_node in found.values() for host in of_node]
        if self._pool is None:
            requests, results = assignment.bounded(requests)
            claims = self._claims(first, requests, hosts)
            results |= {request.key: assignment.on_nodes(request, hosts, claims) for request in requests}
        else:
            results = assignment.from_pool(requests, hosts, self._pool, *self._used(self._pool))
            requests, claims = [], PortOwners()  # pool addresses have no port conflicts
        # Services belong to many users: a rejected write for one Service or node must not stop the others.
        apart: list[Batches] = []
        for _, node in sorted(self._nodes.items()):
            if changes := assignment.port_annotation_changes(requests if _serves(node) else [], _host(node), claims):
                notes = {host_ports.annotation(port): text for port, text in changes.items()}
                path = f"/api/v1/nodes/{node.metadata.name}/status"
                apart.append([[Patch(path, {"metadata": {"annotations": notes}}, MERGE)]])
        updates = {name: (services[name], result) for name, result in results.items()}
        apart += self._troubles.each(updates, lambda one: self._tell(*one, now)).values()
        apart += [[[_forget(service)]] for service in self._services.indexed("former", ALL)]
        return Plan(apart=apart, requeue_after=self._troubles.look_again)

    def _wish(self, service: Service) -> AddressRequest:
        spec, key = service.spec, service.metadata.key
        ports = tuple((port.protocol.lower(), port.port) for port in spec.ports)
        home, nodes = service.metadata.annotations.get(ANNOUNCING_NODE_ANNOTATION, ""), None
        if spec.externalTrafficPolicy == "Local":
            nodes = frozenset(_local_nodes(self._slices.indexed("service", key)))
        return AddressRequest(key, ports, _present(service), home, spec.loadBalancerIP, tuple(families(service)), nodes)

    def _used(self, pool: LoadBalancerIPPool) -> tuple[dict[str, str], dict[str, set[str]]]:
        """Returns the node addresses and the Services' `externalIPs`, each with their owners."""
        nodes = {one.address: f"node {name}" for name, node in self._nodes.items() for one in node.status.addresses}
        named: dict[str, set[str]] = {}
        for service in self._services.indexed("external", ALL):
            for address in service.spec.externalIPs:
                named.setdefault(pool.find(address), set()).add(service.metadata.key)
        return nodes, named

    def _claims(self, ours: list[Service], requests: Iterable[AddressRequest], hosts: Iterable[Host]) -> PortOwners:
        """Returns the ports that Services hold as load balancers, as nodePorts and on external IPs."""
        claims = PortOwners()
        for service in reversed(ours):
            shown = service.status.loadBalancer.ingress
            ports = [(port.protocol.lower(), port.port) for one in shown for port in one.ports or ()]
            claims.given |= {(one.ip, port): service.metadata.key for one in shown for port in ports}
        for port in {port for request in requests for port in request.ports}:
            for service in self._services.indexed("outside", f"{port[0]}-{port[1]}"):
                claims.on_nodes[port] = service.metadata.key
        for host in hosts:
            for service in self._services.indexed("outside", host.address):
                for one in service.spec.ports:
                    claims.at[host.address, (one.protocol.lower(), one.port)] = service.metadata.key
        return claims

    def _tell(self, service: Service, verdict: AddressAssignment, now: float) -> Batches:
        """The actions that update the Service's status, and then record events about the changes."""
        meta, status = service.metadata, service.status
        if not (verdict.addresses or verdict.complaint or verdict.waits_for or _present(service)):
            return []  # the nodes have not checked their ports yet
        if verdict.complaint:
            reason = FAILED
        elif verdict.waits_for:
            reason = WAITING
        else:
            reason = ENSURED
        text = verdict.complaint or (f"waiting for {verdict.waits_for}" if verdict.waits_for else "")
        current = Condition(READY, "True" if verdict.addresses else "False", reason, text)
        conditions = set_condition(status.conditions, current, now)
        home = meta.annotations.get(ANNOUNCING_NODE_ANNOTATION, "")
        # The first of the nodes' addresses comes with the ports that the nodes have granted, the same on all.
        ingress = [LoadBalancerIngress(address, ipMode="VIP") for address in verdict.addresses]
        if ingress and self._pool is None:
            ports = [BalancerPort(one.port, one.protocol) for one in service.spec.ports]
            ingress[0] = msgspec.structs.replace(ingress[0], ports=ports)
        is_settled = ingress == status.loadBalancer.ingress and verdict.home == home
        if is_settled and conditions == status.conditions:
            return []
        # Guarded by resourceVersion, since other controllers may have changed their conditions meanwhile.
        metadata: dict[str, object] = {"resourceVersion": meta.resourceVersion}
        if verdict.home != home:
            metadata["annotations"] = {ANNOUNCING_NODE_ANNOTATION: verdict.home or None}
        balancer = {"ingress": msgspec.to_builtins(ingress) or None}
        status_now = {"loadBalancer": balancer, "conditions": to_json(conditions)}
        body = {"metadata": metadata, "status": status_now}
        reference = reference_to("v1", "Service", meta)
        events: list[Action] = []
        if verdict.addresses and not is_settled:
            text = f"Ensured load balancer: {', '.join(assignment.shortened(verdict.addresses))}"
            events.append(Event(reference, "Normal", ENSURED, text))
        if current.reason == WAITING and not verdict.addresses and conditions != status.conditions:
            events.append(Event(reference, "Normal", WAITING, f"Ensuring load balancer: {text}"))
        if verdict.complaint and verdict.complaint != failure_message(service):
            events.append(Event(reference, "Warning", FAILED, f"Error syncing load balancer: {verdict.complaint}"))
        return [[Patch(f"{meta.path('/api/v1/services')}/status", body, MERGE)], events]


def failure_message(service: Service) -> str:
    """Returns why a LoadBalancer Service lacks some or all addresses, from its status condition, or ""."""
    found = condition(service.status.conditions, READY)
    return found.message if found is not None and found.reason == FAILED else ""


def _is_ours(service: Service) -> bool:
    spec = service.spec
    is_there = service.metadata.deletionTimestamp is None
    return spec.type == "LoadBalancer" and spec.loadBalancerClass in (None, CLASS) and is_there


def _is_former(service: Service) -> bool:
    """Returns whether a Service is no longer a LoadBalancer but still has this controller's condition."""
    is_there = service.metadata.deletionTimestamp is None
    return service.spec.type != "LoadBalancer" and is_there and condition(service.status.conditions, READY) is not None


def _forget(service: Service) -> Action:
    meta = service.metadata
    others = [one for one in service.status.conditions if one.type != READY]
    notes = {"resourceVersion": meta.resourceVersion, "annotations": {ANNOUNCING_NODE_ANNOTATION: None}}
    path = f"{meta.path('/api/v1/services')}/status"
    return Patch(path, {"metadata": notes, "status": {"conditions": to_json(others) or None}}, MERGE)


def _outside(service: Service) -> list[str]:
    """The node ports and external addresses of a Service."""
    ports = [f"{port.protocol.lower()}-{port.nodePort}" for port in service.spec.ports if port.nodePort]
    return [*ports, *(str(ip_address(one)) for one in service.spec.externalIPs)]


def _present(service: Service) -> frozenset[str]:
    return frozenset(one.ip for one in service.status.loadBalancer.ingress)


def _local_nodes(slices: Iterable[EndpointSlice]) -> set[str]:
    """Returns the nodes with ready endpoints, or else with serving terminating endpoints, as kube-proxy chooses."""
    found = [(one.nodeName, one.conditions) for piece in slices for one in piece.endpoints or () if one.nodeName]
    ready = {node for node, state in found if state.ready is not False}
    return ready or {node for node, state in found if state.serving and state.terminating}


def _serves(node: Node) -> bool:
    return EXCLUDED not in node.metadata.labels


def _host(node: Node) -> Host:
    address = next(iter(node.addresses), "")
    return Host(node.metadata.name, address, node.is_available, host_ports.notes(node.metadata.annotations))
