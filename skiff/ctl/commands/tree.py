"""`tree`: shows an object's owners and everything it owns, down to the pods."""

import asyncio
import re
from typing import Any

import click

from apimachinery.errors import StatusError
from kinds.parts import ages
from skiff.ctl.options import command
from skiff.ctl.printing.columns import show
from skiff.ctl.session import Session
from skiff.ctl.targets import known, listed, resolve

#: What objects of built-in kinds own.
_USUAL = ("replicasets", "pods", "jobs", "controllerrevisions", "endpointslices", "persistentvolumeclaims")
#: Kinds that nobody owns, or that are deprecated in favour of others that are shown.
_LEFT_OUT = ("events", "endpoints")


@command("tree", "words")
@click.option("--all", "every", is_flag=True, help="Look for all kinds, also below built-in ones.")
async def tree_command(session: Session, words: tuple[str, ...], every: bool) -> None:
    """Show an object with its owners and everything it owns.

    \b
    skiffctl tree deploy/hello
    """
    for target in await resolve(session, words):
        for obj in await listed(session, target):
            place = obj["metadata"].get("namespace", "")
            top = await _top(session, obj)
            # An operator's objects may own any.
            every = every or re.search(r"\.(?!k8s\.io/).*/", top["apiVersion"]) is not None
            rows = drawn(top, await _below(session, place, every), session.now(), obj["metadata"]["uid"])
            show([["NAME", "READY", "STATUS", "AGE"], *rows])


async def _top(session: Session, obj: dict[str, Any]) -> dict[str, Any]:
    """The topmost owner."""
    catalog = await session.catalog()
    while owner := next((one for one in obj["metadata"].get("ownerReferences") or () if one.get("controller")), None):
        type_ = catalog.of_kind(owner["apiVersion"], owner["kind"])
        namespace = obj["metadata"].get("namespace", "") if type_.namespaced else ""
        try:
            obj = await session.client.get(type_.path(namespace, owner["name"]))
        except StatusError:
            break
    return obj


async def _below(session: Session, namespace: str, every: bool) -> list[dict[str, Any]]:
    """The objects of a namespace that others may own. What cannot be watched, such as metrics, is none."""
    types = [
        one
        for one in (await session.catalog()).types
        if one.preferred and "watch" in one.verbs and (one.namespaced or not namespace)
        if (one.plural not in _LEFT_OUT if every else one.plural in _USUAL)
    ]
    found: list[dict[str, Any]] = []
    for some in (types[start : start + 8] for start in range(0, len(types), 8)):
        for objects in await asyncio.gather(*(known(session, one.group_resource, namespace) for one in some)):
            found += objects or ()  # None: reading it is forbidden, or its server is down
    return found


def drawn(top: dict[str, Any], objects: list[dict[str, Any]], now: float, marked: str = "") -> list[list[str]]:
    """One row for each object below `top`; `marked` is the requested one."""
    children: dict[str, dict[str, dict[str, Any]]] = {}
    for obj in objects:
        for owner in obj["metadata"].get("ownerReferences") or ():
            children.setdefault(owner["uid"], {})[obj["metadata"]["uid"]] = obj
    rows: list[list[str]] = []

    def draw(obj: dict[str, Any], start: str, below: str) -> None:
        metadata = obj["metadata"]
        mark = " *" if metadata["uid"] == marked and start else ""
        rows.append([f"{start}{obj['kind']}/{metadata['name']}{mark}", *_state(obj), ages.of(obj, now)])
        under = [*children.get(metadata["uid"], {}).values()]
        under.sort(key=lambda one: (one["kind"], one["metadata"]["name"]))
        for number, one in enumerate(under, 1):
            last = number == len(under)
            draw(one, below + ("└─" if last else "├─"), below + ("  " if last else "│ "))

    draw(top, "", "")
    return rows


def _state(obj: dict[str, Any]) -> list[str]:
    status = obj.get("status") or {}
    if not isinstance(status, dict):
        return ["-", ""]
    if "replicas" in (obj.get("spec") or {}):
        return [f"{status.get('readyReplicas', 0)}/{obj['spec']['replicas']}", ""]
    ready = next((one for one in status.get("conditions") or () if one.get("type") in ("Ready", "Available")), None)
    return [str(ready["status"]) if ready else "-", str(status.get("phase") or "")]
