"""The versions that the .deb or the tarball has installed side by side; see deploy/package/setup."""

import sys
from pathlib import Path

from component_base import subprocesses

DIRECTORY = Path("/opt/skiff-cluster")


def prune() -> None:
    """Deletes the earlier versions that nothing uses any more. Does nothing in a clone or a virtual environment."""
    prefix = Path(sys.prefix)
    if prefix.parent == DIRECTORY and (prefix / "setup").exists():
        subprocesses.run([str(prefix / "setup"), "prune"], check=False)  # it prints its errors, which only cost space
