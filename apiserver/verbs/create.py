"""POST to a collection."""

from apimachinery import errors
from apimachinery.resources import ResourceInfo
from apiserver.request.exchange import HttpExchange
from apiserver.verbs import decode, managed_fields
from apiserver.verbs.handler_context import HandlerContext, write_of


async def create(core: HandlerContext, exchange: HttpExchange, info: ResourceInfo) -> None:
    exchange.choose()
    write = write_of(exchange)
    await write.turn
    obj = await decode.read_object(exchange, info)
    decode.match_url_names(exchange, info, obj)
    if info.namespaced and not exchange.target.namespace:
        raise errors.bad_request("an empty namespace may not be set during creation")
    await write.turn
    write.size = exchange.body_size
    write.manage = managed_fields.recorder(exchange, core.clock)
    entry = await core.writer.create(info, obj, write)
    await write.turn
    await exchange.answer_json(201, core.rendered(exchange, info, entry))
