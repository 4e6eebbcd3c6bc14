"""ComponentStatus, a deprecated virtual resource. Reading it probes the health of the control-plane components."""

import asyncio
from collections.abc import Awaitable, Callable

from apimachinery import errors
from apimachinery.fields import quote
from apimachinery.resources import ResourceInfo
from apiserver.request.exchange import HttpExchange
from apiserver.request.query_parameters import list_options, read_selectors
from apiserver.storage.listing import ListPage
from apiserver.storage.watch_cache import CacheEntry
from apiserver.verbs.handler_context import HandlerContext
from apiserver.verbs.list import send_page
from apiserver.verbs.render import entry_for_unstored_object
from component_base.lazy_httpx import httpx
from component_base.size_limits import SizeLimitExceededError, limited_client

#: Returns "" for a healthy component, otherwise an error message.
Probe = Callable[[], Awaitable[str]]
PROBE_SECONDS = 5.0
MAX_RESPONSE_BYTES = 64 * 1024


def https_probe(port: int) -> Probe:
    """Returns a probe of a local component's /healthz. The certificate is not verified, since only health is read."""

    async def probe() -> str:
        try:
            async with limited_client(
                MAX_RESPONSE_BYTES, verify=False, timeout=PROBE_SECONDS, trust_env=False
            ) as client:
                response = await client.get(f"https://127.0.0.1:{port}/healthz")
        except httpx.ConnectError:
            return f'Get "https://127.0.0.1:{port}/healthz": dial tcp 127.0.0.1:{port}: connect: connection refused'
        except (httpx.HTTPError, SizeLimitExceededError) as error:
            return f'Get "https://127.0.0.1:{port}/healthz": {error}'
        return "" if response.status_code == 200 else response.text[:200]

    return probe


async def read(context: HandlerContext, exchange: HttpExchange, info: ResourceInfo) -> None:
    exchange.negotiate(is_collection=not exchange.target.name)
    name = exchange.target.name
    if exchange.target.verb == "get":
        if name not in context.components:
            raise errors.not_found("componentstatus", "", name)
        await exchange.respond_json(
            200, context.render(exchange, info, await _entry(info, name, context.components[name]))
        )
        return
    list_options(exchange, lambda: None)
    labels, fields = read_selectors(exchange.query)
    for requirement in fields.requirements:
        if requirement.field not in {"metadata.name", "metadata.namespace"}:
            detail = 'is not a known field selector: only "metadata.name", "metadata.namespace"'
            raise errors.bad_request(f"{quote(requirement.field)} {detail}")
    candidates = context.components if labels.matches({}) else ()
    names = [
        component
        for component in candidates
        if name in ("", component) and fields.matches({"metadata.name": component})
    ]
    entries = await asyncio.gather(*(_entry(info, component, context.components[component]) for component in names))
    await send_page(context, exchange, info, ListPage(list(entries), context.reflector.revision))


async def _entry(info: ResourceInfo, name: str, probe: Probe) -> CacheEntry:
    failure = await probe()
    condition = {"type": "Healthy", "status": "False" if failure else "True", "message": failure or "ok"}
    obj = {"kind": info.kind, "apiVersion": info.api_version, "metadata": {"name": name}, "conditions": [condition]}
    return entry_for_unstored_object(obj)
