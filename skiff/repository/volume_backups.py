"""What the API knows about the copies of volumes: their backups and replicas."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from contracts.volume_records import REPLICA, Copy
from skiff.operations.cluster import Cluster, Volume
from skiff.repository import credentials, repository_lease
from skiff.repository.readers import Registration
from skiff.repository.recovery_choice import Candidate, Kind
from skiff.repository.repository import Backups
from skiff.repository.restic import RepositoryAccess


async def open_backups(cluster: Cluster, accesses: Sequence[RepositoryAccess] = ()) -> Backups:
    """Returns the backups in these repositories, by default in those of the schedules. Reads only the API yet."""
    known = [obj.spec for obj in await repository_lease.published(cluster)]
    if accesses:  # the owner has chosen among the repositories
        known = [manifest for manifest in known if manifest.repository in map(str, accesses)]
    nodes = {node for volume in await cluster.volumes() for node in (volume.node, *volume.record.history.values())}
    accesses = accesses or list(credentials.repositories(cluster.layout).values())
    return Backups(accesses, cluster.report, known, {*nodes, *await cluster.nodes()})


@asynccontextmanager
async def reading(cluster: Cluster, backups: Backups, purpose: str) -> AsyncIterator[None]:
    """Registers the backups that are read in this block, unless the caller's caller does so already."""
    if backups.registration:
        yield
        return
    backups.registration = Registration(cluster.layout, purpose, cluster.report)
    try:
        yield
    finally:
        await asyncio.to_thread(backups.unregister)


def recorded_replica(volumes: Sequence[Volume]) -> Candidate | None:
    """Returns the replica of a group of volumes, according to their records."""
    if (replica := next(filter(None, (volume.record.replica for volume in volumes)), None)) is None:
        return None
    generation = volumes[0].record.generation
    return Candidate(
        kind=Kind.REPLICA,
        name=str(Copy(REPLICA, generation, round(replica.time * 1000))),
        volumes=tuple(volume.name for volume in volumes),
        node=replica.node,
        time=replica.time,
        generation=generation,
        sequence=replica.afterBackup,
        flaw=replica.gaps and "incomplete",
    )
