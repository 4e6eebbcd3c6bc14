"""Wires up the aggregation layer: proxy, discovery, OpenAPI and the APIService controllers."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

from apiserver.aggregation.availability import AvailabilityController
from apiserver.aggregation.backends import APIServiceIndex, AutoRegisterController
from apiserver.aggregation.discovery_and_openapi import RemoteDiscovery, RemoteOpenApi
from apiserver.aggregation.forwarding import AggregatorProxy, BackendTransport
from apiserver.authn.options import request_header_config
from apiserver.catalog import Catalog
from apiserver.interfaces import InternalObjectClient
from apiserver.request.exchange import HttpExchange
from apiserver.webhooks.service_resolver import ServiceResolver
from component_base.clock import Clock
from component_base.flags import FlagValues
from component_base.tasks import spawn


class AggregationLayer:
    def __init__(
        self,
        values: FlagValues,
        objects: InternalObjectClient,
        catalog: Catalog,
        services: ServiceResolver,
        clock: Clock,
    ) -> None:
        """Raises OSError if a certificate file of the front proxy is missing."""
        self._backends = APIServiceIndex(objects)
        certificate = values["proxy-client-cert-file"]
        key = values["proxy-client-key-file"]
        self._transport = BackendTransport(services, certificate, key)
        reject_redirects = values["aggregator-reject-forwarding-redirect"]
        self._forward = AggregatorProxy(self._transport, request_header_config(values), reject_redirects)
        self._availability = AvailabilityController(objects, self._backends, self._transport, clock)
        self._registration = AutoRegisterController(objects, catalog, clock)
        self.registered = self._registration.complete
        self.discovery = RemoteDiscovery(self._backends, self._transport, clock)
        self.openapi = RemoteOpenApi(self._backends, self._transport)

    def proxy_handler(self, exchange: HttpExchange) -> Callable[[HttpExchange], Awaitable[None]] | None:
        """Returns a handler that proxies the request to an extension API server, or None if it is served locally."""
        target = exchange.target
        backend = self._backends.for_path(exchange.path, target.group, target.version, target.resource)
        return None if backend is None else partial(self._forward, backend)

    def start(self, is_first: bool) -> list[asyncio.Task[None]]:
        """Starts the background tasks. Only the first worker process runs the APIService controllers."""
        tasks = [spawn(self.discovery.run(), "read the discovery of APIServices")]
        if is_first:
            tasks.append(spawn(self._registration.run(), "register local APIServices"))
            tasks.append(spawn(self._availability.run(), "check APIService availability"))
        return tasks

    async def close(self) -> None:
        await self._transport.close()
