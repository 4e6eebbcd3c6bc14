"""Lists this process's open files in one directory.

A count of all its descriptors would be no use: the garbage collector closes those of earlier tests at any time.
"""

from contextlib import suppress
from pathlib import Path


def open_files(directory: Path) -> list[str]:
    """Returns the relative paths of all that is open at or below `directory`, once for each descriptor."""
    root = directory.resolve()
    paths = []
    for descriptor in Path("/proc/self/fd").iterdir():
        with suppress(FileNotFoundError):  # such as the one that listed them
            paths.append(descriptor.readlink())
    return [str(path.relative_to(root)) for path in paths if path.is_relative_to(root)]
