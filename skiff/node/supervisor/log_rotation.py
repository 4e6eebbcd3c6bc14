"""Bounds the logs of running components.

Components outlive the supervisor, so they append to their files directly instead of through a pipe. A full log is
therefore copied and truncated, like logrotate's `copytruncate`; a line written between the two steps is lost.
"""

import asyncio
import logging
import os
from collections.abc import Sequence
from pathlib import Path

from component_base.clock import Clock

MAX_BYTES = 32 << 20
CHECK_SECONDS = 10.0

log = logging.getLogger(__name__)


def rotate(path: Path) -> None:
    """Moves the last MAX_BYTES of a log to NAME.log.1. Truncates it even if the disk is full. Raises OSError."""
    with path.open("r+b") as source:
        try:
            with path.with_suffix(".log.1").open("wb") as backup:
                offset = max(0, os.fstat(source.fileno()).st_size - MAX_BYTES)
                # The second pass takes what was appended during the first.
                for _ in range(2):
                    offset += os.sendfile(backup.fileno(), source.fileno(), offset, MAX_BYTES)
                source.truncate(0)
        except OSError:
            source.truncate(0)
            raise


async def run(paths: Sequence[Path], clock: Clock) -> None:
    """Rotates each log that exceeds MAX_BYTES, until it is cancelled."""
    while True:
        for path in paths:
            try:
                if path.exists() and path.stat().st_size > MAX_BYTES:
                    await asyncio.to_thread(rotate, path)
            except OSError as error:
                log.warning("cannot rotate %s: %s", path, error)
        await clock.sleep(CHECK_SECONDS)
