"""The operations of a resource, in a form from which both dialects of OpenAPI are written.

Client libraries are generated from these documents, so identifiers, tags, actions and parameters are upstream's.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from apimachinery.resources import ResourceInfo, SubresourceInfo
from apiserver.openapi import parameters
from apiserver.openapi.parameters import Parameter

ANY_MEDIA_TYPE = ("*/*",)
JSON, YAML, PROTOBUF = "application/json", "application/yaml", "application/vnd.kubernetes.protobuf"
OBJECT_MEDIA_TYPES = (JSON, YAML, PROTOBUF)
WATCH_MEDIA_TYPES = (*OBJECT_MEDIA_TYPES, f"{JSON};stream=watch", f"{PROTOBUF};stream=watch")
_PATCHES = ("application/json-patch+json", "application/merge-patch+json", "application/strategic-merge-patch+json")
_APPLY = "application/apply-patch+yaml"
META = "io.k8s.apimachinery.pkg.apis.meta.v1."
STATUS, PATCH, DELETE_OPTIONS = f"{META}Status", f"{META}Patch", f"{META}DeleteOptions"
#: The response is plain text, not an object.
TEXT = "string"
_ITEM_VERBS = ("get", "update", "patch", "delete")
_METHODS = {"get": "get", "list": "get", "watch": "get", "create": "post", "update": "put", "patch": "patch"}
_METHODS |= {"delete": "delete", "deletecollection": "delete"}
_OPERATION_ID_VERBS = {"get": "read", "update": "replace"}
_CODES = {"create": (200, 201, 202), "update": (200, 201), "patch": (200, 201), "delete": (200, 202)}
_ACTIONS = {"create": "post", "update": "put"}
#: The methods that a proxy forwards, and those that open any other connection.
_PROXY_METHODS, _CONNECT_METHODS = ("get", "put", "post", "delete", "options", "head", "patch"), ("get", "post")
_OPTIONS = {
    "get": (),
    "list": parameters.LIST,
    "create": parameters.CREATE,
    "update": parameters.CREATE,
    "patch": parameters.PATCH,
    "delete": parameters.DELETE,
    "deletecollection": (
        *parameters.DELETE,
        *(option for option in parameters.LIST if option.name not in parameters.WATCH_ONLY),
    ),
}

Kind = tuple[str, str, str]
#: Group, version and kind -> name of the schema.
Names = Mapping[Kind, str]


@dataclass(frozen=True, slots=True)
class Operation:
    path: str
    method: str
    operation_id: str
    description: str
    tag: str
    #: Status code -> name of the schema, or TEXT.
    responses: Mapping[int, str]
    parameters: tuple[Parameter, ...] = ()
    body: str = ""
    body_required: bool = True
    consumes: tuple[str, ...] = ANY_MEDIA_TYPE
    produces: tuple[str, ...] = OBJECT_MEDIA_TYPES
    action: str = ""
    gvk: Kind | None = None


def camel_case(text: str, capitalize: bool) -> str:
    """Joins words in camel case: `flowcontrol.apiserver` -> `FlowcontrolApiserver`."""
    result = ""
    for position, char in enumerate(text):
        if char.isalpha() or char == "_" or (position and char.isdigit()):
            result += char.upper() if capitalize else char
            capitalize = False
        else:
            capitalize = True
    return result


def operation_id_and_tag(group: str, version: str = "") -> tuple[str, str]:
    """Returns how a group or group version is spelled in OpenAPI operationIds and in tags."""
    group = (group or "core").removesuffix(".k8s.io")
    tag = camel_case(group, False) + (f"_{camel_case(version, False)}" if version else "")
    return camel_case(group, True) + camel_case(version, True), tag


class ResourceOperations:
    """Describes all operations of a resource."""

    def __init__(self, info: ResourceInfo, names: Names) -> None:
        self._info = info
        self._names = names
        self._id_part, self._tag = operation_id_and_tag(info.group, info.version)
        self._gvk = (info.group, info.version, info.kind)

    def operations(self) -> Iterator[Operation]:
        info = self._info
        namespace = "{namespace}" if info.namespaced else ""
        if info.namespaced and "list" in info.verbs:
            yield self._collection("list", info.path(), "ForAllNamespaces")
        for verb in ("list", "create", "deletecollection"):
            if verb in info.verbs:
                yield self._collection(verb, info.path(namespace))
        item = info.path(namespace, "{name}")
        for verb in _ITEM_VERBS:
            if verb in info.verbs:
                yield self._item(verb, item, SubresourceInfo("", info.kind, info.group, info.version, ()))
        for subresource in info.subresources:
            yield from self._subresource(subresource, f"{item}/{subresource.name}")
        if "watch" in info.verbs and info.custom is None:
            yield from self._watches(namespace)

    def _operation(self, verb: str, path: str, suffix: str, description: str, kind: Kind | None = None) -> Operation:
        """Builds an operation without body or responses. `suffix` follows the kind in its operationId."""
        names = tuple(name for name in ("namespace", "name", "path") if f"{{{name}}}" in path)
        scope = "Namespaced" if self._info.namespaced and not suffix.endswith("ForAllNamespaces") else ""
        id_verb, collection = (
            ("delete", "Collection") if verb == "deletecollection" else (_OPERATION_ID_VERBS.get(verb, verb), "")
        )
        gvk = kind or self._gvk
        descriptions = {
            "namespace": "the object's namespace",
            "name": f"name of the {gvk[2]}",
            "path": "path of the resource",
        }
        return Operation(
            path=path,
            method=_METHODS.get(verb, "get"),
            operation_id=f"{id_verb}{self._id_part}{collection}{scope}{self._info.kind}{suffix}",
            description=description,
            tag=self._tag,
            responses={},
            parameters=(parameters.PRETTY, *(Parameter(name, TEXT, descriptions[name], "path") for name in names)),
            action=_ACTIONS.get(verb, verb),
            gvk=gvk if self._info.custom is None else self._gvk,
        )

    def _collection(self, verb: str, path: str, suffix: str = "") -> Operation:
        info = self._info
        text = {
            "list": f"list {'or watch ' if 'watch' in info.verbs else ''}objects of kind {info.kind}",
            "create": f"create {_with_article(info.kind)}",
            "deletecollection": f"delete collection of {info.kind}",
        }[verb]
        base = self._operation(verb, path, suffix, text)
        if verb == "create":
            return self._complete(base, verb, self._names[self._gvk])
        response_schema = (
            STATUS if verb == "deletecollection" else self._names[info.group, info.version, info.list_kind]
        )
        operation = self._complete(base, verb, response_schema)
        return replace(operation, produces=WATCH_MEDIA_TYPES) if verb == "list" and info.custom is None else operation

    def _item(self, verb: str, path: str, subresource: SubresourceInfo) -> Operation:
        """Builds the operation for an object, or for `subresource` if that has a name."""
        info = self._info
        kind = (subresource.group, subresource.version, subresource.kind)
        part = f"{subresource.name} of " if subresource.name else ""
        text = {
            "get": f"read {part}the specified {info.kind}",
            "create": f"create {part}{_with_article(info.kind)}",
            "update": f"replace {part}the specified {info.kind}",
            "patch": f"partially update {part}the specified {info.kind}",
            "delete": f"delete {part}{_with_article(info.kind)}",
        }[verb]
        base = self._operation(verb, path, subresource.name.capitalize(), text, kind)
        if subresource.name == "log":
            operation = replace(base, responses={200: TEXT}, produces=("text/plain", *OBJECT_MEDIA_TYPES))
            return replace(operation, parameters=(*base.parameters, *parameters.LOG))
        response_schema = self._names[kind]
        # Upstream documents a Status for namespaces too, although DELETE returns the terminating Namespace.
        if verb == "delete" and (info.group_resource == "namespaces" or not info.strategy.return_deleted_object):
            response_schema = STATUS
        return self._complete(base, verb, response_schema)

    def _complete(self, base: Operation, verb: str, response_schema: str) -> Operation:
        """Adds the parameters, the body and the responses of `verb`."""
        custom = self._info.custom is not None
        options = _OPTIONS[verb]
        bodies = {"patch": PATCH, "delete": DELETE_OPTIONS, "deletecollection": DELETE_OPTIONS}
        body = bodies.get(verb, response_schema if verb in ("create", "update") else "")
        codes = _CODES.get(verb, (200,))
        consumes: tuple[str, ...] = ANY_MEDIA_TYPE
        if custom:
            options = {"get": parameters.GET, "deletecollection": parameters.LIST}.get(verb, options)
            body = "" if verb == "deletecollection" else body
            codes = (200,) if verb == "patch" else codes
            consumes = (JSON, YAML)
        if verb == "patch":
            consumes = (*(_PATCHES[:2] if custom else _PATCHES), _APPLY)
        return replace(
            base,
            parameters=(*base.parameters, *options),
            body=body,
            body_required=body != DELETE_OPTIONS,
            responses=dict.fromkeys(codes, response_schema),
            consumes=consumes,
            produces=(JSON, YAML) if custom else OBJECT_MEDIA_TYPES,
        )

    def _subresource(self, subresource: SubresourceInfo, path: str) -> Iterator[Operation]:
        if subresource.kind not in parameters.CONNECT:
            for verb in ("get", "create", "update", "patch", "delete"):
                if verb in subresource.verbs:
                    yield self._item(verb, path, subresource)
            return
        methods = _PROXY_METHODS if subresource.name == "proxy" else _CONNECT_METHODS
        for full_path, suffix in (
            (path, ""),
            *(((f"{path}/{{path}}", "WithPath"),) if subresource.name == "proxy" else ()),
        ):
            for method in methods:
                yield self._connection(subresource, method, full_path, suffix)

    def _connection(self, subresource: SubresourceInfo, method: str, path: str, suffix: str) -> Operation:
        info = self._info
        scope = "Namespaced" if info.namespaced else ""
        text = f"connect {method.upper()} requests to {subresource.name} of {info.kind}"
        base = self._operation("connect", path, "", text, (subresource.group, subresource.version, subresource.kind))
        return replace(
            base,
            method=method,
            operation_id=f"connect{self._id_part}{method.capitalize()}{scope}{info.kind}{subresource.name.capitalize()}{suffix}",
            parameters=(*base.parameters[1:], *parameters.CONNECT[subresource.kind]),
            responses={200: TEXT},
            produces=ANY_MEDIA_TYPE,
        )

    def _watches(self, namespace: str) -> Iterator[Operation]:
        """The deprecated paths below `/watch/`."""
        info = self._info
        many = f"watch individual changes to a list of {info.kind}; deprecated: list with the parameter 'watch'"
        single = f"watch changes to an object of kind {info.kind}; deprecated: list with 'watch' and 'fieldSelector'"
        if info.namespaced:
            yield self._watch(info.path(), "ListForAllNamespaces", many, "watchlist")
        yield self._watch(info.path(namespace), "List", many, "watchlist")
        yield self._watch(info.path(namespace, "{name}"), "", single, "watch")

    def _watch(self, path: str, suffix: str, text: str, action: str) -> Operation:
        root = self._info.path().removesuffix(self._info.plural)
        base = self._operation("watch", f"{root}watch/{path.removeprefix(root)}", suffix, text)
        options = (*base.parameters, *parameters.LIST)
        responses = {200: f"{META}WatchEvent"}
        return replace(base, parameters=options, responses=responses, produces=WATCH_MEDIA_TYPES, action=action)


def _with_article(kind: str) -> str:
    """`a Pod`, `an Event`, `Endpoints`."""
    if kind.endswith("s") and not kind.endswith("ss"):
        return kind
    return f"{'an' if kind[:1] in 'AEIOU' else 'a'} {kind}"
