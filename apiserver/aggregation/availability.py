"""Checks the servers behind APIServices and writes the result to the condition `Available`.

A server is checked when its APIService, Service or endpoints change, soon after a failure, and every half minute.
Several apiservers may do this at the same time.
"""

import asyncio
import logging
from collections.abc import Sequence
from contextlib import suppress

from msgspec import Struct

from apimachinery import Obj
from apimachinery.errors import StatusError
from apiserver.aggregation.backends import APISERVICES, AggregatedServer, APIServiceIndex
from apiserver.aggregation.forwarding import BackendTransport, BackendUnreachableError
from apiserver.interfaces import Objects, User
from apiserver.registry.metadata import with_changed_condition
from apiserver.webhooks.service_resolver import SERVICE_LABEL, SERVICES, SLICES
from component_base.clock import Clock
from component_base.metric_types import Counter, Gauge
from kinds.apiregistration.api_service import LOCAL

log = logging.getLogger(__name__)

CHECK_INTERVAL_SECONDS = 30.0
FIRST_RETRY_SECONDS = 1.0
TIMEOUT_SECONDS = 5.0
#: Requests are spread over several endpoints: the server is available if one of them responds.
ATTEMPTS = 5
AGGREGATOR = User("system:kube-aggregator", ("system:masters",))


def available(status: str, reason: str, message: str) -> Obj:
    """Builds the `Available` condition of an APIService."""
    return {"type": "Available", "status": status, "reason": reason, "message": message}


PASSED = available("True", "Passed", "all checks passed")


def unreachable(backend: AggregatedServer, service: Obj | None, slices: Sequence[Obj]) -> Obj | None:
    """Returns an Available=False condition if the Service or its endpoints are unusable, otherwise None. No I/O."""
    place = f'service/{backend.service} in "{backend.namespace}"'
    if service is None:
        return available("False", "ServiceNotFound", f"{place} is not present")
    spec = service.get("spec") or {}
    if spec.get("type", "ClusterIP") != "ClusterIP":
        return None
    names = [port.get("name") or "" for port in spec.get("ports") or () if port["port"] == backend.port]
    if not names:
        return available("False", "ServicePortError", f"{place} is not listening on port {backend.port}")
    if not slices:
        return available("False", "EndpointsNotFound", f"cannot find endpointslices for {place}")
    if not any(_serves(one, names[0]) for one in slices):
        message = f'endpointslices for {place} have no addresses with port name "{names[0]}"'
        return available("False", "MissingEndpoints", message)
    return None


def _serves(one: Obj, port_name: str) -> bool:
    ready = any((end.get("conditions") or {}).get("ready") is not False for end in one.get("endpoints") or ())
    return ready and any((port.get("name") or "") == port_name and port.get("port") for port in one.get("ports") or ())


class _LastCheck(Struct):
    """The state of the caches when the server was last probed."""

    fingerprint: tuple[object, ...]
    due: float
    retry: float


class AvailabilityController:
    """Probes extension API servers and maintains the `Available` condition of their APIServices."""

    def __init__(self, objects: Objects, backends: APIServiceIndex, transport: BackendTransport, clock: Clock) -> None:
        self._objects = objects
        self._backends = backends
        self._transport = transport
        self._clock = clock
        self._seen: dict[str, _LastCheck] = {}
        #: Each server has a task of its own while it is checked, since it may hang.
        self._checking: set[str] = set()
        metric = "aggregator_unavailable_apiservice"
        self._unavailable = Gauge(metric, "Whether the server of an APIService is unavailable", ("name",))
        self._turns = Counter(f"{metric}_total", "Transitions to unavailable, by reason", ("name", "reason"))

    async def run(self) -> None:
        """Checks servers for ever; run it as a background task."""
        async with asyncio.TaskGroup() as checks:
            while True:
                self._backends.touched.clear()
                backends = self._backends.all()
                for name in self._seen.keys() - {one.name for one in backends}:
                    del self._seen[name]
                    self._unavailable.counts.pop((name,), None)
                for one in backends:
                    if one.name not in self._checking and self._is_due(one):
                        self._checking.add(one.name)
                        checks.create_task(self._check(one))
                for name in (local := self._backends.turned_local()):
                    await self._write(name, LOCAL)
                due = [seen.due for name, seen in self._seen.items() if name not in self._checking]
                if local:  # a write may have failed
                    due.append(self._clock.monotonic() + FIRST_RETRY_SECONDS)
                with suppress(TimeoutError):
                    async with asyncio.timeout(min(due) - self._clock.monotonic() if due else None):
                        await self._backends.touched.wait()

    def _is_due(self, backend: AggregatedServer) -> bool:
        seen = self._seen.get(backend.name)
        return seen is None or seen.due <= self._clock.monotonic() or seen.fingerprint != self._fingerprint(backend)

    def _known(self, backend: AggregatedServer) -> tuple[Obj | None, Sequence[Obj]]:
        service = self._objects.get(SERVICES, backend.namespace, backend.service)
        return service, self._objects.labelled(SLICES, backend.namespace, SERVICE_LABEL, backend.service)

    def _fingerprint(self, backend: AggregatedServer) -> tuple[object, ...]:
        service, slices = self._known(backend)
        versions = [one["metadata"].get("resourceVersion") for one in (*((service,) if service else ()), *slices)]
        address = (backend.namespace, backend.service, backend.port, backend.authority, backend.verify)
        return (*address, *versions)

    async def _check(self, backend: AggregatedServer) -> None:
        fingerprint = self._fingerprint(backend)
        condition = unreachable(backend, *self._known(backend)) or await self._ask(backend)
        before = self._seen.get(backend.name)
        retry = CHECK_INTERVAL_SECONDS
        if condition["reason"] == "FailedDiscoveryCheck":
            retry = min(
                CHECK_INTERVAL_SECONDS,
                before.retry * 2 if before and before.retry < CHECK_INTERVAL_SECONDS else FIRST_RETRY_SECONDS,
            )
        self._seen[backend.name] = _LastCheck(fingerprint, self._clock.monotonic() + retry, retry)
        await self._write(backend.name, condition)
        self._checking.remove(backend.name)
        self._backends.touched.set()

    async def _ask(self, backend: AggregatedServer) -> Obj:
        if not (problem := await self._probe_discovery(backend)):
            return PASSED
        asking = [asyncio.ensure_future(self._probe_discovery(backend)) for _ in range(ATTEMPTS - 1)]
        try:
            for one in asyncio.as_completed(asking):
                if not (problem := await one):
                    return PASSED
        finally:
            for task in asking:
                task.cancel()
            await asyncio.gather(*asking, return_exceptions=True)
        return available("False", "FailedDiscoveryCheck", problem)

    async def _probe_discovery(self, backend: AggregatedServer) -> str:
        try:
            url = f"https://{self._transport.resolve(backend).authority}{backend.path}"
            response = await self._transport.get(backend, backend.path, AGGREGATOR, TIMEOUT_SECONDS)
        except StatusError as error:
            return error.message
        except BackendUnreachableError as error:
            return f"failing or missing response from {url}: {error}"
        bad = f"failing or missing response from {url}: bad status from {url}: {response.status_code}"
        return "" if response.is_success else bad

    async def _write(self, name: str, condition: Obj) -> None:
        is_unavailable = condition["status"] != "True"
        if is_unavailable and not self._unavailable.counts.get((name,)):
            self._turns.add(name, condition["reason"])
        self._unavailable.set(int(is_unavailable), name)
        try:
            await self._objects.update_raw(
                APISERVICES, "", name, lambda obj: with_changed_condition(obj, condition, self._clock.now())
            )
        except StatusError as error:
            if error.code != 404:
                log.warning("failed to update the status of APIService %s: %s", name, error)
