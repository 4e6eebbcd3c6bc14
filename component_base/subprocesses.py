"""Starts every subprocess of skiff, so that none takes code or configuration from the directory where skiff was run.

Root runs commands in directories that others can write, such as /tmp. So a child starts in `/`, and its search paths
have no relative entries. The functions take the options of their counterparts in `subprocess`, with these differences:

- `cwd` defaults to `/`. Pass `CURRENT_DIRECTORY` if the arguments or the environment hold a user's relative paths.
- `for_user=True` is for a program that the user chose, such as a plugin. It keeps their directory and search paths.
- `parent_death_signal` is sent to the child when the thread that started it exits (Linux only).

Lint bans the other ways to start a process. `async_subprocesses` builds on this module, which does not import asyncio.
"""

import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from signal import Signals
from typing import Any, NoReturn, TypeAlias

Process: TypeAlias = subprocess.Popen[bytes]
CURRENT_DIRECTORY = None
#: In each of these, an empty entry also means the current directory.
SEARCH_PATHS = ("PATH", "PYTHONPATH", "LD_LIBRARY_PATH")


def python_command(module: str, *arguments: str, options: Sequence[str] = ()) -> tuple[str, ...]:
    """Returns the command line that runs a module with this interpreter, without imports from the current directory.

    `options` are additional options of the interpreter.
    """
    return (sys.executable, "-P", *options, "-m", module, *arguments)


def supervised_python_command(module: str, *arguments: str) -> tuple[str, ...]:
    """Returns the command line of a node's supervisor or of one of its children, which must start in `/`.

    It lacks `-P`, because the other version in an upgrade or rollback recognizes these processes by `PYTHON -m MODULE`.
    """
    return (sys.executable, "-m", module, *arguments)


def without_relative_search_paths(environment: Mapping[str, str]) -> dict[str, str]:
    """Returns a copy of `environment` whose search paths have only absolute entries. One without any is unset."""
    cleaned = dict(environment)
    for name in SEARCH_PATHS:
        if entries := [entry for entry in cleaned.pop(name, "").split(os.pathsep) if os.path.isabs(entry)]:
            cleaned[name] = os.pathsep.join(entries)
    return cleaned


def drop_relative_search_paths() -> None:
    """Removes relative entries from this process's own search paths, which `shutil.which` and libraries use."""
    cleaned = without_relative_search_paths(os.environ)
    for name in SEARCH_PATHS:
        if name in cleaned:
            os.environ[name] = cleaned[name]
        else:
            os.environ.pop(name, None)


def prepare(
    command: Sequence[str], *, for_user: bool = False, parent_death_signal: Signals | None = None, **options: Any
) -> tuple[list[str], dict[str, Any]]:
    """Returns the command line and the options for `subprocess.Popen` that follow this module's rules."""
    argv = list(command)
    if not for_user:
        environment = options.get("env")
        options["env"] = without_relative_search_paths(os.environ if environment is None else environment)
        if options.setdefault("cwd", "/") != "/" and argv[:2] == [sys.executable, "-m"]:
            argv.insert(1, "-P")
    if parent_death_signal:
        argv = ["setpriv", f"--pdeathsig={parent_death_signal.name.removeprefix('SIG')}", *argv]
    return argv, options


def run(command: Sequence[str], **options: Any) -> subprocess.CompletedProcess[Any]:
    """Runs a command to completion, like `subprocess.run`. Raises OSError or SubprocessError."""
    argv, options = prepare(command, **options)
    return subprocess.run(argv, **options)


def start(command: Sequence[str], **options: Any) -> Process:
    """Starts a command, like `subprocess.Popen`. Raises OSError."""
    argv, options = prepare(command, **options)
    return subprocess.Popen(argv, **options)


def replace_process(command: Sequence[str], *, for_user: bool = False) -> NoReturn:
    """Executes a command, given by its path, in place of this process; see execve(2). Raises OSError."""
    if not for_user:
        drop_relative_search_paths()
        os.chdir("/")
    os.execv(command[0], list(command))
