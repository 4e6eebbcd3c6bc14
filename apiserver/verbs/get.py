"""GET of one object."""

from apimachinery import errors
from apimachinery.resources import ResourceInfo
from apiserver.request.exchange import HttpExchange
from apiserver.request.query_parameters import revision_of
from apiserver.storage.watch_cache import CacheEntry
from apiserver.verbs.handler_context import HandlerContext


async def get(core: HandlerContext, exchange: HttpExchange, info: ResourceInfo) -> None:
    exchange.choose()
    entry = await read(core, exchange, info)
    await exchange.answer_json(200, core.rendered(exchange, info, entry))


async def read(core: HandlerContext, exchange: HttpExchange, info: ResourceInfo) -> CacheEntry:
    """The object that the URL names, as fresh as the query demands. Raises StatusError 404."""
    target = exchange.target
    revision = revision_of(exchange, is_list=info.strategy.expires)  # upstream reads Events from etcd, too
    cache = core.feed.cache(info)
    if revision != 0 and cache.loaded:
        await (core.feed.fresh() if revision is None else core.feed.reached(revision))
    place = target.namespace if info.namespaced else "", target.name
    entry = cache.get(*place) if core.feed.has_all(cache) else await core.writer.latest(info, *place)
    if entry is None:
        raise errors.not_found(info.plural, info.group, target.name)
    return entry
