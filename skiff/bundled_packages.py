"""Adds the packages that a wheel bundles inside `skiff` (see `setup.py`) to the import path. A checkout has none.

Importing this module affects only this process. `skiff.testing` does not import it, since the user's project may have
its own `scheduler` or `kinds`.
"""

import os
import sys
from collections.abc import MutableMapping

if os.name == "nt":  # both commands import this module first
    sys.exit("skiff needs Linux or macOS; on Windows, use WSL")

DIRECTORY = os.path.join(os.path.dirname(__file__), "_packages")
_SUFFIX = os.path.join(os.sep, "skiff", "_packages")


def _drop_other_installations() -> None:
    """Removes the directories of other versions, which a supervisor inherits in an upgrade or a rollback."""
    entries = os.environ.get("PYTHONPATH", "").split(os.pathsep)
    if others := {entry for entry in entries if entry.endswith(_SUFFIX) and entry != DIRECTORY}:
        sys.path[:] = [entry for entry in sys.path if entry not in others]
        os.environ["PYTHONPATH"] = os.pathsep.join(entry for entry in entries if entry not in others)


_drop_other_installations()
if os.path.isdir(DIRECTORY) and DIRECTORY not in sys.path:
    sys.path.insert(0, DIRECTORY)


def export_to_children(environment: MutableMapping[str, str] = os.environ) -> None:
    """Adds the directory of the packages bundled in skiff's wheel to PYTHONPATH, so that component subprocesses can
    import them.

    A process that runs users' commands must pass a copy of its environment.
    """
    if os.path.exists(f"{os.path.dirname(DIRECTORY)}.pth"):  # the system package's Python finds them by itself
        return
    path = environment.get("PYTHONPATH", "")
    if os.path.isdir(DIRECTORY) and DIRECTORY not in path.split(os.pathsep):
        environment["PYTHONPATH"] = os.pathsep.join(filter(None, (DIRECTORY, path)))
