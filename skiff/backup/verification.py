"""Coordinates a ClusterBackup that verifies a backup. This node reads all parts itself, since a worker could lie."""

import asyncio
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from apimachinery import Obj
from contracts.storage_operations import ClusterBackup, NodeStatus, VolumeStatus
from skiff.backup import rehearsal
from skiff.operations.claimed_operation import ClaimedOperation
from skiff.operations.cluster import Volume
from skiff.repository import repository_lease, volume_backups
from skiff.repository.restic import RepositoryAccess

MAX_PROBLEMS = 100


@dataclass(frozen=True)
class Options:
    #: The backup's ID; by default the newest.
    backup: str = ""
    scratch_directory: Path | None = None


DEFAULT_OPTIONS = Options()


async def run(operation: ClaimedOperation[ClusterBackup], access: RepositoryAccess, options: Options) -> None:
    """Writes the result to the operation's status and the volumes' records. Raises CommandError, OSError."""
    cluster = operation.cluster
    # From here on, nothing expires in this repository.
    announce = partial(operation.write, repository=str(access))
    await repository_lease.hold(cluster, repository_lease.new_writer(cluster, access), announce)
    backups = await volume_backups.open_backups(cluster, [access])
    async with volume_backups.reading(cluster, backups, "a verification"):
        result = await asyncio.to_thread(
            rehearsal.verify, cluster.layout, backups, options.backup, options.scratch_directory, operation.report
        )
    manifest, now = result.manifest, int(cluster.clock.now())

    def record(volume: Volume) -> Obj | None:
        last = volume.record.backup
        return volume.patch(replace(volume.record, backup=replace(last, verifiedTime=now))) if last else None

    verified = [volume for volume in manifest.volumes if volume.name in result.verified and volume.uid]
    for volume in verified:
        await cluster.update(volume.name, record)
    await operation.write(
        backup=manifest.short_id,
        nodes=tuple(NodeStatus(node.name, node.snapshot) for node in manifest.nodes),
        volumes=tuple(VolumeStatus(v.name, v.claim, v.node, copy=manifest.id, mark=v.consistency) for v in verified),
        problems=tuple(result.problems[:MAX_PROBLEMS]),
    )
