"""Runs the function or command that a test has registered for an image, in place of one container."""

import asyncio
import codecs
import contextlib
import inspect
import os
import re
import shlex
import signal
import subprocess
import sys
import threading
import traceback
from collections.abc import Callable, Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass
from pathlib import Path
from typing import Any

#: The time from SIGTERM to SIGKILL, in seconds.
GRACE_PERIOD = 2.0
#: What a command inherits from the test, as an image would provide it. Anything more could hide a missing variable.
INHERITED_VARIABLES = (
    "PATH", "HOME", "LANG", "LC_ALL", "TMPDIR", "PYTHONPATH", "VIRTUAL_ENV", "LD_LIBRARY_PATH", "DYLD_LIBRARY_PATH",
)  # fmt: skip
Write = Callable[[str], None]
_container_output: ContextVar[Write | None] = ContextVar("container_output", default=None)
_streams_lock = threading.Lock()


@dataclass(frozen=True)
class Container:
    """One run of a container: the argument of a function passed to `Cluster.register_image`."""

    name: str
    image: str
    #: The whole Pod object.
    pod: dict[str, Any]
    #: `command` and `args` of the container's spec, with $(NAME) expanded.
    command: list[str]
    args: list[str]
    #: The environment, with the values from ConfigMaps, Secrets and the downward API.
    env: dict[str, str]
    #: The local directory that stands for the container's `/`. It holds only the mounted volumes.
    root: Path
    #: The `mountPath` of each volume.
    mount_paths: list[str]
    #: A kubeconfig for the pod's ServiceAccount; empty if the pod mounts no token.
    kubeconfig: Path
    #: Set when the container must stop. A long-running function has to wait for it, and then return.
    stopped: threading.Event

    def path(self, path: str) -> Path:
        """Returns the local path of a path in the container: `container.path("/etc/db/password").read_text()`."""
        return self.root / path.lstrip("/")


Entrypoint = Callable[[Container], Any] | str | Path | Sequence[str | Path] | None


def run_entrypoint(entrypoint: Entrypoint, container: Container, write: Write) -> int:
    """Runs a container to its end and returns the exit code. Raises OSError if a command cannot be started."""
    if callable(entrypoint):
        with _capture("stdout"), _capture("stderr"):
            _container_output.set(write)
            return _run_function(entrypoint, container, write)
    if entrypoint is None:
        command = [_localize(word, container) for word in container.command]
    elif isinstance(entrypoint, str):
        command = shlex.split(entrypoint)
    else:
        command = [str(entrypoint)] if isinstance(entrypoint, Path) else [str(word) for word in entrypoint]
    command += [_localize(word, container) for word in container.args]
    if not command:
        raise OSError("neither the pod nor register_image specifies a command")
    return _run_command(command, container, write)


def _run_function(function: Callable[[Container], Any], container: Container, write: Write) -> int:
    try:
        result = function(container)
        if inspect.iscoroutine(result):
            result = asyncio.run(result)
    except SystemExit as exit_request:
        result = exit_request.code
        if not isinstance(result, int | None):
            write(f"{result}\n")
            return 1
    except BaseException:  # noqa: BLE001 - like an uncaught exception in a real container; pytest.fail is no Exception
        write(traceback.format_exc())
        return 1
    return result % 256 if isinstance(result, int) and not isinstance(result, bool) else 0


def _run_command(command: list[str], container: Container, write: Write) -> int:
    environment = {name: os.environ[name] for name in INHERITED_VARIABLES if name in os.environ}
    environment["KUBECONFIG"] = str(container.kubeconfig)
    environment["SKIFF_CONTAINER_ROOT"] = str(container.root)
    environment["PYTHONUNBUFFERED"] = "1"
    environment |= {name: _localize(value, container) for name, value in container.env.items()}
    process = subprocess.Popen(
        command,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        process_group=0,
    )

    def send_signal(number: int) -> None:
        with contextlib.suppress(ProcessLookupError, PermissionError):  # macOS raises the latter for zombies
            os.killpg(process.pid, number)

    def copy_output() -> None:
        assert process.stdout is not None
        decoder = codecs.getincrementaldecoder("utf-8")("replace")
        with process.stdout:
            while data := os.read(process.stdout.fileno(), 65536):
                write(decoder.decode(data))

    output = threading.Thread(target=copy_output, daemon=True)
    output.start()
    while process.poll() is None:
        if container.stopped.wait(0.01):
            send_signal(signal.SIGTERM)
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(GRACE_PERIOD)
            break
    send_signal(signal.SIGKILL)  # a container's other processes end with its first
    code = process.wait()
    output.join(GRACE_PERIOD)
    return code if code >= 0 else 128 - code


def _localize(text: str, container: Container) -> str:
    """Replaces paths of mounted volumes by their local paths, where they begin a word or follow `=`."""
    mounts = "|".join(re.escape(path.rstrip("/")) for path in container.mount_paths if path.rstrip("/"))
    if not mounts:
        return text
    return re.sub(rf"""(?<![^\s="'<>])(?:{mounts})(?![\w.-])""", lambda match: str(container.path(match[0])), text)


class _RoutedStream:
    """Stands in for sys.stdout or sys.stderr, and sends what a container's thread prints to the container's log."""

    def __init__(self, original: Any) -> None:
        self.original = original
        self.users = 0

    def write(self, text: str) -> int:
        (_container_output.get() or self.original.write)(text)
        return len(text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.original, name)


#: The routed streams by the ID of their original. They are kept, since `print` holds no reference while it writes.
_routed_streams: dict[int, _RoutedStream] = {}


@contextlib.contextmanager
def _capture(name: str) -> Iterator[None]:
    with _streams_lock:
        stream = getattr(sys, name)
        if not isinstance(stream, _RoutedStream):
            stream = _routed_streams.setdefault(id(stream), _RoutedStream(stream))
            setattr(sys, name, stream)
        stream.users += 1
    try:
        yield
    finally:
        with _streams_lock:
            stream.users -= 1
            if not stream.users and getattr(sys, name) is stream:
                setattr(sys, name, stream.original)
