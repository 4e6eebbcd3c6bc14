"""Brings back the volumes of `skiff restore --namespace` or `--pvc`, on whichever nodes they are."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from apimachinery import timestamps
from component_base.suggested_commands import shell_command
from contracts import volume_records
from contracts.local_path_volumes import node_affinity_for
from contracts.storage_operations import TransferSpec
from contracts.volume_records import Hold, Repair
from contracts.volumes import VOLUMES
from kubelet.volumes.local_path_store import DELETED
from skiff.backup import inventory, namespace_restore_plan
from skiff.backup.catalog import NodeBackup
from skiff.backup.restore_context import RestoreContext, SavedVolume
from skiff.errors import CommandError
from skiff.storage import transfer
from skiff.storage.agent.volumes import Inventory, NodeVolumes
from skiff.storage.cluster import Cluster, Volume, describe_claims, is_declared_off, is_ready, run
from skiff.storage.volume_backups import FoundBackup, Repositories, describe_newer_backup

#: How many migrations of a deleted volume are followed.
MAX_MOVES = 20


@dataclass
class _Target:
    saved: SavedVolume
    #: As in the cluster; or if it does not exist there, as it is to be created.
    volume: Volume
    exists: bool
    has_data: bool = False
    backup: FoundBackup = field(init=False)


def restore_volumes(context: RestoreContext) -> None:
    """Restores `context.cluster_volumes`, and adds to `context.problems`. Raises CommandError."""
    targets = run(context.layout, context.report, lambda cluster: _ClaimRestore(cluster, context).locate_all())
    options = context.options
    # Data in the trash are newer than the backup, so they are only replaced on request.
    present = [t for t in targets if t.has_data and (t.exists or options.overwrite or options.snapshot)]
    present = [t for t in present if options.repository and t.saved.claims.isdisjoint(options.skip_volumes)]
    if present and context.confirm.overwrite_volumes([str(target.volume.claim) for target in present]):
        for target in present:
            target.has_data = False
    run(context.layout, context.report, lambda cluster: _ClaimRestore(cluster, context).restore_all(targets))


class _ClaimRestore:
    def __init__(self, cluster: Cluster, context: RestoreContext) -> None:
        self._cluster = cluster
        self._context = context
        self._options = context.options
        self._repositories = Repositories(cluster, self._options.repository)

    async def locate_all(self) -> list[_Target]:
        """Finds out which volumes still have data. Changes nothing."""
        nodes = await self._cluster.nodes()
        if self._options.destination and not is_ready(nodes.get(self._options.destination)):
            raise CommandError(f"--to: {self._options.destination} is not a Ready node; see `kubectl get nodes`")
        return [await self._locate(saved) for saved in self._context.cluster_volumes]

    async def _locate(self, saved: SavedVolume) -> _Target:
        if volume := await self._cluster.find_volume(saved.target.name):
            found = None if volume.record.hold == Hold.EMPTY else await self._inspect(volume.node, volume)
            if not (found and _has_data(found)) and (replica := volume.record.replica):
                rescue = volume_records.how_to_rescue("", volume.node, False)
                self._cluster.report(
                    f"warning: PVC {volume.claim} has a replica of {timestamps.format(replica.time)}; "
                    f"{volume_records.how_to_choose(str(volume.claim)) if found else rescue}"
                )
            has_other_copy = volume.record.replica or volume.record.copy_hold not in (Hold.NONE, Hold.EMPTY)
            return _Target(saved, volume, True, bool(has_other_copy or (found and _has_data(found))))
        body = namespace_restore_plan.manifest_for_restore(saved.target)
        volume = Volume(body)
        node, record, found = volume.node, volume.record, None
        for _ in range(MAX_MOVES if volume.name == saved.source.name and self._context.is_same_cluster else 0):
            found = await self._inspect(node, volume)
            if found is None or found.report.supersededBy <= record.generation:
                break
            history = {**record.history, record.generation: node}
            record = replace(record, generation=found.report.supersededBy, history=history)
            node = found.report.successor
        if found and _has_data(found) and found.report.generation >= record.generation:
            history = {**record.history, record.generation: node}
            record = replace(record, generation=found.report.generation, history=history)
            record = record.held_for(Repair(found.report.repairId) if found.report.repairId else None)
        else:
            record = replace(record, hold=Hold.EMPTY)
            if volume.name == saved.source.name and not (self._options.snapshot or self._options.overwrite):
                await self._report_later_copies(Volume(saved.source.body), record.generation)
        body["metadata"]["annotations"] |= record.annotations()
        body["spec"]["nodeAffinity"] = node_affinity_for(node)
        return _Target(saved, Volume(body), False, not record.copy_hold)

    async def _report_later_copies(self, volume: Volume, generation: int) -> None:
        """Names nodes that got a deleted volume after `generation`, which a lost predecessor cannot tell.

        The owner has to choose such a copy, since a node that once had the volume could forge the report.
        """
        for name, node in (await self._cluster.nodes()).items():
            report = volume_records.parse_reports(node["metadata"].get("annotations")).get(volume.name)
            if report is None or report.supersededBy or report.generation <= generation:
                continue
            if report.proof == volume_records.generation_proof(volume.uid, name, report.generation):
                self._context.problems.append(
                    f"node {name} may have newer data of PVC {volume.claim} in its trash, where they expire; "
                    f"{volume_records.how_to_choose(str(volume.claim))}"
                )

    async def _inspect(self, name: str, volume: Volume) -> Inventory | None:
        """Returns None for a node that is known to be off."""
        node = (await self._cluster.nodes()).get(name)
        if is_declared_off(node):
            return None
        if not is_ready(node):
            raise CommandError(
                f"nothing was restored, since node {name} is not Ready and may have newer data of PVC {volume.claim}. "
                f"Start it, or declare it off with `{shell_command('skiff volumes failover', name)}` "
                f"or `{shell_command('skiff node remove', name)}`"
            )
        async with self._cluster.agent(name, node) as agent:
            return await agent.call(NodeVolumes.inspect, volume.name)

    async def restore_all(self, targets: Sequence[_Target]) -> None:
        nodes, problems = await self._cluster.nodes(), self._context.problems
        groups: dict[tuple[str, ...], list[_Target]] = {}
        for target in targets:
            volume = target.volume
            if not target.exists:
                target.volume = Volume(await self._cluster.client.create(VOLUMES, volume.body))
            if not target.has_data and target.saved.claims.isdisjoint(self._options.skip_volumes):
                try:
                    target.backup = await self._choose_backup(target)
                except CommandError as error:
                    problems.append(f"PVC {volume.claim} is not restored: {error}")
                    continue
                group = target.backup.backup.volume(target.saved.source.name).group
                groups.setdefault((volume.node, group or volume.name), []).append(target)
            elif volume.record.copy_hold:
                hold = volume_records.describe_hold(volume.record, str(volume.claim))
                problems.append(f"PVC {volume.claim} is on hold: {hold}")
            elif not is_ready(nodes.get(volume.node)):
                problems.append(
                    f"PVC {volume.claim} is stranded; {volume_records.how_to_rescue('', volume.node, False)}"
                )
            else:
                try:
                    await self._keep(volume.name)
                except CommandError as error:
                    problems.append(f"PVC {volume.claim} is not restored: {error}")
        # One node's volumes stay together, since the pods that connect them may not exist yet.
        moved: dict[str, str] = {}
        for (node, _), members in groups.items():
            sources = tuple(target.backup.source_for(target.volume, target.saved.source.name) for target in members)
            destination = self._options.destination or moved.get(node, "")
            try:
                spec = TransferSpec("Restore", sources, destination, disableEviction=True)
                problems += await transfer.start(self._cluster, spec, self._repositories)
                moved[node] = (await self._cluster.volume_of(sources[0].name)).node
            except CommandError as error:
                problems.append(f"{describe_claims(target.volume for target in members)} is not restored: {error}")
        if moved:
            await self._check_together(targets[0].volume.claim.namespace)

    async def _check_together(self, namespace: str) -> None:
        nodes = {str(volume.claim): volume.node for volume in await self._cluster.volumes() if volume.is_bound}
        for pod in await self._cluster.pods(namespace):
            if len(used := {nodes[claim] for claim in inventory.pod_pvc_keys(pod) if claim in nodes}) > 1:
                self._context.problems.append(
                    f"the volumes of pod {pod['metadata']['name']} are on the nodes {', '.join(sorted(used))}; "
                    "restore or migrate the others too"
                )

    async def _keep(self, name: str) -> None:
        """Checks that a volume's node has its data, and takes them out of the trash, where they would expire."""
        volume = await self._cluster.volume_of(name)
        proof = volume_records.generation_proof(volume.uid, volume.node, volume.record.generation)
        async with self._cluster.agent(volume.node, (await self._cluster.nodes()).get(volume.node)) as agent:
            await agent.call(NodeVolumes.promote, name, volume.record, proof, volume.claim)
        self._cluster.report(f"PVC {volume.claim} keeps its data on node {volume.node}")
        if volume.record.repair:
            self._context.problems.append(volume_records.held_notice(str(volume.claim)))

    async def _choose_backup(self, target: _Target) -> FoundBackup:
        """Returns the newest backup, or with --snapshot the one that is closest to that in time."""
        if self._options.repository is None:
            raise CommandError("its node has no data, and a backup file has no volumes; use a --repository")
        name = target.saved.source.name
        saved = Volume(target.saved.source.body)
        current = target.volume if name == target.volume.name else await self._cluster.find_volume(name)
        found = await self._repositories.find([current or saved]) or await self._repositories.find([saved])
        if not found:
            raise CommandError(f"the repository has no backup of it by node {saved.node}")
        if self._options.snapshot:
            # A node that the volume had left by then can only have saved a stale copy, or forged one.
            recent = [entry for entry in found if entry.backup.volume(name).generation >= saved.record.generation]
            if (closest := _closest(recent, self._context.source) or _closest(found, self._context.source)) is None:
                raise CommandError("all its backups are later than --snapshot")
            return closest
        if newer := describe_newer_backup([current or saved], max(entry.backup.time for entry in found)):
            raise CommandError(f"{newer}; {self._how_to_select('the newest one here', found[-1], found)}")
        good = [entry for entry in found if not entry.backup.volume(name).flaw]
        if good and good[-1] is not found[-1]:
            raise CommandError(
                f"its newest backup is marked {found[-1].backup.volume(name).flaw}; "
                f"{self._how_to_select('the last good one', good[-1], found)}; "
                f"{self._how_to_select('the newest', found[-1], found)}"
            )
        return found[-1]

    def _how_to_select(self, label: str, wanted: FoundBackup, found: Sequence[FoundBackup]) -> str:
        """Names the --snapshot that leads to `wanted`. The flag takes a backup of the datastore, not a worker's."""
        described = f"{label}, from {timestamps.format(wanted.backup.time)}"
        candidates = [
            backup
            for backup in self._context.backups
            if backup.has_datastore and backup.cluster_id == self._context.source.cluster_id
            if _closest(found, backup) is wanted
        ]
        if not candidates:
            return (
                f"{described}, has no backup of the datastore beside it, "
                f"so only `skiff restore --volumes-only` on node {wanted.worker or wanted.backup.node} can take it"
            )
        nearest = min(candidates, key=lambda backup: abs(backup.time - wanted.backup.time))
        return f"for {described}, pass `--snapshot {nearest.id[:8]}`"


def _closest(found: Sequence[FoundBackup], chosen: NodeBackup) -> FoundBackup | None:
    """Returns the backup of a volume that goes with a backup of the datastore."""
    # Nodes are backed up at slightly different times, but a later run may have what is to be undone.
    eligible = [entry for entry in found if entry.backup.time <= chosen.time + (chosen.interval / 2 or 3600)]
    return min(eligible, key=lambda entry: abs(entry.backup.time - chosen.time), default=None)


def _has_data(found: Inventory) -> bool:
    is_stored = found.report.isLive or any(f".{DELETED}." in name for name in found.trashed)
    return is_stored and not found.report.supersededBy
