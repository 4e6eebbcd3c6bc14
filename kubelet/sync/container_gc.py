"""Garbage collection of exited containers, old sandboxes and deleted pods."""

import asyncio
import logging
from collections.abc import Collection, Iterable
from pathlib import Path

from kubelet.containers.config import LOG_PATH_DEPTH
from kubelet.cri.client import CriClient
from kubelet.runtime_state import ContainerState, RuntimeContainer, RuntimePod

log = logging.getLogger(__name__)
#: How many finished attempts of a container are kept in addition to the newest.
KEPT_ATTEMPTS = 1


def stale_containers(runtime_pod: RuntimePod) -> list[str]:
    """Returns the IDs of exited containers that neither `kubectl logs --previous` nor lastState needs."""
    stale: list[str] = []
    for name in {c.name for c in runtime_pod.containers}:
        attempts = runtime_pod.attempts(name)
        is_newest_alive = attempts[0].state != ContainerState.EXITED
        exited = [c for c in attempts if c.state == ContainerState.EXITED]
        stale += [c.id for c in exited[KEPT_ATTEMPTS if is_newest_alive else KEPT_ATTEMPTS + 1 :]]
    return stale


def stale_sandboxes(runtime_pod: RuntimePod) -> list[str]:
    """Returns all sandboxes except the newest, if they have no containers left."""
    occupied = {c.sandbox_id for c in runtime_pod.containers}
    return [s.id for s in runtime_pod.sandboxes[1:] if s.id not in occupied and not s.ready]


async def prune_stale_containers(runtime: CriClient, runtime_pod: RuntimePod) -> None:
    """Removes the stale containers and sandboxes of a running pod."""
    await _remove(runtime, runtime_pod, stale_containers(runtime_pod), stale_sandboxes(runtime_pod))


async def remove_pod_containers(runtime: CriClient, runtime_pod: RuntimePod) -> None:
    await _remove(runtime, runtime_pod, [c.id for c in runtime_pod.containers], [s.id for s in runtime_pod.sandboxes])


async def _remove(
    runtime: CriClient, runtime_pod: RuntimePod, containers: Collection[str], sandboxes: Iterable[str]
) -> None:
    for container in runtime_pod.containers:
        if container.id in containers:
            # The files first: once a container is gone, nothing tells which files belonged to it.
            await asyncio.to_thread(_remove_files, container)
            await runtime.remove_container(container.id)
    for sandbox in sandboxes:
        await runtime.stop_sandbox(sandbox)
        await runtime.remove_sandbox(sandbox)


def _remove_files(container: RuntimeContainer) -> None:
    """Removes a container's log with all its rotated files and the link to it, and its termination message."""
    files = [Path(container.message_path)] if container.message_path else []
    if container.log_path:
        path = Path(container.log_path)
        files += path.parents[LOG_PATH_DEPTH].glob(f"containers/*-{container.id}.log")
        # The second pattern matches files whose compression was interrupted.
        files += [path, *path.parent.glob(f"{path.name}.*"), *path.parent.glob(f".{path.name}.*")]
    for file in files:
        try:
            file.unlink(missing_ok=True)
        except OSError as error:
            # This does not block pod termination, which removes the whole directory anyway.
            log.warning("cannot remove %s of an exited container: %s", file, error)
