"""Decides where each application of a node goes, and which data it gets. It changes nothing.

Functions raise CommandError, OSError, StatusError or TransportError.
"""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from apimachinery import Obj
from contracts import volume_records
from contracts.backup_manifests import ID_LENGTH
from contracts.storage_operations import HostPath
from skiff.errors import CommandError
from skiff.operations.cluster import Cluster, Volume, is_declared_off, is_ready
from skiff.repository import credentials
from skiff.repository.recovery_choice import Kind
from skiff.repository.repository import Backups, cluster_id_of
from skiff.restore.move import directories, images, workloads
from skiff.restore.move.directories import DirectoryPlanner, DirectoryStep
from skiff.restore.move.images import LocalImages
from skiff.restore.move.options import MoveOptions
from skiff.restore.node.outcome import NOT_RESTORED, Action, Outcome, Row
from skiff.restore.request import RestoreRequest
from skiff.volumes import node_loss
from skiff.volumes.applications import Application, NodeContents
from skiff.volumes.node_loss import Recovery
from skiff.volumes.placement import Placement, controller_of

#: On how many nodes an application's directories are tried.
MAX_CANDIDATES = 3


@dataclass(frozen=True)
class Move:
    """What happens to one application."""

    application: Application
    #: "" if its transfer chooses the node.
    destination: str = ""
    directories: Sequence[DirectoryStep] = ()
    #: If its node is lost, the copy that each of its groups gets.
    recoveries: Sequence[Recovery] = ()
    #: Why it cannot move, apart from its directories.
    obstacle: str = ""

    @property
    def lacking(self) -> list[str]:
        return [step.row.label for step in self.directories if step.row.action == Action.MISSING]

    @property
    def is_possible(self) -> bool:
        return not (self.obstacle or self.lacking)

    def rows(self) -> list[Row]:
        """Returns the result for its volumes and directories, unless something fails."""
        if not self.is_possible:
            return self.failed_rows(self.obstacle or f"its pods also need {', '.join(self.lacking)}")
        found = [row for recovery in self.recoveries for row in recovered_rows(recovery)]
        moved = [moved_row(volume, self.destination) for volume in self.application.volumes]
        return [*(found or moved), *(step.row for step in self.directories)]

    def failed_rows(self, reason: str) -> list[Row]:
        """Returns the result if it stays on its node."""
        planned = {step.row.label: step.row for step in self.directories if not step.request}
        rows = [volume_row(volume).missing(reason) for volume in self.application.volumes]
        for label in (str(directory.location) for directory in self.application.directories):
            row = Row(label=label, node=self.application.node, action=Action.MISSING)
            rows.append(planned.get(label) or row.missing(reason))
        return rows


def volume_row(volume: Volume) -> Row:
    label = str(volume.claim) if volume.is_bound else volume.name
    return Row(label=label, volume=volume.name, node=volume.node, action=Action.LEAVE)


def moved_row(volume: Volume, destination: str) -> Row:
    return volume_row(volume).with_result(Action.MOVE, note=f"to node {destination}" if destination else "")


def recovered_rows(recovery: Recovery) -> list[Row]:
    copy, note = recovery.copy, f"on node {recovery.spec.destination}"
    name = "replica" if copy.kind == Kind.REPLICA else copy.name[:ID_LENGTH]
    return [
        volume_row(volume).with_result(Action.RESTORE, backup=name, time=copy.time, note=note)
        for volume in recovery.volumes
    ]


@dataclass(frozen=True)
class MovePlan:
    options: MoveOptions
    contents: NodeContents
    images: LocalImages
    moves: Sequence[Move]
    #: What stays on the node, and is no problem.
    staying: Sequence[Row] = ()
    #: The images that `describe` and `expected_outcome` name.
    image_rows: Sequence[Row] = field(default=(), repr=False)

    @property
    def other_images(self) -> set[str]:
        """Those that workloads without data on the node use. They go to `image_node`."""
        others = [w for w in self.contents.workloads if not any(w in m.application.workloads for m in self.moves)]
        return set() if self.options.volume else self.images.names & images.used_by(others)

    def image_node(self, own: str) -> str:
        """Returns the node for `other_images`: if possible a control-plane node, from which all others copy."""
        ready = [name for name, node in self.contents.nodes.items() if is_ready(node) and name != self.options.node]
        workers = {name for name in ready if directories.is_worker(replace(self.contents, node=name))}
        return min(
            ready, key=lambda name: (name in workers, name != own, name != self.options.destination), default=own
        )

    def describe(self) -> Iterator[str]:
        """Yields a line for each thing that the move does, and for each that it cannot do."""
        node = self.options.node
        for move in self.moves:
            application = move.application
            if not move.is_possible:
                reason = move.obstacle or f"{', '.join(move.lacking)} is missing"
                yield f"{application.title}: stays on node {node}: {reason}"
                if self.options.backups:
                    for workload in workloads.unselective(application, dict(self.contents.nodes)):
                        yield f"{workload.title} is stopped, and selects node {node} until its data are restored"
                continue
            yield from (recovery.description for recovery in move.recoveries)
            for row in (step.row for step in move.directories if step.request):
                origin = f"from backup {row.backup}" if row.backup else "its present files, once its pods have stopped"
                yield f"{row.label}: on node {move.destination}, {origin}"
            for workload in (workload for workload in application.selecting if workload.is_editable):
                yield f"{workload.title} will select node {move.destination}; change that in its manifest, too"
        for row in (row for row in self.image_rows if row.action == Action.RESTORE):
            doubt = f"; it {row.problem}" if row.problem else ""
            yield f"{row.label}: {row.note}, from backup {row.backup}{doubt}"

    def warnings(self) -> Iterator[str]:
        for move in (move for move in self.moves if move.is_possible and self.options.backups):
            for workload in move.application.workloads:
                if not (workload.has_template or controller_of(workload.body)) and workload.nodes:
                    yield f"warning: {workload.title} has no controller that would create it again"

    def problems(self) -> list[str]:
        """Returns those that concern no row."""
        found = [
            f"{move.application.title} stays: {move.obstacle}"
            for move in self.moves
            if move.obstacle and not move.rows()
        ]
        for move in (move for move in self.moves if self.options.backups):
            place = f"node {move.destination}" if move.is_possible else "the node that gets its data"
            for workload in (workload for workload in move.application.selecting if not workload.is_editable):
                found.append(f"{workload.title} cannot follow its data; create it or its owner again for {place}")
        return found

    def expected_outcome(self) -> Outcome:
        rows = [row for move in self.moves for row in move.rows()]
        return outcome_of([*rows, *self.staying, *self.image_rows], self.problems())


def outcome_of(rows: Sequence[Row], problems: Sequence[str]) -> Outcome:
    """Takes the reasons that have several lines, such as a list of copies, out of the table."""
    long = [row for row in rows if "\n" in row.problem]
    reasons = [row.problem.removeprefix(NOT_RESTORED) for row in long]
    rows = [row.missing("see below") if row in long else row for row in rows]
    return Outcome(tuple(rows), tuple(dict.fromkeys([*reasons, *problems])))


async def make(cluster: Cluster, options: MoveOptions) -> MovePlan:
    contents = await NodeContents.read(cluster, options.node)
    if options.backups:
        contents = replace(contents, saved=await _saved_directories(cluster, options, options.backups, contents))
    found, staying = _select(options, contents)
    if options.volume and is_ready(contents.nodes.get(options.node)):
        contents = await contents.with_shares_of(cluster, found[0], options.skipped)
        found, staying = _select(replace(options, skipped=()), contents)  # one may belong to a workload that stays
    found = [replace(application, needs_all_replicas=not options.backups) for application in found]
    local = LocalImages(cluster, options, contents)
    await local.survey([workload for application in found for workload in application.workloads])
    if not (found or staying or local.names or options.node in contents.nodes):
        raise CommandError(f"{options.node} is not a node of this cluster, and has no data; see `skiff volumes status`")
    moves, arriving = list[Move](), list[Obj]()
    # Replicas get their room first, since a backup can go to any node.
    for application in sorted(found, key=lambda each: not any(volume.record.replica for volume in each.volumes)):
        earlier = [recovery for move in moves if move.is_possible for recovery in move.recoveries]
        try:
            moves.append(await _Planner(cluster, options, contents, application, earlier, arriving).plan())
        except CommandError as error:
            moves.append(Move(application, obstacle=str(error)))
        arriving += await _arriving_pods(cluster, moves[-1])
    plan = MovePlan(options, contents, local, moves, staying)
    if not options.backups:
        return plan
    rows = await local.plan(plan.other_images, plan.image_node(cluster.node_name))
    for move in (move for move in moves if move.is_possible):
        rows |= await local.plan(images.used_by(move.application.workloads), move.destination)
    return replace(plan, image_rows=list(rows.values()))


async def _arriving_pods(cluster: Cluster, move: Move) -> list[Obj]:
    """Returns the pods of a move as they will be on its destination, if that is known."""
    if not (move.is_possible and move.destination):
        return []
    placement = await Placement.read(cluster, move.application.volumes, None, move.application)
    return [pod | {"spec": pod["spec"] | {"nodeName": move.destination}} for pod in placement.moving]


async def for_restore(cluster: Cluster, request: RestoreRequest) -> MovePlan | None:
    """Returns the plan for `skiff restore volumes --node`, if that node is off and had more than volumes.

    Returns None if the flags or a volume's hold call for a restore of single PVCs.
    """
    flags = request.options
    if flags.backup_id or flags.namespace or not all(":" in label for label in flags.skip_volumes):
        return None
    if not is_declared_off((await cluster.nodes()).get(flags.node)):
        return None
    contents = await NodeContents.read(cluster, flags.node)
    if not contents.applications() or any(volume.record.hold for group in contents.groups for volume in group):
        return None
    stored = credentials.repositories(cluster.layout)
    named = [f"--repository={location}" for location in request.backups.repositories if location not in stored]
    options = MoveOptions(
        node=flags.node,
        backups=request.backups,
        destination=flags.destination,
        copies=flags.copies,
        skipped=flags.skip_volumes,
        repository_flags=(*named, "--password-file=FILE") if named else (),
    )
    plan = await make(cluster, options)
    return plan if plan.image_rows or any(move.application.directories for move in plan.moves) else None


async def _saved_directories(
    cluster: Cluster, options: MoveOptions, backups: Backups, contents: NodeContents
) -> list[HostPath]:
    """Returns those in the node's last backup. The owner may have taken them out of a schedule that kept failing."""
    known = list(backups.seen(cluster_id_of(cluster.layout)))
    if options.repository_flags or contents.directories:  # otherwise a dead mount must not block the replicas
        with suppress(CommandError):  # each directory names the error
            known += await asyncio.to_thread(directories.own_backups, cluster, backups)
    parts = [backup for backup in known if backup.node(options.node).snapshot and not backup.namespace]
    last = {backup.schedule: backup for backup in sorted(parts, key=lambda backup: backup.sequence)}
    newest = max((backup.sequence for backup in parts), default=0)
    # A manual backup stays for ever, and may have what the owner has given up long ago.
    current = [backup for backup in last.values() if backup.schedule or backup.sequence == newest]
    entries = [entry for backup in current for entry in backup.volumes if entry.node == options.node]
    return [entry.hostPath for entry in entries if entry.hostPath and entry.snapshot]


def _select(options: MoveOptions, contents: NodeContents) -> tuple[list[Application], list[Row]]:
    """Checks the flags. Returns the applications that are to move, and the rows of what stays."""
    found, node = contents.applications(), options.node
    if options.volume:
        found = [each for each in found if any(volume.name == options.volume for volume in each.volumes)]
        if not found:
            raise CommandError("this PVC is an ephemeral volume, which ends with its pod")
    labels = {str(directory.location) for each in found for directory in each.directories}
    if unknown := set(options.skipped) - labels:
        known = f"only {', '.join(sorted(labels))}" if labels else "nor any other"
        raise CommandError(f"--skip-volume: this does not move the host directory {min(unknown)}, {known}")
    if unknown := options.copies.keys() - {str(volume.claim) for group in contents.groups for volume in group}:
        raise CommandError(f"--use: PVC {min(unknown)} is not on this node; see `skiff volumes status`")
    for group in contents.groups:
        if len({options.copies.get(str(volume.claim)) for volume in group} - {None}) > 1:
            claims = ", ".join(str(volume.claim) for volume in group)
            raise CommandError(f"--use: PVC {claims} belong together; name one copy, for any of them")
    staying = [
        Row(label=str(directory.location), node=node, action=Action.LEAVE, note="each node has its own")
        for directory in ([] if options.volume else contents.node_directories)
    ]
    for unbound in [each for each in found if options.backups and each.groups]:
        if not any(volume.is_bound for volume in unbound.volumes):
            found.remove(unbound)
            for volume in unbound.volumes:
                note = f"it has no PVC; {volume_records.how_to_choose(volume.name)}"
                staying.append(volume_row(volume).with_result(Action.LEAVE, note=note))
    return found, staying


@dataclass(frozen=True)
class _Planner:
    cluster: Cluster
    options: MoveOptions
    contents: NodeContents
    application: Application
    earlier: Sequence[Recovery]
    #: The pods of the moves that were planned before, on their destinations.
    arriving: Sequence[Obj]

    async def plan(self) -> Move:
        application, options = self.application, self.options
        if not (options.backups or is_ready(self.contents.nodes.get(options.node))):
            raise CommandError(
                f"node {options.node} is not Ready; {volume_records.how_to_rescue('', options.node, False)}"
            )
        if not (application.directories or application.selecting):
            if options.backups:
                return await self._plan_on(options.destination)
            return Move(application, options.destination)
        for workload in () if options.backups else application.selecting:
            if not workload.is_editable:
                raise CommandError(f"{workload.title} cannot be given a nodeSelector; remove it first, or its owner")
            if workload.resource == "cronjobs" and any(pod["spec"].get("nodeName") for pod in workload.active_pods):
                raise CommandError(f"{workload.title} is running; repeat this when its Job has ended")
        if options.destination == options.node:
            raise CommandError(f"it is on node {options.node} already")
        attempts = []
        for node in (await self._candidates())[:MAX_CANDIDATES]:
            attempts.append(await self._plan_on(node))
            if attempts[-1].is_possible or attempts[-1].destination != node:  # a replica decides
                return attempts[-1]
        return attempts[0]

    async def _candidates(self) -> list[str]:
        application = self.application
        if application.groups and self.options.backups and any(v.record.replica for v in application.volumes):
            return [self.options.destination]
        # One PVC's migration leaves the owner's choice of a node alone.
        placement = await Placement.read(self.cluster, application.volumes, None, application, not self.options.volume)
        later = placement.with_arriving(self.arriving)
        requested = self.options.destination or application.new_node
        if not self.options.backups:  # a migration must not stop pods for a node that is full by then
            return later.candidates(requested)
        return sorted(placement.candidates(requested), key=lambda name: bool(later.rejection(name)))

    async def _plan_on(self, node: str) -> Move:
        application, options, recoveries = self.application, self.options, list[Recovery]()
        groups = sorted(application.groups, key=lambda group: not any(volume.record.replica for volume in group))
        for group in groups if options.backups else ():
            assert options.backups is not None
            requested = max(options.copies.get(str(volume.claim), "") for volume in group)
            earlier = [*self.earlier, *recoveries]
            recovery = await node_loss.plan_recovery(
                self.cluster, group, options.backups, node, earlier, requested, application
            )
            if recoveries and recovery.spec.destination != node:
                raise CommandError(
                    f"its replicas are on the nodes {node} and {recovery.spec.destination}, but its pods must run "
                    "together; take a backup for one of them with --use"
                )
            recoveries.append(recovery)
            node = recovery.spec.destination
        steps = await DirectoryPlanner(self.cluster, options, self.contents, application, node).plan()
        return Move(application, node, steps, recoveries)
