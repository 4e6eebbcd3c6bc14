"""The operations of a resource, in a form from which both dialects of OpenAPI are written.

Client libraries are generated from these documents, so identifiers, tags, actions and parameters are upstream's.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from apimachinery.resources import ResourceInfo, SubresourceInfo
from apiserver.openapi import parameters
from apiserver.openapi.parameters import Parameter

ANYTHING = ("*/*",)
JSON, YAML, PROTOBUF = "application/json", "application/yaml", "application/vnd.kubernetes.protobuf"
OBJECTS = (JSON, YAML, PROTOBUF)
STREAMS = (*OBJECTS, f"{JSON};stream=watch", f"{PROTOBUF};stream=watch")
_PATCHES = ("application/json-patch+json", "application/merge-patch+json", "application/strategic-merge-patch+json")
_APPLY = "application/apply-patch+yaml"
META = "io.k8s.apimachinery.pkg.apis.meta.v1."
STATUS, PATCH, DELETE_OPTIONS = f"{META}Status", f"{META}Patch", f"{META}DeleteOptions"
#: The response is plain text, not an object.
TEXT = "string"
_ITEM_VERBS = ("get", "update", "patch", "delete")
_METHODS = {"get": "get", "list": "get", "watch": "get", "create": "post", "update": "put", "patch": "patch"}
_METHODS |= {"delete": "delete", "deletecollection": "delete"}
_WORDS = {"get": "read", "update": "replace"}
_CODES = {"create": (200, 201, 202), "update": (200, 201), "patch": (200, 201), "delete": (200, 202)}
_ACTIONS = {"create": "post", "update": "put"}
#: The methods that a proxy forwards, and those that open any other connection.
_PROXIED, _CONNECTING = ("get", "put", "post", "delete", "options", "head", "patch"), ("get", "post")
_OPTIONS = {
    "get": (),
    "list": parameters.LIST,
    "create": parameters.CREATE,
    "update": parameters.CREATE,
    "patch": parameters.PATCH,
    "delete": parameters.DELETE,
    "deletecollection": (*parameters.DELETE, *(one for one in parameters.LIST if one.name not in parameters.WATCHING)),
}

Kind = tuple[str, str, str]
#: Group, version and kind -> name of the schema.
Names = Mapping[Kind, str]


@dataclass(frozen=True, slots=True)
class Operation:
    path: str
    method: str
    identifier: str
    description: str
    tag: str
    #: Status code -> name of the schema, or TEXT.
    answers: Mapping[int, str]
    parameters: tuple[Parameter, ...] = ()
    body: str = ""
    body_needed: bool = True
    takes: tuple[str, ...] = ANYTHING
    gives: tuple[str, ...] = OBJECTS
    action: str = ""
    gvk: Kind | None = None


def joined(text: str, capital: bool) -> str:
    """Joins words in camel case: `flowcontrol.apiserver` -> `FlowcontrolApiserver`."""
    found = ""
    for position, char in enumerate(text):
        if char.isalpha() or char == "_" or (position and char.isdigit()):
            found += char.upper() if capital else char
            capital = False
        else:
            capital = True
    return found


def place_of(group: str, version: str = "") -> tuple[str, str]:
    """Returns how a group or group version is spelled in OpenAPI operationIds and in tags."""
    group = (group or "core").removesuffix(".k8s.io")
    tag = joined(group, False) + (f"_{joined(version, False)}" if version else "")
    return joined(group, True) + joined(version, True), tag


class ResourceOperations:
    """Describes all operations of a resource."""

    def __init__(self, info: ResourceInfo, names: Names) -> None:
        self._info = info
        self._names = names
        self._place, self._tag = place_of(info.group, info.version)
        self._own = (info.group, info.version, info.kind)

    def operations(self) -> Iterator[Operation]:
        info = self._info
        inside = "{namespace}" if info.namespaced else ""
        if info.namespaced and "list" in info.verbs:
            yield self._collection("list", info.path(), "ForAllNamespaces")
        for verb in ("list", "create", "deletecollection"):
            if verb in info.verbs:
                yield self._collection(verb, info.path(inside))
        item = info.path(inside, "{name}")
        for verb in _ITEM_VERBS:
            if verb in info.verbs:
                yield self._item(verb, item, SubresourceInfo("", info.kind, info.group, info.version, ()))
        for one in info.subresources:
            yield from self._subresource(one, f"{item}/{one.name}")
        if "watch" in info.verbs and info.custom is None:
            yield from self._watches(inside)

    def _operation(self, verb: str, path: str, rest: str, description: str, kind: Kind | None = None) -> Operation:
        """Builds an operation without body or responses. `suffix` follows the kind in its operationId."""
        names = tuple(one for one in ("namespace", "name", "path") if f"{{{one}}}" in path)
        scope = "Namespaced" if self._info.namespaced and not rest.endswith("ForAllNamespaces") else ""
        word, more = ("delete", "Collection") if verb == "deletecollection" else (_WORDS.get(verb, verb), "")
        gvk = kind or self._own
        described = {
            "namespace": "the object's namespace",
            "name": f"name of the {gvk[2]}",
            "path": "path of the resource",
        }
        return Operation(
            path=path,
            method=_METHODS.get(verb, "get"),
            identifier=f"{word}{self._place}{more}{scope}{self._info.kind}{rest}",
            description=description,
            tag=self._tag,
            answers={},
            parameters=(parameters.PRETTY, *(Parameter(one, TEXT, described[one], "path") for one in names)),
            action=_ACTIONS.get(verb, verb),
            gvk=gvk if self._info.custom is None else self._own,
        )

    def _collection(self, verb: str, path: str, rest: str = "") -> Operation:
        info = self._info
        text = {
            "list": f"list {'or watch ' if 'watch' in info.verbs else ''}objects of kind {info.kind}",
            "create": f"create {_one(info.kind)}",
            "deletecollection": f"delete collection of {info.kind}",
        }[verb]
        plain = self._operation(verb, path, rest, text)
        if verb == "create":
            return self._full(plain, verb, self._names[self._own])
        response_schema = (
            STATUS if verb == "deletecollection" else self._names[info.group, info.version, info.list_kind]
        )
        operation = self._full(plain, verb, response_schema)
        return replace(operation, gives=STREAMS) if verb == "list" and info.custom is None else operation

    def _item(self, verb: str, path: str, one: SubresourceInfo) -> Operation:
        """Builds the operation for an object, or for `subresource` if that has a name."""
        info, kind = self._info, (one.group, one.version, one.kind)
        part = f"{one.name} of " if one.name else ""
        text = {
            "get": f"read {part}the specified {info.kind}",
            "create": f"create {part}{_one(info.kind)}",
            "update": f"replace {part}the specified {info.kind}",
            "patch": f"partially update {part}the specified {info.kind}",
            "delete": f"delete {part}{_one(info.kind)}",
        }[verb]
        plain = self._operation(verb, path, one.name.capitalize(), text, kind)
        if one.name == "log":
            operation = replace(plain, answers={200: TEXT}, gives=("text/plain", *OBJECTS))
            return replace(operation, parameters=(*plain.parameters, *parameters.LOG))
        response_schema = self._names[kind]
        # Upstream documents a Status for namespaces too, although DELETE returns the terminating Namespace.
        if verb == "delete" and (info.group_resource == "namespaces" or not info.strategy.returned_when_deleted):
            response_schema = STATUS
        return self._full(plain, verb, response_schema)

    def _full(self, plain: Operation, verb: str, answer: str) -> Operation:
        """Adds the parameters, the body and the responses of `verb`."""
        custom = self._info.custom is not None
        options, bodies = _OPTIONS[verb], {"patch": PATCH, "delete": DELETE_OPTIONS, "deletecollection": DELETE_OPTIONS}
        body = bodies.get(verb, answer if verb in ("create", "update") else "")
        codes = _CODES.get(verb, (200,))
        takes: tuple[str, ...] = ANYTHING
        if custom:
            options = {"get": parameters.GET, "deletecollection": parameters.LIST}.get(verb, options)
            body = "" if verb == "deletecollection" else body
            codes = (200,) if verb == "patch" else codes
            takes = (JSON, YAML)
        if verb == "patch":
            takes = (*(_PATCHES[:2] if custom else _PATCHES), _APPLY)
        return replace(
            plain,
            parameters=(*plain.parameters, *options),
            body=body,
            body_needed=body != DELETE_OPTIONS,
            answers=dict.fromkeys(codes, answer),
            takes=takes,
            gives=(JSON, YAML) if custom else OBJECTS,
        )

    def _subresource(self, one: SubresourceInfo, path: str) -> Iterator[Operation]:
        if one.kind not in parameters.CONNECT:
            for verb in ("get", "create", "update", "patch", "delete"):
                if verb in one.verbs:
                    yield self._item(verb, path, one)
            return
        methods = _PROXIED if one.name == "proxy" else _CONNECTING
        for whole, rest in ((path, ""), *(((f"{path}/{{path}}", "WithPath"),) if one.name == "proxy" else ())):
            for method in methods:
                yield self._connection(one, method, whole, rest)

    def _connection(self, one: SubresourceInfo, method: str, path: str, rest: str) -> Operation:
        info = self._info
        scope = "Namespaced" if info.namespaced else ""
        text = f"connect {method.upper()} requests to {one.name} of {info.kind}"
        plain = self._operation("connect", path, "", text, (one.group, one.version, one.kind))
        return replace(
            plain,
            method=method,
            identifier=f"connect{self._place}{method.capitalize()}{scope}{info.kind}{one.name.capitalize()}{rest}",
            parameters=(*plain.parameters[1:], *parameters.CONNECT[one.kind]),
            answers={200: TEXT},
            gives=ANYTHING,
        )

    def _watches(self, inside: str) -> Iterator[Operation]:
        """The deprecated paths below `/watch/`."""
        info = self._info
        many = f"watch individual changes to a list of {info.kind}; deprecated: list with the parameter 'watch'"
        single = f"watch changes to an object of kind {info.kind}; deprecated: list with 'watch' and 'fieldSelector'"
        if info.namespaced:
            yield self._watch(info.path(), "ListForAllNamespaces", many, "watchlist")
        yield self._watch(info.path(inside), "List", many, "watchlist")
        yield self._watch(info.path(inside, "{name}"), "", single, "watch")

    def _watch(self, path: str, rest: str, text: str, action: str) -> Operation:
        root = self._info.path().removesuffix(self._info.plural)
        plain = self._operation("watch", f"{root}watch/{path.removeprefix(root)}", rest, text)
        options, answers = (*plain.parameters, *parameters.LIST), {200: f"{META}WatchEvent"}
        return replace(plain, parameters=options, answers=answers, gives=STREAMS, action=action)


def _one(kind: str) -> str:
    """`a Pod`, `an Event`, `Endpoints`."""
    if kind.endswith("s") and not kind.endswith("ss"):
        return kind
    return f"{'an' if kind[:1] in 'AEIOU' else 'a'} {kind}"
