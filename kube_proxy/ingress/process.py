"""Starts, reloads, updates and stops the HAProxy process.

HAProxy survives restarts of kube-proxy, so that connections stay open, and is found again by its PID file. Its workers,
which talk to clients, run unprivileged and see no files.
"""

import asyncio
import contextlib
import fcntl
import grp
import os
import pwd
import re
import signal
import subprocess
from collections.abc import Collection, Mapping, Sequence, Set
from pathlib import Path

from component_base import subprocesses
from component_base.durability import write_file
from component_base.listening.listener import listen
from component_base.processes import start_ticks, wait_for_pid
from kube_proxy.entry import ADMIN_SOCKET, HTTP_PROXY_PID, http_proxy_pid
from kube_proxy.ingress.haproxy import CHROOT_DIR, CONFIG_FILE, DEFAULT_CERT_FILE

WORKER_USERS = ("haproxy", "nobody")
LOG_FILE = "haproxy.log"
MASTER_SOCKET = "master.sock"
#: The named pipe for the access log. All workers inherit it, and it keeps its lines while kube-proxy restarts.
LOG_PIPE = "access.pipe"
#: The largest size that needs no privileges: about 5,000 lines.
LOG_PIPE_BYTES = 1 << 20
#: The most Runtime API commands per line.
MAX_COMMANDS = 100
MALLOC_TRIM_BYTES = 64 << 20
_BIND_FAILURE = re.compile(r"^\[.*frontend port-(\d+)\b.*cannot bind", re.MULTILINE)
TIMEOUT_SECONDS, POLL_SECONDS = 10.0, 0.02


class HaproxyError(Exception):
    """An HAProxy operation failed. The message is one sentence, with the start of HAProxy's output."""


class InvalidConfigError(HaproxyError):
    pass


class PortsInUseError(HaproxyError):
    def __init__(self, ports: Collection[int]) -> None:
        super().__init__(f"ports already in use on this node: {', '.join(map(str, sorted(ports)))}")
        self.ports = frozenset(ports)


class HaproxyProcess:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._pid_file = directory / HTTP_PROXY_PID
        self._child: subprocesses.Process | None = None  # to be reaped

    @property
    def pid(self) -> int:
        """The PID of HAProxy, or 0 if it is not running."""
        return http_proxy_pid(self.directory)

    def _write_pid_file(self, pid: int) -> None:
        write_file(self._pid_file, f"{pid} {start_ticks(pid)}\n".encode(), 0o644)

    def write_files(self, files: Mapping[str, str]) -> None:
        """Writes HAProxy's configuration files, given as name to content.

        Only their owner can read them, since some hold private keys.
        """
        (self.directory / CHROOT_DIR).mkdir(mode=0o711, parents=True, exist_ok=True)
        (self.directory / CHROOT_DIR).chmod(0o711)  # the workers find their own sockets there
        for name, text in files.items():
            # The others may be thousands, and are written again before HAProxy starts after a power loss.
            write_file(self.directory / name, text.encode(), 0o600, durable=name == DEFAULT_CERT_FILE)

    def remove_unused_files(self, keep: Set[str]) -> None:
        """Deletes the files in HAProxy's directory that are not in `keep`, except its log and PID file.

        Unused files may hold private keys.
        """
        for path in self.directory.iterdir() if self.directory.exists() else ():
            if path.is_file() and path.name not in keep and path.name not in (LOG_FILE, HTTP_PROXY_PID):
                path.unlink(missing_ok=True)

    async def validate_config(self) -> None:
        """Raises InvalidConfigError if HAProxy cannot use its files."""
        process = await self._spawn("-c")
        await asyncio.to_thread(process.wait)
        if process.returncode != 0:
            raise InvalidConfigError(self.recent_alerts() or "haproxy rejects its configuration")

    async def start_or_reload(self) -> None:
        """Starts or reloads HAProxy. Call `validate_config` first. Raises HaproxyError."""
        old_worker = await self.worker_pid()
        if pid := self.pid:
            self._write_pid_file(pid)  # it may be known by its socket only
            await self._wait_for_master()
            os.kill(pid, signal.SIGUSR2)
        else:
            await self._start()
        await self._wait_for_new_worker(old_worker)

    async def _start(self) -> None:
        pipe = self.open_log_pipe()
        try:
            master_socket = f"{self.directory / MASTER_SOCKET},mode,600"
            self._child = child = await self._spawn("-W", "-S", master_socket, stdout=pipe)
        finally:
            os.close(pipe)
        try:
            self._write_pid_file(child.pid)
        except OSError:
            child.kill()  # it could not be found without a PID file
            raise

    def open_log_pipe(self) -> int:
        """Returns a non-blocking descriptor of the access log's pipe, which never reads an end. Raises OSError."""
        self.directory.mkdir(parents=True, exist_ok=True)
        with contextlib.suppress(FileExistsError):
            os.mkfifo(self.directory / LOG_PIPE, 0o600)
        pipe = os.open(self.directory / LOG_PIPE, os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC)
        with contextlib.suppress(OSError):  # the host's limits may only allow the default size
            fcntl.fcntl(pipe, fcntl.F_SETPIPE_SZ, LOG_PIPE_BYTES)
        return pipe

    async def _wait_for_new_worker(self, old_worker: str) -> None:
        for _ in range(int(TIMEOUT_SECONDS / POLL_SECONDS)):
            if await self.worker_pid() not in ("", old_worker):
                return
            if ports := _BIND_FAILURE.findall((self.directory / LOG_FILE).read_text(errors="replace")):
                raise PortsInUseError(set(map(int, ports)))
            await asyncio.sleep(POLL_SECONDS)
        message = f"haproxy did not load its new configuration within {TIMEOUT_SECONDS:.0f} s"
        raise HaproxyError(f"{message}; {self.recent_alerts()}")

    async def _wait_for_master(self) -> None:
        """Waits for HAProxy's master process, which restarts on each reload and loses signals until it is ready."""
        for _ in range(int(TIMEOUT_SECONDS / POLL_SECONDS) if (self.directory / MASTER_SOCKET).exists() else 0):
            with contextlib.suppress(HaproxyError):
                if "# workers" in await self.command("show proc", MASTER_SOCKET):
                    return
            await asyncio.sleep(POLL_SECONDS)

    def recent_alerts(self) -> str:
        """Returns the first alerts that HAProxy logged since its last start or reload."""
        try:
            lines = (self.directory / LOG_FILE).read_text(errors="replace").splitlines()
        except OSError:
            return ""
        return "; ".join([line.partition(" : ")[2] for line in lines if line.startswith("[ALERT]")][:3])

    async def worker_pid(self) -> str:
        """Returns the PID of the worker that serves the Runtime API, or ""."""
        try:
            return (await self.worker_info()).get("Pid", "")
        except HaproxyError:
            return ""

    async def worker_info(self) -> dict[str, str]:
        """Returns the fields of the Runtime API's `show info`. Raises HaproxyError."""
        return dict(line.partition(": ")[::2] for line in (await self.command("show info")).splitlines())

    async def _spawn(self, mode: str, *arguments: str, stdout: int | None = None) -> subprocesses.Process:
        """Starts haproxy.

        Its messages go to a log file, since each reload logs five lines. Validation truncates the file.
        """
        command = ["haproxy", mode, "-f", str(self.directory / CONFIG_FILE), *arguments]
        log = self.directory / LOG_FILE
        if mode == "-c":
            log.write_bytes(b"")
        try:
            with log.open("ab") as output:
                return await asyncio.to_thread(
                    subprocesses.start,
                    command,
                    stdin=subprocess.DEVNULL,
                    stdout=output if stdout is None else stdout,
                    stderr=output,
                    start_new_session=True,
                    # HAProxy allocates and frees a buffer per request. This keeps glibc from returning them to the
                    # kernel.
                    env={**os.environ, "MALLOC_TRIM_THRESHOLD_": str(MALLOC_TRIM_BYTES)},
                )
        except OSError as error:
            raise HaproxyError(f"haproxy cannot be run: {error.strerror}; install it on this node") from error

    async def send_commands(self, commands: Sequence[str]) -> None:
        """Sends Runtime API commands in batches. Raises HaproxyError if a command is rejected."""
        for start in range(0, len(commands), MAX_COMMANDS):
            for line in (await self.command("; ".join(commands[start : start + MAX_COMMANDS]))).splitlines():
                if line.startswith(("No such", "Unknown", "Invalid", "Require", "entry not", "Can't find")):
                    raise HaproxyError(f"haproxy rejected a runtime update: {line}")

    async def command(self, line: str, socket: str = ADMIN_SOCKET) -> str:
        """Sends a line to HAProxy's Runtime API and returns the response. Raises HaproxyError."""
        try:
            reader, writer = await asyncio.open_unix_connection(str(self.directory / socket))
            with contextlib.closing(writer):
                writer.write(f"{line}\n".encode())
                writer.write_eof()
                async with asyncio.timeout(TIMEOUT_SECONDS):
                    return (await reader.read()).decode().strip()
        except (OSError, TimeoutError) as error:
            raise HaproxyError(f"haproxy is not responding: {error}") from error

    async def wait_for_exit(self) -> None:
        """Waits until the HAProxy process exits."""
        if pid := self.pid:
            await wait_for_pid(pid)
        if self._child is not None:
            await asyncio.to_thread(self._child.wait)
            self._child = None

    async def stop(self) -> None:
        if pid := self.pid:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGTERM)
            await self.wait_for_exit()
        self._pid_file.unlink(missing_ok=True)


def can_bind(port: int, ip_versions: Collection[int]) -> bool:
    """Returns whether a TCP port is free on all addresses of these IP versions."""
    try:
        for version in ip_versions:
            listen("::" if version == 6 else "0.0.0.0", port).close()
    except OSError:
        return False
    return True


def worker_identity() -> tuple[str, str]:
    """Returns the unprivileged (user, group) for HAProxy's worker processes, as created by Debian's package; ("", "")
    if this process cannot switch to them.
    """
    if os.geteuid() != 0:
        return "", ""
    for name in WORKER_USERS:
        with contextlib.suppress(KeyError):
            entry = pwd.getpwnam(name)
            return name, grp.getgrgid(entry.pw_gid).gr_name
    return "", ""
