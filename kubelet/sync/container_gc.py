"""Garbage collection of exited containers, old sandboxes and deleted pods."""

import asyncio
import logging
from collections.abc import Collection, Iterable
from pathlib import Path

from kubelet.containers.config import OWN_PARTS
from kubelet.cri.client import CriClient
from kubelet.runtime_state import RuntimeContainer, RuntimePod, State

log = logging.getLogger(__name__)
#: How many finished attempts of a container are kept in addition to the newest.
KEPT_ATTEMPTS = 1


def stale_containers(seen: RuntimePod) -> list[str]:
    """Returns the IDs of exited containers that neither `kubectl logs --previous` nor lastState needs."""
    doomed: list[str] = []
    for name in {c.name for c in seen.containers}:
        attempts = seen.attempts(name)
        newest_runs = attempts[0].state != State.EXITED
        ended = [c for c in attempts if c.state == State.EXITED]
        doomed += [c.id for c in ended[KEPT_ATTEMPTS if newest_runs else KEPT_ATTEMPTS + 1 :]]
    return doomed


def stale_sandboxes(seen: RuntimePod) -> list[str]:
    """Returns all sandboxes except the newest, if they have no containers left."""
    occupied = {c.sandbox_id for c in seen.containers}
    return [s.id for s in seen.sandboxes[1:] if s.id not in occupied and not s.ready]


async def prune(runtime: CriClient, seen: RuntimePod) -> None:
    """Removes the stale containers and sandboxes of a running pod."""
    await _remove(runtime, seen, stale_containers(seen), stale_sandboxes(seen))


async def remove_all(runtime: CriClient, seen: RuntimePod) -> None:
    await _remove(runtime, seen, [c.id for c in seen.containers], [s.id for s in seen.sandboxes])


async def _remove(runtime: CriClient, seen: RuntimePod, containers: Collection[str], sandboxes: Iterable[str]) -> None:
    for container in seen.containers:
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
        files += path.parents[OWN_PARTS].glob(f"containers/*-{container.id}.log")
        # The second pattern matches files whose compression was interrupted.
        files += [path, *path.parent.glob(f"{path.name}.*"), *path.parent.glob(f".{path.name}.*")]
    for file in files:
        try:
            file.unlink(missing_ok=True)
        except OSError as error:
            # This does not block pod termination, which removes the whole directory anyway.
            log.warning("cannot remove %s of an exited container: %s", file, error)
