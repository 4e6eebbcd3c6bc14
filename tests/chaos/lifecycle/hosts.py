"""Test hosts that can lose power: Linux namespaces with loop disks, on one bridge.

A host sees this machine's programs, a copy-on-write /etc and /var/lib, and an empty /run at each boot. So skiff runs
with its default paths and changes nothing outside. The caller needs private mount, network and PID namespaces.
"""

import contextlib
import fcntl
import os
import shutil
import signal
import struct
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from component_base.processes import child_pids

NETWORK = "10.89.79"
STATE = "/var/lib/skiff"
#: The data directories, parents first. Each can have a disk of its own.
DIRECTORIES = {"state": STATE, "etcd": f"{STATE}/etcd", "volumes": f"{STATE}/kubelet/node-folders"}
DISK_BYTES = 8 << 30
#: EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH drops dirty pages and the open journal transaction.
SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2
TIMEOUT = 300.0
BOOT = """
name=$1 disks=$2 logs=$3
echo "$name" > /proc/sys/kernel/hostname
mount -t tmpfs -o mode=755 tmpfs /run
mkdir /run/system /run/home
mount -o loop "$disks/system" /run/system
mount --bind "$logs" /var/log
for directory in /etc /var/lib; do
  layer=/run/system$directory
  if [ ! -d $layer ]; then
    mkdir -p $layer/upper $layer/work
    mknod $layer/upper/skiff c 0 0  # a whiteout, which hides a cluster of this machine
  fi
  mount -t overlay -o lowerdir=$directory,upperdir=$layer/upper,workdir=$layer/work overlay $directory
done
sync -f /run/system
mount --make-rshared /
echo booted
exec catatonit -P
"""


def shell(script: str) -> str:
    return subprocess.run(["sh", "-ec", script], check=True, stdout=subprocess.PIPE, text=True).stdout


def create_bridge() -> None:
    shell(f"ip link set lo up; ip link add lan up type bridge; ip address add {NETWORK}.254/24 dev lan")


def remove_cgroups(pattern: str) -> None:
    """Removes the empty cgroup trees whose top-level name matches, in cgroup v1 and v2."""
    mount = Path("/sys/fs/cgroup")
    for root in (*mount.glob(pattern), *mount.glob(f"*/{pattern}")):
        for directory, _, _ in os.walk(root, topdown=False):
            with contextlib.suppress(OSError):
                os.rmdir(directory)


def _signal(pid: int, number: signal.Signals) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, number)


def _freeze_descendants(pid: int) -> None:
    for child in child_pids(pid):
        _signal(child, signal.SIGSTOP)
        _freeze_descendants(child)


@dataclass(frozen=True)
class Result:
    #: None if the command was killed.
    code: int | None
    stdout: str
    stderr: str


class Host:
    """`disks` holds the disk images. `logs` is the host's /var/log, which a power loss does not affect."""

    def __init__(self, number: int, disks: Path, logs: Path, cgroup_prefix: str, one_disk: bool) -> None:
        self.number = number
        self.name = f"node-{number}"
        #: A new value takes effect at the next boot.
        self.address = f"{NETWORK}.{number}"
        self.cgroup_root = f"{cgroup_prefix}-{number}"
        self.logs = logs / self.name
        self.data_disks = ["state"] if one_disk else list(DIRECTORIES)
        self.mounted: list[str] = []
        self._disks = disks / self.name
        self._unshare: subprocess.Popen[bytes]
        self._init = 0
        self.logs.mkdir()
        self._disks.mkdir()
        for disk in ("system", *self.data_disks):
            image = self._disks / disk
            shell(f"truncate -s {DISK_BYTES} {image}; mkfs.ext4 -q -J size=16 -N 100000 {image}")

    @contextlib.contextmanager
    def spare(self) -> Iterator["Host"]:
        """Boots an empty host on the same bridge, and discards it afterwards. Its logs stay until the next one."""
        number = self.number + 10
        shutil.rmtree(self.logs.with_name(f"node-{number}"), ignore_errors=True)
        host = Host(number, self._disks.parent, self.logs.parent, self.cgroup_root.rpartition("-")[0], one_disk=True)
        host.boot()
        yield host
        host.power_off()
        shutil.rmtree(host._disks)

    def path(self, inside: str) -> Path:
        """Returns the path by which this process reaches a file of the host."""
        return Path(f"/proc/{self._init}/root{inside}")

    def boot(self) -> None:
        unshare = ["unshare", "--fork", "--pid", "--mount-proc", "--net", "--uts", "--ipc"]
        command = [*unshare, "sh", "-ec", BOOT, "boot", self.name, str(self._disks), str(self.logs)]
        with (self.logs / "boot.log").open("w") as log:
            self._unshare = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log)
        assert self._unshare.stdout is not None
        with self._unshare.stdout as output:
            assert output.readline() == b"booted\n", (self.logs / "boot.log").read_text()
        (self._init,) = child_pids(self._unshare.pid)
        peer = f"eth0 address 02:00:00:00:00:{self.number:02x} netns {self._init}"
        shell(f"ip link add {self.name} up master lan type veth peer name {peer}")
        self.shell(
            "echo 1 > /proc/sys/net/ipv4/conf/eth0/arp_notify;"  # announces the address, as a DHCP client does
            f"ip link set lo up; ip address add {self.address}/24 dev eth0; ip link set eth0 up;"
            f"ip route add default via {NETWORK}.254"
        )
        shell(f"ip neighbour flush to {self.address}")
        self.mounted = []
        self.mount_disks()

    def mount_disks(self) -> None:
        for disk in self.data_disks:
            if disk not in self.mounted:
                self.shell(f"mkdir -p {DIRECTORIES[disk]}; mount -o loop {self._disks / disk} {DIRECTORIES[disk]}")
                self.mounted.append(disk)

    def unmount(self, disk: str) -> None:
        """Unmounts a disk and those below it."""
        self.shell(f"umount --recursive {DIRECTORIES[disk]}")
        self.mounted = [other for other in self.mounted if not DIRECTORIES[other].startswith(DIRECTORIES[disk])]

    def empty(self, directory: str) -> None:
        """Deletes everything in a data directory but the mount points."""
        self.shell(f"find {DIRECTORIES[directory]} -mindepth 1 -delete 2>/dev/null || true")
        for disk in self.mounted:
            self.shell(f"sync -f {DIRECTORIES[disk]}")

    def lost_mounts(self) -> list[str]:
        """Returns the directories of disks that somebody else has unmounted."""
        present = {line.split()[4] for line in Path(f"/proc/{self._init}/mountinfo").read_text().splitlines()}
        return [DIRECTORIES[disk] for disk in self.mounted if DIRECTORIES[disk] not in present]

    def power_off(self) -> None:
        """Stops all processes at once. The disks keep only what had reached them, as a copy without a sync would."""
        # Frozen first, not killed: when a container exits, unmounting its overlay syncs the disk below.
        _freeze_descendants(self._init)
        shell(f"ip link delete {self.name}")
        for directory in ("/run/system", *(DIRECTORIES[disk] for disk in self.mounted)):
            descriptor = os.open(self.path(directory), os.O_RDONLY)
            try:
                device = os.fstat(descriptor).st_dev
                image = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/loop/backing_file").read_text()
                assert Path(image).parent == self._disks, f"{directory} is not on a test disk"
                fcntl.ioctl(descriptor, SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
            finally:
                os.close(descriptor)
        _signal(self._init, signal.SIGKILL)
        self._unshare.wait(TIMEOUT)
        deadline = time.monotonic() + TIMEOUT
        while any(shell(f"losetup --associated {image}") for image in self._disks.iterdir()):
            assert time.monotonic() < deadline, f"the disks of {self.name} stay in use"
            time.sleep(0.1)
        remove_cgroups(self.cgroup_root)

    def shell(self, script: str) -> None:
        result = self.run("sh", "-ec", script)
        assert result.code == 0, f"{self.name}: {script}: {result.stderr}"

    def run(self, *command: str, kill_after: float = TIMEOUT) -> Result:
        """Runs a command on the host. After `kill_after` seconds it gets SIGKILL; its children do not."""
        enter = ["nsenter", f"--target={self._init}", "--mount", "--pid", "--net", "--uts", "--ipc"]
        environment = {"PATH": os.environ["PATH"], "HOME": "/run/home", "LANG": "C.UTF-8"}
        with tempfile.TemporaryFile("w+") as stdout, tempfile.TemporaryFile("w+") as stderr:
            process = subprocess.Popen(
                [*enter, *command], stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr, env=environment
            )
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(kill_after)
            while process.poll() is None:
                for child in child_pids(process.pid):
                    _signal(child, signal.SIGKILL)
                time.sleep(0.01)
            stdout.seek(0)
            stderr.seek(0)
            code = None if process.returncode == -signal.SIGKILL else process.returncode
            return Result(code, stdout.read(), stderr.read())
