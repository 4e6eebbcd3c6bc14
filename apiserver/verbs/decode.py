"""Decodes a request's body to an object, and reports unknown fields as `fieldValidation` demands."""

from functools import partial

from apimachinery import Obj, decode, errors, fields
from apimachinery.gvk import split_api_version
from apimachinery.resources import ResourceInfo
from apiserver.catalog import Catalog
from apiserver.registry.metadata import dedupe_owner_references, ensure_request_namespace, parse_resource_version
from apiserver.request import body
from apiserver.request.exchange import HttpExchange
from apiserver.verbs.handler_context import field_validation
from kinds import resources


async def read_object(exchange: HttpExchange, info: ResourceInfo) -> Obj:
    """Reads the request body and decodes it as an object of `info`'s kind.

    Raises StatusError 400 if it is malformed, 413 if it is too large, or 415 for an unsupported media type.
    """
    mode = field_validation(exchange)
    media = body.object_media_type(exchange)
    data = await body.read(exchange)
    decoded = await body.run_decoder(partial(decode.decode, info, data, media), data)
    exchange.audit_object(decoded.obj)
    obj = apply_field_validation(exchange, info, decoded, mode)
    dedupe_owner_references(obj, exchange.warnings)
    return obj


def apply_field_validation(exchange: HttpExchange, info: ResourceInfo, decoded: decode.DecodedObject, mode: str) -> Obj:
    """Applies fieldValidation and returns the object. Unknown or duplicate fields warn or raise,
    according to `mode`.
    """
    if decoded.unknown or decoded.duplicates:
        if mode == "Strict":
            raise _strict_error(info, decoded.strict_errors)
        if mode == "Warn":
            exchange.warnings.extend(decoded.strict_errors)
    exchange.emptied_fields = decoded.emptied
    obj = decoded.obj
    if not isinstance(obj.get("metadata"), dict):
        obj["metadata"] = {}
    return obj


def _strict_error(info: ResourceInfo, findings: list[str]) -> errors.StatusError:
    lines = [
        finding for finding in findings if finding.startswith("line ")
    ]  # YAML's parser reports its duplicates in one text
    joined = [
        *([format_yaml_duplicates(lines)] if lines else []),
        *(finding for finding in findings if not finding.startswith("line ")),
    ]
    message = f"strict decoding error: {', '.join(joined)}"
    return errors.bad_request(f'{info.kind} in version "{info.version}" cannot be handled as a {info.kind}: {message}')


def format_yaml_duplicates(lines: list[str]) -> str:
    return "\n  ".join(["yaml: unmarshal errors:", *lines])


def resource_info_for_kind(catalog: Catalog, api_version: str, kind: str) -> ResourceInfo:
    """Describes a kind that is not a resource, so that its body can be decoded: Scale, Eviction, TokenRequest."""
    group, version = split_api_version(api_version)
    info = catalog.find_kind(group, version, kind) or resources.find_kind(group, version, kind)
    return info or ResourceInfo(group, version, kind, plural=kind.lower() + "s")


def match_url_names(exchange: HttpExchange, info: ResourceInfo, obj: Obj, name: str = "") -> None:
    """Sets the object's namespace from the request URL.

    Raises StatusError 400 if the object names a different namespace, or if `name` is given and differs from the
    object's.
    """
    metadata = obj["metadata"]
    ensure_request_namespace(metadata, exchange.target.namespace if info.namespaced else "")
    if name and (body_name := metadata.get("name")) != name:
        require_name(obj, name)
        raise errors.bad_request(f"the name of the object ({body_name}) does not match the name on the URL ({name})")


def require_name(obj: Obj, name: str) -> None:
    """Raises StatusError 400 if the object in an update request has no `metadata.name`.

    `name` is the name in the URL.
    """
    if not obj["metadata"].get("name"):
        raise errors.bad_request(
            f"the name of the object ({name} based on URL) was undeterminable: name must be provided"
        )


def require_resource_version(info: ResourceInfo, obj: Obj) -> None:
    """Raises StatusError 422 if an updated object has no resourceVersion and its kind forbids unconditional updates."""
    if parse_resource_version(obj["metadata"]) or not info.strategy.requires_resource_version:
        return
    field_error = fields.invalid(fields.Path("metadata").child("resourceVersion"), 0, "must be specified for an update")
    raise errors.invalid(info.group, info.plural, obj["metadata"]["name"], [field_error])
