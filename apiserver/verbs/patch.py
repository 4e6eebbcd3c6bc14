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
from apiserver.verbs import decode, managed_fields
from apiserver.verbs.handler_context import HandlerContext, field_validation, require_permission, write_of

Merge = Callable[[Obj], Any]
JSON_PATCH, MERGE = "application/json-patch+json", "application/merge-patch+json"
STRATEGIC = "application/strategic-merge-patch+json"
APPLY = "application/apply-patch+yaml"


async def patch(core: HandlerContext, exchange: HttpExchange, info: ResourceInfo) -> None:
    exchange.choose()
    target = exchange.target
    media = body.media_type(exchange, "")
    # The schemas of custom resources do not say how to merge lists.
    supported = (JSON_PATCH, MERGE, *((STRATEGIC,) if info.custom is None else ()), APPLY)
    if media not in supported:
        exchange.warnings.clear()
        raise errors.no_such_patch() if info.custom is None else errors.unsupported_media_type(supported)
    write = write_of(exchange)
    await write.turn
    if "force" in exchange.query and media != APPLY:
        problem = fields.forbidden(fields.Path("force"), "may not be specified for non-apply patch")
        raise errors.invalid("meta.k8s.io", "PatchOptions", "", [problem])
    mode = field_validation(exchange)
    data = await body.read(exchange)
    write.size, write.patched = len(data), True
    if media == APPLY:
        change = await managed_fields.applier(exchange, info, data, mode, core.clock)
    else:
        exchange.note_patch(data)
        merge, mark = parse_patch(media, data, info), len(exchange.warnings)

        async def change(old: Obj) -> Obj:
            del exchange.warnings[mark:]  # warnings of an earlier attempt
            obj = patched(exchange, info, merge, old, mode)
            decode.match_url_names(exchange, info, obj, target.name)
            if target.subresource in ("", "status"):
                decode.require_version(info, obj)
            return obj

        write.manage = managed_fields.recorder(exchange, core.clock)
    create = (
        partial(require_permission, core, exchange, "create") if media == APPLY and not target.subresource else None
    )
    written = await core.writer.update(info, target.namespace, target.name, change, write, target.subresource, create)
    await write.turn
    await exchange.answer_json(201 if written.created else 200, core.rendered(exchange, info, written.entry))


class ParsedPatch(Struct, frozen=True):
    """A parsed patch: the function that applies it, its duplicate fields, and what error messages quote."""

    run: Merge
    duplicates: list[str]
    quoted: Merge
    #: The kind is read from the patched text, not from the request.
    may_change_kind: bool = True


def patched(exchange: HttpExchange, info: ResourceInfo, merge: ParsedPatch, old: Obj, mode: str) -> Obj:
    """The patched object, with types checked and unknown fields removed. Raises StatusError 422."""
    patched_obj = merge.run(old)
    if isinstance(patched_obj, dict) and merge.may_change_kind:
        check(info, patched_obj, old["metadata"]["name"], exchange.warnings, mode)
    decoded = decode_patched.retyped(
        info, patched_obj, lambda: merge.quoted(patched_obj), old, strategic=not merge.may_change_kind
    )
    decoded.unknown[:0] = merge.duplicates
    if mode == "Strict" and decoded.findings:
        raise decode_patched.invalid_patch_error(
            merge.quoted(patched_obj), f"strict decoding error: {', '.join(decoded.findings)}"
        )
    return decode.accept(exchange, info, decoded, mode)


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

        return ParsedPatch(run, duplicates, lambda made: made)
    if media == MERGE:
        parsed, duplicates = merge_patch.decode(data)
        return ParsedPatch(lambda old: merge_patch.apply(old, parsed), duplicates, lambda made: made)
    change, duplicates = strategic.decode(data)

    def merge(old: Obj) -> Any:  # a strategic patch cannot change the kind
        made = strategic.apply(old, change, info)
        right = {"apiVersion": info.api_version, "kind": info.kind}
        return {**made, **{name: value for name, value in right.items() if isinstance(made.get(name), str | None)}}

    return ParsedPatch(merge, duplicates, lambda _: change, may_change_kind=False)


def check(info: ResourceInfo, made: Obj, name: str, warnings: list[str], mode: str) -> None:
    """Raises StatusError 400 or 422 unless the patched object is still of `info`'s kind.

    For a built-in kind, missing fields are filled in. `mode` is the request's fieldValidation.
    """
    if problem := type_meta_error(made):
        raise decode_patched.invalid_patch_error(made, problem)
    api_version, kind = made.get("apiVersion") or "", made.get("kind") or ""
    if (api_version, kind) == (info.api_version, info.kind):
        return
    if info.custom is not None:
        raise _custom(info, made, api_version, kind, name)
    if not api_version:
        if kind and kind != info.kind:
            internal = f"the internal version of group {quote(info.group)}"
            raise decode_patched.invalid_patch_error(made, f"no kind {quote(kind)} is registered for {internal}")
        # Upstream's internal version has no names for fields: every field is unknown, also the object's name.
        unknown = [f"unknown field {quote(one)}" for one in sorted(made) if one not in ("apiVersion", "kind")]
        if mode == "Strict":
            raise decode_patched.invalid_patch_error(made, f"strict decoding error: {', '.join(unknown)}")
        warnings += unknown if mode == "Warn" else []
        decode.require_name({"metadata": {}}, name)
    if (api_version, kind or info.kind) != (info.api_version, info.kind):
        raise decode_patched.invalid_patch_error(
            made, f"no kind {quote(kind)} is registered for version {quote(api_version)}"
        )
    made["kind"] = info.kind


def _custom(info: ResourceInfo, made: Obj, api_version: str, kind: str, name: str) -> StatusError:
    if not api_version:
        return errors.bad_request("Object 'apiVersion' is missing in 'object has no apiVersion field'")
    if not kind:
        return decode_patched.invalid_patch_error(made, f"Object 'Kind' is missing in '{fields.to_json(made)}'")
    try:
        group, _ = split_api_version(api_version)
    except ValueError as error:
        return decode_patched.invalid_patch_error(made, str(error))
    found = [
        fields.invalid(Path(field), actual, f"must be {wanted}")
        for field, actual, wanted in (("apiVersion", api_version, info.api_version), ("kind", kind, info.kind))
        if actual != wanted
    ]
    return errors.invalid(group, kind, name, found)
