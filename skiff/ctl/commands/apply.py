"""The `apply` (client-side or server-side) and `diff` commands."""

import contextlib
import difflib
import os
import shlex
import subprocess
from collections.abc import Sequence
from functools import reduce
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import click

from apimachinery import Obj
from apimachinery.errors import StatusError, tolerate
from apimachinery.patch import merge_patch
from kubeclient.discovery import Resource
from kubeclient.rest import APPLY, MERGE, STRATEGIC
from kubeclient.rest_mapper import RESTMapper, UnknownResourceError
from skiff.ctl import three_way_merge
from skiff.ctl.commands.delete import delete_for_recreate
from skiff.ctl.failures import AlreadyReportedError, CommandError
from skiff.ctl.options import command, group
from skiff.ctl.printing.documents import list_of, to_yaml, without_managed_fields
from skiff.ctl.printing.formats import printer, report
from skiff.ctl.session import Session
from skiff.ctl.targets import (
    ObjectTarget,
    at,
    delete_options,
    for_creation,
    lasting,
    list_objects,
    manifests,
    patch_object,
    select_targets,
)
from skiff.ctl.three_way_merge import LAST_APPLIED

CLIENT_SIDE = "skiffctl-client-side-apply"
#: Servers let only this manager take over fields that were applied without --server-side.
SERVER_SIDE = "kubectl"
_TRIES = 9
#: The default for --prune-allowlist.
_PRUNED = {
    "v1": "ConfigMap Endpoints Namespace PersistentVolume PersistentVolumeClaim Pod ReplicationController Secret "
    "Service",
    "batch/v1": "Job CronJob",
    "networking.k8s.io/v1": "Ingress",
    "apps/v1": "DaemonSet Deployment ReplicaSet StatefulSet",
}
_MEMORY: Obj = {"manager": "kubectl-last-applied", "operation": "Apply", "fieldsType": "FieldsV1"}
_MEMORY["fieldsV1"] = {"f:metadata": {"f:annotations": {f"f:{LAST_APPLIED}": {}}}}


@group("apply", "files selector all output dry-run manager validate cascade grace-period timeout subresource")
@click.option("--server-side", is_flag=True, help="Use server-side apply.")
@click.option("--force-conflicts", is_flag=True, help="With --server-side, take ownership of conflicting fields.")
@click.option("--force", is_flag=True, help="Delete and recreate objects that cannot be patched.")
@click.option("--prune", is_flag=True, help="Delete previously applied objects that are no longer in the files.")
@click.option("--prune-allowlist", multiple=True, help="Prune only these types, such as core/v1/ConfigMap.")
@click.option("--overwrite/--no-overwrite", default=True, hidden=True)
@click.option("--openapi-patch/--no-openapi-patch", default=True, hidden=True)
async def apply_command(session: Session, **given: Any) -> None:
    """Create or update objects from manifests, removing fields that are no longer in them.

    \b
    skiffctl apply -f deploy/samples/hello.yaml
    cat x.yaml | skiffctl apply -f - --server-side
    skiffctl apply -f manifests/ --prune -l app=hello
    """
    _check(given)
    objects = manifests(session, given)
    catalog = await session.catalog()  # a discovery error is reported once, not per object
    pruned = _pruned_types(catalog, given["prune_allowlist"], session.flags.namespace) if given["prune"] else []
    shape, done = printer(given["output"]), []
    for place, obj in objects:
        with session.failures.at(place):
            target = await _found(session, obj)
            response, what = await applied(session, target, obj, given)
            if response["metadata"].get("deletionTimestamp"):
                session.warn(f"{target} is being deleted, so the applied changes will be lost")
            if shape is None:
                report(response, what, given["output"], given["dry_run"])
            done.append(response)
    if shape is not None and done:
        click.echo(shape(done[0] if len(done) == 1 else list_of(done)), nl=False)
    if not session.failures.met:
        await _prune(session, given, pruned, done)


def _pruned_types(catalog: RESTMapper, allowed: Sequence[str], namespace: str | None) -> list[Resource]:
    if any(word.count("/") != 2 for word in allowed):
        raise CommandError("write --prune-allowlist as GROUP/VERSION/KIND, such as core/v1/ConfigMap")
    if allowed:
        return [catalog.of_kind(*word.removeprefix("core/").rpartition("/")[::2]) for word in allowed]
    types = [catalog.of_kind(version, kind) for version, kinds in _PRUNED.items() for kind in kinds.split()]
    # With --namespace, skip cluster-scoped types, or other namespaces would be pruned. kubectl warns that it will do
    # the same.
    return [one for one in types if one.namespaced or not namespace]


async def _prune(session: Session, given: Obj, types: list[Resource], applied: list[Obj]) -> None:
    """Deletes what was applied earlier and is not among `applied`, in their namespaces and that of --namespace."""
    kept = {one["metadata"].get("uid") for one in applied}
    places = {session.flags.namespace, *(one["metadata"].get("namespace") for one in applied)}
    for type_ in sorted(types, key=lambda one: not one.namespaced):
        for place in sorted(filter(None, places)) if type_.namespaced else [""]:
            for obj in await list_objects(session, ObjectTarget(type_, place), given["selector"]):
                if obj["metadata"]["uid"] in kept or LAST_APPLIED not in (obj["metadata"].get("annotations") or {}):
                    continue
                if given["dry_run"] != "client":
                    path = type_.path(place, obj["metadata"]["name"])
                    await session.client.delete(path, delete_options(given), lasting(given["dry_run"]))
                report(obj, "pruned", given["output"], given["dry_run"])


def _check(given: Obj) -> None:
    """Raises CommandError for incompatible flags."""
    server_side, prune = given["server_side"], given["prune"]
    chosen_ones = given["all_"] or given["selector"]
    no_dry_run = "--dry-run=client doesn't work with --server-side (did you mean --dry-run=server instead?)"
    for mistake, is_made in (
        ("must specify one of -f and -k", not (given["filename"] or given["kustomize"])),
        ("--overwrite=false is not supported; --server-side keeps what others have changed", not given["overwrite"]),
        (no_dry_run, server_side and given["dry_run"] == "client"),
        ("--subresource can only be specified for --server-side", given["subresource"] and not server_side),
        ("--force cannot be used with --dry-run=server", given["force"] and given["dry_run"] == "server"),
        ("--force cannot be used with --server-side", given["force"] and server_side),
        ("all resources selected for prune without explicitly passing --all", prune and not chosen_ones),
        ("--prune cannot be used with --server-side", prune and server_side),
    ):
        if is_made:
            raise CommandError(mistake)


async def _found(session: Session, obj: dict[str, Any]) -> ObjectTarget:
    """Resolves a manifest's target, retrying discovery: its CRD may have just been applied."""
    for pause in (0.0, 0.3, 1.0):
        with contextlib.suppress(UnknownResourceError):
            return await at(session, obj)
        await session.clock.sleep(pause)
        await session.catalog(anew=True)
    return await at(session, obj)


async def applied(session: Session, target: ObjectTarget, obj: Obj, given: Obj) -> tuple[Obj, str]:
    """Applies a manifest. Returns the resulting object and the outcome, such as "created" or "unchanged"."""
    if target.namespace:
        # Added like kubectl does; otherwise a file applied by kubectl would seem to have lost its namespace.
        obj = {**obj, "metadata": {**obj["metadata"], "namespace": target.namespace}}
    if given["server_side"]:
        return await _server_side_apply(session, target, obj, given), "serverside-applied"
    modified, dry_run = three_way_merge.with_last_applied(obj), given["dry_run"]
    given = given | {"field_manager": given["field_manager"] or CLIENT_SIDE}

    async def create(new: Obj) -> Obj:
        params, path = lasting(dry_run, given["field_manager"], given["validate"]), target.type.path(target.namespace)
        return await session.client.create(path, merge_patch.apply({}, for_creation(new)), params)  # without nulls

    current = await session.client.find(target.path)
    if current is None:
        return modified if dry_run == "client" else await create(modified), "created"
    original = three_way_merge.last_applied(current)
    if original is None and dry_run != "client":
        session.warn(
            f"resource {target.type.plural}/{target.name} is missing the {three_way_merge.LAST_APPLIED} annotation "
            "which is required by apply. skiffctl apply should only be used on resources created declaratively by "
            "either create --save-config or apply. The missing annotation will be patched automatically."
        )
    patch, content_type = difference(original or {}, modified, current, target)
    if not patch:
        return current, "unchanged"
    try:
        return await patch_object(session, target, current, patch, given, content_type), "configured"
    except StatusError as error:
        if error.code not in (409, 422) or not given.get("force"):
            raise
    await delete_for_recreate(session, [target], given)
    try:
        return await create(modified), "configured"
    except StatusError:
        await create(current)
        raise


async def _server_side_apply(session: Session, target: ObjectTarget, obj: Obj, given: Obj) -> Obj:
    target = target.below(given.get("subresource", ""))
    params = lasting(given["dry_run"], given["field_manager"] or SERVER_SIDE, given["validate"])
    if given["force_conflicts"]:
        params["force"] = "true"
    for _ in range(_TRIES):
        try:
            after = await session.client.patch(target.path, obj, APPLY, params)
        except StatusError as error:
            if error.code == 409 and error.causes:
                error.message += "\nReview these fields, which others manage, or take them over with --force-conflicts."
            raise
        if given["dry_run"] != "none" or not (managers := _migrate_managed_fields(after, params["fieldManager"])):
            break
        moved = {"managedFields": managers, "resourceVersion": after["metadata"]["resourceVersion"]}
        with tolerate(409):  # a concurrent write
            await session.client.patch(target.path, {"metadata": moved}, MERGE)
    return after


def _migrate_managed_fields(obj: Obj, name: str) -> list[Obj]:
    """Returns managedFields with the fields of client-side apply transferred to the manager `name`, so that it can
    remove them.

    The last-applied annotation gets its own manager, for later client-side applies. Empty if there is nothing to
    migrate.
    """
    entries: list[Obj] = obj["metadata"].get("managedFields") or []
    old = [one for one in entries if one["operation"] == "Update" and one["manager"].endswith("client-side-apply")]
    own = next((one for one in entries if (one["manager"], one["operation"]) == (name, "Apply")), {})
    fields = reduce(merge_patch.apply, [one["fieldsV1"] for one in old], own.get("fieldsV1"))
    kept = [_MEMORY | {"apiVersion": one["apiVersion"], "time": one["time"]} for one in old[:1]]
    if not kept:
        return []
    return [entry | {"fieldsV1": fields} if entry is own else entry for entry in entries if entry not in old] + kept


def difference(original: Obj, modified: Obj, current: Obj, target: ObjectTarget) -> tuple[Obj, str]:
    """Returns the three-way merge patch for client-side apply, and its content type."""
    from apimachinery.schema import type_of
    from apimachinery.schema.nodes import SchemaNode

    node = type_of(target.type.group, target.type.version, target.type.kind)
    patch = three_way_merge.strategic_patch(original, modified, current, node or SchemaNode())
    return patch, STRATEGIC if node else MERGE


@command("view-last-applied", "words files selector all", above=apply_command)
@click.option("-o", "--output", type=click.Choice(["yaml", "json"]), default="yaml", help="Output format.")
async def view_last_applied_command(session: Session, output: str, **given: Any) -> None:
    """Show the last-applied-configuration annotation of objects."""
    for target in await select_targets(session, given):
        report(_last(target.seen or await session.client.get(target.path)), "", output)


@command("set-last-applied", "files output dry-run manager", above=apply_command)
@click.option("--create-annotation", is_flag=True, help="Create the annotation if it is missing.")
async def set_last_applied_command(session: Session, **given: Any) -> None:
    """Set the last-applied-configuration annotation from files, without changing anything else."""
    for place, obj in manifests(session, given):
        with session.failures.at(place):
            before = await session.client.get((target := await at(session, obj)).path)
            if not given["create_annotation"]:
                _last(before)
            if target.namespace:
                obj["metadata"]["namespace"] = target.namespace
            notes = {LAST_APPLIED: three_way_merge.with_last_applied(obj)["metadata"]["annotations"][LAST_APPLIED]}
            after = await patch_object(session, target, before, {"metadata": {"annotations": notes}}, given)
            report(after, "configured", given["output"], given["dry_run"])


def _last(obj: Obj) -> Obj:
    """Raises CommandError if the object was never applied."""
    if (found := three_way_merge.last_applied(obj)) is None:
        raise CommandError(f"no last-applied-configuration annotation found on resource: {obj['metadata']['name']}")
    return found


@command("diff", "files selector manager")
@click.option("--server-side", is_flag=True, help="Diff against the result of server-side apply.")
@click.option("--force-conflicts", is_flag=True, help="With --server-side, take ownership of conflicting fields.")
async def diff_command(session: Session, **given: Any) -> int:
    """Show what `apply` would change. Exits with 1 if there are differences, and 2 on error."""
    try:
        return await _differ(session, {**given, "dry_run": "server", "validate": "Strict"})
    except Exception as error:
        raise AlreadyReportedError(2) from error


async def _differ(session: Session, given: Obj) -> int:
    pairs, program = [], os.environ.get("KUBECTL_EXTERNAL_DIFF")
    for place, obj in manifests(session, given):
        with session.failures.at(place):
            target = await at(session, obj)
            before = await session.client.find(target.path)
            after, _ = await applied(session, target, obj, given)
            type_ = target.type
            name = ".".join(filter(None, (type_.group, type_.version, type_.kind, target.namespace, target.name)))
            old, new = _shown(before, after, "before") if before else "", _shown(after, before or {}, "after")
            lines = difflib.unified_diff(old.splitlines(True), new.splitlines(True), f"LIVE/{name}", f"MERGED/{name}")
            pairs.append((name, old, new))
            if not program:
                click.echo("".join(lines), nl=False)
    session.failures.end()
    return _compared(program, pairs) if program else int(any(old != new for _, old, new in pairs))


def _compared(program: str, pairs: list[tuple[str, str, str]]) -> int:
    """Runs a diff tool on two directories with one file per object. Returns its exit code."""
    with TemporaryDirectory(prefix="LIVE-") as live, TemporaryDirectory(prefix="MERGED-") as merged:
        for name, old, new in pairs:
            Path(live, name).write_text(old)
            Path(merged, name).write_text(new)
        return subprocess.run([*shlex.split(program), live, merged], check=False).returncode


def _shown(obj: Obj, other: Obj, when: str) -> str:
    """Renders an object as YAML. Masks Secret values, marking those that differ from `other`."""
    obj = merge_patch.apply(without_managed_fields(obj), {"metadata": {"annotations": {LAST_APPLIED: None}}})
    if obj.get("kind") == "Secret" and (data := obj.get("data")):
        both = data | (other.get("data") or {})
        obj = obj | {"data": {key: "***" if data[key] == both[key] else f"*** ({when})" for key in data}}
    return to_yaml(obj)
