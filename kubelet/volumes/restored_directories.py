"""Keeps containers off the host's directories while a restore replaces their files.

The restore lists them in a file of the kubelet's root directory, which stays if that is killed.
"""

import os
from collections.abc import Sequence
from pathlib import Path

from component_base.durability import sync_directory, write_private

FILE = "directories-being-restored"


def block(root: Path, directories: Sequence[str]) -> None:
    """Records real paths, in place of any earlier ones. Does nothing on a host without a kubelet. Raises OSError."""
    if root.is_dir():
        write_private(root / FILE, b"\0".join(map(os.fsencode, directories)))


def release(root: Path) -> None:
    """Raises OSError."""
    if (root / FILE).exists():
        (root / FILE).unlink()
        sync_directory(root)


def blocked(root: Path) -> list[Path]:
    """Returns the recorded directories. Raises OSError."""
    try:
        return [Path(os.fsdecode(name)) for name in (root / FILE).read_bytes().split(b"\0") if name]
    except FileNotFoundError:
        return []


def check(path: str, directories: Sequence[Path]) -> None:
    """Raises ValueError if a volume is in one of the directories, or has one. Monitoring agents may still mount `/`."""
    real = Path(os.path.realpath(path))
    for directory in directories if real != Path("/") else ():
        if real.is_relative_to(directory) or directory.is_relative_to(real):
            raise ValueError(
                f"{directory} is being restored; if that was interrupted, run `skiff restore continue` on this node"
            )
