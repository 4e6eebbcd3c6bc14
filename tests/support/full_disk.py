"""Makes the writes of one file fail as on a full disk, also for root."""

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch


@contextmanager
def no_space_for(path: Path) -> Iterator[None]:
    """Fails the last step of each atomic write of `path` in this process."""
    replace = Path.replace

    def fail(source: Path, target: Path) -> Path:
        if target == path:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(path))
        return replace(source, target)

    with patch.object(Path, "replace", fail):
        yield
