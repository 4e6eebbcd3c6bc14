"""`describe`: objects in detail, with their events."""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any

import click

from apimachinery import Obj
from apimachinery.errors import StatusError
from skiff.ctl.describe import basics, node, pod, workloads
from skiff.ctl.describe.sections import RelatedObjects
from skiff.ctl.options import command
from skiff.ctl.pods import selector_of
from skiff.ctl.printing.columns import aligned
from skiff.ctl.session import Session
from skiff.ctl.targets import ObjectTarget, events_of, list_if_allowed, list_objects, resolve_targets

Describer = Callable[[dict[str, Any], RelatedObjects], list[str]]

_GROUPS = ("", "apps", "batch")
_WORKLOADS = ("Deployment", "ReplicaSet", "DaemonSet", "StatefulSet", "ReplicationController", "Job")
_KINDS: dict[str, Describer] = {
    "Pod": pod.lines,
    "Node": node.lines,
    **dict.fromkeys(_WORKLOADS, workloads.workload),
    "Service": basics.service,
    "Namespace": basics.namespace,
    "Secret": basics.secret,
    "ConfigMap": basics.config_map,
}


def describer(kind: str, group: str) -> Describer:
    return _KINDS.get(kind, basics.generic) if group in _GROUPS else basics.generic


@command("describe", "words files selector everywhere")
@click.option("--show-events/--no-show-events", default=True, help="Show each object's events.")
@click.option("--chunk-size", type=int, default=500, hidden=True)
async def describe_command(session: Session, **given: Any) -> None:
    """Show objects in detail, with their events.

    \b
    skiffctl describe pod/x
    skiffctl describe nodes
    """
    targets = await resolve_targets(session, given)
    shown = False
    for target in targets:
        found: list[dict[str, Any]] = []
        with session.failures:
            found = await _objects(session, target, given["selector"])
        for obj in found:
            around = await _around(session, obj, given["show_events"])
            text = aligned(describer(target.type.kind, target.type.group)(obj, around))
            click.echo(("\n\n" if shown else "") + "\n".join(text))
            shown = True
    if not shown and not session.failures.met:
        namespace = targets[0].namespace
        click.echo(f"No resources found in {namespace} namespace." if namespace else "No resources found", err=True)


async def _objects(session: Session, target: ObjectTarget, selector: str) -> list[dict[str, Any]]:
    """The object by name; if it does not exist, all objects whose names begin with it."""
    try:
        return await list_objects(session, target, selector)
    except StatusError as error:
        if error.code != 404 or not target.name:
            raise
        every = await list_objects(session, ObjectTarget(target.type, target.namespace))
        near = [obj for obj in every if obj["metadata"]["name"].startswith(target.name)]
        if not near:
            raise
        return near


async def _around(session: Session, obj: Obj, with_events: bool) -> RelatedObjects:
    """Fetches an object's related objects concurrently, skipping those that the user may not read."""
    kind, name, place = obj.get("kind"), obj["metadata"]["name"], obj["metadata"].get("namespace", "")
    read = partial(list_if_allowed, session)
    asked = {"events": events_of(session, obj)} if with_events else {}
    match kind if obj["apiVersion"].rpartition("/")[0] in _GROUPS else "":  # other groups use these names, too
        case "ReplicaSet" | "DaemonSet" | "StatefulSet" | "ReplicationController":
            asked["pods"] = read("pods", place, labels=selector_of(obj))
        case "Deployment":
            asked["replica_sets"] = read("replicasets.apps", place, labels=selector_of(obj))
        case "Service":
            asked["endpoint_slices"] = read("endpointslices", place, labels=f"kubernetes.io/service-name={name}")
        case "Namespace":
            asked |= {"quotas": read("resourcequotas", name), "limit_ranges": read("limitranges", name)}
        case "Node":
            running = f"spec.nodeName={name},status.phase!=Succeeded,status.phase!=Failed"
            asked["pods"] = read("pods", fields=running)
            asked["leases"] = read("leases.coordination.k8s.io", "kube-node-lease", name)
    return RelatedObjects(session.now(), **dict(zip(asked, await asyncio.gather(*asked.values()), strict=True)))
