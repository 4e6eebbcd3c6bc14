"""Replaces several files together, such as a CA certificate and its key, even across a power loss.

All new contents are first written to one journal. Whoever takes the lock next completes an interrupted commit.
"""

import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import msgspec

from component_base.durability import sync_directory, write_file, write_private
from component_base.file_locks import file_lock
from skiff.node.config.settings import Layout

#: New contents by path; all paths are below the state directory.
Files = Mapping[Path, bytes]
_JOURNAL = "journal.json"


@contextmanager
def locked(layout: Layout) -> Iterator[None]:
    """Excludes other writers of this node's keys and certificates. Not re-entrant."""
    layout.pki.mkdir(mode=0o700, parents=True, exist_ok=True)
    with file_lock(layout.pki):
        _replay(layout)
        yield


def commit(layout: Layout, files: Files) -> None:
    """Writes all of the files or none. The caller holds `locked`."""
    journal = {str(path.relative_to(layout.state)): content for path, content in files.items()}
    write_private(layout.pki / _JOURNAL, msgspec.json.encode(journal))
    _replay(layout)


def _replay(layout: Layout) -> None:
    journal = layout.pki / _JOURNAL
    if not journal.exists():
        return
    for name, content in msgspec.json.decode(journal.read_bytes(), type=dict[str, bytes]).items():
        path = layout.state / name
        if Path(os.path.normpath(path)).is_relative_to(os.path.normpath(layout.state)):  # it may come from a backup
            write_file(path, content, 0o644 if path.suffix in (".crt", ".pub") else 0o600)
    journal.unlink()
    sync_directory(layout.pki)
