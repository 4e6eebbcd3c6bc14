"""GET of one object."""

from apimachinery import errors
from apimachinery.resources import ResourceInfo
from apiserver.request.exchange import HttpExchange
from apiserver.request.query_parameters import resource_version_parameter
from apiserver.storage.watch_cache import CacheEntry
from apiserver.verbs.handler_context import HandlerContext


async def get(context: HandlerContext, exchange: HttpExchange, info: ResourceInfo) -> None:
    exchange.negotiate()
    entry = await read(context, exchange, info)
    await exchange.respond_json(200, context.render(exchange, info, entry))


async def read(context: HandlerContext, exchange: HttpExchange, info: ResourceInfo) -> CacheEntry:
    """Returns the object that the request URL names, at least as new as the `resourceVersion` parameter requires.

    Raises StatusError 404 if it does not exist.
    """
    target = exchange.target
    revision = resource_version_parameter(
        exchange, is_list=info.strategy.expires
    )  # upstream reads Events from etcd, too
    cache = context.reflector.cache(info)
    if revision != 0 and cache.loaded:
        await (
            context.reflector.wait_until_fresh() if revision is None else context.reflector.wait_for_revision(revision)
        )
    key = target.namespace if info.namespaced else "", target.name
    entry = cache.get(*key) if context.reflector.is_current(cache) else await context.writer.latest(info, *key)
    if entry is None:
        raise errors.not_found(info.plural, info.group, target.name)
    return entry
