"""Notices changes of a Compose project's files, by polling, which also works on shared and network directories."""

import os
import stat
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from apimachinery import Obj
from cri_shim.images.dockerfile.ignore_rules import IgnoreRules
from skiff.compose.project import Project, Selection
from skiff.errors import CommandError

_SKIPPED = ["**/.git", "**/.hg", "**/.venv", "**/node_modules", "**/__pycache__", "**/*.sw[px]", "**/*~"]
_PROJECT_FILES = ("*compose*.y*ml", "*.env", ".env*")


class Rule(NamedTuple):
    """What a file's change causes. Without a service, the whole project is applied again."""

    service: str = ""
    #: An action of `develop.watch`.
    action: str = "rebuild"
    #: For the sync actions: the watched file or directory, and its path in the container.
    source: Path = Path()
    target: str = ""
    #: For sync+exec.
    command: tuple[str, ...] = ()
    initial_sync: bool = False


Change = tuple[Rule, Path]
#: The modification time, size and mode of each watched file.
FileStates = dict[Change, tuple[int, int, int]]


def scan(project: Project, selection: Selection) -> FileStates:
    """Returns the state of all watched files and directories."""
    states = {}
    for rule, path in (*((Rule(), path) for path in _project_files(project, selection)), *_source_files(project)):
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
    return {(rule, path) for rule, path in gone if rule.action != "rebuild" and os.path.lexists(path)}


def _project_files(project: Project, selection: Selection) -> Iterator[Path]:
    files = *selection.files, *selection.env_files
    yield from files
    for directory in {selection.directory, *(file.parent for file in files)}:
        for pattern in _PROJECT_FILES:
            yield from directory.glob(pattern)
    for section in ("secrets", "configs"):
        yield from (Path(entry["file"]) for entry in project.model.get(section, {}).values() if "file" in entry)


def _rule(service: str, entry: Obj) -> Rule:
    target = entry.get("target", "") if entry["action"].startswith("sync") else ""
    command = tuple(entry.get("exec", {}).get("command") or ())
    return Rule(service, entry["action"], Path(entry["path"]), target, command, bool(entry.get("initial_sync")))


def _source_files(project: Project) -> Iterator[Change]:
    for name in project.services:
        try:
            yield from _service_files(project, name)
        except (OSError, ValueError) as error:
            raise CommandError(f"cannot watch the files of {name}: {error}") from error


def _service_files(project: Project, name: str) -> Iterator[Change]:
    service = project.services[name]
    entries = service.get("develop", {}).get("watch", ())
    filters = []
    if build := service.get("build"):
        context = Path(build["context"])
        dockerfile = context / build.get("dockerfile", "Dockerfile")
        filters.append((context, IgnoreRules.load(context, dockerfile)))
        yield from ((Rule(name), path) for path in (dockerfile, context / ".dockerignore"))
        if not entries:
            # Containers see these at once, and their own writes would cause endless rebuilds.
            writable = [Path(mount["source"]) for _, mount in project.bind_mounts() if not mount.get("read_only")]
            yield from ((Rule(name), path) for path in _walk(context, [*filters, (context, _rules({}))], writable))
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


def _walk(root: Path, filters: Sequence[tuple[Path, IgnoreRules]], excluded: Sequence[Path]) -> Iterator[Path]:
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
