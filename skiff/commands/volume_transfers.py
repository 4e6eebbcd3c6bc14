"""The subcommands of `skiff volumes` that concern all nodes, such as status, migrate, failover and release."""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

import click

from apimachinery import timestamps
from component_base.clock import SystemClock
from component_base.logs import escape_control_chars
from component_base.suggested_commands import shell_command
from contracts import volume_records
from contracts.storage_operations import TransferSpec, TransferVolume
from contracts.volume_records import LIVE, Copy, Replica
from kinds.parts import ages
from skiff import flag_values
from skiff.commands.backup_contents import print_backup_contents
from skiff.commands.conventions import STATE_DIR, YES, ProgressPrinter, confirm_or_exit, fail, single_option
from skiff.commands.repository_options import (
    PASSWORD_FILE,
    REPOSITORY,
    SCHEDULE,
    USE,
    exit_if_incomplete,
    named_repository,
    open_backups,
)
from skiff.commands.results import exit_if_lacking, print_results
from skiff.commands.token import require_control_plane
from skiff.ctl.printing.columns import print_table
from skiff.errors import CommandError
from skiff.operations.cluster import Cluster, Volume, describe_claims, is_ready, run
from skiff.restore.move import execution
from skiff.restore.move import plan as move_plan
from skiff.restore.move.options import MoveOptions
from skiff.restore.move.plan import MovePlan
from skiff.restore.node.outcome import NOT_RESTORED, Action, Outcome
from skiff.restore.submission import printable
from skiff.volumes import node_loss, repair, transfer
from skiff.volumes.agent.volumes import Inventory, NodeVolumes

T = TypeVar("T")
CLAIM = click.argument("claim", metavar="NAMESPACE/PVC")
WAIT = click.option(
    "--wait",
    default="5m",
    show_default=True,
    metavar="DURATION",
    callback=flag_values.converted_by(flag_values.parse_timeout),
    help="How long to wait for the pods to be Ready again; 0 does not wait.",
)
SKIP_DIRECTORY = click.option(
    "--skip-volume",
    "skipped",
    multiple=True,
    metavar="NODE:DIRECTORY",
    callback=lambda _context, _option, labels: tuple(label.rstrip("/") for label in labels),
    help="Start its pods without the files of this host directory. Repeatable.",
)
ACCEPT_OTHER_DISK = click.option(
    "--accept-other-disk", is_flag=True, help="Move host directories although the new node lacks their disk."
)


def _run(state_dir: Path, work: Callable[[Cluster], Awaitable[T]]) -> T:
    return run(require_control_plane(state_dir)[0], ProgressPrinter(SystemClock()).report, work)


def _age(time: float) -> str:
    return ages.human_duration(max(0, SystemClock().now() - time)) if time else "-"


def _cost(replica: Replica | None) -> tuple[str, str]:
    """Returns the bytes that a replica writes a day, and its last pause."""
    if replica is None:
        return "-", "-"
    days = min(1.0, replica.measuredSeconds / 86_400)
    size = replica.bytesPerDay * days  # an extrapolation would count an initial import hundreds of times
    written = f"{size / 1e9:.1f}GB" if size >= 1e9 else f"{size / 1e6:.0f}MB"
    if days < 1:
        written += f"/{ages.human_duration(replica.measuredSeconds)}"
    pause = "-" if replica.pauseSeconds is None else f"{replica.pauseSeconds:.3f}s"
    return written if replica.measuredSeconds else "-", pause


@click.command(short_help="List all PVCs with their node, replica and backup.")
@STATE_DIR
def status(state_dir: Path) -> None:
    """Show the volumes of all nodes, with the age of their replica, last good backup and last verification.

    WRITES/DAY estimates what the replica's updates write on its node; on its first day, it is the amount so far.
    PAUSE is how long the last one paused the pods.
    """

    async def read(cluster: Cluster) -> None:
        nodes, rows, hints = await cluster.nodes(), [], []
        now = cluster.clock.now()
        for volume in await cluster.volumes():
            record, state = volume.record, volume.body["status"].get("phase", "Pending")
            # A replication keeps its lock for a while after its node has died, and rescues nothing.
            if not (record.stopped or is_ready(nodes.get(volume.node))):
                state = "Stranded"
            elif record.transfer:
                state = "Transferring"
            is_usable = state == "Bound" and not record.hold
            if is_usable and volume_records.lacks_current_copy(volume.body, record, nodes[volume.node], now):
                state = "Missing"
                hints.append(
                    f"PVC {volume.claim} is missing: {volume_records.how_to_restore(record, str(volume.claim))}"
                )
            replica = (record.replica.node, _age(record.replica.time)) if record.replica else ("-", "-")
            if record.replica and record.replica.gaps:
                replica = replica[0], f"{replica[1]},Incomplete"
                hints.append(f"the replica of PVC {volume.claim} is incomplete: it lacks {record.replica.gaps}")
            holder = nodes.get(replica[0])
            if holder and volume_records.lacks_replica(volume.name, record, holder, now):
                replica = replica[0], "Missing"
            backup = (record.backup.goodTime, record.backup.verifiedTime) if record.backup else (0, 0)
            title = str(volume.claim) if volume.is_bound else volume.name
            if record.repair and record.needs_repair:
                state = "NeedsRepair"
                pod = record.repair.podName and f" (its repair pod is {record.repair.podName})"
                hints.append(volume_records.held_notice(title) + pod)
            rows.append(
                (title, record.copy_hold or state, volume.node, *replica, *_cost(record.replica), *map(_age, backup))
            )
        header = "PVC", "STATE", "NODE", "REPLICA", "REPLICATED", "WRITES/DAY", "PAUSE", "BACKED-UP", "VERIFIED"
        print_table([header, *sorted(rows)])
        for hint in sorted(hints):
            click.echo(hint, err=True)
        await print_backup_contents(cluster)

    _run(state_dir, read)


@click.command(short_help="Show all copies of a volume on the nodes.")
@CLAIM
@STATE_DIR
def copies(claim: str, state_dir: Path) -> None:
    """Query every node for its copies of a volume, including those in the trash.

    The generation increases with each migration, failover and restore. A copy in the trash is as old as TIME or older.
    """

    async def read(cluster: Cluster) -> list[str]:
        volume, problems, rows = await cluster.volume_of(claim), [], list[Sequence[str]]()
        click.echo(f"The record of PVC {volume.claim} names generation {volume.record.generation} on {volume.node}.")
        for name, node in (await cluster.nodes()).items():
            try:
                async with cluster.agent(name, node) as agent:
                    rows += [(name, *row) for row in _describe(await agent.call(NodeVolumes.inspect, volume.name))]
            except CommandError as error:
                problems.append(str(error))
        print_table([("NODE", "GENERATION", "TIME", "COPY"), *rows])
        return problems

    exit_if_incomplete("list", _run(state_dir, read))


def _describe(found: Inventory) -> list[tuple[str, str, str]]:
    rows = [(str(found.report.generation), "-", LIVE)] if found.report.isLive else []
    for copy in Copy.parse_all(found.report.copies):
        gaps = found.describe_gaps(copy)
        rows.append((str(copy.generation), timestamps.format(copy.time), f"{copy} ({gaps})" if gaps else str(copy)))
    return rows + [("-", timestamps.format(int(name.partition(".")[0])), name) for name in found.trashed]


async def _group_of(cluster: Cluster, claim: str) -> list[Volume]:
    volume = await cluster.volume_of(claim)
    for group in await cluster.groups_on(volume.node):
        if volume.name in (member.name for member in group):
            return group
    raise CommandError(f"PVC {claim} is an ephemeral volume, which ends with its pod")


def _finish(operation: str, result: Outcome, is_dry_run: bool = False) -> None:
    """Prints the table of a move, and exits with 3 if it has problems."""
    print_results(result, is_dry_run)
    for line in result.advice:
        click.echo(escape_control_chars(line))
    if is_dry_run:
        click.echo("\nNothing was changed (--dry-run).")
    exit_if_lacking(operation, result)


def _members(group: Sequence[Volume]) -> tuple[TransferVolume, ...]:
    return tuple(volume.request() for volume in group)


@click.command(short_help="Move applications with their data to another node.")
@click.argument("claim", metavar="[NAMESPACE/PVC]", required=False)
@single_option(
    "--from", "source", default="", metavar="NODE", help="Move all applications that have data on this node."
)
@click.option("--to", "destination", default="", metavar="NODE", help="Default: a node on which the pods can run.")
@SKIP_DIRECTORY
@ACCEPT_OTHER_DISK
@click.option("--disable-eviction", is_flag=True, help="Stop pods even if a PodDisruptionBudget forbids it.")
@WAIT
@STATE_DIR
def migrate(claim: str | None, source: str, state_dir: Path, **flags: Any) -> None:
    """Move a PVC to another node, with the other PVCs, the host directories and the local images of its pods.

    Run this on a control-plane node. Volumes are copied while the pods run. Then the pods are stopped, the rest is
    copied, and they start on the new node. A volume's old copy goes to the trash, and a directory's stays.
    After a failure or Ctrl-C, the pods continue on the old node. Exit code 3 means that something has not moved.
    """
    if bool(claim) == bool(source):
        fail("pass either NAMESPACE/PVC or --from NODE", 2)

    async def move(cluster: Cluster) -> Outcome:
        volume = await cluster.volume_of(claim) if claim else None
        options = MoveOptions(node=volume.node if volume else source, volume=volume.name if volume else "", **flags)
        if volume and volume.node == options.destination:
            cluster.report(f"PVC {claim} is on node {options.destination} already")
            return Outcome()
        plan = await move_plan.make(cluster, options)
        for line in plan.describe():
            cluster.report(printable(line))
        result = await execution.run(cluster, plan)
        if not (result.rows or result.problems or plan.moves):
            cluster.report(f"node {options.node} has no data of applications")
        if volume and all(row.volume and row.action == Action.MISSING for row in result.rows):
            raise CommandError("\n  ".join(result.other_problems) or result.rows[0].problem.removeprefix(NOT_RESTORED))
        return result

    _finish("migration", _run(state_dir, move))


@click.command(short_help="Update a volume's replica now.")
@CLAIM
@click.option("--to", "destination", default="", metavar="NODE", help="Keep the replica on this node from now on.")
@STATE_DIR
def replicate(claim: str, destination: str, state_dir: Path) -> None:
    """Update the replica of a PVC and of its pods' other volumes, without waiting for the interval."""

    async def update(cluster: Cluster) -> list[str]:
        group = await _group_of(cluster, claim)
        if not any(volume.record.replicationSeconds for volume in group):
            first, annotation = group[0].claim, f"{volume_records.REPLICATE}=true"
            command = shell_command("kubectl annotate pvc", "-n", first.namespace, first.name, annotation)
            raise CommandError(f"PVC {claim} is not replicated; turn that on with `{command}`")
        return await transfer.start(cluster, TransferSpec("Replicate", _members(group), destination))

    exit_if_incomplete("replication", _run(state_dir, update))


@click.command(short_help="Restart a lost node's applications elsewhere.")
@click.argument("node")
@click.option("--to", "destination", default="", metavar="NODE", help="Where backups are restored. Default: any node.")
@REPOSITORY
@PASSWORD_FILE
@SCHEDULE
@USE
@SKIP_DIRECTORY
@ACCEPT_OTHER_DISK
@click.option("--dry-run", is_flag=True, help="Print the plan and the expected result, and change nothing.")
@click.option("--yes", "-y", is_flag=True, help="Confirm that NODE is off, without a prompt.")
@WAIT
@STATE_DIR
def failover(
    node: str,
    repository: str,
    password_file: Path | None,
    schedule_name: str,
    dry_run: bool,
    yes: bool,
    state_dir: Path,
    **flags: Any,
) -> None:
    """Restart the applications of a lost NODE elsewhere, with their PVCs, host directories and local images.

    These come from the newest consistent replicas or backups. What the applications wrote since then stays on NODE.
    An application whose data are missing waits, and the exit code is 3; fix the cause, and repeat the command.
    The repositories default to those of the schedules. Backups that a rollback or restore has rejected are passed over.
    """
    access = named_repository(repository, password_file, schedule_name)
    backups = open_backups(require_control_plane(state_dir)[0], access, schedule_name, click.echo)
    named = (f"--repository={access}", "--password-file=FILE") if access else ()
    options = MoveOptions(node=node, backups=backups, repository_flags=named, **flags)

    async def make_plan(cluster: Cluster) -> MovePlan:
        if not dry_run:
            await node_loss.check_not_renewing(cluster, node)
        return await move_plan.make(cluster, options)

    plan = _run(state_dir, make_plan)
    for line in (*plan.describe(), *plan.warnings()):
        click.echo(printable(line))
    if dry_run:
        _finish("failover", plan.expected_outcome(), is_dry_run=True)
        return
    click.echo(f"Later writes are not in these copies. If {node} is only cut off, its pods would run twice.")
    if not yes and not confirm_or_exit(f"Is {node} powered off?", "--yes"):
        fail("nothing was changed")
    _finish("failover", _run(state_dir, partial(execution.run, plan=plan)))


@click.command(short_help="Choose which copy of a volume is the current one.")
@CLAIM
@click.option("--node", required=True, metavar="NODE", help="The node that has the copy.")
@click.option("--copy", default=LIVE, show_default=True, metavar="COPY", help="From `skiff volumes copies`.")
@YES
@STATE_DIR
def use(claim: str, node: str, copy: str, yes: bool, state_dir: Path) -> None:
    """Make a copy the current one: for a volume that is on hold, or to undo a failover, migration or restore.

    Its pods are restarted. The previous copy stays in the trash until you purge it.
    """

    async def select(cluster: Cluster) -> list[str]:
        chosen = volume.request(copy=copy)
        problems = await transfer.start(cluster, TransferSpec("Select", (chosen,), node, disableEviction=True))
        if others := [other for other in group if other.name != volume.name and other.node != node]:
            problems.append(f"its pods also need {describe_claims(others)} on node {node}; choose or migrate that too")
        return problems

    volume = _run(state_dir, lambda cluster: cluster.volume_of(claim))
    groups = _run(state_dir, lambda cluster: cluster.groups_on(volume.node))
    group = next((group for group in groups if volume.name in (member.name for member in group)), [])
    if not yes and not confirm_or_exit(f"Use the copy {copy} on node {node} for PVC {volume.claim}?", "--yes"):
        fail("nothing was changed")
    exit_if_incomplete("change", _run(state_dir, select))


@click.command("repair", short_help="Let one pod mount a held volume.")
@CLAIM
@single_option("--pod", required=True, metavar="NAME", help="An existing pod that uses the PVC.")
@STATE_DIR
def allow_repair(claim: str, pod: str, state_dir: Path) -> None:
    """Let one pod check or repair a volume that is held, since its backup was not marked consistent.

    Create the pod first. All other pods wait until `skiff volumes release`.
    """
    _run(state_dir, lambda cluster: repair.allow_pod(cluster, claim, pod))


@click.command(short_help="Let a held volume's workloads start.")
@click.argument("claims", metavar="NAMESPACE/PVC...", nargs=-1, required=True)
@STATE_DIR
def release(claims: tuple[str, ...], state_dir: Path) -> None:
    """Accept the data of volumes that are held, since their backup was not marked consistent.

    Their pods start, their backup hooks run again, and replication overwrites their earlier replicas.
    """
    _run(state_dir, lambda cluster: repair.release(cluster, claims))


COMMANDS = status, copies, migrate, replicate, failover, use, allow_repair, release
