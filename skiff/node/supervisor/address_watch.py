"""Makes a running node follow its host's addresses.

While the host lacks a node IP, the node keeps it on the loopback interface. Once `node_ip_choice` has named the same
other address for `SETTLE_SECONDS`, this runs `skiff up`, which renews the certificates, tells the peers and restarts
the components. Pods keep running.
"""

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable
from typing import Protocol

from component_base import host_addresses, route_monitor, router_advertisements, subprocesses
from component_base.backoff import Backoff
from component_base.clock import Clock
from component_base.host_addresses import HostAddress
from component_base.processes import child_pids, terminate_pid, wait_for_pid
from component_base.tasks import spawn, wait_at_most, wait_for_first
from skiff.errors import CommandError
from skiff.node import workflow
from skiff.node.config import node_state, settings
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import fallback_address, interfaces, node_ip, node_ip_choice, pool_subnets, service_routes
from skiff.node.host.node_ip_choice import Identity
from skiff.node.supervisor import status

log = logging.getLogger(__name__)

#: Longer than the kernel needs to notice that another router has the gateway's address, which is 8 s.
SETTLE_SECONDS = 10.0
#: The kernel reports no answers of routers, so they are polled while something depends on them.
POLL_SECONDS, RESYNC_SECONDS = 2.0, 30.0
RETRY_SECONDS, MAX_RETRY_SECONDS = 15.0, 120.0
#: How often the routers are asked while two IPv6 prefixes exist side by side.
SOLICIT_SECONDS = 300.0
#: Collects a burst of notifications.
MIN_SYNC_SECONDS = 0.2
STOP_SECONDS = 5.0
HOUR = 3600.0
#: The arguments of the `skiff up` that the supervisor runs.
UP = ("up", "--no-kubeconfig", "--no-wait")


class Reconfiguration(Protocol):
    """The supervisor's own `skiff up`."""

    def is_running(self) -> bool: ...

    async def restart(self) -> None:
        """Starts it, and does not wait for its end. One that is running is ended first."""


class SupervisedUp:
    """Finds `skiff up` among this process's children, since it replaces the supervisor that has started it."""

    def __init__(self, layout: Layout, run: Callable[[], Awaitable[object]]) -> None:
        self._command = list(subprocesses.supervised_python_command("skiff", *UP, f"--state-dir={layout.state}"))
        self._run = run
        for pid in self._pids():  # nobody else waits for those of the previous supervisor
            wait_for_pid(pid, reap=True)

    def _pids(self) -> list[int]:
        return [pid for pid in child_pids(os.getpid()) if status.is_running(pid, self._command, any_executable=True)]

    def is_running(self) -> bool:
        return bool(self._pids())

    async def restart(self) -> None:
        for pid in self._pids():  # it may be waiting for peers at an address that is gone
            await terminate_pid(pid, STOP_SECONDS)

        async def run() -> None:
            await self._run()

        spawn(run(), "skiff up")


class AddressWatch:
    def __init__(self, layout: Layout, clock: Clock, up: Reconfiguration) -> None:
        self._layout = layout
        self._clock = clock
        self._up = up
        self._changed = asyncio.Event()
        #: The node IPs that the node should have, and since when.
        self._desired: tuple[str, ...] = ()
        self._desired_since = 0.0
        #: The node IPs for which `skiff up` was last started, and when it may be repeated for them.
        self._attempted: tuple[str, ...] = ()
        self._retry_at = clock.monotonic() + RETRY_SECONDS  # after a boot, the supervisor is about to start it
        self._backoff = Backoff(RETRY_SECONDS, MAX_RETRY_SECONDS)
        #: The node IP about which the routers were last asked, the reasons for that, and when to ask again anyway.
        self._solicited_ip = ""
        self._solicited: set[object] = set()
        self._solicit_at = 0.0
        self._solicitation: asyncio.Task[None] | None = None
        self._logged: set[str] = set()
        self._hour_ends_at = clock.monotonic() + HOUR

    async def run(self) -> None:
        """Follows the host's addresses until cancelled."""
        await wait_for_first(route_monitor.watch_network(service_routes.PROTOCOL, self._changed.set), self._loop())

    async def _loop(self) -> None:
        while True:
            self._changed.clear()
            delay = await self.sync()
            await self._clock.sleep(MIN_SYNC_SECONDS)
            await wait_at_most(delay, self._changed, self._clock)

    async def sync(self) -> float:
        """Acts on the present addresses, and returns the seconds until the next call if nothing changes."""
        node = settings.require(self._layout)
        addresses = host_addresses.read()
        self._maintain_host(node, addresses)
        scope = node_ip.unattended_scope(node)
        identities = node_ip.identities(node, self._layout)
        for identity in identities:
            self._check_prefix(identity, addresses)
        desired = tuple(node_ip_choice.choose(identity, addresses, scope) for identity in identities)
        if desired != self._desired:
            self._desired, self._desired_since = desired, self._clock.monotonic()
        has_unknown_router = interfaces.resolve_routers(addresses, confirm=desired != node.node_ips)
        if desired != node.node_ips:
            if self._clock.monotonic() - self._desired_since >= SETTLE_SECONDS:
                await self._reconfigure(desired, supersedes=desired != self._attempted)
            return POLL_SECONDS
        if node_state.load(self._layout).is_moving:
            await self._reconfigure(desired, supersedes=False)
            return POLL_SECONDS
        self._attempted = ()
        is_recent = self._clock.monotonic() - self._desired_since < RESYNC_SECONDS
        is_lost = not all(node_ip.is_assigned(ip, addresses) for ip in desired)
        return POLL_SECONDS if has_unknown_router and (is_recent or is_lost) else RESYNC_SECONDS

    def _check_prefix(self, identity: Identity, addresses: list[HostAddress]) -> None:
        """Starts to ask the routers whether another prefix has replaced that of the node IP, if that is possible."""
        rivals = node_ip_choice.rival_prefixes(identity, addresses)
        current = identity.attachments.current
        if current is None or not (rivals or current.next_prefix):
            return
        if self._solicitation is not None and not self._solicitation.done():
            return
        outlasting = node_ip_choice.outlasting_prefixes(identity.ip, addresses)
        own = host_addresses.find(addresses, identity.ip)
        reasons = {(prefix, prefix in outlasting, own and own.stability) for prefix in rivals}
        if identity.ip != self._solicited_ip or self._clock.monotonic() >= self._solicit_at:
            self._solicited = set()
        elif reasons <= self._solicited:
            return
        self._solicited |= reasons
        self._solicited_ip, self._solicit_at = identity.ip, self._clock.monotonic() + SOLICIT_SECONDS
        self._solicitation = spawn(self._ask_routers(identity.ip, current.interface, rivals), "router solicitation")

    async def _ask_routers(self, ip: str, interface: str, rivals: list[str]) -> None:
        own = node_ip_choice.prefix_of(ip)
        try:
            advertised = await router_advertisements.solicit(interface, enough=own)
            successors = [] if own in advertised else [prefix for prefix in rivals if prefix in advertised]
            node_ip.record_next_prefix(self._layout, ip, successors[0] if successors else "")
        except OSError as error:
            log.warning("cannot find out whether the routers still advertise %s: %s", own, error)
            advertised = set()
        if not advertised:  # the router may still be starting
            self._solicit_at = self._clock.monotonic() + RETRY_SECONDS
        self._changed.set()

    def _maintain_host(self, node: ClusterSettings, addresses: list[HostAddress]) -> None:
        """Updates fallback addresses, routes and records. A failure is logged once, and prevents nothing else."""
        errors = set()
        try:
            fallback_address.reconcile(self._layout, node.node_ips)
        except CommandError as error:
            errors.add(str(error))
        errors |= {f"this host cannot reach cluster IPs: {error}" for error in service_routes.ensure(node)}
        try:
            node_ip.record_networks(node, self._layout, addresses)
            pool_subnets.record(node, self._layout, addresses)
            if self._clock.monotonic() >= self._hour_ends_at:
                self._hour_ends_at = self._clock.monotonic() + HOUR
                node_ip.record_hour(node, self._layout, addresses)
        except OSError as error:
            errors.add(f"cannot record this node's networks: {error.strerror}")
        for message in sorted(errors - self._logged):
            log.warning("%s", message)
        self._logged = errors

    async def _reconfigure(self, desired: tuple[str, ...], supersedes: bool) -> None:
        if not supersedes and (self._clock.monotonic() < self._retry_at or self._up.is_running()):
            return
        with workflow.try_lock(self._layout.command_lock) as is_free:
            if not is_free:  # the owner is running a command
                return
        log.info("running `skiff up` for the node IP %s", ",".join(desired))
        self._attempted = desired
        if supersedes:
            self._backoff.reset()
        self._retry_at = self._clock.monotonic() + self._backoff.step()
        await self._up.restart()
