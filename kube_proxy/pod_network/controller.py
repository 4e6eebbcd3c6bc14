"""Keeps this host's tunnels and routes in line with the Nodes and the cluster's settings."""

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import msgspec
from msgspec.structs import replace

from component_base.clock import Clock
from component_base.durability import write_file
from component_base.safeguards import Safeguard
from component_base.tasks import wait_at_most
from contracts import pod_network
from contracts.pod_network import (
    ACCESS_KEY,
    ACCESS_TABLE,
    BACKEND_KEY,
    HOST_GW,
    NFT_TABLE,
    SETTINGS,
    WIREGUARD,
    PeerRecord,
    PodNetworkStatus,
)
from kube_proxy.nft import NftablesClient, NftError
from kube_proxy.pod_network import access_filter, packet_filter, wireguard, wireguard_keys
from kube_proxy.pod_network.dataplane import Dataplane
from kube_proxy.pod_network.node_reporter import NodeReporter
from kube_proxy.pod_network.overlaps import overlapping_routes
from kube_proxy.pod_network.peers import Peer, find_peers
from kube_proxy.pod_network.plan import NetworkPlan, plan_network
from kube_proxy.views import Node, ServiceCIDR
from kubeclient.informer import Informer
from kubeclient.views import BriefMeta

log = logging.getLogger(__name__)

RESYNC_SECONDS = 30.0
#: How often WireGuard's tunnels are checked, and how often an error is retried.
POLL_SECONDS, RETRY_SECONDS = 2.0, 5.0
PROBE_SECONDS = 8.0
MIN_SYNC_SECONDS = 0.2
#: Errors are normal for a moment while a node joins, so only lasting ones are logged and reported.
GRACE_SECONDS = 10.0


class ConfigMap(msgspec.Struct, frozen=True):
    metadata: BriefMeta
    data: dict[str, str] = {}


@dataclass(frozen=True, slots=True)
class HostConfig:
    name: str
    cluster_cidrs: tuple[str, ...]
    #: The part of this host's record that comes from flags.
    record: PeerRecord
    bridge: str = "cbr0"
    #: The host in the URL of the apiserver.
    server: str = ""
    key_file: Path | None = None
    status_file: Path | None = None


class PodNetworkController:
    def __init__(
        self,
        host: HostConfig,
        nodes: Informer[Node],
        service_cidrs: Informer[ServiceCIDR],
        settings: Informer[ConfigMap] | None,
        dataplane: Dataplane,
        nft: NftablesClient,
        reporter: NodeReporter,
        clock: Clock,
    ) -> None:
        """Without `settings`, the backend is host-gw."""
        self._host = host
        self._nodes = nodes
        self._service_cidrs = service_cidrs
        self._settings = settings
        self._dataplane = dataplane
        self._nft = nft
        self._reporter = reporter
        self._clock = clock
        self._dirty = asyncio.Event()
        self._data: Mapping[str, str] | None = {} if settings is None else None
        self._record = host.record
        self._plan: NetworkPlan | None = None
        self._status = PodNetworkStatus(HOST_GW, 0)
        #: The last script that was applied, by table.
        self._scripts: dict[str, str] = {}
        self._errors_since: dict[str, float] = {}
        self._logged: set[str] = set()
        #: Set once the tunnels and routes have been applied.
        self.first_sync = asyncio.Event()
        #: Called with the external IP of each apiserver address that this host cannot use.
        self.on_external_ips: Sequence[Callable[[Mapping[str, str]], None]] = ()
        nodes.add_handler(self._on_node)
        service_cidrs.add_handler(lambda old, new: self.resync())
        if settings is not None:
            settings.add_handler(self._on_settings)

    def _on_node(self, old: Node | None, new: Node | None) -> None:
        views = [(n.spec.podCIDR, n.spec.podCIDRs, n.status, n.metadata.annotations) for n in (old, new) if n]
        if len(views) < 2 or views[0] != views[1]:
            self._dirty.set()

    def _on_settings(self, old: ConfigMap | None, new: ConfigMap | None) -> None:
        if new is not None and new.metadata.name == SETTINGS:  # deleting it must not turn encryption off
            self._data = new.data
            self._dirty.set()

    def resync(self) -> None:
        """Triggers an immediate resync of the pod network's tunnels and routes with the kernel."""
        self._dirty.set()

    async def run(self) -> None:
        """Keeps this host's pod network tunnels and routes up to date until cancelled.

        Existing kernel state is left alone until the informers have synced.
        """
        await self._nodes.synced.wait()
        await self._service_cidrs.synced.wait()
        if self._settings is not None:
            await self._settings.synced.wait()
            if self._data is None:
                log.info("the pod network and its filters wait for ConfigMap kube-system/%s", SETTINGS)
                Safeguard.POD_ACCESS.record(failed=True)
            await self._settings.wait_for(lambda: self._data is not None)
        next_sync = next_probe = 0.0
        observed: object = None
        while True:
            now = self._clock.monotonic()
            connected = await asyncio.to_thread(self._dataplane.wireguard.connected, now)
            # Tunnels that cross no NAT fall silent when idle, which changes no path.
            across_nat = [hop for hop in self._plan.hops.values() if hop.crosses_nat] if self._plan else []
            relevant = connected.intersection(hop.public_key for hop in across_nat)
            if self._dirty.is_set() or now >= next_sync or observed != (relevant, self._dataplane.devices()):
                self._dirty.clear()
                await self.sync(connected)
                self.first_sync.set()
                observed = relevant, self._dataplane.devices()
                is_recent = any(now - since < RESYNC_SECONDS for since in self._errors_since.values())
                next_sync = now + (RETRY_SECONDS if is_recent else RESYNC_SECONDS)
                # Many joining nodes get half of the time at most.
                await self._clock.sleep(max(MIN_SYNC_SECONDS, self._clock.monotonic() - now))
            if across_nat and now >= next_probe:
                wireguard.send_probes(hop.peer.tunnel_ips[0] for hop in across_nat)
                next_probe = now + PROBE_SECONDS
            polls = self._plan is not None and self._plan.hops_by(WIREGUARD)
            await wait_at_most(POLL_SECONDS if polls else next_sync - self._clock.monotonic(), self._dirty, self._clock)

    async def sync(self, connected: set[str]) -> None:
        """Computes this host's pod network tunnels and routes, applies them to the kernel, and reports the result.

        `connected` holds the WireGuard public keys of the peers whose tunnels work.
        """
        data = self._data or {}
        backend = data.get(BACKEND_KEY, HOST_GW)
        errors = set[str]()
        if backend not in pod_network.BACKENDS:
            errors.add(f"{BACKEND_KEY} {backend!r} in ConfigMap kube-system/{SETTINGS} is unknown, and is ignored")
            if self._plan is None:
                Safeguard.POD_ACCESS.record(failed=True)
                await self._report(replace(self._status, errors=tuple(errors)))
                return
            backend = self._plan.backend  # removed nodes must still lose access, and a flushed filter must return
        control_plane = pod_network.control_plane_records(data)
        external_ips = self._external_ips(control_plane)
        for callback in self.on_external_ips:
            callback(external_ips)
        self._plan = plan = await asyncio.to_thread(
            self._make_plan, backend, self._nodes.values(), control_plane, connected, bool(external_ips)
        )
        plan.errors |= errors
        await self._apply_access_filter(plan, data)
        is_filtered = await self._apply_filter(plan)
        self._status = await asyncio.to_thread(self._dataplane.apply, plan, is_filtered)
        self._record = replace(plan.record, podMTU=self._status.mtu)
        await self._report(self._status)

    def _external_ips(self, control_plane: Mapping[str, PeerRecord]) -> dict[str, str]:
        records = control_plane.values()
        if not self._record.behindNAT or any(record.address == self._host.server for record in records):
            return {}
        return {record.address: record.externalIP for record in records if record.externalIP}

    def _make_plan(
        self,
        backend: str,
        nodes: list[Node],
        control_plane: Mapping[str, PeerRecord],
        connected: set[str],
        is_outside: bool,
    ) -> NetworkPlan:
        host, record = self._host, self._record
        peers, error_nodes = find_peers(nodes, control_plane, host.name, host.cluster_cidrs)
        errors = set(error_nodes)
        if host.key_file is not None:
            try:
                record = replace(record, publicKey=wireguard_keys.public_key(host.key_file))
            except OSError as error:
                errors.add(f"cannot read or create the WireGuard key: {error}")
        if record.behindNAT:
            keys = {
                name: peer.record.publicKey for name, peer in peers.items() if peer.is_control_plane and peer.record
            }
            record = replace(record, relays=tuple(sorted(name for name, key in keys.items() if key in connected)))
            if not record.relays:
                errors.add(
                    f"no WireGuard handshake with a control-plane node; allow UDP port {pod_network.WIREGUARD_PORT} "
                    "there, and give it --node-external-ip if it is behind NAT"
                )
        own = peers.get(host.name) or Peer(host.name, (), (), None)
        plan = plan_network(backend, own, record, peers, connected, is_outside)
        plan.errors |= errors
        plan.error_nodes |= error_nodes
        return plan

    async def _apply_filter(self, plan: NetworkPlan) -> bool:
        """Updates the nftables table that protects the tunnels, and returns whether it exists."""
        host = self._host
        script = packet_filter.table_script(plan, host.cluster_cidrs, host.bridge, self._dataplane.wireguard.name)
        is_needed = script != packet_filter.DELETE_TABLE_SCRIPT
        return await self._write_table(plan, Safeguard.TUNNEL_FILTER, NFT_TABLE, script, is_needed)

    async def _apply_access_filter(self, plan: NetworkPlan, data: Mapping[str, str]) -> None:
        """Updates the nftables table that keeps outside hosts from reaching unpublished addresses or posing as pods."""
        try:
            allowed = pod_network.parse_pod_access(data.get(ACCESS_KEY, pod_network.ACCESS_ALL))
        except ValueError as error:
            plan.errors.add(f"{ACCESS_KEY} in ConfigMap kube-system/{SETTINGS} is invalid, and allows nobody: {error}")
            allowed = ()
        node_ips = (plan.record.address, *plan.own.node_ips)
        try:
            overlaps = await asyncio.to_thread(overlapping_routes, self._host.cluster_cidrs, node_ips)
        except OSError as error:
            plan.errors.add(f"cannot read this host's routes: {error}")
            overlaps = []
        script = access_filter.table_script(
            plan,
            allowed,
            control_plane=pod_network.control_plane_records(data),
            cluster_cidrs=self._host.cluster_cidrs,
            service_cidrs=[cidr for entry in self._service_cidrs.values() for cidr in entry.spec.cidrs],
            devices=(self._host.bridge, pod_network.VXLAN_DEVICE, self._dataplane.wireguard.name),
            overlaps=overlaps,
        )
        await self._write_table(plan, Safeguard.POD_ACCESS, ACCESS_TABLE, script, is_needed=True)

    async def _write_table(
        self, plan: NetworkPlan, safeguard: Safeguard, table: str, script: str, is_needed: bool
    ) -> bool:
        """Applies `script` unless the table is current, and returns whether it exists. Adds a failure to the plan."""
        exists = False
        try:
            with safeguard.applying():
                exists = await self._nft.has_table(*table.split())
                if exists != is_needed or (is_needed and script != self._scripts.get(table)):
                    await self._nft.apply(script)
                    self._scripts[table] = script
        except NftError as error:
            plan.errors.add(f"cannot write the nftables table {table}: {error}")
            return exists
        return is_needed

    async def _report(self, status: PodNetworkStatus) -> None:
        now = self._clock.monotonic()
        self._errors_since = {error: self._errors_since.get(error, now) for error in status.errors}
        lasting = [error for error, since in self._errors_since.items() if now - since >= GRACE_SECONDS]
        messages = {*lasting, *status.warnings}
        for message in sorted(messages - self._logged):
            log.warning("%s", message)
        self._logged = messages
        if (node := self._nodes.get(self._host.name)) is not None and self._record.podMTU:
            self._reporter.report(self._record.encode(), node.metadata.annotations.peer, lasting, status.warnings)
        if self._host.status_file is not None:
            with suppress(OSError):  # a full disk must not stop the network
                await asyncio.to_thread(write_file, self._host.status_file, msgspec.json.encode(status), 0o644)
