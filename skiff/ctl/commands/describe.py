"""`describe`: objects in detail, with their events."""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any

import click

from apimachinery import Obj
from apimachinery.errors import StatusError
from skiff.ctl.describe import basic_kinds, node, pod, workloads
from skiff.ctl.describe.sections import RelatedObjects
from skiff.ctl.options import command
from skiff.ctl.pod_lookup import pod_label_selector
from skiff.ctl.printing.columns import align_tabs
from skiff.ctl.session import Session
from skiff.ctl.targets import ObjectTarget, list_events_for_object, list_if_allowed, list_objects, resolve_targets

Describer = Callable[[dict[str, Any], RelatedObjects], list[str]]

_GROUPS = ("", "apps", "batch")
_WORKLOADS = ("Deployment", "ReplicaSet", "DaemonSet", "StatefulSet", "ReplicationController", "Job")
_DESCRIBERS: dict[str, Describer] = {
    "Pod": pod.describe_pod,
    "Node": node.describe_node,
    **dict.fromkeys(_WORKLOADS, workloads.describe_workload),
    "Service": basic_kinds.describe_service,
    "Namespace": basic_kinds.describe_namespace,
    "ServiceAccount": basic_kinds.describe_service_account,
    "Secret": basic_kinds.describe_secret,
    "ConfigMap": basic_kinds.describe_config_map,
}


def describer(kind: str, group: str) -> Describer:
    return _DESCRIBERS.get(kind, basic_kinds.describe_generic) if group in _GROUPS else basic_kinds.describe_generic


@command("describe", "words files selector everywhere")
@click.option("--show-events/--no-show-events", default=True, help="Show each object's events.")
@click.option("--chunk-size", type=int, default=500, hidden=True)
async def describe_command(session: Session, **options: Any) -> None:
    """Show objects in detail, with their events.

    \b
    skiffctl describe pod/x
    skiffctl describe nodes
    """
    targets = await resolve_targets(session, options)
    printed = False
    for target in targets:
        objects: list[dict[str, Any]] = []
        with session.failures:
            objects = await _find_objects(session, target, options["selector"])
        for obj in objects:
            related = await _fetch_related(session, obj, options["show_events"])
            text = align_tabs(describer(target.type.kind, target.type.group)(obj, related))
            click.echo(("\n\n" if printed else "") + "\n".join(text))
            printed = True
    if not printed and not session.failures.has_errors:
        namespace = targets[0].namespace
        click.echo(f"No resources found in {namespace} namespace." if namespace else "No resources found", err=True)


async def _find_objects(session: Session, target: ObjectTarget, selector: str) -> list[dict[str, Any]]:
    """The object by name; if it does not exist, all objects whose names begin with it."""
    try:
        return await list_objects(session, target, selector)
    except StatusError as error:
        if error.code != 404 or not target.name:
            raise
        candidates = await list_objects(session, ObjectTarget(target.type, target.namespace))
        matching = [obj for obj in candidates if obj["metadata"]["name"].startswith(target.name)]
        if not matching:
            raise
        return matching


async def _fetch_related(session: Session, obj: Obj, with_events: bool) -> RelatedObjects:
    """Fetches an object's related objects concurrently, skipping those that the user may not read."""
    kind = obj.get("kind")
    name = obj["metadata"]["name"]
    namespace = obj["metadata"].get("namespace", "")
    read = partial(list_if_allowed, session)
    requests = {"events": list_events_for_object(session, obj)} if with_events else {}
    match kind if obj["apiVersion"].rpartition("/")[0] in _GROUPS else "":  # other groups use these names, too
        case "ReplicaSet" | "DaemonSet" | "StatefulSet" | "ReplicationController":
            requests["pods"] = read("pods", namespace, labels=pod_label_selector(obj))
        case "Deployment":
            requests["replica_sets"] = read("replicasets.apps", namespace, labels=pod_label_selector(obj))
        case "Service":
            requests["endpoint_slices"] = read("endpointslices", namespace, labels=f"kubernetes.io/service-name={name}")
        case "Namespace":
            requests |= {"quotas": read("resourcequotas", name), "limit_ranges": read("limitranges", name)}
        case "Node":
            running = f"spec.nodeName={name},status.phase!=Succeeded,status.phase!=Failed"
            requests["pods"] = read("pods", fields=running)
            requests["leases"] = read("leases.coordination.k8s.io", "kube-node-lease", name)
    return RelatedObjects(session.now(), **dict(zip(requests, await asyncio.gather(*requests.values()), strict=True)))
