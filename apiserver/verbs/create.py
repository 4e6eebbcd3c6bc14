"""POST to a collection."""

from apimachinery import errors
from apimachinery.resources import ResourceInfo
from apiserver.request.exchange import HttpExchange
from apiserver.verbs import decode, managed_fields
from apiserver.verbs.handler_context import HandlerContext, write_context


async def create(context: HandlerContext, exchange: HttpExchange, info: ResourceInfo) -> None:
    exchange.negotiate()
    write = write_context(exchange)
    obj = await decode.read_object(exchange, info)
    decode.match_url_names(exchange, info, obj)
    if info.namespaced and not exchange.target.namespace:
        raise errors.bad_request("an empty namespace may not be set during creation")
    write.size = exchange.body_size
    write.update_managed_fields = managed_fields.make_managed_fields_recorder(exchange, context.clock)
    entry = await context.writer.create(info, obj, write)
    await exchange.respond_json(201, context.render(exchange, info, entry))
