"""Runs HAProxy while there are routes, and keeps it up to date.

Endpoint changes go through the Runtime API, so that a rollout disturbs no connection. Other changes cause a reload; old
workers then exit when their connections close, or after some more reloads.
"""

import asyncio
import logging
import os
import shutil
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import msgspec

from component_base.clock import Clock
from component_base.hosts import authority
from component_base.pki import CertificateAuthority, Usage
from component_base.tasks import spawn, wait_at_most
from kube_proxy.http import haproxy
from kube_proxy.http.haproxy import CONFIG, DEFAULT, HaproxyConfig, HaproxySetup
from kube_proxy.http.process import HaproxyProcess, InvalidConfigError, PortsInUseError, ProxyError, worker_identity
from kube_proxy.http.tls import BackendTlsProxy
from kube_proxy.rules.service_map import endpoints_by_port, usable
from kube_proxy.views import EndpointSlice, service_of
from kubeclient.contracts.routes import NAMESPACE, TYPE, RouteBackend, RoutesDocument, unpack
from kubeclient.informer import Informer, InformerFactory, ListerWatcher
from kubeclient.views import Meta

log = logging.getLogger(__name__)
#: Changes within this time are applied together.
PAUSE_SECONDS = 0.02
RETRY_SECONDS = 10.0


class Secret(msgspec.Struct, frozen=True):
    metadata: Meta
    data: dict[str, str] = {}


def route_secrets_informer(client: ListerWatcher, clock: Clock) -> Informer[Secret]:
    """Returns an informer for the Secrets that contain routes; nodes may read no others."""
    return Informer(client, f"/api/v1/namespaces/{NAMESPACE}/secrets", Secret, clock, {"fieldSelector": f"type={TYPE}"})


class HttpProxy:
    """Reconciles this node's HAProxy with the published routes and EndpointSlices."""

    def __init__(
        self,
        routes: Informer[Secret],
        informers: InformerFactory,
        process: HaproxyProcess,
        place: HaproxySetup,
        clock: Clock,
    ) -> None:
        self._secrets = routes
        self._slices = informers.of("/apis/discovery.k8s.io/v1/endpointslices", EndpointSlice)
        self._process = process
        self._place = place
        self._clock = clock
        self._checked_tls = BackendTlsProxy(place, self._endpoints)
        self._dirty = asyncio.Event()
        #: The configuration of the running process; None if it needs a reload.
        self._applied: HaproxyConfig | None = None
        self._is_needed = False
        #: Parsed documents by Secret key; None if the document is invalid.
        self._known: dict[str, tuple[Secret, RoutesDocument | None]] = {}
        #: Documents that HAProxy cannot use.
        self._refused: set[RoutesDocument] = set()
        self._has_new_routes = True
        #: The names of the backends that lead to a Service, by its `namespace/name`.
        self._backends: dict[str, list[str]] = {}
        #: The names of backends whose endpoints have changed.
        self._moved: set[str] = set()
        self._slices.add_index("service", service_of)
        self._slices.add_key_handler(self._on_endpoints, service_of)
        self._secrets.add_handler(self._on_secret)

    def _on_endpoints(self, service: str) -> None:
        if names := self._backends.get(service):
            self._moved.update(names)
            self._dirty.set()

    def _on_secret(self, old: Secret | None, new: Secret | None) -> None:
        self._has_new_routes = True
        self._dirty.set()

    async def run(self, informers: InformerFactory) -> None:
        """Runs the sync loop until cancelled. The caller runs `informers`."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._secrets.run())
            await informers.synced()
            await self._secrets.synced.wait()
            await self._follow()

    async def _follow(self) -> None:
        watching: asyncio.Task[None] | None = None
        self._dirty.set()
        while True:
            await self._dirty.wait()
            self._dirty.clear()
            try:
                await self.sync()
            except Exception as error:  # the Service proxy in this process must keep running
                is_known = isinstance(error, ProxyError | OSError)
                text = "failed to sync ingress routes to haproxy: %s"
                log.error(text, error, exc_info=not is_known)
                self._applied = None
                await wait_at_most(RETRY_SECONDS, self._dirty, self._clock)
                self._dirty.set()
                continue
            if self._is_needed and (watching is None or watching.done()):
                watching = spawn(self._watch(), "monitor haproxy")
            await self._clock.sleep(PAUSE_SECONDS)

    async def _watch(self) -> None:
        await self._process.ended()
        if self._is_needed:
            log.warning("haproxy exited; restarting it: %s", self._process.complaint())
            self._applied = None
            await self._clock.sleep(1.0)
            self._dirty.set()

    async def sync(self) -> None:
        """Brings HAProxy to the present routes and endpoints. Raises ProxyError or OSError.

        The cost of changed endpoints does not depend on the number of routes.
        """
        if self._applied is not None and not self._has_new_routes:
            moved, self._moved = self._moved, set()
            desired = self._applied.moved(moved, self._targets)
            if (commands := haproxy.commands(self._applied, desired, moved)) is None:
                self._moved |= moved  # also sent to the current worker during the reload
            await self._apply(desired, commands)
            return
        self._has_new_routes = False
        documents = self._documents()
        self._is_needed = bool(documents)
        if not documents:
            self._applied, self._backends = None, {}
            await self._process.stop()
            await self._checked_tls.serve(())
            await asyncio.to_thread(self._process.forget, set())
            return
        try:
            await self._take(documents)
        except InvalidConfigError as error:
            refused = await self._refused_of(documents)
            if not refused:
                raise
            log.error("skipping %d route documents that HAProxy rejects: %s", len(refused), error)
            # The current worker got endpoint updates during the failed reload, so only a reload restores a known state.
            self._applied = None
            await self._take([one for one in documents if one not in refused])
            self._refused |= refused  # only now is it certain that these were the cause

    async def _take(self, documents: Sequence[RoutesDocument], taken: frozenset[int] = frozenset()) -> None:
        """Applies route documents. Listeners on `ports_in_use` are skipped until the next route change."""
        desired = haproxy.files(
            documents, self._targets, replace(self._place, taken=taken), self._applied or HaproxyConfig()
        )
        self._backends = {}
        for name, way in {**(self._applied or desired).ways, **desired.ways}.items():
            self._backends.setdefault(f"{way.backend.namespace}/{way.backend.service}", []).append(name)
        # After a failed attempt with other ports, the current worker may have got endpoint updates.
        commands = haproxy.commands(self._applied, desired, sure=not taken) if self._applied is not None else None
        try:
            await self._apply(desired, commands)
            await self._checked_tls.serve(desired.ways.values())
            if self._moved:
                self._dirty.set()  # more server slots are needed
        except PortsInUseError as error:
            if error.ports <= taken:
                raise
            log.error("skipping some listeners until the next route change: %s", error)
            await self._take(documents, taken | error.ports)

    async def _refused_of(self, documents: Sequence[RoutesDocument]) -> set[RoutesDocument]:
        """Returns the documents that HAProxy rejects, found by bisection in a scratch directory."""
        trial = HaproxyProcess(self._process.folder / "trial")
        files = haproxy.files(documents, lambda backend: (), replace(self._place, folder=str(trial.folder)))
        try:
            trial.write({**files.texts, CONFIG: files.config(), **self._default_certificate(trial.folder)})
            await trial.check()
            return set()
        except InvalidConfigError:
            middle = len(documents) // 2
            if not middle:
                return set(documents)
            return await self._refused_of(documents[:middle]) | await self._refused_of(documents[middle:])
        finally:
            shutil.rmtree(trial.folder, ignore_errors=True)

    async def _apply(self, wanted: HaproxyConfig, told: list[str] | None) -> None:
        """Applies a configuration with Runtime API `commands`, or with a reload if they are None."""
        texts: dict[str, str] = {}
        if told is None:
            texts = {**wanted.texts, CONFIG: wanted.config()}
            await asyncio.to_thread(self._process.write, {**texts, **self._default_certificate(self._process.folder)})
            begun = await self._begin(wanted)
            wanted = begun.moved(self._moved, self._targets)
            # It may have got commands that were meant for the worker before it.
            if (told := haproxy.commands(begun, wanted, self._moved, sure=False)) is None:
                wanted = begun  # more server slots are needed, so another reload follows
        await self._process.tell(told or [])
        self._applied = wanted
        if texts:
            await asyncio.to_thread(self._process.forget, {*texts, DEFAULT})

    async def _begin(self, wanted: HaproxyConfig) -> HaproxyConfig:
        """Reloads HAProxy. That can take seconds, during which the current worker still gets endpoint updates."""

        async def load() -> HaproxyConfig:
            await self._process.check()
            # A quick roll-out can replace all endpoints while the files are read.
            newest = wanted.moved(self._moved, self._targets)
            await asyncio.to_thread(self._process.write, {CONFIG: newest.config()})
            await self._process.load()
            return newest

        present, pid = self._applied, await self._process.worker()
        loading = asyncio.ensure_future(load())
        while present is not None and not (await asyncio.wait({loading}, timeout=PAUSE_SECONDS))[0]:
            after = present.moved(self._moved, self._targets, grows=False)
            with suppress(ProxyError):  # it may end at this moment
                if await self._process.worker() == pid:
                    await self._process.tell(haproxy.commands(present, after, self._moved) or [])
                    present = after
        return await loading

    def _documents(self) -> list[RoutesDocument]:
        known, self._known = self._known, {}
        oldest = sorted(self._secrets.items(), key=lambda one: (one[1].metadata.creationTimestamp or "", one[0]))
        for key, secret in oldest:
            document = known[key][1] if key in known and known[key][0] is secret else self._read(key, secret)
            self._known[key] = secret, document
        found = [document for _, document in self._known.values() if document is not None]
        self._refused.intersection_update(found)
        return [document for document in found if document not in self._refused]

    def _read(self, key: str, secret: Secret) -> RoutesDocument | None:
        """Returns a Secret's route document, or None if it is invalid, so that the others are still served."""
        try:
            document = unpack(secret.data)
            haproxy.check(document)
        except ValueError as error:
            log.error("skipping invalid route Secret %s: %s", key, error)
            return None
        return document

    def _targets(self, backend: RouteBackend) -> list[str]:
        return [] if backend.tls is not None and backend.tls.names else self._endpoints(backend)

    def _endpoints(self, backend: RouteBackend) -> list[str]:
        slices = self._slices.indexed("service", f"{backend.namespace}/{backend.service}")
        chosen = usable(endpoints_by_port(slices, "").get((backend.port, "TCP"), ()))
        # Dual-stack pods must not count twice.
        return [authority(one.ip, one.port) for one in chosen if (":" in one.ip) == (":" in chosen[0].ip)]

    def _default_certificate(self, folder: Path) -> dict[str, str]:
        """Generates the self-signed certificate for hosts without one, unless it exists. Returns the files to write."""
        if (folder / DEFAULT).exists():
            return {}
        pair = CertificateAuthority.create("skiff ingress").issue("ingress.invalid", usages=Usage.SERVER)
        return {DEFAULT: (pair.certificate + pair.key).decode()}


def create_http_proxy(
    folder: Path, client: ListerWatcher, informers: InformerFactory, clock: Clock, v6: bool = False
) -> HttpProxy:
    """Creates this node's ingress proxy. Call it before the informers run."""
    user, group = worker_identity()
    place = HaproxySetup(str(folder), os.cpu_count() or 1, user, group, v6=v6)
    return HttpProxy(route_secrets_informer(client, clock), informers, HaproxyProcess(folder), place, clock)
