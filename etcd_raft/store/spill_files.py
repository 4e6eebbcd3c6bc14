"""Memory-mapped files for values spilled from the heap. The page cache keeps frequently read values in memory."""

import errno
import logging
import mmap
import os
import resource
import shutil
import tempfile
import threading
import weakref
from pathlib import Path

from component_base.free_memory import clear_when_idle

log = logging.getLogger(__name__)
#: What stays free on the disk: a member that cannot write its log stops.
MIN_FREE_BYTES = 256 << 20


class SpillFiles:
    """Stores each chunk in an unnamed file, which is freed with the last reference to the chunk, or by a crash."""

    def __init__(self, directory: Path) -> None:
        """`directory` must exist when the first chunk is added."""
        self._directory = directory
        #: `add` may run on the thread that reads a snapshot.
        self._lock = threading.Lock()
        self._maps: weakref.WeakSet[mmap.mmap] = weakref.WeakSet()
        #: Each keeps a file open, and the log and connections need some, too.
        self._max_files = resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 2
        clear_when_idle(self.unmap)

    def add(self, data: bytes) -> bytes | mmap.mmap:
        """Writes data to a file and returns its memory map, or returns `data` itself if no file can be written."""
        try:
            if len(self._maps) >= self._max_files:
                raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))
            if shutil.disk_usage(self._directory).free < MIN_FREE_BYTES:
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            # If the file needs a temporary name, the .tmp suffix gets it removed at the next start.
            with tempfile.TemporaryFile(dir=self._directory, suffix=".tmp") as file:
                file.write(data)
                file.flush()
                mapped = mmap.mmap(file.fileno(), len(data), access=mmap.ACCESS_READ)
        except OSError as error:
            log.warning("cannot write a spill file in %s, keeping values in memory: %s", self._directory, error)
            return data
        with self._lock:
            self._maps.add(mapped)
        return mapped

    def unmap(self) -> None:
        """Drops the mapped pages from resident memory (MADV_DONTNEED); they stay readable."""
        with self._lock:
            for mapped in self._maps:
                mapped.madvise(mmap.MADV_DONTNEED)
