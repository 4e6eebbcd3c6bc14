"""PATCH: changes an object by JSON patch, merge patch, strategic merge patch, or server-side apply."""

from collections.abc import Callable
from functools import partial
from typing import Any

from msgspec import Struct

from apimachinery import Obj, errors, fields
from apimachinery.decode import type_meta_error
from apimachinery.errors import StatusError
from apimachinery.fields import Path, quote
from apimachinery.gvk import split_api_version
from apimachinery.patch import decode_patched, json_patch, merge_patch, strategic
from apimachinery.resources import ResourceInfo
from apiserver.request import body
from apiserver.request.exchange import HttpExchange
from apiserver.thread_offload import offload
from apiserver.verbs import decode, managed_fields
from apiserver.verbs.handler_context import HandlerContext, field_validation, require_permission, write_context

Merge = Callable[[Obj], Any]
JSON_PATCH, MERGE = "application/json-patch+json", "application/merge-patch+json"
STRATEGIC = "application/strategic-merge-patch+json"
APPLY = "application/apply-patch+yaml"


async def patch(context: HandlerContext, exchange: HttpExchange, info: ResourceInfo) -> None:
    exchange.negotiate()
    target = exchange.target
    media = body.media_type(exchange, "")
    # The schemas of custom resources do not say how to merge lists.
    supported = (JSON_PATCH, MERGE, *((STRATEGIC,) if info.custom is None else ()), APPLY)
    if media not in supported:
        exchange.warnings.clear()
        raise errors.unsupported_patch_type() if info.custom is None else errors.unsupported_media_type(supported)
    write = write_context(exchange)
    if "force" in exchange.query and media != APPLY:
        field_error = fields.forbidden(fields.Path("force"), "may not be specified for non-apply patch")
        raise errors.invalid("meta.k8s.io", "PatchOptions", "", [field_error])
    mode = field_validation(exchange)
    data = await body.read(exchange)
    write.size = len(data)
    write.patched = True
    if media == APPLY:
        change = await managed_fields.prepare_server_side_apply(exchange, info, data, mode, write, context.clock)
    else:
        exchange.audit_patch(data)
        merge = await offload(partial(parse_patch, media, data, info), len(data))
        warning_count = len(exchange.warnings)

        async def change(old: Obj) -> Obj:
            del exchange.warnings[warning_count:]  # warnings of an earlier attempt
            obj = await offload(partial(apply_patch, exchange, info, merge, old, mode), write.size)
            decode.match_url_names(exchange, info, obj, target.name)
            if target.subresource in ("", "status"):
                decode.require_resource_version(info, obj)
            return obj

        write.update_managed_fields = managed_fields.make_managed_fields_recorder(exchange, context.clock)
    create = (
        partial(require_permission, context, exchange, "create") if media == APPLY and not target.subresource else None
    )
    result = await context.writer.update(info, target.namespace, target.name, change, write, target.subresource, create)
    await exchange.respond_json(201 if result.created else 200, context.render(exchange, info, result.entry))


class ParsedPatch(Struct, frozen=True):
    """A parsed patch: the function that applies it, its duplicate fields, and what error messages quote."""

    run: Merge
    duplicates: list[str]
    quoted: Merge
    #: The kind is read from the patched text, not from the request.
    may_change_kind: bool = True
    #: The body, if quantities keep the digits that they have there.
    source: bytes = b""


def apply_patch(exchange: HttpExchange, info: ResourceInfo, parsed_patch: ParsedPatch, old: Obj, mode: str) -> Obj:
    """The patched object, with types checked and unknown fields removed. Raises StatusError 422."""
    patched_obj = parsed_patch.run(old)
    if isinstance(patched_obj, dict) and parsed_patch.may_change_kind:
        check_patched_type(info, patched_obj, old["metadata"]["name"], exchange.warnings, mode)
    decoded = decode_patched.decode_patched_object(
        info,
        patched_obj,
        lambda: parsed_patch.quoted(patched_obj),
        old,
        strategic=not parsed_patch.may_change_kind,
        source=parsed_patch.source,
    )
    decoded.unknown[:0] = parsed_patch.duplicates
    if mode == "Strict" and decoded.strict_errors:
        raise decode_patched.invalid_patch_error(
            parsed_patch.quoted(patched_obj), f"strict decoding error: {', '.join(decoded.strict_errors)}"
        )
    return decode.apply_field_validation(exchange, info, decoded, mode)


def parse_patch(media: str, data: bytes, info: Any) -> ParsedPatch:
    """Parses the patch in a body. Raises StatusError 400, as does applying it.

    Errors quote the patched object for a JSON or merge patch, and the patch itself for a strategic one.
    """
    if media == JSON_PATCH:
        operations, duplicates = json_patch.decode(data)

        def run(old: Obj) -> Any:
            try:
                return json_patch.apply(old, operations)
            except json_patch.PatchError as error:
                raise error.status() from None

        return ParsedPatch(run, duplicates, lambda patched_obj: patched_obj, source=data)
    if media == MERGE:
        parsed, duplicates = merge_patch.decode(data)
        return ParsedPatch(
            lambda old: merge_patch.apply(old, parsed), duplicates, lambda patched_obj: patched_obj, source=data
        )
    change, duplicates = strategic.decode(data)

    def merge(old: Obj) -> Any:  # a strategic patch cannot change the kind
        patched_obj = strategic.apply(old, change, info)
        type_meta = {"apiVersion": info.api_version, "kind": info.kind}
        return {
            **patched_obj,
            **{name: value for name, value in type_meta.items() if isinstance(patched_obj.get(name), str | None)},
        }

    return ParsedPatch(merge, duplicates, lambda _: change, may_change_kind=False)


def check_patched_type(info: ResourceInfo, patched_obj: Obj, name: str, warnings: list[str], mode: str) -> None:
    """Raises StatusError 400 or 422 unless the patched object is still of `info`'s kind.

    For a built-in kind, missing fields are filled in. `mode` is the request's fieldValidation.
    """
    if message := type_meta_error(patched_obj):
        raise decode_patched.invalid_patch_error(patched_obj, message)
    api_version = patched_obj.get("apiVersion") or ""
    kind = patched_obj.get("kind") or ""
    if (api_version, kind) == (info.api_version, info.kind):
        return
    if info.custom is not None:
        raise _custom_resource_type_error(info, patched_obj, api_version, kind, name)
    if not api_version:
        if kind and kind != info.kind:
            internal = f"the internal version of group {quote(info.group)}"
            raise decode_patched.invalid_patch_error(patched_obj, f"no kind {quote(kind)} is registered for {internal}")
        # Upstream's internal version has no names for fields: every field is unknown, also the object's name.
        unknown = [f"unknown field {quote(key)}" for key in sorted(patched_obj) if key not in ("apiVersion", "kind")]
        if mode == "Strict":
            raise decode_patched.invalid_patch_error(patched_obj, f"strict decoding error: {', '.join(unknown)}")
        warnings += unknown if mode == "Warn" else []
        decode.require_name({"metadata": {}}, name)
    if (api_version, kind or info.kind) != (info.api_version, info.kind):
        raise decode_patched.invalid_patch_error(
            patched_obj, f"no kind {quote(kind)} is registered for version {quote(api_version)}"
        )
    patched_obj["kind"] = info.kind


def _custom_resource_type_error(
    info: ResourceInfo, patched_obj: Obj, api_version: str, kind: str, name: str
) -> StatusError:
    if not api_version:
        return errors.bad_request("Object 'apiVersion' is missing in 'object has no apiVersion field'")
    if not kind:
        return decode_patched.invalid_patch_error(
            patched_obj, f"Object 'Kind' is missing in '{fields.to_json(patched_obj)}'"
        )
    try:
        group, _ = split_api_version(api_version)
    except ValueError as error:
        return decode_patched.invalid_patch_error(patched_obj, str(error))
    field_errors = [
        fields.invalid(Path(field), actual, f"must be {expected}")
        for field, actual, expected in (("apiVersion", api_version, info.api_version), ("kind", kind, info.kind))
        if actual != expected
    ]
    return errors.invalid(group, kind, name, field_errors)
