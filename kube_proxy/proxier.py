"""Runs the proxy: watches set a flag, and one loop updates the kernel with one transaction at a time.

The first transaction replaces everything that an earlier process has left; so does the next one after a rejected
transaction. Changes within `min_sync_seconds` share a transaction. Other programs may delete our table (`nft flush
ruleset`), and routes disappear with their network interface, so both are checked every `SYNC_PERIOD_SECONDS`.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable
from dataclasses import replace

from apimachinery import timestamps
from apimachinery.selectable import NO_HEARTBEATS, TO_BE_DELETED_TAINT, ZONE
from component_base.clock import Clock
from component_base.error_isolation import ErrorIsolator
from component_base.metric_types import Counter, DurationHistogram, Gauge
from component_base.tasks import wait_at_most
from kube_proxy import conntrack, load_balancer_ips, views
from kube_proxy.external_addresses import ReservedAddresses
from kube_proxy.health import ServiceHealthServer
from kube_proxy.load_balancer_ips import LoadBalancerIPs
from kube_proxy.nft import Nft, NftError, Pending, TableWriter
from kube_proxy.routes import RouteTable
from kube_proxy.routes import desired_routes
from kube_proxy.rules.base import TABLE, NetworkConfig
from kube_proxy.rules.service_map import service_ports
from kube_proxy.rules.services import ServiceRules
from kube_proxy.views import Node, ServiceCIDR
from kubeclient.informer import InformerFactory

log = logging.getLogger(__name__)

RETRY_SECONDS = 5.0
SYNC_PERIOD_SECONDS = 30.0  # upstream's sync period
HEALTH_TIMEOUT_SECONDS = 2 * SYNC_PERIOD_SECONDS

SYNC_SECONDS = DurationHistogram("kubeproxy_sync_proxy_rules_duration_seconds", "Latency of one rule sync.")
#: Upstream's buckets.
_PROGRAMMING = (0.25, 0.5, *map(float, range(1, 60)), *map(float, range(60, 120, 5)), *map(float, range(120, 301, 30)))
PROGRAMMING_SECONDS = DurationHistogram(
    "kubeproxy_network_programming_duration_seconds",
    "Latency from a Service or pod change until the rules are programmed.",
    ("ip_family",),
    _PROGRAMMING,
)
FAILURES = Counter("kubeproxy_sync_proxy_rules_nftables_sync_failures_total", "Number of failed nftables syncs.")
SERVICES = Gauge("kubeproxy_sync_proxy_rules_services", "Service ports in the rules.")
_OWNER, _EXTERNAL = "service", "external"
#: `namespace/name`, the Service unless it is gone, its slices.
Changed = tuple[str, views.Service | None, list[views.EndpointSlice]]


class ServiceChangeTracker:
    """Watches Services and their EndpointSlices, and tracks which Services have changed."""

    def __init__(self, informers: InformerFactory, on_change: Callable[[], None]) -> None:
        self._services = informers.of("/api/v1/services", views.Service)
        self._slices = informers.of("/apis/discovery.k8s.io/v1/endpointslices", views.EndpointSlice)
        self._slices.add_index(_OWNER, views.service_of)
        self._services.add_index(_EXTERNAL, lambda one: [""] if one.spec.externalIPs else [])
        self._on_change = on_change
        self._changed: set[str] = set()
        self._services.add_key_handler(self.note)
        self._slices.add_key_handler(self.note, views.service_of)
        self._slices.add_handler(self._on_slice)
        #: When the first change was made that the rules do not have yet, by Service.
        self.changed_at: dict[str, str] = {}

    def note(self, name: str) -> None:
        self._changed.add(name)
        self._on_change()

    def _on_slice(self, old: views.EndpointSlice | None, new: views.EndpointSlice | None) -> None:
        if new is not None and (old is None or old.metadata.annotations != new.metadata.annotations):
            self.changed_at.setdefault(new.service, new.metadata.annotations.changed_at)

    def requeue_external_ips(self) -> None:
        """Counts all Services with external addresses as changed."""
        for service in self._services.indexed(_EXTERNAL, ""):
            self.note(service.metadata.key)

    def take(self) -> list[Changed]:
        """Returns the Services changed since the last call. Deleted Services come first, since others may have reused
        their IPs and ports.
        """
        changed, self._changed = self._changed, set()
        found = [(name, self._services.get(name), self._slices.indexed(_OWNER, name)) for name in changed]
        return sorted(found, key=lambda one: (one[1] is not None, one[0]))


class Proxier:
    """Syncs the nftables rules of one IP family with Services and EndpointSlices. Upstream: pkg/proxy/nftables."""

    def __init__(
        self,
        informers: InformerFactory,
        kernel: Nft,
        routes: RouteTable | None,
        network: NetworkConfig,
        clock: Clock,
        min_sync_seconds: float = 1.0,
        held: LoadBalancerIPs | None = None,
        health: ServiceHealthServer | None = None,
    ) -> None:
        """Serves the IP family of `network`. The proxiers of both families share `health`."""
        self._dirty = asyncio.Event()
        self._verify = asyncio.Event()
        self._watch = ServiceChangeTracker(informers, self._changed)
        self._nodes = informers.of("/api/v1/nodes", Node, params=NO_HEARTBEATS)
        self._service_cidrs = informers.of("/apis/networking.k8s.io/v1/servicecidrs", ServiceCIDR)
        self._kernel = kernel
        self._writer = TableWriter(kernel, network, TABLE)
        self._rules = ServiceRules(network)
        self._routes = routes
        self._network = network
        self._clock = clock
        self._created_at = clock.now()
        self._min_sync = min_sync_seconds
        self._held = held
        #: The load balancer IPs that this node announces, by Service, and those last applied to the kernel.
        self._homes: dict[str, frozenset[str]] = {}
        self._held_now: frozenset[str] | None = None
        self._nodes_dirty = True
        #: The addresses of all nodes, and of all other nodes.
        self._node_addresses = self._elsewhere = frozenset[str]()
        #: The UDP frontends whose conntrack entries must be checked after the next sync.
        self._fronts: dict[conntrack.AddressPort, frozenset[conntrack.AddressPort]] = {}
        #: When the first change was seen that the kernel does not have yet.
        self._waiting_since: float | None = None
        #: Services with a healthCheckNodePort.
        self._checked: set[str] = set()
        self._troubles = ErrorIsolator("rules for Services")
        #: Services whose last update failed; they are retried at each periodic resync.
        self._behind: set[str] = set()
        #: The kernel has had our table, and nobody has removed it since.
        self._had_rules = False
        self._blindness = ""  # why the last check for the table failed
        self.health = health or ServiceHealthServer(lambda: self.is_healthy)
        self._nodes.add_handler(self._on_node)
        self._service_cidrs.add_handler(self._on_range)

    @property
    def is_healthy(self) -> bool:
        """Whether the kernel has our rules, as far as we know, and no change waits for longer than upstream allows."""
        since = self._waiting_since
        return self._had_rules and (since is None or self._clock.monotonic() - since < HEALTH_TIMEOUT_SECONDS)

    @property
    def node_is_leaving(self) -> bool:
        """Whether the node has the taint with which autoscalers announce its removal."""
        own = self._nodes.get(self._network.node_name)
        return own is not None and any(taint.key == TO_BE_DELETED_TAINT for taint in own.spec.taints)

    def verify_table(self) -> None:
        """Makes the sync loop check at once whether another program has removed the rules."""
        self._verify.set()
        self._dirty.set()

    def _changed(self) -> None:
        self._dirty.set()
        if self._waiting_since is None:
            self._waiting_since = self._clock.monotonic()

    def _on_range(self, old: object, new: object) -> None:
        self._watch.requeue_external_ips()
        self._changed()

    def _on_node(self, old: Node | None, new: Node | None) -> None:
        parts = [(n.spec.podCIDR, n.spec.podCIDRs, n.status, n.metadata.labels.get(ZONE)) for n in (old, new) if n]
        if len(parts) == 2 and parts[0] == parts[1]:
            return  # for example taints on many unreachable nodes, each of which would reread all routes
        self._nodes_dirty = True
        self._on_range(old, new)

    async def run(self) -> None:
        """Runs the sync loop until cancelled. The informers must have synced."""
        self._writer.is_there = False  # an earlier run may have been interrupted
        self._dirty.set()
        next_look = self._clock.monotonic() + SYNC_PERIOD_SECONDS
        while True:
            await wait_at_most(next_look - self._clock.monotonic(), self._dirty, self._clock)
            if self._clock.monotonic() >= next_look:
                await self._resync_kernel()
                next_look = self._clock.monotonic() + SYNC_PERIOD_SECONDS
            while self._verify.is_set():
                self._verify.clear()
                await self._look_for_table()
            if not self._dirty.is_set():
                continue
            began = self._clock.monotonic()
            try:
                await self.sync()
            except NftError as error:
                FAILURES.add()
                log.error("nftables sync failed; retrying with a full sync: %s", error)
                await self._look_for_table()
                self._dirty.set()
                await wait_at_most(RETRY_SECONDS, self._verify, self._clock)
                continue
            SYNC_SECONDS.observe(self._clock.monotonic() - began)
            await self._clock.sleep(self._min_sync)

    async def sync(self) -> None:
        """Updates the kernel to the present state of the watches. Raises NftError if nothing was changed."""
        began = self._clock.monotonic()
        self._dirty.clear()
        if self._nodes_dirty:
            self._nodes_dirty = False
            await self._look_at_nodes()
        cidrs = {cidr for known in self._service_cidrs.values() for cidr in known.spec.cidrs}
        ranges = tuple(sorted(cidr for cidr in cidrs if (":" in cidr) == self._network.v6))
        reserved = ReservedAddresses((*ranges, self._network.cluster_cidr), self._elsewhere)
        changed_at, self._watch.changed_at = self._watch.changed_at, {}
        # On another thread, since a Service may have thousands of ports, each with all endpoints.
        await self._writer.write(await asyncio.to_thread(self._take_changes, self._watch.take(), ranges, reserved))
        self._had_rules = True
        for text in changed_at.values():
            with contextlib.suppress(ValueError):  # others may write slices, too
                if (changed := timestamps.parse(text)) >= self._created_at:
                    seconds = max(0.0, self._clock.now() - changed)
                    PROGRAMMING_SECONDS.observe(seconds, "IPv6" if self._network.v6 else "IPv4")
        fronts, self._fronts = self._fronts, {}
        if fronts:
            await asyncio.to_thread(conntrack.clear_stale_entries, fronts, self._network.v6)
        # Without a pool, Services have the nodes' own addresses, and anybody may write a Service's annotations.
        wanted = frozenset[str]().union(*self._homes.values()) - self._node_addresses
        if self._held is not None and wanted != self._held_now:
            self._held_now = wanted
            await asyncio.to_thread(self._held.reconcile, wanted)
        checked = (port for name in self._checked for port in self._rules.ports[name])
        await self.health.update(checked, self._network.v6)
        self._waiting_since = began if self._dirty.is_set() else None

    def _take_changes(self, changed: list[Changed], ranges: tuple[str, ...], reserved: ReservedAddresses) -> Pending:
        node, v6 = self._network.node_name, self._network.v6
        self._rules.limit(ranges)
        for name, service, slices in changed:
            try:
                found = service_ports(service, slices, node, v6) if service is not None else []
                before = self._rules.put(name, ports := tuple(map(reserved.usable, found)))
            except Exception:  # noqa: BLE001 - one odd Service keeps its old rules, and the others get their new ones
                self._troubles.note(name)
                self._behind.add(name)
                continue
            self._troubles.over(name)
            self._behind.discard(name)
            SERVICES.add(by=len(ports) - len(before))
            if before != ports:
                self._fronts |= conntrack.changed_frontends(before, ports)
            (self._checked.add if any(port.health_check_node_port for port in ports) else self._checked.discard)(name)
            self._homes.pop(name, None)
            if service is not None and (addresses := load_balancer_ips.desired_ips([service], node, v6)):
                self._homes[name] = addresses
        self._rules.set_node_ips(self._node_addresses)
        return self._writer.take(self._rules.draft)

    async def _resync_kernel(self) -> None:
        """Restores rules, routes and IPs that others removed, and rechecks the ports on which local processes
        listen.
        """
        self._watch.requeue_external_ips()
        for name in sorted(self._behind | self._checked):
            self._watch.note(name)
        await self._look_at_nodes()
        await self._look_for_table()
        if self._held is not None and self._held_now is not None:
            await asyncio.to_thread(self._held.reconcile, self._held_now)

    async def _look_for_table(self) -> None:
        try:
            is_there = await self._kernel.has_table(self._network.family, TABLE)
        except NftError as error:
            if str(error) != self._blindness:
                log.warning("failed to check whether the nftables table exists: %s", error)
            self._blindness = str(error)
            return
        self._blindness = ""
        if self._had_rules and not is_there:
            log.warning("nftables table %s was deleted externally; recreating it", TABLE)
            self._had_rules = self._writer.is_there = False
            # Flows that began without the table were not DNATed.
            for ports in self._rules.ports.values():
                self._fronts |= conntrack.changed_frontends([], ports)
            self._changed()

    async def _look_at_nodes(self) -> None:
        own = self._nodes.get(self._network.node_name)
        if own is not None:
            v6, zone = self._network.v6, own.metadata.labels.get(ZONE, "")
            pod_cidr = next((one for one in own.spec.podCIDRs or [own.spec.podCIDR] if (":" in one) == v6), "")
            changed = replace(self._network, node_ip=own.internal_ip(v6) or "", zone=zone, pod_cidr=pod_cidr)
            if changed != self._network:
                self._network = changed
                await asyncio.to_thread(self._begin_again)
        ours = {one.address for one in own.status.addresses} if own is not None else set()
        self._node_addresses = frozenset(one.address for node in self._nodes.values() for one in node.status.addresses)
        self._elsewhere = self._node_addresses - ours
        if self._routes is not None:
            # On another thread, since pyroute2 has an event loop of its own.
            here, reconcile, nodes = self._network, self._routes.reconcile, self._nodes.values()
            await asyncio.to_thread(lambda: reconcile(*desired_routes(nodes, here.node_name, here.cluster_cidr)))

    def _begin_again(self) -> None:
        """Rebuilds all rules after a change of the network configuration."""
        old, self._rules = self._rules, ServiceRules(self._network)
        for name, ports in old.ports.items():
            with self._troubles.of(name):
                self._rules.put(name, ports)
        self._writer.is_there = False
