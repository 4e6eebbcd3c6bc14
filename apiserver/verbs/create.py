"""POST to a collection."""

from apimachinery import errors
from apimachinery.resources import ResourceInfo
from apiserver.request.exchange import Exchange
from apiserver.verbs import decode, managed
from apiserver.verbs.core import Core, write_of


async def create(core: Core, exchange: Exchange, info: ResourceInfo) -> None:
    exchange.choose()
    write = write_of(exchange)
    await write.turn
    obj = await decode.read_object(exchange, info)
    decode.settle_names(exchange, info, obj)
    if info.namespaced and not exchange.target.namespace:
        raise errors.bad_request("an empty namespace may not be set during creation")
    await write.turn
    write.size = exchange.body_size
    write.manage = managed.recorder(exchange, core.clock)
    entry = await core.writer.create(info, obj, write)
    await write.turn
    await exchange.answer_json(201, core.rendered(exchange, info, entry))
