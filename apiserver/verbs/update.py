"""PUT of an object or of one of its subresources."""

from functools import partial

import orjson

from apimachinery import Obj
from apimachinery.resources import ResourceInfo
from apiserver.request.exchange import HttpExchange
from apiserver.verbs import decode, managed_fields
from apiserver.verbs.handler_context import HandlerContext, require_permission, write_of


async def update(core: HandlerContext, exchange: HttpExchange, info: ResourceInfo) -> None:
    """Handles PUT of an object, or of a subresource such as status whose body is the whole object."""
    exchange.choose()
    target = exchange.target
    write = write_of(exchange)
    await write.turn
    body = await decode.read_object(exchange, info)
    decode.match_url_names(exchange, info, body, target.name)
    unused, text = [body], orjson.dumps(body)

    async def change(old: Obj) -> Obj:
        body = unused.pop() if unused else orjson.loads(text)  # each attempt changes its own in place
        # If the uid is wrong, the writer rejects the update. That error comes before the one about the resourceVersion.
        is_other = old and (body["metadata"].get("uid") or old["metadata"].get("uid")) != old["metadata"].get("uid")
        if old and not is_other and target.subresource in ("", "status"):
            decode.require_version(info, body)
        return body

    write.size, write.replaces = exchange.body_size, True
    write.manage = managed_fields.recorder(exchange, core.clock)
    creates = info.strategy.created_by_put and not target.subresource
    create = partial(require_permission, core, exchange, "create") if creates else None
    written = await core.writer.update(info, target.namespace, target.name, change, write, target.subresource, create)
    await write.turn
    await exchange.answer_json(201 if written.created else 200, core.rendered(exchange, info, written.entry))
