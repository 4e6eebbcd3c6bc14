"""Tells the user which bind mounts of a project no backup has."""

import os
from collections.abc import Sequence

import msgspec

from apimachinery import Obj
from apimachinery.errors import tolerate
from component_base.suggested_commands import shell_command
from contracts.storage_operations import SCHEDULES, ClusterBackupSchedule
from skiff.backup import coverage
from skiff.compose.objects import ProjectObjects


async def for_bind_mounts(objects: ProjectObjects, nodes: Sequence[Obj]) -> str:
    """Returns the command that includes the writable ones, or "". A project with any has this host as its only node."""
    sources = {mount["source"] for _, mount in objects.project.bind_mounts() if not mount.get("read_only")}
    if not sources:
        return ""
    schedules = []
    with tolerate(403, 404):
        schedules = msgspec.convert((await objects.client.get(SCHEDULES))["items"], list[ClusterBackupSchedule])
    return advice(sources, nodes[0]["metadata"]["name"], schedules)


def advice(sources: set[str], node: str, schedules: Sequence[ClusterBackupSchedule]) -> str:
    """A single file is included with its directory. Sockets, devices and system directories are ignored."""
    sources = {path for path in map(os.path.normpath, sources) if os.path.isdir(path) or os.path.isfile(path)}
    sources = {path for path in sources if not coverage.is_system_path(path)}
    active = [schedule for schedule in schedules if not schedule.spec.suspend]
    decided = [entry for schedule in active for entry in schedule.spec.hostPaths if entry.node == node]
    unsaved = (path for path in sources if not any(entry.contains(path) for entry in decided))
    directories = {path if os.path.isdir(path) else os.path.dirname(path) for path in unsaved}
    directories = {path for path in directories if not coverage.is_system_path(path)}  # the command would fail
    outer = [path for path in directories if not any(coverage.contains(other, path) for other in directories - {path})]
    if not outer:
        return ""
    flags = [] if active else ["--repository=LOCATION", "--password-file=FILE"]
    flags += [f"--name={active[0].metadata.name}"] if len(active) > 1 else []
    command = shell_command("sudo skiff backup schedule set", *flags, *(f"--include-path={p}" for p in sorted(outer)))
    return f"The bind mounts are not backed up. To include them (or with --exclude-path, to do without):\n  {command}"
