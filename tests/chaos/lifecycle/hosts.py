"""The hosts of the lifecycle tests: a disk for each data directory, and commands that can be killed."""

import contextlib
import errno
import os
import re
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from component_base.processes import child_pids
from tests.support.hosts.host import Host
from tests.support.hosts.network import Lan
from tests.support.hosts.processes import send_signal
from tests.support.hosts.system import System

NETWORK = "10.89.79"
STATE = "/var/lib/skiff"
#: The data directories, parents first. Each can have a disk of its own.
DIRECTORIES = {"state": STATE, "etcd": f"{STATE}/etcd", "volumes": f"{STATE}/kubelet/node-folders"}
#: Where each host mounts a directory that all share.
NAS = "/var/lib/nas"
GATEWAY = f"{NETWORK}.254"
TIMEOUT = 300.0


@dataclass(frozen=True)
class Result:
    #: None if the command was killed.
    code: int | None
    stdout: str
    stderr: str


class LifecycleHost(Host):
    """Has its logs below `directory`, and its images in `disks` there. A new `address` applies from the next boot."""

    system: System

    def __init__(self, number: int, lan: Lan, directory: Path, one_disk: bool) -> None:
        name = f"node-{number}"
        system = System(directory / "disks" / name, directory / name, {"state": STATE} if one_disk else DIRECTORIES)
        super().__init__(
            Path(STATE), name, namespace=f"{lan.name}-{name}", address=f"{NETWORK}.{number}", system=system
        )
        self.number = number
        self.nas = directory / "nas"
        self._lan = lan

    @contextlib.contextmanager
    def spare(self) -> Iterator["LifecycleHost"]:
        """Boots an empty host in the same LAN, and discards it afterwards. Its logs stay until the next one."""
        number, directory = self.number + 10, self.system.logs.parent
        shutil.rmtree(directory / f"node-{number}", ignore_errors=True)
        host = LifecycleHost(number, self._lan, directory, one_disk=True)
        host.boot()
        yield host
        host.close()
        shutil.rmtree(host.system.directory)

    def boot(self) -> None:
        self._lan.add(self, GATEWAY)
        self._lan.switch.ip(f"neighbour flush to {self.address}")
        self.mount_nas()

    def mount_nas(self) -> None:
        self.nas.mkdir(exist_ok=True)
        self.run("mount", "--bind", "-o", "X-mount.mkdir", self.nas, NAS)

    @contextlib.contextmanager
    def cut_off(self) -> Iterator[None]:
        """Pulls the network cable meanwhile."""
        self._lan.switch.set_port(self, up=False)
        try:
            yield
        finally:
            self._lan.switch.set_port(self, up=True)

    @contextlib.contextmanager
    def full_disk(self, directory: str) -> Iterator[None]:
        """Takes all free blocks of a data directory's disk meanwhile, also root's. They are not written."""
        parent = self.path(DIRECTORIES[directory])
        descriptor = os.open(parent, os.O_TMPFILE | os.O_WRONLY)
        try:
            size = 1 << 30
            while size >= 1024:
                try:
                    os.posix_fallocate(descriptor, os.fstat(descriptor).st_size, size)
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise
                    size //= 2
            yield
        finally:
            os.close(descriptor)

    def find_processes(self, pattern: str) -> list[str]:
        """Returns the IDs, in this host's PID namespace, of its processes whose command line matches."""
        pids = []
        for pid in filter(str.isdigit, os.listdir(self.path("/proc"))):
            with contextlib.suppress(OSError):
                if re.search(pattern, self.path(f"/proc/{pid}/cmdline").read_text().replace("\0", " ")):
                    pids.append(pid)
        return pids

    def empty(self, directory: str) -> None:
        """Deletes everything in a data directory but the mount points."""
        self.sh(f"find {DIRECTORIES[directory]} -mindepth 1 -delete 2>/dev/null || true")
        for disk in self.system.mounted:
            self.sh(f"sync -f {DIRECTORIES[disk]}")

    def run_killable(self, *command: str, kill_after: float = TIMEOUT) -> Result:
        """Runs a command on the host. After `kill_after` seconds it gets SIGKILL; its children do not."""
        with tempfile.TemporaryFile("w+") as stdout, tempfile.TemporaryFile("w+") as stderr:
            process = subprocess.Popen(self.command(*command), stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr)
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(kill_after)
            while process.poll() is None:
                for child in child_pids(process.pid):
                    send_signal(child, signal.SIGKILL)
                time.sleep(0.01)
            stdout.seek(0)
            stderr.seek(0)
            code = None if process.returncode == -signal.SIGKILL else process.returncode
            return Result(code, stdout.read(), stderr.read())
