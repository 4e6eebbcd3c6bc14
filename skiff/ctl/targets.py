"""Resolves command arguments such as `pods,svc`, `pod/x` or -f files to objects, and lists, watches and patches
them.
"""

import json
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

import click
import httpx
import msgspec

from apimachinery import Obj
from apimachinery.errors import StatusError, tolerate
from kubeclient.discovery import Resource
from kubeclient.rest import JSON_PATCH, MERGE, STRATEGIC, error_from_response
from kubeclient.rest_mapper import RESTMapper
from skiff.ctl.failures import CommandError
from skiff.ctl.manifests import load
from skiff.ctl.session import Session

CHUNK = 500
_PAUSE = 0.5
#: Status codes of a busy or restarting server, or of a proxy in front of it.
_TRANSIENT_CODES = (429, 502, 503, 504)


@dataclass(frozen=True, slots=True)
class ObjectTarget:
    """A reference to an object, or to a whole resource if `name` is empty. `namespace` is empty for all namespaces or
    cluster scope.
    """

    type: Resource
    namespace: str
    name: str = ""
    #: The object, if it was found by a list.
    seen: Obj | None = field(default=None, compare=False)

    @property
    def path(self) -> str:
        return self.type.path(self.namespace, self.name)

    def __str__(self) -> str:
        return f"{self.type.prefix}/{self.name}"

    def below(self, subresource: str) -> "ObjectTarget":
        """Returns the target for a subresource, or this target if `subresource` is empty."""
        return replace(self, name=f"{self.name}/{subresource}", seen=None) if subresource else self


def parse(words: Sequence[str], catalog: RESTMapper, namespace: str, default_type: str = "") -> list[ObjectTarget]:
    """Parses `TYPE NAME…` or `TYPE/NAME…` arguments into targets. Raises `CommandError` for bad syntax,
    `UnknownResourceError` for an unknown type.
    """
    if not all(words):
        raise CommandError("resource name may not be empty")
    if not words:
        raise CommandError(
            "You must specify the type of resource to get. See 'skiffctl api-resources' for the supported types."
        )

    def target(type_: Resource, name: str = "") -> ObjectTarget:
        return ObjectTarget(type_, namespace if type_.namespaced else "", name)

    if default_type:
        words = [word if "/" in word else f"{default_type}/{word}" for word in words]
    if any("/" in word for word in words):
        found = []
        for word in words:
            kind, slash, name = word.partition("/")
            if not slash:
                raise CommandError(
                    f"there is no need to specify a resource type as a separate argument when passing "
                    f"arguments in resource/name form (e.g. 'skiffctl get resource/<name>' instead of "
                    f"'skiffctl get resource resource/<name>'): {word}"
                )
            if not name or "/" in name:
                raise CommandError("arguments in resource/name form must have a single resource and name")
            found += [target(catalog.find(one), name) for one in kind.split(",")]
        return found
    types = [type_ for word in words[0].split(",") for type_ in catalog.category(word) or [catalog.find(word)]]
    return [target(type_, name) for type_ in types for name in words[1:] or [""]]


async def resolve(session: Session, words: Sequence[str], *, everywhere: bool = False) -> list[ObjectTarget]:
    return parse(words, await session.catalog(), "" if everywhere else session.namespace)


async def list_objects(
    session: Session, target: ObjectTarget, selector: str = "", field_selector: str = ""
) -> list[Obj]:
    """The objects of a target, each with its apiVersion and kind; raises StatusError for a missing one."""
    if target.name:
        return [await session.client.get(target.path)]
    every = pages(session, target.path, query(selector, field_selector), {})
    return [item async for page in every for item in items_of(page, target.type)]


async def pages(
    session: Session, path: str, params: dict[str, str], state: dict[str, str], accept: str = "application/json"
) -> AsyncIterator[Obj]:
    """Yields the pages of a list. `state` selects a past resourceVersion; the continue token replaces it after the
    first page.
    """
    while True:
        yield (page := msgspec.json.decode(await session.client.get_bytes(path, params | state, accept)))
        if not (more := (page.get("metadata") or {}).get("continue")):
            return
        state = {"continue": more}


def items_of(listing: Obj, type_: Resource) -> list[Obj]:
    return [{"apiVersion": type_.api_version, "kind": type_.kind, **item} for item in listing.get("items") or ()]


async def of_type(session: Session, word: str, place: str = "", name: str = "") -> ObjectTarget:
    type_ = (await session.catalog()).find(word)
    return ObjectTarget(type_, place if type_.namespaced else "", name)


async def list_if_allowed(
    session: Session, word: str, place: str = "", name: str = "", labels: str = "", fields: str = ""
) -> list[Obj] | None:
    """Lists objects. Returns an empty list if none exist, and None if the user may not read them."""
    target = await of_type(session, word, place, name)
    try:
        return await list_objects(session, target, labels, fields)
    except StatusError as error:
        return [] if error.code == 404 else None


async def events_of(session: Session, obj: Obj, fields: str = "") -> list[Obj] | None:
    metadata = obj["metadata"]
    # In events about nodes the uid is the node's name.
    uid = "" if obj["kind"] == "Node" else f",involvedObject.uid={metadata.get('uid', '')}"
    about = f"involvedObject.name={metadata['name']},involvedObject.kind={obj['kind']}{uid}{fields}"
    return await list_if_allowed(session, "events", metadata.get("namespace", ""), fields=about)


def query(selector: str = "", field_selector: str = "") -> dict[str, str]:
    params = {"limit": str(CHUNK), "labelSelector": selector, "fieldSelector": field_selector}
    return {name: value for name, value in params.items() if value}


def lasting(dry_run: str, manager: str = "", validation: str = "") -> dict[str, str]:
    """Returns the dryRun, fieldManager and fieldValidation query parameters of a write."""
    params = {"dryRun": "All" if dry_run == "server" else "", "fieldManager": manager, "fieldValidation": validation}
    return {name: value for name, value in params.items() if value}


def delete_options(given: Mapping[str, Any]) -> Obj:
    """The options of a deletion, from --cascade and --grace-period."""
    options = {"kind": "DeleteOptions", "apiVersion": "v1", "propagationPolicy": given["cascade"]}
    return options | ({"gracePeriodSeconds": given["grace_period"]} if given["grace_period"] >= 0 else {})


async def patch_object(
    session: Session, target: ObjectTarget, before: Obj, patch: Any, given: Mapping[str, Any], kind: str = MERGE
) -> Obj:
    """Patches an object and returns the result; computed locally with --dry-run=client or --local."""
    if given["dry_run"] != "client" and not given.get("local"):
        manager = given.get("field_manager") or "-".join(click.get_current_context().command_path.split()[:2])
        params = lasting(given["dry_run"], manager, given.get("validate", ""))
        return await session.client.patch(target.path, patch, kind, params)
    from apimachinery.patch import json_patch, merge_patch, strategic

    if kind == JSON_PATCH:
        return dict(json_patch.apply(before, patch))
    return strategic.apply(before, patch, target.type) if kind == STRATEGIC else dict(merge_patch.apply(before, patch))


def for_creation(obj: Obj) -> Obj:
    """Returns the object without the resourceVersion of an exported manifest, which servers reject on create."""
    metadata = {key: value for key, value in (obj.get("metadata") or {}).items() if key != "resourceVersion"}
    return {**obj, "metadata": metadata}


async def at(session: Session, obj: Obj, is_new: bool = False) -> ObjectTarget:
    """Returns the target that a manifest refers to. Unless `is_new`, raises `CommandError` if it has no name, which
    would select all objects of its type.
    """
    type_ = (await session.catalog()).of_kind(str(obj.get("apiVersion") or ""), str(obj.get("kind") or ""))
    metadata = obj.get("metadata") or {}
    own, wanted = type_.namespaced and metadata.get("namespace"), session.flags.namespace
    if own and wanted and own != wanted:
        raise CommandError(
            f'the namespace from the provided object "{own}" does not match the namespace "{wanted}". You must pass '
            f"'--namespace={own}' to perform this operation."
        )
    if not metadata.get("name") and not is_new:
        raise CommandError(f"a {type_.kind} has no metadata.name; generateName only works with `create`")
    place = (own or session.namespace) if type_.namespaced else ""
    return ObjectTarget(type_, place, str(metadata.get("name") or ""))


def manifests(session: Session, given: Mapping[str, Any], may_be_none: bool = False) -> list[tuple[str, Obj]]:
    """Loads the manifests given by -f or -k, reporting and skipping invalid documents."""
    selector = given.get("selector", "")
    return load(given["filename"], given["recursive"], given["kustomize"], selector, session.failures, may_be_none)


async def resolve_targets(session: Session, given: Mapping[str, Any], may_be_none: bool = False) -> list[ObjectTarget]:
    """Returns the targets named by manifests or arguments. A target without a name means all objects of its type."""
    if given.get("filename") or given.get("kustomize"):
        if given.get("words"):
            raise CommandError(f"cannot combine files and names: {given['words'][0]}; each file needs its own -f")
        found = []
        for place, obj in manifests(session, given, may_be_none):
            with session.failures.at(place):
                found.append(await at(session, obj))
        return found
    found = await resolve(session, given["words"], everywhere=given.get("everywhere", False))
    if any(one.name for one in found) and any(map(given.get, ("selector", "field_selector", "all_"))):
        raise CommandError("name cannot be provided when a selector is specified")
    return found


async def select_targets(session: Session, given: Mapping[str, Any], may_be_none: bool = False) -> list[ObjectTarget]:
    """The objects by name, file, label, or all. Raises CommandError if none of these is given."""
    found = await resolve_targets(session, given, may_be_none)
    if given.get("filename") or given.get("kustomize") or any(one.name for one in found):
        return found
    selectors = given.get("selector", ""), given.get("field_selector", "")
    if not (any(selectors) or given.get("all_") or given.get("list_")):
        raise CommandError("resource(s) were provided, but no name was specified")
    targets = [
        ObjectTarget(one.type, obj["metadata"].get("namespace", ""), obj["metadata"]["name"], obj)
        for one in found
        for obj in await list_objects(session, one, *selectors)
    ]
    if not targets and not may_be_none:
        raise CommandError("no objects passed to " + str(click.get_current_context().info_name))
    return targets


async def fetch_selected(session: Session, given: Mapping[str, Any]) -> AsyncIterator[tuple[ObjectTarget, Obj]]:
    """Yields the selected objects, or their --subresource, from the server; with --local, from the files."""
    if not given.get("local"):
        for one in await select_targets(session, given, may_be_none=True):
            target = one.below(given.get("subresource", ""))
            with session.failures:  # only of this request: the caller's errors do not come here
                yield target, target.seen or await session.client.get(target.path)
        return
    if not given["filename"] and not given["kustomize"]:
        raise CommandError("--local requires -f or -k")
    for _, obj in manifests(session, given):
        group, _, version = obj["apiVersion"].rpartition("/")
        type_ = Resource(group, version, "", obj["kind"], False, ())
        yield ObjectTarget(type_, "", obj["metadata"].get("name", "")), obj


async def watch_after_list(
    session: Session, path: str, params: dict[str, str], listing: Obj, accept: str = "application/json"
) -> AsyncIterator[tuple[str, Obj]]:
    """Yields (event type, object) for each change after a list. Raises StatusError 410 if the resourceVersion has
    expired.
    """
    version = listing["metadata"]["resourceVersion"]
    while True:
        async for event in session.client.watch(path, {**params, "resourceVersion": version}, accept):
            last = obj = json.loads(event.object)
            if event.type == "ERROR":
                raise error_from_response(int(obj.get("code") or 500), event.object)
            if obj.get("kind") == "Table":
                last = (obj.get("rows") or [{}])[-1].get("object") or obj
            version = (last.get("metadata") or {}).get("resourceVersion") or version
            if event.type != "BOOKMARK":
                yield event.type, obj


async def versions(session: Session, target: ObjectTarget) -> AsyncIterator[Obj | None]:
    """Each state of an object from now on; None when it does not exist. Reconnects as often as necessary."""
    collection = target.type.path(target.namespace)
    params = {"fieldSelector": f"metadata.name={target.name}"}
    while True:
        listing = None
        try:
            listing = await session.client.get(collection, params)
            yield next(iter(items_of(listing, target.type)), None)
            async for kind, obj in watch_after_list(session, collection, params, listing):
                yield None if kind == "DELETED" else obj
        except (httpx.TransportError, StatusError) as error:
            if isinstance(error, StatusError) and error.code not in _TRANSIENT_CODES and listing is None:
                raise  # a user who may list but not watch falls back to polling
            await session.clock.sleep(_PAUSE)


async def wait_for_deletion(session: Session, target: ObjectTarget, uid: str = "") -> None:
    """Returns when the object is gone, or was replaced by a new one of the same name."""
    with tolerate(403, 404, 405):  # a user who may delete but not read it cannot wait; 404: its kind is gone, too
        async for obj in versions(session, target):
            if obj is None or (uid and obj["metadata"].get("uid") != uid):
                return
