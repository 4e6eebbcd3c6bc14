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
from skiff.ctl.owners import controller_of
from skiff.ctl.printing.columns import show
from skiff.ctl.session import Session
from skiff.ctl.targets import list_if_allowed, list_objects, resolve

#: The resources that built-in kinds own.
_USUAL = ("replicasets", "pods", "jobs", "controllerrevisions", "endpointslices", "persistentvolumeclaims")
#: Kinds that nobody owns, or that are deprecated in favour of others that are shown.
_LEFT_OUT = ("events", "endpoints")
#: Objects by the uid of their owner, and by their own.
Children = dict[str, dict[str, Obj]]


@command("tree", "words")
@click.option("--all", "every", is_flag=True, help="Search all resource types for dependents.")
async def tree_command(session: Session, words: tuple[str, ...], every: bool) -> None:
    """Show an object with its owners and everything it owns.

    \b
    skiffctl tree deploy/hello
    """
    asked = {
        one["metadata"]["uid"]: one for at in await resolve(session, words) for one in await list_objects(session, at)
    }
    read, below = dict(asked), dict[tuple[str, bool], Children]()
    tops = [(await _top(session, one, read), one["metadata"].get("namespace", "")) for one in asked.values()]
    for top, place in {(top["metadata"]["uid"], place): (top, place) for top, place in tops}.values():
        # A custom resource may own objects of any type.
        where = place, every or re.search(r"\.(?!k8s\.io/).*/", top["apiVersion"]) is not None
        if where not in below:
            below[where] = await _below(session, *where)
        show([["NAME", "READY", "STATUS", "AGE"], *drawn(top, below[where], session.now(), asked)])


async def _top(session: Session, obj: Obj, read: dict[str, Obj]) -> Obj:
    """Returns the topmost readable owner. `cache` holds owners by UID."""
    catalog, passed = await session.catalog(), set()
    with suppress(StatusError, UnknownResourceError):
        while (owner := controller_of(obj)) and (uid := owner["uid"]) not in passed:  # owners may form a circle
            passed.add(uid)
            type_, place = catalog.of_kind(owner["apiVersion"], owner["kind"]), obj["metadata"].get("namespace", "")
            obj = read[uid] = read.get(uid) or await session.client.get(type_.path(place, owner["name"]))
    return obj


async def _below(session: Session, namespace: str, every: bool) -> Children:
    """Indexes a namespace's objects by owner UID. Skips resources that cannot be watched, such as metrics."""
    types = [
        one
        for one in (await session.catalog()).types
        if one.preferred and "watch" in one.verbs and (one.namespaced or not namespace)
        if (one.plural not in _LEFT_OUT if every else one.plural in _USUAL)
    ]
    children: Children = {}
    for some in (types[start : start + 8] for start in range(0, len(types), 8)):
        for objects in await asyncio.gather(*(list_if_allowed(session, one.group_resource, namespace) for one in some)):
            for obj in objects or ():  # None: reading it is forbidden, or its server is down
                for owner in obj["metadata"].get("ownerReferences") or ():
                    children.setdefault(owner["uid"], {})[obj["metadata"]["uid"]] = obj
    return children


def drawn(top: Obj, children: Children, now: float, marked: Container[str]) -> list[list[str]]:
    """Returns a table row for `root` and each dependent. `marked` holds the UIDs of the requested objects."""
    rows: list[list[str]] = []

    def draw(obj: Obj, start: str, below: str, *above: str) -> None:
        metadata = obj["metadata"]
        mark = " *" if metadata["uid"] in marked and start else ""
        rows.append([f"{start}{obj['kind']}/{metadata['name']}{mark}", *_state(obj), ages.of(obj, now)])
        under = [one for uid, one in children.get(metadata["uid"], {}).items() if uid not in above]
        under.sort(key=lambda one: (one["kind"], one["metadata"]["name"]))
        for number, one in enumerate(under, 1):
            last = number == len(under)
            draw(one, below + ("└─" if last else "├─"), below + ("  " if last else "│ "), *above, metadata["uid"])

    draw(top, "", "")
    return rows


def _state(obj: Obj) -> list[str]:
    status = obj.get("status") or {}
    if not isinstance(status, dict):
        return ["-", ""]
    if "replicas" in (obj.get("spec") or {}):
        return [f"{status.get('readyReplicas', 0)}/{obj['spec']['replicas']}", ""]
    ready = next((one for one in status.get("conditions") or () if one.get("type") in ("Ready", "Available")), None)
    return [str(ready["status"]) if ready else "-", str(status.get("phase") or "")]
