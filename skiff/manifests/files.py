"""Finds the manifest files of a node, without parsing them."""

import os
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path

from skiff.node.config.settings import ClusterSettings, Layout

SUFFIXES = (".yaml", ".yml", ".json")
MAX_FILES = 2000


class ManifestError(Exception):
    """One file, object or chart cannot be applied. The message says why."""


def directory_of(node: ClusterSettings, layout: Layout) -> Path:
    return Path(node.manifests_dir or layout.default_manifests)


def walk(directory: Path, into_charts: bool) -> Iterator[Path]:
    """Yields the files below a directory in the order of their names, except for hidden ones."""
    seen = set()
    for parent, directories, names in os.walk(directory, followlinks=True):
        if os.path.realpath(parent) in seen or ("Chart.yaml" in names and not into_charts):
            directories.clear()
            continue
        seen.add(os.path.realpath(parent))
        directories[:] = sorted(name for name in directories if not name.startswith("."))
        yield from (Path(parent, name) for name in sorted(names) if not name.startswith("."))


def manifest_files(directory: Path) -> list[Path]:
    """Returns the files to apply. As in k3s, `NAME.skip` turns off the file `NAME`. Raises ManifestError."""
    paths = list(islice(walk(directory, into_charts=False), MAX_FILES + 1))
    if len(paths) > MAX_FILES:
        raise ManifestError(f"{directory} has more than {MAX_FILES} files; use a directory that holds only manifests")
    return [path for path in paths if path.suffix in SUFFIXES and not os.path.exists(f"{path}.skip")]


def fingerprint(directory: Path) -> list[tuple[object, ...]]:
    """Returns a value that changes with the names, contents and permissions of the files; empty if there are none."""
    entries: list[tuple[object, ...]] = []
    for path in islice(walk(directory, into_charts=True), MAX_FILES):
        with suppress(OSError):
            info = path.stat()
            entries.append((path, info.st_ino, info.st_size, info.st_ctime_ns))
    return entries
