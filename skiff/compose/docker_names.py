"""Warns where a project uses Docker's resolver address, or a container name that does not resolve in a cluster."""

import itertools
import json
import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from component_base.safe_paths import open_regular, pinned_directory
from skiff.compose.networking import unresolvable_container_names
from skiff.compose.project import Project, object_name

DOCKER_RESOLVER = "127.0.0.11"
#: A bind mount may be a photo library, whereas configuration files are few, small and near the top.
MAX_ENTRIES = 500
MAX_FILE_BYTES = 64 << 10


def check(project: Project) -> None:
    """Searches the services' commands, variables, configs, bind mounts and build contexts, and adds warnings."""
    full_name = f"SERVICE.{project.namespace}.svc.cluster.local"
    hints = {DOCKER_RESOLVER: f"the resolver kube-dns.kube-system.svc.cluster.local and names such as {full_name}"}
    for name, service in project.services.items():
        if "container_name" not in service:
            hints |= dict.fromkeys(unresolvable_container_names(project, name), object_name(name))
    pattern = re.compile(rf"(?<![\w.-])({'|'.join(map(re.escape, hints))})(?![\w-])")
    for place, text in _texts(project):
        for match in set(pattern.findall(text)) if any(word in text for word in hints) else ():
            project.warnings.append(f"{place} uses {match}, which only Docker has; write {hints[match]}")


def _texts(project: Project) -> Iterator[tuple[str, str]]:
    roots = {mount["source"] for _, mount in project.bind_mounts()}
    for name, service in project.services.items():
        yield f"services.{name}", json.dumps(service)
        if context := service.get("build", {}).get("context"):
            roots.add(context)
    for (section, name), content in project.contents.items():
        yield f"{section}.{name}", content.decode(errors="replace")
    for root in sorted(roots):
        for file in _files(Path(root)):
            with suppress(OSError):
                yield str(file), _read_small_file(Path(root), file)


def _read_small_file(root: Path, file: Path) -> str:
    """Returns the text of a file at or below `root`, or "" if it is large. Raises OSError.

    A container may replace it meanwhile, so no link below `root` is followed.
    """
    path = Path(os.path.realpath(root), file.relative_to(root))
    with pinned_directory("/", path.parent.parts[1:]) as directory:
        info = (directory / path.name).lstat()
        # Files of /proc and /sys have no blocks, and reading some of them has effects.
        if not info.st_blocks or info.st_size > MAX_FILE_BYTES:
            return ""
        with open_regular(directory / path.name, os.O_RDONLY | os.O_NONBLOCK) as descriptor:
            return os.read(descriptor, MAX_FILE_BYTES).decode(errors="replace")


def _files(root: Path) -> list[Path]:
    """Returns at most MAX_ENTRIES paths, breadth first."""
    paths = [root]
    for path in paths:
        if path.name not in (".git", ".venv", "node_modules"):
            with suppress(OSError), os.scandir(path) as entries:
                first = itertools.islice(entries, MAX_ENTRIES - len(paths))
                paths.extend(Path(entry) for entry in first if not entry.is_symlink())
    return paths
