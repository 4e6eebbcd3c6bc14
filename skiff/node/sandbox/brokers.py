"""Sockets in a sandbox through which the supervisor lends access to what only root may open."""

import asyncio
import logging
import os
import socket
from collections.abc import Awaitable, Callable, Mapping
from contextlib import closing
from pathlib import Path

from component_base.clock import Clock
from component_base.flags import parse_boolean
from component_base.linux import connect_unix
from component_base.rotated_file import RotatedFile, RotationPolicy
from component_base.tasks import wait_for_first
from skiff.node.sandbox.rootfs import make_directory

MAX_CONNECTIONS = 256
REQUEST_SECONDS = 5.0

log = logging.getLogger(__name__)


def listen(path: Path, uid: int) -> socket.socket:
    """Returns a listening socket that only `uid` can connect to. Raises OSError."""
    directory = os.open(make_directory(path.parent), os.O_PATH)
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as listener:
            path.unlink(missing_ok=True)
            listener.bind(f"/proc/self/fd/{directory}/{path.name}")  # the full path may exceed 107 bytes
            path.chmod(0o600)
            os.chown(path, uid, uid)
            listener.listen()
            return listener.dup()
    finally:
        os.close(directory)


async def serve(listener: socket.socket, handle: Callable[[socket.socket], Awaitable[None]]) -> None:
    """Handles connections until it is cancelled."""
    slots = asyncio.Semaphore(MAX_CONNECTIONS)

    async def run(connection: socket.socket) -> None:
        try:
            await handle(connection)
        except OSError as error:
            log.debug("a request from a sandbox failed: %s", error)  # the component logs its side
        finally:
            connection.close()
            slots.release()

    async with asyncio.TaskGroup() as group:
        while await slots.acquire():
            connection, _ = await asyncio.get_running_loop().sock_accept(listener)
            group.create_task(run(connection))


async def relay(destination: Path, connection: socket.socket) -> None:
    """Joins a connection to the host's unix socket `destination`, such as that of a KMS plugin."""
    loop = asyncio.get_running_loop()

    async def forward(source: socket.socket, sink: socket.socket) -> None:
        try:
            while data := await loop.sock_recv(source, 65536):
                await loop.sock_sendall(sink, data)
        except OSError:
            return

    with connect_unix(str(destination)) as upstream:
        await wait_for_first(forward(connection, upstream), forward(upstream, connection))


class AuditLog:
    """Opens and rotates the audit log for the apiserver, which then appends to it directly.

    Rotation needs write access to the directory, which may be /var/log. The client is `apiserver/audit/log_file.py`.
    """

    def __init__(self, path: Path, flags: Mapping[str, str], clock: Clock) -> None:
        """`flags` are the apiserver's. Raises OSError if they are invalid or the log cannot be written."""
        default = RotationPolicy()
        try:
            self._policy = RotationPolicy(
                max_size=int(flags.get("audit-log-maxsize", str(default.max_size)), 0),
                max_age=int(flags.get("audit-log-maxage", str(default.max_age)), 0),
                max_backups=int(flags.get("audit-log-maxbackup", str(default.max_backups)), 0),
                compress=parse_boolean(flags.get("audit-log-compress", "false")),
            )
        except ValueError as error:
            raise OSError(f"invalid audit log flag: {error}") from None
        self._path = path
        self._clock = clock
        self._cleanup_lock = asyncio.Lock()
        RotatedFile(path, self._policy, clock).close()

    async def handle(self, connection: socket.socket) -> None:
        """Reads the length of the next write (4 bytes), and responds with the descriptor of a file with room for it."""
        async with asyncio.timeout(REQUEST_SECONDS):
            length = int.from_bytes(await asyncio.get_running_loop().sock_recv(connection, 4))
        with closing(RotatedFile(self._path, self._policy, self._clock)) as file:
            socket.send_fds(connection, [b"."], [file.rotate_if_needed(length)])
        if file.last_rotated is not None:
            async with self._cleanup_lock:
                await asyncio.to_thread(file.clean_up_backups)
