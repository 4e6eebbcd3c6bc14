"""Builds OpenAPI documents from the resources and their schemas when a client asks for them."""

import hashlib
from base64 import urlsafe_b64encode
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache
from typing import NamedTuple

import orjson

from apimachinery import Obj
from apimachinery.resources import ResourceInfo
from apiserver.openapi import crd_schemas, operations, schemas
from apiserver.openapi.operations import JSON, META, OBJECTS, TEXT, Names, Operation, place_of
from apiserver.openapi.parameters import Parameter
from apiserver.openapi.schemas import V2, V3

TOKEN = {"type": "apiKey", "description": "Bearer Token authentication", "name": "authorization", "in": "header"}
_NO_AUTHORIZATION = {"401": {"description": "Unauthorized"}}
KINDS = "x-kubernetes-group-version-kind"
_REASONS = {200: "OK", 201: "Created", 202: "Accepted"}
#: Parameters that every operation lists itself instead of sharing them: old versions of kubectl look for them there.
_NEVER_SHARED = frozenset(("name", "dryRun", "fieldValidation"))


def info_block(version: str) -> Obj:
    return {"title": "Kubernetes", "version": version}


class V2Fragment(NamedTuple):
    """The paths, definitions and parameters that some resources contribute to the OpenAPI v2 document
    (`v2_document.py`).
    """

    paths: Obj
    definitions: Obj
    parameters: Obj


def builtin(resources: Iterable[ResourceInfo]) -> V2Fragment:
    """Builds the OpenAPI v2 fragment for all built-in resources, their groups and the non-resource paths."""
    definitions, listed = schemas.load(V2), list(resources)
    found: list[Operation] = [*of_server()]
    found += [of_group(group) for group in {one.group for one in listed} if group]
    found += [of_version(*one) for one in {(one.group, one.version) for one in listed}]
    found += _of_resources(listed, definitions, V2)
    return _part(found, definitions)


def custom_kind(info: ResourceInfo) -> V2Fragment:
    """Builds the OpenAPI v2 fragment for a custom resource. Shared schemas are in the built-in fragment."""
    own = crd_schemas.definitions(info, V2)
    found = [*_of_resources((info,), {**_of_all_kinds(V2), **own}, V2)]
    return _part(found, own)


def _part(found: list[Operation], definitions: dict[str, Obj]) -> V2Fragment:
    shared: dict[str, Obj] = {}
    paths = {path: _path_item_v2(grouped, shared) for path, grouped in _by_path(found)}
    return V2Fragment(paths, schemas.reachable(definitions, _used(found)), shared)


def _used(found: Iterable[Operation]) -> set[str]:
    return {name for one in found for name in (one.body, *one.answers.values())}


@cache
def _of_all_kinds(dialect: int) -> dict[str, Obj]:
    """The schemas that every custom resource refers to."""
    return schemas.reachable(schemas.load(dialect), crd_schemas.SHARED)


def _of_resources(resources: Sequence[ResourceInfo], definitions: dict[str, Obj], dialect: int) -> Iterator[Operation]:
    """Adds the schemas of custom resources to `definitions`."""
    for info in resources:
        definitions |= crd_schemas.definitions(info, dialect)
    names: Names = schemas.by_kind(definitions)
    for info in resources:
        yield from operations.ResourceOperations(info, names).operations()


def _by_path(found: Iterable[Operation]) -> Iterable[tuple[str, list[Operation]]]:
    grouped: dict[str, list[Operation]] = {}
    for one in found:
        grouped.setdefault(one.path, []).append(one)
    return sorted(grouped.items())


def _common(grouped: list[Operation]) -> set[Parameter]:
    """The parameters that all operations of a path take; the document lists them once, for the path."""
    return set.intersection(*(set(one.parameters) for one in grouped))


def _ordered(found: Iterable[Parameter]) -> list[Parameter]:
    return sorted(found, key=lambda one: (one.name, one.place))


def _described(one: Parameter) -> Obj:
    needed = {"required": True} if one.place == "path" else {}
    return {"name": one.name, "in": one.place, "description": one.description, **needed}


# -- Version 2


def _path_item_v2(grouped: list[Operation], shared: dict[str, Obj]) -> Obj:
    common = _common(grouped)
    item: Obj = {}
    for one in grouped:
        own = [_parameter_v2(parameter, shared) for parameter in _ordered(set(one.parameters) - common)]
        item[one.method] = _operation_v2(one, [*_body_v2(one, shared), *own])
    if common:
        item["parameters"] = [_parameter_v2(one, shared) for one in _ordered(common)]
    return item


def _parameter_v2(one: Parameter, shared: dict[str, Obj]) -> Obj:
    return _shared({**_described(one), "type": one.type, "uniqueItems": True}, shared)


def _shared(described: Obj, shared: dict[str, Obj]) -> Obj:
    """Replaces a parameter that many operations take by a reference."""
    if described["name"] in _NEVER_SHARED:
        return described
    digest = urlsafe_b64encode(hashlib.sha256(orjson.dumps(described)).digest()[:6]).decode()
    name = f"{described['name']}-{digest}"
    shared[name] = described
    return {"$ref": f"#/parameters/{name}"}


def _body_v2(one: Operation, shared: dict[str, Obj]) -> list[Obj]:
    if not one.body:
        return []
    described: Obj = {"name": "body", "in": "body", "schema": _schema(one.body, V2)}
    if one.body_needed:
        described["required"] = True
    return [_shared(described, shared) if one.body.startswith(operations.META) else described]


def _operation_v2(one: Operation, taken: list[Obj]) -> Obj:
    answers = {
        str(code): {"description": _REASONS[code], "schema": _schema(name, V2)} for code, name in one.answers.items()
    }
    return {
        "tags": [one.tag],
        "description": one.description,
        "operationId": one.identifier,
        **({"consumes": list(one.takes)} if one.takes else {}),
        "produces": list(one.gives),
        "schemes": ["https"],
        **({"parameters": taken} if taken else {}),
        "responses": {**answers, **_NO_AUTHORIZATION},
        **_extensions(one),
    }


def _extensions(one: Operation) -> Obj:
    if one.gvk is None:
        return {}
    described = dict(zip(("group", "version", "kind"), one.gvk, strict=True))
    return {"x-kubernetes-action": one.action, KINDS: described}


def _schema(name: str, dialect: int) -> Obj:
    return {"type": "string"} if name == TEXT else {"$ref": schemas.PREFIX[dialect] + name}


# -- Version 3


def v3(resources: Sequence[ResourceInfo], group: str, version: str, server_version: str) -> Obj:
    """Builds the OpenAPI v3 document of one group version."""
    found: list[Operation] = []
    if any(one.custom is None for one in resources):
        definitions = schemas.load(V3)
        found.append(of_version(group, version))
    else:
        definitions = {**_of_all_kinds(V3)}
    found += _of_resources(resources, definitions, V3)
    document = _document_v3(found, definitions, server_version)
    described = document["components"]["schemas"]
    for name, schema in described.items():
        if len(listed := schema.get(KINDS, ())) > 1:  # options list the kinds of every group; keep this group's
            own = [one for one in listed if (one["group"], one["version"]) in (("", "v1"), (group, version))]
            described[name] = {**schema, KINDS: own}
    return document


def root_v3(path: str, server_version: str) -> Obj:
    """Builds the OpenAPI v3 document of a path in `ROOTS`, or of an API group such as `apis/apps`."""
    found = [one for one in of_server() if one.path.strip("/") == path]
    return _document_v3(found or [of_group(path.removeprefix("apis/"))], schemas.load(V3), server_version)


def _document_v3(found: list[Operation], definitions: Mapping[str, Obj], server_version: str) -> Obj:
    described = schemas.reachable(definitions, _used(found))
    return {
        "openapi": "3.0.0",
        "info": info_block(server_version),
        "paths": {path: _path_item_v3(grouped) for path, grouped in _by_path(found)},
        "components": {**({"schemas": described} if described else {}), "securitySchemes": {"BearerToken": TOKEN}},
    }


def _path_item_v3(grouped: list[Operation]) -> Obj:
    common = _common(grouped)
    item: Obj = {one.method: _operation_v3(one, _ordered(set(one.parameters) - common)) for one in grouped}
    if common:
        item["parameters"] = [_parameter_v3(one) for one in _ordered(common)]
    return item


def _parameter_v3(one: Parameter) -> Obj:
    return {**_described(one), "schema": {"type": one.type, "uniqueItems": True}}


def _operation_v3(one: Operation, taken: list[Parameter]) -> Obj:
    answers = {
        str(code): {"description": _REASONS[code], "content": _content(one.gives, name)}
        for code, name in one.answers.items()
    }
    result: Obj = {
        "tags": [one.tag],
        "description": one.description,
        "operationId": one.identifier,
        **({"parameters": [_parameter_v3(parameter) for parameter in taken]} if taken else {}),
        "responses": {**answers, **_NO_AUTHORIZATION},
        **_extensions(one),
    }
    if one.body:
        result["requestBody"] = {"content": _content(one.takes, one.body)}
        if one.body_needed:
            result["requestBody"]["required"] = True
    return result


def _content(types: Iterable[str], name: str) -> Obj:
    return {one: {"schema": _schema(name, V3)} for one in types}


_VERSION = "io.k8s.apimachinery.pkg.version.Info"


def _get(path: str, identifier: str, description: str, tag: str, answer: str, types: tuple[str, ...]) -> Operation:
    return Operation(path, "get", identifier, description, tag, {200: answer}, takes=types, gives=types)


def of_server() -> Iterator[Operation]:
    """Operations that do not depend on the served groups."""
    about = "get available API versions"
    yield _get("/api/", "getCoreAPIVersions", about, "core", f"{META}APIVersions", OBJECTS)
    yield _get("/apis/", "getAPIVersions", about, "apis", f"{META}APIGroupList", OBJECTS)
    yield _get("/version/", "getCodeVersion", "get the version of this server", "version", _VERSION, (JSON,))
    issuer = "/.well-known/openid-configuration/"
    about, name = "get the OpenID configuration of the service accounts' issuer", "getServiceAccountIssuerOpenID"
    yield Operation(issuer, "get", f"{name}Configuration", about, "WellKnown", {200: TEXT}, takes=(), gives=(JSON,))
    keys, about = ("application/jwk-set+json",), "get the public keys of the service accounts' issuer"
    yield Operation("/openid/v1/jwks/", "get", f"{name}Keyset", about, "openid", {200: TEXT}, takes=(), gives=keys)


def of_group(group: str) -> Operation:
    place, tag = place_of(group)
    about = "get information of a group"
    return _get(f"/apis/{group}/", f"get{place}APIGroup", about, tag, f"{META}APIGroup", OBJECTS)


def of_version(group: str, version: str) -> Operation:
    place, tag = place_of(group, version)
    path = f"/apis/{group}/{version}/" if group else f"/api/{version}/"
    about = "get available resources"
    return _get(path, f"get{place}APIResources", about, tag, f"{META}APIResourceList", OBJECTS)


ROOTS = tuple(one.path.strip("/") for one in of_server())
