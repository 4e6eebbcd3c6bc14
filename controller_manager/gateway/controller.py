"""The Gateway API controller: publishes routes for the node proxies, maintains their Services, and writes statuses.

Upstream leaves this to others. The Gateway API consists of CRDs, and most clusters have no Gateway. So only
GatewayClasses and Gateways are watched at first, if installed, and the other kinds once a Gateway is ours.
"""

import asyncio
import hashlib
from collections.abc import Callable, Iterable, Set
from typing import Any

import msgspec
from msgspec.structs import replace

from apimachinery import Obj
from apimachinery.errors import StatusError
from component_base.clock import Clock
from component_base.error_isolation import ErrorIsolator
from component_base.tasks import first_of, wait_at_most
from controller_manager.endpointslice.controller import COLLECTION as SLICES
from controller_manager.endpointslice.slices import service_of
from controller_manager.gateway import addresses, statuses
from controller_manager.gateway.addresses import name_of
from controller_manager.gateway.events import warnings
from controller_manager.gateway.kinds import GROUP, ROOT, Gateway, Route, UntypedResource
from controller_manager.gateway.references import ReferenceResolver
from controller_manager.gateway.route_attachment import ResolvedGateways, decide, document
from controller_manager.ingress.certificates import ExpiryCheck, KeyPairCache
from controller_manager.ingress.controller import SECRETS, SERVICES
from controller_manager.ingress.host_owners import Published, fitting
from controller_manager.ingress.published import GATEWAY_SOURCE, SHARED, PublishedDocuments
from controller_manager.views import CRDS, AnyObject, ConfigMap, EndpointSlice, Namespace, Secret, Service
from kubeclient.contracts.routes import (
    GATEWAY_CONTROLLER,
    MAX_BYTES,
    NAMESPACE,
    SERVICE,
    TYPE,
    pack,
    size,
)
from kubeclient.failures import failures
from kubeclient.informer import Informer, InformerFactory, wait_synced
from kubeclient.plan import Action, Batches, Create, Delete, Patch, Plan, merge_status, soonest
from kubeclient.rest import MERGE, RestClient
from kubeclient.runner import Controller

#: The only key: Gateways share ports and routes.
ALL = "gateways"
ROUTES = {f"{kind.lower()}s": kind for kind in ("HTTPRoute", "GRPCRoute", "TLSRoute", "TCPRoute", "UDPRoute")}
#: The resources that are always watched, and those watched only once a managed Gateway exists.
ALWAYS_WATCHED: dict[str, type] = {"gatewayclasses": UntypedResource, "gateways": Gateway}
MORE: dict[str, type] = {
    "listenersets": Gateway,
    "referencegrants": UntypedResource,
    "backendtlspolicies": UntypedResource,
}
MORE |= dict.fromkeys(ROUTES, Route)
CONFIG_MAPS = "/api/v1/configmaps"
OWN_SLICES = f"/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices"
#: Annotation on generated resources: a hash of the applied body, then `labels:KEY` and `annotations:KEY` for each
#: applied key. Keys that others add are preserved.
APPLIED_ANNOTATION = "skiff.dev/made-from"
#: How often discovery is polled for more Gateway API kinds. The GatewayClass CRD itself is watched.
DISCOVERY_SECONDS = 60.0
#: Status updates wait for the proxies: this long after the last change, but at most this long after the first.
SETTLE_SECONDS, MAX_WAIT_SECONDS = 1.0, 5.0


class GatewayController(Controller):
    name = "gateway"

    def __init__(self, informers: InformerFactory, client: RestClient, clock: Clock, *, is_shared: bool) -> None:
        """`is_shared` means that Services get the node IPs, so all Gateways have the same addresses."""
        self._informers = informers
        self._client = client
        self._clock = clock
        self._is_shared = is_shared
        self._services = informers.of("/api/v1/services", Service)
        self._secrets = informers.of("/api/v1/secrets", Secret)
        self._namespaces = informers.of("/api/v1/namespaces", Namespace)
        self._slices = informers.of(SLICES, EndpointSlice)
        self._slices.add_index("service", service_of)
        self._definition = informers.of(CRDS, AnyObject, f"gatewayclasses.{GROUP}")
        #: The informers started on demand, by plural or path, and their tasks.
        self._late: dict[str, Informer[Any]] = {}
        self.running: dict[str, asyncio.Task[None]] = {}
        #: The (collection, key) of each object that the last sync looked up, found or not.
        self._asked: set[tuple[str, str]] = set()
        #: Times of the last and the first proxy configuration change since statuses were written; 0 if there was none.
        self._changed = self._since = 0.0
        #: The resources whose informers have had time to sync.
        self._watched: Set[str] = frozenset()
        self._pairs = KeyPairCache()
        self._documents = PublishedDocuments()
        #: The warnings that are reported already and still true, as the object's UID and the message.
        self._reported: Set[tuple[str, str]] = frozenset()
        self._troubles = ErrorIsolator(self.name)
        self._is_new = asyncio.Event()
        self._enqueue: Callable[[str], None] = lambda key: None

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._enqueue = enqueue
        for informer in (self._services, self._secrets, self._namespaces, self._definition):
            self._hear(informer)
        self._slices.add_key_handler(lambda key: self._on_change(SLICES, key), service_of)

    def _hear(self, informer: Informer[Any]) -> None:
        informer.add_key_handler(lambda key: self._on_change(informer.path, key))

    def _on_change(self, path: str, key: str) -> None:
        is_published = path in (self._services.path, self._secrets.path) and key.startswith(f"{NAMESPACE}/")
        is_ours = is_published and bool(self._late)
        if is_ours or (path, key) in self._asked or path.startswith(ROOT):
            self._enqueue(ALL)
        if path in (CRDS, *(f"{ROOT}/{name}" for name in ALWAYS_WATCHED)):
            self._is_new.set()

    # -- Discovery

    async def follow_kinds(self) -> None:
        """Starts and stops informers as Gateway API CRDs are installed and removed. Runs forever."""
        while True:
            self._is_new.clear()  # before the request, whose response may miss concurrent changes
            served = set(self.running)
            try:
                served = {one["name"] for one in (await self._client.get(ROOT))["resources"]}
            except failures() as error:  # keep the known kinds if the apiserver is unavailable
                if isinstance(error, StatusError) and error.code == 404:
                    served = set()
            wanted = {name: f"{ROOT}/{name}" for name in ALWAYS_WATCHED if name in served}
            # The garbage collector may use these watches, too, so they go on without Gateways.
            if self._ours() or CONFIG_MAPS in self.running:
                wanted |= {name: f"{ROOT}/{name}" for name in MORE if name in served} | {CONFIG_MAPS: CONFIG_MAPS}
            for name in self.running.keys() - wanted.keys():
                self.running.pop(name).cancel()
            for name, path in wanted.items():
                if name not in self._late:
                    self._late[name] = self._informers.of(path, {**ALWAYS_WATCHED, **MORE}.get(name, ConfigMap))
                    self._hear(self._late[name])
                if name not in self.running:
                    self.running[name] = asyncio.ensure_future(self._late[name].run())
            # A kind that cannot be listed, for example without its conversion webhook, must not block the others.
            await first_of(wait_synced([self._late[name] for name in wanted]), asyncio.sleep(DISCOVERY_SECONDS))
            self._watched = wanted.keys()
            self._enqueue(ALL)
            await wait_at_most(DISCOVERY_SECONDS, self._is_new, self._clock)

    def _all(self, plural: str) -> list[Any]:
        return self._late[plural].values() if plural in self.running else []

    def _ours(self) -> list[Gateway]:
        """Returns the Gateways whose GatewayClass names this controller."""
        names = {one.metadata.name for one in self._classes()}
        return [one for one in self._all("gateways") if one.spec.gatewayClassName in names]

    def _classes(self) -> list[UntypedResource]:
        return [one for one in self._all("gatewayclasses") if one.spec["controllerName"] == GATEWAY_CONTROLLER]

    # -- Reconciliation

    async def prepare(self, key: str) -> None:
        asked = sorted(name for path, name in self._asked if path == self._secrets.path)
        await self._pairs.check(map(self._secrets.get, asked))

    def _asking(self, informer: Informer[Any]) -> Callable[[str], Any]:
        """Returns a lookup function that records each key, so that a change of that object triggers a sync."""
        def get(key: str) -> Any:
            self._asked.add((informer.path, key))
            return informer.get(key)

        return get

    def reconcile(self, key: str, now: float) -> Plan:
        # Without these caches, for example while an apiserver starts, it would look as if there were no Gateways.
        if not all(name in self.running and self._late[name].synced.is_set() for name in ALWAYS_WATCHED):
            return Plan()
        apart: list[Batches] = [
            [_status(f"{ROOT}/gatewayclasses", one, statuses.gateway_class(one, now))] for one in self._classes()
        ]
        if CONFIG_MAPS not in self._watched:  # no Gateway yet, or caches not synced
            return Plan(apart=[*apart, *(() if self._ours() else self._keep(()))])
        decision, references = self._decide()
        present = {one.metadata.name: one for one in self._services.in_namespace(NAMESPACE)}
        fronts = addresses.fronts(decision.gateways.values(), present, self._is_shared)
        wanted = {one.name: one for mine in fronts.values() for one in mine}
        desired: list[tuple[str, Obj]] = []
        for name, state in decision.gateways.items():
            with self._troubles.of(f"Gateway {name}"):
                found, problem = addresses.assigned(state, fronts[name], present)
                ports = {port: target for one in fronts[name] for port, target in one.ports.items() if target}
                routes = replace(document(state, ports), has_own_address=not self._is_shared)
                if size(routes) > MAX_BYTES:
                    problem = "NoResources", f"its routes and certificates need more than {MAX_BYTES >> 20} MiB"
                    routes = replace(routes, listeners=(), claims=fitting(state.claims))
                notes = {GATEWAY_SOURCE: name, SHARED: str(any(one.name == SERVICE for one in fronts[name])).lower()}
                meta = {"name": name_of(name), "namespace": NAMESPACE, "annotations": notes}
                desired.append((SECRETS, {"metadata": meta, "type": TYPE, "data": pack(routes)}))
                status = statuses.gateway(state, found, problem, now)
                apart.append([_status(f"{ROOT}/gateways", state.gateway, status)])
        for front in wanted.values():
            is_used = bool(front.udp) or any(front.ports.values())
            desired += [(SERVICES, front.body())] if is_used and front.name != SERVICE else []
            desired += [(OWN_SLICES, body) for body in addresses.udp_slices(front, self._behind)]
        if changes := list(self._keep(desired)):
            self._changed, self._since = now, self._since or now
        wait = min(self._changed + SETTLE_SECONDS, self._since + MAX_WAIT_SECONDS) - now
        if self._since and wait > 0:  # reporting success before the proxies are updated would mislead clients
            return Plan(apart=changes, requeue_after=wait)
        self._since = 0.0
        apart += [*changes, *self._tell(decision, references, now)]
        expiry = ExpiryCheck(now)
        events = self._new_events(decision, expiry)
        return Plan([events], soonest(self._troubles.look_again, expiry.requeue_after), apart)

    def _routes(self) -> dict[str, list[Route]]:
        return {kind: self._all(plural) for plural, kind in ROUTES.items()}

    def _decide(self) -> tuple[ResolvedGateways, ReferenceResolver]:
        self._asked = set()
        namespace = self._asking(self._namespaces)
        references = ReferenceResolver(
            self._asking(self._services),
            self._asking(self._secrets),
            self._asking(self._late[CONFIG_MAPS]),
            self._pairs.chain_and_key,
            self._all("referencegrants"),
            self._all("backendtlspolicies"),
            self._troubles,
        )
        ingresses, gateways = self._documents.read(self._secrets.in_namespace(NAMESPACE))
        decision = decide(
            sorted(self._ours(), key=lambda one: (one.metadata.creationTimestamp or "", one.metadata.key)),
            self._all("listenersets"),
            self._routes(),
            references,
            lambda name: found.metadata.labels if (found := namespace(name)) is not None else {},
            self._troubles,
            is_shared=self._is_shared,
            published=Published(gateways, ingresses),
        )
        self._pairs.forget_others()
        return decision, references

    def _new_events(self, decision: ResolvedGateways, expiry: ExpiryCheck) -> list[Action]:
        events = {(one.reference["uid"], one.message): one for one in warnings(decision, self._routes(), expiry)}
        reported, self._reported = self._reported, events.keys()
        return [event for key, event in events.items() if key not in reported]

    def _behind(self, service: str) -> list[EndpointSlice]:
        self._asked.add((SLICES, service))
        return self._slices.indexed("service", service)

    def _keep(self, wanted: Iterable[tuple[str, Obj]]) -> Iterable[Batches]:
        """Creates, updates and deletes the generated resources in the proxy namespace, given (collection, body)
        pairs.
        """
        present = {
            (collection, one.metadata.name): one.metadata
            for collection, informer in (
                (SECRETS, self._secrets),
                (SERVICES, self._services),
                (OWN_SLICES, self._slices),
            )
            for one in informer.in_namespace(NAMESPACE)
            if APPLIED_ANNOTATION in one.metadata.annotations
        }
        for collection, body in wanted:
            digest = hashlib.sha256(msgspec.json.encode(body)).hexdigest()
            given = {part: dict(body["metadata"].get(part, {})) for part in ("labels", "annotations")}
            given["annotations"][APPLIED_ANNOTATION] = " ".join(
                [digest, *(f"{part}:{key}" for part in given for key in given[part])]
            )
            body = {**body, "metadata": {**body["metadata"], **given}}
            found = present.pop((collection, body["metadata"]["name"]), None)
            if found is None:
                yield [[Create(collection, body)]]
            elif found.annotations[APPLIED_ANNOTATION] != given["annotations"][APPLIED_ANNOTATION]:
                for part, _, key in (word.partition(":") for word in found.annotations[APPLIED_ANNOTATION].split()[1:]):
                    given.get(part, {}).setdefault(key, None)
                yield [[Patch(f"{collection}/{found.name}", body, MERGE)]]
        for (collection, name), found in present.items():
            yield [[Delete(f"{collection}/{name}", found.uid)]]

    def _tell(self, decision: ResolvedGateways, references: ReferenceResolver, now: float) -> Iterable[Batches]:
        """Yields the status updates of ListenerSets, routes and BackendTLSPolicies."""
        for key, (one, parent) in decision.sets.items():
            with self._troubles.of(f"status of listenersets {key}"):
                yield [_status(f"{ROOT}/listenersets", one, statuses.listener_set(one, parent, now))]
        for plural, kind in ROUTES.items():
            for route in self._all(plural):
                with self._troubles.of(f"status of {plural} {route.metadata.key}"):
                    parents = statuses.route(route, decision.routes.get((kind, route.metadata.key), ()), now)
                    yield [_status(f"{ROOT}/{plural}", route, {"parents": parents})]
        for state in references.judged:
            with self._troubles.of(f"status of backendtlspolicies {state.policy.metadata.key}"):
                ancestors = statuses.policy(state, references.ancestors(state.policy), now)
                yield [_status(f"{ROOT}/backendtlspolicies", state.policy, {"ancestors": ancestors})]


def _status(collection: str, one: Any, status: Obj) -> list[Action]:
    """Returns a status patch if needed, guarded by resourceVersion since other controllers share some statuses."""
    if all(one.status.get(key, []) == value for key, value in status.items()):
        return []
    return [merge_status(one.metadata.path(collection), status, one.metadata.resourceVersion)]
