"""`rollout`: follows, undoes, restarts and pauses rollouts.

Revisions are ReplicaSets (for Deployments) or ControllerRevisions (for others).
"""

import asyncio
from dataclasses import dataclass
from typing import Any

import click

from apimachinery import timestamps
from apimachinery.patch import merge_patch
from kubeclient.rest import JSON_PATCH, STRATEGIC
from skiff.ctl.command_line import CommandGroup
from skiff.ctl.commands.label import CAUSE
from skiff.ctl.failures import CommandError
from skiff.ctl.options import command
from skiff.ctl.owners import owned
from skiff.ctl.pods import selector_of
from skiff.ctl.printing.columns import aligned
from skiff.ctl.printing.formats import printer, report
from skiff.ctl.session import Session, seconds
from skiff.ctl.targets import (
    ObjectTarget,
    fetch_selected,
    list_objects,
    of_type,
    patch_object,
    select_targets,
    versions,
)
from skiff.ctl.three_way_merge import LAST_APPLIED

_REVISION = "deployment.kubernetes.io/revision"
#: Prefixes of the annotations that a rollback preserves.
_KEPT = ("deployment.kubernetes.io/", LAST_APPLIED)
_HASH = "pod-template-hash"
_RESTARTED = "kubectl.kubernetes.io/restartedAt"
rollout_command = CommandGroup(
    "rollout", help="Watch, undo, restart and pause rollouts of deployments, daemon sets and stateful sets."
)


@command("status", "words files selector timeout", rollout_command)
@click.option("-w", "--watch/--no-watch", default=True, help="Watch until the rollout is complete.")
@click.option("--revision", type=int, default=0, help="Fail if this is not the current revision.")
async def status(session: Session, **given: Any) -> None:
    """Show the progress of a rollout until it is done."""
    async with asyncio.timeout(seconds(given["timeout"]) or None):
        for target in await select_targets(session, given | {"list_": True}, may_be_none=True):
            last = ""
            async for obj in versions(session, target):
                if obj is None:
                    await session.client.get(target.path)  # raises an error if it does not exist
                    raise CommandError("object has been deleted")
                line, done = progress(obj, given["revision"])
                if line != last:
                    click.echo(line)
                    last = line
                if done or not given["watch"]:
                    break


def progress(obj: dict[str, Any], revision: int = 0) -> tuple[str, bool]:
    """Returns a workload's rollout status message and whether the rollout is complete. Raises `CommandError`
    if it failed.
    """
    kind = obj["kind"]
    status_viewers = {"Deployment": _deployment, "DaemonSet": _daemon_set, "StatefulSet": _stateful_set}
    if kind not in status_viewers:
        raise CommandError(f"no status viewer has been implemented for {kind}")
    status = obj.get("status") or {}
    if kind == "Deployment" and revision and _annotation(obj, _REVISION) != str(revision):
        raise CommandError(f"desired revision ({revision}) is different from the running revision")
    if obj["metadata"]["generation"] > status.get("observedGeneration", 0):
        waiting = {"Deployment": "deployment", "DaemonSet": "daemon set", "StatefulSet": "statefulset"}[kind]
        return f"Waiting for {waiting} spec update to be observed...", False
    if kind != "Deployment" and (obj["spec"].get("updateStrategy") or {}).get("type") != "RollingUpdate":
        raise CommandError("rollout status is only available for RollingUpdate strategy type")
    return status_viewers[kind](obj["metadata"]["name"], obj["spec"], status)


def _deployment(name: str, spec: dict[str, Any], status: dict[str, Any]) -> tuple[str, bool]:
    for condition in status.get("conditions") or ():
        if condition["type"] == "Progressing" and condition.get("reason") == "ProgressDeadlineExceeded":
            raise CommandError(f'deployment "{name}" exceeded its progress deadline')
    wanted = spec.get("replicas", 1)
    have, updated = status.get("replicas", 0), status.get("updatedReplicas", 0)
    available = status.get("availableReplicas", 0)
    start = f'Waiting for deployment "{name}" rollout to finish: '
    if updated < wanted:
        return f"{start}{updated} out of {wanted} new replicas have been updated...", False
    if have > updated:
        return f"{start}{have - updated} old replicas are pending termination...", False
    if available < updated:
        return f"{start}{available} of {updated} updated replicas are available...", False
    return f'deployment "{name}" successfully rolled out', True


def _daemon_set(name: str, spec: dict[str, Any], status: dict[str, Any]) -> tuple[str, bool]:
    wanted, updated = status.get("desiredNumberScheduled", 0), status.get("updatedNumberScheduled", 0)
    available = status.get("numberAvailable", 0)
    start = f'Waiting for daemon set "{name}" rollout to finish: '
    if updated < wanted:
        return f"{start}{updated} out of {wanted} new pods have been updated...", False
    if available < wanted:
        return f"{start}{available} of {wanted} updated pods are available...", False
    return f'daemon set "{name}" successfully rolled out', True


def _stateful_set(name: str, spec: dict[str, Any], status: dict[str, Any]) -> tuple[str, bool]:
    wanted, ready = spec.get("replicas", 1), status.get("readyReplicas", 0)
    if ready < wanted:
        return f"Waiting for {wanted - ready} pods to be ready...", False
    updated = status.get("updatedReplicas", 0)
    wanted -= (spec["updateStrategy"].get("rollingUpdate") or {}).get("partition", 0)
    if updated < wanted:
        waiting = f"{updated} out of {wanted} new pods have been updated..."
        return f"Waiting for partitioned roll out to finish: {waiting}", False
    return f"partitioned roll out complete: {updated} new pods have been updated...", True


@dataclass(frozen=True, slots=True)
class Revision:
    """An entry of a workload's rollout history. `patch` rolls back to it."""

    number: int
    cause: str
    template: dict[str, Any]
    patch: Any
    holder: dict[str, Any]


async def revisions(session: Session, target: ObjectTarget, obj: dict[str, Any]) -> list[Revision]:
    """Returns a workload's rollout history, oldest first. Raises `CommandError` for kinds without revisions."""
    if obj["kind"] == "Deployment":
        sets = await list_objects(
            session, await of_type(session, "replicasets.apps", target.namespace), selector_of(obj)
        )
        found = [_of_replica_set(one, obj) for one in owned(sets, obj) if _annotation(one, _REVISION)]
    elif obj["kind"] in ("DaemonSet", "StatefulSet"):
        held = await of_type(session, "controllerrevisions.apps", target.namespace)
        found = [
            _of_controller_revision(one) for one in owned(await list_objects(session, held, selector_of(obj)), obj)
        ]
    else:
        raise CommandError(f"no history viewer has been implemented for {obj['kind']}")
    return sorted(found, key=lambda one: one.number)


def _numbered(found: list[Revision], number: int) -> Revision:
    for one in found:
        if one.number == number:
            return one
    raise CommandError(f"unable to find specified revision {number} in history")


def _of_replica_set(obj: dict[str, Any], deployment: dict[str, Any]) -> Revision:
    template = merge_patch.apply(obj["spec"]["template"], {"metadata": {"labels": {_HASH: None}}})
    now, then = (one["metadata"].get("annotations", {}).items() for one in (deployment, obj))
    notes = {k: v for k, v in now if k.startswith(_KEPT)} | {k: v for k, v in then if not k.startswith(_KEPT)}
    patch = [{"op": "replace", "path": "/spec/template", "value": template}]
    patch.append({"op": "add", "path": "/metadata/annotations", "value": notes})
    return Revision(int(_annotation(obj, _REVISION)), _annotation(obj, CAUSE), obj["spec"]["template"], patch, obj)


def _of_controller_revision(obj: dict[str, Any]) -> Revision:
    data = obj.get("data") or {}
    template = {k: v for k, v in ((data.get("spec") or {}).get("template") or {}).items() if k != "$patch"}
    return Revision(int(obj["revision"]), _annotation(obj, CAUSE), template, data, obj)


def _annotation(obj: dict[str, Any], name: str) -> str:
    return str((obj["metadata"].get("annotations") or {}).get(name) or "")


@command("history", "words files selector output", rollout_command)
@click.option("--revision", type=int, default=0, help="Show the pod template of this revision.")
async def history(session: Session, **given: Any) -> None:
    """List revisions, or show one."""
    async for target, obj in fetch_selected(session, given | {"list_": True}):
        found = await revisions(session, target, obj)
        if not given["revision"]:
            rows = ["REVISION\tCHANGE-CAUSE", *(f"{one.number}\t{one.cause or '<none>'}" for one in found)]
            click.echo("\n".join([f"{target} ", *aligned(rows), ""]))
            continue
        one = _numbered(found, given["revision"])
        if (shape := printer(given["output"])) is not None:
            click.echo(shape(one.holder), nl=False)
            continue
        from skiff.ctl.describe.template import template_lines

        click.echo("\n".join([f"{target} with revision #{one.number}", *aligned(template_lines(one.template)), ""]))


@command("undo", "words files selector output dry-run", rollout_command)
@click.option("--to-revision", type=int, default=0, help="Revision to roll back to; 0 means the previous one.")
async def undo(session: Session, **given: Any) -> None:
    """Roll back to a previous revision."""
    async for target, obj in fetch_selected(session, given | {"list_": True}):
        with session.failures:
            found = await revisions(session, target, obj)
            if not given["to_revision"] and len(found) < 2:
                raise CommandError(f'no rollout history found for {target.type.kind.lower()} "{target.name}"')
            one = _numbered(found, given["to_revision"]) if given["to_revision"] else found[-2]
            if obj["spec"].get("paused"):
                raise CommandError(
                    f"you cannot rollback a paused deployment; resume it first with "
                    f"'skiffctl rollout resume {target}' and try again"
                )
            what = "rolled back"
            if one is found[-1]:
                what = f"skipped rollback (current template already matches revision {one.number})"
            else:
                kind = JSON_PATCH if obj["kind"] == "Deployment" else STRATEGIC
                obj = await patch_object(session, target, obj, one.patch, given, kind)
            report(obj, what, given["output"], given["dry_run"])


def _declare(name: str, summary: str) -> None:
    @command(name, "words files selector output manager", rollout_command, summary)
    async def run(session: Session, **given: Any) -> None:
        async for target, obj in fetch_selected(session, given | {"list_": True}):
            with session.failures:
                patch, done = _change(name, target, obj, session.now())
                report(
                    await patch_object(session, target, obj, patch, {"dry_run": "none", **given}), done, given["output"]
                )


def _change(name: str, target: ObjectTarget, obj: dict[str, Any], now: float) -> tuple[dict[str, Any], str]:
    """The patch, and the message to print afterwards."""
    is_paused = bool((obj.get("spec") or {}).get("paused"))
    if name == "restart":
        if obj["kind"] not in ("Deployment", "DaemonSet", "StatefulSet"):
            raise CommandError(f"{target} restarting is not supported")
        if is_paused:
            raise CommandError(f"can't restart paused deployment (run rollout resume first): {target}")
        annotations = {_RESTARTED: timestamps.format(now)}
        return {"spec": {"template": {"metadata": {"annotations": annotations}}}}, "restarted"
    if obj["kind"] != "Deployment":
        action = "pausing" if name == "pause" else "resuming"
        raise CommandError(f"{target} {action} is not supported")
    if is_paused == (name == "pause"):
        raise CommandError(f"{target} is {'already' if is_paused else 'not'} paused")
    if name == "pause":
        return {"spec": {"paused": True}}, "paused"
    return {"spec": {"paused": None}}, "resumed"


_declare("restart", "Restart a workload's pods with a new rollout.")
_declare("pause", "Pause a deployment's rollouts.")
_declare("resume", "Resume a paused deployment.")
