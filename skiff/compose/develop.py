"""`skiff compose up --watch`: shows the logs, and syncs, restarts or rebuilds services when their files change.

Only the first `up`, which the user has asked for, starts one-time tasks. The project's definition is never read again.
"""

import asyncio
import os
import posixpath
import stat
import tarfile
import tempfile
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import NoReturn

import click

from apimachinery import Obj
from component_base.polling import poll
from component_base.safe_paths import open_regular
from component_base.task_groups import background_tasks
from diagnostics.why.text import printable
from kubeclient.request_errors import SuppressRequestErrors, failures
from skiff.compose import definition, execute, lifecycle, logs, tasks, watch
from skiff.compose.definition import PinnedPaths
from skiff.compose.deploy import Deployer, start_id
from skiff.compose.lifecycle import UpOptions
from skiff.compose.objects import ProjectObjects, container_status, is_running
from skiff.compose.project import Project, Selection, limited
from skiff.compose.target import Target
from skiff.compose.watch import APPLY, REPORT, Change, Rule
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
#: How long the first `up` waits for a service despite an edit. It must see which services are tasks that exit at once.
FIRST_WAIT_SECONDS = 10.0
RESTART_HINT = "review the change, then press Ctrl-C and start the watch again"


class _WaitInterruptedError(Exception):
    """A new edit has ended the wait for a service."""

    def __init__(self, service: str) -> None:
        self.service = service


def container_path(rule: Rule, path: Path) -> str:
    """Returns where a sync rule puts a file."""
    return posixpath.normpath(posixpath.join("/", rule.target, path.relative_to(rule.source)))


def _add_file(archive: tarfile.TarFile, real: Path, name: str) -> None:
    """Adds a file unless it is gone. Follows no symbolic link, since a container may be swapping them in."""
    with suppress(FileNotFoundError, NotADirectoryError), definition.parent_of(real) as directory:
        entry = directory / real.name
        if stat.S_ISREG(entry.lstat().st_mode):
            with open_regular(entry, os.O_RDONLY) as descriptor, open(descriptor, "rb", closefd=False) as file:
                archive.addfile(archive.gettarinfo(arcname=name, fileobj=file), file)
        elif (info := archive.gettarinfo(entry, name)) and not info.isreg():
            archive.addfile(info)


async def sync(session: Session, pod: Obj, changes: Collection[Change], paths: PinnedPaths) -> None:
    """Copies files into a container, and removes those that are gone. It needs `tar` and `rm`. Raises CommandError."""
    files = {
        container_path(rule, path): paths.real(rule.source) / path.relative_to(rule.source)
        for rule, path in sorted(changes)
        if rule.target
    }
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
                    _add_file(archive, path, target.lstrip("/"))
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


def _warn(text: str) -> None:
    click.echo(f"warning: {text}", err=True)


class Watcher:
    """Keeps the servers of a project in line with their source files.

    One coroutine scans and syncs, and another builds and applies, so that an edit never waits for a slow service.
    """

    def __init__(self, session: Session, objects: ProjectObjects, cluster: Target, selection: Selection) -> None:
        self._session = session
        self._objects = objects
        #: The definition as the user has started it. `up` changes a project, and so gets copies.
        self._project = objects.project
        self._cluster = cluster
        self._selection = selection
        self._paths = PinnedPaths(self._project)
        self._definition_files = definition.referenced_files(selection)
        self._states: watch.FileStates = {}
        #: By service: the changes that a new container needs, since its image may lack them.
        self._synced: dict[str, set[Change]] = {}
        #: The IDs of the containers that have those.
        self._current: set[str] = set()
        #: The `_storage_id`s that have each change. A repeat would undo what the application has written since.
        self._delivered: dict[Change, set[str]] = {}
        #: The services with files that were synced after their last build.
        self._outdated_images: set[str] = set()
        #: The changes that need an `up`.
        self._pending: set[Rule] = set()
        #: Those of an `up` that has failed. They are tried again with the next edit.
        self._failed: set[Rule] = set()
        #: The services that the current `up` applies.
        self._updating = set(self._project.services)
        #: The services that have got pending changes since that `up` began.
        self._edited: set[str] = set()
        #: By service: its START_ID when the definition was first edited, or after a later `up` of this watch.
        self._start_ids: dict[str, str] = {}
        #: By service: why its changes stay pending.
        self._obstacles: dict[str, str] = {}
        #: By task: the UID of the workload that has been reported as outdated.
        self._outdated_tasks: dict[str, str] = {}

    async def run(self, options: UpOptions) -> NoReturn:
        """Runs until it is cancelled."""
        self._states = await self._scan()  # first, so that edits during the build count
        for rule, path in self._states:
            if rule.initial_sync and rule.target:
                self._synced.setdefault(rule.service, set()).add((rule, path))
        for name, service in self._project.services.items():
            if any(entry["action"] == "sync+restart" for entry in service.get("develop", {}).get("watch", ())):
                self._project.warnings.append(
                    f"services.{name}.develop: after sync+restart, the container starts with the new files only if its "
                    "Dockerfile copies them or they are in a volume; otherwise use a bind mount with `action: restart`"
                )
        async with background_tasks() as start:
            start(self._follow_logs())
            start(self._update(options))
            changes: set[Change] = set()
            try:
                while True:
                    changes |= await self._next_changes()
                    try:
                        await self._handle(changes)
                        changes = set()
                    except failures() as error:
                        if changes:
                            self._warn_once(f"changes wait until the cluster responds: {error}")
            finally:
                if names := ", ".join(sorted(self._outdated_images)):
                    _warn(f"a restart of {names} discards the synced files; `skiff compose up` builds them in")

    def _warn_once(self, text: str) -> None:
        if text not in self._project.printed_warnings:
            self._project.printed_warnings.add(text)
            _warn(text)

    async def _follow_logs(self) -> None:
        lines = EARLIER_LOG_LINES
        while True:
            with SuppressRequestErrors():  # `up` reports an unreachable cluster
                await logs.follow(self._objects, self._attached_services, {"tailLines": str(lines)}, prefix=True)
            lines = 0
            await asyncio.sleep(logs.POLL_SECONDS)

    def _attached_services(self) -> list[str]:
        return [name for name, service in self._project.services.items() if service.get("attach", True)]

    async def _scan(self) -> watch.FileStates:
        """Returns the state of the files. Waits while a path of the project leads to another place."""

        def scan() -> watch.FileStates:
            return watch.scan(self._project, {*self._definition_files, *definition.default_files(self._selection)})

        while True:
            await self._wait_for_pinned_paths()
            states = await asyncio.to_thread(scan)
            if not self._paths.redirected():
                return states

    async def _wait_for_pinned_paths(self) -> None:
        async for _ in poll(self._session.clock, CONTAINER_CHECK_SECONDS):
            if not (paths := self._paths.redirected()):
                return
            problem = f"{printable(str(paths[0]))} leads to another place now, so the watch has paused"
            self._warn_once(f"{problem}. A container may have made this symbolic link; {RESTART_HINT}")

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

    async def _tasks(self, names: Collection[str]) -> dict[str, tasks.State]:
        """Returns the state of the one-time tasks among these services. Raises the client's errors."""
        found = {}
        for name in names:
            if tasks.may_be_task(self._project, name):
                workload, pods = await self._objects.workload(name), await self._objects.pods(name)
                if state := tasks.state(self._project, name, workload, pods):
                    found[name] = state
        return found

    async def _report_outdated(self, name: str, state: tasks.State) -> None:
        """Says once for each run of a task that its files have changed."""
        workload = await self._objects.workload(name)
        uid = workload["metadata"]["uid"] if workload else ""
        if self._outdated_tasks.get(name) != uid:
            self._outdated_tasks[name] = uid
            remedy = f"A watch never reruns a task; `skiff compose up` does{tasks.hint(self._project, name, state)}"
            _warn(f"the task {name} is outdated, since its files have changed. {remedy}")

    async def _handle(self, changes: set[Change]) -> None:
        """Syncs what can be synced, also into restarted containers, and makes the other changes pending.

        Raises the client's errors before it has synced anything.
        """
        services = {rule.service for rule, _ in changes if rule.service}
        found = await self._tasks(services | self._synced.keys())
        for name in sorted(services & found.keys()):
            await self._report_outdated(name, found[name])
        if edited := sorted(printable(str(path)) for rule, path in changes if not rule.service):
            if not self._start_ids:
                self._start_ids = await self._read_start_ids(self._project.services)
            _warn(f"{', '.join(edited)} changed, and is not applied, since it defines the project; {RESTART_HINT}")
        changes = {change for change in changes if change[0].service in services - found.keys()}
        changes = {change for change in changes if change[0].action != REPORT}
        if changes:
            self._objects.report(f"{printable(str(min(path for _, path in changes)))} has changed")
        rules = {rule for rule, _ in changes if rule.action not in ("sync", "sync+exec")}
        syncs = {(rule, path) for rule, path in changes if rule.target or rule.command}
        restartable = self._synced.keys() - found.keys() - self._updating
        for name in sorted(restartable | {rule.service for rule, _ in syncs}):
            own = {change for change in syncs if change[0].service == name}
            try:
                await self._sync(name, own)
            except failures(CommandError) as error:
                can_build = "build" in self._project.services[name]
                if own or isinstance(error, CommandError):
                    _warn(f"cannot sync {name}: {error}; {'rebuilding it' if can_build else 'it may use old files'}")
                    rules |= {Rule(name)} if can_build else set()
        self._pending |= rules
        self._edited |= {rule.service for rule in rules}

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
                await sync(self._session, pod, missing, self._paths)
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

    async def _update(self, options: UpOptions) -> NoReturn:
        """Runs the `up` that the user has asked for, and then one for each set of pending changes."""
        await self._first_up(options)
        options = replace(options, rerun=False, quiet_build=True, remove_orphans=False, recreate=(), renew=())
        while True:
            await asyncio.sleep(CONTAINER_CHECK_SECONDS if self._obstacles else POLL_SECONDS)
            try:
                await self._update_pending(options)
            except failures() as error:
                self._warn_once(f"changes wait until the cluster responds: {error}")
                await asyncio.sleep(CONTAINER_CHECK_SECONDS)

    async def _first_up(self, options: UpOptions) -> None:
        project = self._project
        jobs = set(filter(project.is_job, project.services))

        def on_wait(name: str, seconds: float) -> None:
            # No later `up` starts a task, so only an edit that may repair this service is worth leaving one out.
            may_repair = not self._edited.isdisjoint({name, *project.dependencies(name)})
            if self._edited and seconds > FIRST_WAIT_SECONDS and (may_repair or jobs <= deployer.applied):
                raise _WaitInterruptedError(name)

        objects = replace(self._objects, project=project.only(project.services))
        deployer = Deployer(objects, on_wait)
        await self._up(objects, deployer, options, {Rule(name) for name in project.services})
        if deployer.applied:  # the builds are done
            self._failed = {Rule(rule.service, APPLY) for rule in self._failed}

    async def _update_pending(self, options: UpOptions) -> None:
        """Applies the pending changes that have no obstacle. Raises the client's errors before it has begun."""
        if not self._pending:
            return
        found = await self._tasks(self._project.services)
        if self._edited:  # not at each poll for an obstacle
            self._pending |= self._failed
            self._failed = set()
        for rule in [rule for rule in self._pending if rule.service in found]:
            if rule != Rule(rule.service, APPLY):  # its files changed before it was known to be a task
                await self._report_outdated(rule.service, found[rule.service])
            self._pending.remove(rule)
        rules = self._pending | await self._followers(found)
        await self._find_obstacles(rules, found)
        blocked = {rule for rule in rules if rule.service in self._obstacles}
        rules -= blocked
        if self._pending.isdisjoint(rules):
            return
        await self._wait_for_pinned_paths()
        self._pending = (self._pending - rules) | blocked
        self._edited = {rule.service for rule in self._pending - blocked}

        def on_wait(name: str, _seconds: float) -> None:
            if self._edited:
                raise _WaitInterruptedError(name)

        # A new container lacks the synced files, so a restart needs a build, too.
        build = {rule.service for rule in rules if rule.action != APPLY}
        restart = {rule.service for rule in rules if rule.action.endswith("restart")}
        objects = replace(self._objects, project=self._project.only({rule.service for rule in rules}))
        self._read_edited_files(objects.project, rules)
        await self._up(objects, Deployer(objects, on_wait), replace(options, build=build, restart=restart), rules)

    async def _followers(self, found: Collection[str]) -> set[Rule]:
        """Returns rules for the running servers that restart with the pending ones. `found` has the tasks."""
        project = self._project
        names = {rule.service for rule in self._pending}
        built = {project.image(name) for name in names if "build" in project.services[name]}
        followers: set[str] = set()
        for name in project.start_order():
            dependencies = {other for other, entry in project.dependencies(name).items() if entry.get("restart")}
            shares_image = project.image(name) in built and not watch.has_rules(project)
            if name in found or not (shares_image or dependencies & (names | followers)):
                continue
            if await self._objects.pods(name):
                followers.add(name)
        return {Rule(name, APPLY) for name in followers - names}

    async def _find_obstacles(self, rules: Collection[Rule], found: Mapping[str, tasks.State]) -> None:
        """Sets `_obstacles` for the services of `rules`, and reports the new ones."""
        obstacles: dict[str, str] = {}
        for name in self._project.start_order():
            own = [rule for rule in rules if rule.service == name]
            if not own:
                continue
            is_built = any(rule.action != APPLY for rule in own)
            files = {rule.source for rule in own if rule.action == APPLY}
            if reason := tasks.obstacle(self._project, name, found, is_built=is_built, edited_files=files):
                obstacles[name] = reason
            elif waiting := sorted(obstacles.keys() & self._project.dependencies(name)):
                obstacles[name] = f"it needs {waiting[0]}"
            elif await self._has_newer_definition(name):
                obstacles[name] = f"that would undo what another command has applied; {RESTART_HINT}"
        for name, reason in sorted(obstacles.items() - self._obstacles.items()):
            _warn(f"{name} is not updated yet, since {reason}")
        self._obstacles = obstacles

    async def _has_newer_definition(self, name: str) -> bool:
        """Returns whether the user may have applied an edited definition of a service with another command."""
        return name in self._start_ids and self._start_ids[name] != start_id(await self._objects.workload(name))

    async def _read_start_ids(self, names: Collection[str]) -> dict[str, str]:
        return {name: start_id(await self._objects.workload(name)) for name in names}

    def _read_edited_files(self, project: Project, rules: Collection[Rule]) -> None:
        """Reads the secrets and configs that `rules` are about. Adds errors to `project`."""
        for rule in rules:
            for key, file in project.files(rule.service).items():
                if rule == Rule(rule.service, APPLY, file):
                    try:
                        project.contents[key] = self._project.contents[key] = limited(self._paths.read(file))
                    except (OSError, ValueError) as error:
                        project.errors.append(f"{'.'.join(key)}: {error}")

    async def _up(self, objects: ProjectObjects, deployer: Deployer, options: UpOptions, rules: set[Rule]) -> None:
        """Applies the services of `objects` for `rules`, and keeps the rules that it does not get to."""
        self._updating = set(objects.project.services)
        # Before the build, since a file that is synced meanwhile may be missing in the image.
        built = self._outdated_images & {rule.service for rule in rules if rule.action != APPLY}
        self._outdated_images -= built
        awaited = ""
        try:
            await lifecycle.up(objects, self._cluster, replace(options, pinned=self._paths), deployer)
        except _WaitInterruptedError as interruption:
            awaited = interruption.service
            self._objects.report(f"stopped waiting for {awaited}, since files have changed")
        except failures(CommandError) as error:
            click.echo(f"skiff: {error}", err=True)
        lifecycle.print_warnings(objects.project)
        self._outdated_images |= built - deployer.applied
        self._failed |= {rule for rule in rules if rule.service not in deployer.applied}
        if awaited:
            self._failed.add(Rule(awaited, APPLY))
        with SuppressRequestErrors():
            await self._record_result(deployer)
        self._updating = set()
        if not awaited:
            click.echo("\nWatching for changes. After Ctrl-C, the project keeps running.")

    async def _record_result(self, deployer: Deployer) -> None:
        for name in await self._tasks(self._updating - deployer.applied):
            self._failed = {rule for rule in self._failed if rule.service != name}
            _warn(f"the task {name} was not started, and a watch starts none later; run `skiff compose up`")
        if self._start_ids:
            self._start_ids |= await self._read_start_ids(self._updating)
