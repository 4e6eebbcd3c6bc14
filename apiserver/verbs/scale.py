"""The scale subresource: reads and writes the number of replicas of any kind that has one."""

import dataclasses
import functools
import inspect
from copy import deepcopy
from typing import Any

from apimachinery import Obj, errors, names
from apimachinery.fields import Path, invalid, quote
from apimachinery.patch import scale_fields
from apimachinery.resources import ResourceInfo
from apimachinery.selectors import from_label_selector, from_labels
from apiserver.registry.metadata import check_preconditions, dedupe_owner_references
from apiserver.registry.writer import SubresourceView, WriteContext
from apiserver.request import body
from apiserver.request.exchange import HttpExchange
from apiserver.verbs import decode, managed_fields, patch
from apiserver.verbs.get import read
from apiserver.verbs.handler_context import HandlerContext, field_validation, write_of
from apiserver.verbs.render import virtual
from kinds.core.namespace import standard_finalizer
from kinds.parts.metadata import METADATA, object_meta

_PATCHES = (patch.JSON_PATCH, patch.MERGE, patch.STRATEGIC, patch.APPLY)
_META = ("name", "namespace", "uid", "resourceVersion", "creationTimestamp")


async def handle(core: HandlerContext, exchange: HttpExchange, info: ResourceInfo) -> None:
    exchange.choose()
    # Scale as if it were a resource of its own, in a namespace or not as the scaled one.
    kind = dataclasses.replace(decode.as_resource(core.catalog, "autoscaling/v1", "Scale"), namespaced=info.namespaced)
    match exchange.target.verb:
        case "get":
            obj = (await read(core, exchange, info)).shared()
            paths = info.custom.scale if info.custom is not None else None
            if paths is not None and paths.replicas(obj) is None:
                raise errors.internal(f"the spec replicas field {quote(paths.spec)} does not exist")
            scale = scale_of(info, obj)
            if exchange.representation.transform:
                await exchange.answer_json(200, core.rendered(exchange, kind, virtual(scale)))
            else:
                await exchange.answer_object(200, scale)
        case "update":
            write = write_of(exchange)
            wanted = await decode.read_object(exchange, kind)
            decode.match_url_names(exchange, kind, wanted, exchange.target.name)

            def replaced(live: Obj) -> Obj:
                check_preconditions(info, live["metadata"], wanted["metadata"].get("uid") or None)
                return deepcopy(wanted)

            await _write(core, exchange, info, kind, write, replaced)
        case "patch":
            media = body.media_type(exchange, "")
            if media not in _PATCHES:
                raise errors.no_such_patch() if info.custom is None else errors.unsupported_media_type(_PATCHES)
            write, mode = write_of(exchange), field_validation(exchange)
            if media == patch.APPLY:
                apply = await managed_fields.applier(exchange, kind, await body.read(exchange), mode, core.clock)
                await _write(core, exchange, info, kind, write, apply, is_applied=True)
                return
            merge = patch.parse_patch(media, await body.read(exchange), kind)

            def patched(live: Obj) -> Obj:
                scale = patch.patched(exchange, kind, merge, live, mode)
                decode.match_url_names(exchange, kind, scale, exchange.target.name)
                return scale

            await _write(core, exchange, info, kind, write, patched)


async def _write(
    core: HandlerContext,
    exchange: HttpExchange,
    info: ResourceInfo,
    kind: ResourceInfo,
    write: WriteContext,
    wanted: Any,
    is_applied: bool = False,
) -> None:
    """Updates an object through its Scale. `transform` maps the current Scale to the new one.

    Ownership of `replicas` is computed on the Scale, then copied to the object.
    """
    target, record = exchange.target, managed_fields.recorder(exchange, core.clock)

    async def change(old: Obj) -> Obj:
        live = scale_of(info, old)
        live["metadata"]["managedFields"] = scale_fields.to_subresource(info, old)
        result = wanted(deepcopy(live))
        scale = await result if inspect.isawaitable(result) else result
        if not is_applied:
            record(kind, scale, live, "scale")
        dedupe_owner_references(scale, exchange.warnings, admitted=True)
        replicas = (scale.get("spec") or {}).get("replicas") or 0
        check(info, old, scale, replicas)
        set_replicas(info, old, replicas)
        if scale["metadata"].get("resourceVersion"):
            old["metadata"]["resourceVersion"] = scale["metadata"]["resourceVersion"]
        scale_fields.to_parent(info, old, scale["metadata"].get("managedFields") or [])
        return old

    def take(scale: Obj, obj: Obj) -> None:
        set_replicas(info, obj, (scale.get("spec") or {}).get("replicas") or 0)

    write.seen_as = SubresourceView("scale", ("autoscaling", "v1", "Scale"), functools.partial(scale_of, info), take)
    written = await core.writer.update(info, target.namespace, target.name, change, write)
    exchange.check_single()
    await exchange.answer_object(200, scale_of(info, written.entry.shared()))


def check(info: ResourceInfo, old: Obj, scale: Obj, replicas: int) -> None:
    """Raises StatusError 422 for an invalid Scale, and 409 if it is that of another object."""
    if info.custom is not None:
        return
    metadata, name = scale["metadata"], old["metadata"]["name"]
    problems = [*object_meta(metadata, True, names.dns1123_subdomain)]
    for index, one in enumerate(metadata.get("finalizers") or ()):
        problems += standard_finalizer(one, METADATA.child("finalizers").index(index))
    if replicas < 0:
        problems.append(invalid(Path("spec").child("replicas"), replicas, "must be greater than or equal to 0"))
    if problems:
        raise errors.invalid("autoscaling", "Scale", name, problems)
    if uid := metadata.get("uid"):
        check_preconditions(dataclasses.replace(info, plural=f"{info.plural}/scale"), old["metadata"], uid)


def set_replicas(info: ResourceInfo, obj: Obj, replicas: int) -> None:
    if info.custom is not None and info.custom.scale is not None:
        info.custom.scale.set_replicas(obj, replicas)
    else:
        obj["spec"] = {**obj["spec"], "replicas": replicas}


def scale_of(info: ResourceInfo, obj: Obj) -> Obj:
    if info.custom is not None and info.custom.scale is not None:
        paths = info.custom.scale
        wanted, present, text = paths.replicas(obj), paths.status_replicas(obj), paths.selector_text(obj)
    else:
        spec, status = obj.get("spec") or {}, obj.get("status") or {}
        selector = spec.get("selector") or {}
        structured = "matchLabels" in selector or "matchExpressions" in selector
        text = str(from_label_selector(selector) if structured else from_labels(selector))
        wanted, present = spec.get("replicas"), status.get("replicas") or 0
    return {
        "kind": "Scale",
        "apiVersion": "autoscaling/v1",
        "metadata": {name: obj["metadata"][name] for name in _META if name in obj["metadata"]},
        "spec": {"replicas": wanted} if wanted else {},
        "status": {"replicas": present, **({"selector": text} if text else {})},
    }
