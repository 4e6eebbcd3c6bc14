"""Imports hot modules as machine code if `make compiled` has compiled them from the present sources.

mypyc compiles the modules that `deploy/setup/compile_modules.py` lists into `build/compiled`. A finder in front of
Python's own returns them; each package that contains some imports `component_base` first, so that none is loaded from
its source earlier. If any source has changed since it was compiled, all modules run from their sources: the behaviour
is right, only slower. `SKIFF_COMPILED=no` turns them off, too, for debuggers and profilers, which cannot look into
them.
"""

import json
import os
import sys
import zlib
from collections.abc import Mapping, Sequence
from importlib.machinery import EXTENSION_SUFFIXES, ModuleSpec
from importlib.util import spec_from_file_location
from types import ModuleType
from typing import Final

_ENV_VAR: Final = "SKIFF_COMPILED"
ROOT: Final = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
DIRECTORY: Final = os.path.join(ROOT, "build", "compiled")
#: The sources (path below the root -> checksum), and the modules with their compiled files.
MANIFEST: Final = os.path.join(DIRECTORY, "manifest.json")


class _Finder:
    """A finder for `sys.meta_path`. It has no base class, since importing that would add 20 ms to every start."""

    def __init__(self, files: Mapping[str, str]) -> None:
        self._files = files

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        file = self._files.get(fullname)
        return None if file is None else spec_from_file_location(fullname, os.path.join(DIRECTORY, file))


def source_checksum(source: str) -> int:
    """Returns the CRC-32 of a source file, given relative to the project root, or 0 if the file does not exist."""
    try:
        with open(os.path.join(ROOT, source), "rb") as file:
            return zlib.crc32(file.read())
    except FileNotFoundError:
        return 0


def checked_paths() -> set[str]:
    """Returns the packages and other files that `install_finder` reads, relative to the project root."""
    try:
        with open(MANIFEST, encoding="utf-8") as file:
            packages = {source: source.partition("/")[0] for source in json.load(file)["sources"]}
    except FileNotFoundError:
        return set()
    return {name if source_checksum(f"{name}/__init__.py") else source for source, name in packages.items()}


def install_finder() -> str:
    """Installs the import finder if the compiled modules are up to date; returns a human-readable status."""
    if os.environ.get(_ENV_VAR) == "no":
        return f"not used: {_ENV_VAR}=no"
    try:
        with open(MANIFEST, encoding="utf-8") as file:
            manifest = json.load(file)
    except FileNotFoundError:
        return "there are none; `make compiled` makes them"
    if manifest["suffix"] != EXTENSION_SUFFIXES[0]:
        return f"not used: they are for another Python; `make compiled` makes them for {sys.implementation.cache_tag}"
    changed = [source for source, expected in manifest["sources"].items() if source_checksum(source) != expected]
    if changed:
        return f"not used: {changed[0]} has changed; `make compiled` makes them anew"
    sys.meta_path.insert(0, _Finder(manifest["modules"]))
    return f"{len(manifest['modules'])} in use"
