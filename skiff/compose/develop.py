"""`skiff compose up --watch`: shows the logs, and syncs, restarts or rebuilds services when their files change."""

import asyncio
import os
import posixpath
import tarfile
import tempfile
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import NoReturn

import click

from apimachinery import Obj
from component_base.task_groups import background_tasks
from kubeclient.request_errors import SuppressRequestErrors, failures
from skiff.compose import execute, lifecycle, logs, watch
from skiff.compose.lifecycle import UpOptions
from skiff.compose.objects import ProjectObjects, container_status, is_running
from skiff.compose.project import Project, Selection
from skiff.compose.target import Target
from skiff.compose.watch import Change, Rule
from skiff.ctl.session import Session
from skiff.errors import CommandError

POLL_SECONDS = 0.1
#: A large tree is scanned for at most this share of the time.
SCAN_SHARE = 0.2
#: Changes are handled once the files have stopped changing, or after this many more scans.
MAX_SETTLE_SCANS = 10
CONTAINER_CHECK_SECONDS = 1.0
EARLIER_LOG_LINES = 100
#: The paths for one `rm`, which are part of a URL.
REMOVE_BATCH = 50


def container_path(rule: Rule, path: Path) -> str:
    """Returns where a sync rule puts a file."""
    return posixpath.normpath(posixpath.join("/", rule.target, path.relative_to(rule.source)))


async def sync(session: Session, pod: Obj, changes: Collection[Change]) -> None:
    """Copies files into a container, and removes those that are gone. It needs `tar` and `rm`. Raises CommandError."""
    files = {container_path(rule, path): path for rule, path in sorted(changes) if rule.target}
    removed = await asyncio.to_thread(lambda: [target for target, path in files.items() if not os.path.lexists(path)])
    # `rm` would empty a volume or bind mount below a directory. The directory's watched files are listed one by one.
    mounts = [Path(mount["mountPath"]) for mount in pod["spec"]["containers"][0].get("volumeMounts", ())]
    removable = [target for target in removed if not any(mount.is_relative_to(target) for mount in mounts)]
    for start in range(0, len(removable), REMOVE_BATCH):
        await execute.check_in_pod(session, pod, ["rm", "-rf", *removable[start : start + REMOVE_BATCH]])
    if len(removed) < len(files):
        with tempfile.TemporaryFile() as data:
            with tarfile.open(fileobj=data, mode="w", format=tarfile.GNU_FORMAT) as archive:
                for target, path in files.items():
                    with suppress(FileNotFoundError):
                        archive.add(path, target.lstrip("/"), recursive=False)
            data.seek(0)
            # Files get the current time (-m), by which reloaders notice them, and the user of the container (-o).
            await execute.check_in_pod(session, pod, ["tar", "-xmof", "-", "-C", "/"], data)


def _storage_id(pod: Obj, change: Change) -> str:
    """Returns an ID for the storage that a change is synced to. It stays the same as long as the files there last."""
    rule, path = change
    mounts = {Path(mount["mountPath"]): mount["name"] for mount in pod["spec"]["containers"][0].get("volumeMounts", ())}
    if rule.target and (parents := list(filter(Path(container_path(rule, path)).is_relative_to, mounts))):
        volume = next(volume for volume in pod["spec"]["volumes"] if volume["name"] == mounts[max(parents)])
        if "emptyDir" not in volume:
            return "persistent"
        if not volume["emptyDir"].get("medium"):
            return str(pod["metadata"]["uid"])
    return str(container_status(pod)["containerID"])


class Watcher:
    """Keeps a project in line with its files."""

    def __init__(
        self,
        session: Session,
        objects: ProjectObjects,
        cluster: Target,
        selection: Selection,
        reload: Callable[[], Project],
    ) -> None:
        self._session = session
        self._objects = objects
        self._cluster = cluster
        self._selection = selection
        self._reload = reload
        self._states: watch.FileStates = {}
        #: By service: the changes that a new container needs, since its image may lack them.
        self._synced: dict[str, set[Change]] = {}
        #: The IDs of the containers that have those.
        self._current: set[str] = set()
        #: The `_storage_id`s that have each change. A repeat would undo what the application has written since.
        self._delivered: dict[Change, set[str]] = {}
        #: The services with files that were synced after their last build.
        self._outdated_images: set[str] = set()
        #: The changes that need an `up`. They stay until one has succeeded.
        self._pending: set[Rule] = {Rule()}

    async def run(self, options: UpOptions) -> NoReturn:
        """Runs until it is cancelled."""
        self._states = await self._scan()  # first, so that edits during the build count
        async with background_tasks() as start:
            start(self._follow_logs())
            await self._up(options)
            options = replace(options, rerun=False, quiet_build=True, recreate=(), renew=())
            for rule, path in self._states:
                if rule.initial_sync and rule.target:
                    self._synced.setdefault(rule.service, set()).add((rule, path))
            try:
                while True:
                    if rules := await self._handle(await self._next_changes()):
                        self._pending |= rules
                        await self._up(options)
            finally:
                if names := ", ".join(sorted(self._outdated_images)):
                    click.echo(
                        f"warning: a restart of {names} discards the synced files; `skiff compose up` builds them in",
                        err=True,
                    )

    async def _follow_logs(self) -> None:
        lines = EARLIER_LOG_LINES
        while True:
            with SuppressRequestErrors():  # `up` reports an unreachable cluster
                await logs.follow(self._objects, self._attached_services, {"tailLines": str(lines)}, prefix=True)
            lines = 0
            await asyncio.sleep(logs.POLL_SECONDS)

    def _attached_services(self) -> list[str]:
        return [name for name, service in self._objects.project.services.items() if service.get("attach", True)]

    async def _scan(self) -> watch.FileStates:
        return await asyncio.to_thread(watch.scan, self._objects.project, self._selection)

    async def _next_changes(self) -> set[Change]:
        """Waits for changes. Returns none after CONTAINER_CHECK_SECONDS."""
        clock = self._session.clock
        deadline = clock.monotonic() + CONTAINER_CHECK_SECONDS
        while True:
            start = clock.monotonic()
            if (states := await self._scan()) != self._states:
                break
            await asyncio.sleep(max(POLL_SECONDS, (clock.monotonic() - start) * (1 / SCAN_SHARE - 1)))
            if clock.monotonic() > deadline:
                return set()
        for _ in range(MAX_SETTLE_SCANS):
            await asyncio.sleep(POLL_SECONDS)
            previous, states = states, await self._scan()
            if states == previous:
                break
        ignored = await asyncio.to_thread(watch.newly_ignored, self._states, states)
        for synced in self._synced.values():
            synced.difference_update(ignored)
        changes, self._states = watch.changes(self._states, states) - ignored, states
        return changes

    async def _handle(self, changes: set[Change]) -> set[Rule]:
        """Syncs what can be synced, also into restarted containers. Returns the rules that need an `up`."""
        if changes:
            self._objects.report(f"{min(path for _, path in changes)} has changed")
        rules = {rule for rule, _ in changes if rule.action not in ("sync", "sync+exec")}
        syncs = {(rule, path) for rule, path in changes if rule.target or rule.command}
        for name in sorted({*self._synced, *(rule.service for rule, _ in syncs)}):
            own = {change for change in syncs if change[0].service == name}
            try:
                await self._sync(name, own)
            except failures(CommandError) as error:
                can_build = "build" in self._objects.project.services.get(name, {})
                if own or isinstance(error, CommandError):
                    outcome = "rebuilding it" if can_build else "it may use old files"
                    click.echo(f"warning: cannot sync {name}: {error}; {outcome}", err=True)
                    rules |= {Rule(name)} if can_build else set()
        return rules

    async def _sync(self, name: str, changes: set[Change]) -> None:
        self._synced.setdefault(name, set()).update(changes)
        self._delivered |= {change: set() for change in changes}
        pods = [pod for pod in await self._objects.pods(name) if is_running(pod)]
        if changes and not pods:
            raise CommandError("it is not running")
        for pod in pods:
            container_id = container_status(pod)["containerID"]
            earlier = set() if container_id in self._current else self._synced[name] - changes
            lost = {change for change in earlier if _storage_id(pod, change) not in self._delivered.get(change, ())}
            self._current.add(container_id)
            if missing := changes | lost:
                await sync(self._session, pod, missing)
                for change in missing:
                    self._delivered.setdefault(change, set()).add(_storage_id(pod, change))
                for command in sorted({rule.command for rule, _ in missing if rule.command}):
                    await execute.check_in_pod(self._session, pod, command)
                self._objects.report(f"synced {name}")
            if earlier and name in self._outdated_images:
                self._outdated_images.remove(name)
                raise CommandError("it has restarted with the files of its image")
        if changes:
            self._outdated_images.add(name)

    async def _up(self, options: UpOptions) -> None:
        # A new container lacks the synced files, so a restart needs a build, too.
        build = None if Rule() in self._pending else {rule.service for rule in self._pending}
        restart = {rule.service for rule in self._pending if rule.action.endswith("restart")}
        try:
            await self._load()
            await lifecycle.up(self._objects, self._cluster, replace(options, build=build, restart=restart))
            self._pending.clear()
            self._outdated_images = set() if build is None else self._outdated_images - build
        except failures(CommandError) as error:
            click.echo(f"skiff: {error}", err=True)
        lifecycle.print_warnings(self._objects.project)
        click.echo("\nWatching for changes. After Ctrl-C, the project keeps running.")

    async def _load(self) -> None:
        project = await asyncio.to_thread(self._reload)
        project.printed_warnings = self._objects.project.printed_warnings
        with_old_rules = await self._scan()
        self._objects.project = project
        with_new_rules = await self._scan()
        # A file that the new rules add or leave out has not changed.
        for key in with_old_rules.keys() - with_new_rules.keys():
            self._states.pop(key, None)
        self._states |= {key: state for key, state in with_new_rules.items() if key not in with_old_rules}
        rules = {rule for rule, _ in with_new_rules}
        for synced in self._synced.values():
            synced.difference_update([change for change in synced if change[0] not in rules])
        for name, service in project.services.items():
            if any(entry["action"] == "sync+restart" for entry in service.get("develop", {}).get("watch", ())):
                project.warnings.append(
                    f"services.{name}.develop: after sync+restart, the container starts with the new files only if its "
                    "Dockerfile copies them or they are in a volume; otherwise use a bind mount with `action: restart`"
                )
