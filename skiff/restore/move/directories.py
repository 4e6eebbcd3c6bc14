"""Plans and copies the host directories of one application. Functions raise CommandError or OSError."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from apimachinery import timestamps
from component_base.suggested_commands import shell_command
from contracts.backup_manifests import Manifest, ManifestVolume
from skiff.backup import coverage, repository_reach, schedule
from skiff.backup.host_paths import Directory
from skiff.errors import CommandError
from skiff.operations.cluster import Cluster
from skiff.repository import recovery_choice, repository_lease
from skiff.repository.catalog import Consistency, VolumeBackup
from skiff.repository.recovery_choice import Candidate, DoubtfulChoiceError
from skiff.repository.repository import Backups, cluster_id_of
from skiff.restore.files import host_directories, host_path_restore
from skiff.restore.files.host_path_restore import Request
from skiff.restore.move.agent_service import NodeMoves, Target
from skiff.restore.move.options import MoveOptions
from skiff.restore.node import directory_plan
from skiff.restore.node.outcome import Action, Row
from skiff.restore.node.volume_plan import Facts
from skiff.restore.request import RestoreOptions
from skiff.volumes import copying
from skiff.volumes.applications import Application, NodeContents


@dataclass(frozen=True)
class DirectoryStep:
    directory: Directory
    #: The result, unless something fails.
    row: Row
    #: Set if its files are copied, and `backup` unless they are the present ones.
    request: Request | None = None
    backup: Manifest | None = None


def own_backups(cluster: Cluster, backups: Backups) -> list[Manifest]:
    """Reads the repositories, and returns this cluster's backups, oldest first. Blocks."""
    cluster_id = cluster_id_of(cluster.layout)
    return [backup for backup in backups.list() if backup.clusterId == cluster_id and not backup.namespace]


def describe_unreadable(backups: Backups, error: Exception) -> str:
    cause = next(filter(None, map(repository_reach.problem, backups.unreadable)), str(error))
    return f"its backup cannot be read: {cause}"


def is_worker(contents: NodeContents) -> bool:
    labels = contents.nodes.get(contents.node, {}).get("metadata", {}).get("labels") or {}
    return schedule.CONTROL_PLANE_LABEL not in labels


def _how_to_keep(row: Row) -> str:
    return f"If its pods should use those instead, pass `{shell_command('--skip-volume', row.label)}`"


@dataclass(frozen=True)
class DirectoryPlanner:
    """Decides what one node gets of an application's directories. It replaces no files but its own earlier copy."""

    cluster: Cluster
    options: MoveOptions
    contents: NodeContents
    application: Application
    destination: str

    async def plan(self) -> list[DirectoryStep]:
        steps = []
        for directory in self.application.directories:
            row = Row(label=str(directory.location), node=self.options.node, action=Action.RESTORE)
            try:
                if row.label in self.options.skipped:
                    step = DirectoryStep(directory, row.with_result(Action.SKIP))
                elif await self.contents.is_shared(self.cluster, directory.location, self.destination):
                    note = f"node {self.destination} has a network share there"
                    step = DirectoryStep(directory, row.with_result(Action.LEAVE, note=note))
                elif self.options.backups:
                    step = await self._plan_saved(self.options.backups, directory, row)
                elif await self.contents.is_on_share(self.cluster, directory.location, self.options.node):
                    # Its other users would go on with the original.
                    reason = f"node {self.destination} lacks this network share; mount it there, and repeat this"
                    step = DirectoryStep(directory, row.missing(f"{reason}. {self.options.how_to_skip(row.label)}"))
                else:
                    step = await self._plan_present(directory, row)
            except (CommandError, OSError) as error:
                step = DirectoryStep(directory, row.missing(str(error)))
            steps.append(step)
        return steps

    async def _inspect(self, request: Request) -> Target:
        async with self.cluster.agent(self.destination, self.contents.nodes.get(self.destination)) as agent:
            return await agent.call(NodeMoves.inspect_target, request)

    def _keep(self, directory: Directory, row: Row) -> DirectoryStep:
        note = f"an earlier run has brought it to node {self.destination}"
        return DirectoryStep(directory, row.with_result(Action.KEEP, note=note))

    def _has_left(self, directory: Directory) -> bool:
        """Returns whether its move is complete. Otherwise the old node may have written since any earlier copy."""
        is_scheduled = any(str(e) == str(directory.location) and not e.exclude for e in self.contents.scheduled)
        return not (self.application.is_present or is_scheduled)

    def _describe_earlier_copy(self, present: Target) -> str:
        return (
            f"node {self.destination} has a copy from a move of {timestamps.format(present.arrived)}, "
            f"which may lack what node {self.options.node} has written since"
        )

    async def _plan_present(self, directory: Directory, row: Row) -> DirectoryStep:
        node, is_backed_up = self.options.node, self.contents.is_backed_up(directory.location)
        try:
            async with self.cluster.agent(node, self.contents.nodes.get(node)) as agent:
                found = await agent.call(NodeMoves.measure_directory, directory, is_backed_up)
        except CommandError as error:
            raise CommandError(f"{error}. {self.options.how_to_skip(row.label)}") from error
        if found is None:
            return DirectoryStep(directory, row.with_result(Action.LEAVE, note="it has no files"))
        source = replace(directory.location, realPath=found.location.realPath, mounts=found.location.mounts)
        mounts = () if self.options.accept_other_disk else source.mounts
        # A path of the old node's choice is never written to, unless the owner's schedule has it.
        target = replace(directory.location, node=self.destination)
        target = replace(target, mounts=tuple(point for point in mounts if coverage.contains(point, target.real)))
        saved = VolumeBackup(
            consistency=Consistency.CONSISTENT, allocated_bytes=found.size, excluded=directory.excluded
        )
        saved = replace(saved, snapshot=await self._last_snapshot(directory, found.created_ms / 1000))
        request = Request(directory.name, saved, target, True, is_worker(self.contents), source_node=node, is_live=True)
        present = await self._inspect(request)
        if present.has_files and not present.is_unchanged:
            if present.arrived and self._has_left(directory):
                return self._keep(directory, row)
            if present.arrived:
                cause = self._describe_earlier_copy(present)
                raise CommandError(
                    f"{cause}; to replace its files, move them away, and repeat this. {_how_to_keep(row)}"
                )
            raise CommandError(
                f"node {self.destination} has other files there; move them away, and repeat this. {_how_to_keep(row)}"
            )
        row = row.with_result(Action.MOVE, note=f"to node {self.destination}; the old files stay on node {node}")
        return DirectoryStep(Directory(source, directory.excluded), row, request)

    async def _last_snapshot(self, directory: Directory, created: float) -> str:
        """Returns the one from which the present files descend, so that its backup need not be held; or ""."""
        backups = sorted((obj.spec for obj in await repository_lease.published(self.cluster)), key=lambda b: b.sequence)
        entries = filter(None, (backup.volume(directory.name) for backup in reversed(backups)))
        return next((e.changes or e.snapshot for e in entries if e.snapshot and e.created in (0.0, created)), "")

    async def _plan_saved(self, backups: Backups, directory: Directory, row: Row) -> DirectoryStep:
        target = replace(directory.location, node=self.destination, mounts=())
        probe = Request(directory.name, VolumeBackup(excluded=directory.excluded), target, True)
        present = await self._inspect(replace(probe, source_node=self.options.node))
        try:
            own = await asyncio.to_thread(own_backups, self.cluster, backups)
        except CommandError as error:
            raise CommandError(f"{describe_unreadable(backups, error)}. Then repeat this") from error
        saved = [(b, entry) for b in own if (entry := b.volume(directory.name)) and entry.snapshot]
        copies = await asyncio.to_thread(backups.candidates, cluster_id_of(self.cluster.layout), {directory.name: ""})
        missed = [copy for copy in copies if copy.unavailable and not copy.needs_request]
        times = [*(backup.time_of(directory.name) for backup, _ in saved), *(copy.time for copy in missed)]
        if present.arrived and all(time <= present.arrived for time in times):
            return self._plan_arrived(directory, row, present, saved)
        newest = max(missed, key=lambda copy: copy.sequence, default=None)
        if newest and not saved and backups.repositories:
            skip = self.options.how_to_skip(row.label)
            raise CommandError(f"its last backup is {newest}; make that available, or {skip}")
        if not saved:
            where = "has it" if backups.repositories else "is known to this node, unless you pass --repository"
            raise CommandError(f"no backup {where}; {self.options.how_to_skip(row.label)}")
        backup, entry = saved[-1]
        if newest and newest.sequence > backup.sequence:
            raise CommandError(
                f"its last backup is {newest}; make that available, or take that "
                f"of {timestamps.format(backup.time)} with `{self._restore_command(backup, entry)}`. Then repeat this"
            )
        self._check_undisputed(copies, own, backup, entry)
        if present.has_files and not present.is_unchanged:
            raise CommandError(
                f"node {self.destination} has other files there; `{self._restore_command(backup, entry)}` moves them "
                f"aside. Then repeat this. {_how_to_keep(row)}"
            )
        request = host_directories.request_for(backup, entry, target, self.options.accept_other_disk)
        await self._inspect(request)
        row = replace(row, backup=backup.short_id, time=backup.time_of(entry.name), note=f"on node {self.destination}")
        return DirectoryStep(directory, replace(row, problem=host_path_restore.describe_flaw(request)), request, backup)

    def _plan_arrived(
        self, directory: Directory, row: Row, present: Target, saved: Sequence[tuple[Manifest, ManifestVolume]]
    ) -> DirectoryStep:
        """Keeps a copy that came after the last backup, or fails if the application may have left it behind."""
        if self._has_left(directory):
            return self._keep(directory, row)
        origin = next((backup for backup, entry in reversed(saved) if entry.snapshot == present.snapshot), None)
        if origin and (present.is_unchanged or not self.application.is_present):
            return self._keep(directory, replace(row, backup=origin.short_id, time=origin.time_of(directory.name)))
        other = f"; `{self._restore_command(*saved[-1])}` replaces its files by an older backup" if saved else ""
        raise CommandError(f"{self._describe_earlier_copy(present)}{other}. {_how_to_keep(row)}")

    def _check_undisputed(
        self, copies: Sequence[Candidate], own: Sequence[Manifest], backup: Manifest, entry: ManifestVolume
    ) -> None:
        """Fails if the owner has to choose between a directory's last backup and an earlier one."""
        facts = Facts(options=RestoreOptions(), manifest=backup, backups=own, node=self.destination)
        if (whole := directory_plan.last_whole(facts, entry)[0]) is not backup:
            raise CommandError(
                f"its last backup, {backup.short_id}, is much smaller than that of {timestamps.format(whole.time)}; "
                f"run `{self._restore_command(whole, entry)}`, or name the last one there. Then repeat this"
            )
        try:
            for chosen in (copy for copy in copies if backup.id.startswith(copy.name)):
                recovery_choice.check_not_rolled_back(chosen, copies)
        except DoubtfulChoiceError as error:
            command = self._restore_command(None, entry)
            raise CommandError(
                f"it was rolled back after its last backup; run `{command}`. Then repeat this"
            ) from error

    def _restore_command(self, backup: Manifest | None, entry: ManifestVolume) -> str:
        flags = [f"--to={self.destination}", *([f"--backup={backup.short_id}"] if backup else [])]
        return shell_command("skiff restore directory", entry.label, *flags, *self.options.repository_flags)


async def copy(cluster: Cluster, options: MoveOptions, steps: Sequence[DirectoryStep]) -> None:
    """Puts all planned directories of an application into place, or none. No pod may be using them."""
    steps = [step for step in steps if step.request]
    requests = [step.request for step in steps if step.request]
    if not requests:
        return
    nodes, node, backups = await cluster.nodes(), requests[0].target.node, options.backups
    accesses = {
        step.directory.name: await asyncio.to_thread(backups.access, step.backup, options.node)
        for step in steps
        if backups and step.backup
    }
    async with cluster.agent(node, nodes.get(node)) as destination:
        if backups and node == cluster.node_name:
            await destination.call(NodeMoves.download_directories, accesses, requests)
            return
        sender = cluster.node_name if backups else options.node
        async with cluster.agent(sender, nodes.get(sender)) as source:
            if backups:
                sending = source.call(NodeMoves.send_saved_directories, accesses, requests)
            else:
                sending = source.call(NodeMoves.send_directories, [step.directory for step in steps])
            size = sum(request.saved.allocated_bytes for request in requests)
            receiving = destination.call(NodeMoves.receive_directories, requests)
            await copying.relay(source, destination, size, cluster.report, receiving, sending)
