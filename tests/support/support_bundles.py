"""Reads the archive of `skiff support-bundle`."""

import tarfile
from pathlib import Path


def read_bundle(path: Path) -> dict[str, str]:
    with tarfile.open(path) as archive:
        files = {entry.name.partition("/")[2]: archive.extractfile(entry) for entry in archive}
        return {name: file.read().decode() for name, file in files.items() if file}
