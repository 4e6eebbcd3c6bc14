"""A frozen cluster, of which each test gets a copy."""

import contextlib
import shutil
import socket
import tempfile
import weakref
from pathlib import Path

from skiff.testing.fork_server import connect
from skiff.testing.local_runtime import LocalRuntime


class Snapshot:
    """The state of a cluster at one moment, as `Cluster.snapshot` returns it.

    Return it from a fixture named `cluster_snapshot`, or pass it to `cluster_factory`. It is a paused process, which
    exits when this object is garbage-collected or the test run ends. The snapshot of a standalone `Cluster()` also ends
    with that cluster.
    """

    def __init__(self, address: str, namespace: str, runtime: LocalRuntime | None) -> None:
        self._address = address
        self._namespace = namespace
        self._images = dict(runtime.images) if runtime else {}
        resources = contextlib.ExitStack()
        weakref.finalize(self, resources.close)
        resources.enter_context(self._connect())  # the process lives as long as its first connection
        if runtime is not None:
            self._volumes = Path(tempfile.mkdtemp(prefix="skiff-volumes-"))
            resources.callback(shutil.rmtree, self._volumes, ignore_errors=True)
            copy_volumes(runtime.volumes, self._volumes)

    def _connect(self) -> socket.socket:
        return connect(self._address)


def copy_volumes(source: Path, target: Path) -> None:
    """Copies the contents of volumes, except sockets and the links of nested mounts."""

    def is_mount(path: Path) -> bool:
        return path.is_symlink() and path.readlink().is_relative_to(source)

    def ignore(directory: str, names: list[str]) -> list[str]:
        paths = [Path(directory, name) for name in names]
        return [path.name for path in paths if path.is_socket() or path.is_fifo() or is_mount(path)]

    shutil.copytree(source, target, symlinks=True, ignore=ignore, dirs_exist_ok=True)
