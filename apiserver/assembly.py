"""Creates and connects all parts of one apiserver."""

import asyncio
import logging
import math
import socket
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from apiserver import bootstrap, health, zpages
from apiserver.admission import options as admission
from apiserver.admission.chain import PluginDependencies
from apiserver.aggregation.layer import Aggregation
from apiserver.authn import options as authn
from apiserver.authn.cache import CachingAuthenticator
from apiserver.authn.chain import RequestAuthenticator
from apiserver.authn.credential_guard import CredentialGuard
from apiserver.authn.revocation import Revocations, UnrevokedTokens
from apiserver.authz import modes
from apiserver.authz.rbac import ClusterRoleAggregationController
from apiserver.catalog import Catalog
from apiserver.dashboard import middleware as dashboard
from apiserver.discovery.serve import Discovery
from apiserver.encryption import key_manager as encryption
from apiserver.encryption.key_manager import EncryptionManager
from apiserver.encryption.store import EncryptedStore
from apiserver.extensions.conversion import Converter
from apiserver.extensions.crd_controller import CRDController
from apiserver.extensions.crd_registry import CRDRegistry
from apiserver.flowcontrol import debug_endpoints
from apiserver.flowcontrol.wiring import FlowControl
from apiserver.health import ApiserverHealth, Check, PostStartHooks, logs_are_written, ping
from apiserver.identity_lease import IdentityLeaseController
from apiserver.interfaces import Authorizer
from apiserver.kubernetes_service import KubernetesService
from apiserver.non_resource import NonResourceHandler
from apiserver.openapi.serve import OpenApi
from apiserver.options import Options
from apiserver.proxy import options as proxy
from apiserver.registry import metrics
from apiserver.registry.admin_access import AdminAccess
from apiserver.registry.objects import StoredObjects
from apiserver.registry.services import ServiceAllocators
from apiserver.registry.writer import Writer
from apiserver.repair.controller import RepairController
from apiserver.request import traffic
from apiserver.request.exchange import HttpExchange
from apiserver.server import ApiServer, RequestLimits
from apiserver.storage import compactor
from apiserver.storage.compactor import run_compactor
from apiserver.storage.listing import Lister
from apiserver.storage.reflector import Reflector
from apiserver.storage.store import ObjectStore
from apiserver.tokens import options as tokens
from apiserver.tokens.options import TokenEndpoints
from apiserver.verbs.component_status import https_probe
from apiserver.verbs.handler_context import HandlerContext
from apiserver.webhooks.client import WebhookClient
from apiserver.webhooks.service_resolver import ServiceResolver
from apiserver.workers import Worker
from component_base.clock import Clock
from component_base.flags import Values
from component_base.hosts import authority
from component_base.metrics_text import publish
from component_base.rng import Rng, system_rng
from component_base.rpc import RpcError
from component_base.tasks import spawn
from kinds import write_strategy
from kinds.resources import RESOURCES, require
from serving.version import VERSION

if TYPE_CHECKING:
    from apiserver.audit.options import Auditing

log = logging.getLogger(__name__)
#: /readyz reports etcd as down if it does not respond within this time.
PROBE_SECONDS = 2.0
BOOTSTRAP_RETRY_SECONDS = 1.0
#: Ports of the other control plane services on this host; only ComponentStatus connects to them.
CONTROLLER_MANAGER_PORT, SCHEDULER_PORT = 10257, 10259


class ServerComponents:
    """All components of one apiserver. `app` is the ASGI app; `__main__.py` calls the methods in definition order."""

    def __init__(self, chosen: Options, clock: Clock, worker: Worker | None = None) -> None:
        """Creates the parts in order, from etcd outwards; each gets the ones before it.

        Raises ValueError or OSError with one clear sentence for unusable flags and files.
        """
        values, rng = chosen.values, system_rng()
        self._chosen = chosen
        self._clock = clock
        self._worker = worker or Worker()
        self.ready = asyncio.Event()
        self._stopping = False

        # Objects
        self._encryption = EncryptionManager(values, clock)
        self._etcd = EncryptedStore(values["etcd-servers"], chosen.etcd_tls, clock, self._encryption)
        self._registry = Registry(self._etcd, chosen, clock, rng)
        catalog, feed, objects = self._registry.catalog, self._registry.feed, self._registry.objects
        self._kubernetes = KubernetesService(objects, self._etcd, chosen, clock)
        self._upkeep = RepairController(objects, self._registry.services, clock, socket.gethostname())

        # Authentication and authorisation
        self._issuers = authn.issuers(values, clock)
        authenticator = authn.build(values, objects, clock, self._issuers)
        authorizer = self._authorizer = modes.build(values, objects, clock)
        revocations = self._follow_revocations(authenticator)

        # Admission. The writer gets it last, since admission reads objects through the registry.
        services = ServiceResolver(objects, rng)
        self._webhooks = WebhookClient(services)
        parts = PluginDependencies(values, objects, authorizer, clock, rng, catalog, self._webhooks)
        admitting = admission.build(parts, authorizer.rbac)
        self._registry.writer.admission = self._admitting = admitting

        # Verbs for resources
        external = authority(values["external-hostname"] or chosen.address, chosen.port)
        signed = tokens.build(values, objects, authenticator, authorizer, clock, external, rng, admitting)
        kinds = CRDRegistry(feed, catalog, Converter(self._webhooks))
        self._keeper = CRDController(feed, objects, self._registry.writer, kinds, clock)
        self._proxies = proxy.build(values, objects, rng)
        self._health = self._checks()
        core = self._core(signed, authorizer, rng)

        # Other API servers, and all paths that are not resources
        self._aggregation = Aggregation(values, objects, catalog, services, clock)
        discovery = Discovery(catalog, external, self._aggregation.discovery)
        openapi = OpenApi(catalog, VERSION["gitVersion"], self._aggregation.openapi)
        self._post_start = PostStartHooks(self._aggregation.registered, openapi.check)
        live = {traffic.PATH: core.traffic.answer, compactor.PATH: self._revisions, **zpages.pages(values, clock)}
        directory = Path(values["log-dir"])
        shell = NonResourceHandler(discovery, openapi, self._health, signed.documents, directory, self._worker, live)

        # The server, which limits and checks every request first
        reads, writes = self._part("max-requests-inflight"), self._part("max-mutating-requests-inflight")
        limits = RequestLimits(reads, writes, values["request-timeout"])
        self._flows = FlowControl(values, reads + writes, objects, feed, catalog, clock)
        self._auditing: Auditing | None = None
        server = self._audited(values)
        proxied = authn.header_names(values)
        names = (*proxied.username, *proxied.uid, *proxied.group)
        remembered = CachingAuthenticator(authenticator, clock, names, proxied.extra_prefix)
        elsewhere, gate = self._aggregation.elsewhere, self._flows.gate
        live |= debug_endpoints.pages(gate) if gate else {}
        api = server(core, remembered, authorizer, shell, limits, elsewhere, gate, revocations)
        publish(partial(api.in_flight.families, clock.monotonic))
        self.app = dashboard.DashboardMiddleware(api)

    def _follow_revocations(self, authenticator: RequestAuthenticator) -> Revocations:
        revocations = Revocations()
        self._registry.feed.cache(require("v1", "configmaps")).listen(revocations.on_config_map)
        authenticator.tokens = UnrevokedTokens(authenticator.tokens, revocations)
        guard = CredentialGuard(revocations, self._registry.objects)
        self._registry.feed.cache(require("v1", "nodes")).listen(guard.on_node)
        self._authorizer.guard = guard.denial
        return revocations

    def _core(self, signed: TokenEndpoints, authorizer: Authorizer, rng: Rng) -> HandlerContext:
        registry, connectors, key = self._registry, self._proxies.connectors, ("services", "proxy")
        return HandlerContext(
            registry.catalog,
            registry.feed,
            Lister(self._etcd, registry.feed),
            registry.writer,
            authorizer,
            self._clock,
            rng,
            traffic.TrafficRecorder(self._clock, registry.feed.times),
            answerers=dict(signed.answerers),
            connectors=connectors | {key: dashboard.at_service(connectors[key], registry.objects)},
            components={
                "controller-manager": https_probe(CONTROLLER_MANAGER_PORT),
                "scheduler": https_probe(SCHEDULER_PORT),
                "etcd-0": self._health.checks["etcd"],
            },
            min_request_timeout=self._chosen.values["min-request-timeout"],
        )

    async def _revisions(self, exchange: HttpExchange) -> None:
        await exchange.answer_object(200, {"marks": await compactor.revision_timeline(self._etcd, self._clock.now())})

    def _audited(self, values: Values) -> Callable[..., ApiServer]:
        """The server class; with an audit log if there is a policy for one."""
        if not values["audit-policy-file"]:
            return ApiServer
        from apiserver import audited_server
        from apiserver.audit import options

        self._auditing = options.build(values, self._clock)
        return ApiServer if self._auditing is None else partial(audited_server.AuditedServer, self._auditing)

    def _part(self, flag: str) -> int:
        """This worker's share of a limit for the whole server; 0 means no limit."""
        number: int = self._chosen.values[flag]
        return math.ceil(number / self._worker.count)

    def _checks(self) -> ApiserverHealth:
        async def store() -> str:
            try:
                async with asyncio.timeout(PROBE_SECONDS):
                    await self._etcd.range(b"/registry/health", count_only=True)
            except (RpcError, TimeoutError) as error:
                return f"etcd is not responding: {str(error) or 'timed out'}"
            return ""

        async def informed() -> str:
            feed = self._registry.feed
            return feed.unreadable if feed.ready.is_set() else health.UNFINISHED

        async def staying() -> str:
            return "process is shutting down" if self._stopping else ""

        checks: dict[str, Check] = {"ping": ping, "log": logs_are_written, "etcd": store}
        if self._encryption.is_checked:
            checks[encryption.CHECK] = self._encryption.check
        checks |= {"informer-sync": informed, "shutdown": staying}
        return ApiserverHealth(checks, {"informer-sync", "shutdown"}, {encryption.CHECK})

    def start(self) -> list[asyncio.Task[None]]:
        """Starts the background tasks."""
        registry = self._registry
        publish(registry.feed.times.told(registry.catalog.stored))
        publish(metrics.told(asyncio.get_running_loop(), self._etcd, registry.feed, registry.services))
        self._encryption.on_keys = registry.feed.read_again
        running = [spawn(self._follow(), "watch etcd"), spawn(registry.feed.tidy(), "drop old changes")]
        running.append(spawn(self._encryption.run(), "reload the encryption config"))
        running += [spawn(work(), "reload admission manifests") for work in self._admitting.background]
        if self._issuers is not None:
            running.append(spawn(self._issuers.run(), "reload the authentication config"))
        if self._authorizer.configured is not None:
            running.append(spawn(self._authorizer.configured.run(), "reload the authorization config"))
        running.append(spawn(ClusterRoleAggregationController(registry.objects, self._clock).run(), "aggregate roles"))
        running += self._aggregation.start(self._worker.is_first)
        running += self._flows.start(self.ready, self._worker.is_first)
        running.append(spawn(self._keeper.run(), "reconcile CRDs"))
        if self._worker.is_first and (interval := self._chosen.values["etcd-compaction-interval"]):
            running.append(spawn(run_compactor(self._etcd, self._clock, interval), "compact etcd"))
        if self._worker.is_first:
            keeping = bootstrap.resync_forever(self._chosen.values, registry.objects, self._clock)
            running.append(spawn(keeping, "resync bootstrap objects"))
            presence = IdentityLeaseController(registry.objects, self._clock, socket.gethostname())
            running.append(spawn(_after(self.ready, presence.keep()), "renew the identity Lease"))
            # The repair may free the `kubernetes` Service's cluster IP, which startup waits for.
            checked = self._post_start.steps[health.ADDRESSES]
            running.append(spawn(_after(checked, self._upkeep.run()), "repair Service allocations"))
        checks = self._health.checks
        checks |= self._post_start.checks(running, self._worker.is_first)
        checks["shutdown"] = checks.pop("shutdown")  # upstream lists it last
        return running

    async def _follow(self) -> None:
        await self._encryption.prepare()
        await self._registry.feed.run()

    async def loaded(self) -> None:
        await self._registry.feed.ready.wait()

    async def bootstrap(self, port: int, are_there: bool = False) -> None:
        """Creates the bootstrap objects, retrying until it succeeds. `already_exist` means that etcd has them."""
        done = self._post_start.steps
        while True:
            try:
                await bootstrap.run(self._chosen.values, self._registry.objects, are_there)
                done[health.OBJECTS].set()
                if self._worker.is_first:
                    await self._upkeep.repair_ports()
                done[health.ADDRESSES].set()
                if self._worker.is_first:
                    await self._kubernetes.publish(port)
                    done[health.SERVICE].set()
                    await done[health.REGISTERED].wait()
                break
            except* Exception as group:  # noqa: BLE001 - the cluster is unusable without its roles: retry forever
                log.warning("failed to create bootstrap objects: %s; retrying", group.exceptions[0])
            await self._clock.sleep(BOOTSTRAP_RETRY_SECONDS)
        self.ready.set()
        if self._worker.is_first:
            await self._kubernetes.keep(port)

    async def stopping(self) -> None:
        """Fails readiness and leaves the `kubernetes` Service's endpoints, while still serving requests."""
        self._stopping = True
        await self._kubernetes.withdraw()

    def end_watches(self) -> None:
        self._registry.feed.end_watches()

    async def close(self) -> None:
        await self._proxies.transport.close()
        await self._webhooks.close()
        await self._aggregation.close()
        if self._auditing is not None:
            await self._auditing.close()
        if self._issuers is not None:
            await self._issuers.close()
        await self._encryption.close()
        await self._etcd.close()


async def _after(step: asyncio.Event, work: Awaitable[None]) -> None:
    await step.wait()
    await work


class Registry:
    """The storage layer: catalog, watch caches and writer.

    The writer admits everything until it is given the admission chain, which itself depends on `objects`.
    """

    def __init__(self, etcd: EncryptedStore, chosen: Options, clock: Clock, rng: Rng) -> None:
        write_strategy.switched_on.update(name for name, is_on in chosen.values["feature-gates"].items() if is_on)
        self.catalog = Catalog(chosen.resources)
        self.feed = Reflector(etcd, clock)
        for info in (*RESOURCES, *chosen.resources):  # some are needed internally even if they are not served
            if info.is_stored:
                self.feed.cache(info)
        publish(partial(metrics.families, self.catalog, self.feed))
        store = ObjectStore(etcd, clock, self.feed.times)
        self.writer = Writer(self.feed, store, clock, rng, int(chosen.values["event-ttl"]))
        self.objects = StoredObjects(self.feed, self.writer, clock)
        self.services = ServiceAllocators(self.objects, store, chosen.service_ranges, chosen.node_ports, rng)
        self.writer.sides["services"] = self.services
        for plural in ("resourceclaims", "resourceclaimtemplates"):
            self.writer.sides[f"{plural}.resource.k8s.io"] = AdminAccess(self.objects, plural)
