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
from apiserver.verbs.render import virtual
from component_base.late_httpx import httpx
from component_base.size_limits import TooLarge, limited_client

#: Returns "" for a healthy component, otherwise an error message.
Probe = Callable[[], Awaitable[str]]
PROBE_SECONDS = 5.0
MAX_RESPONSE_BYTES = 64 * 1024


def https_probe(port: int) -> Probe:
    """Returns a probe of a local component's /healthz. The certificate is not verified, since only health is read."""

    async def ask() -> str:
        try:
            async with limited_client(
                MAX_RESPONSE_BYTES, verify=False, timeout=PROBE_SECONDS, trust_env=False
            ) as client:
                response = await client.get(f"https://127.0.0.1:{port}/healthz")
        except httpx.ConnectError:
            return f'Get "https://127.0.0.1:{port}/healthz": dial tcp 127.0.0.1:{port}: connect: connection refused'
        except (httpx.HTTPError, TooLarge) as error:
            return f'Get "https://127.0.0.1:{port}/healthz": {error}'
        return "" if response.status_code == 200 else response.text[:200]

    return ask


async def read(core: HandlerContext, exchange: HttpExchange, info: ResourceInfo) -> None:
    exchange.choose(listed=not exchange.target.name)
    name = exchange.target.name
    if exchange.target.verb == "get":
        if name not in core.components:
            raise errors.not_found("componentstatus", "", name)
        await exchange.answer_json(200, core.rendered(exchange, info, await _entry(info, name, core.components[name])))
        return
    list_options(exchange, lambda: None)
    labels, fields = read_selectors(exchange.query)
    for one in fields.requirements:
        if one.field not in {"metadata.name", "metadata.namespace"}:
            detail = 'is not a known field selector: only "metadata.name", "metadata.namespace"'
            raise errors.bad_request(f"{quote(one.field)} {detail}")
    known = core.components if labels.matches({}) else ()
    names = [one for one in known if name in ("", one) and fields.matches({"metadata.name": one})]
    entries = await asyncio.gather(*(_entry(info, one, core.components[one]) for one in names))
    await send_page(core, exchange, info, ListPage(list(entries), core.feed.revision))


async def _entry(info: ResourceInfo, name: str, probe: Probe) -> CacheEntry:
    problem = await probe()
    condition = {"type": "Healthy", "status": "False" if problem else "True", "message": problem or "ok"}
    obj = {"kind": info.kind, "apiVersion": info.api_version, "metadata": {"name": name}, "conditions": [condition]}
    return virtual(obj)
