"""GET of a collection."""

from functools import partial

from apimachinery import errors, protobuf
from apimachinery.resources import ResourceInfo
from apiserver.request.exchange import HttpExchange
from apiserver.request.query_parameters import list_options
from apiserver.request.request_info import JSON, PROTOBUF, YAML
from apiserver.storage.listing import ListPage, ListQuery, parse_token
from apiserver.verbs.handler_context import HandlerContext, selection


async def list_objects(core: HandlerContext, exchange: HttpExchange, info: ResourceInfo) -> None:
    exchange.choose(listed=True)
    await send_page(core, exchange, info, await read_page(core, exchange, info))


async def send_page(core: HandlerContext, exchange: HttpExchange, info: ResourceInfo, page: ListPage) -> None:
    if exchange.representation.transform == "PartialObjectMetadata":
        raise errors.StatusError(406, "NotAcceptable", "this is a list: ask for PartialObjectMetadataList")
    renderer = core.renderer(exchange, info)
    if exchange.representation.media_type != PROTOBUF:
        await exchange.answer_parts(200, *renderer.list_parts(page))
        return
    try:
        data = await renderer.protobuf_list(page)
    except protobuf.WireError as error:
        raise errors.not_acceptable((JSON, YAML)) from error
    await exchange.answer(200, data, PROTOBUF)


async def read_page(core: HandlerContext, exchange: HttpExchange, info: ResourceInfo) -> ListPage:
    """Returns the page of objects that the ListOptions select. Raises StatusError 400 or 422 for invalid options."""
    cache = core.feed.cache(info)
    select = partial(selection, exchange, info, cache.indexer)
    options = list_options(exchange, select)
    # Informers begin with a list at revision 0: as upstream, we send all of it from memory.
    limit = 0 if options.revision == 0 else options.limit
    chosen = select()
    token = parse_token(options.continuing) if options.continuing else None
    namespace = exchange.target.namespace if info.namespaced else ""
    is_of_one = bool(namespace) or not info.namespaced
    query = ListQuery(namespace, limit, token, options.revision, options.match, chosen.matches, chosen.hint, is_of_one)
    return await core.lister.list(cache, query)
