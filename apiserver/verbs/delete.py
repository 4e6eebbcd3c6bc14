"""DELETE of one object, and of all objects of a collection that a selector matches."""

import asyncio

from apimachinery import Obj, decode, errors
from apimachinery.fields import Path, invalid
from apimachinery.resources import ResourceInfo
from apiserver.registry import deletion
from apiserver.registry.writer import WriteContext
from apiserver.request import body
from apiserver.request.exchange import HttpExchange
from apiserver.request.query_parameters import number_of
from apiserver.request.request_info import is_true
from apiserver.verbs.handler_context import HandlerContext, require_permission, write_of
from apiserver.verbs.list import read_page, send_page

#: How many objects of a collection are deleted at the same time.
WORKERS = 16
_ORPHANS = (
    "child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to remove them "
    "or set propagationPolicy=Orphan to suppress this warning"
)
MAX_OPTIONS_BYTES = 256 * 1024


async def delete(core: HandlerContext, exchange: HttpExchange, info: ResourceInfo) -> None:
    exchange.choose()
    target = exchange.target
    write = write_of(exchange)
    options = await read_options(exchange, write)
    if write.options.get(deletion.UNSAFE_DELETE_OPTION):
        exchange.annotations["apiserver.k8s.io/unsafe-delete-ignore-read-error"] = ""
        await require_permission(core, exchange, "unsafe-delete-ignore-read-errors")
        await core.writer.delete_corrupt(info, target.namespace, target.name, write)
        await _succeed(exchange, info)
        return
    warn_about_orphans(exchange, info, options)
    written = await core.writer.delete(info, target.namespace, target.name, options, write)
    if not written.removed or info.strategy.returned_when_deleted:
        status = 202 if not written.removed and options.orphan_dependents is False else 200
        await exchange.answer_json(status, core.rendered(exchange, info, written.entry))
        return
    await _succeed(exchange, info, uid=written.entry.shared()["metadata"].get("uid", ""))


async def _succeed(exchange: HttpExchange, info: ResourceInfo, **more: str) -> None:
    group = {"group": info.group} if info.group else {}
    details = {"name": exchange.target.name, **group, "kind": info.plural, **more}
    success = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "details": details}
    await exchange.answer_object(200, success)


def warn_about_orphans(exchange: HttpExchange, info: ResourceInfo, options: deletion.Options) -> None:
    """Warns if a Job is deleted without a propagation policy, since its pods then stay."""
    if info.group_resource == "jobs.batch" and not options.policy and options.orphan_dependents is None:
        exchange.warnings.append(_ORPHANS)


async def read_options(exchange: HttpExchange, write: WriteContext) -> deletion.Options:
    """DeleteOptions from the body, or from the query if there is no body. Raises StatusError 400 and 422."""
    data = await body.read(exchange, MAX_OPTIONS_BYTES)
    given: Obj = {}
    if data:
        given = decode.decode_options("DeleteOptions", data, body.object_media_type(exchange)).obj
        exchange.note_object(given)
        write.dry_run = write.dry_run or bool(given.get("dryRun"))
    else:
        query = exchange.query
        if (grace := number_of(exchange, "gracePeriodSeconds")) is not None:
            given["gracePeriodSeconds"] = grace
        if "propagationPolicy" in query:
            given["propagationPolicy"] = query["propagationPolicy"]
        if "orphanDependents" in query:
            given["orphanDependents"] = is_true(query["orphanDependents"])
        if is_true(query.get(deletion.UNSAFE_DELETE_OPTION, "false")):
            given[deletion.UNSAFE_DELETE_OPTION] = True
        wanted = {name: query[name] for name in ("uid", "resourceVersion") if query.get(name)}
        if wanted:
            given["preconditions"] = wanted
    write.options = {**given, **({"dryRun": ["All"]} if write.dry_run else {})}
    return deletion.parse_options(given)


async def delete_collection(core: HandlerContext, exchange: HttpExchange, info: ResourceInfo) -> None:
    exchange.choose()
    write = write_of(exchange)
    options = await read_options(exchange, write)
    if write.options.get(deletion.UNSAFE_DELETE_OPTION):
        detail = "is not allowed with DELETECOLLECTION, try again after removing the option"
        raise errors.invalid(
            "meta.k8s.io", "DeleteOptions", "", [invalid(Path(deletion.UNSAFE_DELETE_OPTION), True, detail)]
        )
    page = await read_page(core, exchange, info)
    warn_about_orphans(exchange, info, options)
    left, failures = iter(page.entries), list[Exception]()

    async def remove() -> None:  # a task for each of 100,000 Events would hold up all other requests
        for entry in left:
            try:
                with errors.tolerate(404):
                    await core.writer.delete(info, entry.namespace, entry.name, options, write)
            except Exception as error:  # noqa: BLE001 - the first error is raised after all objects were tried
                failures[1:] = [error]
            await asyncio.sleep(0)  # rejections and dry runs may never wait

    await asyncio.gather(*(remove() for _ in page.entries[:WORKERS]))
    if failures:
        raise failures[0]
    await send_page(core, exchange, info, page)
