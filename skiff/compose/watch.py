"""Notices changes of a Compose project's files, by polling, which also works on shared and network directories."""

import os
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from fnmatch import fnmatch
from pathlib import Path

from skiff.compose.project import Project

POLL_SECONDS = 0.5
_SKIPPED = (".git", ".hg", ".venv", "node_modules", "__pycache__", "*.swp", "*~")
_PROJECT_FILES = ("*compose*.y*ml", "*.env", ".env*")
#: The modification time, size and mode of each file.
FileStates = dict[Path, tuple[int, int, int]]


def scan(project: Project, files: Sequence[Path]) -> FileStates:
    """Returns the state of all watched files. `files` are those named on the command line."""
    states = {}
    for path in (*files, *_project_files(project, files), *_source_files(project)):
        with suppress(OSError):
            info = path.stat()
            states[path] = info.st_mtime_ns, info.st_size, info.st_mode
    return states


def wait_for_change(project: Project, files: Sequence[Path], before: FileStates) -> Path:
    """Waits until the files differ from `before` and have stopped changing. Returns one that has changed."""
    previous = before
    while (current := scan(project, files)) == before or current != previous:
        previous = current
        time.sleep(POLL_SECONDS)
    return min(current.items() ^ before.items())[0]


def _project_files(project: Project, files: Sequence[Path]) -> Iterator[Path]:
    here = Path.cwd()
    nearest = next((path for path in (here, *here.parents) if any(path.glob(_PROJECT_FILES[0]))), here)
    for directory in {nearest, *(file.parent for file in files)}:
        for pattern in _PROJECT_FILES:
            yield from directory.glob(pattern)
    for section in ("secrets", "configs"):
        yield from (Path(entry["file"]) for entry in project.model.get(section, {}).values() if "file" in entry)


def _source_files(project: Project) -> Iterator[Path]:
    # Containers see these at once, and their own writes would cause endless rebuilds.
    mounted = [Path(mount["source"]) for _, mount in project.bind_mounts() if not mount.get("read_only")]
    for service in project.services.values():
        if build := service.get("build"):
            yield Path(build["context"], build.get("dockerfile", "Dockerfile"))
            rules = service.get("develop", {}).get("watch", ())
            for rule in rules:
                yield from _walk(Path(rule["path"]), rule.get("ignore", ()), ())
            if not rules:
                yield from _walk(Path(build["context"]), (), mounted)


def _walk(root: Path, ignored: Sequence[str], excluded: Sequence[Path]) -> Iterator[Path]:
    patterns = [pattern.strip("/").removeprefix("./") for pattern in (*_SKIPPED, *ignored)]

    def is_watched(path: Path) -> bool:
        names = path.name, os.path.relpath(path, root)
        return path not in excluded and not any(fnmatch(name, pattern) for name in names for pattern in patterns)

    if root.is_file():
        yield root
    elif root not in excluded:
        for directory, subdirectories, names in os.walk(root):
            subdirectories[:] = [name for name in subdirectories if is_watched(Path(directory, name))]
            yield from filter(is_watched, (Path(directory, name) for name in names))
