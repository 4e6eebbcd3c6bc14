"""Destinations of the audit log other than a plain `RotatedFile`: one that the supervisor opens, and stdout."""

import logging
import os
import socket
import sys
from pathlib import Path

from component_base.clock import Clock
from component_base.rotated_file import MEGABYTE, RotatedFile, RotationPolicy

#: Names the unix socket of a supervisor that opens and rotates the log for an unprivileged apiserver.
BROKER_VARIABLE = "SKIFF_AUDIT_LOG_BROKER"
#: Timeouts for the broker at startup and while requests wait, and the pause after a failure.
BROKER_START_SECONDS, BROKER_SECONDS, BROKER_RETRY_SECONDS = 30.0, 1.0, 10.0

log = logging.getLogger(__name__)


class SupervisorManagedLogFile(RotatedFile):
    """An audit log file that skiff's process supervisor opens and rotates on behalf of the apiserver.

    While the supervisor is down, the open file keeps growing.
    """

    def __init__(self, broker: str, path: Path, rotation: RotationPolicy, clock: Clock) -> None:
        self._broker = broker
        self._next_length = 0
        self._retry_at = float("-inf")
        self._timeout = BROKER_START_SECONDS
        super().__init__(path, rotation, clock)
        self._timeout = BROKER_SECONDS

    def _open(self) -> tuple[int, int]:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(self._timeout)
            connection.connect(self._broker)
            connection.sendall(self._next_length.to_bytes(4))
            _, descriptors, _, _ = socket.recv_fds(connection, 1, 1)
        if not descriptors:
            raise OSError(f"the supervisor cannot open {self._path}")
        self._has_partial_line = False
        self._opened_as = os.readlink(f"/proc/self/fd/{descriptors[0]}")
        return descriptors[0], os.fstat(descriptors[0]).st_ino

    def rotate_if_needed(self, length: int) -> int:
        size = os.fstat(self._fd).st_size
        limit = self._rotation.max_size * MEGABYTE
        is_full = limit and size and size + length > limit
        was_renamed = os.readlink(f"/proc/self/fd/{self._fd}") != self._opened_as
        if (is_full or was_renamed) and self._clock.monotonic() >= self._retry_at:
            self._next_length = length
            try:
                self._reopen()
            except OSError as error:
                self._retry_at = self._clock.monotonic() + BROKER_RETRY_SECONDS
                log.warning("audit log: cannot rotate %s: %s", self._path, error)
        return self._fd


class StdoutAuditLog:
    """Writes the audit log to stdout, for `--audit-log-path=-`."""

    last_rotated = None

    def write(self, line: bytes) -> None:
        sys.stdout.buffer.write(line)
        sys.stdout.buffer.flush()

    def clean_up_backups(self) -> None:
        """Does nothing: stdout has no rotated files."""

    def close(self) -> None:
        """Leaves standard output open."""
