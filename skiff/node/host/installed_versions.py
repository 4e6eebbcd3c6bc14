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


def version_of(python: str) -> str:
    """Returns the installed version that an interpreter belongs to; "" for a clone or a virtual environment."""
    prefix = Path(python).parent.parent
    return prefix.name if prefix.parent == DIRECTORY else ""


def current() -> str:
    """Returns the version of the commands on PATH, or ""."""
    link = DIRECTORY / "current"
    return link.resolve().name if link.exists() else ""


def revert_to(version: str) -> None:
    """Makes an installed version that of the commands on PATH again, and deletes the unused ones. Raises OSError."""
    for arguments in (("install", ""), ("prune",)):
        subprocesses.run([str(DIRECTORY / version / "setup"), *arguments], check=False)
