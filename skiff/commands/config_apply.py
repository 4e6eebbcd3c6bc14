"""`skiff config apply`: changes the cluster's settings on all nodes."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import click
from msgspec.structs import replace

from component_base.clock import SystemClock
from contracts.maintenance import DELETE_COMMAND, SHOW_COMMAND, MaintenanceSpec
from skiff.commands import maintenance
from skiff.commands.config_file import command, parser, saved_settings, schema
from skiff.commands.config_file.parser import ConfigFile
from skiff.commands.config_file.scopes import Scope, scope_of
from skiff.commands.conventions import STATE_DIR, ProgressPrinter, fail
from skiff.commands.token import require_control_plane
from skiff.commands.up import parse_overrides
from skiff.errors import CommandError
from skiff.node.config import revisions, settings
from skiff.node.config.cluster_values import KEYS, ClusterValues
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import preflight
from skiff.operations import cluster
from skiff.operations.agent_connection import printable


@click.command()
@click.argument("path", metavar="FILE", type=click.Path(path_type=Path))
@STATE_DIR
@maintenance.DRY_RUN
@maintenance.TIMEOUT
@click.option("--yes", "-y", is_flag=True, help="Do not prompt for confirmation.")
@click.pass_context
def apply(ctx: click.Context, path: Path, state_dir: Path, dry_run: bool, timeout: int, yes: bool) -> None:
    """Change the cluster's settings on all nodes, one node at a time. Run it on a control-plane node.

    FILE has the format of config.yaml. A key that it omits keeps its value. Pods keep running, and a node that does
    not become healthy returns to its previous settings.
    """
    from skiff.maintenance import configuration_rollout, submission  # imported lazily: they load the scheduler

    preflight.require_root("changing the cluster's settings needs root")
    layout, node = require_control_plane(state_dir)
    report = ProgressPrinter(SystemClock()).report
    file = parser.load(path.absolute())
    running = cluster.run(layout, report, submission.find_current)
    if running is not None and not running.status.phase.is_final:
        title = f"the {running.spec.type.lower()} of {len(running.spec.nodes)} nodes is running already"
        fail(f"{title}; {SHOW_COMMAND} shows it, and {DELETE_COMMAND} cancels it")
    current = cluster.run(layout, report, configuration_rollout.read_current)
    request = MaintenanceSpec("Reconfiguration", (), timeoutSeconds=timeout)
    try:
        check_other_keys(ctx, file, node, layout)
        changes = read_changes(ctx, file, node, current.values if current else revisions.shared_values(node))
        rollout = cluster.run(layout, report, partial(configuration_rollout.read_plan, request, changes))
    except CommandError as error:
        raise command.locate_error(error, command.AppliedFile(file, tuple(file.values))) from error
    if keys := [key for key in file.values if scope_of(key) is Scope.NODE]:
        click.echo(f"Not applied, since they belong to one node: {', '.join(keys)}")
    # A node that has joined does not have all of these, so `check_other_keys` may miss a difference.
    if keys := [key for key in file.values if scope_of(key) is Scope.AT_ONCE]:
        click.echo(f"Not applied, since `skiff up` changes them on all nodes at once: {', '.join(keys)}")
    if not rollout.is_needed and not rollout.plan.obstacles:
        click.echo("The cluster has these settings already.")
        return
    differences = list(describe_differences(rollout.before, rollout.revision.values))
    differences = differences or ["none of the cluster's values"]
    click.echo("\n  ".join([f"Revision {rollout.revision.number} changes:", *differences]))
    if maintenance.review(rollout.plan, dry_run, yes):
        operation = cluster.run(layout, report, partial(submission.submit, rollout.plan, {}))
        maintenance.follow(operation, layout, report)
        if rollout.absent:
            names = printable(", ".join(rollout.absent))
            report(f"not changed yet: {names}; each takes the revision by itself, as `skiff status` there shows")


def read_changes(ctx: click.Context, file: ConfigFile, node: ClusterSettings, before: ClusterValues) -> dict[str, Any]:
    """Returns the cluster's values in a file, by field. Raises CommandError."""
    saved = saved_settings.cluster_document(before)
    keys = [key for key in file.values if scope_of(key) in (Scope.CLUSTER, Scope.LAYERED)]
    flags = {str(schema.options()[key].name): command.convert(ctx, file, key, saved.get(key)) for key in keys}
    changes = parse_overrides({name: value for name, value in flags.items() if (name, value) != ("history", "")})
    for field, key in KEYS.items():
        if key in file.values:  # an empty value stands for the default
            changes.setdefault(field, getattr(ClusterValues(), field))
    if "registry_mirrors" in changes:
        changes["registry_mirrors"] = {registry: url for registry, url in changes["registry_mirrors"].items() if url}
    if changes.get("profile") == "hardened":
        changes.setdefault("classic_tokens", False)
    settings.validate(replace(node, container_runtime="shim", **changes))  # other nodes may not use Docker
    return changes


def check_other_keys(ctx: click.Context, file: ConfigFile, node: ClusterSettings, layout: Layout) -> None:
    """Raises CommandError if the file changes a setting of the cluster that cannot change node by node."""
    saved = saved_settings.to_document(node, layout)
    for key in file.values:
        scope = scope_of(key)
        if scope not in (Scope.AT_ONCE, Scope.FIXED):
            continue
        overrides = parse_overrides({str(schema.options()[key].name): command.convert(ctx, file, key, saved.get(key))})
        if scope is Scope.FIXED and replace(node, **overrides) != node:
            raise CommandError(
                f"--{key}: this cluster has {saved[key]}, which cannot be changed node by node; "
                "`skiff up --dry-run` with the new value says what is possible"
            )
        if _differs(node, overrides, saved, layout):
            raise CommandError(
                f"--{key}: this changes on all nodes at once, and not node by node; remove it here, and pass it to "
                "`skiff up` on one control-plane node"
            )


def _differs(node: ClusterSettings, overrides: dict[str, Any], saved: dict[str, Any], layout: Layout) -> bool:
    # The document of a node that has joined omits the keys of the first node.
    requested = replace(node, **overrides)
    if (requested.disabled_addons, requested.backup) != (node.disabled_addons, node.backup):
        return True
    return saved_settings.to_document(requested, layout) != saved


def describe_differences(before: ClusterValues, after: ClusterValues) -> Iterator[str]:
    """Yields `NAME: OLD -> NEW` for each changed value. Secrets are redacted."""
    old, new = before.by_name(), after.by_name()

    def show(values: dict[str, str], name: str) -> str:
        if values.get(name):
            return str(saved_settings.redact(name, values[name]))
        # Only a component's flag can be set to nothing.
        return '""' if name in values and name not in KEYS.values() else "(unset)"

    for name in before.differences(after):
        yield f"{name}: {show(old, name)} -> {show(new, name)}"


def read_document(layout: Layout) -> dict[str, Any]:
    """Returns this node's copy of the cluster's settings, as a file for `apply`. Raises CommandError."""
    node = settings.require(layout)
    if node.role == "worker":
        raise CommandError("--cluster: a worker has only its part of the settings; run this on a control-plane node")
    if node.revision is None:
        click.echo("warning: the cluster has no revision yet, so these are this node's values", err=True)
        return saved_settings.cluster_document(revisions.shared_values(node))
    if not revisions.is_final(node):
        click.echo(f"warning: the rollout of this node's revision {node.revision.number} has not succeeded", err=True)
    return saved_settings.cluster_document(node.revision.values)
