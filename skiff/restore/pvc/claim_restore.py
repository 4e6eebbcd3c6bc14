"""Brings back the volumes of `skiff restore namespace`, `pvc` or `volumes --node`, on whichever nodes they are."""

import asyncio
import dataclasses
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial

from msgspec.structs import replace

from component_base.suggested_commands import shell_command
from contracts import stored_volumes, volume_records
from contracts.backup_manifests import WHOLE_VOLUME
from contracts.local_path_volumes import node_affinity_for
from contracts.storage_operations import TransferSpec
from contracts.volume_records import LIVE, Branch, Hold, Repair
from contracts.volumes import VOLUMES
from kubelet.volumes.local_path_store import DELETED
from skiff.backup import exclusions
from skiff.backup.node_parts import serve_part
from skiff.errors import CommandError
from skiff.operations import inventory
from skiff.operations.cluster import Cluster, Volume, describe_claims, is_declared_off, is_ready, run
from skiff.repository import branches, recovery_choice, saved_objects
from skiff.repository.recovery_choice import Candidate, Choice, DoubtfulChoiceError, Goal, Kind, NoCopyError, use_flag
from skiff.repository.repository import Backups, cluster_id_of, prune_lock
from skiff.repository.saved_objects import SavedObject
from skiff.restore.files.agent_service import NodeRestores
from skiff.restore.namespace import namespace_restore_plan
from skiff.restore.restore_context import RestoreContext, SavedVolume
from skiff.restore.restore_source import trash_candidate
from skiff.volumes import node_loss, transfer
from skiff.volumes.agent.volumes import Inventory, NodeVolumes

#: How many migrations of a deleted volume are followed.
MAX_MOVES = 20
#: The limit for one node, which may list any number.
MAX_DELETED = 100
#: Takes the place of `transfer.start` for the data of backups.
StartTransfer = Callable[[Cluster, TransferSpec, Backups], Awaitable[list[str]]]


@dataclass
class _Target:
    saved: SavedVolume
    #: As in the cluster; or if it does not exist there, as it is to be created.
    volume: Volume
    exists: bool
    #: What it has if nothing is restored: live data, or the entry of the trash from which they return.
    present: Candidate | None
    #: The last volume of the saved PVC, and that PVC's other copies.
    last_volume: str = ""
    copies: list[Candidate] = field(default_factory=list)
    #: That volume's branch, if its record or its node still knows it.
    branch: Branch | None = None
    #: The copy that it is to get instead of `present`, or why it has none.
    chosen: Candidate | None = None
    error: str = ""
    is_restored: bool = False

    @property
    def claim(self) -> str:
        """NAMESPACE/PVC in the backup."""
        return str(Volume(self.saved.source.body).claim)

    @property
    def is_renamed(self) -> bool:
        return len(self.saved.claims) > 1


def restore_volumes(context: RestoreContext) -> None:
    """Restores `context.cluster_volumes`, or those of --node, and adds to `context.problems`. Raises CommandError."""
    targets = run(context.layout, context.report, lambda cluster: _ClaimRestore(cluster, context).locate_all())
    wanted = [target for target in targets if target.saved.claims.isdisjoint(context.options.skip_volumes)]
    _plan(context, wanted)
    replaced = [t for t in wanted if t.chosen and (t.present or _may_have_other_copy(t))]
    if replaced and not context.confirm.overwrite_volumes([str(target.volume.claim) for target in replaced]):
        for target in replaced:
            target.chosen = None
    run(context.layout, context.report, lambda cluster: _ClaimRestore(cluster, context).restore_all(targets))


async def restore_exactly(context: RestoreContext, cluster: Cluster, start: StartTransfer | None = None) -> None:
    """Gives all of `context.cluster_volumes` the data of --backup, or raises CommandError."""
    restore = _ClaimRestore(cluster, context)
    targets = await restore.locate_all()
    await asyncio.to_thread(_plan, context, targets)
    with ExitStack() as locks:
        # In a thread, since heartbeats must go on while a prune runs.
        await asyncio.to_thread(locks.enter_context, prune_lock(context.layout, context.report, is_reader=True))
        await restore.restore_all(targets, start)
    if any(not target.is_restored for target in targets):
        raise CommandError("\n  ".join(context.problems))


def _may_have_other_copy(target: _Target) -> bool:
    record = target.volume.record
    return target.exists and (record.replica is not None or record.copy_hold not in (Hold.NONE, Hold.EMPTY))


def _plan(context: RestoreContext, targets: Sequence[_Target]) -> None:
    """Chooses and prints each target's copy. Raises CommandError if the owner has to choose any."""
    doubts = []
    for target in targets:
        try:
            if choice := _choose(context, target):
                excluded = choice.chosen.excluded
                note = exclusions.describe_restore(excluded, target.present is not None)
                if WHOLE_VOLUME in excluded and context.options.claim and (target.present or target.is_renamed):
                    raise CommandError(f"PVC {target.claim} is excluded from {choice}; pass an older --backup")
                context.report(f"PVC {target.volume.claim}: {choice}{note}")
                is_kept = choice.chosen == target.present or (target.present and WHOLE_VOLUME in excluded)
                target.chosen = None if is_kept else choice.chosen
        except NoCopyError as error:
            target.error = str(error)
        except DoubtfulChoiceError as error:
            doubts.append(f"PVC {target.claim}: {error.explain(partial(use_flag, target.claim))}")
    if doubts := doubts or _check_groups(context, targets):
        skip = ["`--skip-volume NAMESPACE/PVC` leaves one out."] if len(targets) > 1 else []
        raise CommandError("\n  ".join(["nothing was restored, since you have to choose:", *doubts, *skip]))
    for target in targets:  # all of them now, since the last transfer may begin in hours
        if target.chosen and target.chosen.entries:
            context.backups.register(context.backups.find(target.chosen.name))


def _choose(context: RestoreContext, target: _Target) -> Choice | None:
    """Returns None if the target just keeps what it has."""
    options, present = context.options, target.present
    if context.manifest is None:
        if present or _may_have_other_copy(target):
            return None
        raise NoCopyError("its node has no data, and a backup file has no volumes; use a --repository")
    requested = options.copies.get(str(target.volume.claim)) or options.requested_copy(target.claim)
    if present and options.overwrite is False:
        if requested != present.name and not target.saved.claims.isdisjoint(options.copies):
            raise CommandError(f"--use: PVC {target.volume.claim} has data, which --keep-volumes keeps; omit one flag")
        if target.is_renamed:
            return None
        requested = present.name
    # Data in the trash are newer than the backup, so they are only replaced on request.
    replaces = options.overwrite or target.is_renamed or (present and target.exists)
    claims = {target.last_volume: target.claim}
    backup_id = "" if "." in requested or requested == LIVE else requested
    candidates = [*target.copies, *context.backups.candidates(context.manifest.clusterId, claims, backup_id)]
    candidates += [present] if present and not target.is_renamed else []
    current = branches.last_recorded(context.backups.seen(context.manifest.clusterId))
    if target.branch is not None and context.manifest.clusterId == cluster_id_of(context.layout):
        current[target.last_volume] = target.branch
    goal = Goal.OVERWRITE if replaces else Goal.RECOVER
    choice = recovery_choice.choose(candidates, tuple(claims), goal, requested, current)
    if target.branch is None and choice.chosen.entries and not requested:
        _check_not_rolled_back(choice.chosen, candidates)
    return choice


def _check_not_rolled_back(chosen: Candidate, candidates: Sequence[Candidate]) -> None:
    """A deleted volume has no record of its last restore, but a rollback has saved its state before."""
    if any(copy.needs_request and copy.sequence > chosen.sequence for copy in candidates):
        backups = [copy for copy in candidates if copy.entries and not copy.needs_request]
        newest = sorted(backups, key=lambda copy: -copy.sequence)[: recovery_choice.MAX_NAMED]
        raise DoubtfulChoiceError("it was rolled back after its last backup", newest)


def _check_groups(context: RestoreContext, targets: Sequence[_Target]) -> list[str]:
    """Returns a doubt for each PVC whose backup was captured together with a PVC that gets another backup."""
    chosen = {t.chosen.volumes[0]: (t.claim, t.chosen) for t in targets if t.chosen and t.chosen.entries}
    doubts = []
    for claim, copy in chosen.values():
        group = "" if context.options.requested_copy(claim) else copy.entries[0].group
        for entry in context.backups.find(copy.name).volumes if group else ():
            if entry.group == group and entry.name in chosen and chosen[entry.name][1].name != copy.name:
                doubts.append(
                    f"PVC {claim} belongs with PVC {entry.claim}, but they would come from different backups. Pass "
                    f"`--backup {copy.short_name}` for both, or accept that with `{use_flag(claim, copy.short_name)}`"
                )
    return doubts


class _ClaimRestore:
    def __init__(self, cluster: Cluster, context: RestoreContext) -> None:
        self._cluster = cluster
        self._context = context
        self._options = context.options

    async def locate_all(self) -> list[_Target]:
        """Finds the copies that the nodes have. Changes nothing."""
        nodes, volumes = await self._cluster.nodes(), await self._cluster.volumes()
        for flag, name in (("--to", self._options.destination), ("--node", self._options.node)):
            if name and not is_ready(nodes.get(name)):
                raise CommandError(f"{flag}: {name} is not a Ready node; see `kubectl get nodes`")
        saved = self._context.cluster_volumes or self._volumes_of_node(volumes)
        targets = [await self._locate(volume) for volume in saved]
        deleted = await self._find_deleted([target.claim for target in targets]) if self._context.manifest else []
        for target in targets:
            _add_other_copies(target, volumes, [copy for claim, copy in deleted if claim == target.claim])
            if self._context.manifest and target.exists and not target.is_renamed:
                replicas, _ = await node_loss.inspect_replica(self._cluster, [target.volume])
                target.copies += replicas
        return targets

    def _volumes_of_node(self, volumes: Sequence[Volume]) -> list[SavedVolume]:
        options = self._options
        own = [volume for volume in volumes if volume.node == options.node and volume.is_bound]
        own = [volume for volume in own if options.namespace in ("", volume.claim.namespace)]
        if unknown := {*options.skip_volumes, *options.copies} - {str(volume.claim) for volume in own}:
            raise CommandError(f"node {options.node} has no PVC {min(unknown)}; see `skiff volumes status`")
        objects = [SavedObject(saved_objects.VOLUMES, volume.body) for volume in own]
        return [SavedVolume(obj, obj) for obj in objects]

    async def _find_deleted(self, claims: list[str]) -> list[tuple[str, Candidate]]:
        """Returns (NAMESPACE/PVC, copy) for what the nodes say they have in their trash."""
        nodes = await self._cluster.nodes()

        async def query(name: str) -> list[tuple[str, Candidate]]:
            try:
                async with self._cluster.agent(name, nodes[name]) as agent:
                    found = await agent.call(NodeVolumes.list_deleted, claims)
            except CommandError as error:
                self._cluster.report(f"warning: a trash was not searched for earlier volumes: {error}")
                return []
            return [(found[entry], trash_candidate(entry, name)) for entry in sorted(found)[-MAX_DELETED:]]

        results = await asyncio.gather(*(query(name) for name in nodes if is_ready(nodes[name])))
        return [entry for result in results for entry in result]

    async def _locate(self, saved: SavedVolume) -> _Target:
        if volume := await self._cluster.find_volume(saved.target.name):
            found = None if volume.record.hold == Hold.EMPTY else await self._inspect(volume.node, volume)
            return _Target(saved, volume, True, _present_data(volume.name, volume.node, found))
        body = namespace_restore_plan.manifest_for_restore(saved.target)
        volume = Volume(body)
        if volume.name != saved.source.name:
            await self._check_not_orphaned(volume)
        node, record, found = volume.node, volume.record, None
        for _ in range(MAX_MOVES if volume.name == saved.source.name and self._context.is_same_cluster else 0):
            found = await self._inspect(node, volume)
            if found is None or found.report.supersededBy <= record.generation:
                break
            history = {**record.history, record.generation: node}
            record = replace(record, generation=found.report.supersededBy, history=history)
            node = found.report.successor
        present = _present_data(volume.name, node, found)
        if found and present and found.report.generation >= record.generation:
            history = {**record.history, record.generation: node}
            record = replace(record, generation=found.report.generation, history=history, branch=found.report.branch)
            record = record.held_for(Repair(found.report.repairId) if found.report.repairId else None)
        else:
            record, present = replace(record, hold=Hold.EMPTY), None
            has_chosen = self._options.requested_copy(str(volume.claim)) or self._options.overwrite
            if volume.name == saved.source.name and not has_chosen:
                await self._report_later_copies(Volume(saved.source.body), record.generation)
        body["metadata"]["annotations"] |= record.annotations()
        body["spec"]["nodeAffinity"] = node_affinity_for(node)
        return _Target(saved, Volume(body), False, present)

    async def _check_not_orphaned(self, volume: Volume) -> None:
        """A repeated --as gives its volume the same name, whose data a restored datastore may have forgotten."""
        for name, node in (await self._cluster.nodes()).items():
            is_listed = volume.name in stored_volumes.decode(node["metadata"].get("annotations") or {})
            if not is_ready(node) or not (is_listed or name == (self._options.destination or volume.node)):
                continue
            found = await self._inspect(name, volume)
            if found and found.report.isLive:
                raise CommandError(
                    f"nothing was restored, since node {name} still has data of an earlier PVC {volume.claim}; "
                    f"choose another name, or run `{shell_command('skiff volumes undelete', volume.name)}` there"
                )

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

    async def restore_all(self, targets: Sequence[_Target], start: StartTransfer | None = None) -> None:
        nodes, problems = await self._cluster.nodes(), self._context.problems
        groups: dict[tuple[str, ...], list[_Target]] = {}
        for target in targets:
            volume = target.volume
            if not target.exists:
                target.volume = Volume(await self._cluster.client.create(VOLUMES, volume.body))
            if target.error:
                problems.append(f"PVC {volume.claim} is not restored: {target.error}")
            elif target.chosen and target.chosen.entries:
                groups.setdefault((volume.node, target.chosen.entries[0].group or volume.name), []).append(target)
            elif target.chosen:
                await self._select(target.volume, target.chosen)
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
            sources = tuple(
                t.volume.request(snapshot=t.chosen.name, savedName=t.chosen.volumes[0]) for t in members if t.chosen
            )
            destination = self._options.destination or moved.get(node, "")
            try:
                spec = TransferSpec("Restore", sources, destination, disableEviction=True)
                problems += await (start or transfer.start)(self._cluster, spec, self._context.backups)
                moved[node] = (await self._cluster.volume_of(sources[0].name)).node
                for target in members:
                    record = (await self._cluster.volume_of(target.volume.name)).record
                    target.is_restored = record.generation > target.volume.record.generation
            except CommandError as error:
                problems.append(f"{describe_claims(target.volume for target in members)} is not restored: {error}")
        for namespace in {target.volume.claim.namespace for target in targets if target.chosen}:
            await self._check_together(namespace)
        if self._options.node:
            await self._restore_images([target.chosen for target in targets if target.chosen])

    async def _select(self, volume: Volume, copy: Candidate) -> None:
        """Makes a copy that is on a node the current one."""
        name = copy.name
        try:
            if self._options.destination not in ("", copy.node):
                raise CommandError(f"--to: {copy} stays there; omit that flag, and migrate the volume afterwards")
            if copy.volumes != (volume.name,):
                async with self._cluster.agent(copy.node, (await self._cluster.nodes()).get(copy.node)) as agent:
                    name = await agent.call(NodeVolumes.reassign_deleted, name, volume.name, volume.claim)
            spec = TransferSpec("Select", (volume.request(copy=name),), copy.node, disableEviction=True)
            self._context.problems += await transfer.start(self._cluster, spec)
        except CommandError as error:
            self._context.problems.append(f"PVC {volume.claim} is not restored: {error}")

    async def _restore_images(self, restored: Sequence[Candidate]) -> None:
        """Takes them from the backup of the node's volumes, since its empty successor may have been backed up too."""
        backups, name = self._context.backups, self._options.node
        used = [backups.find(copy.name) for copy in restored if copy.entries and copy.node == name]
        manifest = min(used, key=lambda backup: backup.sequence, default=self._context.manifest)
        assert manifest is not None
        try:
            if not manifest.node(name).worker:  # its part has the cluster's keys
                raise CommandError("run `skiff restore volumes --keep-volumes` on that control-plane node")
            async with serve_part(self._cluster, backups, manifest, name, name) as (agent, access):
                await agent.call(NodeRestores.restore_images, access, manifest.node(name).snapshot)
        except (CommandError, OSError) as error:
            self._context.problems.append(f"the local images of node {name} are not restored: {error}")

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


def _present_data(volume: str, node: str, found: Inventory | None) -> Candidate | None:
    if found is None or found.report.supersededBy:
        return None
    if found.report.isLive:
        return Candidate(kind=Kind.LIVE, name=LIVE, volumes=(volume,), node=node)
    deleted = [name for name in found.trashed if name.endswith(f".{DELETED}.{volume}")]
    return trash_candidate(deleted[-1], node) if deleted else None


def _add_other_copies(target: _Target, volumes: Sequence[Volume], deleted: Sequence[Candidate]) -> None:
    """Adds what is left of the other volumes that the saved PVC has had."""
    claimed = [volume for volume in volumes if str(volume.claim) == target.claim]
    bound = next((volume.name for volume in claimed if volume.is_bound), target.saved.source.name)
    target.last_volume = bound if target.is_renamed else target.volume.name
    for volume in (target.volume, *volumes):
        if volume.name == target.last_volume and volume.record.hold != Hold.EMPTY:
            target.branch = volume.record.current_branch
    target.copies = [copy for copy in deleted if target.is_renamed or copy.volumes != (target.last_volume,)]
    if target.is_renamed:
        reason = "`skiff volumes undelete --as` there recovers it"
        target.copies = [dataclasses.replace(copy, unavailable=reason) for copy in target.copies]
    elif not target.present:  # its record does not lead to these nodes, as after a failover since the backup
        own = [copy for copy in deleted if copy.volumes == (target.last_volume,)]
        target.copies += [dataclasses.replace(copy, is_unrecorded=True) for copy in own]
    for volume in claimed:
        if volume.name != target.last_volume and not any(copy.volumes == (volume.name,) for copy in deleted):
            reason = "to use it, bind a PVC to its PersistentVolume"
            retained = Candidate(kind=Kind.LIVE, name=volume.name, volumes=(volume.name,), node=volume.node)
            target.copies.append(dataclasses.replace(retained, unavailable=reason))
