"""Tells a node's live locks in a restic repository from those that a crash has left.

restic takes a lock for stale if it has its own host name and an unused PID. From a PID namespace, every process of the
host looks dead. So each cache directory has a host name: only its own locks are judged so, and others expire by age.
"""

import secrets
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path

import orjson

from apimachinery import timestamps
from component_base.clock import SystemClock
from component_base.durability import make_directories, write_private
from component_base.file_locks import file_lock
from skiff.node.sandbox.volume_access import Confinement

_HOSTNAME_FILE = "lock-hostname"


@dataclass(frozen=True)
class LockOwner:
    """All users of one of restic's cache directories. Methods raise OSError."""

    cache: Path | None

    def hostname(self) -> str:
        """Returns the host name for their locks. Creates the cache directory."""
        name = f"skiff-{secrets.token_hex(8)}"
        if self.cache is None:
            return name
        file = self.cache / _HOSTNAME_FILE
        if not file.exists():
            make_directories(self.cache.parent, 0o700)
            make_directories(self.cache, 0o700)
            write_private(file, name.encode())
        return file.read_text()

    def use_hostname(self, shared: bool) -> AbstractContextManager[bool]:
        """Locks the host name: `shared` to hold a lock, and otherwise to remove stale ones. Only the former waits."""
        if self.cache is None:
            return nullcontext(True)
        self.hostname()
        return file_lock(self.cache / _HOSTNAME_FILE, shared=shared, wait=shared)

    @contextmanager
    def new_lock(self) -> Iterator[bytes]:
        """Yields the JSON of a non-exclusive lock, which is stale once the block or this process has ended."""
        with self.use_hostname(shared=True):
            now = timestamps.format(SystemClock().now())
            yield orjson.dumps({"time": now, "hostname": self.hostname(), "pid": Confinement().pid})
