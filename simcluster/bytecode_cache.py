"""Caches the bytecode of all imported modules in one file, to speed up later starts of `python -m simcluster`.

A third of the time for imports goes to finding and reading 1,200 files, with the same result each time. The file is in
the user's cache, one for each Python environment. Modules that have changed since are imported as usual.

This module itself needs hardly any others, so that it finds nearly all in the file.
"""

from __future__ import annotations

import marshal
import mmap
import os
import sys
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import source_hash

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence
    from types import CodeType, ModuleType
    from typing import Any, TypeAlias

    #: Path, time and size of a module's source, where Python caches its code, and whether it is a package.
    Module: TypeAlias = tuple[str, int, int, str | None, bool]

#: The cache file is rewritten after more misses than this.
MAX_MISSES = 20
#: The most files that are kept, of about 15 MB each.
MAX_FILES = 4


class ImportCache:
    """A `sys.meta_path` finder that loads modules from the cache file.

    Call `install` before the imports, `uninstall` after.
    """

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self._path = os.fspath(path)
        #: By name; None for modules without a source file.
        self._modules: dict[str, Module | None] = {}
        #: By name: the code of modules that are not imported yet.
        self._codes: dict[str, CodeType] = {}
        self._misses = 0
        self._has_changed = False
        self._stored_value: Any = None
        self._result: Any = None

    def install(self) -> None:
        try:
            with open(self._path, "rb") as file:
                if os.fstat(file.fileno()).st_uid == os.geteuid():  # Code of other users is not run.
                    # As one value, in which modules share their names and texts, it is read a third quicker.
                    content = marshal.loads(mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ))
                    self._modules, self._codes, self._stored_value = content
        except (OSError, ValueError, EOFError, TypeError):
            pass  # the file is missing, or a full disk has cut it off
        sys.meta_path.insert(0, self)

    def uninstall(self) -> None:
        """Removes this finder from `sys.meta_path`.

        If many imports missed the bytecode cache and there is a value to store (see `store_value`), a child process
        rewrites the cache file.
        """
        sys.meta_path.remove(self)
        if self._misses > MAX_MISSES and self._result is not None and os.fork() == 0:
            try:
                os.closerange(0, 1 << 20)  # or else others would find ports taken, and pipes open
                os.nice(19)
                self._write()
            finally:
                os._exit(0)
        self._modules = {}
        self._codes = {}
        self._stored_value = None

    def load_value(self) -> Any:
        """Returns the value that an earlier start passed to `store_value`, or None if any of its modules has
        changed.
        """
        others = (self._modules[name] for name in self._codes)
        if not self._has_changed and all(entry is not None and _is_unchanged(entry) for entry in others):
            self._result = self._stored_value
        return self._result

    def store_value(self, result: Any) -> None:
        """Stores `result` in the bytecode cache file, so that `load_value` returns it at later starts. Call it before
        `uninstall`.

        `result` must consist of plain types and depend only on the imported modules.
        """
        if result is self._result and self._has_changed:  # a module imported after `load_value` has changed
            result = None
        if result is not self._result:
            self._misses += MAX_MISSES + 1
        self._result = result

    # Modules

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        entry = self._modules.get(name)
        code = self._codes.pop(name, None)
        if entry is None or code is None or not _is_unchanged(entry):
            self._misses += name not in self._modules or entry is not None
            self._has_changed |= entry is not None
            self._modules[name] = None
            return None
        source, _, _, cached, is_package = entry
        spec = ModuleSpec(name, _Loader(name, source, code), origin=source, is_package=is_package)
        spec.has_location = True
        spec.cached = cached  # Python would compute it again, which takes as long as to find the module.
        if is_package:
            spec.submodule_search_locations = [os.path.dirname(source)]
        return spec

    # The file

    def _write(self) -> None:
        import fcntl

        directory = os.path.dirname(self._path)
        temporary = f"{self._path}.new"
        os.makedirs(directory, mode=0o700, exist_ok=True)
        # Opened first, to skip the work if the directory is read-only.
        with open(os.open(temporary, os.O_WRONLY | os.O_CREAT, 0o600), "wb") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)  # noqa: TID251 - locks the private file itself
                if not os.path.samestat(os.fstat(file.fileno()), os.stat(temporary)):
                    return
            except (BlockingIOError, FileNotFoundError):
                return  # clusters that start side by side write the same: one of them does it, or has done so
            file.truncate()
            modules: dict[str, Module | None] = dict.fromkeys(self._modules)
            codes: dict[str, CodeType] = {}
            for name, entry in self._modules.items():
                if name in self._codes:  # not imported this time, but what is kept may depend on it
                    if entry is not None and _is_unchanged(entry):
                        modules[name], codes[name] = entry, self._codes[name]
                elif described := _cache_entry(name):
                    modules[name], codes[name] = described
            file.write(marshal.dumps((modules, codes, self._result)))
            file.flush()
            os.fsync(file.fileno())
            os.replace(temporary, self._path)
        for old in sorted(os.scandir(directory), key=lambda file: file.stat().st_mtime, reverse=True)[MAX_FILES:]:
            os.unlink(old)


class _Loader(SourceFileLoader):
    def __init__(self, name: str, source: str, code: CodeType) -> None:
        super().__init__(name, source)
        self._code: CodeType | None = code

    def get_code(self, fullname: str) -> CodeType | None:
        """The saved code for the first call, which imports the module. Later calls, for tracebacks, load it again."""
        code = self._code
        self._code = None
        return super().get_code(fullname) if code is None else code


def _is_unchanged(entry: Module) -> bool:
    try:
        now = os.stat(entry[0])
    except OSError:
        return False
    return (now.st_mtime_ns, now.st_size) == entry[1:3]


def _cache_entry(name: str) -> tuple[Module, CodeType] | None:
    """None for modules that are not made from a source file of their own."""
    spec = getattr(sys.modules.get(name), "__spec__", None)
    if spec is None or spec.name != name or not isinstance(spec.loader, SourceFileLoader) or not spec.origin:
        return None
    file_stat = os.stat(spec.origin)  # before the code is read: if the file changes now, the code is not used later
    code = spec.loader.get_code(name)
    if code is None:
        return None
    is_package = spec.submodule_search_locations is not None
    return (spec.origin, file_stat.st_mtime_ns, file_stat.st_size, spec.cached, is_package), code


def cache_path() -> str:
    """Returns the cache file's path for this Python version, cache format, optimization level and `sys.path`."""
    own = os.stat(__file__)
    release = os.environ.get("SKIFF_KUBERNETES_VERSION", "")  # each has its own schemas and bootstrap objects
    parts = release, sys.version, str(sys.flags.optimize), str(own.st_mtime_ns), str(own.st_size), *sys.path
    cache = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    return os.path.join(cache, "skiff-testing", source_hash("\0".join(parts).encode()).hex())
