"""Where a node finds its executables.

A node's search path begins with its links to the programs that replace the host's (see `program_selection.py`). Until
it has those, the path ends with the programs that the .deb or the tarball brings. Later they must not be in it, since
execvp(3) would run them whenever the host's policy denies its own.
"""

import os
from pathlib import Path

from component_base import host_programs
from skiff.node.config.settings import PROGRAM_LINKS, Layout
from skiff.node.host import installed_versions


def host_search_path() -> str:
    """Returns $PATH with the directories that users or sudo often lack, and without relative ones or skiff's own."""
    directories = [*os.get_exec_path(), "/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/sbin"]
    return os.pathsep.join(dict.fromkeys(name for name in directories if os.path.isabs(name) and not _is_ours(name)))


def _is_ours(directory: str) -> bool:
    """A supervisor inherits the directories of the previous version in an upgrade."""
    path = Path(directory)
    if path.name == PROGRAM_LINKS or path == host_programs.BUNDLE / "bin":
        return True
    return path.is_relative_to(installed_versions.DIRECTORY) and path.parent.name == host_programs.BUNDLE.name


def search_path(layout: Layout | None = None) -> str:
    """Returns the whole search path of a node, or without `layout` that of a host that has no node yet."""
    directories = [host_search_path()]
    has_links = layout is not None and has_selected(layout)
    if layout is not None and has_links:
        directories.insert(0, str(layout.programs))
        has_links = all(map(os.path.exists, layout.programs.iterdir()))  # unless their version was removed
    if not has_links and host_programs.BUNDLE.is_dir():
        directories.append(str(host_programs.BUNDLE / "bin"))
    return os.pathsep.join(directories)


def has_selected(layout: Layout) -> bool:
    """Returns whether a node has its directory of links.

    Another user's does not count: root may be asked to inspect it, and must not run programs from there. The state
    directory may have another owner if root has started a node in it, and so already trusts the settings there.
    """
    return _is_own(layout.programs) and (_is_own(Path(os.path.realpath(layout.state))) or _is_own(layout.host_record))


def _is_own(path: Path) -> bool:
    try:
        return path.lstat().st_uid == os.geteuid()
    except OSError:
        return False


def use_search_path(layout: Layout | None = None) -> None:
    """Sets $PATH of this process and its children to `search_path`."""
    os.environ["PATH"] = search_path(layout)
