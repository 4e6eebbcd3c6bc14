"""Carries out a `MovePlan`, one application at a time. It can be repeated after an interruption.

Functions raise StatusError or TransportError. Any other failure ends only its application's move, and is in the result.
"""

import asyncio
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from functools import partial

from apimachinery import Obj
from apimachinery.errors import StatusError
from contracts.storage_operations import TransferSpec
from skiff.errors import CommandError
from skiff.operations.cluster import Cluster, Volume, pods_using
from skiff.repository.repository import Backups, prune_lock
from skiff.restore.move import directories, images, schedules, workloads
from skiff.restore.move.plan import Move, MovePlan, moved_row, outcome_of, recovered_rows, volume_row
from skiff.restore.node.outcome import Action, Outcome, Row
from skiff.volumes import node_loss, transfer, volume_pods
from skiff.volumes.applications import Application
from skiff.volumes.placement import Placement, controller_of
from skiff.volumes.preparation import Escort


async def run(cluster: Cluster, plan: MovePlan) -> Outcome:
    """Also raises CommandError if a lost node has returned."""
    plan.images.cluster = cluster  # the connection that made the plan was closed for the prompt
    execution, backups = _Execution(cluster, plan), plan.options.backups
    with ExitStack() as locks:
        if backups:
            await asyncio.to_thread(_register, plan, backups)
            await node_loss.check_not_renewing(cluster, plan.options.node)
            for move in plan.moves:  # before the taint, which has the node's pods replaced
                await execution.hold(move)
            await node_loss.declare_off(cluster, plan.options.node)
        if backups and (plan.images.backup or any(move.directories for move in plan.moves)):
            await asyncio.to_thread(locks.enter_context, prune_lock(cluster.layout, cluster.report, is_reader=True))
        await execution.provide_images(plan.other_images, plan.image_node(cluster.node_name))
        for move in plan.moves:
            await execution.move(move)
    if plan.options.wait:  # all at once, since each has to stay Ready for a while
        await asyncio.gather(*(execution.wait_for_pods(*arrived) for arrived in execution.arrived))
    rows = *execution.rows, *plan.staying, *execution.image_rows.values()
    outcome = outcome_of(rows, [*plan.problems(), *execution.problems])
    return Outcome(outcome.rows, outcome.other_problems, tuple(execution.advice))


def _register(plan: MovePlan, backups: Backups) -> None:
    """All of them now, since the last transfer may begin in hours. One that is gone fails only its own."""
    recoveries = [recovery for move in plan.moves for recovery in move.recoveries]
    names = {volume.snapshot for recovery in recoveries for volume in recovery.spec.volumes if volume.snapshot}
    for name in names | {step.backup.id for move in plan.moves for step in move.directories if step.backup}:
        with suppress(CommandError):
            backups.register(backups.find(name))


@dataclass
class _Execution:
    cluster: Cluster
    plan: MovePlan
    rows: list[Row] = field(default_factory=list)
    #: By the image's name.
    image_rows: dict[str, Row] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)
    advice: list[str] = field(default_factory=list)
    #: The applications whose pods should start, and where.
    arrived: list[tuple[Move, str]] = field(default_factory=list)

    async def hold(self, move: Move) -> None:
        try:
            await workloads.wait_for_data(self.cluster, move.application)
        except (CommandError, StatusError) as error:  # a tenant's policy must not end the others' moves
            self.problems.append(f"the pods of {move.application.title} may start without their data: {error}")

    async def provide_images(self, names: set[str], node: str) -> list[Row]:
        """Returns the rows of those that the node lacks."""
        found = await self.plan.images.provide(names, node)
        for name, row in found.items():
            if name not in self.image_rows or row.problem or row.action != Action.KEEP:
                self.image_rows[name] = row
        return [row for row in found.values() if row.action == Action.MISSING]

    async def move(self, move: Move) -> None:
        if not move.is_possible:
            self.rows += move.rows()
            return
        try:
            node = await (self._fail_over(move) if self.plan.options.backups else self._migrate(move))
        except (CommandError, OSError, StatusError) as error:
            failed = move.failed_rows(str(error))
            self.rows += failed
            if not any(row.action == Action.MISSING for row in failed):  # it had nothing to copy
                self.problems.append(f"{move.application.title} stays: {error}")
            return
        try:
            await workloads.follow(self.cluster, move.application, node)
            self.arrived.append((move, node))
        except (CommandError, StatusError) as error:
            self.problems.append(
                f"the pods of {move.application.title} cannot follow it: {error}; fix this, and repeat"
            )
            return
        moved = [step.directory for step in move.directories if step.row.action != Action.LEAVE]
        if not move.application.workloads:  # nothing will fill a skipped one
            moved = [step.directory for step in move.directories if step.row.action not in (Action.LEAVE, Action.SKIP)]
        try:
            self.advice += await schedules.follow(self.cluster, moved, node)
        except (CommandError, OSError, StatusError) as error:
            self.problems.append(f"the backup schedule still names node {move.application.node}: {error}; repeat this")

    async def _fail_over(self, move: Move) -> str:
        options, application = self.plan.options, move.application
        await directories.copy(self.cluster, options, move.directories)
        await self.provide_images(images.used_by(application.workloads), move.destination)
        rows = [step.row for step in move.directories]
        for recovery in move.recoveries:
            try:
                self.problems += await transfer.start(self.cluster, recovery.spec, options.backups, Escort(application))
                rows += recovered_rows(recovery)
            except CommandError as error:  # its pods wait for their volumes
                rows += [volume_row(volume).missing(str(error)) for volume in recovery.volumes]
        self.rows += rows
        return move.destination

    async def _migrate(self, move: Move) -> str:
        options, application, is_stopped = self.plan.options, move.application, False

        async def before_stop(node: str) -> None:
            nonlocal is_stopped
            if lacking := await self.provide_images(images.used_by(application.workloads), node):
                raise CommandError(f"its pods also need {', '.join(row.label for row in lacking)}")
            await workloads.check_stoppable(self.cluster, application, not options.disable_eviction)
            is_stopped = True
            await workloads.stop(self.cluster, application)

        copy = partial(directories.copy, self.cluster, options, move.directories)
        node = move.destination
        try:
            if volumes := application.volumes:
                requests = tuple(volume.request() for volume in volumes)
                spec = TransferSpec("Migrate", requests, node, options.node, disableEviction=options.disable_eviction)
                escort = Escort(application, not options.volume, before_stop, copy)
                self.problems += await transfer.start(self.cluster, spec, escort=escort)
                node = (await self.cluster.volume_of(volumes[0].name)).node
            elif application.is_present or any(step.request for step in move.directories):
                await self._check_room(application, node)
                await before_stop(node)
                await copy()
        except BaseException:
            if is_stopped:
                await self._resume(move)
            raise
        self.rows += [
            *(moved_row(volume, node) for volume in volumes),
            *(s.row for s in move.directories),
        ]
        return node

    async def _check_room(self, application: Application, node: str) -> None:
        """Raises CommandError if its pods do not fit. The plan may be hours old, and lacks the transfers' nodes."""
        unplanned = [move for move, destination in self.arrived if destination == node and not move.destination]
        volumes = [volume for move in unplanned for volume in move.application.volumes]
        unbound = [pod for pod in pods_using(volumes, await self.cluster.pods()) if not pod["spec"].get("nodeName")]
        application = replace(application, selecting=await workloads.read_again(self.cluster, application.selecting))
        placement = await Placement.read(self.cluster, (), None, application)
        placement.with_scheduled(unbound, node).candidates(node)

    async def _resume(self, move: Move) -> None:
        """Lets the pods continue on the old node, unless their volumes may have switched."""
        volumes = [await self.cluster.find_volume(volume.name) for volume in move.application.volumes]
        node = move.application.node
        if all(volume is None or (volume.node == node and not volume.record.stopped) for volume in volumes):
            await workloads.follow(self.cluster, move.application, node)

    async def wait_for_pods(self, move: Move, node: str) -> None:
        application, cluster = move.application, self.cluster
        labels = {row.label for row in (*self.rows, *self.image_rows.values()) if row.action == Action.MISSING}
        needed = [self.image_rows[name] for name in images.used_by(application.workloads) & self.image_rows.keys()]
        if any(row.label in labels for row in (*needed, *map(volume_row, application.volumes))):
            return
        volumes = [await cluster.find_volume(volume.name) for volume in application.volumes]
        if any(volume is None or volume.record.repair for volume in volumes):
            return
        returning = [w for w in application.workloads if any(controller_of(p) or not w.nodes for p in w.active_pods)]
        if not (expected := [w for w in returning if w.is_editable or w not in application.selecting]):
            return
        title = application.title
        cluster.report(f"waiting for the pods of {title}")
        list_pods = partial(self._pods, [v for v in volumes if v], move)
        seconds, namespace = self.plan.options.wait, expected[0].namespace
        if state := await volume_pods.wait_until_ready(cluster, list_pods, node, namespace, seconds):
            self.problems.append(f"{title} is on node {node}, but {state}")
        else:
            cluster.report(f"the pods of {title} are Ready on node {node}")

    async def _pods(self, volumes: Sequence[Volume], move: Move) -> list[Obj]:
        namespaces = {volume.claim.namespace for volume in volumes}
        pods = pods_using(volumes, [pod for namespace in namespaces for pod in await self.cluster.pods(namespace)])
        return [*pods, *await workloads.pods_of(self.cluster, move.application.selecting, with_finished=True)]
