"""Starts, reloads, updates and stops the HAProxy process.

HAProxy survives restarts of kube-proxy, so that connections stay open, and is found again by its PID file. Its workers,
which talk to clients, run unprivileged and see no files.
"""

import asyncio
import contextlib
import grp
import os
import pwd
import re
import signal
import subprocess
from collections.abc import Collection, Mapping, Sequence, Set
from pathlib import Path

from component_base.pki import write_file, write_private
from component_base.processes import start_ticks, wait_for_pid
from kube_proxy.entry import HTTP_PROXY_PID, SOCKET, http_proxy_pid
from kube_proxy.http.haproxy import CONFIG, ROOT

USERS = ("haproxy", "nobody")
LOG = "haproxy.log"
MASTER_SOCKET = "master.sock"
#: The most Runtime API commands per line.
MAX_COMMANDS = 100
KEPT_BYTES = 64 << 20
_TAKEN = re.compile(r"frontend port-(\d+)\b.*cannot bind")
TIMEOUT_SECONDS, POLL_SECONDS = 10.0, 0.02


class ProxyError(Exception):
    """An HAProxy operation failed. The message is one sentence, with the start of HAProxy's output."""


class InvalidConfigError(ProxyError):
    pass


class PortsInUseError(ProxyError):
    def __init__(self, ports: Collection[int]) -> None:
        super().__init__(f"ports already in use on this node: {', '.join(map(str, sorted(ports)))}")
        self.ports = frozenset(ports)


class HaproxyProcess:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._pid_file = folder / HTTP_PROXY_PID
        self._child: subprocess.Popen[bytes] | None = None  # to be reaped

    @property
    def pid(self) -> int:
        """The PID of HAProxy, or 0 if it is not running."""
        return http_proxy_pid(self.folder)

    def _note(self, pid: int) -> None:
        write_file(self._pid_file, f"{pid} {start_ticks(pid)}\n".encode(), 0o644)

    def write(self, texts: Mapping[str, str]) -> None:
        """Replaces these files. Only this user can read them, since some are private keys."""
        (self.folder / ROOT).mkdir(mode=0o711, parents=True, exist_ok=True)
        (self.folder / ROOT).chmod(0o711)  # the workers find their own sockets there
        for name, text in texts.items():
            write_private(self.folder / name, text.encode())

    def forget(self, kept: Set[str]) -> None:
        """Deletes files that are no longer used; they may be private keys."""
        for path in self.folder.iterdir() if self.folder.exists() else ():
            if path.is_file() and path.name not in kept and path.name not in (LOG, HTTP_PROXY_PID):
                path.unlink(missing_ok=True)

    async def check(self) -> None:
        """Raises InvalidConfigError if HAProxy cannot use its files."""
        check = await self._run("-c")
        await asyncio.to_thread(check.wait)
        if check.returncode != 0:
            raise InvalidConfigError(self.complaint() or "haproxy rejects its configuration")

    async def load(self) -> None:
        """Starts or reloads HAProxy. Call `validate_config` first. Raises ProxyError."""
        before = await self.worker()
        if pid := self.pid:
            self._note(pid)  # it may be known by its socket only
            await self._master_listens()
            os.kill(pid, signal.SIGUSR2)
        else:
            self._child = child = await self._run("-W")
            try:
                self._note(child.pid)
            except OSError:
                child.kill()  # it could not be found without a PID file
                raise
        for _ in range(int(TIMEOUT_SECONDS / POLL_SECONDS)):
            if await self.worker() not in ("", before):
                return
            if taken := _TAKEN.findall((self.folder / LOG).read_text(errors="replace")):
                raise PortsInUseError(set(map(int, taken)))
            await asyncio.sleep(POLL_SECONDS)
        late = f"haproxy did not load its new configuration within {TIMEOUT_SECONDS:.0f} s"
        raise ProxyError(f"{late}; {self.complaint()}")

    async def _master_listens(self) -> None:
        """Waits for HAProxy's master process, which restarts on each reload and loses signals until it is ready."""
        for _ in range(int(TIMEOUT_SECONDS / POLL_SECONDS) if (self.folder / MASTER_SOCKET).exists() else 0):
            with contextlib.suppress(ProxyError):
                if "# workers" in await self.command("show proc", MASTER_SOCKET):
                    return
            await asyncio.sleep(POLL_SECONDS)

    def complaint(self) -> str:
        """Returns the first alerts that HAProxy logged since its last start or reload."""
        try:
            lines = (self.folder / LOG).read_text(errors="replace").splitlines()
        except OSError:
            return ""
        return "; ".join([line.partition(" : ")[2] for line in lines if line.startswith("[ALERT]")][:3])

    async def worker(self) -> str:
        """Returns the PID of the worker that serves the Runtime API, or ""."""
        try:
            response = await self.command("show info")
        except ProxyError:
            return ""
        return next((line.removeprefix("Pid: ") for line in response.splitlines() if line.startswith("Pid: ")), "")

    async def _run(self, mode: str) -> subprocess.Popen[bytes]:
        """Starts haproxy.

        Its output goes to a log file, since each reload logs five lines. Validation truncates the file.
        """
        master = ["-S", f"{self.folder / MASTER_SOCKET},mode,600"] if mode == "-W" else []
        command = ["haproxy", mode, *master, "-f", str(self.folder / CONFIG)]
        log = self.folder / LOG
        if mode == "-c":
            log.write_bytes(b"")
        try:
            with log.open("ab") as output:
                return await asyncio.to_thread(
                    subprocess.Popen,
                    command,
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=output,
                    start_new_session=True,
                    cwd="/",
                    # HAProxy allocates and frees a buffer per request. This keeps glibc from returning them to the
                    # kernel.
                    env={**os.environ, "MALLOC_TRIM_THRESHOLD_": str(KEPT_BYTES)},
                )
        except OSError as error:
            raise ProxyError(f"haproxy cannot be run: {error.strerror}; install it on this node") from error

    async def tell(self, commands: Sequence[str]) -> None:
        """Sends Runtime API commands in batches. Raises ProxyError if a command is rejected."""
        for start in range(0, len(commands), MAX_COMMANDS):
            for line in (await self.command("; ".join(commands[start : start + MAX_COMMANDS]))).splitlines():
                if line.startswith(("No such", "Unknown", "Invalid", "Require", "entry not", "Can't find")):
                    raise ProxyError(f"haproxy rejected a runtime update: {line}")

    async def command(self, line: str, socket: str = SOCKET) -> str:
        """Sends a line to HAProxy's Runtime API and returns the response. Raises ProxyError."""
        try:
            reader, writer = await asyncio.open_unix_connection(str(self.folder / socket))
            with contextlib.closing(writer):
                writer.write(f"{line}\n".encode())
                writer.write_eof()
                async with asyncio.timeout(TIMEOUT_SECONDS):
                    return (await reader.read()).decode().strip()
        except (OSError, TimeoutError) as error:
            raise ProxyError(f"haproxy is not responding: {error}") from error

    async def ended(self) -> None:
        """Waits until the running process exits."""
        if pid := self.pid:
            await wait_for_pid(pid)
        if self._child is not None:
            await asyncio.to_thread(self._child.wait)
            self._child = None

    async def stop(self) -> None:
        if pid := self.pid:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGTERM)
            await self.ended()
        self._pid_file.unlink(missing_ok=True)


def worker_identity() -> tuple[str, str]:
    """Returns the workers' user and group, which Debian's package creates, or ("", "") if it cannot switch to them."""
    if os.geteuid() != 0:
        return "", ""
    for name in USERS:
        with contextlib.suppress(KeyError):
            found = pwd.getpwnam(name)
            return name, grp.getgrgid(found.pw_gid).gr_name
    return "", ""
