"""The first half of each type of VolumeTransfer: checks it, provides the new copies, and stops the pods."""

import asyncio
import dataclasses
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, suppress

import httpx
from msgspec.structs import replace

from apimachinery import Obj, timestamps
from apimachinery.errors import StatusError
from component_base.suggested_commands import shell_command
from contracts import volume_records
from contracts.backup_manifests import Manifest
from contracts.storage_operations import TransferVolume, VolumeStatus, VolumeTransfer
from contracts.volume_records import LIVE, REPLICA, RESTORED, Branch, Copy, DiskReport, Hold, Replica
from kubelet.volumes.local_path_store import DELETED
from skiff.backup.agent_service import NodeBackups
from skiff.errors import CommandError
from skiff.operations import inventory
from skiff.operations.agent_client import Agent, AgentError
from skiff.operations.agent_connection import printable
from skiff.operations.claimed_operation import ClaimedOperation
from skiff.operations.cluster import Volume, describe_claims, is_declared_off, is_ready
from skiff.repository import branches, manifests, repository_check
from skiff.repository.catalog import Consistency, VolumeBackup, describe_excluded
from skiff.repository.repository import Backups, cluster_id_of
from skiff.repository.volume_backups import open_backups, reading
from skiff.volumes import copying, drain, node_loss, preconditions, volume_pods
from skiff.volumes.agent.file_list import Round
from skiff.volumes.agent.receiver import Receiver
from skiff.volumes.agent.sender import Sender
from skiff.volumes.agent.volumes import Inventory, NodeVolumes
from skiff.volumes.applications import Application, NodeContents
from skiff.volumes.copying import GroupCopy
from skiff.volumes.placement import Placement
from skiff.volumes.volume_data import new_repair_id
from skiff.volumes.volume_locks import VolumeLocks

#: A replica stays on a node that cannot take it for this long, as during a reboot, before another node gets one.
REPLICA_NODE_GRACE_SECONDS = 600.0
MAX_CANDIDATES = 3
#: How far a node's generation may be ahead of the record. A false report must not use up the range.
MAX_GENERATION_LEAD = 100_000


async def _nothing(*_: str) -> None:
    pass


@dataclasses.dataclass(frozen=True)
class Escort:
    """A command that moves the rest of the volumes' application. Its functions fail the transfer by CommandError."""

    application: Application
    #: Whether it also changes the workloads that name the old node.
    follows: bool = True
    #: A migration calls the first with the destination before the pods stop, and the second before the switch.
    before_stop: Callable[[str], Awaitable[None]] = _nothing
    before_switch: Callable[[], Awaitable[None]] = _nothing


class TransferAgents:
    """Starts each node's agent when it is first needed."""

    def __init__(self, operation: ClaimedOperation[VolumeTransfer], cleanup: AsyncExitStack) -> None:
        self._operation = operation
        self._cleanup = cleanup
        self._agents: dict[str, Agent] = {}

    async def get(self, node: str) -> Agent:
        """Raises AgentError."""
        if node not in self._agents:
            cluster = self._operation.cluster
            agent = cluster.agent(node, (await cluster.nodes()).get(node), self._operation.report)
            self._agents[node] = await self._cleanup.enter_async_context(agent)
        return self._agents[node]


class Preparation:
    """All methods raise CommandError, StatusError or TransportError."""

    _placement: Placement

    def __init__(
        self,
        operation: ClaimedOperation[VolumeTransfer],
        volumes: Sequence[Volume],
        locks: VolumeLocks,
        agents: TransferAgents,
        backups: Backups | None,
        escort: Escort | None = None,
    ) -> None:
        self._escort = escort
        self._operation = operation
        self._cluster, self._spec, self._report = operation.cluster, operation.object.spec, operation.report
        self._volumes, self._locks, self._agents, self._backups = volumes, locks, agents, backups
        self._title = describe_claims(volumes)
        self._source = volumes[0].node if volumes else ""
        self._requests = {request.name: request for request in self._spec.volumes}
        #: What the destination had at the start.
        self._inventories: dict[str, Inventory] = {}
        #: By volume: its restored copy, and the excluded directories that this is to get from the present one.
        self._kept: dict[str, tuple[Copy, list[str]]] = {}

    async def run(self) -> list[VolumeStatus]:
        """Returns each volume's new copy."""
        spec = self._spec
        preconditions.check(self._operation.object, self._volumes)
        if any(volume.node != (spec.source or self._source) for volume in self._volumes):
            raise CommandError(f"{self._title} is not on node {spec.source or self._source} any more")
        self._check_not_on_hold(self._volumes)
        if self._is_owners_choice and self._operation.status.attempts > 1:
            raise CommandError("it was interrupted, and the data may have changed since; run the command again")
        self._placement = await self._read_placement()
        if spec.type == "Replicate":
            return await self._replicate()
        if spec.type in ("Migrate", "Failover") and not self._escort:
            await self._check_no_directories()
        return await (self._migrate() if spec.type == "Migrate" else self._replace())

    async def _read_placement(self) -> Placement:
        if self._escort is None:
            return await Placement.read(self._cluster, self._volumes)
        return await Placement.read(self._cluster, self._volumes, None, self._escort.application, self._escort.follows)

    async def _check_no_directories(self, restored_on: Agent | None = None) -> None:
        """Fails if the pods would leave host directories behind, other than those that were restored on a node."""
        contents = await NodeContents.read(self._cluster, self._source)
        for application in contents.applications():
            if not any(volume.name in self._requests for volume in application.volumes):
                continue
            for location in (directory.location for directory in application.directories):
                if restored_on and not contents.is_backed_up(location):
                    continue
                if restored_on and await restored_on.call(NodeBackups.origin_of, location.path) == self._source:
                    continue
                replica = self._volumes[0].record.replica
                destination = self._spec.destination or (replica.node if replica else "")
                if await contents.is_shared(self._cluster, location, destination):
                    continue
                command = self._failover_command
                if is_ready(contents.nodes.get(self._source)):
                    command = shell_command("skiff volumes migrate", self._volumes[0].claim)
                raise CommandError(f"the pods of {self._title} also need {location}; `{command}` moves both")

    @property
    def _is_owners_choice(self) -> bool:
        return self._spec.type in ("Restore", "Select")

    def _check_not_on_hold(self, volumes: Sequence[Volume]) -> None:
        for volume in volumes:
            hold = volume.record.hold if self._spec.type == "Replicate" else volume.record.copy_hold
            if hold and not self._is_owners_choice:
                reason = volume_records.describe_hold(volume.record, str(volume.claim))
                raise CommandError(f"PVC {volume.claim} is on hold: {reason}")

    async def _replicate(self) -> list[VolumeStatus]:
        requested, record = self._spec.destination, self._volumes[0].record
        if not requested and record.replica and self._placement.unavailability(record.replica.node):
            overdue = self._cluster.clock.now() - record.replica.time - record.replicationSeconds
            is_expected_back = not is_declared_off(self._placement.nodes.get(record.replica.node))
            requested = record.replica.node if is_expected_back and overdue < REPLICA_NODE_GRACE_SECONDS else ""
        after = self._last_sequence(self._volumes[0])
        copy = await self._begin_copy(requested)
        await copy.copy_live(needs_listing=True)
        await copy.finish_running()
        results = await self._seal(copy)
        replica = Replica(copy.destination.node, copy.milliseconds / 1000, tuple(copy.claims), afterBackup=after)

        def record_replica(volume: Volume) -> Obj:
            outcome = copy.outcomes[volume.name]
            described = replace(
                replica.with_write_rate(volume.record.replica, copy.written_bytes.get(volume.name)),
                gaps=copy.gaps.get(volume.name, ""),
                pauseSeconds=None if copy.fallback else round(outcome.pause_seconds, 3),
            )
            return volume.patch(replace(volume.record, replica=described))

        await self._locks.update(record_replica)
        self._report(f"{self._title} is replicated to node {copy.destination.node}")
        problems = {
            name: f"has a replica that is incomplete: it lacks {gaps}" for name, gaps in copy.gaps.items() if gaps
        }
        return [
            replace(result, generation=volume.record.generation, problem=problems.get(volume.name, ""))
            for result, volume in zip(results, self._volumes, strict=True)
        ]

    def _last_sequence(self, volume: Volume) -> int:
        """Returns that of the cluster's last backup. The record can be behind, as after a restore of the datastore."""
        recorded = volume.record.backup.sequence if volume.record.backup else 0
        seen = (backup.sequence for backup in self._seen_backups())
        return max(recorded, repository_check.last_sequence(self._cluster.layout), *seen)

    def _seen_backups(self) -> Sequence[Manifest]:
        return self._backups.seen(cluster_id_of(self._cluster.layout)) if self._backups else ()

    async def _copy_while_running(self) -> GroupCopy:
        copy = await self._begin_copy(self._spec.destination)
        await copy.copy_live()
        copy.check_complete()
        await copy.update_images()  # so that the pods wait only for the last changes, and never for a full pool
        await self._check_movable(copy.destination.node)  # again, since that may have taken hours
        await drain.hold_pods(self._cluster, self._volumes)
        return copy

    async def _migrate(self) -> list[VolumeStatus]:
        copy = await drain.unless_uncordoned(self._operation, self._copy_while_running)
        if self._escort:
            await self._escort.before_stop(copy.destination.node)
        await self._stop_pods()
        if self._escort:
            await self._escort.before_switch()
        await copy.finish_stopped()
        copy.check_complete()
        await copy.update_images()
        return [
            replace(result, repairId=volume.record.repair_id, branch=volume.record.current_branch)
            for result, volume in zip(await self._seal(copy), self._volumes, strict=True)
        ]

    async def _check_movable(self, destination: str) -> None:
        for group in await self._cluster.groups_on(self._source):
            others = [volume for volume in group if volume.name not in self._requests]
            if 0 < len(others) < len(group):
                raise CommandError(f"{self._title} must move together with {describe_claims(others)}")
        dataclasses.replace(await self._read_placement(), needs_pool_space=False).candidates(destination)
        await volume_pods.check_stoppable(self._cluster, self._volumes, not self._spec.disableEviction)

    async def _begin_copy(self, requested: str) -> GroupCopy:
        if requested == self._source:
            raise CommandError(f"{self._title} is on node {requested} already")
        if not is_ready(self._placement.nodes.get(self._source)):
            raise CommandError(
                f"node {self._source} is not Ready; {volume_records.how_to_rescue('', self._source, False)}"
            )
        candidates = self._placement.candidates(requested)
        if self._spec.type == "Migrate":
            await self._check_movable(requested)  # before the reservation, which may empty a pool's trash
        destination = await self._choose_destination(candidates)
        source = await self._agents.get(self._source)
        for volume in self._volumes:
            proof = volume_records.generation_proof(volume.uid, self._source, volume.record.generation)
            await source.call(NodeVolumes.promote, volume.name, volume.record, proof, volume.claim)
        await self._lock_destination(destination)
        for volume in self._volumes:
            report = self._inventories[volume.name].report
            if any(copy.generation > volume.record.generation for copy in Copy.parse_all(report.copies)):
                choice = volume_records.how_to_choose(str(volume.claim))
                raise CommandError(f"node {destination.node} has a later generation of PVC {volume.claim}; {choice}")
            if volume.record.repair and _has_earlier_replica(volume, destination.node, report):
                raise CommandError(
                    f"PVC {volume.claim} is on hold, and would overwrite its earlier replica on node "
                    f"{destination.node}; release it first, or pass --to with another node"
                )
        return GroupCopy(source, destination, {volume.name: volume.claim for volume in self._volumes}, self._report)

    async def _choose_destination(self, candidates: Sequence[str]) -> Agent:
        """Returns the first candidate that has room. Not the one with most, which a hostile node would claim."""
        replica, size, errors = self._volumes[0].record.replica, 0, []
        for node in candidates[:MAX_CANDIDATES]:
            if len(candidates) > 1 and not size and not (replica and replica.node == node):
                size = await (await self._agents.get(self._source)).call(Sender.size, list(self._requests))
            try:
                await (await self._agents.get(node)).call(Receiver.check_space, size, list(self._requests))
                if self._spec.type == "Migrate":
                    await self._reserve(await self._agents.get(node))
                return await self._agents.get(node)
            except AgentError as error:
                errors.append(str(error))
        raise CommandError("; ".join(errors))

    async def _reserve(self, destination: Agent) -> None:
        """Takes the room in its pool. The Node's report is behind, so it lacks what other transfers have just taken."""
        if claims := {volume.name: volume.claim for volume in self._volumes if volume.claim.is_sized}:
            await destination.call(NodeVolumes.reserve, claims)

    @property
    def _failover_command(self) -> str:
        return shell_command("skiff volumes failover", self._source)

    async def _lock_destination(self, destination: Agent) -> None:
        for name in self._requests:
            self._inventories[name] = await destination.call(NodeVolumes.lock, name)

    async def _seal(self, copy: GroupCopy) -> list[VolumeStatus]:
        names = await copy.seal({volume.name: volume.record.generation for volume in self._volumes})
        for name, outcome in copy.outcomes.items():
            claim = str(copy.claims[name])
            if outcome.fallback:
                await self._warn(claim, "TransferAtFullCost", printable(outcome.fallback))
            if outcome.difference:
                files, kept = printable(outcome.difference), copy.kept_files.get(name, 0)
                message = volume_records.describe_difference(copy.destination.node, files, kept)
                await self._warn(claim, "ReplicaDiffered", message)
        return [self._result(volume, copy.destination.node, names[volume.name]) for volume in self._volumes]

    async def _warn(self, claim: str, reason: str, message: str) -> None:
        cluster, message = self._cluster, f"PVC {claim}: {message}"
        self._report(f"warning: {message}")
        with suppress(StatusError, httpx.TransportError):  # the transfer is complete without the Event
            await inventory.warn_about_claim(cluster.node_name, claim, reason, message, cluster.client, "skiff-volumes")

    async def _stop_pods(self) -> None:
        self._check_not_on_hold(await self._locks.set(stopped=True))
        await volume_pods.stop(self._cluster, self._volumes, not self._spec.disableEviction, self._report)
        for name in self._requests:
            await (await self._agents.get(self._source)).call(NodeVolumes.wait_until_unused, name)

    async def _replace(self) -> list[VolumeStatus]:
        """Takes the data from a backup or from a copy that the destination has, and not from the current node."""
        is_running = await self._check_source()
        node = self._replacement_node()
        keeps_data = node == self._source and all(request.copy == LIVE for request in self._spec.volumes)
        # Pods that wait for missing data need not be stopped.
        is_empty = node == self._source and all(volume.record.hold == Hold.EMPTY for volume in self._volumes)
        needs_stop = is_running and not (keeps_data or is_empty)
        destination = await self._agents.get(node)
        has_had_data = any(volume.record.hold != Hold.EMPTY for volume in self._volumes)
        if self._spec.type == "Restore" and node != self._source and has_had_data:
            await self._check_no_directories(restored_on=destination)
        await self._lock_destination(destination)
        if self._is_owners_choice and not self._operation.is_created_here:
            for volume in self._volumes:
                preconditions.check_record_is_current(volume, self._latest_generation(volume, node))
        if needs_stop:
            await volume_pods.check_stoppable(self._cluster, self._volumes, not self._spec.disableEviction)
        requests = self._requests if self._spec.destination or self._is_owners_choice else self._newest_replicas()
        results = [await self._provide(volume, requests[volume.name], destination) for volume in self._volumes]
        if node != self._source and self._spec.type != "Select":
            await self._reserve(destination)  # only now, since it may displace an earlier copy from the trash
        if await self._check_source() != is_running:
            raise CommandError(f"node {self._source} has come up or gone down meanwhile; run this again")
        if needs_stop:
            await self._stop_pods()
        else:
            self._check_not_on_hold(await self._locks.set(stopped=True))
        for name in self._requests if node != self._source else ():  # it may have been the current node once
            await destination.call(NodeVolumes.wait_until_unused, name)
        for name, (restored, excluded) in self._kept.items():
            await destination.call(NodeVolumes.keep_excluded, name, restored, excluded)
        return results

    async def _check_source(self) -> bool:
        """Returns whether the current node is running. Fails if that is unknown, since its pods may still write."""
        node = (await self._cluster.nodes()).get(self._source)
        if is_ready(node) and self._is_owners_choice:
            return True
        await node_loss.check_not_renewing(self._cluster, self._source)
        if not is_declared_off(node) and any(volume.record.hold != Hold.EMPTY for volume in self._volumes):
            raise CommandError(
                f"node {self._source} is unreachable, but its pods may still write to {self._title}; if it is off, "
                f"declare that with `{self._failover_command}` or `{shell_command('skiff node remove', self._source)}`"
            )
        return False

    def _replacement_node(self) -> str:
        node, replica = self._spec.destination, self._volumes[0].record.replica
        if not node and self._spec.type == "Failover":
            if replica is None:
                raise CommandError(f"{self._title} has no replica; see `{self._failover_command}`")
            node = replica.node
        elif not node and is_ready(self._placement.nodes.get(self._source)):
            node = self._source
        if node != self._source and self._spec.type != "Select":
            return self._placement.candidates(node)[0]
        if reason := self._placement.unavailability(node):
            raise CommandError(f"{self._title} cannot go to node {node}: {reason}")
        return node

    def _newest_replicas(self) -> Mapping[str, TransferVolume]:
        replicas = node_loss.choose_replicas(self._volumes, self._inventories)
        if not replicas:
            raise CommandError(f"the replica of {self._title} is missing; see `{self._failover_command}`")
        age = self._cluster.clock.now() - min(copy.time for copy in replicas.values())
        if 0 < self._spec.maxAgeSeconds < age:
            raise CommandError(f"the replica of {self._title} is too old; see `{self._failover_command}`")
        for name, copy in replicas.items():
            if gaps := self._inventories[name].describe_gaps(copy):  # only a person can accept that
                raise CommandError(f"the replica of {self._title} is {gaps}; see `{self._failover_command}`")
        return {name: TransferVolume(name, str(copy)) for name, copy in replicas.items()}

    async def _provide(self, volume: Volume, request: TransferVolume, destination: Agent) -> VolumeStatus:
        if request.snapshot:
            return await self._restore(volume, request, destination)
        if request.copy not in self._inventories[volume.name].origins:
            choice = volume_records.how_to_choose(str(volume.claim))
            raise CommandError(f"node {destination.node} has no copy {request.copy!r} of PVC {volume.claim}; {choice}")
        gaps = self._inventories[volume.name].describe_gaps(request.copy)
        problem = gaps and f"comes from a replica that is {gaps}"
        if not (problem or self._requests[volume.name].copy):  # nobody has compared it with the backups
            problem = _describe_newer_backup(volume, request.copy)
            if problem:
                await self._warn(str(volume.claim), "BackupIsNewer", f"it {problem}")
        repair_id = self._repair_id_of(volume, destination.node, request.copy)
        result = replace(self._result(volume, destination.node, request.copy), problem=problem, repairId=repair_id)
        return replace(result, branch=self._branch_of_copy(volume, result))

    def _branch_of_copy(self, volume: Volume, result: VolumeStatus) -> Branch:
        """Returns the branch of an existing copy that becomes the current one: a new one, unless it is the latest."""
        record, report, latest = volume.record, self._inventories[volume.name].report, result.generation - 1
        if result.copy == LIVE and report.generation == latest:
            if (result.node, latest) == (volume.node, record.generation):
                return report.branch or record.current_branch
            return report.branch or Branch(generation=latest)  # the record is from a restored datastore
        if latest == record.generation and self._is_latest_replica(volume, result):
            return record.current_branch
        return Branch(generation=result.generation, afterBackup=self._last_sequence(volume))

    def _is_latest_replica(self, volume: Volume, result: VolumeStatus) -> bool:
        """Returns whether a copy is the volume's replica, and known to be newer than all its backups."""
        record, copies = volume.record, Copy.parse_all([result.copy])
        if not copies or record.replica is None or record.replica.node != result.node:
            return False
        [copy] = copies
        if (copy.kind, copy.generation) != (REPLICA, record.generation) or copy.time < record.replica.time:
            return False
        if record.copy_hold == Hold.CONFLICT:  # it may be from before a restore on the volume's node
            return False
        sequences = [record.backup.sequence] if record.backup else []
        for backup in self._seen_backups():
            if (entry := backup.volume(volume.name)) and entry.snapshot:
                sequences.append(backup.sequence)
        return max(sequences, default=0) <= record.replica.afterBackup

    def _repair_id_of(self, volume: Volume, node: str, copy: str) -> str:
        """Returns the ID of the hold that an existing copy brings with it, or ""."""
        if copy.startswith(RESTORED):  # an interrupted restore has left it
            return new_repair_id(Consistency.UNKNOWN)
        found = self._inventories[volume.name]
        last_live = (LIVE,) if found.report.isLive else found.trashed[-1:]
        if copy in last_live:
            recorded = volume.record.repair_id if (node, copy) == (volume.node, LIVE) else ""
            return found.report.repairId or recorded
        return ""

    async def _restore(self, volume: Volume, request: TransferVolume, destination: Agent) -> VolumeStatus:
        """Only this node gets the repository's password. It streams the data to the destination."""
        backups = self._backups = self._backups or await open_backups(self._cluster)
        backups.nodes |= {request.worker} - {""}
        backup = await asyncio.to_thread(backups.find, request.snapshot)
        name, saved_name = volume.name, request.savedName or volume.name
        if (entry := backup.volume(saved_name)) is None:
            raise CommandError(f"backup {backup.short_id} has no volume {saved_name}")
        async with reading(self._cluster, backups, "a transfer"):  # afterwards, the VolumeTransfer itself keeps it
            saved, access = manifests.saved_data(entry), await asyncio.to_thread(backups.access, backup, entry.node)
        self._report(f"restoring PVC {volume.claim} ({saved}) from backup {backup.short_id}")
        keeps_excluded = bool(saved.excluded) and await self._has_excluded_data(volume, saved, destination.node)
        await destination.call(Receiver.check_space, saved.allocated_bytes)
        local = await self._agents.get(self._cluster.node_name)
        lacking = await local.call(Receiver.extract, name, access, saved_name, saved)
        if lacking and is_ready(self._placement.nodes.get(self._source)):
            source = await self._agents.get(self._source)
            if (await source.call(NodeVolumes.inspect, name)).report.isLive:
                raise CommandError(f"PVC {volume.claim} keeps its present data, since {lacking}")
        if destination is not local:
            whole = Round(None, True, saved.allocated_bytes, True)
            gaps = await copying.send_round(
                local, destination, Sender.send_extracted, name, whole, whole.size, self._report
            )
            copying.check_complete(volume.claim, destination.node, gaps)
        copy = Copy(RESTORED, volume.record.generation, int(backup.time_of(saved_name) * 1000))
        await destination.call(Receiver.seal, {name: copy})
        problem = f"is restored, but {lacking}" if lacking else saved.flaw and f"is marked {saved.flaw} in the backup"
        if saved.is_excluded:
            problem = "is empty, since it was excluded from the backup"
        if keeps_excluded:
            self._kept[name] = copy, list(saved.excluded)
        result = self._result(volume, destination.node, str(copy))
        branch = branches.from_backup(backup, saved_name, name, result.generation, self._last_sequence(volume))
        result = replace(result, mark=str(saved), problem=problem, branch=branch)
        return replace(result, repairId=new_repair_id(saved.consistency))

    async def _has_excluded_data(self, volume: Volume, saved: VolumeBackup, destination: str) -> bool:
        """Returns whether the volume's node has what a backup has excluded. Fails if the restore would lose that."""
        if not is_ready(self._placement.nodes.get(self._source)):
            return False
        found = await (await self._agents.get(self._source)).call(NodeVolumes.inspect, volume.name)
        if not (found.report.isLive or any(f".{DELETED}." in name for name in found.trashed)):
            return False
        if saved.is_excluded or destination != self._source:
            advice = "choose an older backup" if saved.is_excluded else "restore it in place, and then migrate it"
            excluded = describe_excluded(saved.excluded)
            raise CommandError(f"PVC {volume.claim} would lose {excluded}, which the backup excludes; {advice}")
        return True

    def _latest_generation(self, volume: Volume, node: str) -> int:
        """Returns the highest generation that is known, also from before a restore of the datastore."""
        found = self._inventories[volume.name]
        reports = {
            name: volume_records.parse_reports(body["metadata"].get("annotations")).get(volume.name, DiskReport())
            for name, body in self._placement.nodes.items()
        }
        known = [(volume.record.generation, node), (found.report.generation, node), (found.report.supersededBy, node)]
        known += [(copy.generation, node) for copy in Copy.parse_all(found.report.copies)]
        reported = volume_records.known_generations(volume.uid, self._source, reports)
        known += [(generation, name) for name, _, generation in reported]
        latest, reporter = max(known)
        if latest > volume.record.generation + MAX_GENERATION_LEAD:
            raise CommandError(
                f"node {reporter} reports the impossible generation {latest} of PVC {volume.claim}; "
                f"if it is compromised, run `{shell_command('skiff node remove', reporter)}`"
            )
        return latest

    def _result(self, volume: Volume, node: str, origin: str) -> VolumeStatus:
        found = self._inventories[volume.name]
        return VolumeStatus(
            name=volume.name,
            claim=str(volume.claim),
            node=node,
            previousNode=self._source,
            generation=self._latest_generation(volume, node) + 1,
            copy=origin,
            path=found.path,
            time="".join(timestamps.format(copy.time) for copy in Copy.parse_all([origin])),
        )


def _describe_newer_backup(volume: Volume, replica: str) -> str:
    """Returns what an automatic failover passes over, or "". It does not wait for a download or for the owner."""
    backup = volume.record.backup
    if backup is None or all(backup.goodTime <= copy.time for copy in Copy.parse_all([replica])):
        return ""
    command = shell_command("skiff restore pvc", volume.claim, "--backup", "ID")
    return (
        f"comes from a replica that is older than its backup of {timestamps.format(backup.goodTime)}; "
        f"`skiff backup list` shows that, and `{command}` takes it"
    )


def _has_earlier_replica(volume: Volume, node: str, report: DiskReport) -> bool:
    """Returns whether a node has a replica from before a volume's restore, not just one of a cancelled migration."""
    generations = [copy.generation for copy in Copy.parse_all(report.copies) if copy.kind == REPLICA]
    is_recorded = volume.record.replica is not None and volume.record.replica.node == node
    return any(is_recorded or generation < volume.record.generation for generation in generations)
