"""Copies the files of a build context that a Dockerfile uses and does not ignore, as Docker sends them to BuildKit.

buildah gets only the copy. So it cannot change the user's files, and an edit during the build cannot put other content
under a cache key.
"""

import hashlib
import os
import posixpath
import shutil
import stat
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from component_base.safe_paths import pinned_directory
from cri_shim.images.dockerfile.ignore_rules import IgnoreRules, compile_pattern, has_wildcards

#: How many symbolic links one path may lead through, as in Linux.
MAX_LINKS = 40


class ContextCopy:
    """A copy of parts of `source` in the new `directory`, owned by root. It never includes the directory `cache`.

    `source` is absolute. If it leads through a symbolic link, `add` fails.
    """

    def __init__(self, source: Path, directory: Path, rules: IgnoreRules, cache: Path) -> None:
        self.directory = directory
        self._source = source
        self._rules = rules
        self._cache = cache.stat()
        #: The device and inode numbers of the copied files that have several names.
        self._linked_inodes: set[tuple[int, int]] = set()
        self._split_links: set[str] = set()
        self._special_files: set[str] = set()
        directory.mkdir()
        directory.chmod(0o755)

    def add(self, pattern: str, links: int = 0) -> list[str]:
        """Copies what a source of COPY names, and returns the relative paths. Raises OSError and ValueError.

        Symbolic links in `pattern` are followed as if the context were the root directory; `links` counts them.
        """
        if links > MAX_LINKS:
            raise ValueError(f"{pattern} leads through too many symbolic links")
        names = [name for name in posixpath.normpath(f"/{pattern}").split("/") if name]
        with pinned_directory("/", self._source.parts[1:]) as source, _opened(f"{source}/.", None) as root:
            paths = self._add_children(root, "", names, links)
            _copy_times(os.stat(root), self.directory)
        return paths if names else [".", *paths]

    def resolve(self, path: str) -> str | None:
        """Returns a copied file's relative path without links, or None. The copy counts as the root directory."""
        names = path.split("/")
        resolved = Path()
        links = 0
        while names:
            name = names.pop(0)
            entry = self.directory / resolved / name
            if name == "..":
                resolved = resolved.parent
            elif links > MAX_LINKS or not os.path.lexists(entry):
                return None
            elif entry.is_symlink():
                links += 1
                target = os.readlink(entry)
                names = target.split("/") + names
                resolved = Path() if target.startswith("/") else resolved
            else:
                resolved /= name
        return str(resolved)

    def digest(self, paths: Iterable[str]) -> str:
        """Returns a checksum of the names, modes and contents of copied files."""
        digest = hashlib.sha256()
        for path in paths:
            copy = self.directory / path
            mode = copy.lstat().st_mode
            content = os.readlink(copy) if stat.S_ISLNK(mode) else ""
            if stat.S_ISREG(mode):
                with copy.open("rb") as file:
                    content = hashlib.file_digest(file, "sha256").hexdigest()
            digest.update(ascii((path, mode, content)).encode())
        return digest.hexdigest()

    def warnings(self) -> list[str]:
        """Returns a message for each way in which the copy differs from Docker's."""
        messages = []
        for paths, difference in (
            (self._special_files, "named pipes, sockets and devices are left out"),
            (self._split_links, "hard links become separate files"),
        ):
            if paths:
                others = f" and {len(paths) - 1} more" if len(paths) > 1 else ""
                hint = "create them with RUN, or add them to .dockerignore"
                messages.append(f"{self._source / min(paths)}{others}: {difference}; {hint}")
        return messages

    def _add_children(self, parent: int, prefix: str, names: Sequence[str], links: int) -> list[str]:
        """Copies the entries of an open directory that match `names`, the rest of a pattern; all if that is empty."""
        children = list(names[:1])
        if not names or has_wildcards(names[0]):
            children = sorted(filter(compile_pattern(names[0] if names else "*").match, os.listdir(parent)))
        paths = []
        for child in children:
            try:
                paths += self._add_entry(parent, prefix + child, names, links)
            except FileNotFoundError:
                continue
            except PermissionError:
                if not self._rules.ignores(prefix + child):
                    path = self._source / prefix / child
                    raise ValueError(f"{path} is not readable; add it to .dockerignore") from None
        return paths

    def _add_entry(self, parent: int, path: str, names: Sequence[str], links: int) -> list[str]:
        directory, name = posixpath.split(path)
        status = os.lstat(name, dir_fd=parent)
        copy = self.directory / path
        is_ignored = self._rules.ignores(path)
        paths = [] if is_ignored or names[1:] else [path]
        if stat.S_ISDIR(status.st_mode):
            if os.path.samestat(status, self._cache) or (is_ignored and not self._rules.may_have_exceptions_in(path)):
                return []
            with _opened(name, parent) as descriptor:
                if copy.is_symlink():  # writes must not follow it
                    raise ValueError(f"{path} has changed during the build; try again")
                copy.mkdir(exist_ok=True)
                paths += self._add_children(descriptor, f"{path}/", names[1:], links)
                _copy_attributes(descriptor, copy)
            if is_ignored and not os.listdir(copy):
                copy.rmdir()
        elif is_ignored:
            return []
        elif stat.S_ISLNK(status.st_mode):
            target = os.readlink(name, dir_fd=parent)
            with suppress(FileExistsError):
                copy.symlink_to(target)
                _copy_times(status, copy)
            if names:
                paths += self.add(posixpath.join(directory, target, *names[1:]), links + 1)
        elif not stat.S_ISREG(status.st_mode):
            self._special_files.update(paths)
            return []
        elif paths and not os.path.lexists(copy):
            inode = status.st_dev, status.st_ino
            if inode in self._linked_inodes:
                self._split_links.add(path)
            elif status.st_nlink > 1:
                self._linked_inodes.add(inode)
            with _opened(name, parent) as descriptor:
                shutil.copyfile(f"/proc/self/fd/{descriptor}", copy)
                _copy_attributes(descriptor, copy)
        return paths


@contextmanager
def _opened(name: str, parent: int | None) -> Iterator[int]:
    """Opens a file or directory, but no link: a container that mounts the context may replace files at any time."""
    descriptor = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=parent)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _copy_times(source: os.stat_result, copy: Path) -> None:
    """Keeps the cache usable: buildah before 1.42 includes modification times in the checksum of mounted files."""
    os.utime(copy, ns=(source.st_atime_ns, source.st_mtime_ns), follow_symlinks=False)


def _copy_attributes(source: int, copy: Path) -> None:
    shutil.copystat(f"/proc/self/fd/{source}", copy)
