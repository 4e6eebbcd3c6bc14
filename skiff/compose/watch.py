"""Notices changes of a Compose project's files, by polling, which also works on shared and network directories."""

import os
import stat
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from apimachinery import Obj
from cri_shim.images.dockerfile.ignore_rules import IgnoreRules
from skiff.compose import tasks
from skiff.compose.project import Project
from skiff.errors import CommandError

_SKIPPED = ["**/.git", "**/.hg", "**/.venv", "**/node_modules", "**/__pycache__", "**/*.sw[px]", "**/*~"]
#: An action besides those of `develop.watch`: applies the service without a build.
APPLY = "apply"
#: An action besides those of `develop.watch`: only says that the service is outdated, if it is a task.
REPORT = "report"


class Rule(NamedTuple):
    """What a file's change causes. Without a service, only a warning that the user must apply the change."""

    service: str = ""
    #: An action of `develop.watch`, APPLY or REPORT.
    action: str = "rebuild"
    #: For the sync actions: the watched file or directory, and its path in the container.
    #: For APPLY: the file of a secret or config, if that is the reason.
    source: Path = Path()
    target: str = ""
    #: For sync+exec.
    command: tuple[str, ...] = ()
    initial_sync: bool = False


Change = tuple[Rule, Path]
#: The modification time, size and mode of each watched file.
FileStates = dict[Change, tuple[int, int, int]]


def scan(project: Project, definition: Collection[Path] = ()) -> FileStates:
    """Returns the state of all watched files and directories. `definition` has the files that define the project."""
    states = {}
    for rule, path in (*((Rule(), path) for path in definition), *_source_files(project, definition)):
        with suppress(OSError):
            info = path.lstat() if rule.target else path.stat()
            # A directory's time also changes with its ignored files.
            states[rule, path] = (
                (0, 0, 0) if stat.S_ISDIR(info.st_mode) else (info.st_mtime_ns, info.st_size, info.st_mode)
            )
    return states


def changes(before: FileStates, after: FileStates) -> set[Change]:
    """Returns the files that were added, changed or removed."""
    return {change for change, _ in before.items() ^ after.items()}


def newly_ignored(before: FileStates, after: FileStates) -> set[Change]:
    """Returns the files that still exist but are no longer watched. Only for a build is that a change."""
    gone = before.keys() - after.keys()
    return {(rule, path) for rule, path in gone if rule.action not in ("rebuild", REPORT) and os.path.lexists(path)}


def has_rules(project: Project) -> bool:
    """Returns whether some service has `develop.watch`. Then the others are left alone, as in Docker."""
    return any(service.get("develop", {}).get("watch") for service in project.all_services.values())


def _rule(service: str, entry: Obj) -> Rule:
    target = entry.get("target", "") if entry["action"].startswith("sync") else ""
    command = tuple(entry.get("exec", {}).get("command") or ())
    return Rule(service, entry["action"], Path(entry["path"]), target, command, bool(entry.get("initial_sync")))


def _source_files(project: Project, definition: Collection[Path]) -> Iterator[Change]:
    for name, service in project.services.items():
        is_watched = bool(service.get("develop", {}).get("watch")) or not has_rules(project)
        for file in project.files(name).values():
            yield (Rule(name, APPLY, file) if is_watched else Rule()), file
        try:
            if is_watched:
                yield from _service_files(project, name, definition)
            if tasks.may_be_task(project, name):
                yield from ((Rule(name, REPORT), path) for path in _task_files(project, name))
        except (OSError, ValueError) as error:
            raise CommandError(f"cannot watch the files of {name}: {error}") from error


def _build_files(build: Obj) -> tuple[Path, Path, IgnoreRules]:
    """Returns the context, the Dockerfile and the rules of .dockerignore."""
    context = Path(build["context"])
    dockerfile = context / build.get("dockerfile", "Dockerfile")
    return context, dockerfile, IgnoreRules.load(context, dockerfile)


def _task_files(project: Project, name: str) -> Iterator[Path]:
    """Yields a service's secrets and configs, and the sources of its image, which another service may build."""
    yield from project.files(name).values()
    mounts = [mount for owner, mount in project.bind_mounts() if owner == name and not mount.get("read_only")]
    output = [Path(mount["source"]) for mount in mounts]
    for other, service in project.services.items():
        if "build" in service and tasks.image_names(project, name) & tasks.image_names(project, other):
            context, dockerfile, ignored = _build_files(service["build"])
            yield dockerfile
            yield from _walk(context, [(context, ignored), (context, _rules({}))], output)
            return


def _service_files(project: Project, name: str, definition: Collection[Path]) -> Iterator[Change]:
    service = project.services[name]
    entries = service.get("develop", {}).get("watch", ())
    filters = []
    if build := service.get("build"):
        context, dockerfile, ignored = _build_files(build)
        filters.append((context, ignored))
        yield from ((Rule(name), path) for path in (dockerfile, context / ".dockerignore"))
        if not entries:
            # Containers see these at once, and their own writes would cause endless rebuilds.
            writable = [Path(mount["source"]) for _, mount in project.bind_mounts() if not mount.get("read_only")]
            paths = _walk(context, [*filters, (context, _rules({}))], {*writable, *definition})
            yield from ((Rule(name), path) for path in paths)
    for entry in entries:
        rule = _rule(name, entry)
        # A sync must not overwrite its own source, or take its own writes for changes.
        mounted = _circular_paths(rule, service.get("volumes", ()))
        if rule.source in mounted:
            rule = rule._replace(target="")
        paths = _walk(rule.source, [*filters, (rule.source, _rules(entry))], mounted if rule.target else ())
        yield from ((rule, path) for path in paths)


def _circular_paths(rule: Rule, mounts: Sequence[Obj]) -> list[Path]:
    """Returns the paths in a sync rule's source to skip, since bind mounts lead its writes back into it."""
    target = Path(os.path.normpath(Path("/", rule.target)))
    by_target = {Path(mount["target"]): mount for mount in mounts}
    innermost = max(filter(target.is_relative_to, by_target), default=None)
    root = rule.source.resolve()
    paths = []
    for path, mount in by_target.items():
        if mount["type"] == "bind" and path == innermost:
            paths.append(Path(mount["source"], target.relative_to(path)).resolve())
        elif mount["type"] == "bind" and path.is_relative_to(target):
            source = Path(mount["source"]).resolve()
            if source.is_relative_to(root) or root.is_relative_to(source):
                paths.append(root / path.relative_to(target))
    return [rule.source / path.relative_to(root) for path in paths if path.is_relative_to(root)]


def _rules(entry: Obj) -> IgnoreRules:
    """Returns the rules for `include` and `ignore` of an entry of `develop.watch`."""
    included = ["**", *(f"!{pattern}" for pattern in entry["include"])] if entry.get("include") else []
    return IgnoreRules("\n".join([*included, *_SKIPPED, *entry.get("ignore", ())]))


def _walk(root: Path, filters: Sequence[tuple[Path, IgnoreRules]], excluded: Collection[Path]) -> Iterator[Path]:
    """Yields the paths below `root` that no filter ignores. Each filter has the directory to which its rules refer."""
    if root.is_file():
        yield root
    elif root not in excluded:
        prefixes = [(os.path.join(base, ""), rules) for base, rules in filters]
        for directory, subdirectories, names in os.walk(root):
            searched = set()
            for name in (*names, *subdirectories):
                path = os.path.join(directory, name)
                relative = [(path.removeprefix(prefix), rules) for prefix, rules in prefixes if path.startswith(prefix)]
                ignoring = [(each, rules) for each, rules in relative if rules.ignores(each)]
                if Path(path) in excluded:
                    continue
                if not ignoring:
                    yield Path(path)
                if all(rules.may_have_exceptions_in(each) for each, rules in ignoring):
                    searched.add(name)
            subdirectories[:] = searched.intersection(subdirectories)
