"""Finds the pod and container that a command names: `web-1`, `deploy/web`, `svc/web`, `-c sidecar`."""

from typing import Any

import click

from apimachinery.conditions import is_true
from apimachinery.selectors import from_label_selector
from skiff.ctl.failures import CommandError
from skiff.ctl.session import Session
from skiff.ctl.targets import ObjectTarget, list_objects, of_type, parse

DEFAULT_CONTAINER = "kubectl.kubernetes.io/default-container"
_LISTS = ("containers", "initContainers", "ephemeralContainers")


def selector_of(obj: dict[str, Any]) -> str:
    """The selector for the pods of a workload or a service. Raises CommandError if it has none."""
    spec = obj.get("spec") or {}
    found = spec.get("selector")
    if not found:
        raise CommandError(
            f"cannot tell which pods belong to {obj.get('kind')} {obj['metadata']['name']}: it has no selector"
        )
    if "matchLabels" not in found and "matchExpressions" not in found:
        found = {"matchLabels": found}
    return str(from_label_selector(found))


async def pods_of(session: Session, target: ObjectTarget) -> list[dict[str, Any]]:
    """Returns the pod itself, or the pods of a workload or Service with running and ready ones first."""
    if target.type.plural == "pods":
        return await list_objects(session, target)
    obj = await session.client.get(target.path)
    if obj["kind"] == "CronJob":
        raise CommandError("a CronJob has no pods of its own: name one of its jobs")
    found = await list_objects(session, await of_type(session, "pods", target.namespace), selector_of(obj))
    found.sort(key=lambda pod: ("deletionTimestamp" in pod["metadata"], pod["metadata"]["creationTimestamp"]))
    return sorted(found, key=lambda pod: (pod["status"].get("phase") != "Running", not is_true(pod, "Ready")))


async def pod_named(session: Session, word: str) -> dict[str, Any]:
    """The pod called `NAME`, or the best pod of `TYPE/NAME`. Raises CommandError if there is none."""
    if word and "/" not in word:
        return await session.client.get(f"/api/v1/namespaces/{session.namespace}/pods/{word}")
    target = parse([word], await session.catalog(), session.namespace)[0]
    found = await pods_of(session, target)
    if not found:
        raise CommandError(f"timed out waiting for the condition: {target} has no pods")
    return found[0]


def containers(pod: dict[str, Any]) -> dict[str, dict[str, Any]]:
    """All containers by name, init containers first."""
    spec = pod.get("spec") or {}
    order = ("initContainers", "containers", "ephemeralContainers")
    return {container["name"]: container for name in order for container in spec.get(name) or ()}


def container_named(pod: dict[str, Any], name: str, quiet: bool = False) -> str:
    """Returns `name`, or the pod's default container with a notice if there are several. Raises CommandError."""
    spec = pod.get("spec") or {}
    if name:
        if name not in containers(pod):
            raise CommandError(f"container {name} not found in pod {pod['metadata']['name']}")
        return name
    usual = [container["name"] for container in spec.get("containers") or ()]
    chosen = (pod["metadata"].get("annotations") or {}).get(DEFAULT_CONTAINER)
    if chosen in usual:
        return str(chosen)
    if len(containers(pod)) > 1 and not quiet:
        types = {"initContainers": " (init)", "ephemeralContainers": " (ephem)"}
        names = [c["name"] + types.get(kind, "") for kind in _LISTS for c in spec.get(kind) or ()]
        click.echo(f'Defaulted container "{usual[0]}" out of: {", ".join(names)}', err=True)
    return str(usual[0])
