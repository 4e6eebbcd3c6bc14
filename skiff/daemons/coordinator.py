"""`python -m skiff.storage.coordinator STATE_DIR PATH IDENTITY`: runs an operation that the supervisor has claimed."""

import logging
import sys
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

import msgspec

from apimachinery import Obj
from component_base import logs
from contracts.storage_operations import ClusterBackup, VolumeTransfer
from contracts.volume_restores import VolumeRestore
from skiff.backup import cluster_backup
from skiff.errors import CommandError
from skiff.node.config.settings import Layout
from skiff.operations.claimed_operation import ClaimedOperation
from skiff.operations.cluster import Cluster, run
from skiff.restore.pvc import volume_restore
from skiff.volumes import transfer

log = logging.getLogger(__name__)


async def _coordinate(cluster: Cluster, body: Obj) -> list[str]:
    if body["kind"] == ClusterBackup.__name__:
        return await cluster_backup.coordinate(ClaimedOperation(cluster, msgspec.convert(body, ClusterBackup)))
    if body["kind"] == VolumeRestore.__name__:
        return await volume_restore.coordinate(ClaimedOperation(cluster, msgspec.convert(body, VolumeRestore)))
    operation = ClaimedOperation(cluster, msgspec.convert(body, VolumeTransfer))
    return await transfer.coordinate(operation)


def main(coordinate: Callable[[Cluster, Obj], Awaitable[list[str]]] = _coordinate) -> None:
    """Passes the claimed object to `coordinate`, and logs the problems that it returns."""
    state, path, identity = sys.argv[1:]
    name = path.rpartition("/")[2]
    logs.setup("storage", 0)

    async def run_if_claimed(cluster: Cluster) -> list[str]:
        body = await cluster.find(path)
        if body is None or body["status"].get("coordinator") != identity:
            return []
        return await coordinate(cluster, body)

    try:
        problems = run(Layout.of(Path(state)), partial(log.info, "%s: %s", name), run_if_claimed)
    except (CommandError, OSError) as error:
        problems = [str(error)]
    for problem in problems:
        log.warning("%s: %s", name, problem)


if __name__ == "__main__":
    main()
