"""The `patch`, `replace` and `edit` commands."""

import json
from pathlib import Path
from typing import Any

import click

from apimachinery import Obj
from apimachinery.content_cache import same
from kubeclient.rest import JSON_PATCH, MERGE, STRATEGIC
from skiff.ctl.commands.apply import difference
from skiff.ctl.commands.create import send_raw
from skiff.ctl.commands.delete import delete_for_recreate
from skiff.ctl.editing import edit_object
from skiff.ctl.failures import CommandError
from skiff.ctl.manifests import documents
from skiff.ctl.options import command
from skiff.ctl.printing.documents import without_managed_fields
from skiff.ctl.printing.formats import report
from skiff.ctl.session import Session
from skiff.ctl.targets import (
    ObjectTarget,
    at,
    fetch_selected,
    for_creation,
    lasting,
    manifests,
    patch_object,
    select_targets,
)
from skiff.ctl.three_way_merge import with_last_applied

_KINDS = {"strategic": STRATEGIC, "merge": MERGE, "json": JSON_PATCH}


@command("patch", "words files selector local output dry-run manager subresource")
@click.option("-p", "--patch", default="", help="The patch, as JSON or YAML.")
@click.option("--patch-file", default="", help="File that contains the patch.")
@click.option("--type", "kind", type=click.Choice(list(_KINDS)), default="strategic", help="Patch type.")
async def patch_command(session: Session, **given: Any) -> None:
    """Update objects with a strategic merge patch, a JSON merge patch or a JSON patch.

    \b
    skiffctl patch deploy/hello -p '{"spec":{"replicas":2}}'
    """
    patch = _patch(given)
    async for target, before in fetch_selected(session, given):
        with session.failures:
            after = await patch_object(session, target, before, patch, given, _KINDS[given["kind"]])
            what = "patched (no change)" if same(before, after) else "patched"
            report(after, what, given["output"], given["dry_run"])


def _patch(given: dict[str, Any]) -> Any:
    if bool(given["patch"]) == bool(given["patch_file"]):
        raise CommandError("must specify exactly one of --patch or --patch-file")
    text = given["patch"] or Path(given["patch_file"]).read_text()
    found = documents(text, "the patch")
    if not found or not isinstance(found[0], list if given["kind"] == "json" else dict):
        raise CommandError("unable to parse the patch: it must be a list with --type=json, and an object otherwise")
    return found[0]


@command("replace", "files output dry-run manager validate save-config cascade grace-period timeout subresource")
@click.option("--force", is_flag=True, help="Delete and recreate the objects.")
@click.option("--raw", default="", hidden=True)
async def replace_command(session: Session, **given: Any) -> None:
    """Replace objects with the manifests in files."""
    if given["force"] and given["dry_run"] != "none":
        raise CommandError("--dry-run can not be used when --force is set")
    for name, usual in (("grace_period", -1), ("timeout", "0s")):
        if given[name] != usual and not given["force"]:
            raise CommandError(f"--{name.replace('_', '-')} must have --force specified")
    if given["raw"]:
        await send_raw(session, "PUT", given)
        return
    params = lasting(given["dry_run"], given["field_manager"] or "skiffctl-replace", given["validate"])
    found = manifests(session, given)
    if given["force"]:
        await delete_for_recreate(session, [await at(session, obj) for _, obj in found], given)
    for place, obj in found:
        with session.failures.at(place):
            target = (await at(session, obj)).below(given["subresource"])
            if given["save_config"]:
                obj = with_last_applied(obj)
            if given["force"]:
                obj = await session.client.create(target.type.path(target.namespace), for_creation(obj), params)
            elif given["dry_run"] != "client":
                if not obj["metadata"].get("resourceVersion"):  # custom resources and some others require it
                    present = await session.client.get(target.path)
                    obj["metadata"]["resourceVersion"] = present["metadata"]["resourceVersion"]
                obj = await session.client.replace(target.path, obj, params)
            report(obj, "replaced", given["output"], given["dry_run"])


@command("edit", "words files selector output manager validate save-config subresource")
@click.option("--output-patch", is_flag=True, help="Print the patch that is sent.")
async def edit_command(session: Session, **given: Any) -> None:
    """Edit an object in $EDITOR."""
    for target in await select_targets(session, given):
        await _edit(session, target.below(given["subresource"]), given | {"dry_run": "none"})


async def _edit(session: Session, target: ObjectTarget, given: dict[str, Any]) -> None:
    before = without_managed_fields(await session.client.get(target.path))

    async def change(after: Obj) -> None:
        if given["save_config"]:
            after = with_last_applied(after)
        patch, kind = difference(before, after, before, target)
        if given["output_patch"]:
            click.echo(f"Patch: {json.dumps(patch)}")
        report(await patch_object(session, target, before, patch, given, kind), "edited", given["output"])

    await edit_object(before, change)
