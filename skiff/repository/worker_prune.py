"""Prunes a worker's repository within a deadline.

All other backups and restores wait for a prune, and a worker can forge trees that take days to read. An honest prune
spends its time on copying the data that are still used, so after a timeout the next ones copy less.
"""

import math
from collections.abc import Sequence
from contextlib import suppress

from component_base.clock import Clock
from skiff.errors import CommandError
from skiff.node.config.settings import Layout
from skiff.repository import repository_check
from skiff.repository.restic import Restic, ResticTimeoutError

#: For how long one step with a worker's repository may keep all others waiting.
MAX_SECONDS = 900.0
#: How much a prune may copy, by `CheckState.slow_prunes`.
REPACK_BYTES = (math.inf, 4 << 30, 1 << 30, 256 << 20, 64 << 20, 16 << 20)
#: The factor between those limits. A prune that was this much faster than necessary raises the limit again.
_STEP = 4


class SlowPruneError(CommandError):
    """A prune was stopped at its deadline. That damages nothing."""


def forget(layout: Layout, restic: Restic, worker: str, snapshots: Sequence[str], prune: bool, clock: Clock) -> None:
    """Like `Restic.forget`, but raises SlowPruneError after MAX_SECONDS."""
    state, started = repository_check.load(layout, restic.access), clock.monotonic()
    restic.deadline = started + MAX_SECONDS
    try:
        restic.forget(snapshots, prune=prune, max_repack_bytes=REPACK_BYTES[state.slow_prunes])
    except ResticTimeoutError as error:
        state.slow_prunes = min(state.slow_prunes + 1, len(REPACK_BYTES) - 1)
        repository_check.save(layout, restic.access, state)
        with suppress(CommandError, OSError):  # its lock also expires by age
            restic.remove_stale_locks()
        raise SlowPruneError(
            f"the prune of the repository of node {worker} was stopped after {MAX_SECONDS / 60:.0f} min, so unused "
            "data stay; the next one copies less. If this keeps happening, the storage is too slow or that node has "
            "forged its backups; see Limits for a worker in docs/backup-reference.md"
        ) from error
    if prune and state.slow_prunes and clock.monotonic() - started < MAX_SECONDS / _STEP:
        state.slow_prunes -= 1
        repository_check.save(layout, restic.access, state)
