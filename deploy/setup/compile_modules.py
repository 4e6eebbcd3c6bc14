"""`make compiled`: compiles the datastore's hot modules with mypyc.

It takes a C compiler, Python's headers and some minutes. `component_base/compiled.py` says when the result is used.
`tools/release/packages.sh` gives the argument `wheel`, and names compilers for other processors in the environment.

What mypyc cannot translate stands in modules of its own, which are not listed: asynchronous generators (`streaming`,
`parts`), msgspec's structs with options (`record`, `ports`). What it translates wrongly is rejected (`check`).
"""

import ast
import contextlib
import io
import json
import os
import shutil
import sys
import sysconfig
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from importlib.machinery import EXTENSION_SUFFIXES
from itertools import chain
from pathlib import Path

os.environ["SKIFF_COMPILED"] = "no"

from mypyc.build import mypycify
from setuptools import Distribution, Extension
from setuptools.command.build_ext import build_ext

from component_base.compiled import DIRECTORY, MANIFEST, ROOT, install_finder, source_checksum

HOT = {
    "component_base": ("deadlines", "distribution", "varints"),
    "component_base/http2": ("calls", "channel", "connection", "headers", "plain", "server", "stream"),
    "etcd_raft/front/server": ("backend",),
    "etcd_raft/member": ("node", "proposals", "reads", "replica"),
    "etcd_raft/raft": ("core", "following", "leading", "log", "progress", "quorum", "rawnode", "reading", "voting"),
    "etcd_raft/store": ("machine",),
    "etcd_raft/store/mvcc": ("keyspace", "loading", "reading", "spilling", "swap", "transaction", "watching", "wire"),
    "etcd_raft/transport": ("mailbox", "outgoing", "wire"),
    "etcd_raft/wal": ("log", "records"),
    # Interpreted classes cannot extend compiled ones.
    "kubeclient": ("http2_connection",),
    "serving": ("http2",),
}
#: This file counts as a source in a checkout, since it has the list of modules.
LIST = "deploy/setup/compile_modules.py"
FOR_WHEEL = sys.argv[1:] == ["wheel"]


class ParallelBuild(build_ext):  # type: ignore[misc]
    """Compiles files in parallel, one per CPU."""

    def build_extension(self, extension: Extension) -> None:
        flags = {"include_dirs": extension.include_dirs, "extra_postargs": extension.extra_compile_args}
        compiled = partial(self.compiler.compile, output_dir=self.build_temp, **flags)
        with ThreadPoolExecutor(os.cpu_count()) as pool:
            objects = pool.map(compiled, ([source] for source in extension.sources))
            extension.extra_objects = list(chain.from_iterable(objects))
        extension.sources = []
        super().build_extension(extension)


def main() -> None:
    os.chdir(ROOT)
    del os.environ["SKIFF_COMPILED"]
    if not FOR_WHEEL and install_finder().endswith("in use"):
        return
    if shutil.which("cc") is None or not Path(sysconfig.get_path("include"), "Python.h").exists():
        print("compiled: a C compiler or Python's headers are missing (gcc, python3-dev); the sources run as they are")
        return
    sources = [f"{directory}/{name}.py" for directory, names in HOT.items() for name in names]
    print(f"compiling {len(sources)} modules; this takes some minutes", flush=True)
    check(sources)
    earlier = sorted(Path(DIRECTORY).glob("*/"), key=lambda directory: directory.stat().st_mtime)
    made = Path(DIRECTORY, "wheel" if FOR_WHEEL else f"{time.time_ns():x}")
    extensions = translated(sources)
    command = ParallelBuild(Distribution({"name": "skiff-compiled", "ext_modules": extensions}))
    command.build_lib = str(made)
    command.build_temp = "build/objects"
    command.ensure_finalized()
    command.run()
    suffix = os.environ.get("SETUPTOOLS_EXT_SUFFIX", EXTENSION_SUFFIXES[0])
    files = sorted(str(file.relative_to(made)) for file in made.rglob(f"*{suffix}"))
    inputs = {*sources, *imported(sources), *([] if FOR_WHEEL else [LIST])}
    manifest = {
        "suffix": suffix,
        "sources": {source: source_checksum(source) for source in sorted(inputs)},
        "modules": {file.removesuffix(suffix).replace("/", "."): f"{made.name}/{file}" for file in files},
    }
    # Written last and in one step, so that an unfinished result is never used.
    Path(f"{MANIFEST}.new").write_text(json.dumps(manifest, indent=1))
    os.replace(f"{MANIFEST}.new", MANIFEST)
    for directory in earlier[:-1]:  # running components may still load modules from the last one
        shutil.rmtree(directory)
    print("done: what starts from now on uses them")


def check(sources: list[str]) -> None:
    """Rejects `await` in a `finally`; use `async with` instead.

    With mypyc 2.4, an exception that passes such an `await` is never freed, and all later ones refer to it.
    """
    for source in sources:
        for node in ast.walk(ast.parse(Path(source).read_text())):
            for step in node.finalbody if isinstance(node, ast.Try) else ():
                for part in ast.walk(step):
                    if isinstance(part, ast.Await | ast.AsyncFor | ast.AsyncWith):
                        raise SystemExit(f"{source}:{part.lineno}: compiled modules must not wait in a `finally`")


def translated(sources: list[str]) -> list[Extension]:
    """The modules as C. Shows mypyc's output only if it fails, since its warnings are not about our code."""
    said = io.StringIO()
    try:
        with contextlib.redirect_stdout(said):
            # -O2 takes a fifth longer and gains nothing that could be measured.
            return mypycify(
                sources, opt_level="1", debug_level="0", multi_file=True, target_dir="build/c", group_name="skiff"
            )
    except SystemExit:
        sys.stderr.write(said.getvalue())
        raise


def imported(sources: list[str]) -> set[str]:
    """Returns the project files that these modules import, whose constants mypyc inlines."""
    modules: set[str] = set()
    for source in sources:
        for node in ast.walk(ast.parse(Path(source).read_text())):
            if isinstance(node, ast.ImportFrom) and node.module is not None:
                names = [node.module, *(f"{node.module}.{alias.name}" for alias in node.names)]
                modules.update(f"{name.replace('.', '/')}.py" for name in names)
                modules.update(f"{name.replace('.', '/')}/__init__.py" for name in names)
    return {file for file in modules if Path(file).exists()}


if __name__ == "__main__":
    main()
