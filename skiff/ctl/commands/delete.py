"""`delete`: by files, names or labels; waits until the objects are gone, as kubectl does."""

import asyncio
from collections.abc import Mapping
from typing import Any

import click

from apimachinery.errors import StatusError, tolerate
from skiff.ctl.failures import CommandError
from skiff.ctl.options import command
from skiff.ctl.printing.formats import DRY_RUN_SUFFIXES
from skiff.ctl.session import Session, seconds
from skiff.ctl.targets import ObjectTarget, delete_options, lasting, select_targets, wait_for_deletion

#: How long --force waits for the deletion, unless --timeout is set.
_FORCE_TIMEOUT_SECONDS = 300


@command(
    "delete", "words files selector field-selector everywhere all ignore-not-found cascade timeout grace-period dry-run"
)
@click.option("--wait/--no-wait", default=True, help="Wait until the objects are gone.")
@click.option("--now", is_flag=True, help="Same as --grace-period=1.")
@click.option("--force", is_flag=True, help="Delete immediately, without waiting for graceful termination.")
@click.option("-o", "--output", type=click.Choice(["", "name"]), default="", help="Output format.")
@click.option("-i", "--interactive", is_flag=True, help="Ask for confirmation before deleting.")
@click.option("--raw", default="", hidden=True)
async def delete_command(session: Session, **given: Any) -> None:
    """Delete objects.

    \b
    skiffctl delete -f hello.yaml
    skiffctl delete pods -l app=hello
    skiffctl delete pod/x --grace-period=0 --force
    """
    if given["raw"]:
        if given["dry_run"] != "none":
            raise CommandError("--raw cannot be used with --dry-run: add ?dryRun=All to the path")
        await session.client.delete(given["raw"])
        return
    ignores_missing, dry_run = given["ignore_not_found"], given["dry_run"]
    grace = given["grace_period"]
    if ((given["now"] or given["force"]) and grace > 0) or (given["now"] and given["force"]):
        raise CommandError("--now, --force and a --grace-period above 0 are mutually exclusive")
    if given["force"]:
        grace = 0
    elif given["now"] or grace == 0:  # only --force leaves a pod behind that may still run
        grace = 1
    are_listed = given["all_"] or given["selector"] or given["field_selector"]
    targets = await select_targets(session, given, may_be_none=True)
    if not targets and not ignores_missing and not session.failures.met:
        click.echo("No resources found")
    if given["interactive"] and targets:
        for target in targets:
            click.echo(str(target))
        if not click.confirm("Do you want to continue?"):
            return
    if session.flags.namespace and any(not one.type.namespaced for one in targets):
        session.warn("deleting cluster-scoped resources, not scoped to the provided namespace")
    if given["force"]:
        session.warn(
            "Immediate deletion does not wait for confirmation that the running resource has been terminated. "
            "The resource may continue to run on the cluster indefinitely."
        )
    body = delete_options({**given, "grace_period": grace})
    deleted = []
    for target in targets:
        try:
            if dry_run == "client":
                response = target.seen or await session.client.get(target.path)
            else:
                response = await session.client.delete(target.path, body, lasting(dry_run))
        except StatusError as error:
            # A listed object may have been garbage-collected with one deleted earlier.
            if not (error.code == 404 and (ignores_missing or are_listed)):
                session.failures.tell(error)
            continue
        # The UID distinguishes this object from a new one with the same name.
        deleted.append((target, (response.get("details") or response.get("metadata") or {}).get("uid") or ""))
        print_deleted(
            target, given["output"], "force deleted" if given["force"] else "deleted", DRY_RUN_SUFFIXES[dry_run]
        )
    if given["wait"] and dry_run == "none":
        async with asyncio.timeout(seconds(given["timeout"]) or None):
            for target, uid in deleted:
                await wait_for_deletion(session, target, uid)


async def delete_for_recreate(session: Session, targets: list[ObjectTarget], given: Mapping[str, Any]) -> None:
    """Deletes objects that --force will recreate, and waits until they are gone."""
    options = delete_options({**given, "grace_period": given["grace_period"] or 1})
    for target in targets:
        with tolerate(404):
            await session.client.delete(target.path, options)
            print_deleted(target, given["output"])
    async with asyncio.timeout(seconds(given["timeout"]) or _FORCE_TIMEOUT_SECONDS):
        for target in targets:
            await wait_for_deletion(session, target)


def print_deleted(target: ObjectTarget, output: str, what: str = "deleted", how: str = "") -> None:
    where = f" from {target.namespace} namespace" if target.namespace else ""
    click.echo(str(target) if output == "name" else f'{target.type.prefix} "{target.name}" {what}{where}{how}')
