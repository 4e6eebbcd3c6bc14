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
from apiserver.interfaces import InternalObjectClient, User
from apiserver.registry.metadata import with_changed_condition
from apiserver.webhooks.service_resolver import SERVICE_LABEL, SERVICES, SLICES
from component_base.backoff import next_delay
from component_base.clock import Clock
from component_base.metric_types import Counter, Gauge
from kinds.apiregistration.api_service import LOCAL_AVAILABLE_CONDITION

log = logging.getLogger(__name__)

CHECK_INTERVAL_SECONDS = 30.0
FIRST_RETRY_SECONDS = 1.0
TIMEOUT_SECONDS = 5.0
#: Requests are spread over several endpoints: the server is available if one of them responds.
ATTEMPTS = 5
AGGREGATOR_USER = User("system:kube-aggregator", ("system:masters",))


def available_condition(status: str, reason: str, message: str) -> Obj:
    """Builds the `Available` condition of an APIService."""
    return {"type": "Available", "status": status, "reason": reason, "message": message}


PASSED = available_condition("True", "Passed", "all checks passed")


def check_service_endpoints(backend: AggregatedServer, service: Obj | None, slices: Sequence[Obj]) -> Obj | None:
    """Returns an Available=False condition if the Service or its endpoints are unusable, otherwise None. No I/O."""
    service_ref = f'service/{backend.service} in "{backend.namespace}"'
    if service is None:
        return available_condition("False", "ServiceNotFound", f"{service_ref} is not present")
    spec = service.get("spec") or {}
    if spec.get("type", "ClusterIP") != "ClusterIP":
        return None
    names = [port.get("name") or "" for port in spec.get("ports") or () if port["port"] == backend.port]
    if not names:
        return available_condition(
            "False", "ServicePortError", f"{service_ref} is not listening on port {backend.port}"
        )
    if not slices:
        return available_condition("False", "EndpointsNotFound", f"cannot find endpointslices for {service_ref}")
    if not any(_has_ready_port(endpoint_slice, names[0]) for endpoint_slice in slices):
        message = f'endpointslices for {service_ref} have no addresses with port name "{names[0]}"'
        return available_condition("False", "MissingEndpoints", message)
    return None


def _has_ready_port(endpoint_slice: Obj, port_name: str) -> bool:
    ready = any(
        (endpoint.get("conditions") or {}).get("ready") is not False
        for endpoint in endpoint_slice.get("endpoints") or ()
    )
    return ready and any(
        (port.get("name") or "") == port_name and port.get("port") for port in endpoint_slice.get("ports") or ()
    )


class _LastCheck(Struct):
    """The state of the caches when the server was last probed."""

    fingerprint: tuple[object, ...]
    next_check_at: float
    retry_delay: float


class AvailabilityController:
    """Probes extension API servers and maintains the `Available` condition of their APIServices."""

    def __init__(
        self, objects: InternalObjectClient, backends: APIServiceIndex, transport: BackendTransport, clock: Clock
    ) -> None:
        self._objects = objects
        self._backends = backends
        self._transport = transport
        self._clock = clock
        self._last_checks: dict[str, _LastCheck] = {}
        #: Each server has a task of its own while it is checked, since it may hang.
        self._checking: set[str] = set()
        metric = "aggregator_unavailable_apiservice"
        self._unavailable = Gauge(metric, "Whether the server of an APIService is unavailable", ("name",))
        self._unavailable_total = Counter(
            f"{metric}_total", "Transitions to unavailable, by reason", ("name", "reason")
        )

    async def run(self) -> None:
        """Probes the extension API servers and updates their APIServices' availability, forever.

        Run it as a background task.
        """
        async with asyncio.TaskGroup() as checks:
            while True:
                self._backends.backend_changed.clear()
                backends = self._backends.all()
                for name in self._last_checks.keys() - {backend.name for backend in backends}:
                    del self._last_checks[name]
                    self._unavailable.counts.pop((name,), None)
                for backend in backends:
                    if backend.name not in self._checking and self._is_due(backend):
                        self._checking.add(backend.name)
                        checks.create_task(self._check(backend))
                for name in (local := self._backends.local_needing_status()):
                    await self._update_condition(name, LOCAL_AVAILABLE_CONDITION)
                due = [
                    last_check.next_check_at
                    for name, last_check in self._last_checks.items()
                    if name not in self._checking
                ]
                if local:  # a write may have failed
                    due.append(self._clock.monotonic() + FIRST_RETRY_SECONDS)
                with suppress(TimeoutError):
                    async with asyncio.timeout(min(due) - self._clock.monotonic() if due else None):
                        await self._backends.backend_changed.wait()

    def _is_due(self, backend: AggregatedServer) -> bool:
        last_check = self._last_checks.get(backend.name)
        return (
            last_check is None
            or last_check.next_check_at <= self._clock.monotonic()
            or last_check.fingerprint != self._fingerprint(backend)
        )

    def _get_service_and_slices(self, backend: AggregatedServer) -> tuple[Obj | None, Sequence[Obj]]:
        service = self._objects.get(SERVICES, backend.namespace, backend.service)
        return service, self._objects.list_by_label(SLICES, backend.namespace, SERVICE_LABEL, backend.service)

    def _fingerprint(self, backend: AggregatedServer) -> tuple[object, ...]:
        service, slices = self._get_service_and_slices(backend)
        versions = [obj["metadata"].get("resourceVersion") for obj in (*((service,) if service else ()), *slices)]
        address = (backend.namespace, backend.service, backend.port, backend.ca_bundle, backend.verify)
        return (*address, *versions)

    async def _check(self, backend: AggregatedServer) -> None:
        fingerprint = self._fingerprint(backend)
        condition = check_service_endpoints(backend, *self._get_service_and_slices(backend)) or await self._probe(
            backend
        )
        last_check = self._last_checks.get(backend.name)
        retry = CHECK_INTERVAL_SECONDS
        if condition["reason"] == "FailedDiscoveryCheck":
            previous = last_check.retry_delay if last_check and last_check.retry_delay < CHECK_INTERVAL_SECONDS else 0.0
            retry = next_delay(previous, FIRST_RETRY_SECONDS, CHECK_INTERVAL_SECONDS)
        self._last_checks[backend.name] = _LastCheck(fingerprint, self._clock.monotonic() + retry, retry)
        await self._update_condition(backend.name, condition)
        self._checking.remove(backend.name)
        self._backends.backend_changed.set()

    async def _probe(self, backend: AggregatedServer) -> Obj:
        if not (failure := await self._probe_discovery(backend)):
            return PASSED
        probes = [asyncio.ensure_future(self._probe_discovery(backend)) for _ in range(ATTEMPTS - 1)]
        try:
            for probe in asyncio.as_completed(probes):
                if not (failure := await probe):
                    return PASSED
        finally:
            for task in probes:
                task.cancel()
            await asyncio.gather(*probes, return_exceptions=True)
        return available_condition("False", "FailedDiscoveryCheck", failure)

    async def _probe_discovery(self, backend: AggregatedServer) -> str:
        try:
            url = f"https://{self._transport.resolve(backend).authority}{backend.path}"
            response = await self._transport.get(backend, backend.path, AGGREGATOR_USER, TIMEOUT_SECONDS)
        except StatusError as error:
            return error.message
        except BackendUnreachableError as error:
            return f"failing or missing response from {url}: {error}"
        message = f"failing or missing response from {url}: bad status from {url}: {response.status_code}"
        return "" if response.is_success else message

    async def _update_condition(self, name: str, condition: Obj) -> None:
        is_unavailable = condition["status"] != "True"
        if is_unavailable and not self._unavailable.counts.get((name,)):
            self._unavailable_total.add(name, condition["reason"])
        self._unavailable.set(int(is_unavailable), name)
        try:
            await self._objects.update_raw(
                APISERVICES, "", name, lambda obj: with_changed_condition(obj, condition, self._clock.now())
            )
        except StatusError as error:
            if error.code != 404:
                log.warning("failed to update the status of APIService %s: %s", name, error)
