"""Finds the Python installation and the code that a component needs, and makes them readable in its sandbox."""

import os
import py_compile
import shutil
import sys
from collections.abc import Collection, Iterator
from contextlib import suppress
from importlib.util import cache_from_source
from pathlib import Path

from component_base import PACKAGES_ROOT
from component_base.durability import atomic_write
from component_base.file_locks import file_lock
from skiff.node.sandbox.rootfs import SYSTEM_TREES, RootFilesystem, host_path, is_public

#: The packages below all components; see the layers in pyproject.toml.
LIBRARIES = ("component_base", "skiff_pb", "apimachinery", "kinds", "kubeclient", "contracts", "diagnostics", "serving")
SEARCH_PATHS = ("PYTHONPATH", "LD_LIBRARY_PATH", "SSL_CERT_DIR")


def mount_code(filesystem: RootFilesystem, package: str, cache: Path, reserved: Collection[Path]) -> None:
    """Mounts the system's libraries, this Python and the component's `package`. Raises OSError.

    Code that only its owner may read, as after an installation with umask 077, is replaced by copies in `cache`.
    """
    packages = [Path(PACKAGES_ROOT, name) for name in (*LIBRARIES, package)]
    searched = {Path(entry) for name in SEARCH_PATHS for entry in os.environ.get(name, "").split(os.pathsep)}
    # A search path may be any directory, so its private files stay private.
    code = _existing({*packages, *(_python_paths() - searched)})
    filesystem.share(code | _existing({*map(Path, SYSTEM_TREES), *searched}), reserved)
    executable = Path(sys.executable)
    while executable.is_symlink():
        destination = Path(os.path.normpath(executable.parent.resolve() / executable.readlink()))
        filesystem.link(executable, destination)
        executable = destination
    filesystem.link(executable, executable.resolve())
    cache.mkdir(mode=0o700, exist_ok=True)
    with file_lock(cache / "lock"):  # components start at the same time
        for directory in packages:
            _compile(directory)
        for tree in sorted(tree for tree in code if code.isdisjoint(tree.parents)):
            for private in map(Path, _private_paths(str(tree))):
                copy = host_path(cache, private)
                copy.parent.mkdir(parents=True, exist_ok=True)
                _update_copy(private.resolve(), copy)
                filesystem.bind(copy, private)


def _existing(paths: set[Path]) -> set[Path]:
    normalized = {Path(os.path.normpath(path)) for path in paths}
    return {path for path in normalized if path.is_absolute() and path.name and path.exists()}


def _python_paths() -> set[Path]:
    paths = {Path(sys.executable).resolve(), Path(sys.prefix, "pyvenv.cfg")}
    # An editable installation may put the whole clone on the path, including files that are not code.
    paths.update(Path(entry) for entry in sys.path if entry != PACKAGES_ROOT)
    for prefix in (Path(sys.base_prefix), Path(sys.base_prefix).resolve()):
        if str(prefix) not in ("/", "/usr", "/usr/local"):  # pyenv, uv and conda bring their own shared libraries
            paths.update((prefix / "lib", prefix / "ssl/cert.pem", prefix / "share/zoneinfo"))
    return paths


def _compile(package: Path) -> None:
    """Writes missing bytecode. The component cannot, and would compile its modules at every start."""
    for source in map(str, package.rglob("*.py")):
        bytecode = cache_from_source(source)
        with suppress(OSError):  # a read-only or full disk only makes the start slower
            is_current = os.path.exists(bytecode) and os.path.getmtime(bytecode) >= os.path.getmtime(source)
            if not is_current and os.access(os.path.dirname(source), os.W_OK):
                py_compile.compile(source, quiet=2)


def _private_paths(path: str) -> Iterator[str]:
    """Yields the topmost files and directories that other users cannot read."""
    if not is_public(os.stat(path).st_mode):
        yield path
    elif os.path.isdir(path):
        for entry in list(os.scandir(path)):
            with suppress(FileNotFoundError):  # another process is writing bytecode
                if entry.is_dir(follow_symlinks=False):
                    yield from _private_paths(entry.path)
                elif not is_public(entry.stat(follow_symlinks=False).st_mode):
                    yield entry.path


def _update_copy(source: Path, copy: Path) -> None:
    """Makes `copy` a world-readable equal of `source`. Never writes into a file, which a component may have mapped."""
    original = source.lstat()
    is_directory = source.is_dir() and not source.is_symlink()
    if os.path.lexists(copy) and not (is_directory and copy.is_dir() and not copy.is_symlink()):
        existing = copy.lstat()
        if (existing.st_size, existing.st_mtime_ns) == (original.st_size, original.st_mtime_ns):
            return
        _remove(copy)
    if is_directory:
        copy.mkdir(exist_ok=True)
        copy.chmod(0o755)
        names = os.listdir(source)
        for name in set(os.listdir(copy)).difference(names):
            _remove(copy / name)
        for name in names:
            with suppress(FileNotFoundError):
                _update_copy(source / name, copy / name)
        return
    if source.is_symlink():
        copy.symlink_to(source.readlink())
    else:
        with source.open("rb") as content, atomic_write(copy, 0o755, durable=False) as file:
            shutil.copyfileobj(content, file)
    os.utime(copy, ns=(original.st_atime_ns, original.st_mtime_ns), follow_symlinks=False)


def _remove(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink()
