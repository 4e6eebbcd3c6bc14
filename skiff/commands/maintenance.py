"""What `skiff node reboot`, `upgrade --all` and `config apply` share: options, the plan, its confirmation, progress."""

from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from component_base.clock import SystemClock
from contracts.maintenance import (
    DEFAULT_TIMEOUT_SECONDS,
    DELETE_COMMAND,
    SHOW_COMMAND,
    ClusterMaintenance,
    MaintenanceSpec,
)
from skiff import flag_values
from skiff.commands.conventions import ProgressPrinter, fail
from skiff.commands.token import require_control_plane
from skiff.node.config.settings import Layout
from skiff.node.host import package_files, preflight, reserved_ports
from skiff.node.workflow import Reporter
from skiff.operations import cluster

if TYPE_CHECKING:
    from skiff.maintenance.plan import Plan

DRY_RUN = click.option("--dry-run", is_flag=True, help="Only print the plan.")
TIMEOUT = click.option(
    "--timeout",
    type=flag_values.Seconds(60, 86_400),
    default=DEFAULT_TIMEOUT_SECONDS,
    show_default=True,
    help="How long each step may take on each node, such as its restart or the recovery of the workloads: "
    "from 1m to 24h. A plain number means seconds.",
)
CONTINUES = f"it continues without this command; {SHOW_COMMAND} shows it, and {DELETE_COMMAND} cancels it"


def run_maintenance(
    state_dir: Path,
    request: MaintenanceSpec,
    files: Sequence[Path],
    dry_run: bool,
    yes: bool,
    upgrade_this_node: Callable[[], None] | None = None,
) -> None:
    """Starts an operation, unless the same one is running, and follows it. Exits or raises CommandError on failure.

    An upgrade needs `upgrade_this_node`, for a plan that has a `first_node`.
    """
    from skiff.maintenance import submission  # imported lazily: it loads the scheduler

    preflight.require_root(f"the {request.type.lower()} of nodes needs root")
    layout, node = require_control_plane(state_dir)
    report = ProgressPrinter(SystemClock()).report
    if request.type == "Upgrade" and not dry_run:
        reserved_ports.reclaim(node, layout, report)
    packages = {package_files.read(file): file for file in files}
    operation = cluster.run(layout, report, submission.find_current)
    if operation is None or operation.status.phase.is_final:
        plan = cluster.run(layout, report, partial(submission.read_plan, request, list(packages)))
        if not review(plan, dry_run, yes):
            return
        if plan.first_node:
            assert upgrade_this_node is not None
            cluster.run(layout, report, partial(submission.prepare_first_node, plan))
            upgrade_this_node()
        operation = cluster.run(layout, report, partial(submission.submit, plan, packages))
    else:
        running = operation.spec
        title = f"the {running.type.lower()} of {len(running.nodes)} nodes is running already"
        all_nodes = {} if running.version else cluster.run(layout, report, cluster.Cluster.nodes)
        requested = request.nodes or tuple(all_nodes)
        is_covered = set(requested) <= set(running.nodes) and all(p.version == running.version for p in packages)
        if dry_run or running.type != request.type or not is_covered:
            fail(f"{title}; {SHOW_COMMAND} shows it, and {DELETE_COMMAND} cancels it")
        finished = operation.status.finishedNodes
        begun = [name for name in running.nodes[: finished + 1] if name in requested]
        if begun and set(requested) != set(running.nodes):
            fail(f"{title}, and has reached {', '.join(begun)} before this command; run this again when it has ended")
        report(f"{title}, with the options that it was started with")
        if finished:
            report(f"finished before this command, and not repeated: {', '.join(running.nodes[:finished])}")
    follow(operation, layout, report)


def review(plan: "Plan", dry_run: bool, yes: bool) -> bool:
    """Prints a plan, and returns whether to carry it out. Exits if it has obstacles, or is declined."""
    click.echo("\n  ".join(["Plan, one node at a time:", *plan.lines]))
    if plan.obstacles:
        fail("\n  ".join(["no node was changed, because:", *plan.obstacles]))
    if dry_run or not plan.jobs:
        return False
    if not yes:
        _confirm()
    return True


def follow(operation: ClusterMaintenance, layout: Layout, report: Reporter) -> None:
    """Prints an operation's progress until it has succeeded. Exits or raises CommandError on failure."""
    from skiff.maintenance import submission

    report(CONTINUES)
    try:
        cluster.run(layout, report, partial(submission.follow, operation))
    except KeyboardInterrupt:
        fail(CONTINUES, 130)


def _confirm() -> None:
    try:
        click.confirm("Continue?", abort=True)
    except click.Abort:
        fail("no node was changed, since this needs confirmation; pass --yes to skip the prompt")
