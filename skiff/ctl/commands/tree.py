"""`tree`: shows an object's owners and everything it owns, down to the pods."""

import asyncio
import re
from collections.abc import Container
from contextlib import suppress

import click

from apimachinery import Obj
from apimachinery.errors import StatusError
from kinds.parts import ages
from kubeclient.rest_mapper import UnknownResourceError
from skiff.ctl.options import command
from skiff.ctl.owner_references import controller_of
from skiff.ctl.printing.columns import print_table
from skiff.ctl.session import Session
from skiff.ctl.targets import list_if_allowed, list_objects, resolve

#: The resources that built-in kinds own.
_COMMON_DEPENDENTS = ("replicasets", "pods", "jobs", "controllerrevisions", "endpointslices", "persistentvolumeclaims")
#: Kinds that nobody owns, or that are deprecated in favour of others that are shown.
_SKIPPED_RESOURCES = ("events", "endpoints")
#: Objects by the uid of their owner, and by their own.
Children = dict[str, dict[str, Obj]]


@command("tree", "words")
@click.option("--all", "every", is_flag=True, help="Search all resource types for dependents.")
async def tree_command(session: Session, words: tuple[str, ...], every: bool) -> None:
    """Show an object with its owners and everything it owns.

    \b
    skiffctl tree deploy/hello
    """
    requested = {
        item["metadata"]["uid"]: item
        for target in await resolve(session, words)
        for item in await list_objects(session, target)
    }
    cache = dict(requested)
    children_by_scope = dict[tuple[str, bool], Children]()
    roots = [
        (await _find_root_owner(session, item, cache), item["metadata"].get("namespace", ""))
        for item in requested.values()
    ]
    for root, namespace in {
        (root["metadata"]["uid"], namespace): (root, namespace) for root, namespace in roots
    }.values():
        # A custom resource may own objects of any type.
        scope = namespace, every or re.search(r"\.(?!k8s\.io/).*/", root["apiVersion"]) is not None
        if scope not in children_by_scope:
            children_by_scope[scope] = await _index_dependents(session, *scope)
        print_table(
            [["NAME", "READY", "STATUS", "AGE"], *render_tree(root, children_by_scope[scope], session.now(), requested)]
        )


async def _find_root_owner(session: Session, obj: Obj, cache: dict[str, Obj]) -> Obj:
    """Returns the topmost readable owner. `cache` holds owners by UID."""
    catalog, visited = await session.rest_mapper(), set()
    with suppress(StatusError, UnknownResourceError):
        while (owner := controller_of(obj)) and (uid := owner["uid"]) not in visited:  # owners may form a circle
            visited.add(uid)
            type_, namespace = (
                catalog.for_kind(owner["apiVersion"], owner["kind"]),
                obj["metadata"].get("namespace", ""),
            )
            obj = cache[uid] = cache.get(uid) or await session.client.get(type_.path(namespace, owner["name"]))
    return obj


async def _index_dependents(session: Session, namespace: str, all_types: bool) -> Children:
    """Indexes a namespace's objects by owner UID. Skips resources that cannot be watched, such as metrics."""
    types = [
        item
        for item in (await session.rest_mapper()).types
        if item.preferred and "watch" in item.verbs and (item.namespaced or not namespace)
        if (item.plural not in _SKIPPED_RESOURCES if all_types else item.plural in _COMMON_DEPENDENTS)
    ]
    children: Children = {}
    for batch in (types[start : start + 8] for start in range(0, len(types), 8)):
        for objects in await asyncio.gather(
            *(list_if_allowed(session, item.group_resource, namespace) for item in batch)
        ):
            for obj in objects or ():  # None: reading it is forbidden, or its server is down
                for owner in obj["metadata"].get("ownerReferences") or ():
                    children.setdefault(owner["uid"], {})[obj["metadata"]["uid"]] = obj
    return children


def render_tree(root: Obj, children: Children, now: float, marked: Container[str]) -> list[list[str]]:
    """Returns a table row for `root` and each dependent. `marked` holds the UIDs of the requested objects."""
    rows: list[list[str]] = []

    def draw(obj: Obj, prefix: str, child_prefix: str, *ancestors: str) -> None:
        metadata = obj["metadata"]
        mark = " *" if metadata["uid"] in marked and prefix else ""
        rows.append([f"{prefix}{obj['kind']}/{metadata['name']}{mark}", *_state(obj), ages.object_age(obj, now)])
        dependents = [item for uid, item in children.get(metadata["uid"], {}).items() if uid not in ancestors]
        dependents.sort(key=lambda item: (item["kind"], item["metadata"]["name"]))
        for number, item in enumerate(dependents, 1):
            last = number == len(dependents)
            draw(
                item,
                child_prefix + ("└─" if last else "├─"),
                child_prefix + ("  " if last else "│ "),
                *ancestors,
                metadata["uid"],
            )

    draw(root, "", "")
    return rows


def _state(obj: Obj) -> list[str]:
    status = obj.get("status") or {}
    if not isinstance(status, dict):
        return ["-", ""]
    if "replicas" in (obj.get("spec") or {}):
        return [f"{status.get('readyReplicas', 0)}/{obj['spec']['replicas']}", ""]
    ready = next((item for item in status.get("conditions") or () if item.get("type") in ("Ready", "Available")), None)
    return [str(ready["status"]) if ready else "-", str(status.get("phase") or "")]
